//! The generated parts of the repository's pages.

use std::path::Path;

use crate::losses::{self, Loss};
use crate::markdown::{self, escaped, paragraph};
use crate::overview::{Measurement, Overview};
use crate::results::{Results, Scope};
use crate::sections::SECTIONS;
use crate::{chart, files, text};

pub(crate) const DETAILS: &str = "benches/DETAILS.md";
const UNPUBLISHED: &str = "No run of the quick comparison is published.\n\n";

/// The path and the content of each page and picture, for these saved results.
pub(crate) fn generate(root: &Path, saved: &[Results]) -> Result<Vec<(String, String)>, String> {
    let mut pages = Vec::new();
    let mut front = UNPUBLISHED.to_owned();
    let mut summary = UNPUBLISHED.to_owned();
    let mut details = String::new();
    for results in saved {
        if results.scope == Scope::Overview {
            let overview = Overview::of(results);
            pages.push((format!("benches/{}", chart::FILE), chart::draw(&overview)));
            front = format!("{}\n\n{}", chart::image("benches/"), short_table(&overview));
            summary = table(&overview, |_| true);
            // Another run can have another version or processor, so its rows get their own table.
            let is_missing = |it: &&Results| {
                it.sections()
                    .all(|(section, _)| results.find(section.name).is_none())
            };
            for other in saved.iter().filter(is_missing).map(Overview::of) {
                if !other.measurements.is_empty() {
                    front += &table(&other, |it| it.pick.is_headline);
                    summary += &table(&other, |_| true);
                }
            }
            details += &markdown::overview(results);
        } else {
            details += &markdown::published(results);
        }
    }
    for (path, parts) in [
        ("README.md", vec![("overview", front)]),
        (
            "benches/README.md",
            vec![("overview", summary), ("losses", worst_rows(saved))],
        ),
        (DETAILS, vec![("tables", details)]),
    ] {
        let mut page = files::read(&root.join(path))?;
        for (name, content) in parts {
            replace(&mut page, name, &content)
                .map_err(|mark| format!("{path} lacks the line `{mark}`; restore it"))?;
        }
        pages.push((path.to_owned(), page));
    }
    Ok(pages)
}

/// Replaces the text between the marks of a part, or returns the mark that is missing.
fn replace(page: &mut String, name: &str, content: &str) -> Result<(), String> {
    let opening = format!("<!-- Generated from benches/results: {name} -->");
    let closing = format!("<!-- End of {name} -->");
    let start = opening.len() + page.find(&opening).ok_or(opening)?;
    let end = start + page[start..].find(&closing).ok_or(closing)?;
    let line_end = if page.contains("\r\n") { "\r\n" } else { "\n" };
    let content = format!("\n{}\n", content.trim_end());
    page.replace_range(start..end, &content.replace('\n', line_end));
    Ok(())
}

/// The headlines, and the row with Quorate's lowest ratio.
fn short_table(overview: &Overview<'_>) -> String {
    let ratio = |it: &Measurement<'_>| Some(it.others.first()?.ratio?.value);
    let worst = overview
        .measurements
        .iter()
        .filter_map(ratio)
        .reduce(f64::min);
    table(overview, |it| it.pick.is_headline || ratio(it) == worst)
}

/// A line for each measurement, against its best rival.
fn table(overview: &Overview<'_>, is_shown: impl Fn(&Measurement<'_>) -> bool) -> String {
    let heading = escaped(&overview.results.machine.heading());
    let mut out = format!("| {heading} | Quorate | best rival | ratio |\n|---|---:|---|---|\n");
    let mut notes = vec![text::RATIOS.to_owned()];
    for measurement in overview.measurements.iter().filter(|it| is_shown(it)) {
        let Measurement { pick, ours, .. } = measurement;
        if let Some(rival) = measurement.others.first() {
            let label = format!("{}: {}", pick.group, pick.label);
            let theirs = format!("{}: {}", rival.name, rival.figure);
            out += &markdown::line([&label, ours, &theirs, &rival.verdict].map(|it| escaped(it)));
            notes.extend(measurement.notes());
        }
    }
    notes.extend(overview.controls());
    format!("{out}\n{}", paragraph(&escaped(&notes.join(" "))))
}

/// A line for each comparison in which a rival is ahead.
fn worst_rows(saved: &[Results]) -> String {
    let mut out = paragraph(&format!(
        "{} Each line has a comparison's worst row.",
        losses::RULE
    ));
    for section in SECTIONS {
        let comparisons = saved
            .iter()
            .filter_map(|results| results.find(section.name));
        let rows = comparisons.flat_map(|comparison| &comparison.rows);
        let Some(loss) = Loss::worst(rows) else {
            continue;
        };
        let has_row = |it: &&Results| it.rows().any(|row| std::ptr::eq(row, loss.row));
        let source = saved.iter().find(has_row).expect("the row is a saved one");
        let chapter = match source.scope {
            Scope::Overview => markdown::OVERVIEW_TITLE,
            Scope::Full => section.title,
        };
        let anchor = chapter.to_lowercase().replace(' ', "-");
        let version = escaped(source.machine.version());
        out += &format!(
            "- [{}](DETAILS.md#{anchor}) ({version}), {loss}\n",
            section.title
        );
    }
    out
}
