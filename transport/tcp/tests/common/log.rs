//! Captures the log of a test.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, OnceLock};

use quorate_test_kit::until;
use tracing::Dispatch;
use tracing::subscriber::{DefaultGuard, NoSubscriber};

/// Call this before a node logs anything.
///
/// With at most one subscriber, tracing asks only the thread that logs a line first whether anybody
/// reads it. A test without a subscriber would then disable the line for all tests.
pub(crate) fn prepare() {
    static OTHERS: OnceLock<[Dispatch; 2]> = OnceLock::new();
    OTHERS.get_or_init(|| [(); 2].map(|()| Dispatch::new(NoSubscriber::new())));
}

/// Everything that is logged on this thread. In a single-threaded test, this is the log of all
/// nodes.
pub(crate) struct Log {
    lines: Lines,
    _guard: DefaultGuard,
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Log {
    pub(crate) fn capture() -> Self {
        prepare();
        let lines = Lines::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_max_level(tracing::Level::DEBUG)
            .with_writer(move || writer.clone())
            .finish();
        Self {
            lines,
            _guard: tracing::subscriber::set_default(subscriber),
        }
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.lines.0.lock().unwrap()).into_owned()
    }

    /// Waits for a warning that contains all `parts`.
    pub(crate) async fn warns(&self, parts: &[&str]) {
        let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
        let found = || {
            let text = self.text();
            text.lines()
                .any(|line| line.contains(" WARN ") && has_all(line))
        };
        until(&format!("{parts:?} in {}", self.text()), found).await;
    }
}

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
