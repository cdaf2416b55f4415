//! The transactions of an explanation, with the actions that matter.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::witness::{At, written};
use crate::{Action, Outcome, Seen, Transactions, abridge};

/// The number of last elements shown of a list, and of last writes shown of a transaction to one
/// key.
const SHOWN_LAST: usize = 6;

/// Each method that adds to the cast returns the name of the transaction, such as `T1`.
pub(super) struct Cast<'a> {
    history: &'a Transactions,
    /// The transactions, in the order of their names.
    names: Vec<usize>,
    /// The actions to show, by the place of their transaction in `names`.
    shown: BTreeMap<usize, BTreeSet<usize>>,
    /// The keys and values that are shown even in the middle of a long list.
    marked: BTreeSet<(&'a Bytes, &'a Bytes)>,
}

impl<'a> Cast<'a> {
    pub(super) const fn new(history: &'a Transactions, names: Vec<usize>) -> Self {
        Self {
            history,
            names,
            shown: BTreeMap::new(),
            marked: BTreeSet::new(),
        }
    }

    fn input(&self, transaction: usize) -> &'a [Action] {
        let operation = self.history.operations.get(transaction);
        operation.map_or(&[], |operation| &operation.input)
    }

    pub(super) fn key(&self, transaction: usize, action: usize) -> Option<&'a Bytes> {
        self.input(transaction).get(action).map(Action::key)
    }

    /// Returns the transactions that are shown.
    pub(super) fn members(&self) -> Vec<usize> {
        let members = self.shown.keys().map(|place| self.names[*place]);
        members.filter(|at| *at < self.history.len()).collect()
    }

    /// Returns the actions that are shown.
    pub(super) fn actions(&self) -> Vec<At> {
        let shown = self.shown.iter();
        let all = shown.flat_map(|(place, all)| {
            all.iter().map(|at| At {
                transaction: self.names[*place],
                action: *at,
            })
        });
        all.collect()
    }

    fn add(&mut self, transaction: usize, actions: impl IntoIterator<Item = usize>) -> String {
        let place = self.names.iter().position(|one| *one == transaction);
        let place = place.unwrap_or_else(|| {
            self.names.push(transaction);
            self.names.len() - 1
        });
        for action in actions {
            self.marked
                .extend(self.input(transaction).get(action).and_then(written));
            self.shown.entry(place).or_default().insert(action);
        }
        self.shown.entry(place).or_default();
        format!("T{}", place + 1)
    }

    pub(super) fn name(&mut self, transaction: usize) -> String {
        self.add(transaction, None)
    }

    pub(super) fn action(&mut self, transaction: usize, action: usize) -> String {
        self.add(transaction, Some(action))
    }

    /// Returns the writes of a transaction to a key, the last one first.
    fn writes_to(
        &self,
        transaction: usize,
        key: &'a Bytes,
    ) -> impl Iterator<Item = (usize, &'a Bytes)> + use<'a> {
        let actions = self.input(transaction).iter().enumerate().rev();
        actions.filter_map(move |(at, action)| {
            let (_, value) = written(action).filter(|(same, _)| *same == key)?;
            Some((at, value))
        })
    }

    /// Adds a read, and the earlier writes of its transaction to the same key.
    pub(super) fn read(&mut self, transaction: usize, read: usize) -> String {
        if let Some(key) = self.key(transaction, read) {
            let writes = self.writes_to(transaction, key).map(|(at, _)| at);
            self.add(transaction, writes.filter(|at| *at < read).take(SHOWN_LAST));
        }
        self.action(transaction, read)
    }

    /// Adds the writes of a transaction to a key.
    pub(super) fn writes(&mut self, transaction: usize, key: &'a Bytes) -> String {
        let writes = self.writes_to(transaction, key).map(|(at, _)| at);
        self.add(transaction, writes.take(SHOWN_LAST))
    }

    /// Adds the last write of a transaction that a read returned.
    pub(super) fn source(&mut self, writer: usize, key: &'a Bytes, seen: &[Bytes]) -> String {
        match self
            .writes_to(writer, key)
            .find(|(_, value)| seen.contains(value))
        {
            Some((write, _)) => self.action(writer, write),
            // The read returned the sum of a counter.
            None => self.writes(writer, key),
        }
    }

    pub(super) fn mark(&mut self, key: &'a Bytes, values: impl IntoIterator<Item = &'a Bytes>) {
        self.marked
            .extend(values.into_iter().map(|value| (key, value)));
    }

    /// Returns a line of text for each transaction.
    pub(super) fn describe(&self, lines: &[u64]) -> String {
        let mut text = String::new();
        for (place, actions) in &self.shown {
            let transaction = self.names[*place];
            let Some(operation) = self.history.operations.get(transaction) else {
                continue;
            };
            text += &format!("T{}", place + 1);
            if let Some(line) = lines.get(transaction) {
                text += &format!(", line {line}");
            }
            // `read_elle` numbers transactions without a process down from the highest number.
            if operation.process < u64::MAX / 2 {
                text += &format!(", process {}", operation.process);
            }
            let (seen, end) = match &operation.output {
                Outcome::Ok(seen) => (&seen[..], "\n"),
                Outcome::Failed => (&[][..], ", and was rolled back\n"),
                Outcome::Unknown => (&[][..], ", without an answer\n"),
            };
            for (number, &at) in actions.iter().enumerate() {
                if let Some(action) = operation.input.get(at) {
                    text += if number == 0 { ": " } else { ", " };
                    text += &self.describe_action(action, seen.get(at));
                }
            }
            text += end;
        }
        text
    }

    fn describe_action(&self, action: &Action, seen: Option<&Seen>) -> String {
        let key = name_of(action.key());
        match (action, seen) {
            (Action::Write { value, .. }, _) => format!("wrote {} to {key}", text(value)),
            (Action::Append { value, .. }, _) => format!("added {} to {key}", text(value)),
            (Action::Read { key: of }, Some(Seen::List(list))) => {
                format!("read {key} = [{}]", self.describe_list(of, list))
            }
            (_, Some(Seen::Value(Some(value)))) => format!("read {key} = {}", text(value)),
            (_, Some(_)) => format!("read {key} = nothing"),
            (_, None) => format!("read {key} = ?"),
        }
    }

    /// Shows the last elements, which say the most, and each marked value at most twice.
    fn describe_list(&self, key: &Bytes, list: &[Bytes]) -> String {
        let mut words = Vec::new();
        let mut times = BTreeMap::new();
        let mut is_gap = false;
        for (at, value) in list.iter().enumerate() {
            let is_marked = self.marked.contains(&(key, value))
                && *times
                    .entry(value)
                    .and_modify(|times| *times += 1)
                    .or_insert(1)
                    <= 2;
            let is_shown = is_marked || at + SHOWN_LAST >= list.len();
            if is_shown {
                words.push(text(value));
            } else if !is_gap {
                words.push("...".into());
            }
            is_gap = !is_shown;
        }
        words.join(" ")
    }
}

/// Shows a key. A number alone could be a value.
pub(in crate::isolation) fn name_of(key: &Bytes) -> String {
    let text = text(key);
    let is_name = text.contains(|character: char| character.is_alphabetic());
    if is_name { text } else { format!("key {text}") }
}

/// Shows a key or a value on one line, and cuts the middle out of a long one.
pub(in crate::isolation) fn text(bytes: &Bytes) -> String {
    if bytes.is_empty() {
        return "\"\"".into();
    }
    let mut text = String::new();
    let whole = String::from_utf8_lossy(bytes);
    let pieces = abridge(&whole).map_or([&*whole, "", ""], |(head, tail)| [head, "...", tail]);
    for character in pieces.into_iter().flat_map(str::chars) {
        if character.is_control() {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
    text
}
