//! The order in which systems run.

use quorate_clocks::{SplitMix64, random_seed};

use crate::{Summary, control_name};

/// The numbers below `count`, in a new random order at each call.
pub fn random_order(count: usize) -> Vec<usize> {
    order_from(&mut SplitMix64::new(random_seed()), count)
}

pub(crate) fn order_from(random: &mut SplitMix64, count: usize) -> Vec<usize> {
    let mut order: Vec<_> = (0..count).collect();
    for last in (1..count).rev() {
        order.swap(last, random.index(last + 1));
    }
    order
}

/// Explains the rows that this many [`Rounds`] give, for a terminal.
pub fn method(rounds: usize) -> String {
    format!(
        "Runs of each system: {}, in rounds of random order. The figures are geometric means.\n\
         Above 1×, the first system is better. The control repeats it, and shows the noise.",
        rounds.max(1)
    )
}

/// The runs of some systems, and of a control that repeats the first system.
#[derive(Debug)]
pub struct Rounds {
    /// The control is the last.
    names: Vec<String>,
    runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    /// An index into the names.
    name: usize,
    sample: f64,
}

impl Rounds {
    /// Plans `count` rounds, but at least one. Each has its own random order.
    pub fn new(names: impl IntoIterator<Item = impl Into<String>>, count: usize) -> Self {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        names.extend(names.first().map(|first| control_name(first)));
        let runs = (0..count.max(1))
            .flat_map(|_| random_order(names.len()))
            .map(|name| Run {
                name,
                sample: f64::NAN,
            })
            .collect();
        Self { names, runs }
    }

    /// For each run, the index of the system and the place for its sample. The control has the
    /// index 0, so the caller cannot treat it differently from the first system.
    pub fn runs(&mut self) -> impl Iterator<Item = (usize, &mut f64)> {
        let systems = self.names.len().saturating_sub(1);
        self.runs
            .iter_mut()
            .map(move |run| (run.name % systems, &mut run.sample))
    }

    /// The results in the order of the names, and then those of the control.
    pub fn summaries(&self) -> Vec<Summary> {
        let summary = |(at, name): (usize, &String)| {
            let runs = self.runs.iter().filter(|run| run.name == at);
            Summary::of(name, runs.map(|run| run.sample).collect())
        };
        self.names.iter().enumerate().map(summary).collect()
    }

    /// Calls `run` with the index of the system for each run, and summarises its results.
    pub fn measure(mut self, mut run: impl FnMut(usize) -> f64) -> Vec<Summary> {
        for (system, sample) in self.runs() {
            *sample = run(system);
        }
        self.summaries()
    }

    /// Like [`measure`](Self::measure), for instances that last through all rounds. The control has
    /// an instance of its own, whose index follows those of the systems.
    pub fn measure_instances(mut self, mut run: impl FnMut(usize) -> f64) -> Vec<Summary> {
        for Run { name, sample } in &mut self.runs {
            *sample = run(*name);
        }
        self.summaries()
    }
}
