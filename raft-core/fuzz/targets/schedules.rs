//! Runs three members. The input chooses each event: deliveries in any order, losses, copies,
//! timeouts, crashes that lose unwritten data, and proposals. Each term must have at most one
//! leader, and all members must apply the same entries.

use std::collections::BTreeMap;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Config, Entry, Event, HardState, Identity, Message, Raft, Recovered, Role, Save, Term,
};
use quorate_raft_core_fuzz::Input;
use quorate_transport::Write;

/// The limit of messages in transit. Beyond it, the oldest is lost.
const MOST_MESSAGES: usize = 64;

#[derive(Default)]
struct Disk {
    hard_state: HardState,
    entries: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, save: Save) {
        let Save::Log(write) = save else {
            panic!("{save:?} was not asked for");
        };
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        if let Some(first) = write.entries.first() {
            self.entries.truncate(first.position.index.0 as usize - 1);
        }
        self.entries.extend(write.entries);
    }

    fn recover(&self) -> Recovered {
        Recovered::from_log(self.hard_state, None, self.entries.clone())
    }
}

struct Node {
    raft: Raft,
    disk: Disk,
    writing: Vec<Write<Save>>,
}

#[derive(Default)]
struct World {
    network: Vec<(NodeId, NodeId, Message)>,
    leaders: BTreeMap<Term, NodeId>,
    applied: Vec<Entry>,
}

impl World {
    /// Handles the messages and events of a member.
    fn drive(&mut self, id: NodeId, node: &mut Node) {
        let raft = &mut node.raft;
        while let Some(write) = raft.poll_write() {
            node.writing.push(write);
        }
        while let Some(transmit) = raft.poll_transmit() {
            if self.network.len() == MOST_MESSAGES {
                self.network.remove(0);
            }
            self.network.push((id, transmit.to, transmit.message));
        }
        while let Some(event) = raft.poll_event() {
            if let Event::Committed { entries } = event {
                for entry in entries {
                    match self.applied.get(entry.position.index.0 as usize - 1) {
                        Some(known) => assert_eq!(*known, entry, "{id} applies another entry"),
                        None => self.applied.push(entry),
                    }
                }
            }
        }
        if raft.role() == Role::Leader {
            let leader = *self.leaders.entry(raft.term()).or_insert(id);
            assert_eq!(leader, id, "two led in {}", raft.term());
        }
    }
}

fn start(id: NodeId, disk: Disk, seed: u64, now: Instant) -> Node {
    let config = Config::new(id, [1, 2, 3].map(NodeId));
    Node {
        raft: Raft::new(
            config,
            disk.recover(),
            Identity::trusting_any_disk(),
            seed,
            now,
        )
        .expect("its own disk"),
        disk,
        writing: Vec::new(),
    }
}

pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut world = World::default();
    let mut now = Instant::from_millis(1);
    let mut nodes = [1, 2, 3].map(|id| start(NodeId(id), Disk::default(), id, now));
    let mut step = 3;
    while !input.is_empty() {
        step += 1;
        let what = input.byte();
        let which = input.byte();
        let at = usize::from(which % 3);
        let id = NodeId(at as u64 + 1);
        let node = &mut nodes[at];
        match what % 16 {
            0..=8 if !world.network.is_empty() => {
                let place = usize::from(which) % world.network.len();
                let (from, to, message) = match what % 16 {
                    // Deliver the message, lose it, or deliver a copy.
                    0 => world.network[place].clone(),
                    _ => world.network.remove(place),
                };
                if what % 16 != 1 {
                    let to_node = &mut nodes[to.0 as usize - 1];
                    to_node.raft.handle_message(from, message, now);
                    world.drive(to, to_node);
                }
                continue;
            }
            0..=11 => {
                let written = 1 + usize::from(which / 3) % 4;
                let count = written.min(node.writing.len());
                for write in node.writing.drain(..count) {
                    node.disk.write(write.what);
                    node.raft.handle_written(write.receipt, now);
                }
            }
            12 | 13 => {
                if let Some(due) = node.raft.poll_timeout() {
                    now = now.max(due);
                    node.raft.handle_timeout(now);
                }
            }
            14 => drop(node.raft.propose(vec![which].into(), now)),
            _ => {
                // Some of the pending writes are on the disk.
                let mut disk = std::mem::take(&mut node.disk);
                let written = usize::from(which / 3) % (node.writing.len() + 1);
                for write in node.writing.drain(..written) {
                    disk.write(write.what);
                }
                *node = start(id, disk, step, now);
            }
        }
        world.drive(id, node);
    }
}
