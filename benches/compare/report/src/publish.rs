//! Saves results in `benches/results`, and updates the pages from them.
//!
//! The overview has one file, and so has each comparison. A table is made from one file, so it
//! never mixes two versions or processors.

use std::path::{Path, PathBuf};

use quorate_measure::{MIN_PAIRS, Role, Row};

use crate::machine::{self, Machine};
use crate::results::{Comparison, Results, Scope, parse_rows};
use crate::sections::{CLUSTERS, FAILOVER, SECTIONS};
use crate::{files, pages};

const OVERVIEW: &str = "overview";

/// A row and a rival from each part of a whole run of the clusters, except for the failovers.
const WHOLE_RUN: &[(&str, &str)] = &[
    ("writes, 1 caller", "etcd"),
    ("writes, 1 caller", "openraft"),
    ("p99 at 1,000 writes a second", "openraft"),
    ("writes of 16 bytes, 4,096 callers", "openraft"),
    ("`Node` in memory: empty writes, 4,096 callers", "openraft"),
];
const WHOLE_FAILOVERS: &[(&str, &str)] = &[
    ("gap after the leader's process crashes", "openraft"),
    ("gap after the leader's process freezes", "openraft"),
];
/// How the title of each failover begins.
const FAILOVER_TITLE: &str = "gap after the leader's process";

/// Publishes a `results.json`.
pub(crate) fn results(file: &Path) -> Result<(), String> {
    let parts = split(Results::read(file)?);
    update(parts.map_err(|why| refusal(file, &why))?)
}

/// Publishes the output of `quorate-compare-clusters --json`. It has the failovers, all other rows,
/// or both.
pub(crate) fn clusters(file: &Path) -> Result<(), String> {
    let rows: Result<Vec<_>, _> = parse_rows(&files::read(file)?).collect();
    let rows = rows.map_err(|why| refusal(file, &why))?;
    let (failovers, others): (Vec<_>, _) = rows
        .into_iter()
        .partition(|row| row.title.starts_with(FAILOVER_TITLE));
    let mut comparisons = Vec::new();
    for (name, rows, required) in [
        (CLUSTERS, others, WHOLE_RUN),
        (FAILOVER, failovers, WHOLE_FAILOVERS),
    ] {
        if rows.is_empty() {
            continue;
        }
        for &(title, rival) in required {
            let has_rival = |row: &Row| {
                row.failed.contains_key(rival) || row.systems.iter().any(|it| it.name == rival)
            };
            if !rows.iter().any(|row| row.title == title && has_rival(row)) {
                let why = format!("it has no row {title:?} against {rival}; measure all rows");
                return Err(refusal(file, &why));
            }
        }
        comparisons.push(Comparison {
            name: name.to_owned(),
            commit: machine::commit(),
            error: None,
            rows,
        });
    }
    let results = Results {
        machine: Machine::this(),
        scope: Scope::Full,
        comparisons,
    };
    update(split(results).map_err(|why| refusal(file, &why))?)
}

/// Replaces the saved results of these names, and generates the pages. A missing mark or a damaged
/// file fails before anything is written.
pub(crate) fn update(mut new: Vec<(&str, Results)>) -> Result<(), String> {
    let root = repository()?;
    let mut saved = Vec::new();
    let mut changed = Vec::new();
    for name in [OVERVIEW]
        .into_iter()
        .chain(SECTIONS.iter().map(|it| it.name))
    {
        let path = format!("benches/results/{name}.json");
        if let Some(at) = new.iter().position(|(new, _)| *new == name) {
            let (_, results) = new.remove(at);
            changed.push((path, results.to_json()));
            saved.push(results);
        } else if root.join(&path).exists() {
            saved.push(Results::read(&root.join(path))?);
        }
    }
    changed.extend(pages::generate(&root, &saved)?);
    changed.retain(|(path, content)| files::read(&root.join(path)).as_ref() != Ok(content));
    files::write_all(&root, &changed)
}

fn refusal(file: &Path, why: &str) -> String {
    format!("cannot publish {}: {why}", file.display())
}

fn repository() -> Result<PathBuf, String> {
    let current = std::env::current_dir().map_err(|error| error.to_string())?;
    let root = current
        .ancestors()
        .find(|it| it.join(pages::DETAILS).exists());
    root.map(Path::to_owned)
        .ok_or_else(|| format!("cannot find {}; run this in the repository", pages::DETAILS))
}

/// Checks a run, and returns the name and the content of each file that it replaces.
fn split(mut run: Results) -> Result<Vec<(&'static str, Results)>, String> {
    run.ensure_succeeded()
        .map_err(|error| format!("{error}; measure them again with --from, --only and --json"))?;
    for row in run.comparisons.iter_mut().flat_map(|it| &mut it.rows) {
        tidy(row);
        check(row)?;
    }
    let part = |scope, comparisons| {
        let mut part = Results {
            machine: run.machine.clone(),
            scope,
            comparisons,
        };
        part.machine.versions = part.versions();
        part
    };
    let mut parts = Vec::new();
    if run.scope == Scope::Full {
        for (section, comparison) in run.sections() {
            if comparison.rows.is_empty() {
                return Err(format!("{} has no rows; measure again", section.name));
            }
            parts.push((section.name, part(Scope::Full, vec![comparison.clone()])));
        }
    }
    let mut sections = SECTIONS.iter().filter(|it| !it.overview.is_empty());
    if let Some(missing) = sections.find(|it| run.find(it.name).is_none()) {
        if parts.is_empty() {
            return Err(format!(
                "it lacks {}; publish a whole run of `cargo compare`, or any run of `cargo compare \
                 --full`",
                missing.name
            ));
        }
        return Ok(parts);
    }
    let mut comparisons = Vec::new();
    for (section, comparison) in run.sections().filter(|(it, _)| !it.overview.is_empty()) {
        let mut comparison = comparison.clone();
        section.keep_overview(&mut comparison.rows)?;
        comparisons.push(comparison);
    }
    let overview = part(Scope::Overview, comparisons);
    let commits = overview.commits();
    if commits.len() > 1 {
        return Err(format!(
            "one table would mix the commits {commits:?}; measure again"
        ));
    }
    parts.push((OVERVIEW, overview));
    Ok(parts)
}

/// Removes the column of `--baseline`, and keeps six significant digits of each measurement.
fn tidy(row: &mut Row) {
    row.systems.retain(|system| system.role() != Role::Baseline);
    row.failed
        .retain(|name, _| Role::of(name) != Role::Baseline);
    for system in &mut row.systems {
        let figures = [&mut system.median, &mut system.min, &mut system.max];
        for value in system.samples.iter_mut().chain(figures) {
            *value = format!("{value:.5e}").parse().unwrap_or(*value);
        }
    }
}

fn check(row: &Row) -> Result<(), String> {
    let title = &row.title;
    // A gap of "over 15 s" is a result.
    if let Some((name, _)) = row.failed.iter().find(|(_, why)| !why.starts_with("over ")) {
        return Err(format!("{name} failed in {title:?}; measure again"));
    }
    match row
        .systems
        .iter()
        .find(|it| !it.is_exact && it.samples.len() < MIN_PAIRS)
    {
        Some(system) => Err(format!(
            "an interval needs {MIN_PAIRS} samples, but {} has {} in {title:?}; measure again, \
             without --quick",
            system.name,
            system.samples.len()
        )),
        None => Ok(()),
    }
}
