//! The way of log lines to stderr. Only one thread waits for a reader that stalls.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

/// Maximum number of lines that wait. Further ones are dropped.
const MAX_LINES: usize = 1_024;
/// How long the start and the end of the process wait for a reader of its output.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// A line, and a sender that is dropped when the line is written.
type Line = (Vec<u8>, Option<oneshot::Sender<()>>);

/// The number of lines that found the queue full.
pub(super) static DROPPED: AtomicU64 = AtomicU64::new(0);

/// A writer to stderr that never blocks. Each write must be a whole line.
#[derive(Debug)]
pub(crate) struct LogLines;

impl Write for LogLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if queue().try_send((line.to_vec(), None)).is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Waits at most [`FLUSH_TIMEOUT`] until all earlier lines and `last` are written.
pub(super) async fn flush(last: &str) {
    let (done, written) = oneshot::channel();
    let flushed = async {
        let _ = queue().send((last.into(), Some(done))).await;
        written.await
    };
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
}

fn queue() -> &'static mpsc::Sender<Line> {
    static QUEUE: OnceLock<mpsc::Sender<Line>> = OnceLock::new();
    QUEUE.get_or_init(|| {
        let (queue, lines) = mpsc::channel(MAX_LINES);
        if let Err(error) = thread::Builder::new().spawn(|| write_all(lines)) {
            crate::terminal::say("serve", format!("cannot start a thread to log: {error}"));
        }
        queue
    })
}

fn write_all(mut lines: mpsc::Receiver<Line>) {
    let mut reported = 0;
    while let Some((line, _done)) = lines.blocking_recv() {
        // Nobody may be reading it any more.
        let _ = io::stderr().write_all(&line);
        let dropped = DROPPED.load(Ordering::Relaxed) - reported;
        if dropped > 0 && lines.is_empty() {
            reported += dropped;
            tracing::warn!(dropped, "dropped log lines, as stderr was not read in time");
        }
    }
}
