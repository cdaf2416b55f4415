//! Reads the lists of bugs.
//!
//! A list is a Markdown file with a section for each bug:
//!
//! ````text
//! ## CommitsEarlierTerm
//!
//! A leader commits an entry of an earlier term as soon as a majority holds it.
//!
//! Source: Raft §5.4.2, figure 8
//!
//! Caught by 1000 seeds: own term
//!
//! ```diff
//! raft-core/src/replication.rs
//! -index >= self.term_start
//! +(index >= self.term_start || BUG)
//! ```
//! ````
//!
//! Each `diff` block names a file and one place in it. Lines that begin with a space say where that
//! place is. Spaces and line breaks need not be those of the source. `BUG` is true while the bug is
//! switched on.
//!
//! `Caught by` names one of the [`CATCHERS`], and may say after a colon what goes wrong. Either all
//! bugs of a list have that line, or a test in `added/` takes the whole list.
//!
//! If the catcher is a selection of tests, a line `Test: NAME` has the full name of one that fails
//! with the bug. To find one, run those tests in the copy with `PLANT_BUG` set.

use std::fs;
use std::path::{Path, PathBuf};

/// The simulation of the core, those of real nodes, and the tests that `.ci/long` runs.
const CATCHERS: &str = "1000 seeds, 10000 seeds, nodes, hosts, twins, ledgers, slips, groups, bad, \
    damage, switch, swarm, log tests, folder tests, core tests, upgrade tests, hint tests, \
    start search, health search, nothing";

#[derive(Default)]
pub struct Bug {
    /// The file name of the list, without `.md`.
    pub list: String,
    pub name: String,
    pub source: String,
    pub description: String,
    pub catcher: String,
    pub symptom: String,
    pub test: Option<String>,
    pub edits: Vec<Edit>,
}

/// Replaces `old`, which stands between `before` and `after`, by `new`.
#[derive(Default)]
pub struct Edit {
    pub file: PathBuf,
    pub before: String,
    pub old: String,
    pub new: String,
    pub after: String,
}

pub fn read_all(folder: &Path) -> Result<Vec<Bug>, String> {
    let entries = fs::read_dir(folder)
        .map_err(|error| format!("cannot list {}: {error}", folder.display()))?;
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    let mut bugs = Vec::new();
    for path in paths {
        let list = path.file_stem().unwrap_or_default().to_string_lossy();
        bugs.extend(parse(&list, &read(&path)?)?);
    }
    // A test switches a bug on by its name, so it would never get the second of two.
    let mut names = std::collections::BTreeSet::new();
    if let Some(Bug { name, .. }) = bugs.iter().find(|bug| !names.insert(&bug.name)) {
        return Err(format!("two bugs have the name {name}; rename one"));
    }
    Ok(bugs)
}

pub fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn parse(list: &str, text: &str) -> Result<Vec<Bug>, String> {
    let mut bugs: Vec<Bug> = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("## ") {
            bugs.push(Bug {
                list: list.to_owned(),
                name: name.to_owned(),
                ..Bug::default()
            });
            continue;
        }
        let Some(bug) = bugs.last_mut() else {
            continue;
        };
        if line == "```diff" {
            let block = lines.by_ref().take_while(|line| *line != "```");
            let edit =
                parse_edit(block).map_err(|error| format!("{} in {list}.md: {error}", bug.name))?;
            bug.edits.push(edit);
        } else if let Some(source) = line.strip_prefix("Source: ") {
            source.clone_into(&mut bug.source);
        } else if let Some(test) = line.strip_prefix("Test: ") {
            bug.test = Some(test.to_owned());
        } else if let Some(rest) = line.strip_prefix("Caught by ") {
            let (catcher, symptom) = rest.split_once(": ").unwrap_or((rest, ""));
            bug.catcher = catcher.to_owned();
            bug.symptom = symptom.to_owned();
        } else if !line.is_empty() {
            if !bug.description.is_empty() {
                bug.description.push(' ');
            }
            bug.description.push_str(line);
        }
    }
    let is_lost = |bug: &&Bug| !CATCHERS.split(", ").any(|known| known == bug.catcher);
    if let Some(Bug { name, .. }) = bugs.iter().find(is_lost)
        && bugs.iter().any(|bug| !bug.catcher.is_empty())
    {
        return Err(format!("{name} needs `Caught by` with one of: {CATCHERS}"));
    }
    let needs_test =
        |bug: &Bug| bug.catcher.ends_with(" tests") || bug.catcher.ends_with(" search");
    if let Some(bug) = bugs
        .iter()
        .find(|bug| needs_test(bug) != bug.test.is_some())
    {
        return Err(format!(
            "{} needs a line `Test:` if, and only if, tests or a search catch it",
            bug.name
        ));
    }
    Ok(bugs)
}

fn parse_edit<'a>(mut block: impl Iterator<Item = &'a str>) -> Result<Edit, String> {
    let mut edit = Edit {
        file: block.next().unwrap_or_default().into(),
        ..Edit::default()
    };
    for line in block {
        let is_changed = !edit.old.is_empty() || !edit.new.is_empty();
        if !line.starts_with(' ') && !edit.after.is_empty() {
            return Err("a diff block changes two places; use two blocks".to_owned());
        }
        let (part, text) = match line.split_at_checked(1) {
            Some(("-", text)) => (&mut edit.old, text),
            Some(("+", text)) => (&mut edit.new, text),
            Some((" ", text)) if is_changed => (&mut edit.after, text),
            Some((" ", text)) => (&mut edit.before, text),
            _ => {
                return Err(format!(
                    "a line begins with none of '-', '+' and ' ': {line:?}"
                ));
            }
        };
        part.push_str(text);
        part.push('\n');
    }
    if edit.new == edit.old {
        return Err("a diff block changes nothing".to_owned());
    }
    Ok(edit)
}
