//! Reads the guides, whose commands the tests follow.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// A guide, or with `#anchor` one of its sections. Its blocks of code lose the indentation that
/// they have in a list.
pub(crate) fn guide(name: &str) -> String {
    let (file, heading) = name.split_once('#').unwrap_or((name, ""));
    let mut text = String::new();
    let mut fence: Option<&str> = None;
    let mut is_chosen = heading.is_empty();
    let page = read(&root().join("docs").join(file));
    for line in page.lines() {
        if fence.is_none() && line.starts_with("##") && !heading.is_empty() {
            is_chosen = anchor(line).is_some_and(|it| it == heading);
        }
        let is_fence = line.trim_start().starts_with("```");
        let indentation = fence.or_else(|| is_fence.then_some(line.split_once("```")?.0));
        if is_chosen {
            let bare = indentation.and_then(|it| line.strip_prefix(it));
            text += bare.unwrap_or(line);
            text.push('\n');
        }
        fence = indentation.filter(|_| fence.is_some() != is_fence);
    }
    text
}

/// The anchor that GitHub gives to a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let heading = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|char| char.is_alphanumeric() || "-_".contains(char));
    Some(anchor)
}
