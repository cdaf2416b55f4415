//! Shows the progress of a long check.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// The progress bar appears after this time.
const AFTER: Duration = Duration::from_millis(700);

/// A progress bar, if stderr is a terminal. It disappears when it is dropped.
pub(super) struct Bar {
    start: Instant,
    /// What is counted, such as `operations`.
    unit: &'static str,
    bar: Option<ProgressBar>,
    is_terminal: bool,
}

impl Bar {
    pub(super) fn new(start: Instant, unit: &'static str) -> Self {
        Self {
            start,
            unit,
            bar: None,
            is_terminal: io::stderr().is_terminal(),
        }
    }

    pub(super) fn show(&mut self, placed: usize, all: usize, note: impl FnOnce() -> String) {
        if !self.is_terminal || self.start.elapsed() < AFTER {
            return;
        }
        let bar = self.bar.get_or_insert_with(|| {
            let style = "{bar:30} {pos}/{len} {prefix} in order, {msg}, {elapsed}";
            let style = ProgressStyle::with_template(style);
            ProgressBar::with_draw_target(Some(all as u64), ProgressDrawTarget::stderr())
                .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
                .with_prefix(self.unit)
                .with_elapsed(self.start.elapsed())
                .with_finish(ProgressFinish::AndClear)
        });
        bar.set_message(note());
        bar.set_position(placed as u64);
    }
}
