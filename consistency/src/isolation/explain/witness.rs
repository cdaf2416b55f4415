//! Finds the reads that a proof relies on without naming them.

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::{Action, Outcome, Seen, Transactions};

/// A transaction, and one of its actions.
#[derive(Clone, Copy)]
pub(super) struct At {
    pub(super) transaction: usize,
    pub(super) action: usize,
}

/// Assumes that the first transaction wrote the key before the second one.
#[derive(PartialEq)]
pub(super) struct Assumed<'a> {
    pub(super) key: &'a Bytes,
    pub(super) first: usize,
    pub(super) second: usize,
}

/// Returns the key and the value of a write.
pub(super) const fn written(action: &Action) -> Option<(&Bytes, &Bytes)> {
    match action {
        Action::Write { key, value } | Action::Append { key, value } => Some((key, value)),
        Action::Read { .. } => None,
    }
}

pub(super) struct Witnesses<'a> {
    history: &'a Transactions,
    /// The write of each value, for the keys that were asked for.
    writers: BTreeMap<&'a Bytes, BTreeMap<&'a Bytes, At>>,
}

impl<'a> Witnesses<'a> {
    pub(super) const fn new(history: &'a Transactions) -> Self {
        Self {
            history,
            writers: BTreeMap::new(),
        }
    }

    pub(super) fn action(&self, at: At) -> Option<&'a Action> {
        let transaction = self.history.operations.get(at.transaction)?;
        transaction.input.get(at.action)
    }

    fn actions(&self) -> impl Iterator<Item = (At, &'a Action)> + use<'a> {
        let transactions = self.history.operations.iter().enumerate();
        transactions.flat_map(|(transaction, operation)| {
            let actions = operation.input.iter().enumerate();
            actions.map(move |(at, action)| {
                (
                    At {
                        transaction,
                        action: at,
                    },
                    action,
                )
            })
        })
    }

    /// Returns the action and the value of the next write of a transaction to the same key.
    pub(super) fn next_write(&self, at: At) -> Option<(usize, &'a Bytes)> {
        let key = self.action(at)?.key();
        let actions = self.history.operations[at.transaction].input.iter();
        actions
            .enumerate()
            .skip(at.action + 1)
            .find_map(|(at, next)| {
                let (_, value) = written(next).filter(|(same, _)| *same == key)?;
                Some((at, value))
            })
    }

    /// Returns the values that a read returned.
    pub(super) fn seen(&self, transaction: usize, read: usize) -> &'a [Bytes] {
        let output = self
            .history
            .operations
            .get(transaction)
            .map(|one| &one.output);
        let Some(Outcome::Ok(seen)) = output else {
            return &[];
        };
        match seen.get(read) {
            Some(Seen::List(list)) => list,
            Some(Seen::Value(value)) => value.as_slice(),
            _ => &[],
        }
    }

    /// Returns the write of each value of a key. Prefers writes that did not fail.
    pub(super) fn writers(&mut self, key: &'a Bytes) -> &BTreeMap<&'a Bytes, At> {
        let history = self.history;
        let actions = self.actions();
        self.writers.entry(key).or_insert_with(|| {
            let mut writers = BTreeMap::new();
            for (at, action) in actions.filter(|(_, action)| action.key() == key) {
                let has_failed =
                    matches!(history.operations[at.transaction].output, Outcome::Failed);
                if let Some((_, value)) = written(action)
                    && !(has_failed && writers.contains_key(value))
                {
                    writers.insert(value, at);
                }
            }
            writers
        })
    }

    /// Returns the write to a register that a read returned.
    pub(super) fn register_source(&mut self, read: At) -> Option<At> {
        let key = self.action(read)?.key();
        let [value] = self.seen(read.transaction, read.action) else {
            return None;
        };
        let write = *self.writers(key).get(value)?;
        matches!(self.action(write)?, Action::Write { .. }).then_some(write)
    }

    /// Returns the writers whose values of a register a transaction read before it wrote the
    /// register, each with the read.
    pub(super) fn replaced(&mut self, transaction: usize, key: &Bytes) -> Vec<(usize, usize)> {
        let operation = self.history.operations.get(transaction);
        let actions = operation
            .map_or(&[][..], |one| &one.input)
            .iter()
            .enumerate();
        let reads = actions
            .filter(|(_, action)| action.key() == key)
            .take_while(|(_, action)| written(action).is_none());
        let source = |(action, _)| {
            let read = At {
                transaction,
                action,
            };
            Some((self.register_source(read)?.transaction, action))
        };
        reads.filter_map(source).collect()
    }

    /// Returns the writers of a register that lead from `first` to `last`, without `first`. Each
    /// has its read of the value before, or `None` if its place is assumed.
    pub(super) fn chain(
        &mut self,
        key: &Bytes,
        first: usize,
        last: usize,
        assumed: &[Assumed<'_>],
    ) -> Option<Vec<(usize, Option<usize>)>> {
        // For each writer that was reached, the next link towards `last`.
        let mut next = BTreeMap::new();
        let mut queue = VecDeque::from([last]);
        while !next.contains_key(&first) {
            let one = queue.pop_front()?;
            let read = self.replaced(one, key).into_iter();
            let assumed = assumed
                .iter()
                .filter(|order| order.key == key && order.second == one);
            let read = read.map(|(before, read)| (before, Some(read)));
            for (before, read) in read.chain(assumed.map(|order| (order.first, None))) {
                if let Entry::Vacant(entry) = next.entry(before)
                    && before != last
                {
                    entry.insert((one, read));
                    queue.push_back(before);
                }
            }
        }
        let links = core::iter::successors(next.get(&first), |(writer, _)| next.get(writer));
        Some(links.copied().collect())
    }

    /// Returns a read of a list that has the value of `first` before that of `later`. If there is
    /// none, returns a read that has only the value of `first`.
    pub(super) fn list_with(&self, first: At, later: At) -> Option<At> {
        let Action::Append { key, value: old } = self.action(first)? else {
            return None;
        };
        let (_, new) = written(self.action(later)?)?;
        let mut partial = None;
        for (at, _) in self.actions().filter(|(_, action)| action.key() == key) {
            let list = self.seen(at.transaction, at.action);
            let place = |value| list.iter().position(|other| other == value);
            match (place(old), place(new)) {
                (Some(old), Some(new)) if old < new => return Some(at),
                (Some(_), None) => partial = partial.or(Some(at)),
                _ => {}
            }
        }
        partial
    }

    /// Returns a read that returned a write of this transaction, and the write. Tries the
    /// `preferred` actions first.
    pub(super) fn reader_of(
        &self,
        writer: usize,
        preferred: impl Iterator<Item = At>,
    ) -> Option<(At, usize)> {
        let actions = self
            .history
            .operations
            .get(writer)?
            .input
            .iter()
            .enumerate();
        let writes: BTreeMap<_, _> = actions
            .filter_map(|(at, action)| Some((written(action)?, at)))
            .collect();
        let mut reads = preferred.chain(self.actions().map(|(at, _)| at));
        reads.find_map(|read| {
            let key = self.action(read)?.key();
            let mut values = self.seen(read.transaction, read.action).iter();
            let write = values.find_map(|value| writes.get(&(key, value)))?;
            Some((read, *write))
        })
    }
}
