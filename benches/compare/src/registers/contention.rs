//! The delay of a write when several nodes write at the same time, in a simulated network.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_paxos::{Config, Event, Expected, Paxos, Recovered};
use quorate_raft_core::{self as raft, Membership, Payload, Raft};
use quorate_transport::Machine;

/// There and back. Each message takes half of it, and up to a tenth more.
const ROUND_TRIP: Duration = Duration::from_millis(10);
/// The mean time between the end of a write and the next one of the same node.
const PAUSE: Duration = Duration::from_millis(100);
const WRITES: usize = 10_000;
const VOTERS: u64 = 3;

pub(crate) fn report() {
    println!(
        "Delay of a write in round trips, mean / 99th percentile. Three nodes vote, and the first \
         1 to 8 nodes write, each 10 round trips after its last write on average. The others \
         write elsewhere as often as they write the hot key."
    );
    print!("{:>7}  {:>13}", "writers", "Raft");
    let hot = [1, 10, 50, 100];
    for percent in hot {
        print!("  {:>13}", format!("{percent} % hot"));
    }
    println!();
    for writers in [1, 2, 3, 5, 8] {
        print!("{writers:>7}  {:>13}", delays::<Raft>(writers, 100));
        for percent in hot {
            print!("  {:>13}", delays::<Paxos>(writers, percent));
        }
        println!();
    }
}

/// A machine on which every node can write.
pub(super) trait Writer: Machine {
    fn start(id: NodeId, nodes: u64) -> Self;
    /// Returns false if it cannot write yet.
    fn begin(&mut self, key: Bytes, value: Bytes, now: Instant) -> bool;
    /// How many writes of the node `id` have ended with this event.
    fn ended(event: &Self::Event, id: NodeId) -> usize;
}

impl Writer for Paxos {
    fn start(id: NodeId, _: u64) -> Self {
        let config = Config::new(id, (0..VOTERS).map(NodeId));
        let paxos = Self::new(config, Recovered::default(), None, id.0, Instant::ORIGIN);
        paxos.expect("the configuration is valid")
    }

    fn begin(&mut self, key: Bytes, value: Bytes, now: Instant) -> bool {
        self.swap(key, Expected::Any, value, now).is_ok()
    }

    fn ended(event: &Event, _: NodeId) -> usize {
        usize::from(matches!(event, Event::Done { .. }))
    }
}

impl Writer for Raft {
    fn start(id: NodeId, nodes: u64) -> Self {
        let members = Membership::of_voters((0..VOTERS).map(NodeId));
        let members = members.and_then(|voters| voters.with_learners((VOTERS..nodes).map(NodeId)));
        let config = raft::Config::founding(id, members.expect("a valid membership"));
        let raft = Self::new(
            config,
            raft::Recovered::default(),
            None,
            id.0,
            Instant::ORIGIN,
        );
        raft.expect("the configuration is valid")
    }

    fn begin(&mut self, _: Bytes, value: Bytes, now: Instant) -> bool {
        self.propose_anywhere(value, now).is_ok()
    }

    fn ended(event: &raft::Event, id: NodeId) -> usize {
        let raft::Event::Committed { entries } = event else {
            return 0;
        };
        let own = entries.iter().filter(|entry| match entry.payload {
            Payload::Command(command) => **command == id.0.to_le_bytes(),
            _ => false,
        });
        own.count()
    }
}

struct World<M: Writer> {
    nodes: Vec<M>,
    now: Instant,
    random: SplitMix64,
    /// The messages under way, by the time of their arrival.
    network: BTreeMap<(Instant, u64), (NodeId, NodeId, M::Message)>,
    sent: u64,
    /// When each node begins its next write, or has begun it.
    writes: Vec<(Instant, bool)>,
    delays: Vec<Duration>,
}

/// Simulates some writes, and returns the mean and the 99th percentile of their delays.
fn delays<M: Writer>(writers: u64, percent_hot: u64) -> String {
    let count = writers.max(VOTERS);
    // Raft elects a leader before the first write.
    let start = Instant::from_millis(10_000);
    let mut world = World::<M> {
        nodes: (0..count).map(|id| M::start(NodeId(id), count)).collect(),
        now: Instant::ORIGIN,
        random: SplitMix64::new(writers),
        network: BTreeMap::new(),
        sent: 0,
        writes: (0..writers).map(|_| (start, false)).collect(),
        delays: Vec::new(),
    };
    while world.delays.len() < WRITES {
        world.step(percent_hot);
    }
    world.delays.sort_unstable();
    let in_round_trips = |delay: Duration| delay.as_secs_f64() / ROUND_TRIP.as_secs_f64();
    let mean = world.delays.iter().sum::<Duration>() / WRITES as u32;
    let high = world.delays[WRITES * 99 / 100];
    format!("{:.1} / {:.1}", in_round_trips(mean), in_round_trips(high))
}

impl<M: Writer> World<M> {
    /// Lets the next thing happen.
    fn step(&mut self, percent_hot: u64) {
        let message = self.network.keys().next().map(|(at, _)| *at);
        let timeouts = self.nodes.iter().filter_map(Machine::poll_timeout);
        let writes = self.writes.iter().filter(|(_, has_begun)| !has_begun);
        let next = writes
            .map(|(at, _)| *at)
            .chain(timeouts)
            .chain(message)
            .min();
        self.now = self.now.max(next.expect("a write follows"));
        let now = self.now;
        while let Some(first) = self.network.first_entry()
            && first.key().0 <= now
        {
            let (from, to, message) = first.remove();
            self.nodes[to.0 as usize].handle_message(from, message, now);
        }
        for node in &mut self.nodes {
            if node.poll_timeout().is_some_and(|due| due <= now) {
                node.handle_timeout(now);
            }
        }
        for (id, write) in self.writes.iter_mut().enumerate() {
            if !write.1 && write.0 <= now {
                let is_hot = self.random.below(100) < percent_hot;
                let key = if is_hot {
                    Bytes::from("hot")
                } else {
                    format!("key of {id}").into()
                };
                let value = Bytes::copy_from_slice(&(id as u64).to_le_bytes());
                write.1 = self.nodes[id].begin(key, value, now);
                write.0 = if write.1 { now } else { now + ROUND_TRIP };
            }
        }
        for at in 0..self.nodes.len() {
            self.drain(at);
        }
    }

    fn drain(&mut self, at: usize) {
        let id = NodeId(at as u64);
        let now = self.now;
        let node = &mut self.nodes[at];
        while let Some(write) = node.poll_write() {
            node.handle_written(write.receipt, now);
        }
        while let Some(transmit) = node.poll_transmit() {
            let half = ROUND_TRIP.as_nanos() as u64 / 2;
            let arrival = now + Duration::from_nanos(half + self.random.below(half / 10));
            self.sent += 1;
            self.network
                .insert((arrival, self.sent), (id, transmit.to, transmit.message));
        }
        while let Some(event) = node.poll_event() {
            for _ in 0..M::ended(&event, id) {
                let (begun, has_begun) = &mut self.writes[at];
                self.delays.push(now.since(*begun));
                // Exponential, as in a Poisson process.
                let uniform = (self.random.below(1 << 32) + 1) as f64 / (1_u64 << 32) as f64;
                *begun = now + PAUSE.mul_f64(-uniform.ln());
                *has_begun = false;
            }
        }
    }
}
