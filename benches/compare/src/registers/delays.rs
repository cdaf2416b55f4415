//! How many messages each operation needs one after the other, if nothing else happens.

use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{Event, Paxos, Read};
use quorate_raft_core::{self as raft, Raft};

use super::contention::Writer;
use crate::omni_paxos::{Command, OwnBytes};

pub(super) fn report() {
    println!(
        "Message delays until the caller has its answer. Three nodes vote, and the caller is \
         beside one of them.\n  {:<34} {:>11} {:>14} {:>6}",
        "system", "first write", "repeated write", "read"
    );
    let line = |name: &str, writes: [usize; 2], read: Option<usize>| {
        let read = read.map_or_else(String::new, |read| read.to_string());
        println!("  {name:<34} {:>11} {:>14} {read:>6}", writes[0], writes[1]);
    };
    let mut paxos = Cluster::<Paxos>::new();
    // Node 1 has written the key before.
    paxos.write(1);
    let writes = [paxos.write(0), paxos.write(0), paxos.write(0)];
    let read = paxos.delays(
        0,
        |paxos, now| paxos.load("key".into(), Read::Newest, now).is_ok(),
        |event| matches!(event, Event::Done { .. }),
    );
    line("quorate-paxos", [writes[0], writes[2]], Some(read));
    let mut cluster = Cluster::<Raft>::new();
    cluster.elect();
    for (at, name) in ["at the leader", "elsewhere"].into_iter().enumerate() {
        let writes = [cluster.write(at), cluster.write(at)];
        let read = cluster.delays(
            at,
            |raft, now| raft.read_anywhere(now).is_ok(),
            |event| matches!(event, raft::Event::ReadReady { .. }),
        );
        line(&format!("quorate-raft-core, {name}"), writes, Some(read));
    }
    for (is_leader, name) in [(true, "at the leader"), (false, "elsewhere")] {
        line(&format!("omnipaxos, {name}"), omni_paxos(is_leader), None);
    }
}

/// Three nodes, whose messages all take the same time.
struct Cluster<M> {
    nodes: Vec<M>,
    now: Instant,
}

impl<M: Writer> Cluster<M> {
    fn new() -> Self {
        Self {
            nodes: (0..3).map(|id| M::start(NodeId(id), 3)).collect(),
            now: Instant::ORIGIN,
        }
    }

    fn write(&mut self, at: usize) -> usize {
        let id = NodeId(at as u64);
        let value = id.0.to_le_bytes().to_vec();
        self.delays(
            at,
            |node, now| node.begin("key".into(), value.into(), now),
            |event| M::ended(event, id) > 0,
        )
    }

    /// Begins an operation and delivers all messages. Returns how many delays it took until the
    /// operation ended.
    fn delays(
        &mut self,
        at: usize,
        begin: impl FnOnce(&mut M, Instant) -> bool,
        is_end: impl Fn(&M::Event) -> bool,
    ) -> usize {
        let now = self.now;
        assert!(begin(&mut self.nodes[at], now), "the node is ready");
        let mut ended = None;
        for delays in 0.. {
            let mut network = Vec::new();
            for (id, node) in self.nodes.iter_mut().enumerate() {
                while let Some(write) = node.poll_write() {
                    node.handle_written(write.receipt, now);
                }
                while let Some(transmit) = node.poll_transmit() {
                    network.push((NodeId(id as u64), transmit.to, transmit.message));
                }
                while let Some(event) = node.poll_event() {
                    if id == at && is_end(&event) {
                        ended = ended.or(Some(delays));
                    }
                }
            }
            if network.is_empty() {
                break;
            }
            for (from, to, message) in network {
                self.nodes[to.0 as usize].handle_message(from, message, now);
            }
        }
        ended.expect("the operation ends")
    }
}

impl Cluster<Raft> {
    /// Makes the first node the leader.
    fn elect(&mut self) {
        self.now = self.nodes[0].poll_timeout().expect("an election timeout");
        let is_leader = |event: &raft::Event| matches!(event, raft::Event::Committed { .. });
        self.delays(
            0,
            |raft, now| {
                raft.handle_timeout(now);
                true
            },
            is_leader,
        );
    }
}

/// The delays of two writes, at the leader or at another node.
fn omni_paxos(is_leader: bool) -> [usize; 2] {
    let cluster = ClusterConfig {
        configuration_id: 1,
        nodes: vec![1, 2, 3],
        flexible_quorum: None,
    };
    let start = |pid| {
        let server = ServerConfig {
            pid,
            election_tick_timeout: 1,
            ..ServerConfig::default()
        };
        let node = cluster
            .clone()
            .build_for_server(server, MemoryStorage::default());
        node.expect("the configuration is valid")
    };
    let mut nodes: Vec<OmniPaxos<OwnBytes, MemoryStorage<OwnBytes>>> = (1..=3).map(start).collect();
    let deliver = |nodes: &mut Vec<OmniPaxos<_, _>>| {
        let mut network = Vec::new();
        for node in nodes.iter_mut() {
            node.take_outgoing_messages(&mut network);
        }
        let is_quiet = network.is_empty();
        for message in network {
            let to = message.get_receiver() as usize - 1;
            nodes[to].handle_incoming(message);
        }
        !is_quiet
    };
    for _ in 0..100 {
        nodes.iter_mut().for_each(OmniPaxos::tick);
        while deliver(&mut nodes) {}
    }
    let leader = nodes[0].get_current_leader().expect("a leader").0 as usize - 1;
    let at = if is_leader { leader } else { (leader + 1) % 3 };
    [(); 2].map(|()| {
        let goal = nodes[at].get_decided_idx() + 1;
        for command in OwnBytes::decoded(1, b"value") {
            nodes[at].append(command).expect("the node accepts it");
        }
        let mut delays = 0;
        while nodes[at].get_decided_idx() < goal {
            assert!(deliver(&mut nodes), "the command is decided");
            delays += 1;
        }
        while deliver(&mut nodes) {}
        delays
    })
}
