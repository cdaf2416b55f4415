//! The time synchroniser of `quorate-clocks` in the simulated world: two nodes with bad clocks ask
//! three references, and one of these lies.
//!
//! The true time must be in the interval that the synchroniser returns, whatever the network does.
//! Only the simulated world knows the true time.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use quorate_clocks::{
    DriftRate, Instant, NodeId, TimeEvent, TimeInterval, TimeMessage, TimeSyncConfig,
    TimeSynchroniser, WallTime,
};
use quorate_sim::{Clock, Fault, Faults, Life, Process, World};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

const REFERENCES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LIAR: NodeId = NodeId(3);
const CLIENTS: [NodeId; 2] = [NodeId(4), NodeId(5)];
const PERIOD: Duration = Duration::from_millis(500);

/// The true time as a date.
fn date(at: Instant) -> WallTime {
    WallTime::from_millis(1_700_000_000_000).saturating_add(at.since(Instant::ORIGIN))
}

#[derive(Clone)]
enum Node {
    /// Knows the true time.
    Reference {
        id: NodeId,
        out: VecDeque<(NodeId, TimeMessage)>,
    },
    Client(Box<TimeSynchroniser>),
}

impl Machine for Node {
    type Message = TimeMessage;
    type Write = Infallible;
    type Event = TimeEvent;

    fn handle_message(&mut self, from: NodeId, message: TimeMessage, now: Instant) {
        match self {
            Self::Client(client) => client.handle_message(from, message, now),
            Self::Reference { id, out } => {
                let TimeMessage::Request { nonce } = message else {
                    return;
                };
                let lie = Duration::from_secs(if *id == LIAR { 60 } else { 0 });
                let sent =
                    TimeInterval::around(date(now).saturating_add(lie), Duration::from_millis(1));
                let held = Duration::ZERO;
                out.push_back((from, TimeMessage::Response { nonce, sent, held }));
            }
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Self::Client(client) = self {
            client.handle_timeout(now);
        }
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<TimeMessage>> {
        let (to, message) = match self {
            Self::Client(client) => client.poll_transmit()?,
            Self::Reference { out, .. } => out.pop_front()?,
        };
        let lane = Lane::Urgent;
        Some(Transmit { to, lane, message })
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<TimeEvent> {
        match self {
            Self::Client(client) => client.poll_event(),
            Self::Reference { .. } => None,
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Self::Client(client) => Some(client.poll_timeout()),
            Self::Reference { .. } => None,
        }
    }
}

/// Records the references that were detected as wrong.
#[derive(Clone, Default)]
struct Nodes {
    accused: Vec<NodeId>,
}

impl Process for Nodes {
    type Machine = Node;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> Node {
        if REFERENCES.contains(&life.id) {
            let id = life.id;
            let out = VecDeque::new();
            return Node::Reference { id, out };
        }
        let drift = DriftRate::from_ppm(20_000).expect("less than all");
        let config = TimeSyncConfig::new(REFERENCES, drift, life.seed).expect("three sources");
        let client = TimeSynchroniser::new(config.with_period(PERIOD));
        Node::Client(Box::new(client))
    }

    fn persist(&mut self, _: NodeId, (): &mut (), write: &Infallible) {
        match *write {}
    }

    fn event(&mut self, _: NodeId, _: &mut Node, (): &mut (), event: TimeEvent, _: Instant) {
        if let TimeEvent::Falseticker { source, .. } = event {
            self.accused.push(source);
        }
    }
}

fn world(seed: u64, faults: Faults) -> World<Nodes> {
    let ids = REFERENCES.into_iter().chain(CLIENTS);
    let mut world = World::new(Nodes::default(), seed, faults, ids);
    for id in REFERENCES {
        world.set_clock(id, Clock::new(Duration::ZERO, 0));
    }
    world
}

/// The interval that a client returns, if it is synchronised.
fn interval(world: &World<Nodes>, id: NodeId) -> Option<TimeInterval> {
    let Node::Client(client) = world.machine(id)? else {
        return None;
    };
    client.now(world.clock(id)?.at(world.now())).ok()
}

fn the_true_time_is_in_the_interval(world: &World<Nodes>) -> Result<(), String> {
    let truth = date(world.now());
    for id in CLIENTS {
        if let Some(interval) = interval(world, id)
            && !interval.contains(truth)
        {
            return Err(format!(
                "{id} returned {interval}, but the true time is {truth}"
            ));
        }
    }
    Ok(())
}

#[test]
fn the_true_time_is_in_the_interval_whatever_goes_wrong() {
    let mut accused = 0;
    for seed in 0..40 {
        let mut world = world(seed, Faults::swarm(seed));
        let check = the_true_time_is_in_the_interval;
        world
            .run_until(Instant::from_millis(30_000), check)
            .unwrap();
        world.calm();
        world
            .run_until(Instant::from_millis(33_000), check)
            .unwrap();
        for id in CLIENTS {
            let (_, error) = interval(&world, id).expect("it is synchronised").middle();
            assert!(
                error < Duration::from_millis(50),
                "{id}, seed {seed}: {error:?}"
            );
        }
        let liars = &world.process().accused;
        assert!(liars.iter().all(|id| *id == LIAR), "{liars:?}");
        accused += liars.len();
    }
    assert!(accused >= 40, "{accused}");
}

/// A frozen clock violates the assumption of the synchroniser, and the check notices.
#[test]
fn a_frozen_clock_breaks_the_interval() {
    let frozen = Faults::NONE.with(Fault::ClockFreezes);
    let until = Instant::from_millis(60_000);
    let failed = world(1, frozen).run_until(until, the_true_time_is_in_the_interval);
    let what = failed.unwrap_err().what;
    assert!(what.contains("but the true time is"), "{what}");
}
