//! Makes rows of the samples of a stage.

use quorate_measure::{Row, Summary};

use crate::faults::MAX_GAP;
use crate::steps::{Sample, Step, millis};
use crate::systems::System;

/// The turns of one system in one step.
#[derive(Clone, Default)]
pub struct Series {
    /// The samples of each round.
    pub rounds: Vec<Vec<Sample>>,
    /// The turns that failed at their first attempt.
    pub repeats: usize,
    /// The text in place of the figures. Without all rounds, the samples would not be pairs.
    pub failure: Option<&'static str>,
}

pub fn rows(step: &Step, half_capacity: u64, all: &[(&System, &Series)]) -> Vec<Row> {
    let rows = step.rows(half_capacity).into_iter().enumerate();
    let filled = rows.filter_map(|(at, mut row)| {
        for (system, series) in all.iter().filter(|(system, _)| step.includes(system)) {
            match series.failure {
                Some(text) => drop(row.failed.insert(system.name.clone(), text.to_owned())),
                None => row.systems.push(series.summary(step, system, at)?),
            }
        }
        Some(row)
    });
    filled.collect()
}

impl Series {
    /// `None` if this machine cannot measure the row.
    fn summary(&self, step: &Step, system: &System, row: usize) -> Option<Summary> {
        let samples = self.rounds.iter().map(|samples| samples[row]);
        let runs = samples.len();
        let too_long = samples.clone().filter(|&it| it == Sample::TooLong).count();
        let values = samples.map(|sample| match sample {
            Sample::Value(value) => Some(value),
            Sample::TooLong => Some(millis(MAX_GAP)),
            Sample::Unknown => None,
        });
        let mut notes = Vec::new();
        if step.depends_on_timeouts() {
            notes.extend(system.abilities.timeouts.clone());
        }
        if too_long > 0 {
            let limit = MAX_GAP.as_secs();
            notes.push(format!(
                "{too_long} of {runs} gaps were cut off at {limit} s"
            ));
        }
        if self.repeats > 0 {
            notes.push(format!(
                "{} of {runs} runs were repeated after an error",
                self.repeats
            ));
        }
        Some(Summary {
            role: Some(system.role),
            note: (!notes.is_empty()).then(|| notes.join("; ")),
            ..Summary::of(&system.name, values.collect::<Option<_>>()?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Outage;
    use crate::systems::Kind;

    #[test]
    fn a_failover_is_a_median_and_names_its_timeouts_and_what_was_cut_off() {
        let system = System::built_in(Kind::Openraft, "unused".into());
        let gaps = [Sample::Value(700.0), Sample::TooLong, Sample::Value(500.0)];
        let series = Series {
            rounds: gaps.map(|gap| vec![gap]).into(),
            ..Series::default()
        };
        let step = Step::Failover("gap", Outage::Crash);
        let row = &rows(&step, 0, &[(&system, &series)])[0];
        assert_eq!(row.figure(&row.systems[0]), 700.0);
        let timeouts = system.abilities.timeouts.unwrap();
        let note = format!("{timeouts}; 1 of 3 gaps were cut off at 15 s");
        assert_eq!(row.systems[0].note, Some(note));
    }
}
