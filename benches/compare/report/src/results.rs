//! The results of a run, and their file.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_measure::Row;
use serde::{Deserialize, Serialize};

use crate::files;
use crate::machine::{Machine, NEEDS_LINUX};
use crate::sections::{CLUSTERS, SECTIONS, Section};

/// Which rows a run measures.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// All rivals and all rows.
    #[default]
    Full,
    /// The few rows of `cargo compare`.
    Overview,
}

/// The content of `results.json`, and of each file in `benches/results`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Results {
    pub(crate) machine: Machine,
    #[serde(default)]
    pub(crate) scope: Scope,
    pub(crate) comparisons: Vec<Comparison>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Comparison {
    /// The name of its [`Section`].
    pub(crate) name: String,
    /// Unknown outside a Git checkout.
    pub(crate) commit: Option<String>,
    /// Why some or all rows are missing.
    pub(crate) error: Option<String>,
    pub(crate) rows: Vec<Row>,
}

impl Results {
    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let shown = file.display();
        let results: Self = serde_json::from_str(&files::read(file)?).map_err(|error| {
            format!("cannot read {shown}: {error}. Expected the complete `results.json` of a run")
        })?;
        let mut names = BTreeSet::new();
        for Comparison { name, .. } in &results.comparisons {
            if !names.insert(name) {
                return Err(format!(
                    "{shown} has the comparison {name:?} twice; remove one"
                ));
            }
            if SECTIONS.iter().all(|section| section.name != name) {
                eprintln!("warning: this version has no comparison {name:?}, and leaves it out");
            }
        }
        Ok(results)
    }

    /// JSON with a line for each comparison, row and system, so that a diff is readable.
    pub(crate) fn to_json(&self) -> String {
        let json = serde_json::to_string(self).expect("all keys are texts");
        // Quotes inside strings are escaped, so these patterns match only the starts of objects.
        json.replace("{\"title\":", "\n{\"title\":")
            .replace("{\"name\":", "\n  {\"name\":")
            + "\n"
    }

    /// The comparisons, in the order of the report.
    pub(crate) fn sections(&self) -> impl Iterator<Item = (&'static Section, &Comparison)> {
        let with_results = |section: &'static Section| Some((section, self.find(section.name)?));
        SECTIONS.iter().filter_map(with_results)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Comparison> {
        self.comparisons.iter().find(|it| it.name == name)
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.sections().flat_map(|(_, comparison)| &comparison.rows)
    }

    pub(crate) fn commits(&self) -> BTreeSet<&str> {
        self.comparisons
            .iter()
            .filter_map(|it| it.commit.as_deref())
            .collect()
    }

    /// Sentences with the version, the commit and the machine.
    pub(crate) fn origin(&self) -> String {
        let Machine {
            processor, details, ..
        } = &self.machine;
        let mut text = self.machine.version().to_owned();
        let commits = Vec::from_iter(self.commits());
        if !commits.is_empty() {
            text += &format!(" (commit {})", commits.join(" and "));
        }
        text += &format!(" on {processor} ({details}).");
        if !details.contains("linux") && self.find(CLUSTERS).is_none() {
            text += &format!(" {NEEDS_LINUX}");
        }
        text
    }

    /// The versions of Quorate, of Rust, and of the rivals and servers that the rows name.
    pub(crate) fn versions(&self) -> Vec<String> {
        let mut words = BTreeSet::from(["Quorate", "Rust"]);
        for row in self.rows() {
            let names = row.systems.iter().map(|system| &system.name);
            words.extend(
                names
                    .chain([&row.title])
                    .flat_map(|it| it.split([' ', ','])),
            );
        }
        let mut versions = self.machine.versions.clone();
        versions.retain(|it| {
            it.split_once(' ')
                .is_some_and(|(name, _)| words.contains(name))
        });
        versions
    }

    pub(crate) fn ensure_succeeded(&self) -> Result<(), String> {
        let failed = self.comparisons.iter().filter(|it| it.error.is_some());
        let failed = Vec::from_iter(failed.map(|it| it.name.as_str()));
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!("these comparisons failed: {}", failed.join(", ")))
    }
}

/// The rows that a program has printed with `--json`.
pub(crate) fn parse_rows(output: &str) -> impl Iterator<Item = Result<Row, String>> {
    let lines = (1..).zip(output.lines().map(str::trim));
    lines
        .filter(|(_, line)| line.starts_with('{'))
        .map(|(number, line)| {
            serde_json::from_str(line)
                .map_err(|error| format!("line {number} is not a complete row ({error})"))
        })
}
