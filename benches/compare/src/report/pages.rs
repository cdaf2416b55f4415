//! Replaces the results of the clusters in the repository's pages, and keeps all other results.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;

use super::machine::Machine;
use super::markdown::{self, Extent};
use super::results::{Comparison, Results};
use super::sections::{CLUSTERS, Drawing, Section};
use super::{curves, programs};
use crate::output::{Row, number, times};

/// The column of `quorate-compare-clusters --baseline`, which the pages leave out.
const BASELINE: &str = "baseline";

/// The rows against openraft in `README.md`. The worst of the other rows follows them.
const OPENRAFT: &[&str] = &[
    "writes, 1 caller",
    "writes, 64 callers",
    "writes, 1,024 callers",
    "writes of 16 bytes, 4,096 callers",
    "writes of 16 bytes, 16 batches of 256",
    "`Node` in memory: empty writes, 4,096 callers",
    "linearizable reads (`read_inline`), 64 callers",
    "p99 at 1,000 writes a second",
    "gap after the leader is killed",
    "restart, and catch up with 5,000 writes",
];

/// The rows against etcd in `README.md`.
const ETCD: &[&str] = &[
    "writes, 1 caller",
    "writes, 64 callers",
    "linearizable reads (`GET`), 64 callers",
];

pub(super) fn update(file: &Path) -> Result<(), String> {
    let mut rows = programs::parse(&read(file)?)?;
    for row in &mut rows {
        row.systems.retain(|system| system.name != BASELINE);
        row.failed.remove(BASELINE);
        if let Some((name, _)) = row.failed.iter().find(|(_, why)| *why == "failed") {
            return Err(format!("{name} failed in {:?}; measure again", row.title));
        }
    }
    let results = Results {
        machine: Machine::this(),
        comparisons: vec![Comparison {
            name: CLUSTERS.to_owned(),
            rows,
            error: None,
        }],
    };
    // No page changes unless all can.
    let mut pages = Vec::new();
    for (section, Comparison { rows, .. }) in results.sections() {
        let tables = markdown::tables(&results, Extent::Summary);
        let costs = markdown::costs(&results);
        pages.push(edit("README.md", |page| front(page, section, rows))?);
        pages.push(edit("benches/README.md", |page| {
            benchmarks(page, section.title, &tables)
        })?);
        pages.push(edit("benches/DETAILS.md", |page| {
            replace(page, "costs.md -->\n\n", "## ", &costs)
        })?);
        if let Some(Drawing { file, axis }) = section.drawing {
            let mut drawing = String::new();
            curves::draw(&mut drawing, axis, rows);
            pages.push((format!("benches/{file}"), drawing));
        }
    }
    for (path, page) in pages {
        std::fs::write(&path, page).map_err(|error| format!("cannot write {path}: {error}"))?;
        println!("{path}");
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Returns the path and the new content of a page.
fn edit(
    path: &str,
    change: impl FnOnce(&mut String) -> Result<(), String>,
) -> Result<(String, String), String> {
    let mut page = read(Path::new(path))?;
    change(&mut page).map_err(|error| format!("cannot update {path}: {error}"))?;
    Ok((path.to_owned(), page))
}

fn front(page: &mut String, section: &Section, rows: &[Row]) -> Result<(), String> {
    for (rival, titles, adds_worst) in [("openraft", OPENRAFT, true), ("etcd", ETCD, false)] {
        let shown = rows
            .iter()
            .filter(|row| markdown::is_in_summary(section, row));
        let mut others = Vec::from_iter(shown.filter_map(|row| {
            let theirs = row.systems.get(1).filter(|system| system.name == rival)?;
            Some((row, row.lead_over(theirs)))
        }));
        let mut chosen = Vec::new();
        for title in titles {
            let at = others.iter().position(|(row, _)| row.title == *title);
            let at = at.ok_or_else(|| format!("the run has no row {title:?} against {rival}"))?;
            chosen.push(others.remove(at));
        }
        if adds_worst {
            chosen.extend(others.into_iter().min_by(|a, b| a.1.total_cmp(&b.1)));
        }
        let mut table = "|---|---:|---:|---:|".to_owned();
        for (row, lead) in chosen {
            let cell = |at: usize| format!("{} {}", number(row.systems[at].median), row.unit);
            let cells = [row.title.clone(), cell(0), cell(1), times(lead)];
            let _ = write!(table, "\n| {} |", cells.join(" | "));
        }
        replace(page, &format!("| {rival} | ratio |\n"), "\n\n", &table)?;
    }
    Ok(())
}

/// Copies the score, the losses and the tables of the section with this title from `tables`.
fn benchmarks(page: &mut String, title: &str, tables: &str) -> Result<(), String> {
    let heading = format!("\n## {title}\n");
    for (from, to) in [("% ahead in ", " measurements"), (&heading, "\n## ")] {
        replace(page, from, to, &tables[between(tables, from, to)?])?;
    }
    let list = |text: &str| between(text, " others.\n\n", &heading);
    let old = list(page)?;
    let mut losses = tables[list(tables)?].to_owned();
    for item in page[old.clone()].split("- **").skip(1) {
        if !item.starts_with(title) {
            let _ = write!(losses, "- **{item}");
        }
    }
    page.replace_range(old, &losses);
    Ok(())
}

fn replace(page: &mut String, from: &str, to: &str, new: &str) -> Result<(), String> {
    page.replace_range(between(page, from, to)?, new);
    Ok(())
}

/// The part after the first `from`, up to the next `to`.
fn between(text: &str, from: &str, to: &str) -> Result<Range<usize>, String> {
    let missing = |mark| format!("the text {mark:?} is missing");
    let start = text.find(from).ok_or_else(|| missing(from))? + from.len();
    let length = text[start..].find(to).ok_or_else(|| missing(to))?;
    Ok(start..start + length)
}
