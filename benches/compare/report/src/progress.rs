//! Progress on standard error: one changing line in a terminal, and a line for each step in a pipe.

use std::io::Write as _;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

pub(crate) struct Progress(ProgressBar);

impl Progress {
    pub(crate) fn start() -> Self {
        let style = ProgressStyle::with_template("{spinner} {elapsed_precise} {wide_msg}");
        let bar = ProgressBar::new_spinner().with_style(style.expect("the template is valid"));
        // Rare updates leave the processor to the measurements.
        bar.enable_steady_tick(Duration::from_secs(1));
        Self(bar)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    /// Announces a build or a comparison.
    pub(crate) fn begin(&self, text: &str) {
        self.0.set_message("");
        self.say(text);
    }

    /// Shows a step until the next one replaces it.
    pub(crate) fn step(&self, text: &str) {
        if self.0.is_hidden() {
            self.say(&format!("{:>13}  {text}", minutes(self.elapsed())));
        } else {
            self.0.set_message(text.to_owned());
        }
    }

    /// Prints a line that stays.
    pub(crate) fn say(&self, text: &str) {
        let _ = self.0.suspend(|| writeln!(std::io::stderr(), "{text}"));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

pub(crate) fn minutes(duration: Duration) -> String {
    let seconds = duration.as_secs();
    format!("{} min {} s", seconds / 60, seconds % 60)
}
