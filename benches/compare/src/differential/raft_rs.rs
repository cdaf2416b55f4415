//! A member that runs raft-rs, with its own storage in memory.

use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry as RaftEntry, EntryType, Message, MessageType,
};
use raft::storage::MemStorage;
use raft::{Config, GetEntriesContext, RawNode, SnapshotStatus, StateRole, Storage};

use super::cluster::{Core, ELECTION_TIMEOUT_TICKS, Entry, MEMBERSHIP_CHANGE, View};
use super::schedule::MEMBERS;

pub(super) struct RaftRs {
    id: u64,
    node: RawNode<MemStorage>,
    storage: MemStorage,
    /// The application's state is durable, too.
    applied_through: u64,
    applied: Vec<(u64, Entry)>,
}

fn start(id: u64, storage: &MemStorage, applied: u64) -> RawNode<MemStorage> {
    let election_tick = ELECTION_TIMEOUT_TICKS as usize;
    let config = Config {
        id,
        applied,
        election_tick,
        heartbeat_tick: 1,
        // No election timeout expires by itself; the schedule decides which do.
        min_election_tick: usize::MAX - 1,
        max_election_tick: usize::MAX,
        pre_vote: true,
        check_quorum: true,
        ..Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    RawNode::new(&config, storage.clone(), &logger).expect("a valid configuration")
}

fn entry(entry: &RaftEntry) -> Entry {
    let command = match entry.get_entry_type() {
        EntryType::EntryNormal => String::from_utf8_lossy(&entry.data).into_owned(),
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => MEMBERSHIP_CHANGE.to_owned(),
    };
    (entry.term, command)
}

/// Reads a membership change from the context of its entry: 1 to add or 0 to remove, and the id.
/// This avoids a decoder for protocol buffers.
fn membership_change(context: &[u8]) -> ConfChange {
    let mut change = ConfChange::default();
    if let [is_added, id] = *context {
        change.node_id = u64::from(id);
        change.set_change_type(if is_added == 1 {
            ConfChangeType::AddNode
        } else {
            ConfChangeType::RemoveNode
        });
    }
    change
}

impl RaftRs {
    fn propose_membership_change(&mut self, context: [u8; 2]) {
        let change = membership_change(&context);
        let taken = self.node.propose_conf_change(context.to_vec(), change);
        taken.expect("an idle leader accepts a change");
    }

    fn apply(&mut self, entries: Vec<RaftEntry>) {
        for committed in entries {
            self.applied_through = committed.index;
            self.applied.push((committed.index, entry(&committed)));
            if committed.get_entry_type() == EntryType::EntryConfChange {
                let change = membership_change(&committed.context);
                let members = self.node.apply_conf_change(&change);
                let members = members.expect("a committed change is valid");
                self.storage.wl().set_conf_state(members);
            }
        }
    }
}

impl Core for RaftRs {
    type Message = Message;

    fn new(id: u64) -> Self {
        let voters = (1..=MEMBERS).collect::<Vec<_>>();
        let storage = MemStorage::new_with_conf_state(ConfState::from((voters, vec![])));
        Self {
            id,
            node: start(id, &storage, 0),
            storage,
            applied_through: 0,
            applied: Vec::new(),
        }
    }

    fn tick(&mut self) {
        self.node.tick();
    }

    fn campaign(&mut self) {
        self.node.campaign().expect("a voter can campaign");
    }

    fn propose(&mut self, command: &str) {
        let taken = self.node.propose(Vec::new(), command.into());
        taken.expect("a leader accepts a command");
    }

    fn add_member(&mut self, id: u64) {
        self.propose_membership_change([1, id as u8]);
    }

    fn remove_member(&mut self, id: u64) {
        self.propose_membership_change([0, id as u8]);
    }

    fn receive(&mut self, _: u64, message: Message) {
        // raft-rs returns an error for responses of removed members.
        let _ = self.node.step(message);
    }

    fn process(&mut self) -> Vec<(u64, Message)> {
        let mut sent = Vec::new();
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            sent.extend(ready.take_messages());
            if !ready.snapshot().is_empty() {
                let snapshot = ready.snapshot().clone();
                self.applied_through = snapshot.get_metadata().index;
                let taken = self.storage.wl().apply_snapshot(snapshot);
                taken.expect("the snapshot is newer than the log");
            }
            self.apply(ready.take_committed_entries());
            let written = self.storage.wl().append(ready.entries());
            written.expect("entries without gaps");
            if let Some(state) = ready.hs() {
                self.storage.wl().set_hardstate(state.clone());
            }
            sent.extend(ready.take_persisted_messages());
            let mut light = self.node.advance(ready);
            if let Some(commit) = light.commit_index() {
                self.storage.wl().mut_hard_state().commit = commit;
            }
            sent.extend(light.take_messages());
            self.apply(light.take_committed_entries());
            self.node.advance_apply();
        }
        sent.into_iter()
            .map(|message| (message.to, message))
            .collect()
    }

    fn lost(&mut self, to: u64, message: &Message) {
        // Without this report, raft-rs never sends to the member again.
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.node.report_snapshot(to, SnapshotStatus::Failure);
        }
    }

    fn send_unwritten(&mut self, command: &str) -> Vec<(u64, Message)> {
        self.propose(command);
        let sent = self.node.ready().take_messages();
        sent.into_iter()
            .map(|message| (message.to, message))
            .collect()
    }

    fn restart_from_disk(&mut self) {
        self.node = start(self.id, &self.storage, self.applied_through);
    }

    fn compact(&mut self) {
        let first = self.applied_through;
        let compacted = self.storage.wl().compact(first);
        compacted.expect("applied entries are in the log");
    }

    fn view(&self) -> View {
        let raft = &self.node.raft;
        let log = &raft.raft_log;
        let uncommitted = log.entries(log.committed + 1, None, GetEntriesContext::empty(false));
        let members = self.storage.initial_state();
        let mut voters = members.map_or(Vec::new(), |state| state.conf_state.voters);
        voters.sort_unstable();
        let leader = if raft.state == StateRole::Leader {
            self.id
        } else {
            raft.leader_id
        };
        View {
            leader: (leader != 0).then_some(leader),
            term: raft.term,
            commit: log.committed,
            uncommitted: uncommitted.unwrap_or_default().iter().map(entry).collect(),
            voters,
        }
    }

    fn take_applied(&mut self) -> Vec<(u64, Entry)> {
        std::mem::take(&mut self.applied)
    }
}
