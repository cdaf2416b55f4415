//! The random numbers of a node do not depend on the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use quorate_clocks::{Instant, NodeId};
use quorate_sim::{EventOf, Faults, Life, Process, Schedule, Span, World, WriteOf};
use quorate_test_kit::scaled;
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

const STEP: Duration = Duration::from_millis(10);

/// Sends a message to each peer and returns an event, every ten milliseconds.
#[derive(Clone)]
struct Greeter {
    id: NodeId,
    next: Instant,
    due: Vec<NodeId>,
    told: bool,
}

impl Machine for Greeter {
    type Message = u64;
    type Write = u64;
    type Event = ();

    fn handle_message(&mut self, _: NodeId, _: u64, _: Instant) {}

    fn handle_timeout(&mut self, now: Instant) {
        if now >= self.next {
            self.next = now + STEP;
            self.due = (1..=3).map(NodeId).filter(|to| *to != self.id).collect();
            self.told = false;
        }
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<u64>> {
        Some(Transmit {
            to: self.due.pop()?,
            lane: Lane::Urgent,
            message: 0,
        })
    }

    fn poll_write(&mut self) -> Option<Write<u64>> {
        None
    }

    fn poll_event(&mut self) -> Option<()> {
        (!core::mem::replace(&mut self.told, true)).then_some(())
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.next)
    }
}

/// Records the order of the polls of each node.
#[derive(Clone, Default)]
struct Onlooker {
    polls: BTreeMap<NodeId, String>,
}

impl Process for Onlooker {
    type Machine = Greeter;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> Greeter {
        Greeter {
            id: life.id,
            next: life.now + STEP,
            due: Vec::new(),
            told: true,
        }
    }

    fn persist(&mut self, _: NodeId, (): &mut (), _: &WriteOf<Self>) {}

    fn event(&mut self, id: NodeId, _: &mut Greeter, (): &mut (), (): EventOf<Self>, _: Instant) {
        self.polls.entry(id).or_default().push('e');
    }

    fn carry(&mut self, from: NodeId, _: NodeId, message: u64) -> Option<u64> {
        self.polls.entry(from).or_default().push('t');
        Some(message)
    }
}

/// Runs a world for a second, with node 3 down unless `third` is set.
fn world(seed: u64, faults: Faults, nodes: u64, third: bool) -> World<Onlooker> {
    let ids = (1..=nodes).map(NodeId);
    let mut world = World::new(Onlooker::default(), seed, faults, ids);
    world.record_trace();
    if !third {
        world.crash(NodeId(3));
    }
    let until = Instant::from_millis(1_000);
    world.run_until(until, |_| Ok(())).unwrap();
    world
}

/// The lines of the trace with all of these words, without the step.
fn lines(world: &World<Onlooker>, words: &[&str]) -> Vec<String> {
    let lines = world.trace().iter();
    let wanted = lines.filter(|line| words.iter().all(|word| line.contains(word)));
    wanted
        .map(|line| {
            let words = line.split(' ').filter(|word| !word.starts_with('#'));
            words.collect::<Vec<_>>().join(" ")
        })
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(20)))]

    #[test]
    fn the_order_of_polls_does_not_depend_on_what_a_node_hears(seed in any::<u64>()) {
        let few = world(seed, Faults::NONE, 3, true);
        let many = world(seed, Faults::NONE, 4, true);
        for id in [1, 2, 3].map(NodeId) {
            prop_assert_eq!(&few.process().polls[&id], &many.process().polls[&id]);
        }
        // Check that there are different orders.
        let polls = &few.process().polls[&NodeId(1)];
        prop_assert!(polls.contains("tett") && polls.contains("ette"), "{}", polls);
    }

    #[test]
    fn the_order_of_hints_does_not_depend_on_who_else_sends(seed in any::<u64>()) {
        let mut faults = Faults::NONE;
        faults.hint_ppm = 1_000_000;
        let told = |nodes| {
            let world = world(seed, faults, nodes, false);
            let mut told = lines(&world, &["n1 is told"]);
            told.extend(lines(&world, &["n2 is told"]));
            let both = lines(&world, &["is told"]);
            (told, both.into_iter().filter(|line| !line.contains("n4 is")).collect::<Vec<_>>())
        };
        prop_assert_eq!(told(3), told(4));
        prop_assert!(told(3).1.len() > 100);
    }

    /// The node that a schedule selects does not depend on the number of nodes.
    #[test]
    fn another_node_does_not_change_the_faults_of_the_others(seed in any::<u64>()) {
        let schedule = Schedule { every: Span::millis(20, 40), lasts: Span::millis(1, 10) };
        let mut faults = Faults::NONE;
        faults.crash = Some(schedule);
        let struck = |nodes| lines(&world(seed, faults, nodes, true), &["crashes"]);
        let (few, many): (BTreeSet<_>, Vec<_>) = (struck(3).into_iter().collect(), struck(4));
        let (fourth, others): (Vec<_>, Vec<_>) = many.into_iter().partition(|line| line.contains("n4"));
        prop_assert!(!fourth.is_empty() && others.len() > 5);
        for line in others {
            prop_assert!(few.contains(&line), "{line} is not in {few:?}");
        }
    }
}
