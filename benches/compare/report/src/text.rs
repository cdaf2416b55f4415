//! The wording and the layout that the terminal, the chart and Markdown share.

use console::measure_text_width;
use quorate_clocks::internal::html::visible;
use quorate_measure::{Role, Row, Summary, number};

pub(crate) const RATIOS: &str = "With a ratio above 1×, Quorate is better. Below 1×, the other \
    system is better. The brackets show the 95 % confidence interval.";

pub(crate) fn figure(row: &Row, system: &Summary) -> String {
    format!("{} {}", number(row.figure(system)), row.unit)
}

pub(crate) fn ratio(row: &Row, system: &Summary) -> Option<String> {
    let warning = if is_noisy_control(row, system) {
        ", control excludes 1"
    } else {
        ""
    };
    Some(format!("{}{warning}", row.ratio(system)?))
}

fn is_noisy_control(row: &Row, system: &Summary) -> bool {
    system.role() == Role::Control && row.ratio(system).is_some_and(|it| it.shows_difference())
}

/// Says how the controls of these rows did, if any has an interval.
pub(crate) fn controls<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Option<String> {
    let mut count = 0;
    let mut noisy = Vec::new();
    for row in rows {
        for control in row.systems.iter().filter(|it| it.role() == Role::Control) {
            count += usize::from(row.ratio(control).is_some_and(|it| it.interval.is_some()));
            if is_noisy_control(row, control) {
                noisy.push(format!("\"{}\"", row.label()));
            }
        }
    }
    let outcome = if noisy.is_empty() {
        "includes 1 in every row".to_owned()
    } else {
        format!(
            "excludes 1 in {} of {count} rows: {}. Distrust small differences there. By chance, \
             one row of twenty is like that",
            noisy.len(),
            noisy.join(", ")
        )
    };
    let purpose = "To check for bias, a control compares Quorate with itself";
    (count > 0).then(|| format!("{purpose}. The control's interval {outcome}."))
}

/// The notes of a row's systems, after its label. That of a control would repeat Quorate's.
pub(crate) fn notes(label: &str, row: &Row) -> Option<String> {
    let note = |system: &Summary| {
        Some(format!(
            "{} runs with {}",
            system.name,
            system.note.as_ref()?
        ))
    };
    let systems = row.systems.iter().filter(|it| it.role() != Role::Control);
    let notes = Vec::from_iter(systems.filter_map(note));
    (!notes.is_empty()).then(|| format!("In \"{label}\", {}.", notes.join(", and ")))
}

/// The text on one line, without characters that control a terminal.
pub(crate) fn plain(text: &str) -> String {
    text.chars().map(visible).collect()
}

/// Breaks text into lines at spaces. Only a single word can exceed the width.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in plain(text).split_whitespace() {
        match lines.last_mut() {
            Some(line) if measure_text_width(line) + measure_text_width(word) < width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}
