//! A member that runs Quorate's Raft core.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Config, Event, HardState, Index, Membership, MembershipChange, Message, Payload, Position,
    Raft, Recovered, Role, Save, Snapshot,
};

use super::cluster::{Core, ELECTION_TIMEOUT_TICKS, Entry, MEMBERSHIP_CHANGE, View};
use super::schedule::MEMBERS;

pub(super) struct Quorate {
    id: u64,
    raft: Raft,
    now: Instant,
    disk: Disk,
    applied: Vec<(u64, Entry)>,
}

#[derive(Default)]
struct Disk {
    hard_state: HardState,
    start: Position,
    members: Membership,
    entries: Vec<quorate_raft_core::Entry>,
    /// The application's state is durable, too.
    applied: Index,
}

impl Disk {
    fn write(&mut self, save: Save) {
        let Save::Log(persist) = save else {
            unreachable!("like its rival, this member saves only its log");
        };
        if let Some(snapshot) = persist.snapshot {
            self.start = snapshot.position;
            self.members = snapshot.membership;
            self.entries.clear();
        }
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        for entry in persist.entries {
            self.entries
                .retain(|held| held.position.index < entry.position.index);
            self.entries.push(entry);
        }
    }

    fn recover(&self) -> Recovered {
        let mut runs: Vec<Position> = Vec::new();
        for entry in &self.entries {
            if runs.last().is_none_or(|run| run.term < entry.position.term) {
                runs.push(entry.position);
            }
        }
        let changes = self
            .entries
            .iter()
            .filter_map(|entry| match &entry.payload {
                Payload::Membership(members) => Some((entry.position.index, members.clone())),
                _ => None,
            });
        let start =
            (self.start != Position::ZERO).then(|| (self.start.index, self.members.clone()));
        let last = self.entries.last().map(|entry| entry.position.index);
        let mut recovered = Recovered::default();
        recovered.hard_state = self.hard_state;
        recovered.start = self.start;
        recovered.applied = self.applied;
        recovered.runs = runs;
        recovered.memberships = start.into_iter().chain(changes).collect();
        recovered.last = last.unwrap_or(self.start.index);
        recovered.tail = self.entries.clone().into();
        recovered
    }
}

fn entry(position: Position, payload: &Payload) -> Entry {
    let command = match payload {
        Payload::Empty => String::new(),
        Payload::Command(command) => String::from_utf8_lossy(command).into_owned(),
        _ => MEMBERSHIP_CHANGE.to_owned(),
    };
    (position.term.0, command)
}

fn start(id: u64, disk: &Disk, now: Instant) -> Raft {
    let mut config = Config::new(NodeId(id), (1..=MEMBERS).map(NodeId));
    config.election_timeout = config.heartbeat_interval * ELECTION_TIMEOUT_TICKS as u32;
    let seed = now.as_nanos() ^ id;
    Raft::new(
        config,
        disk.recover(),
        quorate_raft_core::Identity::trusting_any_disk(),
        seed,
        now,
    )
    .expect("the disk has a valid state")
}

impl Quorate {
    fn change_membership(&mut self, change: &MembershipChange) {
        let taken = self.raft.change_membership(change, self.now);
        taken.expect("an idle leader accepts a change");
    }

    fn transmits(&mut self) -> Vec<(u64, Message)> {
        let sent = std::iter::from_fn(|| self.raft.poll_transmit());
        sent.map(|transmit| (transmit.to.0, transmit.message))
            .collect()
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Committed { entries } => {
                for committed in &entries {
                    self.disk.applied = committed.position.index;
                    let entry = entry(committed.position, committed.payload);
                    self.applied.push((committed.position.index.0, entry));
                }
            }
            Event::Restore { snapshot } => self.disk.applied = snapshot.position.index,
            Event::Load { from, to, .. } => {
                let entries = self.disk.entries.iter();
                let wanted = entries.filter(|entry| (from..=to).contains(&entry.position.index));
                let wanted = wanted.cloned().collect();
                self.raft.provide_entries(from, wanted, self.now);
            }
            Event::SnapshotWanted { to } => {
                let index = self.disk.applied;
                let position = self.raft.position_at(index);
                let members = self.raft.membership_at(index).cloned();
                let snapshot = position
                    .zip(members)
                    .map(|(position, membership)| Snapshot {
                        position,
                        membership,
                        data: Bytes::from_static(b"state"),
                    });
                self.raft.provide_snapshot(to, snapshot, self.now);
            }
            _ => {}
        }
    }
}

impl Core for Quorate {
    type Message = Message;

    fn new(id: u64) -> Self {
        let disk = Disk::default();
        let now = Instant::from_millis(1);
        Self {
            id,
            raft: start(id, &disk, now),
            now,
            disk,
            applied: Vec::new(),
        }
    }

    fn tick(&mut self) {
        self.now = self.now + self.raft.config().heartbeat_interval;
        let due = self.raft.poll_timeout();
        if self.raft.role() == Role::Leader && due.is_some_and(|due| due <= self.now) {
            self.raft.handle_timeout(self.now);
        }
    }

    fn campaign(&mut self) {
        // Returns an error if this member cannot lead.
        let _ = self.raft.campaign(self.now);
    }

    fn propose(&mut self, command: &str) {
        let command = Bytes::copy_from_slice(command.as_bytes());
        let taken = self.raft.propose(command, self.now);
        taken.expect("a leader accepts a command");
    }

    fn add_member(&mut self, id: u64) {
        let change = self.raft.change().even_if_behind();
        self.change_membership(&change.voter(NodeId(id)));
    }

    fn remove_member(&mut self, id: u64) {
        let change = self.raft.change().even_if_behind();
        self.change_membership(&change.remove(NodeId(id)));
    }

    fn receive(&mut self, from: u64, message: Message) {
        self.raft.handle_message(NodeId(from), message, self.now);
    }

    fn process(&mut self) -> Vec<(u64, Message)> {
        let mut sent = Vec::new();
        loop {
            let mut is_idle = true;
            while let Some(write) = self.raft.poll_write() {
                is_idle = false;
                self.disk.write(write.what);
                self.raft.handle_written(write.receipt, self.now);
            }
            while let Some(event) = self.raft.poll_event() {
                is_idle = false;
                self.handle(event);
            }
            let more = self.transmits();
            if is_idle && more.is_empty() {
                return sent;
            }
            sent.extend(more);
        }
    }

    fn lost(&mut self, _: u64, _: &Message) {}

    fn send_unwritten(&mut self, command: &str) -> Vec<(u64, Message)> {
        self.propose(command);
        self.transmits()
    }

    fn restart_from_disk(&mut self) {
        self.raft = start(self.id, &self.disk, self.now);
    }

    fn compact(&mut self) {
        let index = Index(self.disk.applied.0.saturating_sub(1));
        let position = self.raft.position_at(index);
        let members = self.raft.membership_at(index).cloned();
        if let Some((position, members)) = position.zip(members)
            && index > self.disk.start.index
        {
            self.disk.start = position;
            self.disk.members = members;
            self.disk
                .entries
                .retain(|entry| entry.position.index > index);
            self.raft.compact(index);
        }
    }

    fn view(&self) -> View {
        let status = self.raft.status();
        let uncommitted = self.disk.entries.iter();
        let uncommitted = uncommitted.filter(|entry| entry.position.index > status.commit);
        View {
            leader: status.leader.map(|leader| leader.0),
            term: status.term.0,
            commit: status.commit.0,
            uncommitted: uncommitted
                .map(|found| entry(found.position, &found.payload))
                .collect(),
            voters: status.membership.members().iter().map(|id| id.0).collect(),
        }
    }

    fn take_applied(&mut self) -> Vec<(u64, Entry)> {
        std::mem::take(&mut self.applied)
    }
}
