//! Several nodes work on the same keys at the same time, and must not interrupt each other forever.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_paxos::Expected;
use quorate_raft_core::QuorumSet;
use quorate_sim::{Faults, Link, Span, World};
use quorate_test_kit::seeds;

use super::cluster::{Cluster, FOUNDERS, Request, ask, note_ended};

const KEYS: u64 = 300;
const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(3), NodeId(4)];

/// A sync can last longer than the `retry_interval` of the nodes.
const SLOW_DISKS: Faults = {
    let mut faults = Faults::NONE;
    faults.sync_delay = Span::millis(40, 80);
    faults
};

fn pass(world: &mut World<Cluster>, time: Duration) {
    let until = world.now() + time;
    world.run_until(until, |_| Ok(())).unwrap();
}

/// Replaces node 2, which is down, by node 4. Returns the number of calls until one of the callers
/// has finished.
fn calls(seed: u64, faults: Faults, callers: &[NodeId]) -> usize {
    let mut world = World::new(Cluster::new(), seed, faults, VOTERS);
    for key in 0..KEYS {
        let write = Request::Swap(Expected::Any, "value".into());
        ask(&mut world, VOTERS[0], &key.to_string().into(), write);
    }
    pass(&mut world, Duration::from_secs(1));
    let next = QuorumSet::majority(VOTERS).unwrap();
    let is_finished = |caller: &NodeId| {
        let call = world.call(*caller, |paxos, now| {
            let is_running = paxos.explain(b"").copied_keys.is_some();
            // The bootstrap begins epoch 2, and the change two more.
            let is_finished = paxos.members().epoch() == 4 && !is_running;
            // Node 4 refuses until it has joined.
            let _ = (!is_finished).then(|| paxos.change_members(next.clone(), now));
            is_finished
        });
        pass(&mut world, Duration::from_millis(20));
        call.unwrap()
    };
    let mut finished = callers.iter().cycle().take(500).map(is_finished);
    finished.position(|is| is).expect("the change ends")
}

/// Each node that was called goes on with its own pass over the keys.
#[test]
fn a_change_on_three_nodes_takes_about_as_long_as_on_one() {
    let mut slow_network = Faults::NONE;
    slow_network.link = Link {
        delay: Span::millis(10, 20),
        ..Link::CLEAN
    };
    for (seed, faults) in (0..).zip([SLOW_DISKS, slow_network]) {
        let [one, three] = [1, 3].map(|callers| calls(seed, faults, &VOTERS[..callers]));
        assert!(three < 2 * one, "seed {seed}: {one} and {three} calls");
    }
}

#[test]
fn three_writes_of_one_key_end_on_slow_disks() {
    for seed in seeds(0..20) {
        let mut world = World::new(Cluster::new(), seed, SLOW_DISKS, FOUNDERS);
        for node in FOUNDERS {
            let write = Request::Swap(Expected::Any, "value".into());
            ask(&mut world, node, &"key".into(), write);
            pass(&mut world, Duration::from_millis(20));
        }
        pass(&mut world, Duration::from_secs(3));
        assert_eq!(note_ended(&mut world).len(), 3, "seed {seed}");
    }
}
