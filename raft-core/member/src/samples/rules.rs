//! The rules of upgrades and rollbacks, applied to samples.
//!
//! The program reads each old sample as a member would, and writes it again. The old program is not
//! at hand, but it can read what it has written itself. So each difference is a risk for it.

use std::collections::{BTreeMap, BTreeSet};

use super::file::{Kind, Sample};
use crate::Stored;
use crate::codec::{self, Encoding, Tree};
use crate::entry::{Command, Purpose};

const READS_OLD_DATA: &str = "a program must read what earlier versions have written. Never \
    remove or rename a variant or a field, and give a new field `#[serde(default)]`";
const KEEPS_NAMES: &str = "old programs must find each field that they have written. Never \
    remove, rename or skip one, not even with `alias`";
const KEEPS_VALUES: &str = "old programs must find the values that they have written. Never \
    rename a variant, change the form of a value, or add an element to a tuple";
const HIDES_NEW_FIELDS: &str = "old members stop at a field of a command that they do not know. \
    Give a new field `#[serde(default, skip_serializing_if = \"...\")]`";
const WAITS_WITH_COMMANDS: &str = "a new variant or field of a command needs a new \
    `App::VERSION`, and `App::since` must return that version for each command that uses it";
const KEEPS_RESPONSES: &str = "any change of `App::Response` needs a new `App::VERSION`";

/// Returns the `current` samples that belong into the file, or lists all broken rules.
pub(super) fn check<'a, A: Stored>(
    saved: &[Sample],
    current: &'a [Sample],
) -> Result<Vec<&'a Sample>, String> {
    let newest = saved.last().map(|it| it.version);
    if let Some(newest) = newest.filter(|it| *it > A::VERSION) {
        return Err(format!(
            "it has samples of version {newest}, but `App::VERSION` is {}. A version never falls",
            A::VERSION
        ));
    }
    let mut breaches = Vec::new();
    for sample in saved {
        let of_sample = check_old::<A>(sample).into_iter();
        let kind = sample.kind.word();
        let version = sample.version;
        breaches.extend(of_sample.map(|(what, rule)| {
            format!("- In a {kind} of version {version}, {what}.\n  Rule: {rule}.")
        }));
    }
    // The names of the old samples mean little while the program misreads those.
    if breaches.is_empty() {
        breaches.extend(current.iter().filter_map(|it| check_new::<A>(it, saved)));
    }
    if !breaches.is_empty() {
        let breaches = Vec::from_iter(BTreeSet::from_iter(breaches)).join("\n");
        let advice = if newest == Some(A::VERSION) {
            "\nIf this version is not released yet, you can delete its part of the file."
        } else {
            ""
        };
        return Err(format!(
            "version {} breaks the rules of upgrades:\n{breaches}{advice}",
            A::VERSION
        ));
    }
    // The state may get a field within a version. Later versions must keep that one, too.
    let is_new = |sample: &&Sample| {
        newest != Some(A::VERSION)
            || sample.kind == Kind::State && new_name::<A>(sample, saved, A::VERSION).is_some()
    };
    Ok(current.iter().filter(is_new).collect())
}

/// Returns what the program does to an old sample, each with the rule against that.
fn check_old<A: Stored>(old: &Sample) -> Vec<(String, &'static str)> {
    let new = match rewrite::<A>(old) {
        Ok(new) => new,
        Err(error) => return vec![(format!("reading fails: {error}"), READS_OLD_DATA)],
    };
    let before = Contents::of(&old.bytes);
    let after = Contents::of(&new.bytes);
    let dropped = before.beyond(&after);
    let added = after.beyond(&before);
    if !dropped.is_empty() {
        let mut what = format!("the program no longer writes {}", list(&dropped));
        if !added.is_empty() {
            what = format!("{what}, but writes {}", list(&added));
        }
        return vec![(what, KEEPS_NAMES)];
    }
    let may_change = old.kind == Kind::State && A::SNAPSHOTS_MAY_CHANGE_STATE;
    let change = before.change_in(&after).filter(|_| !may_change);
    let mut breaches = Vec::from_iter(change.map(|what| (what, KEEPS_VALUES)));
    let addition = (!added.is_empty()).then(|| format!("the program adds {}", list(&added)));
    match old.kind {
        Kind::Command if since::<A>(old) <= old.version => {
            breaches.extend(addition.map(|what| (what, HIDES_NEW_FIELDS)));
        }
        Kind::Response { .. } if old.version == A::VERSION && new.kind != old.kind => {
            let text = Tree::of(&old.bytes).text(None);
            let what = addition.unwrap_or_else(|| format!("a type in {text} has changed"));
            breaches.push((what, KEEPS_RESPONSES));
        }
        Kind::Command | Kind::Response { .. } | Kind::State => {}
    }
    breaches
}

/// Reads and writes a sample, as a member or its caller does.
fn rewrite<A: Stored>(old: &Sample) -> Result<Sample, String> {
    let mut kind = old.kind;
    let mut bytes = Vec::new();
    match &mut kind {
        Kind::Command => {
            let command = Command::read::<A>(&old.bytes)?;
            bytes = Command::of::<A>(&command, Purpose::Read)?.bytes.into();
        }
        Kind::Response { hash } => {
            let response = codec::read::<A::Response>(&old.bytes)?;
            *hash = codec::hash(&response)?;
            codec::write_readable(Encoding::Second, &mut bytes, &response)?;
        }
        Kind::State => {
            let moved = "the state has moved to disk. Convert it with `Member::found_from`, and \
                         delete the samples of states";
            let memory = A::IN_MEMORY.ok_or(moved)?;
            let state = (memory.read)(&old.bytes, old.version)?;
            (memory.write)(Encoding::Second, &mut bytes, &state)?;
        }
    }
    Ok(Sample {
        version: A::VERSION,
        kind,
        bytes,
    })
}

/// Compares a current sample with those of the oldest version that it can reach.
fn check_new<A: Stored>(new: &Sample, saved: &[Sample]) -> Option<String> {
    let (first_reader, rule) = match new.kind {
        Kind::Command => (since::<A>(new), WAITS_WITH_COMMANDS),
        Kind::Response { .. } => (A::VERSION, KEEPS_RESPONSES),
        Kind::State => return None,
    };
    let version = saved.iter().find(|it| it.version >= first_reader)?.version;
    let name = new_name::<A>(new, saved, version)?;
    Some(format!(
        "- A {} has `{name}`, which no sample of version {version} has.\n  Rule: {rule}.\n  If \
         version {version} does have it, add this to its part of the file: {new}",
        new.kind.word()
    ))
}

/// A variant or field of `new` that no sample up to `version` has.
fn new_name<A: Stored>(new: &Sample, saved: &[Sample], version: u32) -> Option<String> {
    let is_evidence = |old: &&Sample| old.kind.word() == new.kind.word() && old.version <= version;
    let known = BTreeSet::from_iter(saved.iter().filter(is_evidence).flat_map(names::<A>));
    names::<A>(new).difference(&known).next().cloned()
}

fn names<A: Stored>(sample: &Sample) -> BTreeSet<String> {
    let names = match sample.kind {
        Kind::Command => codec::names::<A::Command>(&sample.bytes),
        Kind::Response { .. } => codec::names::<A::Response>(&sample.bytes),
        Kind::State => A::IN_MEMORY.and_then(|memory| (memory.names)(&sample.bytes)),
    };
    names.unwrap_or_default()
}

fn since<A: Stored>(command: &Sample) -> u32 {
    Command::read::<A>(&command.bytes).map_or(A::VERSION, |command| A::since(&command))
}

fn list(paths: &[&[String]]) -> String {
    Vec::from_iter(paths.iter().map(|path| format!("`{}`", path.join(".")))).join(", ")
}

/// The values at each path of a sample, sorted. The elements of a list share a path, because those
/// of a `HashSet` change their order.
#[derive(Default)]
struct Contents(BTreeMap<Vec<String>, Vec<String>>);

impl Contents {
    fn of(bytes: &[u8]) -> Self {
        let mut contents = Self::default();
        contents.add(&[], &Tree::of(bytes));
        contents.0.values_mut().for_each(|values| values.sort());
        contents
    }

    fn add(&mut self, path: &[String], tree: &Tree) {
        let below = |step: &str| [path, &[step.to_owned()]].concat();
        let value = match tree {
            Tree::Leaf(text) => text.clone(),
            Tree::Some(content) => return self.add(path, content),
            // `Bytes` and `Vec<u8>` read each other.
            Tree::Bytes(bytes) => {
                let numbers = bytes.iter().map(|byte| Tree::Leaf(byte.to_string()));
                return self.add(path, &Tree::List(numbers.collect()));
            }
            Tree::List(items) => {
                items.iter().for_each(|item| self.add(&below("*"), item));
                format!("a list of {}", items.len())
            }
            Tree::Map(entries) => {
                for (key, value) in entries {
                    if let Tree::Leaf(name) = key {
                        self.add(&below(name.trim_matches('"')), value);
                    } else {
                        self.add(&below("(key)"), key);
                        self.add(&below("*"), value);
                    }
                }
                "a struct or a map".to_owned()
            }
        };
        self.0.entry(path.to_vec()).or_default().push(value);
    }

    /// The outermost names that occur more often than in `other`.
    fn beyond(&self, other: &Self) -> Vec<&[String]> {
        let mut paths: Vec<&[String]> = Vec::new();
        for (path, values) in &self.0 {
            let is_more = values.len() > other.0.get(path).map_or(0, Vec::len);
            let is_name = path.last().is_some_and(|step| step != "*");
            if is_more && is_name && !paths.iter().any(|outer| path.starts_with(outer)) {
                paths.push(path);
            }
        }
        paths
    }

    /// Describes the outermost value that `after` has lost.
    fn change_in(&self, after: &Self) -> Option<String> {
        self.0.iter().find_map(|(path, values)| {
            let now = after.0.get(path).map_or(&[][..], Vec::as_slice);
            let count = |all: &[String], value| all.iter().filter(|it| *it == value).count();
            let lost = values
                .iter()
                .find(|it| count(values, *it) > count(now, *it))?;
            let new = now.iter().find(|it| count(now, *it) > count(values, *it));
            let place = if path.is_empty() {
                "the value".to_owned()
            } else {
                list(&[path])
            };
            let new = new.map_or("nothing", String::as_str);
            Some(format!("{place} changes from {lost} to {new}"))
        })
    }
}
