//! The report, as Markdown.

use std::fmt::Write as _;

use super::programs::command_line;
use super::results::Results;
use super::sections::Section;
use crate::output::{Row, number, times};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    /// The rows that `benches/README.md` shows.
    Summary,
    /// All rows, and the command of each comparison.
    Full,
}

/// The rows for `benches/DETAILS.md`: the end of their titles, and the heading of their table.
const COSTS: [(&str, &str); 2] = [
    (": processor time of a call", "processor time of a call"),
    (": flushes of the disk for 1,000 calls", "for 1,000 calls"),
];

pub(super) fn tables(results: &Results, extent: Extent) -> String {
    let machine = &results.machine;
    let mut out = wrapped(&format!(
        "Measured on {} ({}), unless a table names another processor. The figures are medians, \
         except that most rows of the clusters cover all runs together. A ratio in brackets says \
         how many times better Quorate is, so a rival is ahead below 1×.",
        machine.processor, machine.details
    ));
    let _ = write!(
        out,
        "\n\n## Where others are ahead\n\n{}\n\n",
        results.score()
    );
    for (section, losses) in results.losses() {
        let text = format!("- **{}.** {}", section.title, section.obstacle);
        let _ = writeln!(out, "{}", wrapped(&text).replace('\n', "\n  "));
        for loss in losses {
            let _ = writeln!(out, "  - {loss}");
        }
    }
    for (section, comparison) in results.sections() {
        let _ = writeln!(out, "\n## {}\n\n{}", section.title, wrapped(section.about));
        if let Some(error) = &comparison.error {
            let _ = writeln!(out, "\nNot measured: {error}");
        }
        let is_shown = |row: &&Row| extent == Extent::Full || is_in_summary(section, row);
        let rows: Vec<_> = comparison.rows.iter().filter(is_shown).collect();
        for comparable in by_variant(&rows) {
            out.push('\n');
            measurements(&mut out, &machine.processor, &comparable);
        }
        if let Some(drawing) = &section.drawing {
            let _ = writeln!(out, "\n![{}]({})", drawing.axis, drawing.file);
        }
        if extent == Extent::Full {
            for &build in section.builds {
                let _ = writeln!(out, "\n`{}`", command_line(section, build));
            }
        }
    }
    let versions = wrapped(&machine.versions.join(", "));
    let _ = writeln!(out, "\n## Versions\n\n{versions}.");
    out
}

pub(super) fn is_in_summary(section: &Section, row: &Row) -> bool {
    let mut texts = section.in_summary.iter();
    let is_cost = COSTS.iter().any(|(end, _)| row.title.ends_with(end));
    !is_cost && texts.any(|text| row.title.contains(text))
}

/// A table for each of [`COSTS`], in which each variant of Quorate is followed by its rivals.
pub(super) fn costs(results: &Results) -> String {
    let mut out = String::new();
    for (end, heading) in COSTS {
        let mut rows = Vec::new();
        for row in results.sections().flat_map(|(_, it)| &it.rows) {
            if let Some(title) = row.title.strip_suffix(end) {
                rows.push(Row {
                    title: title.to_owned(),
                    ..row.clone()
                });
            }
        }
        if !rows.is_empty() {
            let rows = by_variant(&Vec::from_iter(&rows)).concat();
            measurements(&mut out, heading, &rows);
            out.push('\n');
        }
    }
    out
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

/// A table with a column for each system. Rows with the same label share a line.
fn measurements(out: &mut String, heading: &str, rows: &[&Row]) {
    let mut labels = Vec::new();
    let mut names = Vec::new();
    for row in rows {
        if !labels.contains(&row.label()) {
            labels.push(row.label());
        }
        let measured = row.systems.iter().map(|system| &system.name);
        for name in measured.chain(row.failed.keys()) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    let mut head = vec![heading.to_owned()];
    head.extend(names.iter().map(|&name| name.clone()));
    let lines = labels.iter().map(|label| {
        let cells = names.iter().map(|name| {
            let mut in_line = rows.iter().filter(|row| row.label() == *label);
            in_line.find_map(|row| cell(row, name)).unwrap_or_default()
        });
        [label.clone()].into_iter().chain(cells).collect::<Vec<_>>()
    });
    table(out, &head, &lines.collect::<Vec<_>>());
}

/// The result of the system with this name, if the row has it.
fn cell(row: &Row, name: &str) -> Option<String> {
    let Some(system) = row.systems.iter().find(|system| system.name == name) else {
        return row.failed.get(name).cloned();
    };
    let median = number(system.median);
    Some(if system.is_rival() {
        format!("{median} ({})", times(row.lead_over(system)))
    } else {
        format!("{median} {}", row.unit)
    })
}

fn table(out: &mut String, head: &[String], lines: &[Vec<String>]) {
    let line = |cells: &[String]| {
        let cells = cells.iter().map(|cell| cell.replace('|', "\\|"));
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    let _ = writeln!(out, "{}", line(head));
    let _ = writeln!(out, "|---|{}", "---:|".repeat(head.len() - 1));
    for cells in lines {
        let _ = writeln!(out, "{}", line(cells));
    }
}

/// Text in lines of at most 138 characters.
fn wrapped(text: &str) -> String {
    let mut out = String::new();
    let mut width = 0;
    for word in text.split_whitespace() {
        let length = word.chars().count();
        if width > 0 && width + 1 + length > 138 {
            out.push('\n');
            width = 0;
        } else if width > 0 {
            out.push(' ');
            width += 1;
        }
        out.push_str(word);
        width += length;
    }
    out
}
