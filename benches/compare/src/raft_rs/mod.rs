//! A cluster of raft-rs 0.7 in one thread, whose network and disks take no time. It uses
//! `RawNode` with asynchronous `Ready`s, and a log without a lock.

mod groups;
mod storage;

use std::sync::LazyLock;

use quorate_benches::{COMPACT_EVERY, Due, Replicated, decoded};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Config, RawNode, ReadOnlyOption, StateRole};
use slog::Logger;

pub(crate) use groups::RaftRsGroups;
use storage::VecStorage;

/// The position of the leader among the members.
const LEADER: usize = 0;

static LOGGER: LazyLock<Logger> = LazyLock::new(|| Logger::root(slog::Discard, slog::o!()));

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Proposals {
    /// `propose` for every entry, with appends merged (`batch_append`).
    OneByOne,
    /// One `MsgPropose` that carries the whole batch.
    WholeBatch,
}

pub(crate) struct RaftRsCluster {
    members: Vec<Member>,
    proposals: Proposals,
}

/// Options that make a leader safe to read from.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum LeaderChecks {
    /// The default of raft-rs.
    None,
    /// Pre-vote, check-quorum and reads on the leader's lease.
    QuorumAndLease,
}

struct Member {
    node: RawNode<VecStorage>,
    applied: u64,
    compacted: u64,
    checksum: u64,
    confirmed_reads: u64,
}

impl RaftRsCluster {
    pub(crate) fn new(members: u64, proposals: Proposals) -> Self {
        Self::with(members, proposals, LeaderChecks::None)
    }

    pub(crate) fn with(members: u64, proposals: Proposals, checks: LeaderChecks) -> Self {
        let ids: Vec<u64> = (1..=members).collect();
        let start = |&id: &u64| {
            let config = Config {
                id,
                max_size_per_msg: u64::MAX,
                max_inflight_msgs: 1024,
                batch_append: proposals == Proposals::OneByOne,
                pre_vote: checks != LeaderChecks::None,
                check_quorum: checks != LeaderChecks::None,
                read_only_option: match checks {
                    LeaderChecks::QuorumAndLease => ReadOnlyOption::LeaseBased,
                    LeaderChecks::None => ReadOnlyOption::Safe,
                },
                ..Config::default()
            };
            Member::new(&config, &ids)
        };
        let mut cluster = Self {
            members: ids.iter().map(start).collect(),
            proposals,
        };
        cluster.members[LEADER]
            .node
            .campaign()
            .expect("a voter can campaign");
        cluster.deliver_all();
        assert_eq!(cluster.members[LEADER].node.raft.state, StateRole::Leader);
        cluster
    }

    /// Does a linearizable read on the leader. An application can let several of its reads share
    /// one.
    pub(crate) fn read(&mut self) {
        let leader = &mut self.members[LEADER];
        let goal = leader.confirmed_reads + 1;
        leader.node.read_index(goal.to_le_bytes().to_vec());
        self.deliver_all();
        assert_eq!(self.members[LEADER].confirmed_reads, goal);
    }

    /// Returns the index for a read on the leader's lease. `read_index` makes the same two checks,
    /// but answers through a `Ready`.
    pub(crate) fn local_read(&mut self) -> u64 {
        let raft = &self.members[LEADER].node.raft;
        assert!(raft.state == StateRole::Leader && raft.commit_to_current_term());
        raft.raft_log.committed
    }

    fn deliver_all(&mut self) {
        deliver_from(&mut self.members, LEADER);
    }
}

/// Handles the work of the member `first`, and all work that follows from it. As in Quorate's
/// cluster, a message goes straight to its receiver.
fn deliver_from(members: &mut [Member], first: usize) {
    let mut due = Due::default();
    due.add(first);
    while !due.is_empty() {
        for at in std::mem::take(&mut due) {
            while members[at].node.has_ready() {
                for message in members[at].handle_ready() {
                    let to = message.to as usize - 1;
                    let taken = members[to].node.step(message);
                    taken.expect("the message is valid");
                    due.add(to);
                }
            }
        }
    }
}

impl Member {
    fn new(config: &Config, voters: &[u64]) -> Self {
        let storage = VecStorage::new(voters);
        let node = RawNode::new(config, storage, &LOGGER).expect("a valid configuration");
        Self {
            node,
            applied: 0,
            compacted: 0,
            checksum: 0,
            confirmed_reads: 0,
        }
    }

    /// See [`Proposals::WholeBatch`].
    fn propose_batch(&mut self, count: usize, template: &[u8]) {
        let entry = |data| Entry {
            data,
            ..Entry::default()
        };
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        message.entries = decoded(count, template)
            .map(entry)
            .collect::<Vec<_>>()
            .into();
        let taken = self.node.step(message);
        taken.expect("the leader accepts the commands");
    }

    /// Saves and applies one `Ready`, and returns its messages.
    fn handle_ready(&mut self) -> Vec<Message> {
        let mut ready = self.node.ready();
        self.confirmed_reads += ready.read_states().len() as u64;
        // A `Ready` has only one kind of messages: a leader's need not wait for the disk.
        let messages = if ready.messages().is_empty() {
            ready.take_persisted_messages()
        } else {
            ready.take_messages()
        };
        let committed = ready.take_committed_entries();
        let log = self.node.mut_store();
        log.append(ready.take_entries());
        if let Some(state) = ready.hs() {
            log.hard_state = state.clone();
        }
        // `advance` would also build a `LightReady`, which is usually empty.
        let number = ready.number();
        self.node.advance_append_async(ready);
        self.node.on_persist_ready(number);
        if !committed.is_empty() {
            self.apply(&committed);
        }
        messages
    }

    fn apply(&mut self, entries: &[Entry]) {
        for entry in entries {
            if let Some(&first) = entry.data.first() {
                self.applied += 1;
                self.checksum += u64::from(first);
            }
        }
        self.node.advance_apply();
        if self.applied >= self.compacted + COMPACT_EVERY {
            self.compacted = self.applied;
            let through = self.node.raft.raft_log.applied;
            self.node.mut_store().compact(through);
        }
    }
}

impl Replicated for RaftRsCluster {
    fn commit(&mut self, count: usize, template: &[u8]) {
        let goal = self.members[LEADER].applied + count as u64;
        let leader = &mut self.members[LEADER];
        match self.proposals {
            Proposals::OneByOne => {
                for _ in 0..count {
                    leader
                        .node
                        .propose(Vec::new(), template.to_vec())
                        .expect("the leader accepts the command");
                }
            }
            Proposals::WholeBatch => leader.propose_batch(count, template),
        }
        self.deliver_all();
        assert_eq!(self.applied(), goal, "every member has applied the batch");
    }

    fn applied(&self) -> u64 {
        self.members
            .iter()
            .map(|member| member.applied)
            .min()
            .unwrap_or_default()
    }

    fn checksum(&self) -> u64 {
        self.members.iter().map(|member| member.checksum).sum()
    }
}
