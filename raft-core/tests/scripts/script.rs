//! Reads and runs a script, and compares its output.

use std::fmt::Write as _;
use std::path::Path;

use super::world::World;

/// A command with its arguments, its input and its expected output.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: String,
    pub(crate) words: Vec<String>,
    pub(crate) pairs: Vec<(String, String)>,
    pub(crate) input: String,
    pub(crate) line: usize,
    /// The line before the output, and the line after it.
    output: (usize, usize),
    pub(crate) expected: String,
}

impl Command {
    /// Describes an output that is not the expected one.
    pub(crate) fn difference(&self, printed: &str) -> Option<String> {
        let Self { name, expected, .. } = self;
        (printed != expected)
            .then(|| format!("{name} should print\n{expected}and prints\n{printed}"))
    }

    pub(crate) fn pair(&self, key: &str) -> Option<&str> {
        let found = self.pairs.iter().find(|(name, _)| name == key);
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn flag(&self, key: &str) -> Result<bool, String> {
        match self.pair(key) {
            None | Some("false") => Ok(false),
            Some("" | "true") => Ok(true),
            Some(other) => Err(format!("{key}={other} is neither true nor false")),
        }
    }

    /// A number, or `default` if it is missing.
    pub(crate) fn number(&self, key: &str, default: u64) -> Result<u64, String> {
        self.pair(key).map_or(Ok(default), number)
    }

    pub(crate) fn numbers(&self, key: &str) -> Result<Vec<u64>, String> {
        let list = self.pair(key).unwrap_or_default();
        let list = list.trim_start_matches('(').trim_end_matches(')');
        let words = list.split([',', ' ']).filter(|word| !word.is_empty());
        words.map(number).collect()
    }

    pub(crate) fn ids(&self) -> Result<Vec<u64>, String> {
        self.words.iter().map(|word| number(word)).collect()
    }

    /// The word at an index, as a number.
    pub(crate) fn id(&self, at: usize) -> Result<u64, String> {
        let word = self.words.get(at);
        number(word.ok_or_else(|| format!("argument {} is missing", at + 1))?)
    }
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("{word:?} is no number"))
}

/// Splits a command line into words, `key=value` and `key=(a,b)`. The brackets may contain spaces.
fn parse_line(line: &str) -> (String, Vec<String>, Vec<(String, String)>) {
    let mut parts: Vec<String> = vec![String::new()];
    let mut depth = 0_usize;
    for letter in line.chars() {
        match letter {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if letter.is_whitespace() && depth == 0 {
            parts.push(String::new());
        } else if let Some(part) = parts.last_mut() {
            part.push(letter);
        }
    }
    let mut parts = parts.into_iter().filter(|part| !part.is_empty());
    let name = parts.next().unwrap_or_default();
    let (pairs, words): (Vec<String>, Vec<String>) = parts.partition(|part| part.contains('='));
    let pair = |part: String| {
        let (key, value) = part.split_once('=').unwrap_or_default();
        (key.to_owned(), value.to_owned())
    };
    (name, words, pairs.into_iter().map(pair).collect())
}

/// The commands of a script. The output follows `----` and ends at an empty line. If it starts with
/// a second `----`, it ends at two more.
pub(crate) fn parse(text: &str) -> Result<Vec<Command>, String> {
    let lines: Vec<&str> = text.lines().collect();
    let mut commands = Vec::new();
    let mut at = 0;
    while let Some(&line) = lines.get(at) {
        at += 1;
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let start = at;
        let mut whole = line.to_owned();
        while whole.ends_with('\\') {
            whole.pop();
            whole.push_str(lines.get(at).copied().unwrap_or_default());
            at += 1;
        }
        let (name, words, pairs) = parse_line(&whole);
        let mut input = String::new();
        loop {
            let line = lines.get(at);
            at += 1;
            match line {
                Some(&"----") => break,
                Some(line) => {
                    input.push_str(line);
                    input.push('\n');
                }
                None => return Err(format!("line {start}: no ---- after {name}")),
            }
        }
        let from = at;
        let is_long = lines.get(at) == Some(&"----");
        at += usize::from(is_long);
        let first = at;
        let is_end = |at: usize| {
            if is_long {
                lines.get(at) == Some(&"----") && lines.get(at + 1) == Some(&"----")
            } else {
                lines[at].is_empty()
            }
        };
        while at < lines.len() && !is_end(at) {
            at += 1;
        }
        let expected = lines[first..at].iter().map(|line| format!("{line}\n"));
        let expected = expected.collect();
        at += if is_long { 2 } else { 0 };
        commands.push(Command {
            name,
            words,
            pairs,
            input,
            line: start,
            output: (from, at.min(lines.len())),
            expected,
        });
    }
    Ok(commands)
}

/// Runs a script. Returns the number of compared outputs, and the script with the actual outputs.
pub(crate) fn run(file: &Path) -> Result<(usize, String), String> {
    let at = |line: usize| format!("{}:{line}", file.display());
    let text = std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", at(0)))?;
    let commands = parse(&text).map_err(|error| format!("{}: {error}", at(0)))?;
    let lines: Vec<&str> = text.lines().collect();
    let mut world = World::default();
    let mut rewritten = String::new();
    let mut copied = 0;
    let mut wrong = String::new();
    for command in &commands {
        let printed = world
            .run(command)
            .map_err(|error| format!("{}: {}: {error}", at(command.line), command.name))?;
        for line in &lines[copied..command.output.0] {
            let _ = writeln!(rewritten, "{line}");
        }
        copied = command.output.1;
        rewritten.push_str(&printed);
        if let Some(difference) = command.difference(&printed) {
            let _ = writeln!(wrong, "{}: {difference}", at(command.line));
        }
    }
    for line in &lines[copied..] {
        let _ = writeln!(rewritten, "{line}");
    }
    let rewrites = std::env::var_os("QUORATE_REWRITE").is_some_and(|value| value == "1");
    if wrong.is_empty() || rewrites {
        Ok((commands.len(), rewritten))
    } else {
        Err(wrong)
    }
}
