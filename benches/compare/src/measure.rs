//! Measures several systems in turn, so that other load on the machine slows them equally.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The results of one system.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Summary {
    pub(crate) fn of(name: &str, mut samples: Vec<f64>) -> Self {
        samples.sort_unstable_by(f64::total_cmp);
        let at = |index: usize| samples.get(index).copied().unwrap_or(f64::NAN);
        Self {
            name: name.to_owned(),
            median: at(samples.len() / 2),
            min: at(0),
            max: at(samples.len().saturating_sub(1)),
        }
    }

    /// A result that is the same in every run.
    pub(crate) fn exact(name: &str, value: f64) -> Self {
        Self::of(name, vec![value])
    }

    /// The same in another unit, of which one has `per` of this one.
    pub(crate) fn in_units_of(mut self, per: f64) -> Self {
        for value in [&mut self.median, &mut self.min, &mut self.max] {
            *value /= per;
        }
        self
    }

    pub(crate) fn is_ours(&self) -> bool {
        is_ours(&self.name)
    }

    /// Whether another system does the same work. A floor does only the part that no system can
    /// avoid.
    pub(crate) fn is_rival(&self) -> bool {
        !self.is_ours() && !self.name.starts_with("floor")
    }
}

pub(crate) fn is_ours(name: &str) -> bool {
    name.starts_with("quorate")
}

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

/// Runs every system once in each of `runs` rounds, for about `span` each time. The results are
/// nanoseconds per unit of work.
pub(crate) fn interleaved(systems: &[System<'_>], runs: usize, span: Duration) -> Vec<Summary> {
    let mut samples = vec![Vec::with_capacity(runs); systems.len()];
    for _ in 0..runs {
        for (system, samples) in systems.iter().zip(&mut samples) {
            let mut step = (system.start)();
            warm_up(&mut step, span / 8);
            let started = Instant::now();
            let mut units = 0;
            while started.elapsed() < span {
                units += step();
            }
            samples.push(started.elapsed().as_nanos() as f64 / units.max(1) as f64);
        }
    }
    systems
        .iter()
        .zip(samples)
        .map(|(system, samples)| Summary::of(&system.name, samples))
        .collect()
}

fn warm_up(step: &mut dyn FnMut() -> u64, span: Duration) {
    let started = Instant::now();
    while started.elapsed() < span {
        step();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_median_and_the_extremes() {
        let summary = Summary::of("x", vec![5.0, 1.0, 3.0]);
        assert_eq!((summary.min, summary.median, summary.max), (1.0, 3.0, 5.0));
    }

    #[test]
    fn every_system_runs_in_every_round() {
        let order = std::cell::RefCell::new(Vec::new());
        let order_of = &order;
        let system = |name: &'static str| System {
            name: name.to_owned(),
            start: Box::new(move || {
                order_of.borrow_mut().push(name);
                Box::new(|| 1)
            }),
        };
        let summaries = interleaved(&[system("a"), system("b")], 3, Duration::from_micros(1));
        assert_eq!(summaries.len(), 2);
        assert_eq!(*order.borrow(), ["a", "b", "a", "b", "a", "b"]);
    }
}
