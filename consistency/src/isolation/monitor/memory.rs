//! What a monitor remembers of the transactions that have ended.
//!
//! A transaction is remembered as a whole while it overlaps with one that runs, or with one that
//! overlaps with a running one. After that, all later transactions come after it. So they can
//! contradict only what the keys hold: the last write of each register, and all writes of other
//! keys. While the order of two overlapping writes is not known, the transactions of that time can
//! still show it, so they are remembered, too.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::uses::{At, Span, Transaction, Uses, is_empty, overlaps, writes};
use super::{Isolation, Options};
use crate::isolation::index::powers_of_two;
use crate::{Action, Outcome, Seen, Transactions};

#[derive(Debug)]
pub(super) struct Memory {
    isolation: Isolation,
    /// Whole transactions, by number.
    recent: BTreeMap<usize, Transaction>,
    /// The remaining actions of older transactions, and the writes of unanswered ones.
    old: BTreeMap<usize, Transaction>,
    keys: BTreeMap<Bytes, Key>,
    /// Keys to drop, each with the time after which no new transaction uses it.
    unused: Vec<(Bytes, u64)>,
    /// Counts how often another order of the transactions had to be assumed.
    order: usize,
    /// The number of recent transactions at which to look for old ones.
    settle_at: usize,
}

#[derive(Debug, Default)]
struct Key {
    /// The transactions in `old` that have something of this key.
    old: BTreeSet<usize>,
    /// Whether writes were dropped.
    has_forgotten: bool,
    /// The answer to a read that comes after all other transactions, if it is known.
    latest: Option<Seen>,
    /// Whether every order of the transactions leads to this state, and not only the one that was
    /// assumed then.
    is_certain: bool,
    order: usize,
    /// When the last writer ended.
    written: u64,
    /// Whether a transaction wrote the key as a register, or read the initial value from it. Only
    /// set with [`Options::initial`], like `was_empty`.
    is_register: bool,
    /// Whether a read found no value.
    was_empty: bool,
}

impl Memory {
    pub(super) const fn new(isolation: Isolation) -> Self {
        Self {
            isolation,
            recent: BTreeMap::new(),
            old: BTreeMap::new(),
            keys: BTreeMap::new(),
            unused: Vec::new(),
            order: 0,
            settle_at: 0,
        }
    }

    pub(super) fn recent(&self) -> usize {
        self.recent.len()
    }

    pub(super) fn len(&self) -> usize {
        self.recent.len() + self.old.len()
    }

    pub(super) fn has_forgotten(&self, key: &Bytes) -> bool {
        self.keys.get(key).is_some_and(|key| key.has_forgotten)
    }

    pub(super) fn is_register(&self, key: &Bytes) -> bool {
        self.keys.get(key).is_some_and(|key| key.is_register)
    }

    pub(super) fn forget(&mut self, key: Bytes, now: u64) {
        self.unused.push((key, now));
    }

    /// Adds a transaction. Returns whether it can have run after all others, so that it contradicts
    /// none of them.
    pub(super) fn add(
        &mut self,
        number: usize,
        transaction: Transaction,
        options: &Options,
    ) -> bool {
        let mut fits = true;
        if let Outcome::Ok(seen) = &transaction.output {
            fits = self.fits(&transaction.input, seen);
            self.learn(&transaction, seen, fits);
        }
        if let Some(initial) = &options.initial {
            fits &= !self.uses_empty_register(&transaction, initial);
        }
        if transaction.output == Outcome::Unknown {
            self.keep(number, transaction, |_, action| {
                !matches!(action, Action::Read { .. })
            });
        } else {
            self.recent.insert(number, transaction);
        }
        fits
    }

    /// Notes which keys are registers, and which were found empty. Returns whether both are true of
    /// a key of this transaction.
    fn uses_empty_register(&mut self, transaction: &Transaction, initial: &Bytes) -> bool {
        let seen = match &transaction.output {
            Outcome::Ok(seen) => &seen[..],
            Outcome::Failed | Outcome::Unknown => &[],
        };
        let mut is_found = false;
        for (at, action) in transaction.input.iter().enumerate() {
            let key = self.keys.entry(action.key().clone()).or_default();
            key.is_register |= matches!(action, Action::Write { .. })
                || matches!(seen.get(at), Some(Seen::Value(Some(value))) if value == initial);
            key.was_empty |= seen.get(at).is_some_and(is_empty);
            is_found |= key.is_register && key.was_empty;
        }
        is_found
    }

    /// Whether these actions read the latest state of each key, and nothing of their own.
    fn fits(&self, actions: &[Action], seen: &[Seen]) -> bool {
        let is_latest =
            |(action, seen): (&Action, &Seen)| match (action, self.keys.get(action.key())) {
                (Action::Read { .. }, Some(key)) => self.latest(key) == Some(seen),
                (Action::Read { .. }, None) => match seen {
                    Seen::List(list) => list.is_empty(),
                    _ => *seen == Seen::Value(None),
                },
                _ => true,
            };
        let sees_own = |at: usize| {
            let own = actions[..at]
                .iter()
                .any(|own| writes(own, actions[at].key()));
            own && matches!(actions[at], Action::Read { .. })
        };
        actions.len() == seen.len()
            && actions.iter().zip(seen).all(is_latest)
            && !(1..actions.len()).any(sees_own)
    }

    fn latest<'a>(&self, key: &'a Key) -> Option<&'a Seen> {
        let is_valid = key.is_certain || key.order == self.order;
        key.latest.as_ref().filter(|_| is_valid)
    }

    /// Notes the latest states after a transaction. If it does not fit, others can have run in
    /// another order than assumed.
    fn learn(&mut self, transaction: &Transaction, seen: &[Seen], fits: bool) {
        self.order += usize::from(!fits);
        // Weaker isolations may return an old state, too.
        let is_new = self.isolation.implies(Isolation::ReadAtomic);
        for (action, seen) in transaction.input.iter().zip(seen) {
            let key = self.keys.entry(action.key().clone()).or_default();
            let is_later = transaction.call > key.written;
            let is_valid = fits && (key.is_certain || key.order == self.order);
            let latest = match action {
                Action::Read { .. } if is_new && is_later => Some(seen.clone()),
                Action::Read { .. } => continue,
                Action::Write { value, .. } => fits.then(|| Seen::Value(Some(value.clone()))),
                Action::Append { value, .. } => match key.latest.take() {
                    Some(Seen::List(mut list)) if is_valid => {
                        list.push(value.clone());
                        Some(Seen::List(list))
                    }
                    _ => None,
                },
            };
            key.latest = latest;
            key.is_certain = is_later;
            key.order = self.order;
        }
        for action in &transaction.input {
            if !matches!(action, Action::Read { .. })
                && let Some(key) = self.keys.get_mut(action.key())
            {
                key.written = transaction.ret;
            }
        }
    }

    /// Returns the recent transactions, and what is known of their keys, in the order of their
    /// numbers.
    pub(super) fn history(&self) -> (Vec<usize>, Transactions) {
        let actions = self.recent.values().flat_map(|one| &one.input);
        let keys: BTreeSet<_> = actions.map(Action::key).collect();
        let old = keys
            .iter()
            .filter_map(|key| self.keys.get(*key))
            .flat_map(|key| &key.old);
        let old: BTreeSet<_> = old.collect();
        let of_keys =
            |one: &Transaction| only(one.clone(), |_, action| keys.contains(action.key()));
        let old = old
            .into_iter()
            .filter_map(|number| Some((*number, of_keys(self.old.get(number)?))));
        let recent = self
            .recent
            .iter()
            .map(|(number, one)| (*number, one.clone()));
        let all: BTreeMap<_, _> = old.chain(recent).collect();
        all.into_iter().unzip()
    }

    /// Forgets the actions that no running or future transaction can contradict. All running ones
    /// began at `running_since` or later.
    pub(super) fn settle(&mut self, running_since: u64, options: &Options) {
        if self.recent.len() < self.settle_at {
            return;
        }
        self.answer_unknown(running_since);
        let overlapping = self.recent.values().filter(|one| one.ret >= running_since);
        let since = overlapping
            .map(|one| one.call)
            .fold(running_since, u64::min);
        let mut users: BTreeMap<Bytes, BTreeSet<usize>> = BTreeMap::new();
        for (number, one) in self.recent.iter().filter(|(_, one)| one.ret < since) {
            for action in &one.input {
                users
                    .entry(action.key().clone())
                    .or_default()
                    .insert(*number);
            }
        }
        let mut needed = BTreeSet::new();
        let mut unclear = Vec::new();
        for (key, numbers) in &users {
            let open = self.uses(key, numbers).examine(options, &mut needed);
            let is_unused = || {
                self.unused
                    .iter()
                    .any(|(one, at)| one == key && *at < since)
            };
            if !open.is_empty() && !is_unused() {
                let later = self.recent.values().filter(|one| one.ret >= since);
                let later = later.filter(|one| one.input.iter().any(|action| writes(action, key)));
                let later = later.map(|one| Span {
                    call: one.call,
                    ret: one.ret,
                });
                unclear.extend(overlaps(open, later));
            }
        }
        let is_old = |one: &Transaction| {
            let mut unclear = unclear.iter();
            one.ret < since && unclear.all(|span| one.ret < span.call || span.ret < one.call)
        };
        let (old, recent) = core::mem::take(&mut self.recent)
            .into_iter()
            .partition(|(_, one)| is_old(one));
        self.recent = recent;
        let old: BTreeMap<usize, Transaction> = old;
        let read = self.values_read();
        let is_needed = |number, at, action: &Action| match action {
            Action::Write { key, value } if read.contains(&(key.clone(), value.clone())) => true,
            _ => needed.contains(&At {
                transaction: number,
                action: at,
            }),
        };
        let older = users.keys().filter_map(|key| self.keys.get(key));
        let older: BTreeSet<_> = older.flat_map(|key| &key.old).copied().collect();
        for number in older {
            if let Some(one) = self.take_old(number) {
                let is_needed = |at, action: &Action| {
                    !users.contains_key(action.key()) || is_needed(number, at, action)
                };
                self.keep(number, one, is_needed);
            }
        }
        for (number, one) in old {
            self.keep(number, one, |at, action| is_needed(number, at, action));
        }
        self.drop_unused(since);
        self.settle_at = 2 * self.recent.len() + 16;
    }

    /// Returns how a key was used by these recent transactions, and by all old ones.
    fn uses<'a>(&'a self, key: &'a Bytes, recent: &BTreeSet<usize>) -> Uses<'a> {
        let old = self.keys.get(key).into_iter().flat_map(|key| &key.old);
        let old = old.filter_map(|number| self.old.get_key_value(number));
        let recent = recent
            .iter()
            .filter_map(|number| self.recent.get_key_value(number));
        let by = old.chain(recent).map(|(number, one)| (*number, one));
        Uses {
            key,
            by: by.collect(),
        }
    }

    /// Returns what the recent transactions read from registers, with the keys.
    fn values_read(&self) -> BTreeSet<(Bytes, Bytes)> {
        let mut read = BTreeSet::new();
        for one in self.recent.values() {
            if let Outcome::Ok(seen) = &one.output {
                for (action, seen) in one.input.iter().zip(seen) {
                    if let Seen::Value(Some(value)) = seen {
                        read.insert((action.key().clone(), value.clone()));
                    }
                }
            }
        }
        read
    }

    /// Ends the transactions without an answer whose writes were read: they took effect before
    /// their first reader ended.
    fn answer_unknown(&mut self, running_since: u64) {
        // These two do not ask to see what an earlier transaction had seen.
        if matches!(
            self.isolation,
            Isolation::ReadUncommitted | Isolation::ReadAtomic
        ) {
            return;
        }
        let readers = self.recent.values().filter(|one| one.ret < running_since);
        let mut readers: Vec<_> = readers.collect();
        readers.sort_by_key(|one| one.ret);
        let mut ended = Vec::new();
        for reader in readers {
            let Outcome::Ok(seen) = &reader.output else {
                continue;
            };
            for (action, seen) in reader.input.iter().zip(seen) {
                let old = self
                    .keys
                    .get(action.key())
                    .into_iter()
                    .flat_map(|key| &key.old);
                let was_read = |number: &&usize| {
                    self.old.get(number).is_some_and(|one| {
                        let mut writes = one.input.iter();
                        matches!(one.output, Outcome::Unknown)
                            && writes
                                .any(|write| write.key() == action.key() && returned(seen, write))
                    })
                };
                ended.extend(old.filter(was_read).map(|number| (*number, reader.ret)));
            }
        }
        for (number, ret) in ended {
            if let Some(one) = self.take_old(number) {
                let answered = Transaction {
                    // Give the transaction a process of its own, because later transactions of its
                    // real process may have taken effect first.
                    process: u64::MAX - number as u64,
                    output: Outcome::Ok(vec![Seen::Done; one.input.len()]),
                    ret,
                    ..one
                };
                self.recent.insert(number, answered);
            }
        }
    }

    fn take_old(&mut self, number: usize) -> Option<Transaction> {
        let one = self.old.remove(&number)?;
        for action in &one.input {
            if let Some(key) = self.keys.get_mut(action.key()) {
                key.old.remove(&number);
            }
        }
        Some(one)
    }

    /// Remembers some actions of an old transaction.
    fn keep(
        &mut self,
        number: usize,
        one: Transaction,
        is_needed: impl Fn(usize, &Action) -> bool,
    ) {
        for (at, action) in one.input.iter().enumerate() {
            let key = self.keys.entry(action.key().clone()).or_default();
            if is_needed(at, action) {
                key.old.insert(number);
            } else if !matches!(action, Action::Read { .. }) {
                // Only the weakest isolation may return what was rolled back.
                let may_return = self.isolation == Isolation::ReadUncommitted;
                key.has_forgotten |= may_return || !matches!(one.output, Outcome::Failed);
            }
        }
        let kept = only(one, is_needed);
        if !kept.input.is_empty() {
            self.old.insert(number, kept);
        }
    }

    /// Drops keys that no remembered transaction of a later time uses.
    fn drop_unused(&mut self, since: u64) {
        if self.unused.is_empty() {
            return;
        }
        let actions = self.recent.values().flat_map(|one| &one.input);
        let used: BTreeSet<_> = actions.map(|action| action.key().clone()).collect();
        let (unused, later) = core::mem::take(&mut self.unused)
            .into_iter()
            .partition(|(key, at)| *at < since && !used.contains(key));
        self.unused = later;
        let unused: Vec<(Bytes, u64)> = unused;
        for (key, _) in unused {
            let old = self.keys.get(&key).map(|key| key.old.clone());
            for number in old.into_iter().flatten() {
                if let Some(one) = self.take_old(number) {
                    self.keep(number, one, |_, action| *action.key() != key);
                }
            }
            self.keys.remove(&key);
        }
    }
}

/// Returns a transaction with some of its actions.
fn only(mut one: Transaction, is_needed: impl Fn(usize, &Action) -> bool) -> Transaction {
    let actions = one.input.iter().enumerate();
    let is_needed: Vec<_> = actions.map(|(at, action)| is_needed(at, action)).collect();
    if let Outcome::Ok(seen) = &mut one.output {
        let mut is_needed = is_needed.iter();
        seen.retain(|_| is_needed.next() == Some(&true));
    }
    let mut is_needed = is_needed.iter();
    one.input.retain(|_| is_needed.next() == Some(&true));
    one
}

/// Whether a read returned this write.
fn returned(seen: &Seen, write: &Action) -> bool {
    match (seen, write) {
        (Seen::List(list), Action::Append { value, .. }) => list.contains(value),
        (Seen::Value(Some(sum)), Action::Append { value, .. }) => {
            powers_of_two(sum).is_some_and(|added| added.contains(value))
        }
        (Seen::Value(Some(read)), Action::Write { value, .. }) => read == value,
        _ => false,
    }
}
