//! A cluster of omnipaxos 0.2 in one thread, whose network and disks take no time.
//!
//! Entries are `Arc`s, so that members share them and could run on several threads. omnipaxos
//! flushes its log once for each proposed batch.

use std::sync::Arc;

use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use quorate_benches::{COMPACT_EVERY, Due, Replicated};

/// A command whose bytes the members share.
pub(crate) trait Command: Entry + Clone + 'static {
    /// Returns `count` copies of `template` in newly allocated memory.
    fn decoded(count: usize, template: &[u8]) -> impl Iterator<Item = Self>;

    fn first_byte(&self) -> u8;
}

/// A command with its own allocation.
#[derive(Clone, Debug)]
pub(crate) struct OwnBytes(Arc<[u8]>);

impl Entry for OwnBytes {
    type Snapshot = NoSnapshot;
}

impl Command for OwnBytes {
    fn decoded(count: usize, template: &[u8]) -> impl Iterator<Item = Self> {
        (0..count).map(move |_| Self(Arc::from(template)))
    }

    fn first_byte(&self) -> u8 {
        self.0.first().copied().unwrap_or_default()
    }
}

/// A command in an allocation that its whole batch shares.
#[derive(Clone, Debug)]
pub(crate) struct BatchSlice {
    buffer: Arc<Vec<u8>>,
    start: u32,
    #[expect(dead_code, reason = "a real command knows its length")]
    len: u32,
}

impl Entry for BatchSlice {
    type Snapshot = NoSnapshot;
}

impl Command for BatchSlice {
    fn decoded(count: usize, template: &[u8]) -> impl Iterator<Item = Self> {
        let buffer = Arc::new(template.repeat(count));
        let len = template.len() as u32;
        (0..count as u32).map(move |at| Self {
            buffer: Arc::clone(&buffer),
            start: at * len,
            len,
        })
    }

    fn first_byte(&self) -> u8 {
        let byte = self.buffer.get(self.start as usize);
        byte.copied().unwrap_or_default()
    }
}

pub(crate) struct OmniPaxosCluster<C: Command> {
    members: Vec<Member<C>>,
    network: Vec<Message<C>>,
    leader: usize,
    due: Due,
}

struct Member<C: Command> {
    node: OmniPaxos<C, MemoryStorage<C>>,
    applied: u64,
    trimmed: u64,
    checksum: u64,
}

impl<C: Command> OmniPaxosCluster<C> {
    /// Starts a cluster and elects a leader. `batch` is the number of entries that are proposed
    /// together.
    pub(crate) fn new(members: u64, batch: usize) -> Self {
        let cluster_config = ClusterConfig {
            configuration_id: 1,
            nodes: (1..=members).collect(),
            flexible_quorum: None,
        };
        let start = |pid| {
            let server_config = ServerConfig {
                pid,
                election_tick_timeout: 1,
                buffer_size: 16,
                batch_size: batch,
                ..ServerConfig::default()
            };
            let node = cluster_config
                .clone()
                .build_for_server(server_config, MemoryStorage::default())
                .expect("the configuration is valid");
            Member {
                node,
                applied: 0,
                trimmed: 0,
                checksum: 0,
            }
        };
        let mut cluster = Self {
            members: (1..=members).map(start).collect(),
            network: Vec::new(),
            leader: 0,
            due: Due::default(),
        };
        for _ in 0..100 {
            for member in &mut cluster.members {
                member.node.tick();
            }
            cluster.due = Due::first(members);
            cluster.deliver_all();
        }
        let leader = cluster.members[0].node.get_current_leader();
        let (leader, is_accepting) = leader.expect("a leader is elected within 100 ticks");
        assert!(is_accepting, "the leader accepts entries");
        cluster.leader = leader as usize - 1;
        cluster
    }

    /// As in Quorate's cluster, messages go straight to their receivers. omnipaxos hands them over
    /// without a copy if `network` is empty.
    fn deliver_all(&mut self) {
        self.due.add(self.leader);
        while !self.due.is_empty() {
            for at in std::mem::take(&mut self.due) {
                self.members[at].drain(&mut self.network);
                for message in self.network.drain(..) {
                    let to = message.get_receiver() as usize - 1;
                    self.members[to].node.handle_incoming(message);
                    self.due.add(to);
                }
            }
        }
    }
}

impl<C: Command> Member<C> {
    fn drain(&mut self, network: &mut Vec<Message<C>>) {
        self.node.take_outgoing_messages(network);
        if self.node.get_decided_idx() as u64 > self.applied {
            let decided = self.node.read_decided_suffix(self.applied as usize);
            for entry in &decided.unwrap_or_default() {
                if let LogEntry::Decided(command) = entry {
                    self.applied += 1;
                    self.checksum += u64::from(command.first_byte());
                }
            }
        }
    }
}

impl<C: Command> Replicated for OmniPaxosCluster<C> {
    fn commit(&mut self, count: usize, template: &[u8]) {
        let leader = &mut self.members[self.leader];
        let goal = leader.applied + count as u64;
        for command in C::decoded(count, template) {
            let appended = leader.node.append(command);
            appended.expect("the leader accepts the command");
        }
        self.deliver_all();
        assert_eq!(self.applied(), goal, "every member has applied the batch");
        // Trimming the leader's log trims all logs.
        let leader = &mut self.members[self.leader];
        if leader.applied >= leader.trimmed + COMPACT_EVERY {
            leader.trimmed = leader.applied;
            let trimmed = leader.node.trim(Some(leader.applied as usize));
            trimmed.expect("all members have these entries");
            self.deliver_all();
        }
    }

    fn applied(&self) -> u64 {
        let applied = self.members.iter().map(|member| member.applied);
        applied.min().unwrap_or_default()
    }

    fn checksum(&self) -> u64 {
        self.members.iter().map(|member| member.checksum).sum()
    }
}
