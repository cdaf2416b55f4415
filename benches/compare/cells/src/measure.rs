//! Times asynchronous operations in paired runs.

use std::pin::Pin;
use std::time::{Duration, Instant};

use quorate_measure::{Rounds, Row};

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

    /// Runs every system and the control `runs` times, for about `span` each.
    pub(crate) async fn measure(mut self, runs: usize, span: Duration) -> Row {
        let mut rounds = Rounds::new(self.systems.iter().map(|(name, _)| *name), runs);
        for (at, micros) in rounds.runs() {
            let (_, operation) = &mut self.systems[at];
            operation().await;
            let started = Instant::now();
            let mut calls = 0_u32;
            while calls == 0 || started.elapsed() < span {
                operation().await;
                calls += 1;
            }
            *micros = started.elapsed().as_secs_f64() * 1e6 / f64::from(calls);
        }
        Row::new(self.title, "µs", rounds.summaries())
    }
}
