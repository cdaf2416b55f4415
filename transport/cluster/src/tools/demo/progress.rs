//! Shows the progress of the demo.

use std::time::Duration;

use indicatif::ProgressBar;

use crate::terminal::progress_bar;

/// A progress bar, or a line per phase if stderr is not a terminal.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    bar: Option<ProgressBar>,
}

impl Progress {
    pub(super) fn new(seconds: u64) -> Self {
        let bar = progress_bar(
            seconds,
            "{bar:30} {pos:>3}/{len} s  {msg}  {prefix} requests",
        );
        Self { bar }
    }

    pub(super) fn phase(&self, name: &str) {
        match &self.bar {
            Some(bar) => bar.set_message(name.to_owned()),
            None => eprintln!("quorate demo: {name}"),
        }
    }

    pub(super) fn tick(&self, elapsed: Duration, requests: u64) {
        if let Some(bar) = &self.bar {
            bar.set_position(elapsed.as_secs().min(bar.length().unwrap_or_default()));
            bar.set_prefix(requests.to_string());
        }
    }

    pub(super) fn clear(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
