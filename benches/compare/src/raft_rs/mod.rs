//! A cluster of raft-rs 0.7 in one thread, whose network and disks take no time. This is its
//! fastest configuration: `RawNode` and a log without a lock.

mod groups;
mod storage;

use quorate_benches::{COMPACT_EVERY, Replicated, decoded};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Config, RawNode, ReadOnlyOption, StateRole};

pub(crate) use groups::RaftRsGroups;
use storage::VecStorage;

/// The position of the leader among the members.
const LEADER: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Proposals {
    /// `propose` for every entry, with appends merged (`batch_append`).
    OneByOne,
    /// One `MsgPropose` that carries the whole batch.
    WholeBatch,
}

pub(crate) struct RaftRsCluster {
    members: Vec<Member>,
    network: Vec<Message>,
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
    storage: VecStorage,
    applied: u64,
    compacted: u64,
    checksum: u64,
    confirmed_reads: u64,
    /// Whether there may be work since the last `drain`.
    dirty: bool,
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
            network: Vec::new(),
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

    fn deliver_all(&mut self) {
        self.members[LEADER].dirty = true;
        loop {
            for at in 0..self.members.len() {
                if self.members[at].dirty {
                    self.members[at].dirty = false;
                    self.members[at].drain(&mut self.network);
                }
            }
            if self.network.is_empty() {
                return;
            }
            for message in self.network.drain(..) {
                let member = &mut self.members[message.to as usize - 1];
                let taken = member.node.step(message);
                taken.expect("the message is valid");
                member.dirty = true;
            }
        }
    }
}

impl Member {
    fn new(config: &Config, voters: &[u64]) -> Self {
        let storage = VecStorage::new(voters);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(config, storage.clone(), &logger).expect("a valid configuration");
        Self {
            node,
            storage,
            applied: 0,
            compacted: 0,
            checksum: 0,
            confirmed_reads: 0,
            dirty: true,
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

    fn drain(&mut self, network: &mut Vec<Message>) {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            self.confirmed_reads += ready.take_read_states().len() as u64;
            network.extend(ready.take_messages());
            self.apply(ready.take_committed_entries());
            {
                let mut log = self.storage.0.borrow_mut();
                log.append(ready.take_entries());
                if let Some(state) = ready.hs() {
                    log.hard_state = state.clone();
                }
            }
            network.extend(ready.take_persisted_messages());
            let mut light = self.node.advance(ready);
            if let Some(commit) = light.commit_index() {
                self.storage.0.borrow_mut().hard_state.commit = commit;
            }
            network.extend(light.take_messages());
            self.apply(light.take_committed_entries());
            self.node.advance_apply();
        }
        if self.applied >= self.compacted + COMPACT_EVERY {
            self.compacted = self.applied;
            let through = self.node.raft.raft_log.applied;
            self.storage.0.borrow_mut().compact(through);
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if let Some(&first) = entry.data.first() {
                self.applied += 1;
                self.checksum += u64::from(first);
            }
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
