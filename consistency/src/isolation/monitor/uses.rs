//! Finds the actions on a key that later transactions can still contradict.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;

use crate::isolation::Options;
use crate::{Action, Operation, Outcome, Seen};

pub(super) type Transaction = Operation<Vec<Action>, Vec<Seen>>;

/// An action of a transaction, by their numbers.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct At {
    pub(super) transaction: usize,
    pub(super) action: usize,
}

/// The time from a call to a return.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) call: u64,
    pub(super) ret: u64,
}

/// The transactions that use a key.
pub(super) struct Uses<'a> {
    pub(super) key: &'a Bytes,
    pub(super) by: Vec<(usize, &'a Transaction)>,
}

impl<'a> Uses<'a> {
    /// Adds the actions that later transactions can still contradict to `needed`. Returns the call
    /// and return times of the writes whose order is unknown.
    pub(super) fn examine(&self, options: &Options, needed: &mut BTreeSet<At>) -> Vec<Span> {
        let appends = |action: &Action| matches!(action, Action::Append { .. });
        let mut actions = self.by.iter().flat_map(|(_, one)| &one.input);
        let is_appended = actions.any(|action| appends(action) && action.key() == self.key);
        if !is_appended && options.initial.is_some() {
            // This read is impossible if the key turns out to be a register.
            needed.extend(self.empty_read());
        }
        let open = if !is_appended {
            self.last_writers()
        } else if options.sets {
            BTreeSet::new()
        } else {
            self.unread(needed)
        };
        let mut times = Vec::new();
        for (number, one) in &self.by {
            let is_open = open.contains(number);
            if is_open {
                times.push(Span {
                    call: one.call,
                    ret: one.ret,
                });
            }
            let is_needed = match one.output {
                Outcome::Ok(_) => is_appended || is_open,
                Outcome::Failed => false,
                Outcome::Unknown => true,
            };
            for (at, action) in one.input.iter().enumerate() {
                if is_needed && writes(action, self.key) {
                    needed.insert(At {
                        transaction: *number,
                        action: at,
                    });
                }
            }
        }
        times
    }

    /// Returns the answered transactions with their actions on the key.
    fn answered(
        &self,
    ) -> impl Iterator<Item = (usize, &'a Transaction, Vec<(usize, &'a Action, &'a Seen)>)> {
        self.by.iter().filter_map(|(number, one)| {
            let Outcome::Ok(seen) = &one.output else {
                return None;
            };
            let actions = one.input.iter().zip(seen).enumerate();
            let actions = actions.filter(|(_, (action, _))| action.key() == self.key);
            let actions = actions.map(|(at, (action, seen))| (at, action, seen));
            Some((*number, *one, actions.collect()))
        })
    }

    /// Returns a read that found the key empty.
    fn empty_read(&self) -> Option<At> {
        self.answered().find_map(|(number, _, actions)| {
            let (at, ..) = actions.into_iter().find(|(.., seen)| is_empty(seen))?;
            Some(At {
                transaction: number,
                action: at,
            })
        })
    }

    /// Returns the transactions with an append that no read has shown. Adds the longest read to
    /// `needed`.
    fn unread(&self, needed: &mut BTreeSet<At>) -> BTreeSet<usize> {
        let mut longest: (&[Bytes], Option<At>) = (&[], None);
        for (number, _, actions) in self.answered() {
            for (at, _, seen) in actions {
                if let Seen::List(list) = seen
                    && list.len() > longest.0.len()
                {
                    longest = (
                        list,
                        Some(At {
                            transaction: number,
                            action: at,
                        }),
                    );
                }
            }
        }
        needed.extend(longest.1);
        let is_unread = |action: &Action| match action {
            Action::Append { value, .. } => !longest.0.contains(value),
            Action::Read { .. } | Action::Write { .. } => false,
        };
        let writers = self.answered().filter(|(.., actions)| {
            let mut actions = actions.iter();
            actions.any(|(_, action, _)| is_unread(action))
        });
        writers.map(|(number, ..)| number).collect()
    }

    /// Returns the transactions that may have written a register last.
    fn last_writers(&self) -> BTreeSet<usize> {
        let mut replaced = BTreeSet::new();
        let mut uses = Vec::new();
        for (number, one, actions) in self.answered() {
            let written = actions
                .iter()
                .rev()
                .find_map(|(_, action, _)| match action {
                    Action::Write { value, .. } => Some(value),
                    Action::Read { .. } | Action::Append { .. } => None,
                });
            let read = match actions.first() {
                Some((_, _, Seen::Value(value))) => Some(value.as_ref()),
                _ => None,
            };
            if written.is_some() {
                replaced.extend(read.flatten());
            }
            uses.push((number, one, read, written));
        }
        uses.sort_unstable_by_key(|(_, one, ..)| Reverse(one.call));
        let mut last = BTreeSet::new();
        for (number, one, _, written) in &uses {
            let Some(own) = written.filter(|own| !replaced.contains(*own)) else {
                continue;
            };
            let mut later = uses
                .iter()
                .take_while(|(_, other, ..)| other.call > one.ret);
            // All later ones only read this value.
            if later.all(|(.., read, written)| {
                written.is_none() && read.is_none_or(|read| read == Some(own))
            }) {
                last.insert(*number);
            }
        }
        last
    }
}

/// Returns the times at which open writes overlap with others.
pub(super) fn overlaps(open: Vec<Span>, later: impl Iterator<Item = Span>) -> Vec<Span> {
    let open = open.into_iter().map(|Span { call, ret }| (call, ret, true));
    let mut spans: Vec<_> = open
        .chain(later.map(|Span { call, ret }| (call, ret, false)))
        .collect();
    spans.sort_unstable();
    let mut groups: Vec<(u64, u64, usize, bool)> = Vec::new();
    for (call, ret, is_open) in spans {
        match groups.last_mut() {
            Some((_, end, count, has_open)) if call <= *end => {
                *end = ret.max(*end);
                *count += 1;
                *has_open |= is_open;
            }
            _ => groups.push((call, ret, 1, is_open)),
        }
    }
    let shared = groups
        .into_iter()
        .filter(|(_, _, count, has_open)| *count > 1 && *has_open);
    shared.map(|(call, ret, ..)| Span { call, ret }).collect()
}

pub(super) fn writes(action: &Action, key: &Bytes) -> bool {
    !matches!(action, Action::Read { .. }) && action.key() == key
}

/// Whether a read found no value, or an empty list.
pub(super) fn is_empty(seen: &Seen) -> bool {
    match seen {
        Seen::Value(value) => value.is_none(),
        Seen::List(list) => list.is_empty(),
        Seen::Untold | Seen::Done => false,
    }
}
