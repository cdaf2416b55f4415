//! The rules in the documentation of `quorate_paxos::lease`, and what a user relies on.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_paxos::lease::{Ballot, Config, ConfigError, Event, Message, PaxosLease};
use quorate_transport::contract::{self, Cue, Plan};

const TERM: Duration = Duration::from_secs(1);
/// By now, the nodes have run long enough to vote.
const START: Instant = Instant::from_millis(1_000);
const MILLISECOND: Duration = Duration::from_millis(1);

fn node(id: u64, voters: u64) -> PaxosLease {
    let mut config = Config::new(NodeId(id), (1..=voters).map(NodeId));
    config.term = TERM;
    config.retry = TERM / 20;
    config.clock_drift_ppm = 0;
    PaxosLease::new(config, Incarnation(1), Instant::ORIGIN).unwrap()
}

fn ballot(round: u64, node: u64) -> Ballot {
    let node = NodeId(node);
    let life = Incarnation(1);
    Ballot { round, node, life }
}

/// Asks a node on behalf of the ballot's owner. Returns the answer.
fn ask(node: &mut PaxosLease, request: Message, now: Instant) -> Option<Message> {
    node.handle_message(request.ballot().node, request, now);
    node.poll_transmit().map(|transmit| transmit.message)
}

fn sent(node: &mut PaxosLease) -> Vec<Message> {
    core::iter::from_fn(|| node.poll_transmit())
        .map(|transmit| transmit.message)
        .collect()
}

/// Delivers all messages, also those that answer others.
fn deliver(nodes: &mut [PaxosLease], now: Instant) {
    let mut network = VecDeque::new();
    loop {
        for node in &mut *nodes {
            let from = node.id();
            network.extend(core::iter::from_fn(|| node.poll_transmit()).map(|sent| (from, sent)));
        }
        let Some((from, sent)) = network.pop_front() else {
            return;
        };
        nodes[sent.to.0 as usize - 1].handle_message(from, sent.message, now);
    }
}

/// Advances the time in small steps, with timers and messages.
fn run(nodes: &mut [PaxosLease], from: Instant, to: Instant) {
    let mut now = from;
    while now < to {
        now = now + MILLISECOND;
        for node in &mut *nodes {
            if node.poll_timeout().is_some_and(|due| due <= now) {
                node.handle_timeout(now);
            }
        }
        deliver(nodes, now);
    }
}

#[test]
fn the_holders_time_counts_from_before_the_first_request() {
    let mut node = node(1, 3);
    node.acquire(START);
    let ballot = sent(&mut node)[0].ballot();
    let promise = Message::Promise {
        ballot,
        lease: None,
    };
    node.handle_message(NodeId(2), promise, START + TERM / 4);
    node.handle_message(NodeId(2), Message::Accepted { ballot }, START + TERM / 2);
    assert_eq!(node.held_until(), Some(START + TERM));
}

/// NTP slows the clock of the holder by 8 %, and speeds up those of the voters by as much.
#[test]
fn by_default_the_holder_stops_first_while_ntp_slews_the_clocks() {
    let start = |id| {
        let config = Config::new(NodeId(id), (1..=3).map(NodeId));
        PaxosLease::new(config, Incarnation(1), Instant::ORIGIN).unwrap()
    };
    let mut nodes = [1, 2, 3].map(start);
    let granted = Instant::from_millis(10_000);
    nodes[0].acquire(granted);
    deliver(&mut nodes, granted);
    let held = nodes[0].held_until().unwrap().since(granted);
    let on_a_voter = granted + held * 108 / 92;
    let rival = Message::Prepare {
        ballot: ballot(u64::from(u32::MAX), 3),
    };
    let answer = ask(&mut nodes[1], rival, on_a_voter);
    let is_refused = matches!(answer, Some(Message::Refused { .. }));
    assert!(is_refused, "{answer:?}");
}

#[test]
fn a_valid_lease_of_another_owner_is_never_replaced() {
    let mut node = node(3, 3);
    let accept = |ballot| Message::Accept { ballot };
    let first = ballot(1, 1);
    let accepted = Some(Message::Accepted { ballot: first });
    assert_eq!(ask(&mut node, accept(first), START), accepted);
    let next_life = Ballot {
        round: 9,
        life: Incarnation(2),
        ..first
    };
    for other in [ballot(9, 2), next_life] {
        let end = START + TERM;
        for request in [accept(other), Message::Prepare { ballot: other }] {
            let answer = ask(&mut node, request, end.saturating_sub(MILLISECOND));
            assert!(
                matches!(answer, Some(Message::Refused { .. })),
                "{answer:?}"
            );
        }
        let answer = ask(&mut node.clone(), accept(other), end);
        assert_eq!(answer, Some(Message::Accepted { ballot: other }));
    }
}

#[test]
fn a_lease_of_an_earlier_attempt_counts_like_that_of_another_owner() {
    let mut node = node(1, 3);
    node.acquire(START);
    let ballot = sent(&mut node)[0].ballot();
    let earlier = Some(Ballot { round: 0, ..ballot });
    node.handle_message(
        NodeId(2),
        Message::Promise {
            ballot,
            lease: earlier,
        },
        START,
    );
    assert_eq!(sent(&mut node), []);
    node.handle_message(
        NodeId(3),
        Message::Promise {
            ballot,
            lease: None,
        },
        START,
    );
    assert_eq!(sent(&mut node), [Message::Accept { ballot }; 2]);
}

#[test]
fn answers_are_counted_by_node() {
    let mut node = node(1, 5);
    node.acquire(START);
    let ballot = sent(&mut node)[0].ballot();
    for _ in 0..9 {
        node.handle_message(
            NodeId(2),
            Message::Promise {
                ballot,
                lease: None,
            },
            START,
        );
    }
    assert_eq!(sent(&mut node), []);
}

#[test]
fn a_restarted_node_is_silent_for_a_term() {
    let mut node = node(3, 3);
    let prepare = Message::Prepare {
        ballot: ballot(1, 1),
    };
    assert_eq!(
        ask(&mut node, prepare, START.saturating_sub(MILLISECOND)),
        None
    );
    assert!(ask(&mut node, prepare, START).is_some());
}

#[test]
fn a_late_release_does_not_end_the_next_lease() {
    let mut node = node(3, 3);
    let first = ballot(1, 1);
    let second = ballot(2, 1);
    ask(&mut node, Message::Accept { ballot: first }, START);
    ask(&mut node, Message::Release { ballot: first }, START);
    assert_eq!(node.holder(START), None);
    // The request and its release may also arrive in the other order.
    ask(&mut node, Message::Accept { ballot: first }, START);
    assert_eq!(node.holder(START), None);
    ask(&mut node, Message::Accept { ballot: second }, START);
    ask(&mut node, Message::Release { ballot: first }, START);
    assert_eq!(node.holder(START), Some(NodeId(1)));
}

#[test]
fn the_lease_ends_without_a_timer() {
    let mut nodes = [node(1, 3), node(2, 3), node(3, 3)];
    nodes[0].acquire(START);
    deliver(&mut nodes, START);
    let end = START + TERM;
    assert!(nodes[0].is_held(end.saturating_sub(MILLISECOND)) && !nodes[0].is_held(end));

    // Answers that arrive after the end grant nothing.
    let mut node = node(1, 3);
    node.acquire(START);
    let ballot = sent(&mut node)[0].ballot();
    node.handle_message(
        NodeId(2),
        Message::Promise {
            ballot,
            lease: None,
        },
        START,
    );
    node.handle_message(NodeId(2), Message::Accepted { ballot }, START + TERM);
    assert_eq!((node.held_until(), node.poll_event()), (None, None));
}

#[test]
fn the_holder_renews_although_others_want_the_lease() {
    let mut nodes = [node(1, 3), node(2, 3), node(3, 3)];
    for node in &mut nodes {
        node.acquire(START);
    }
    deliver(&mut nodes, START);
    run(&mut nodes, START, START + TERM);
    let holder = nodes
        .iter()
        .position(|node| node.is_held(START + TERM))
        .unwrap();
    let later = START + 20 * TERM;
    run(&mut nodes, START + TERM, later);
    assert!(nodes[holder].is_held(later));
    let events: Vec<_> = core::iter::from_fn(|| nodes[holder].poll_event()).collect();
    assert!(matches!(events[..], [Event::Acquired { .. }]), "{events:?}");
    assert_eq!(
        nodes[(holder + 1) % 3].holder(later),
        Some(nodes[holder].id())
    );
}

#[test]
fn a_released_lease_is_free_and_that_of_a_dead_node_ends() {
    let mut nodes = [node(1, 3), node(2, 3), node(3, 3)];
    nodes[0].acquire(START);
    deliver(&mut nodes, START);
    nodes[0].release(START);
    deliver(&mut nodes, START);
    nodes[1].acquire(START);
    deliver(&mut nodes, START);
    assert!(nodes[1].is_held(START));
    assert_eq!(
        nodes[0].poll_event(),
        None,
        "it was lost before anybody asked"
    );

    // The second node dies. The third takes over within a term and two retries.
    nodes[2].acquire(START);
    let dead = core::mem::replace(&mut nodes[1], node(2, 3));
    let end = START + TERM + TERM / 5;
    run(&mut nodes, START, end);
    assert!(nodes[2].is_held(end) && !dead.is_held(end));
}

#[test]
fn strangers_and_damaged_rounds_are_ignored() {
    let mut node = node(3, 3);
    let prepare = |ballot| Message::Prepare { ballot };
    node.handle_message(NodeId(4), prepare(ballot(1, 4)), START);
    node.handle_message(NodeId(2), prepare(ballot(1, 1)), START);
    node.handle_message(NodeId(1), prepare(ballot(u64::MAX, 1)), START);
    assert_eq!((node.dropped(), node.poll_transmit()), (3, None));
}

#[test]
fn bad_settings_are_refused() {
    let start = |config| PaxosLease::new(config, Incarnation(1), START).map(drop);
    let good = || Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    assert_eq!(start(good()), Ok(()));
    let id = NodeId(1);
    let twice = Config::new(id, [1, 1].map(NodeId));
    assert_eq!(start(twice), Err(ConfigError::NotAVoter { id }));
    let mut slow = good();
    slow.retry = slow.term;
    assert!(matches!(start(slow), Err(ConfigError::Setting { .. })));
    let mut drifting = good();
    drifting.clock_drift_ppm = 1_000_000;
    assert!(matches!(start(drifting), Err(ConfigError::Setting { .. })));
}

#[test]
fn it_keeps_the_contract_of_a_machine() {
    let build = |id: NodeId| {
        let mut config = Config::new(id, [1, 2, 3].map(NodeId));
        config.term = 10 * MILLISECOND;
        config.retry = MILLISECOND;
        PaxosLease::new(config, Incarnation(1), Instant::ORIGIN).unwrap()
    };
    let application = |lease: &mut PaxosLease, cue: Cue<Event>, now| match cue {
        Cue::Command(random) if random % 5 == 0 => lease.release(now),
        Cue::Command(_) => lease.acquire(now),
        _ => {}
    };
    let check = |seed| contract::check(&Plan::new(seed), build, application).unwrap();
    let events: u64 = (0..20).map(|seed| check(seed).events).sum();
    assert!(events > 0, "no node ever got the lease");
}
