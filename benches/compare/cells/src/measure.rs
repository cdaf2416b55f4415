//! Measures operations in turn, so that other load on the machine slows them equally.

use std::pin::Pin;
use std::time::{Duration, Instant};

use serde_json::json;

/// One call of a system.
type Operation = Box<dyn FnMut() -> Pin<Box<dyn Future<Output = ()>>>>;

/// The same operation in several systems.
pub(crate) struct Table {
    pub(crate) title: &'static str,
    systems: Vec<(&'static str, Operation)>,
}

impl Table {
    pub(crate) fn new(title: &'static str) -> Self {
        let systems = Vec::new();
        Self { title, systems }
    }

    pub(crate) fn system<F: Future<Output = ()> + 'static>(
        mut self,
        name: &'static str,
        mut operation: impl FnMut() -> F + 'static,
    ) -> Self {
        let operation: Operation = Box::new(move || Box::pin(operation()));
        self.systems.push((name, operation));
        self
    }

    /// Prints the median of all runs, and the times of the fastest and the slowest run. As JSON, it
    /// is a result for the report of `quorate-compare`.
    pub(crate) async fn report(mut self, runs: usize, span: Duration, as_json: bool) {
        let mut times = vec![Vec::new(); self.systems.len()];
        for _ in 0..runs {
            for ((_, operation), times) in self.systems.iter_mut().zip(&mut times) {
                operation().await;
                let started = Instant::now();
                let mut calls = 0_u32;
                while started.elapsed() < span {
                    operation().await;
                    calls += 1;
                }
                times.push(started.elapsed().as_secs_f64() * 1e6 / f64::from(calls));
            }
        }
        let results = self.systems.into_iter().zip(times);
        let results = results.map(|((name, _), mut times)| {
            times.sort_unstable_by(f64::total_cmp);
            (name, times[0], times[runs / 2], times[runs - 1])
        });
        if as_json {
            let systems = results.map(|(name, min, median, max)| {
                json!({ "name": name, "min": min, "median": median, "max": max })
            });
            let systems: Vec<_> = systems.collect();
            println!(
                "{}",
                json!({ "title": self.title, "unit": "µs", "systems": systems })
            );
            return;
        }
        println!("\n{}", self.title);
        for (name, min, median, max) in results {
            println!("  {name:<36} {median:>8.0} µs   {min:.0}-{max:.0}");
        }
    }
}
