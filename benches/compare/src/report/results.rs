//! All results of a report, and what they say.

use serde::{Deserialize, Serialize};

use super::machine::Machine;
use super::sections::{CLUSTERS, SECTIONS, Section};
use crate::output::{Row, times};

/// A rival counts as ahead if it is this many times better. Smaller differences change from run to
/// run.
const AHEAD: f64 = 1.05;

/// The content of `results.json`.
#[derive(Deserialize, Serialize)]
pub(super) struct Results {
    pub(super) machine: Machine,
    pub(super) comparisons: Vec<Comparison>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Comparison {
    /// The name of its [`Section`].
    pub(super) name: String,
    pub(super) rows: Vec<Row>,
    /// Why some or all rows are missing.
    pub(super) error: Option<String>,
}

impl Results {
    /// The comparisons, in the order of the report.
    pub(super) fn sections(&self) -> impl Iterator<Item = (&'static Section, &Comparison)> {
        let with_results = |section: &'static Section| Some((section, self.find(section.name)?));
        SECTIONS.iter().filter_map(with_results)
    }

    fn find(&self, name: &str) -> Option<&Comparison> {
        let mut comparisons = self.comparisons.iter();
        comparisons.find(|comparison| comparison.name == name)
    }

    /// Says in how many rows a rival is ahead.
    pub(super) fn score(&self) -> String {
        let share = |of_clusters: bool| {
            let sections = self
                .sections()
                .filter(|(section, _)| (section.name == CLUSTERS) == of_clusters);
            let rows = sections.flat_map(|(_, comparison)| &comparison.rows);
            let contested: Vec<_> = rows.filter(|row| row.best_rival().is_some()).collect();
            let lost = contested.iter().filter_map(|row| loss(row)).count();
            format!("{lost} of {}", contested.len())
        };
        format!(
            "A rival is more than 5 % ahead in {} measurements of clusters, and in {} others.",
            share(true),
            share(false)
        )
    }

    /// The sections in which a rival is ahead, with a description of each such row.
    pub(super) fn losses(&self) -> Vec<(&'static Section, Vec<String>)> {
        let sections = self.sections().map(|(section, comparison)| {
            let losses = comparison.rows.iter().filter_map(loss);
            (section, losses.collect::<Vec<_>>())
        });
        sections.filter(|(_, losses)| !losses.is_empty()).collect()
    }
}

/// Describes a row in which a rival is ahead.
fn loss(row: &Row) -> Option<String> {
    let rival = row.best_rival()?;
    let lead = 1.0 / row.lead_over(rival);
    if lead.is_infinite() {
        return Some(format!("{}: only {} has a result", row.label(), rival.name));
    }
    (lead > AHEAD).then(|| format!("{}: {} by {}", row.label(), rival.name, times(lead)))
}
