//! Three nodes compete for a lease under every fault that the simulator has, each by its own clock.

use std::convert::Infallible;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_paxos::lease::{Config, Event, Message, PaxosLease};
use quorate_sim::{Codec, Fault, Faults, Life, Process, World};
use quorate_test_kit::{bound, is_thorough, seeds};
use quorate_transport::Wire;

use crate::common::onlooker::Onlooker;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const TERM: Duration = Duration::from_secs(1);
const END: Instant = Instant::from_millis(15_000);

/// The application of each node: it wants the lease, and gives it back now and then.
#[derive(Clone)]
struct Leases {
    codec: Codec,
    acquired: u64,
    released: u64,
}

impl Process for Leases {
    type Machine = PaxosLease;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> PaxosLease {
        let mut config = Config::new(life.id, NODES);
        config.term = TERM;
        config.retry = TERM / 20;
        let mut lease = PaxosLease::new(config, life.incarnation, life.now).unwrap();
        lease.acquire(life.now);
        lease
    }

    fn persist(&mut self, _: NodeId, (): &mut (), write: &Infallible) {
        match *write {}
    }

    fn event(
        &mut self,
        _: NodeId,
        lease: &mut PaxosLease,
        (): &mut (),
        event: Event,
        now: Instant,
    ) {
        match event {
            Event::Acquired { .. } => self.acquired += 1,
            Event::Renewed { until } if until.as_nanos() % 4 == 0 => {
                self.released += 1;
                lease.release(now);
                lease.acquire(now);
            }
            _ => {}
        }
    }

    fn carry(&mut self, _: NodeId, _: NodeId, message: Message) -> Option<Message> {
        Some(self.codec.carry(&message, Message::VERSION).unwrap())
    }
}

fn world(seed: u64, faults: Faults) -> World<Leases> {
    let leases = Leases {
        codec: Codec::new(64),
        acquired: 0,
        released: 0,
    };
    World::new(leases, seed, faults, NODES)
}

fn holders(world: &World<Leases>) -> Vec<NodeId> {
    let holds = |(id, lease): (NodeId, &PaxosLease)| {
        let now = world.clock(id)?.at(world.now());
        lease.is_held(now).then_some(id)
    };
    world.machines().filter_map(holds).collect()
}

fn at_most_one(world: &World<Leases>) -> Result<(), String> {
    match holders(world).as_slice() {
        [first, second, ..] => Err(format!("two holders: {first} and {second}")),
        _ => Ok(()),
    }
}

#[test]
fn one_node_at_a_time_holds_the_lease_and_one_gets_it_after_all_faults() {
    let mut acquired = 0;
    let mut released = 0;
    for seed in seeds(0..bound(15, 300)) {
        let mut world = world(seed, Faults::swarm(seed));
        world.run_until(END, at_most_one).unwrap();
        world.calm();
        // A restarted node is silent for one term, and a forgotten lease lasts for another.
        let then = END + 3 * TERM;
        world.run_until(then, at_most_one).unwrap();
        // The application releases only a lease that it has just renewed.
        let grants = |world: &World<Leases>| world.process().acquired + world.process().released;
        let before = grants(&world);
        world.run_until(then + TERM, at_most_one).unwrap();
        let is_available = !holders(&world).is_empty() || grants(&world) > before;
        assert!(is_available, "{}", world.failure("nobody gets the lease"));
        acquired += world.process().acquired;
        released += world.process().released;
    }
    if is_thorough() {
        assert!(acquired > 600 && released > 100, "{acquired} {released}");
    }
}

/// A lease relies on clocks. This also shows that the check above can fail.
#[test]
fn a_frozen_clock_breaks_the_lease() {
    let faults = Faults::NONE.with(Fault::ClockFreezes).with(Fault::Pauses);
    let is_broken = |seed: &u64| world(*seed, faults).run_until(END, at_most_one).is_err();
    assert!((0..50).any(|seed| is_broken(&seed)));
}

#[test]
fn the_lease_is_a_mutex() {
    let holds = |seed, faults| {
        let mut world = world(seed, faults);
        let mut onlooker = Onlooker::new();
        let look = |world: &World<Leases>| {
            onlooker.look(world.now(), &holders(world));
            Ok(())
        };
        world.run_until(END, look).unwrap();
        onlooker.saw_a_mutex()
    };
    for seed in seeds(0..50) {
        assert!(holds(seed, Faults::swarm(seed)), "seed {seed}");
    }
    let frozen = Faults::NONE.with(Fault::ClockFreezes).with(Fault::Pauses);
    assert!(!(0..50).all(|seed| holds(seed, frozen)));
}
