//! The report, as Markdown.

use quorate_measure::Row;

use crate::losses::{self, Loss};
use crate::programs::command_lines;
use crate::results::{Comparison, Results};
use crate::sections::Section;
use crate::text;

pub(crate) const OVERVIEW_TITLE: &str = "The quick comparison";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Extent {
    /// The most useful rows, without the costs.
    Summary,
    /// All rows, and the command of each comparison.
    Full,
}

/// The rows of costs: the end of their titles, and the heading of their table.
const COSTS: [(&str, &str); 2] = [
    (": processor time of a call", "processor time of a call"),
    (
        ": flushes of the disk for 1,000 calls",
        "flushes for 1,000 calls",
    ),
];

pub(crate) fn report(results: &Results, extent: Extent) -> String {
    let mut out = paragraph(&format!("{} {}", escaped(&results.origin()), text::RATIOS));
    out += "## Where others are ahead\n\n";
    out += &paragraph(losses::RULE);
    let mut is_anyone_ahead = false;
    for (section, comparison) in results.sections() {
        if let Some(list) = lost_rows(comparison) {
            out += &paragraph(&format!("**{}.** {}", section.title, section.obstacle));
            out += &list;
            is_anyone_ahead = true;
        }
    }
    if !is_anyone_ahead {
        out += &paragraph("No rival is ahead in these results.");
    }
    for (section, comparison) in results.sections() {
        out += &chapter(results, section, comparison, extent);
        if extent == Extent::Full {
            for command in command_lines(section, results.scope) {
                out += &format!("`{command}`\n\n");
            }
        }
    }
    out + "## Versions\n\n" + &paragraph(&escaped(&(results.versions().join(", ") + ".")))
}

/// The chapter of `benches/DETAILS.md` for a saved comparison.
pub(crate) fn published(results: &Results) -> String {
    let mut out = String::new();
    for (section, comparison) in results.sections() {
        out += &chapter(results, section, comparison, Extent::Summary);
        out += &costs(results);
        out += &provenance(
            results,
            &format!("cargo compare --full --only {} --json", section.name),
        );
        if let Some(list) = lost_rows(comparison) {
            out += &paragraph(&format!("**Where others are ahead.** {}", section.obstacle));
            out += &list;
        }
    }
    out
}

/// The chapter of `benches/DETAILS.md` for the saved overview, with all variants and controls.
pub(crate) fn overview(results: &Results) -> String {
    let mut out = format!("## {OVERVIEW_TITLE}\n\n");
    for (_, comparison) in results.sections() {
        out += &table(
            &results.machine.heading(),
            &Vec::from_iter(&comparison.rows),
        );
    }
    out + &controls(results.rows()) + &provenance(results, "cargo compare")
}

/// The tables of [`COSTS`].
pub(crate) fn costs(results: &Results) -> String {
    let mut out = String::new();
    for (end, heading) in COSTS {
        let rows = Vec::from_iter(results.rows().filter_map(|row| {
            let title = row.title.strip_suffix(end)?.to_owned();
            Some(Row {
                title,
                ..row.clone()
            })
        }));
        for comparable in by_variant(&Vec::from_iter(&rows)) {
            out += &table(
                &format!("{heading}: {}", results.machine.heading()),
                &comparable,
            );
        }
    }
    out
}

fn chapter(
    results: &Results,
    section: &Section,
    comparison: &Comparison,
    extent: Extent,
) -> String {
    let mut out = format!("## {}\n\n{}", section.title, paragraph(section.about));
    if let Some(error) = &comparison.error {
        out += &paragraph(&format!("Not measured: {}", escaped(error)));
    }
    let is_shown = |row: &&Row| extent == Extent::Full || is_in_summary(section, row);
    let rows: Vec<_> = comparison.rows.iter().filter(is_shown).collect();
    for comparable in by_variant(&rows) {
        out += &table(&results.machine.heading(), &comparable);
    }
    out += &controls(&comparison.rows);
    out
}

fn controls<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    text::controls(rows).map_or_else(String::new, |text| paragraph(&escaped(&text)))
}

fn provenance(results: &Results, command: &str) -> String {
    let mut text = format!("Measured with {}", results.origin());
    let mut others = results.versions();
    others.retain(|version| version != results.machine.version());
    if !others.is_empty() {
        text += &format!(" The other versions are {}.", others.join(", "));
    }
    let text = paragraph(&escaped(&text));
    format!(
        "{}\nTo measure again, run `{command}`.\n\n",
        text.trim_end()
    )
}

fn lost_rows(comparison: &Comparison) -> Option<String> {
    let losses = comparison.rows.iter().filter_map(|row| Loss::worst([row]));
    let items = Vec::from_iter(losses.map(|loss| format!("- {loss}\n")));
    (!items.is_empty()).then(|| items.concat() + "\n")
}

fn is_in_summary(section: &Section, row: &Row) -> bool {
    let mut texts = section.in_summary.iter();
    let is_cost = COSTS.iter().any(|(end, _)| row.title.ends_with(end));
    !is_cost && texts.any(|text| row.title.contains(text))
}

/// Groups the rows by their variant of Quorate. Only systems that took turns can be compared, so
/// each group gets its own table.
fn by_variant<'a>(rows: &[&'a Row]) -> Vec<Vec<&'a Row>> {
    let mut groups: Vec<Vec<&Row>> = Vec::new();
    for &row in rows {
        match groups
            .iter_mut()
            .find(|it| it[0].variant() == row.variant())
        {
            Some(group) => group.push(row),
            None => groups.push(vec![row]),
        }
    }
    groups
}

/// A table with a column for each system, and the notes of its rows.
fn table(heading: &str, rows: &[&Row]) -> String {
    let mut names = Vec::new();
    for row in rows {
        let measured = row.systems.iter().map(|system| &system.name);
        for name in measured.chain(row.failed.keys()) {
            if !names.contains(&name.as_str()) {
                names.push(name.as_str());
            }
        }
    }
    let mut out = line([heading].iter().chain(&names).map(|name| escaped(name)));
    out += &format!("|---|{}\n", "---:|".repeat(names.len()));
    for row in rows {
        out += &line(
            [label(row)]
                .into_iter()
                .chain(names.iter().map(|name| cell(row, name))),
        );
    }
    out.push('\n');
    for notes in rows.iter().filter_map(|row| text::notes(&row.label(), row)) {
        out += &paragraph(&escaped(&notes));
    }
    out
}

fn cell(row: &Row, name: &str) -> String {
    let Some(system) = row.systems.iter().find(|system| system.name == name) else {
        return escaped(row.failed.get(name).map_or("", String::as_str));
    };
    let figure = escaped(&text::figure(row, system));
    match text::ratio(row, system) {
        Some(ratio) => format!("{figure}<br>{ratio}"),
        None => figure,
    }
}

pub(crate) fn line(cells: impl IntoIterator<Item = String>) -> String {
    format!("| {} |\n", Vec::from_iter(cells).join(" | "))
}

/// The label of a row. Our programs write the titles, and put names of the API in backticks.
pub(crate) fn label(row: &Row) -> String {
    escaped(&row.label())
        .replace("\\`", "`")
        .replace("\\_", "_")
}

/// Text that cannot become markup.
pub(crate) fn escaped(text: &str) -> String {
    let mut out = String::new();
    for character in text::plain(text).chars() {
        if "\\`*_[]<>|&~$#".contains(character) {
            out.push('\\');
        }
        out.push(character);
    }
    out
}

pub(crate) fn paragraph(markdown: &str) -> String {
    text::wrap(markdown, 138).join("\n") + "\n\n"
}
