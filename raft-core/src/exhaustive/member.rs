//! One member: the real machine, its disk, and a driver that obeys at once.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::{Receipt, Transmit, Write};

use super::{Bounds, Plant};
use crate::forward::Forwarded;
use crate::marks::Marks;
use crate::reads::{Reads, RestingReads};
use crate::stopped::Hints;
use crate::{
    Cause, Config, Entry, Event, HardState, Index, Message, Payload, Position, Raft, ReadTicket,
    Recovered, Role, Save, Snapshot, Term,
};

/// The time on every clock, except that of a leader after a beat.
const NOON: Instant = Instant::from_millis(1_000_000);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1_000);

/// An event at one member.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Input<'a> {
    Deliver(NodeId, &'a Message),
    /// An election timeout ends without a leader, or without answers of a quorum.
    Timeout,
    /// The next round of heartbeats is due.
    Beat,
    Propose,
    Read,
    /// The disk completes the oldest write.
    Written,
    /// The member crashes after this many more completed writes, and restarts.
    Crash(usize),
    /// The application takes a snapshot, and the log is compacted.
    Compact,
    /// The transport says that the leader has stopped.
    Hint,
}

/// The visible outcome of an event.
#[derive(Clone, Debug, Default)]
pub(super) struct Noticed {
    pub(super) sent: Vec<Transmit<Message>>,
    /// The last entry that the application knows to be committed.
    pub(super) told: Index,
    /// The read that began.
    pub(super) asked: Option<ReadTicket>,
    /// Answered reads, with their index unless they failed.
    pub(super) answered: Vec<(ReadTicket, Option<Index>)>,
}

impl Noticed {
    /// Whether the event only sent messages.
    pub(super) fn is_nothing(&self) -> bool {
        self.told == Index::ZERO && self.asked.is_none() && self.answered.is_empty()
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Member {
    pub(super) raft: Raft,
    pub(super) disk: Disk,
    /// Writes that the disk has not completed.
    pub(super) writing: VecDeque<Write<Save>>,
}

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    snapshot: Option<Snapshot>,
    entries: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, save: Save) -> Result<(), String> {
        let write = match save {
            Save::Log(write) => write,
            Save::Snapshot(snapshot) => return self.compact(*snapshot),
            Save::Record(_) => return Err("this search has no records".into()),
        };
        if let Some(new) = write.hard_state {
            let old = core::mem::replace(&mut self.hard_state, new);
            let is_kept = old.vote.is_none() || old.vote == new.vote;
            if new.term < old.term || (new.term == old.term && !is_kept) {
                return Err(format!("one vote: {old:?} became {new:?}"));
            }
        }
        if let Some(snapshot) = write.snapshot {
            self.entries.clear();
            self.snapshot = Some(snapshot);
        }
        if let Some(first) = write.entries.first() {
            let from = first.position.index;
            self.entries.retain(|entry| entry.position.index < from);
        }
        for entry in write.entries {
            if entry.position.index != self.last().index.next() {
                return Err(format!("{entry:?} was written after {}", self.last()));
            }
            self.entries.push(entry);
        }
        Ok(())
    }

    fn compact(&mut self, snapshot: Snapshot) -> Result<(), String> {
        let position = snapshot.position;
        if self.term_at(position.index) != Some(position.term) {
            return Err(format!(
                "a snapshot at {position} was saved outside the log"
            ));
        }
        self.entries
            .retain(|entry| entry.position.index > position.index);
        self.snapshot = Some(snapshot);
        Ok(())
    }

    pub(super) fn start(&self) -> Position {
        let snapshot = self.snapshot.as_ref();
        snapshot.map_or(Position::ZERO, |snapshot| snapshot.position)
    }

    fn last(&self) -> Position {
        let last = self.entries.last();
        last.map_or_else(|| self.start(), |entry| entry.position)
    }

    /// The term of an entry, if it is in the log.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        let mut positions = self.entries.iter().map(|entry| entry.position);
        let found = positions.find(|position| position.index == index);
        found.map(|position| position.term)
    }

    fn recover(&self) -> Recovered {
        let mut runs: Vec<Position> = Vec::new();
        for entry in &self.entries {
            if runs.last().is_none_or(|run| run.term < entry.position.term) {
                runs.push(entry.position);
            }
        }
        let snapshot = self.snapshot.iter();
        Recovered {
            hard_state: self.hard_state,
            start: self.start(),
            applied: self.start().index,
            runs,
            memberships: snapshot
                .map(|snapshot| (snapshot.position.index, snapshot.membership.clone()))
                .collect(),
            last: self.last().index,
            tail: self.entries.clone().into(),
        }
    }
}

impl Member {
    pub(super) fn new(id: NodeId, bounds: &Bounds) -> Self {
        Self::start(id, bounds, Disk::default())
    }

    fn start(id: NodeId, bounds: &Bounds, disk: Disk) -> Self {
        let config = Config {
            leases: false,
            election_timeout: ELECTION_TIMEOUT,
            heartbeat_interval: Duration::from_secs(1),
            snapshot_chunk_bytes: 3,
            ..Config::new(id, (1..=bounds.members).map(NodeId))
        };
        let mut recovered = disk.recover();
        if bounds.plant == Plant::ForgetsVote {
            recovered.hard_state.vote = None;
        }
        let raft = Raft::new(
            config,
            recovered,
            crate::Identity::trusting_any_disk(),
            1,
            NOON,
        )
        .expect("its own disk");
        let mut member = Self {
            raft,
            disk,
            writing: VecDeque::new(),
        };
        member.forget_what_changes_nothing();
        member
    }

    /// Applies an event.
    pub(super) fn after(
        &self,
        input: Input<'_>,
        bounds: &Bounds,
    ) -> Result<(Self, Noticed), String> {
        let mut next = self.clone();
        let mut noticed = Noticed::default();
        let raft = &mut next.raft;
        let now = raft.now;
        match input {
            Input::Deliver(from, message) => raft.handle_message(from, message.clone(), now),
            Input::Timeout => raft.handle_timeout(now + ELECTION_TIMEOUT * 3),
            Input::Beat => raft.handle_timeout(raft.heartbeat_at),
            Input::Propose => {
                let Position { term, index } = raft.log.last();
                let index = index.next().0 as u8;
                debug_assert!(term == raft.term(), "a leader's log ends in its term");
                let command = Bytes::from(vec![term.0 as u8, index]);
                raft.propose(command, now).map_err(|why| why.to_string())?;
            }
            Input::Read => noticed.asked = raft.read(now).ok(),
            Input::Written => {
                if let Some(write) = next.writing.pop_front() {
                    next.disk.write(write.what)?;
                    raft.handle_written(write.receipt, now);
                }
            }
            Input::Crash(written) => {
                let mut disk = next.disk;
                for write in next.writing.into_iter().take(written) {
                    disk.write(write.what)?;
                }
                return Ok((Self::start(raft.config.id, bounds, disk), noticed));
            }
            Input::Compact => {
                raft.save_snapshot(raft.applied(), Bytes::from_static(b"state"), now);
            }
            Input::Hint => {
                if let Some(leader) = raft.leader() {
                    raft.handle_stopped(leader, now);
                }
            }
        }
        next.drive(bounds, &mut noticed)?;
        next.forget_what_changes_nothing();
        Ok((next, noticed))
    }

    /// Polls the machine until it has nothing to do.
    fn drive(&mut self, bounds: &Bounds, noticed: &mut Noticed) -> Result<(), String> {
        loop {
            let mut is_quiet = true;
            while let Some(write) = self.raft.poll_write() {
                is_quiet = false;
                if bounds.plant == Plant::AcknowledgesEarly {
                    self.raft.handle_written(write.receipt, self.raft.now);
                }
                self.writing.push_back(write);
            }
            while bounds.waiting_writes == 0
                && let Some(write) = self.writing.pop_front()
            {
                self.disk.write(write.what)?;
                self.raft.handle_written(write.receipt, self.raft.now);
            }
            while let Some(transmit) = self.raft.poll_transmit() {
                is_quiet = false;
                // The answer would only shorten a wait, and here no follower waits.
                if !matches!(transmit.message, Message::LeaseSetting(_)) {
                    noticed.sent.push(transmit);
                }
            }
            while let Some(event) = self.raft.poll_event() {
                is_quiet = false;
                self.take(event, noticed)?;
            }
            if is_quiet {
                return Ok(());
            }
        }
    }

    fn take(&mut self, event: Event, noticed: &mut Noticed) -> Result<(), String> {
        let now = self.raft.now;
        match event {
            Event::Committed { entries } => {
                for entry in &entries {
                    let Position { term, index } = entry.position;
                    let is_right = match entry.payload {
                        Payload::Command(command) => **command == [term.0 as u8, index.0 as u8],
                        _ => entry.payload.is_empty(),
                    };
                    if !is_right {
                        return Err(format!("{entry:?} was applied and belongs elsewhere"));
                    }
                    noticed.told = noticed.told.max(index);
                }
            }
            Event::Restore { snapshot } => {
                if *snapshot.data != *b"state" {
                    return Err(format!("{snapshot:?} was restored"));
                }
                noticed.told = noticed.told.max(snapshot.position.index);
            }
            Event::Load { from, to, .. } => {
                let range = from..=to;
                let entries = self.disk.entries.iter();
                let entries = entries.filter(|entry| range.contains(&entry.position.index));
                let entries = entries.cloned().collect();
                self.raft.provide_entries(from, entries, now);
            }
            Event::SnapshotWanted { to } => {
                let snapshot = self.disk.snapshot.clone();
                self.raft.provide_snapshot(to, snapshot, now);
            }
            Event::ReadReady { ticket, index } => noticed.answered.push((ticket, Some(index))),
            Event::ReadLost { ticket, .. } => noticed.answered.push((ticket, None)),
            _ => {}
        }
        Ok(())
    }

    /// Resets everything that has no effect on the future, so that members with the same future are
    /// equal.
    ///
    /// Enough time passes between two events at a follower that it may vote again. This loses
    /// nothing: a vote that is refused to protect a leader is like a lost request. `explore`
    /// removes marks from messages, so the member knows none.
    fn forget_what_changes_nothing(&mut self) {
        let raft = &mut self.raft;
        raft.random = SplitMix64::new(1);
        raft.cause = Cause::Started;
        raft.marks = Marks::default();
        raft.forwarded = Forwarded::default();
        raft.early_hint = None;
        raft.hints = Hints {
            turns_until: raft.hints.turns_until.map(|_| Instant::MAX),
            ..Hints::settled(false)
        };
        // Receipts count the writes since the last restart.
        let durable = raft.gate.renumber();
        let renumbered = |receipt: &mut Receipt| receipt.0 = receipt.0.saturating_sub(durable.0);
        renumbered(&mut raft.hard_state_gate);
        if let Some((receipt, _)) = &mut raft.restoring {
            renumbered(receipt);
        }
        for write in &mut self.writing {
            renumbered(&mut write.receipt);
        }
        if raft.role == Role::Leader {
            return;
        }
        raft.now = NOON;
        raft.leader_heard = None;
        raft.no_vote_until = NOON;
        raft.election_at = NOON + ELECTION_TIMEOUT;
        raft.heartbeat_at = NOON;
        raft.disk_watch = crate::stall::DiskWatch::default();
        raft.quorum_check_at = NOON;
        raft.load_again_at = NOON;
        // The next leadership resets these.
        raft.term_start = Index::ZERO;
        if raft.reads.is_idle() {
            let rest = RestingReads {
                confirmed_sent_at: None,
                leases_ended: false,
                ..raft.reads.rest()
            };
            raft.reads = Reads::resume(&raft.config, rest);
        }
    }
}
