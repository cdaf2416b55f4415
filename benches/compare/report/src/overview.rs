//! The few rows that the quick command, the chart and the READMEs show.

use quorate_measure::{Ratio, Role, Row, Summary};

use crate::results::Results;
use crate::sections::{CLUSTERS, Pick};
use crate::text;

pub(crate) struct Overview<'a> {
    pub(crate) results: &'a Results,
    pub(crate) measurements: Vec<Measurement<'a>>,
}

pub(crate) struct Measurement<'a> {
    pub(crate) pick: &'static Pick,
    pub(crate) row: &'a Row,
    /// Quorate's figure, or why it has none.
    pub(crate) ours: String,
    /// The rivals are first, and the best of them leads.
    pub(crate) others: Vec<Other<'a>>,
}

/// A system beside Quorate.
pub(crate) struct Other<'a> {
    pub(crate) name: &'a str,
    pub(crate) role: Role,
    /// The figure, or why there is none.
    pub(crate) figure: String,
    pub(crate) ratio: Option<Ratio>,
    /// The ratio as text.
    pub(crate) verdict: String,
}

impl<'a> Overview<'a> {
    pub(crate) fn of(results: &'a Results) -> Self {
        let mut measurements = Vec::new();
        for (section, comparison) in results.sections() {
            for pick in section.overview {
                if let Some(row) = comparison.rows.iter().find(|row| pick.matches(row)) {
                    // Users name their systems in the clusters, so a comma means nothing there.
                    measurements.push(Measurement::new(pick, row, !section.has_clusters()));
                }
            }
        }
        Self {
            results,
            measurements,
        }
    }

    /// The measurements under each heading.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&str, &[Measurement<'a>])> {
        let groups = self
            .measurements
            .chunk_by(|a, b| a.pick.group == b.pick.group);
        groups.map(|group| (group[0].pick.group, group))
    }

    pub(crate) fn controls(&self) -> Option<String> {
        text::controls(self.measurements.iter().map(|it| it.row))
    }

    /// The paragraphs below the terminal's table and the chart.
    pub(crate) fn footnotes(&self) -> Vec<String> {
        let mut notes = vec![format!(
            "{} A rival with several variants shows its best.",
            text::RATIOS
        )];
        if self.results.find(CLUSTERS).is_some() {
            notes.push(
                "Embedded Raft is three processes with TCP and fsync, and its rates use \
                        values of 16 bytes. The floor sends and fsyncs without Raft."
                    .to_owned(),
            );
        }
        notes.extend(self.measurements.iter().filter_map(Measurement::notes));
        notes.extend(self.controls());
        notes.push(self.results.origin());
        for (section, comparison) in self.results.sections() {
            if let Some(error) = &comparison.error {
                notes.push(format!("Incomplete: {}. {error}", section.title));
            }
        }
        notes
    }
}

impl<'a> Measurement<'a> {
    /// With `has_variants`, a rival's name has the form "rival, variant".
    fn new(pick: &'static Pick, row: &'a Row, has_variants: bool) -> Self {
        let short = |name: &'a str, role| match role {
            Role::Control => "control",
            Role::Floor if name == "floor: no Raft" => "floor",
            Role::Rival if has_variants => name.split_once(", ").map_or(name, |(rival, _)| rival),
            _ => name,
        };
        let cost = |system: &Summary| row.figure(system) * if row.is_rate { -1.0 } else { 1.0 };
        let mut systems = Vec::from_iter(&row.systems);
        systems.sort_by(|a, b| cost(a).total_cmp(&cost(b)));
        let mut ours = String::new();
        let mut others: Vec<Other<'_>> = Vec::new();
        for system in systems {
            let role = system.role();
            let name = short(&system.name, role);
            if row.variant() == Some(&system.name) {
                ours = text::figure(row, system);
            } else if role != Role::Ours
                && !others.iter().any(|it| it.name == name && it.role == role)
            {
                others.push(Other {
                    name,
                    role,
                    figure: text::figure(row, system),
                    ratio: row.ratio(system),
                    verdict: text::ratio(row, system).unwrap_or_default(),
                });
            }
        }
        for (name, why) in &row.failed {
            if row.variant() == Some(name) {
                ours.clone_from(why);
            } else {
                let role = Role::of(name);
                others.push(Other {
                    name: short(name, role),
                    role,
                    figure: why.clone(),
                    ratio: None,
                    verdict: String::new(),
                });
            }
        }
        others.sort_by_key(|other| (other.role != Role::Rival, other.role == Role::Control));
        Self {
            pick,
            row,
            ours,
            others,
        }
    }

    pub(crate) fn notes(&self) -> Option<String> {
        let notes = text::notes(self.pick.label, self.row);
        let caveat = self.pick.caveat.map(str::to_owned);
        notes.into_iter().chain(caveat).reduce(|a, b| a + " " + &b)
    }
}
