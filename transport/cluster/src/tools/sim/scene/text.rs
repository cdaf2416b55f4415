//! Formats a scene for a terminal.

use std::fmt::Write as _;

use super::{Played, Scene, View};

/// The longest line of a paragraph, in characters. Pictures and tables may be wider.
const WIDTH: usize = 96;

pub(super) fn write(scene: Scene, played: &Played) -> String {
    let mut out = format!("{}\n\n", scene.about().to_uppercase());
    paragraph(&mut out, "", played.story);
    for view in &played.views {
        self::view(&mut out, view);
    }
    out.push('\n');
    paragraph(&mut out, "", played.lesson);
    for (question, answer) in played.answers.each() {
        let _ = writeln!(out, "\n{question}");
        paragraph(&mut out, "  ", answer);
    }
    out
}

fn view(out: &mut String, view: &View) {
    out.push('\n');
    if !view.caption.is_empty() {
        let _ = writeln!(out, "== {}\n", view.caption);
    }
    if let Some(ladder) = &view.ladder {
        let _ = write!(out, "{ladder}");
        if !(view.table.is_empty() && view.outcome.is_empty()) {
            out.push('\n');
        }
    }
    table(out, &view.table);
    if !view.table.is_empty() && !view.outcome.is_empty() {
        out.push('\n');
    }
    paragraph(out, "", &view.outcome);
}

/// Writes words in lines of at most [`WIDTH`] characters that start with a margin.
fn paragraph(out: &mut String, margin: &str, words: &str) {
    let mut len = 0;
    for word in words.split_whitespace() {
        let letters = word.chars().count();
        if len > 0 && len + 1 + letters > WIDTH {
            out.push('\n');
            len = 0;
        }
        if len == 0 {
            out.push_str(margin);
            len = margin.len();
        } else {
            out.push(' ');
            len += 1;
        }
        out.push_str(word);
        len += letters;
    }
    if len > 0 {
        out.push('\n');
    }
}

fn table(out: &mut String, rows: &[Vec<String>]) {
    let columns = rows.first().map_or(0, Vec::len);
    let widest = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(widest).collect();
    for row in rows {
        let cells = row.iter().zip(&widths);
        let line: Vec<String> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        let _ = writeln!(out, "  {}", line.join("   ").trim_end());
    }
}

#[cfg(test)]
mod tests {
    use super::super::row;
    use super::*;

    #[test]
    fn words_are_broken_into_lines() {
        let mut out = String::new();
        paragraph(&mut out, "  ", &"word ".repeat(40));
        assert!(
            out.lines()
                .all(|line| line.len() <= WIDTH && line.starts_with("  word"))
        );
        assert_eq!(out.split_whitespace().count(), 40);
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut out = String::new();
        table(&mut out, &[row(["a", "b"]), row(["long", "c"])]);
        assert_eq!(out, "  a      b\n  long   c\n");
    }
}
