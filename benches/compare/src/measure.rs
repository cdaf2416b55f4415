//! Times systems in paired runs.

use std::str::FromStr;
use std::time::{Duration, Instant};

use quorate_measure::{Rounds, Summary};

/// A system to measure: Quorate, or a rival.
pub(crate) struct System<'a> {
    pub(crate) name: String,
    /// Starts a fresh instance. Each call of the returned function does some work, and returns how
    /// many units.
    pub(crate) start: Box<dyn Fn() -> Box<dyn FnMut() -> u64 + 'a> + 'a>,
}

impl<'a> System<'a> {
    pub(crate) fn new<F: FnMut() -> u64 + 'a>(name: &str, start: impl Fn() -> F + 'a) -> Self {
        Self {
            name: name.to_owned(),
            start: Box::new(move || Box::new(start())),
        }
    }
}

/// Runs a fresh instance of every system and of the control in each of `runs` rounds. The results
/// are the time per unit of work, in multiples of `nanos` nanoseconds.
pub(crate) fn paired(
    systems: &[System<'_>],
    runs: usize,
    span: Duration,
    nanos: f64,
) -> Vec<Summary> {
    let rounds = Rounds::new(systems.iter().map(|system| &system.name), runs);
    rounds.measure(|at| nanos_per_unit(&mut (systems[at].start)(), span) / nanos)
}

/// Warms up, and then repeats `step` for about `span`. A step returns its units of work.
pub(crate) fn nanos_per_unit(step: &mut dyn FnMut() -> u64, span: Duration) -> f64 {
    let mut repeat = |span| {
        let started = Instant::now();
        let mut units = step();
        while started.elapsed() < span {
            units += step();
        }
        started.elapsed().as_nanos() as f64 / units as f64
    };
    repeat(span / 8);
    repeat(span)
}

/// Parses an amount of work, by which a time is divided.
pub(crate) fn at_least_one<T: FromStr + From<u8> + Ord>(text: &str) -> Result<T, &'static str> {
    let amount = text.parse().ok().filter(|amount| *amount >= T::from(1));
    amount.ok_or("expected a whole number of at least 1")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn each_run_has_a_fresh_instance_and_does_some_work() {
        let instances = Cell::new(0);
        let start = || {
            instances.set(instances.get() + 1);
            || 1
        };
        let systems = [System::new("a", start), System::new("b", start)];
        let summaries = paired(&systems, 6, Duration::ZERO, 1.0);
        assert_eq!(instances.get(), 3 * 6);
        assert!(summaries.iter().all(|summary| summary.median.is_finite()));
    }
}
