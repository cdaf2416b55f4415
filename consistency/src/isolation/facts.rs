//! What is known of a history: versions of keys, who wrote them, and who read them.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::ids::{NONE, Pair};
use super::index::{Index, Kind};
use super::packed::Packed;
use super::reads::Reads;
use super::{Because, Edge};
use crate::linearizability::{Table, hash_of};
use crate::{Outcome, Transactions};

/// The versions of each object, and the transactions that wrote and read them.
///
/// An object is a register, a list, or one element of a set. Its versions have consecutive numbers.
/// The first one is its initial state. The order of the next ones is known, and the last ones, from
/// [`Object::open`] on, may have any order.
pub(super) struct Facts<'a> {
    pub(super) history: &'a Transactions,
    packed: &'a Packed,
    /// For each transaction, whether it is treated as committed. Its length is that of the history.
    pub(super) committed: Vec<bool>,
    /// The reads, sorted by transaction. Those of transaction `t` start at `reads_of[t]`.
    pub(super) reads: Vec<Read>,
    pub(super) reads_of: Vec<u32>,
    /// The versions that each transaction wrote, likewise.
    pub(super) writes: Vec<u32>,
    pub(super) writes_of: Vec<u32>,
    pub(super) versions: Vec<Version>,
    /// The objects, and a sentinel that marks the end of the last one's versions.
    pub(super) objects: Vec<Object>,
    /// The reads of each version, likewise.
    pub(super) readers: Vec<u32>,
    pub(super) readers_of: Vec<u32>,
    /// For each transaction, the last answered one before it of the same process.
    pub(super) previous: Vec<u32>,
}

#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) operation: u32,
    pub(super) action: u32,
    pub(super) version: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Version {
    /// `NONE` for the initial state.
    pub(super) writer: u32,
    /// The last action of the writer that wrote the object.
    pub(super) action: u32,
    pub(super) object: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Object {
    /// The version that is the initial state.
    pub(super) first: u32,
    /// The first version whose place in the order is unknown.
    pub(super) open: u32,
}

impl<'a> Facts<'a> {
    /// Returns two edges that contradict each other if the writes of two transactions to a list are
    /// mixed.
    pub(super) fn new(index: &Index<'a>, reads: Reads) -> Result<Self, [Edge; 2]> {
        let operations = &index.history.operations;
        let mut facts = Self {
            history: index.history,
            packed: index.packed,
            committed: reads.committed,
            reads: Vec::with_capacity(reads.observations.len()),
            reads_of: Vec::new(),
            writes: Vec::new(),
            writes_of: Vec::new(),
            versions: Vec::with_capacity(index.writes.len() + index.keys.len()),
            objects: Vec::new(),
            readers: Vec::new(),
            readers_of: Vec::new(),
            previous: vec![NONE; operations.len()],
        };
        // The version of each write, the last one of each transaction, and the first one of each
        // key.
        let mut version_of = vec![NONE; index.writes.len()];
        let mut last_of = vec![NONE; operations.len()];
        let mut initial_of = vec![NONE; index.keys.len()];
        let unseen = unseen(index, &facts.committed, &reads.place);
        for (key, named) in index.keys.iter().enumerate() {
            let [from, to] = [reads.chain_of[key], reads.chain_of[key + 1]];
            let chain = &reads.chain[from as usize..to as usize];
            let unseen = unseen.of(key);
            let initial = facts.versions.len() as u32;
            initial_of[key] = initial;
            match named.kind {
                Kind::Set | Kind::Counter => {
                    for &write in unseen {
                        facts.object();
                        version_of[write as usize] = facts.version(index, write);
                        facts.close();
                    }
                }
                Kind::Register | Kind::List | Kind::Unwritten => {
                    facts.object();
                    for &write in chain {
                        if !facts.committed[index.writes[write as usize].operation as usize] {
                            continue;
                        }
                        version_of[write as usize] =
                            facts.next(index, write, initial, &mut last_of)?;
                    }
                    facts.close();
                    // A transaction of which the longest read saw a part can have written the rest
                    // at once.
                    let known = facts.versions.len();
                    for &write in unseen {
                        let last = last_of[index.writes[write as usize].operation as usize];
                        version_of[write as usize] = if last as usize + 1 == known && last > initial
                        {
                            last
                        } else {
                            facts.next(index, write, initial, &mut last_of)?
                        };
                    }
                }
            }
        }
        let end = facts.versions.len() as u32;
        facts.objects.push(Object {
            first: end,
            open: end,
        });
        facts.number_writes(operations.len());
        for observation in &reads.observations {
            let version = match index.writes.get(observation.write as usize) {
                // A set that misses a write saw its initial state, which is the version before.
                Some(_) if observation.misses => {
                    version_of[observation.write as usize].wrapping_sub(1)
                }
                Some(_) => version_of[observation.write as usize],
                None => initial_of[observation.key as usize],
            };
            if (version as usize) < facts.versions.len() {
                facts.reads.push(Read {
                    operation: observation.operation,
                    action: observation.action,
                    version,
                });
            }
        }
        facts.number_reads(operations.len());
        facts.sessions();
        Ok(facts)
    }

    /// Begins an object with its initial state.
    fn object(&mut self) {
        let first = self.versions.len() as u32;
        self.versions.push(Version {
            writer: NONE,
            action: NONE,
            object: self.objects.len() as u32,
        });
        self.objects.push(Object {
            first,
            open: first + 1,
        });
    }

    /// Ends the versions with a known order.
    fn close(&mut self) {
        let end = self.versions.len() as u32;
        if let Some(object) = self.objects.last_mut() {
            object.open = end;
        }
    }

    fn version(&mut self, index: &Index<'_>, write: u32) -> u32 {
        let write = &index.writes[write as usize];
        self.versions.push(Version {
            writer: write.operation,
            action: write.action,
            object: self.objects.len() as u32 - 1,
        });
        self.versions.len() as u32 - 1
    }

    /// Adds the next write of a register or a list. Neighbours of one transaction are one version.
    fn next(
        &mut self,
        index: &Index<'_>,
        write: u32,
        initial: u32,
        last_of: &mut [u32],
    ) -> Result<u32, [Edge; 2]> {
        let written = &index.writes[write as usize];
        let last = &mut last_of[written.operation as usize];
        if *last == NONE || *last <= initial {
            *last = self.version(index, write);
            return Ok(*last);
        }
        if *last as usize + 1 == self.versions.len() {
            self.versions[*last as usize].action = written.action;
            return Ok(*last);
        }
        // Another transaction has written in between.
        let one = self.versions[*last as usize];
        let other = self.versions[*last as usize + 1];
        let edge = |from: (u32, u32), to: (u32, u32)| Edge {
            from: from.0 as usize,
            to: to.0 as usize,
            because: Because::Overwritten(from.1 as usize, to.1 as usize),
        };
        Err([
            edge((one.writer, one.action), (other.writer, other.action)),
            edge((other.writer, other.action), (one.writer, written.action)),
        ])
    }

    fn number_writes(&mut self, operations: usize) {
        let writers = self.versions.iter().enumerate();
        let writers = writers.filter(|(_, version)| version.writer != NONE);
        let writers = writers.map(|(number, version)| (version.writer, number as u32));
        (self.writes_of, self.writes) = grouped(operations, writers);
    }

    fn number_reads(&mut self, operations: usize) {
        self.reads_of = vec![0; operations + 1];
        for read in &self.reads {
            self.reads_of[read.operation as usize + 1] += 1;
        }
        for at in 0..operations {
            self.reads_of[at + 1] += self.reads_of[at];
        }
        let reads = self.reads.iter().enumerate();
        let reads = reads.map(|(number, read)| (read.version, number as u32));
        (self.readers_of, self.readers) = grouped(self.versions.len(), reads);
    }

    fn sessions(&mut self) {
        let mut processes = Table::new();
        // For each process, its number and its last answered transaction.
        let mut last: Vec<(u64, u32)> = Vec::new();
        for (number, operation) in self.history.operations.iter().enumerate() {
            if !self.committed[number] {
                continue;
            }
            let hash = hash_of(&operation.process);
            let found = processes.find(hash, |at| last[at as usize].0 == operation.process);
            let process = found.unwrap_or_else(|| {
                last.push((operation.process, NONE));
                processes.insert(hash)
            });
            let last = &mut last[process as usize].1;
            self.previous[number] = *last;
            // Nothing comes after an unknown transaction: it may take effect later than the next
            // one.
            if matches!(operation.output, Outcome::Ok(_)) {
                *last = number as u32;
            }
        }
    }

    /// About how many edges the graph of the history has.
    pub(super) fn edges(&self) -> u64 {
        2 * (self.committed.len() + self.reads.len() + self.versions.len()) as u64
    }

    /// Whether a transaction read a version whose place in the order is unknown.
    pub(super) fn has_registers(&self) -> bool {
        self.reads.iter().any(|read| {
            let object = self.versions[read.version as usize].object;
            read.version >= self.objects[object as usize].open
        })
    }

    /// Whether a version is before another one of its object in every order: it is the initial
    /// state, a list shows it, or the writer of the later version had read it. The last reason only
    /// counts `with_reads`.
    pub(super) fn is_known(&self, Pair { first, later }: Pair, with_reads: bool) -> bool {
        let reads = self.reads(self.versions[later].writer);
        first.0 < self.objects[self.versions[first].object as usize].open
            || with_reads && reads.iter().any(|read| read.version == first.0)
    }

    pub(super) fn reads(&self, operation: u32) -> &[Read] {
        let [from, to] = [0, 1].map(|next| self.reads_of[operation as usize + next] as usize);
        &self.reads[from..to]
    }

    pub(super) fn writes(&self, operation: u32) -> &[u32] {
        let [from, to] = [0, 1].map(|next| self.writes_of[operation as usize + next] as usize);
        &self.writes[from..to]
    }

    pub(super) fn readers(&self, version: u32) -> impl Iterator<Item = &Read> + Clone {
        let [from, to] = [0, 1].map(|next| self.readers_of[version as usize + next] as usize);
        let readers = &self.readers[from..to];
        readers.iter().map(|&read| &self.reads[read as usize])
    }

    /// Returns the versions of an object.
    pub(super) fn span(&self, object: u32) -> core::ops::Range<u32> {
        self.objects[object as usize].first..self.objects[object as usize + 1].first
    }

    /// Returns the key of a version that a transaction wrote.
    pub(super) fn key(&self, version: Version) -> Bytes {
        let writer = version.writer as usize;
        let mut accesses = self
            .packed
            .accesses(writer, &self.history.operations[writer]);
        let access = accesses.nth(version.action as usize);
        access.map(|(key, _)| key.clone()).unwrap_or_default()
    }

    pub(super) fn call(&self, operation: u32) -> u64 {
        self.history.operations[operation as usize].call
    }

    /// When a transaction returned; `u64::MAX` if it failed or its outcome is unknown.
    pub(super) fn ret(&self, operation: u32) -> u64 {
        let operation = &self.history.operations[operation as usize];
        match operation.output {
            Outcome::Ok(_) => operation.ret,
            Outcome::Failed | Outcome::Unknown => u64::MAX,
        }
    }
}

/// Numbers in groups. Those of group `g` start at `starts[g]`.
struct Groups {
    starts: Vec<u32>,
    numbers: Vec<u32>,
}

impl Groups {
    fn of(&self, group: usize) -> &[u32] {
        &self.numbers[self.starts[group] as usize..self.starts[group + 1] as usize]
    }
}

/// The last writes of each key that nobody read. Of sets, all writes.
fn unseen(index: &Index<'_>, committed: &[bool], place: &[u32]) -> Groups {
    let writes = index.writes.iter().enumerate().filter(|(number, write)| {
        let is_set = index.keys[write.key as usize].kind.is_set();
        committed[write.operation as usize] && (is_set || write.is_last && place[*number] == 0)
    });
    let writes = writes.map(|(number, write)| (write.key, number as u32));
    let (starts, numbers) = grouped(index.keys.len(), writes);
    Groups { starts, numbers }
}

/// Sorts numbers by their group, and keeps the order within a group.
fn grouped(
    groups: usize,
    members: impl Iterator<Item = (u32, u32)> + Clone,
) -> (Vec<u32>, Vec<u32>) {
    let mut starts = vec![0; groups + 1];
    for (group, _) in members.clone() {
        starts[group as usize + 1] += 1;
    }
    for group in 0..groups {
        starts[group + 1] += starts[group];
    }
    let mut next = starts.clone();
    let mut numbers = vec![0; starts[groups] as usize];
    for (group, member) in members {
        let next = &mut next[group as usize];
        numbers[*next as usize] = member;
        *next += 1;
    }
    (starts, numbers)
}

/// Whether the history says when its transactions were called and returned. Some file formats do
/// not.
pub(super) fn has_times(history: &Transactions) -> bool {
    let mut operations = history.operations.iter();
    operations.any(|operation| operation.call != 0 || operation.ret != u64::MAX)
}
