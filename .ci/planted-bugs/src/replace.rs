//! Finds the place of each edit in the source, and plants the bugs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::list::{Bug, Edit, read};

/// The text of every file that changes when all bugs are planted.
pub fn plant(root: &Path, bugs: &[Bug]) -> Result<BTreeMap<PathBuf, String>, String> {
    let mut files = BTreeMap::new();
    for path in bugs
        .iter()
        .flat_map(|bug| &bug.edits)
        .map(|edit| &edit.file)
    {
        if !files.contains_key(path) {
            files.insert(path, File::new(read(&root.join(path))?));
        }
    }
    let mut errors = Vec::new();
    for (number, bug) in bugs.iter().enumerate() {
        for edit in &bug.edits {
            let found = files
                .get_mut(&edit.file)
                .map_or(Err(0), |file| file.plant(number, edit));
            if let Err(count) = found {
                errors.push(misfit(bug, edit, count));
            }
        }
    }
    if !errors.is_empty() {
        return Err(errors.join("\n"));
    }
    let changed = files.into_iter().map(|(path, file)| match file.changed() {
        Ok(text) => Ok((path.clone(), text)),
        Err([one, other]) => {
            let one = &bugs[one].name;
            let other = &bugs[other].name;
            Err(format!(
                "{one} and {other} replace the same text in {}",
                path.display()
            ))
        }
    });
    changed.collect()
}

fn misfit(bug: &Bug, edit: &Edit, count: usize) -> String {
    let Bug { name, list, .. } = bug;
    let file = edit.file.display();
    let Edit {
        before, old, after, ..
    } = edit;
    format!(
        "{name}: {file} must contain this text once without a `!` in front, but contains it \
         {count} times. Fix .ci/planted-bugs/bugs/{list}.md\n{before}{old}{after}"
    )
}

/// A file, and what is planted in it.
struct File {
    text: String,
    packed: Packed,
    /// What to replace, by what, and the number of the bug.
    places: Vec<(Range<usize>, String, usize)>,
}

impl File {
    fn new(text: String) -> Self {
        Self {
            packed: Packed::new(&text),
            text,
            places: Vec::new(),
        }
    }

    /// Plants a bug. Fails with the number of places that fit, if it is not one.
    fn plant(&mut self, number: usize, edit: &Edit) -> Result<(), usize> {
        let range = self.packed.find(edit)?;
        let new = edit
            .new
            .replace("BUG", &format!("::quorate_clocks::planted::is({number})"));
        self.places.push((range, new, number));
        Ok(())
    }

    /// The text with all bugs. Fails with the numbers of two that overlap.
    fn changed(mut self) -> Result<String, [usize; 2]> {
        self.places
            .sort_by_key(|(range, ..)| (range.start, range.end));
        for pair in self.places.windows(2) {
            if pair[0].0.end > pair[1].0.start {
                return Err([pair[0].2, pair[1].2]);
            }
        }
        for (range, new, _) in self.places.into_iter().rev() {
            self.text.replace_range(range, &new);
        }
        Ok(self.text)
    }
}

/// A text without white space, so that formatting does not matter.
struct Packed {
    text: String,
    /// For each byte of `text`, where it stands in the original.
    offsets: Vec<usize>,
}

impl Packed {
    fn new(original: &str) -> Self {
        let mut text = String::new();
        let mut offsets = Vec::new();
        for (at, char) in original
            .char_indices()
            .filter(|(_, char)| !char.is_whitespace())
        {
            text.push(char);
            offsets.extend(at..at + char.len_utf8());
        }
        Self { text, offsets }
    }

    /// Where the text to replace stands in the original; the number of places if it is not one.
    fn find(&self, edit: &Edit) -> Result<Range<usize>, usize> {
        let [before, old, after] =
            [&edit.before, &edit.old, &edit.after].map(|part| Self::new(part).text);
        let whole = [&before[..], &old, &after].concat();
        // A `!` in front would apply to the start of the new text, and change the code while the
        // bug is off.
        let found = self.text.match_indices(&whole).map(|(at, _)| at);
        let found = Vec::from_iter(found.filter(|at| !self.text[..*at].ends_with('!')));
        let [at] = found[..] else {
            return Err(found.len());
        };
        let start = at + before.len();
        Ok(if old.is_empty() {
            let start = self.offsets.get(start).copied().unwrap_or(0);
            start..start
        } else {
            self.offsets[start]..self.offsets[start + old.len() - 1] + 1
        })
    }
}
