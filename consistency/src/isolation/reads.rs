//! Finds out which write each read saw, and which answers are impossible.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::ids::NONE;
use super::index::{At, Index, Key, Kind, powers_of_two};
use super::packed::Access;
use super::{Misread, Unusable};
use crate::Outcome;

/// A read that saw or missed one write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) operation: u32,
    pub(super) action: u32,
    pub(super) key: u32,
    /// `NONE` if the read found the initial state.
    pub(super) write: u32,
    /// Whether the read missed this write of a set, instead of seeing it.
    pub(super) misses: bool,
}

/// An impossible answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadRead {
    pub(super) operation: u32,
    pub(super) action: u32,
    pub(super) misread: Misread,
}

/// The outcome that is assumed for the transactions without an answer.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Unanswered {
    /// The only outcome that can keep read committed.
    CommittedIfRead,
    /// Keeps read uncommitted if any outcome does, because these writes then need no place in an
    /// order.
    RolledBack,
}

/// What to do with a read of the initial value that another transaction also writes.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Ambiguous {
    /// It saw the write, unless it came first. A promise that is kept with this guess is kept.
    Guessed,
    /// A promise that is broken without the read is broken.
    Skipped,
    /// The nth such read saw the initial state if bit n is set, and otherwise the write.
    Chosen(u32),
}

pub(super) struct Reads {
    /// For each [`Ambiguous`] read, whether it began after the write had committed.
    pub(super) ambiguous: Vec<bool>,
    /// Whether another read returned a write.
    pub(super) shows_write: bool,
    /// Sorted by transaction.
    pub(super) observations: Vec<Observation>,
    /// Whether a transaction took effect: it was answered, or [`Unanswered`] says so.
    pub(super) committed: Vec<bool>,
    /// The elements of all lists, in the order in which they were read. Those of key `k` start at
    /// `chain_of[k]`.
    pub(super) chain: Vec<u32>,
    pub(super) chain_of: Vec<u32>,
    /// For each write, its place in its list from 1; 0 if nobody read it.
    pub(super) place: Vec<u32>,
    /// An answer that contradicts every promise.
    pub(super) impossible: Option<BadRead>,
    /// An answer that contradicts read committed.
    pub(super) uncommitted: Option<BadRead>,
    /// All answers of both kinds that were noticed.
    pub(super) wrong: Vec<BadRead>,
}

/// What the current transaction did with a key.
#[derive(Clone, Copy, Default)]
struct Own {
    /// The transaction, counted from 1.
    operation: u32,
    /// The number of its writes so far, and the last one.
    writes: u32,
    last: u32,
    /// The longest list that it read, and the action.
    read: u32,
    reader: u32,
}

struct Reader<'a, 'b> {
    index: &'b Index<'a>,
    reads: Reads,
    own: Vec<Own>,
    /// For each write, the last read that returned it, counted from 1.
    returned: Vec<u32>,
    /// The number of reads of sets so far, including the impossible ones.
    set_reads: u32,
    /// The possible reads of sets.
    sets: Vec<SetRead>,
    initial: Option<&'b Bytes>,
    unanswered: Unanswered,
    ambiguous: Ambiguous,
}

/// A read of a set, whose observations are at `from..to`.
struct SetRead {
    key: u32,
    from: usize,
    to: usize,
}

impl Reads {
    pub(super) fn new(
        index: &Index<'_>,
        initial: Option<&Bytes>,
        unanswered: Unanswered,
        ambiguous: Ambiguous,
    ) -> Result<Self, Unusable> {
        let operations = &index.history.operations;
        let answered = |output: &Outcome<_>| matches!(output, Outcome::Ok(_));
        let mut reader = Reader {
            index,
            reads: Self {
                ambiguous: Vec::new(),
                shows_write: false,
                observations: Vec::new(),
                committed: operations.iter().map(|one| answered(&one.output)).collect(),
                chain: Vec::new(),
                chain_of: Vec::with_capacity(index.keys.len() + 1),
                place: vec![0; index.writes.len()],
                impossible: None,
                uncommitted: None,
                wrong: Vec::new(),
            },
            own: vec![Own::default(); index.keys.len()],
            returned: vec![0; index.writes.len()],
            set_reads: 0,
            sets: Vec::new(),
            initial,
            unanswered,
            ambiguous,
        };
        for (number, key) in index.keys.iter().enumerate() {
            reader.reads.chain_of.push(reader.reads.chain.len() as u32);
            reader.order(number as u32, key)?;
        }
        reader.reads.chain_of.push(reader.reads.chain.len() as u32);
        reader.all()?;
        reader.misses();
        Ok(reader.reads)
    }
}

impl Reader<'_, '_> {
    /// Takes the order of a list from the longest read.
    fn order(&mut self, number: u32, key: &Key<'_>) -> Result<(), Unusable> {
        match key.kind {
            Kind::List | Kind::Unwritten => {}
            Kind::Register if !key.longest.is_empty() => {
                return Err(Unusable::MixedKey {
                    key: key.name.clone(),
                    operation: key.longest_read.operation as usize,
                });
            }
            Kind::Register | Kind::Set | Kind::Counter => return Ok(()),
        }
        let at = key.longest_read;
        for (place, value) in key.longest.iter().enumerate() {
            let Some(write) = self.index.find(number, value)? else {
                self.impossible(at, Misread::Unwritten);
                continue;
            };
            if self.reads.place[write as usize] != 0 {
                self.impossible(at, Misread::Duplicate);
                continue;
            }
            self.reads.place[write as usize] = place as u32 + 1;
            self.reads.chain.push(write);
            self.saw(at, write);
            self.follow_previous(at, write);
        }
        Ok(())
    }

    /// Checks that the previous append of the same transaction already has a place in the list.
    /// Every other valid read is a prefix of the longest one, so it needs no such check.
    fn follow_previous(&mut self, at: At, write: u32) {
        let previous = self.index.writes[write as usize].previous;
        // The read of a failed write is reported as such.
        if previous == NONE || self.index.has_failed(write) {
            return;
        }
        if self.reads.place[previous as usize] == 0 {
            let missing = &self.index.writes[previous as usize];
            let misread = Misread::Disordered {
                operation: missing.operation as usize,
                action: missing.action as usize,
            };
            self.uncommitted(at, misread);
        }
    }

    fn all(&mut self) -> Result<(), Unusable> {
        let index = self.index;
        let mut keys = index.key_of.iter();
        let mut write = 0;
        for (operation, transaction) in index.history.operations.iter().enumerate() {
            let accesses = index.packed.accesses(operation, transaction);
            let operation = operation as u32;
            let is_answered = matches!(transaction.output, Outcome::Ok(_));
            for (action, (_, access)) in accesses.enumerate() {
                let key = keys.next().copied().unwrap_or(NONE);
                let at = At {
                    operation,
                    action: action as u32,
                };
                let own = &mut self.own[key as usize];
                if own.operation != operation + 1 {
                    *own = Own {
                        operation: operation + 1,
                        ..Own::default()
                    };
                }
                if let Access::Write(_) | Access::Append(_) = access {
                    own.writes += 1;
                    own.last = write;
                    let place = self.reads.place[write as usize];
                    if place != 0 && place <= own.read && is_answered {
                        let reader = own.reader;
                        self.impossible(
                            At {
                                operation,
                                action: reader,
                            },
                            Misread::SeesOwnLater,
                        );
                    }
                    write += 1;
                } else {
                    self.read(at, key, access)?;
                }
            }
        }
        Ok(())
    }

    fn read(&mut self, at: At, key: u32, access: Access<'_>) -> Result<(), Unusable> {
        let named = &self.index.keys[key as usize];
        match (named.kind, access) {
            (_, Access::Untold | Access::Write(_) | Access::Append(_)) => Ok(()),
            (Kind::Register, Access::Value(value)) => self.register(at, key, value),
            (Kind::Register, Access::List(_)) => self.register(at, key, None),
            (Kind::List | Kind::Unwritten, Access::Value(_)) => self.list(at, key, &[]),
            (Kind::List | Kind::Unwritten, Access::List(list)) => self.list(at, key, list),
            (Kind::Set | Kind::Counter, Access::Value(None)) => self.set(at, key, &[]),
            (Kind::Set, Access::List(list)) => self.set(at, key, list),
            (Kind::Counter, Access::Value(Some(sum))) => match powers_of_two(sum) {
                Some(added) => self.set(at, key, &added),
                None => {
                    self.impossible(at, Misread::Unwritten);
                    Ok(())
                }
            },
            (Kind::Set, Access::Value(Some(_))) | (Kind::Counter, Access::List(_)) => {
                Err(Unusable::MixedKey {
                    key: named.name.clone(),
                    operation: at.operation as usize,
                })
            }
        }
    }

    fn register(&mut self, at: At, key: u32, value: Option<&Bytes>) -> Result<(), Unusable> {
        let own = self.own[key as usize];
        if own.writes > 0 {
            if value != Some(self.index.writes[own.last as usize].value) {
                self.impossible(at, Misread::MissesOwn);
            }
            return Ok(());
        }
        let write = match value {
            // No action deletes a value.
            None if self.initial.is_some() => {
                self.impossible(at, Misread::Unwritten);
                return Ok(());
            }
            None => NONE,
            Some(value) => match self.index.find(key, value)? {
                Some(write) if self.initial == Some(value) => {
                    self.see_initial_or(at, key, write);
                    return Ok(());
                }
                Some(write) => write,
                None if self.initial == Some(value) => NONE,
                None => {
                    self.impossible(at, Misread::Unwritten);
                    return Ok(());
                }
            },
        };
        self.see(at, key, write);
        Ok(())
    }

    /// Records a read of the initial value, which `write` also has.
    fn see_initial_or(&mut self, at: At, key: u32, write: u32) {
        let other = self.index.writes[write as usize].operation;
        if other == at.operation || self.index.has_failed(write) {
            return self.see(at, key, NONE);
        }
        let [reader, writer] =
            [at.operation, other].map(|at| &self.index.history.operations[at as usize]);
        let is_first =
            reader.ret < writer.call || reader.process == writer.process && at.operation < other;
        let nth = self.reads.ambiguous.len() as u32;
        let shows_write = self.reads.shows_write;
        let is_after = matches!(writer.output, Outcome::Ok(_)) && writer.ret < reader.call;
        self.reads.ambiguous.push(is_after);
        let is_initial = match self.ambiguous {
            Ambiguous::Guessed => is_first,
            Ambiguous::Skipped => return,
            Ambiguous::Chosen(bits) => bits.unbounded_shr(nth) & 1 == 1,
        };
        self.see(at, key, if is_initial { NONE } else { write });
        self.reads.shows_write = shows_write;
    }

    fn list(&mut self, at: At, key: u32, list: &[Bytes]) -> Result<(), Unusable> {
        let longest = self.index.keys[key as usize].longest;
        let is_longest = list.as_ptr() == longest.as_ptr();
        if !is_longest && longest.get(..list.len()) != Some(list) {
            return self.disordered(at, key, list);
        }
        let from = self.reads.chain_of[key as usize] as usize;
        let chain = self.reads.chain.get(from..from + list.len());
        // The chain is shorter if the longest read is impossible.
        let Some(chain) = chain.filter(|_| self.reads.impossible.is_none()) else {
            return Ok(());
        };
        let own = &mut self.own[key as usize];
        if list.len() as u32 > own.read {
            own.read = list.len() as u32;
            own.reader = at.action;
        }
        let Some(before) = self.before_own(at, key, chain) else {
            self.impossible(at, Misread::MissesOwn);
            return Ok(());
        };
        let write = before.last().copied().unwrap_or(NONE);
        self.see(at, key, write);
        Ok(())
    }

    /// Returns a list without the earlier appends of its reader; `None` unless these come last, in
    /// their order.
    fn before_own<'c>(&self, at: At, key: u32, list: &'c [u32]) -> Option<&'c [u32]> {
        let own = self.own[key as usize].writes as usize;
        let (before, last) = list.split_at(list.len().checked_sub(own)?);
        let mut next = 0;
        for write in last {
            let write = &self.index.writes[*write as usize];
            if write.operation != at.operation || write.action < next || write.action >= at.action {
                return None;
            }
            next = write.action + 1;
        }
        Some(before)
    }

    /// Finds out why a list is not a prefix of the longest one.
    fn disordered(&mut self, at: At, key: u32, list: &[Bytes]) -> Result<(), Unusable> {
        let mut writes = Vec::with_capacity(list.len());
        for value in list {
            match self.index.find(key, value)? {
                Some(write) => writes.push(write),
                None => {
                    self.impossible(at, Misread::Unwritten);
                    return Ok(());
                }
            }
        }
        let mut sorted = writes.clone();
        sorted.sort_unstable();
        if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
            self.impossible(at, Misread::Duplicate);
            return Ok(());
        }
        let Some(before) = self.before_own(at, key, &writes) else {
            self.impossible(at, Misread::MissesOwn);
            return Ok(());
        };
        let is_own = |write: &u32| self.index.writes[*write as usize].operation == at.operation;
        if before.iter().any(is_own) {
            self.impossible(at, Misread::SeesOwnLater);
            return Ok(());
        }
        let At { operation, action } = self.index.keys[key as usize].longest_read;
        let misread = Misread::Disordered {
            operation: operation as usize,
            action: action as usize,
        };
        self.uncommitted(at, misread);
        Ok(())
    }

    fn set(&mut self, at: At, key: u32, set: &[Bytes]) -> Result<(), Unusable> {
        let from = self.reads.observations.len();
        self.set_reads += 1;
        let read = self.set_reads;
        let mut own = 0;
        for value in set {
            let Some(write) = self.index.find(key, value)? else {
                self.impossible(at, Misread::Unwritten);
                return Ok(());
            };
            if core::mem::replace(&mut self.returned[write as usize], read) == read {
                self.impossible(at, Misread::Duplicate);
                return Ok(());
            }
            let writer = &self.index.writes[write as usize];
            if writer.operation != at.operation {
                self.see(at, key, write);
            } else if writer.action < at.action {
                own += 1;
            } else {
                self.impossible(at, Misread::SeesOwnLater);
                return Ok(());
            }
        }
        if own < self.own[key as usize].writes {
            self.impossible(at, Misread::MissesOwn);
            return Ok(());
        }
        // A final entry without a write identifies the read, even if the set is empty.
        self.reads.observations.push(Observation {
            operation: at.operation,
            action: at.action,
            key,
            write: NONE,
            misses: true,
        });
        let to = self.reads.observations.len();
        self.sets.push(SetRead { key, from, to });
        Ok(())
    }

    /// Records that a read returned `write`, or the initial state if that is `NONE`.
    fn see(&mut self, at: At, key: u32, write: u32) {
        if let Some(found) = self.index.writes.get(write as usize) {
            self.saw(at, write);
            let writer = found.operation as usize;
            if writer == at.operation as usize {
                return self.impossible(at, Misread::SeesOwnLater);
            }
            let is_set = self.index.keys[found.key as usize].kind.is_set();
            if !found.is_last && !is_set {
                self.uncommitted(at, Misread::Intermediate { writer });
            }
        }
        self.reads.observations.push(Observation {
            operation: at.operation,
            action: at.action,
            key,
            write,
            misses: false,
        });
    }

    /// Notes that a transaction took effect, unless it was rolled back.
    fn saw(&mut self, at: At, write: u32) {
        let writer = self.index.writes[write as usize].operation as usize;
        self.reads.shows_write = true;
        if self.index.has_failed(write) {
            self.uncommitted(at, Misread::Aborted { writer });
        } else if self.unanswered == Unanswered::CommittedIfRead {
            self.reads.committed[writer] = true;
        }
    }

    /// Adds the writes that the reads of sets missed.
    fn misses(&mut self) {
        if self.sets.is_empty() {
            return;
        }
        let mut of_key = vec![Vec::new(); self.index.keys.len()];
        for (number, write) in self.index.writes.iter().enumerate() {
            if self.reads.committed[write.operation as usize] {
                of_key[write.key as usize].push(number as u32);
            }
        }
        self.returned.fill(0);
        for (read, &SetRead { key, from, to }) in self.sets.iter().enumerate() {
            let read = read as u32 + 1;
            let Some((&reader, seen)) = self.reads.observations[from..to].split_last() else {
                continue;
            };
            for observation in seen {
                self.returned[observation.write as usize] = read;
            }
            for &write in &of_key[key as usize] {
                let is_own = self.index.writes[write as usize].operation == reader.operation;
                if !is_own && self.returned[write as usize] != read {
                    self.reads
                        .observations
                        .push(Observation { write, ..reader });
                }
            }
        }
        self.reads
            .observations
            .retain(|observation| !observation.misses || observation.write != NONE);
        self.reads
            .observations
            .sort_by_key(|observation| (observation.operation, observation.action));
    }

    fn impossible(&mut self, At { operation, action }: At, misread: Misread) {
        let wrong = BadRead {
            operation,
            action,
            misread,
        };
        self.reads.impossible.get_or_insert(wrong);
        self.reads.wrong.push(wrong);
    }

    fn uncommitted(&mut self, At { operation, action }: At, misread: Misread) {
        let wrong = BadRead {
            operation,
            action,
            misread,
        };
        self.reads.uncommitted.get_or_insert(wrong);
        self.reads.wrong.push(wrong);
    }
}
