//! What all members of a group have applied and answered, and the checks of it.
//!
//! The log gives all commands one order. So the history is linearizable if each answer agrees with
//! that order, and no operation sees less than one that ended before it began.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_node::{Applied, Index, Membership, NodeStatus};
use quorate_raft_sim::real::{Computer, lock};

use super::settings::Settings;

pub(super) type SharedBook = Arc<Mutex<Book>>;

#[derive(Default)]
pub(super) struct Book {
    /// The member whose snapshots the script has damaged.
    pub(super) damaged: Option<NodeId>,
    /// The command at each index, and the hash of the state after it.
    applied: BTreeMap<Index, (u64, u64)>,
    places: BTreeMap<u64, Index>,
    /// Commands whose callers were told that they never run.
    refused: BTreeSet<u64>,
    /// When a command was first known to be acknowledged. The indexes grow.
    acknowledged: Vec<(Instant, Index)>,
    /// The newest command that a linearizable operation has seen.
    pub(super) seen: Index,
    last_number: u64,
    /// The directories of open states, with the computer and its incarnation.
    pub(super) open_states: BTreeSet<(NodeId, u64, PathBuf)>,
    pub(super) members: BTreeMap<NodeId, Member>,
    /// The newest membership that is known to be committed.
    pub(super) membership_index: Index,
    /// The next id for a new member, after those of `returning`.
    pub(super) next_id: u64,
    /// Hosts that have removed their member, and can get another.
    pub(super) returning: Vec<NodeId>,
    /// Hosts that have ever removed a member with entries.
    pub(super) deleted: BTreeSet<NodeId>,
    /// After the faults, the leader proposes until this is 0.
    pub(super) writes_wanted: u64,
    pub(super) forwarding: Option<Forwarding>,
    /// The leader that acknowledged the last of these, and its members.
    pub(super) last_leader: Option<(NodeId, Membership)>,
}

/// After the faults, a follower forwards commands until enough are acknowledged.
#[derive(Debug)]
pub(super) struct Forwarding {
    pub(super) follower: NodeId,
    pub(super) wanted: u64,
    /// Commands without a known result. A snapshot in place of an entry can cause one.
    pub(super) unknown: u64,
}

/// What the operators know of a member.
#[derive(Default)]
pub(super) struct Member {
    pub(super) is_founder: bool,
    /// Whether it was started to join as a witness.
    pub(super) is_witness: bool,
    /// The number of changes that should add it as a witness.
    pub(super) adds: u64,
    /// The newest committed membership that is known to have it.
    pub(super) listed_at: Option<Index>,
    /// Whether its host has had a member of this group before.
    pub(super) has_returned: bool,
    /// The entry that added it was lost, so it was called removed. It must be replaced.
    pub(super) is_refused: bool,
    pub(super) may_be_removed: bool,
    pub(super) is_removed: bool,
    pub(super) has_entries: bool,
    /// Its host has begun to delete it.
    pub(super) is_being_deleted: bool,
    /// Its futures that have not ended.
    pub(super) waiting: BTreeMap<u64, &'static str>,
    /// Its status in this incarnation, once the faults have ended.
    pub(super) status: Option<NodeStatus>,
}

impl Book {
    pub(super) fn founded_by(nodes: u64) -> SharedBook {
        let founder = |id| {
            let member = Member {
                is_founder: true,
                listed_at: Some(Index::ZERO),
                ..Member::default()
            };
            (NodeId(id), member)
        };
        Arc::new(Mutex::new(Self {
            members: (1..=nodes).map(founder).collect(),
            next_id: nodes + 1,
            ..Self::default()
        }))
    }

    /// A number for a command or a future.
    pub(super) const fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn apply(&mut self, index: Index, command: u64, hash: u64) -> Result<(), String> {
        let first = *self.applied.entry(index).or_insert((command, hash));
        let place = *self.places.entry(command).or_insert(index);
        if first != (command, hash) {
            Err(format!(
                "states differ: command {command} at {index} has another result than on an \
                 earlier member"
            ))
        } else if place != index {
            Err(format!(
                "applied twice: command {command} is at {place} and at {index}"
            ))
        } else if self.refused.contains(&command) {
            Err(format!(
                "refused but applied: command {command} is at {index}"
            ))
        } else {
            Ok(())
        }
    }

    /// `seen` is that of the book when the proposal began.
    pub(super) fn acknowledge(
        &mut self,
        command: u64,
        answer: &Applied<u64>,
        seen: Index,
        now: Instant,
    ) -> Result<(), String> {
        let index = answer.position.index;
        if self.applied.get(&index) != Some(&(command, answer.response)) {
            return Err(format!(
                "wrong answer: command {command} was acknowledged at {index}, where it did not run"
            ));
        }
        if index <= seen {
            return Err(format!(
                "not linearizable: command {command} ran at {index}, but began after {seen} was \
                 seen"
            ));
        }
        self.seen = self.seen.max(index);
        if self
            .acknowledged
            .last()
            .is_none_or(|(_, newest)| *newest < index)
        {
            self.acknowledged.push((now, index));
        }
        Ok(())
    }

    pub(super) fn refuse(&mut self, command: u64) -> Result<(), String> {
        self.refused.insert(command);
        self.places.get(&command).map_or(Ok(()), |index| {
            Err(format!(
                "refused but applied: command {command} is at {index}"
            ))
        })
    }

    /// Returns the newest command in a state that has applied everything up to `applied`.
    pub(super) fn read(&self, applied: Index, hash: u64) -> Result<Index, String> {
        let newest = self.applied.range(..=applied).next_back();
        let (index, expected) =
            newest.map_or((Index::ZERO, 0), |(index, (_, hash))| (*index, *hash));
        if hash == expected {
            Ok(index)
        } else {
            Err(format!(
                "wrong read: it does not show the state at {applied}"
            ))
        }
    }

    /// The newest command that was acknowledged longer than `age` before `now`.
    pub(super) fn acknowledged_before(&self, now: Instant, age: Duration) -> Index {
        let mut older = self
            .acknowledged
            .iter()
            .rev()
            .filter(|(at, _)| now.since(*at) > age);
        older.next().map_or(Index::ZERO, |(_, index)| *index)
    }
}

/// The place of one group on one computer, in one incarnation.
#[derive(Clone)]
pub(super) struct Seat {
    pub(super) computer: Computer,
    pub(super) book: SharedBook,
    pub(super) settings: Arc<Settings>,
    /// It has the folders `snapshots` and `states`.
    pub(super) directory: PathBuf,
}

impl Seat {
    pub(super) fn book(&self) -> MutexGuard<'_, Book> {
        lock(&self.book)
    }

    /// Looks at the operators' record of this member. `None` if they have none.
    pub(super) fn member<R>(&self, look: impl FnOnce(&mut Member) -> R) -> Option<R> {
        self.book().members.get_mut(&self.computer.id()).map(look)
    }

    pub(super) fn check(&self, check: impl FnOnce(&mut Book) -> Result<(), String>) {
        if let Err(what) = check(&mut self.book()) {
            let id = self.computer.id();
            let directory = self.directory.display();
            self.computer.fail(format!("{what} ({id}, {directory})"));
        }
    }
}
