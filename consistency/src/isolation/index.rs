//! Numbers the keys and the writes of a history.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Unusable;
use super::ids::NONE;
use super::packed::{Access, Packed};
use crate::linearizability::{Table, hash_of};
use crate::{Outcome, Seen, Transactions};

pub(super) struct Index<'a> {
    pub(super) history: &'a Transactions,
    pub(super) packed: &'a Packed,
    /// The key of each action, transaction after transaction.
    pub(super) key_of: Vec<u32>,
    pub(super) keys: Vec<Key<'a>>,
    pub(super) writes: Vec<Write<'a>>,
    values: Table,
}

/// An action of a transaction, by their numbers.
#[derive(Clone, Copy)]
pub(super) struct At {
    pub(super) operation: u32,
    pub(super) action: u32,
}

pub(super) struct Key<'a> {
    pub(super) name: &'a Bytes,
    pub(super) kind: Kind,
    /// The longest list that an answered transaction read, and the read.
    pub(super) longest: &'a [Bytes],
    pub(super) longest_read: At,
    /// Whether a read returned a single value.
    has_value: bool,
    /// The last write to this key.
    last: u32,
}

/// What a key holds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// The key was only read, and may be a list, a set or a counter.
    Unwritten,
    Register,
    List,
    Set,
    /// A counter whose increments are different powers of two, so that a sum is a set of them.
    Counter,
}

impl Kind {
    pub(super) const fn is_set(self) -> bool {
        matches!(self, Self::Set | Self::Counter)
    }
}

pub(super) struct Write<'a> {
    pub(super) operation: u32,
    pub(super) action: u32,
    pub(super) key: u32,
    pub(super) value: &'a Bytes,
    /// Whether its transaction did not write the key again.
    pub(super) is_last: bool,
    /// The previous write of its transaction to the key, or `NONE`.
    pub(super) previous: u32,
    /// The next write of the same value to the same key.
    twin: u32,
}

impl<'a> Index<'a> {
    pub(super) fn new(
        history: &'a Transactions,
        packed: &'a Packed,
        has_sets: bool,
    ) -> Result<Self, Unusable> {
        let mut actions = 0;
        let mut writes = 0;
        let mut has_lists = has_sets;
        for (number, transaction) in history.operations.iter().enumerate() {
            for (_, access) in packed.accesses(number, transaction) {
                actions += 1;
                writes += usize::from(matches!(access, Access::Write(_) | Access::Append(_)));
                has_lists |= matches!(access, Access::Append(_) | Access::List(_));
            }
        }
        if actions >= NONE as usize / 4 || history.len() >= NONE as usize / 4 {
            return Err(Unusable::TooLarge);
        }
        let mut index = Self {
            history,
            packed,
            key_of: Vec::with_capacity(actions),
            keys: Vec::new(),
            writes: Vec::with_capacity(writes),
            values: Table::new(),
        };
        let mut names = Table::new();
        for (operation, transaction) in history.operations.iter().enumerate() {
            let seen = match &transaction.output {
                Outcome::Ok(_) if transaction.ret < transaction.call => {
                    return Err(Unusable::ReturnsBeforeCall { operation });
                }
                Outcome::Ok(seen) if seen.len() != transaction.input.len() => {
                    return Err(Unusable::Answers { operation });
                }
                Outcome::Ok(seen) => &seen[..],
                Outcome::Failed | Outcome::Unknown => &[],
            };
            for (action, (name, access)) in packed.accesses(operation, transaction).enumerate() {
                let hash = hash_of(name);
                let found = names.find(hash, |key| index.keys[key as usize].name == name);
                let key = found.unwrap_or_else(|| {
                    index.keys.push(Key::new(name));
                    names.insert(hash)
                });
                index.key_of.push(key);
                let at = At {
                    operation: operation as u32,
                    action: action as u32,
                };
                match access {
                    Access::Untold if seen.get(action) == Some(&Seen::Done) => {
                        return Err(Unusable::Answers { operation });
                    }
                    Access::List(list) => {
                        let key = &mut index.keys[key as usize];
                        if list.len() > key.longest.len() {
                            key.longest = list;
                            key.longest_read = at;
                        }
                    }
                    Access::Value(Some(_)) => {
                        index.keys[key as usize].has_value = true;
                    }
                    Access::Untold | Access::Value(None) => {}
                    Access::Write(value) => index.write(at, key, value, Kind::Register)?,
                    Access::Append(value) => {
                        let kind = if has_sets { Kind::Set } else { Kind::List };
                        index.write(at, key, value, kind)?;
                    }
                }
            }
        }
        index.find_registers(has_lists);
        index.find_counters()?;
        Ok(index)
    }

    /// Marks the registers among the keys that nobody writes. A read without a value does not show
    /// a register if the history has lists, because files write an empty list in the same way.
    fn find_registers(&mut self, has_lists: bool) {
        for key in &mut self.keys {
            let is_register = key.longest.is_empty() && (key.has_value || !has_lists);
            if key.kind == Kind::Unwritten && is_register {
                key.kind = Kind::Register;
            }
        }
    }

    /// Marks the keys that are appended to and read as a single value: they are counters.
    fn find_counters(&mut self) -> Result<(), Unusable> {
        for key in &mut self.keys {
            if key.has_value && matches!(key.kind, Kind::List | Kind::Set) {
                key.kind = Kind::Counter;
            }
        }
        for write in &self.writes {
            let key = &self.keys[write.key as usize];
            if key.kind != Kind::Counter {
                continue;
            }
            let is_power = powers_of_two(write.value).is_some_and(|all| all == [write.value]);
            if !is_power || write.twin != NONE {
                return Err(Unusable::Increment {
                    key: key.name.clone(),
                    value: write.value.clone(),
                    operation: write.operation as usize,
                });
            }
        }
        Ok(())
    }

    fn write(
        &mut self,
        At { operation, action }: At,
        key: u32,
        value: &'a Bytes,
        kind: Kind,
    ) -> Result<(), Unusable> {
        let named = &mut self.keys[key as usize];
        if named.kind == Kind::Unwritten {
            named.kind = kind;
        } else if named.kind != kind {
            return Err(Unusable::MixedKey {
                key: named.name.clone(),
                operation: operation as usize,
            });
        }
        let hash = hash_of(&(key, value));
        let writes = &self.writes;
        let twin = self.values.find(hash, |other| {
            let other = &writes[other as usize];
            other.key == key && other.value == value
        });
        let number = self.values.insert(hash);
        if let Some(mut twin) = twin {
            while self.writes[twin as usize].twin != NONE {
                twin = self.writes[twin as usize].twin;
            }
            self.writes[twin as usize].twin = number;
        }
        let mut previous = NONE;
        if let Some(last) = self.writes.get_mut(named.last as usize)
            && last.operation == operation
        {
            last.is_last = false;
            previous = named.last;
        }
        named.last = number;
        self.writes.push(Write {
            operation,
            action,
            key,
            value,
            is_last: true,
            previous,
            twin: NONE,
        });
        Ok(())
    }

    /// Returns the write of a value; `None` if nobody wrote it. Prefers writes that did not fail.
    pub(super) fn find(&self, key: u32, value: &Bytes) -> Result<Option<u32>, Unusable> {
        let found = self.values.find(hash_of(&(key, value)), |other| {
            let other = &self.writes[other as usize];
            other.key == key && other.value == value
        });
        let Some(first) = found else {
            return Ok(None);
        };
        let mut chosen = first;
        let mut next = self.writes[first as usize].twin;
        while next != NONE {
            if self.has_failed(chosen) {
                chosen = next;
            } else if !self.has_failed(next) {
                return Err(Unusable::WrittenTwice {
                    key: self.keys[key as usize].name.clone(),
                    value: value.clone(),
                    first: self.writes[chosen as usize].operation as usize,
                    second: self.writes[next as usize].operation as usize,
                });
            }
            next = self.writes[next as usize].twin;
        }
        Ok(Some(chosen))
    }

    /// Whether the transaction of a write failed.
    pub(super) fn has_failed(&self, write: u32) -> bool {
        let operation = self.writes[write as usize].operation as usize;
        matches!(self.history.operations[operation].output, Outcome::Failed)
    }
}

impl<'a> Key<'a> {
    const fn new(name: &'a Bytes) -> Self {
        Self {
            name,
            kind: Kind::Unwritten,
            longest: &[],
            longest_read: At {
                operation: NONE,
                action: NONE,
            },
            has_value: false,
            last: NONE,
        }
    }
}

/// Returns the powers of two that add up to this sum, as text; `None` if it is no such sum.
pub(super) fn powers_of_two(sum: &Bytes) -> Option<Vec<Bytes>> {
    let sum: i64 = core::str::from_utf8(sum).ok()?.parse().ok()?;
    let bits = (0..63).filter(|bit| sum >> bit & 1 == 1);
    let powers = bits.map(|bit| Bytes::from((1_i64 << bit).to_string()));
    (sum >= 0).then(|| powers.collect())
}
