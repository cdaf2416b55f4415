//! Tables and users' text on a terminal.

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};
use std::iter::repeat_n;

use console::{Term, measure_text_width, truncate_str};
use indicatif::{ProgressBar, ProgressStyle};

/// The last column is not cut to less.
const MIN_WIDTH: usize = 8;

/// Aligns columns. On a terminal, the last column is cut at the edge. The others, such as names,
/// stay whole.
pub(crate) struct Table<const N: usize> {
    /// `None` without a terminal.
    terminal: Option<usize>,
    widths: [usize; N],
}

impl<const N: usize> Table<N> {
    /// A table for standard output.
    pub(crate) fn new() -> Self {
        let size = Term::stdout().size_checked();
        Self::fitting(size.map(|(_, columns)| columns.into()))
    }

    fn fitting(terminal: Option<usize>) -> Self {
        Self {
            terminal,
            widths: [0; N],
        }
    }

    /// Aligns these rows with each other. No column becomes narrower than in the rows before.
    pub(crate) fn lines(&mut self, rows: &[[String; N]]) -> String {
        let rows: Vec<_> = rows
            .iter()
            .map(|row| row.each_ref().map(|cell| visible(cell)))
            .collect();
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = measure_text_width(cell).max(*width);
            }
        }
        if let (Some(terminal), [others @ .., last]) = (self.terminal, &mut self.widths[..]) {
            let before: usize = others.iter().map(|width| width + 2).sum();
            *last = terminal
                .saturating_sub(before)
                .clamp(MIN_WIDTH, (*last).max(MIN_WIDTH));
        }
        let mut text = String::new();
        for row in rows {
            let mut line = String::new();
            if let [others @ .., last] = &row[..] {
                for (width, cell) in self.widths.iter().zip(others) {
                    line.push_str(cell);
                    line.extend(repeat_n(' ', width + 2 - measure_text_width(cell)));
                }
                match self.terminal {
                    Some(_) => line.push_str(&truncate_str(last, self.widths[N - 1], "…")),
                    None => line.push_str(last),
                }
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Escapes characters that a terminal obeys: control characters, and those that change the
/// direction of text.
pub(crate) fn visible(text: &str) -> Cow<'_, str> {
    escaped(text, is_obeyed, |char| char.escape_default().to_string())
}

/// Like [`visible`] for JSON, whose value stays the same. JSON has escaped the characters below the
/// space already.
pub(crate) fn visible_json(json: &str) -> Cow<'_, str> {
    let needs_escape = |char| char > ' ' && is_obeyed(char);
    escaped(json, needs_escape, |char| {
        format!("\\u{:04x}", u32::from(char))
    })
}

/// Like [`visible`] for a name that a script passes to another command. [`unescaped_name`] reads
/// it.
pub(crate) fn visible_name(name: &str) -> Cow<'_, str> {
    escaped(name, is_obeyed, |char| char.escape_unicode().to_string())
}

pub(crate) fn unescaped_name(text: &str) -> String {
    let mut parts = text.split("\\u{");
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let unescaped = part.split_once('}').and_then(|(digits, rest)| {
            let char = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
            is_obeyed(char).then(|| format!("{char}{rest}"))
        });
        name += &unescaped.unwrap_or_else(|| format!("\\u{{{part}"));
    }
    name
}

fn is_obeyed(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, needs_escape: fn(char) -> bool, escape: fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        if needs_escape(char) {
            escaped.push_str(&escape(char));
        } else {
            escaped.push(char);
        }
    }
    escaped.into()
}

/// A progress bar on standard error. `None` if that is not a terminal.
pub(crate) fn progress_bar(len: u64, template: &str) -> Option<ProgressBar> {
    let style = ProgressStyle::with_template(template).ok()?;
    let bar = || ProgressBar::new(len).with_style(style);
    io::stderr().is_terminal().then(bar)
}

/// Writes a line to standard error, with [`visible`] characters. Unlike `eprintln!`, it does not
/// panic if nobody reads it any more.
pub(crate) fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{}", visible(text));
}

/// Prints an error. It may quote text of a user or a server.
pub(crate) fn say(command: &str, error: impl std::fmt::Display) {
    note(&format!("quorate {command}: {error}"));
}

/// Writes to standard output. Unlike `print!`, it does not panic if nobody reads it any more.
pub(crate) fn print(text: impl AsRef<[u8]>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_ref())?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows<const N: usize>(rows: &[[&str; N]]) -> Vec<[String; N]> {
        rows.iter().map(|row| row.map(str::to_owned)).collect()
    }

    #[test]
    fn rows_are_aligned_and_fit_the_terminal() {
        let wide = rows(&[["a", "1", "x"], ["日本", "22", &"long ".repeat(9)]]);
        let mut table = Table::fitting(Some(20));
        assert_eq!(table.lines(&wide), "a     1   x\n日本  22  long long…\n");
        assert_eq!(table.lines(&rows(&[["b", "3", "y"]])), "b     3   y\n");
        let mut file = Table::fitting(None);
        assert!(file.lines(&wide).ends_with("long long\n"));
    }

    #[test]
    fn a_terminal_obeys_no_text_of_a_user() {
        let name = "a\u{1b}[2Jb\nc\u{202e}d é \\n";
        assert_eq!(visible(name), "a\\u{1b}[2Jb\\nc\\u{202e}d é \\n");
    }
}
