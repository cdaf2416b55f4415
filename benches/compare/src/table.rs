//! Tables that compare the time of one operation in several systems.

use std::time::Duration;

use crate::measure::{System, interleaved};
use crate::output::{Output, Row};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Runs of each system
    #[arg(long, default_value_t = 7)]
    runs: usize,
    /// Approximate duration of each run, in milliseconds
    #[arg(long, default_value_t = 100)]
    millis: u64,
    /// Measure only the tables whose title contains this text
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    #[command(flatten)]
    pub(crate) output: Output,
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
    let Arguments {
        runs,
        millis,
        output,
        ..
    } = *arguments;
    output.explain(&format!(
        "{what}\nEach system has {runs} runs of about {millis} ms, in turn. The ratio is its \
         median divided by Quorate's."
    ));
    for Table { title, systems } in tables {
        if title.contains(&arguments.only) {
            let summaries = interleaved(&systems, runs, Duration::from_millis(millis));
            let summaries = summaries.into_iter().map(|one| one.in_units_of(nanos));
            output.show(&Row::new(title, unit, summaries.collect()));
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
