//! A driver with a slow disk and a slow network: the leader crashes and restarts, and a fourth
//! member joins.
//!
//! Run it with `cargo run -p quorate-raft-core --example driver`. Time, disks and messages are
//! simulated, so it ends at once. In production each member is a process, and [`Member::step`] is
//! the body of its loop.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_raft_core::{
    ChangeError, Config, Entry, Event, HardState, Message, Payload, Persist, Raft, Recovered, Role,
};
use quorate_transport::{Transmit, Write};

/// The data that survives a crash. Without snapshots, the log always starts at index 1.
#[derive(Default)]
struct Disk {
    hard_state: HardState,
    log: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, what: Persist) {
        assert!(what.snapshot.is_none(), "no member compacts its log");
        self.hard_state = what.hard_state.unwrap_or(self.hard_state);
        if let Some(first) = what.entries.first() {
            self.log.truncate(first.position.index.prev().0 as usize);
            self.log.extend(what.entries);
        }
    }

    fn recover(&self) -> Recovered {
        Recovered::from_log(self.hard_state, None, self.log.clone())
    }
}

struct Member {
    raft: Raft,
    disk: Disk,
    /// Writes that are not durable yet, and when each will be. A crash loses them.
    writing: VecDeque<(Instant, Write<Persist>)>,
    /// The state of the application. It is not saved, so after a restart the core passes all
    /// committed entries again.
    applied: Vec<String>,
}

impl Member {
    fn start(config: Config, disk: Disk, now: Instant) -> Result<Self, Box<dyn Error>> {
        let seed = config.id.0 ^ now.as_nanos(); // Different for each member and each restart.
        Ok(Self {
            raft: Raft::new(config, disk.recover(), seed, now)?,
            disk,
            writing: VecDeque::new(),
            applied: Vec::new(),
        })
    }

    /// Does everything that is due, and returns the messages to send.
    fn step(&mut self, now: Instant) -> Vec<Transmit<Message>> {
        if self.raft.poll_timeout().is_some_and(|due| due <= now) {
            self.raft.handle_timeout(now);
        }
        while self.writing.front().is_some_and(|(done, _)| *done <= now)
            && let Some((_, write)) = self.writing.pop_front()
        {
            self.disk.write(write.what);
            self.raft.handle_written(write.receipt, now);
        }
        while let Some(event) = self.raft.poll_event() {
            match event {
                Event::Committed { entries } => {
                    for entry in &entries {
                        if let Payload::Command(command) = entry.payload {
                            let command = String::from_utf8_lossy(command);
                            self.applied.push(command.into_owned());
                        }
                    }
                }
                // The core keeps only the newest entries in memory.
                Event::Load { from, to, .. } => {
                    let wanted = &self.disk.log[from.prev().0 as usize..to.0 as usize];
                    let entries = wanted.iter().cloned().collect();
                    self.raft.provide_entries(from, entries, now);
                }
                // This program needs no reads, lost proposals or role changes.
                _ => {}
            }
        }
        while let Some(write) = self.raft.poll_write() {
            let done = now + Duration::from_millis(2);
            self.writing.push_back((done, write));
        }
        std::iter::from_fn(|| self.raft.poll_transmit()).collect()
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

    for millis in 0..10_000 {
        let now = Instant::from_millis(millis);
        let leads = |member: &&mut Member| member.raft.role() == Role::Leader;
        let leader = members.values_mut().find(leads).map(|it| &mut it.raft);
        match (millis, leader) {
            (2_000, Some(leader)) => drop(leader.propose("first".into(), now)?),
            (3_000, Some(leader)) => {
                let id = leader.config().id;
                println!("{now}: {id} leads, and crashes");
                crashed = members.remove(&id).map(|member| (id, member.disk));
            }
            (5_000, Some(leader)) => {
                println!("{now}: {} leads", leader.config().id);
                leader.propose("second".into(), now)?;
            }
            (6_000, _) => {
                let (id, disk) = crashed.take().ok_or("nobody led")?;
                members.insert(id, Member::start(Config::new(id, founders), disk, now)?);
            }
            (7_000, _) => {
                let member = Member::start(Config::joining(fourth), Disk::default(), now)?;
                members.insert(fourth, member);
            }
            (7_001.., Some(leader)) if !leader.membership().is_voter(fourth) => {
                promote(leader, fourth, now)?;
            }
            _ => {}
        }

        for (from, member) in &mut members {
            for transmit in member.step(now) {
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
        println!("{id}: {:?}, {}", member.applied, member.raft.membership());
        assert_eq!(member.applied, ["first", "second"]);
        assert!(member.raft.membership().is_voter(fourth));
    }
    Ok(())
}
