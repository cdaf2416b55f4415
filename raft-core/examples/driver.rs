//! A driver with a slow disk, a slow network and snapshots: the leader crashes and restarts, and a
//! fourth member joins.
//!
//! Run it with `cargo run -p quorate-raft-core --example driver`. Time, disks and messages are
//! simulated, so it ends at once. In production each member is a process, and [`Member::step`] is
//! the body of its loop.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::ops::RangeBounds;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_raft_core::{
    ChangeError, Config, DiskRecord, Entry, Event, Index, Message, Payload, Persist, Raft,
    Recovered, Role, Save, Snapshot, Transmit, Write, wire,
};
use quorate_transport::WireError;

/// A member takes a snapshot when it has applied this many entries since the last one.
const SNAPSHOT_EVERY: u64 = 2;

/// The data that survives a crash, as a key-value store would keep it.
#[derive(Default)]
struct Disk {
    /// Identifies this disk and its cluster, so that the members notice a lost disk. Leave it out
    /// of backups.
    record: Option<Bytes>,
    hard_state: Option<Bytes>,
    snapshot: Option<Bytes>,
    /// The entries after the snapshot.
    log: BTreeMap<Index, Bytes>,
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    encode(&mut out);
    out.freeze()
}

impl Disk {
    /// In a real store, this is one transaction.
    fn save(&mut self, what: Save) {
        match what {
            Save::Log(change) => self.change_log(change),
            Save::Record(record) => self.record = Some(encoded(|out| record.encode(out))),
            Save::Snapshot(snapshot) => self.save_snapshot(&snapshot),
        }
    }

    fn change_log(&mut self, what: Persist) {
        if let Some(hard_state) = what.hard_state {
            self.hard_state = Some(encoded(|out| wire::encode_hard_state(hard_state, out)));
        }
        if let Some(snapshot) = &what.snapshot {
            // The leader's snapshot replaces the whole log.
            self.log.clear();
            self.save_snapshot(snapshot);
        }
        for entry in what.entries {
            let index = entry.position.index;
            let entries = [entry].into_iter().collect();
            self.log.split_off(&index);
            self.log
                .insert(index, encoded(|out| wire::encode_entries(&entries, out)));
        }
    }

    /// The snapshot must be durable before its entries are deleted.
    fn save_snapshot(&mut self, snapshot: &Snapshot) {
        self.snapshot = Some(encoded(|out| wire::encode_snapshot(snapshot, out)));
        self.log = self.log.split_off(&snapshot.position.index.next());
    }

    fn snapshot(&self) -> Result<Option<Snapshot>, WireError> {
        self.snapshot
            .clone()
            .as_mut()
            .map(wire::decode_snapshot)
            .transpose()
    }

    fn entries(&self, range: impl RangeBounds<Index>) -> Result<Vec<Entry>, WireError> {
        let mut entries = Vec::new();
        for (_, bytes) in self.log.range(range) {
            entries.extend(wire::decode_entries(&mut bytes.clone())?);
        }
        Ok(entries)
    }

    fn record(&self) -> Result<Option<DiskRecord>, WireError> {
        self.record
            .clone()
            .as_mut()
            .map(DiskRecord::decode)
            .transpose()
    }

    fn recover(&self) -> Result<Recovered, WireError> {
        let hard_state = self
            .hard_state
            .clone()
            .as_mut()
            .map(wire::decode_hard_state);
        let hard_state = hard_state.transpose()?.unwrap_or_default();
        let snapshot = self.snapshot()?;
        Ok(Recovered::from_log(
            hard_state,
            snapshot.as_ref(),
            self.entries(..)?,
        ))
    }
}

/// The state of the application: all commands, one after another.
#[derive(Default)]
struct State {
    text: Vec<u8>,
    /// The last entry that `text` includes.
    applied: Index,
    /// The last entry of the newest snapshot.
    saved: Index,
}

impl From<Snapshot> for State {
    fn from(snapshot: Snapshot) -> Self {
        Self {
            text: snapshot.data.into(),
            applied: snapshot.position.index,
            saved: snapshot.position.index,
        }
    }
}

struct Member {
    raft: Raft,
    disk: Disk,
    /// Writes that are not durable yet, and when each will be. A crash loses them.
    writing: VecDeque<(Instant, Write<Save>)>,
    /// After a restart, the core passes the committed entries after the snapshot again.
    state: State,
}

impl Member {
    fn start(config: Config, disk: Disk, now: Instant) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            raft: Raft::start(config, disk.recover()?, disk.record()?, now)?,
            state: disk.snapshot()?.map(State::from).unwrap_or_default(),
            disk,
            writing: VecDeque::new(),
        })
    }

    /// Does everything that is due, and returns the messages to send.
    fn step(&mut self, now: Instant) -> Result<Vec<Transmit<Message>>, Box<dyn Error>> {
        if self.raft.poll_timeout().is_some_and(|due| due <= now) {
            self.raft.handle_timeout(now);
        }
        while self.writing.front().is_some_and(|(done, _)| *done <= now)
            && let Some((_, write)) = self.writing.pop_front()
        {
            self.disk.save(write.what);
            self.raft.handle_written(write.receipt, now);
        }
        while let Some(event) = self.raft.poll_event() {
            match event {
                Event::Committed { entries } => {
                    for entry in &entries {
                        if let Payload::Command(command) = entry.payload {
                            self.state.text.extend_from_slice(command);
                        }
                        self.state.applied = entry.position.index;
                    }
                }
                // The core keeps only the newest entries in memory.
                Event::Load { from, to, .. } => {
                    let mut entries = self.disk.entries(from..=to)?;
                    if !self.disk.log.contains_key(&from) {
                        entries.clear();
                    }
                    self.raft
                        .provide_entries(from, entries.into_iter().collect(), now);
                }
                // A follower needs entries that the log no longer has.
                Event::SnapshotWanted { to } => {
                    self.raft.provide_snapshot(to, self.disk.snapshot()?, now);
                }
                Event::Restore { snapshot } => {
                    println!("{now}: {} restores a snapshot", self.raft.config().id);
                    self.state = snapshot.into();
                }
                Event::Rejected(why) => return Err(why.into()),
                Event::LogsDiverged { .. } | Event::LogRegressed { .. } => {
                    return Err(format!("check the disks: {event:?}").into());
                }
                // This program needs no reads, lost proposals or role changes.
                _ => {}
            }
        }
        self.take_snapshot(now);
        while let Some(write) = self.raft.poll_write() {
            let done = now + Duration::from_millis(2);
            self.writing.push_back((done, write));
        }
        Ok(std::iter::from_fn(|| self.raft.poll_transmit()).collect())
    }

    /// The snapshot comes back from `poll_write`, in order with the other writes.
    fn take_snapshot(&mut self, now: Instant) {
        let state = &mut self.state;
        let is_due = state.applied.0 >= state.saved.0 + SNAPSHOT_EVERY;
        if is_due
            && self
                .raft
                .save_snapshot(state.applied, state.text.clone().into(), now)
        {
            state.saved = state.applied;
        }
    }
}

/// Adds a learner, which receives the log. On a later call, makes it a voter.
fn promote(raft: &mut Raft, id: NodeId, now: Instant) -> Result<(), ChangeError> {
    let change = if raft.membership().is_learner(id) {
        raft.change().voter(id)
    } else {
        raft.change().learner(id)
    };
    match raft.change_membership(&change, now) {
        // Retry later: another change is pending, or the learner does not have the log yet.
        Err(ChangeError::Pending { .. } | ChangeError::NotCaughtUp { .. }) => Ok(()),
        answer => answer.map(drop),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let founders = [1, 2, 3].map(NodeId);
    let fourth = NodeId(4);
    let mut members = BTreeMap::new();
    for id in founders {
        let config = Config::new(id, founders);
        members.insert(id, Member::start(config, Disk::default(), Instant::ORIGIN)?);
    }
    let mut network: Vec<(Instant, NodeId, Transmit<Message>)> = Vec::new();
    let mut random = SplitMix64::new(1);
    let mut crashed = None;

    // The steps are far apart, because an election can take several attempts.
    for millis in 0..30_000 {
        let now = Instant::from_millis(millis);
        let leads = |member: &&mut Member| member.raft.role() == Role::Leader;
        let leader = members.values_mut().find(leads).map(|it| &mut it.raft);
        match (millis, leader) {
            (10_000, Some(leader)) => drop(leader.propose("first ".into(), now)?),
            (10_500, Some(leader)) => drop(leader.propose("second ".into(), now)?),
            (11_000, Some(leader)) => {
                let id = leader.config().id;
                println!("{now}: {id} leads, and crashes");
                crashed = members.remove(&id).map(|member| (id, member.disk));
            }
            (21_000, Some(leader)) => {
                println!("{now}: {} leads", leader.config().id);
                leader.propose("third".into(), now)?;
            }
            (22_000, _) => {
                let (id, disk) = crashed.take().ok_or("nobody led")?;
                members.insert(id, Member::start(Config::new(id, founders), disk, now)?);
            }
            (23_000, _) => {
                let member = Member::start(Config::joining(fourth), Disk::default(), now)?;
                members.insert(fourth, member);
            }
            (23_001.., Some(leader)) if !leader.membership().is_voter(fourth) => {
                promote(leader, fourth, now)?;
            }
            _ => {}
        }

        for (from, member) in &mut members {
            for transmit in member.step(now)? {
                let arrives = now + Duration::from_millis(1 + random.below(10));
                network.push((arrives, *from, transmit));
            }
        }
        for (_, from, transmit) in network.extract_if(.., |(arrives, ..)| *arrives <= now) {
            // Messages to a stopped member are lost.
            if let Some(member) = members.get_mut(&transmit.to) {
                member.raft.handle_message(from, transmit.message, now);
            }
        }
    }

    for (id, member) in &members {
        let text = String::from_utf8_lossy(&member.state.text);
        println!("{id}: {text:?}, {}", member.raft.membership());
        assert_eq!(text, "first second third");
        assert!(!member.disk.log.contains_key(&Index(1)));
        assert!(member.raft.membership().is_voter(fourth));
    }
    Ok(())
}

#[test]
fn all_members_get_the_state_although_the_log_is_compacted() {
    main().unwrap();
}
