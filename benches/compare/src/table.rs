//! Tables that compare the time of one operation in several systems.

use std::time::Duration;

use quorate_measure::{Row, method};

use crate::measure::{System, paired};
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Runs of each system. An interval needs at least 6
    #[arg(long, default_value_t = 6)]
    pub(crate) runs: usize,
    /// Approximate duration of each run, in milliseconds
    #[arg(long, default_value_t = 75)]
    millis: u64,
    /// Measure only the tables whose title contains this text
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    #[command(flatten)]
    pub(crate) output: Output,
}

impl Arguments {
    pub(crate) const fn span(&self) -> Duration {
        Duration::from_millis(self.millis)
    }

    pub(crate) fn wants(&self, title: &str) -> bool {
        title.contains(&self.only)
    }
}

/// One operation, and the systems that can do it. The first is Quorate.
pub(crate) struct Table {
    pub(crate) title: String,
    pub(crate) systems: Vec<System<'static>>,
}

/// Measures and shows the tables, after a line that says what is measured.
pub(crate) fn report(what: &str, tables: Vec<Table>, arguments: &Arguments) {
    report_in("ns", 1.0, what, tables, arguments);
}

/// Like [`report`], in microseconds.
#[cfg(feature = "logs")]
pub(crate) fn report_micros(what: &str, tables: Vec<Table>, arguments: &Arguments) {
    report_in("µs", 1e3, what, tables, arguments);
}

fn report_in(unit: &str, nanos: f64, what: &str, tables: Vec<Table>, arguments: &Arguments) {
    let Arguments { runs, output, .. } = *arguments;
    output.explain(&format!("{what}\n{}", method(runs)));
    for Table { title, systems } in tables {
        if arguments.wants(&title) {
            let summaries = paired(&systems, runs, arguments.span(), nanos);
            output.show(&Row::new(title, unit, summaries));
        }
    }
}

/// Operations between two readings of the clock.
pub(crate) const STEP: u64 = 1_000;

/// A system whose `operation` is measured. `make` creates its state for each run.
pub(crate) fn system<T: 'static, R>(
    name: &str,
    make: impl Fn() -> T + 'static,
    operation: impl Fn(&mut T) -> R + Copy + 'static,
) -> System<'static> {
    System::new(name, move || {
        let mut state = make();
        move || {
            for _ in 0..STEP {
                std::hint::black_box(operation(std::hint::black_box(&mut state)));
            }
            STEP
        }
    })
}
