//! Proposals on members that do not lead.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Append, Config, Entry, Event, Fate, Heartbeat, Index, Message, Payload, Position, ProposeError,
    ProposeReply, ProposeRequest, ProposeTicket, Raft, Recovered, Role, SnapshotChunk, Term,
};

use crate::common::ANY_DISK;
use crate::common::{Cluster, HEARTBEAT, TIMEOUT};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

fn three() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster
}

fn propose(cluster: &mut Cluster, id: u64, command: &'static str) -> ProposeTicket {
    let now = cluster.now;
    let ticket = cluster
        .raft(id)
        .propose_anywhere(Bytes::from(command), now)
        .unwrap();
    cluster.drain(id);
    ticket
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Placed(Position),
    Refused,
    Unanswered,
}

/// The result of a proposal on a member, which must have only one.
fn end(cluster: &mut Cluster, id: u64, wanted: ProposeTicket) -> Option<End> {
    let events = cluster.node(id).events.iter();
    let ends = events.filter_map(|event| match *event {
        Event::ProposalPlaced { ticket, position } => Some((ticket, End::Placed(position))),
        Event::ProposalRefused { ticket } => Some((ticket, End::Refused)),
        Event::ProposalUnanswered { ticket } => Some((ticket, End::Unanswered)),
        _ => None,
    });
    let ends: Vec<_> = ends.filter(|(ticket, _)| *ticket == wanted).collect();
    assert!(ends.len() <= 1, "{ends:?}");
    ends.first().map(|(_, end)| *end)
}

fn placed(cluster: &mut Cluster, id: u64, ticket: ProposeTicket) -> Position {
    match end(cluster, id, ticket) {
        Some(End::Placed(position)) => position,
        other => panic!("{other:?}"),
    }
}

/// How a member reported a position, which it must do once: committed, or lost with its fate.
fn fate(cluster: &mut Cluster, id: u64, wanted: Position) -> Option<Result<(), Fate>> {
    let mut fates = Vec::new();
    for event in &cluster.node(id).events {
        match event {
            Event::ProposalLost { position, fate } if *position == wanted => fates.push(Err(*fate)),
            Event::Committed { entries } => {
                fates.extend(
                    entries
                        .iter()
                        .filter(|entry| entry.position == wanted)
                        .map(|_| Ok(())),
                );
            }
            _ => {}
        }
    }
    assert!(fates.len() <= 1, "{fates:?}");
    fates.first().copied()
}

/// Takes the only message of that kind from the network.
fn intercept(cluster: &mut Cluster, is: impl Fn(&Message) -> bool) -> (u64, u64, Message) {
    let sent = std::mem::take(&mut cluster.network);
    let (taken, rest): (Vec<_>, _) = sent.into_iter().partition(|(_, _, message)| is(message));
    cluster.network = rest.into();
    assert_eq!(taken.len(), 1, "{taken:?}");
    taken.into_iter().next().unwrap()
}

fn request(cluster: &mut Cluster) -> (u64, u64, Message) {
    intercept(cluster, |message| {
        matches!(message, Message::ProposeRequest(_))
    })
}

fn reply(cluster: &mut Cluster) -> (u64, u64, Message) {
    intercept(cluster, |message| {
        matches!(message, Message::ProposeReply(_))
    })
}

#[test]
fn every_member_learns_the_result_of_its_proposal() {
    let mut cluster = three();
    cluster.boot(4, crate::common::Disk::default());
    cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(HEARTBEAT * 2);
    for (id, command) in [(1, "leader"), (2, "follower"), (4, "learner")] {
        let ticket = propose(&mut cluster, id, command);
        cluster.run(HEARTBEAT);
        let position = placed(&mut cluster, id, ticket);
        assert_eq!(fate(&mut cluster, id, position), Some(Ok(())));
    }
    for id in [1, 2, 3, 4] {
        assert_eq!(cluster.applied(id), ["leader", "follower", "learner"]);
    }
}

#[test]
fn many_proposals_keep_their_order() {
    let mut cluster = three();
    let now = cluster.now;
    let names: Vec<String> = (0..200).map(|number| number.to_string()).collect();
    for name in &names {
        let raft = cluster.raft(2);
        raft.propose_anywhere(name.clone().into(), now).unwrap();
    }
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(2), names);
}

#[test]
fn a_repeated_request_runs_once_and_is_answered_once() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let copy = request(&mut cluster);
    for _ in 0..3 {
        cluster.deliver(copy.clone());
    }
    let answer = reply(&mut cluster);
    cluster.deliver(answer.clone());
    cluster.deliver(answer);
    cluster.run(HEARTBEAT);
    cluster.deliver(copy);
    cluster.run(HEARTBEAT);
    placed(&mut cluster, 2, ticket);
    assert_eq!(cluster.applied(1), ["a"]);
}

/// A later copy must not run, because the sender was told that the command never will.
#[test]
fn a_refused_request_never_runs() {
    let mut cluster = three();
    cluster.cut = vec![(1, 3)];
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(3), now).unwrap();
    let ticket = propose(&mut cluster, 2, "a");
    let copy = request(&mut cluster);
    cluster.deliver(copy.clone());
    cluster.settle();
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Refused));
    // The transfer fails, and the leader accepts proposals again.
    cluster.run(TIMEOUT + HEARTBEAT);
    cluster.heal();
    assert_eq!(cluster.leaders(), [1]);
    cluster.deliver(copy);
    let retried = propose(&mut cluster, 2, "b");
    cluster.run(HEARTBEAT);
    placed(&mut cluster, 2, retried);
    assert_eq!(cluster.applied(2), ["b"]);
}

#[test]
fn requests_may_overtake_each_other() {
    let mut cluster = three();
    let first = propose(&mut cluster, 2, "first");
    let late = request(&mut cluster);
    let second = propose(&mut cluster, 2, "second");
    cluster.settle();
    cluster.deliver(late.clone());
    cluster.deliver(late);
    cluster.run(HEARTBEAT);
    assert!(placed(&mut cluster, 2, second) < placed(&mut cluster, 2, first));
    assert_eq!(cluster.applied(2), ["second", "first"]);
}

/// The command can then be retried on the next leader, although the term has ended.
#[test]
fn a_former_leader_refuses_late_requests() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let late = request(&mut cluster);
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(3), now).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [3]);
    assert_eq!(end(&mut cluster, 2, ticket), None);
    cluster.deliver(late.clone());
    cluster.settle();
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Refused));
    // A restarted member has forgotten what it decided.
    cluster.restart(1);
    cluster.deliver(late);
    cluster.drain_all();
    let is_answer =
        |(_, _, message): &(u64, u64, Message)| matches!(message, Message::ProposeReply(_));
    assert!(!cluster.network.iter().any(is_answer));
    cluster.run(TIMEOUT);
    assert!(cluster.applied(3).is_empty());
}

#[test]
fn a_lost_answer_leaves_the_result_unknown() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let (from, to, message) = request(&mut cluster);
    cluster.deliver((from, to, message));
    let late = reply(&mut cluster);
    cluster.run(TIMEOUT - HEARTBEAT);
    assert_eq!(end(&mut cluster, 2, ticket), None);
    cluster.run(HEARTBEAT * 2);
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Unanswered));
    assert_eq!(cluster.applied(2), ["a"]);
    cluster.deliver(late);
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Unanswered));
}

/// The application has applied the command without knowing whose it was.
#[test]
fn an_answer_after_the_entry_was_applied_is_too_late() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let asked = request(&mut cluster);
    cluster.deliver(asked);
    let late = reply(&mut cluster);
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(2), ["a"]);
    cluster.deliver(late);
    let position = placed(&mut cluster, 2, ticket);
    let lost = Event::ProposalLost {
        position,
        fate: Fate::Unknown,
    };
    assert!(cluster.node(2).events.contains(&lost));
}

#[test]
fn a_proposal_that_a_new_leader_replaced_is_lost() {
    let mut cluster = three();
    // Its answer arrives, but its entry does not leave the leader.
    let ticket = propose(&mut cluster, 2, "a");
    let asked = request(&mut cluster);
    cluster.deliver(asked);
    let answer = reply(&mut cluster);
    cluster.network.clear();
    cluster.deliver(answer);
    let position = placed(&mut cluster, 2, ticket);
    cluster.isolate(1);
    cluster.elect(3);
    cluster.propose(3, "b");
    cluster.run(HEARTBEAT);
    let replaced = Some(Err(Fate::Replaced));
    assert_eq!(fate(&mut cluster, 2, position), replaced);
    cluster.heal();
    cluster.run(TIMEOUT);
    assert_eq!(cluster.applied(1), ["b"]);
}

/// The commands of the member's own term come after the old one, which a new entry must still
/// replace.
#[test]
fn a_late_answer_can_reach_a_member_that_leads_by_then() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let asked = request(&mut cluster);
    cluster.deliver(asked);
    let (_, _, answer) = reply(&mut cluster);
    cluster.network.clear();
    cluster.isolate(1);
    cluster.pass(TIMEOUT * 2);
    let now = cluster.now;
    cluster.raft(2).campaign(now).unwrap();
    cluster.drain(2);
    while cluster.raft(2).role() != Role::Leader {
        let next = cluster.network.pop_front().expect("3 votes for it");
        cluster.deliver(next);
    }
    cluster.propose(2, "b");
    cluster.raft(2).handle_message(ONE, answer, now);
    cluster.drain(2);
    let position = placed(&mut cluster, 2, ticket);
    assert_eq!(fate(&mut cluster, 2, position), None);
    cluster.run(HEARTBEAT);
    let replaced = Some(Err(Fate::Replaced));
    assert_eq!(fate(&mut cluster, 2, position), replaced);
    assert_eq!(cluster.applied(2), ["b"]);
}

#[test]
fn an_answer_after_the_entry_was_replaced_is_still_used() {
    let mut cluster = three();
    let ticket = propose(&mut cluster, 2, "a");
    let asked = request(&mut cluster);
    cluster.deliver(asked);
    let (_, _, answer) = reply(&mut cluster);
    cluster.network.clear();
    cluster.isolate(1);
    cluster.elect(3);
    let now = cluster.now;
    cluster.raft(2).handle_message(ONE, answer, now);
    cluster.drain(2);
    let position = placed(&mut cluster, 2, ticket);
    let replaced = Some(Err(Fate::Replaced));
    assert_eq!(fate(&mut cluster, 2, position), replaced);
}

#[test]
fn a_command_that_was_not_sent_before_the_leader_changed_never_runs() {
    let mut cluster = three();
    let now = cluster.now;
    let raft = cluster.raft(2);
    let ticket = raft.propose_anywhere("a".into(), now).unwrap();
    let heartbeat = Heartbeat {
        term: raft.term().next(),
        commit: Index(0),
        round: 1,
        mark: 0,
        mark_commit: Index(0),
    };
    raft.handle_message(NodeId(3), Message::Heartbeat(heartbeat), now);
    cluster.run(HEARTBEAT);
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Refused));
    cluster.run(TIMEOUT * 4);
    assert!(cluster.applied(1).is_empty());
}

/// It would not see the command committed.
#[test]
fn a_removed_member_is_refused() {
    let mut cluster = three();
    cluster.cut = vec![(1, 2)];
    cluster.change(1, |change| change.remove(TWO)).unwrap();
    let ticket = propose(&mut cluster, 2, "a");
    let asked = request(&mut cluster);
    cluster.deliver(asked);
    let answer = reply(&mut cluster);
    cluster.heal();
    cluster.deliver(answer);
    assert_eq!(end(&mut cluster, 2, ticket), Some(End::Refused));
}

#[test]
fn a_command_comes_back_without_a_leader_and_beyond_the_limits() {
    let mut cluster = Cluster::with(3, |config| {
        config.max_uncommitted_bytes = 990;
        config.max_command_bytes = 400;
    });
    let now = cluster.now;
    let raft = cluster.raft(2);
    let leader = None;
    let command = Bytes::from("a");
    let nobody = ProposeError::NotLeader { leader, command };
    assert_eq!(raft.propose_anywhere("a".into(), now), Err(nobody));
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(2);
    let now = cluster.now;
    let raft = cluster.raft(2);
    let long = Bytes::from(vec![7; 401]);
    let refused = raft.propose_anywhere(long.clone(), now).unwrap_err();
    assert!(matches!(refused, ProposeError::TooLarge { .. }));
    assert_eq!(refused.into_command(), long);
    for _ in 0..2 {
        let command = vec![7; 400].into();
        raft.propose_anywhere(command, now).unwrap();
        while raft.poll_transmit().is_some() {}
    }
    let refused = raft.propose_anywhere("b".into(), now).unwrap_err();
    assert!(matches!(refused, ProposeError::Full { .. }), "{refused}");
    assert_eq!(refused.into_command(), "b");
    // Requests without an answer do not count for ever.
    cluster.run(TIMEOUT / 2);
    cluster.heal();
    cluster.run(TIMEOUT * 2);
    propose(&mut cluster, 2, "b");
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(2), ["b"]);
}

/// The entry is committed, but the application has not polled it when a snapshot replaces it.
#[test]
fn a_command_that_only_a_snapshot_contains_is_reported() {
    let now = Instant::ORIGIN;
    let term = Term(1);
    let at = |index| Position {
        term,
        index: Index(index),
    };
    let config = Config::new(TWO, [1, 2, 3].map(NodeId));
    let mut raft = Raft::new(config, Recovered::default(), ANY_DISK, 0, now).unwrap();
    let append = |entries: Vec<Entry>, commit| Append {
        term,
        previous: Position::ZERO,
        commit: Index(commit),
        entries: entries.into(),
    };
    raft.handle_message(ONE, Message::Append(append(Vec::new(), 0)), now);
    let ticket = raft.propose_anywhere("a".into(), now).unwrap();
    let sent = std::iter::from_fn(|| raft.poll_transmit()).find_map(|sent| match sent.message {
        Message::ProposeRequest(request) => Some(request),
        _ => None,
    });
    let ProposeRequest {
        session, number, ..
    } = sent.unwrap();
    let reply = ProposeReply {
        term,
        session,
        number,
        position: Some(at(1)),
    };
    raft.handle_message(ONE, Message::ProposeReply(reply), now);
    let entry = Entry {
        position: at(1),
        payload: Payload::Command("a".into()),
    };
    raft.handle_message(ONE, Message::Append(append(vec![entry], 1)), now);
    assert_eq!(raft.commit(), Index(1));
    let chunk = SnapshotChunk {
        term,
        position: at(2),
        membership: raft.membership().clone(),
        total: 1,
        offset: 0,
        data: Bytes::from_static(b"s"),
    };
    raft.handle_message(ONE, Message::SnapshotChunk(Box::new(chunk)), now);
    while let Some(write) = raft.poll_write() {
        raft.handle_written(write.receipt, now);
    }
    let events: Vec<_> = std::iter::from_fn(|| raft.poll_event()).collect();
    let position = at(1);
    let fate = Fate::InSnapshot;
    assert!(events.contains(&Event::ProposalPlaced { ticket, position }));
    let lost = |event: &&Event| matches!(event, Event::ProposalLost { .. });
    let lost: Vec<_> = events.iter().filter(lost).collect();
    assert_eq!(lost, [&Event::ProposalLost { position, fate }]);
}

#[test]
fn a_burst_waits_on_the_follower_until_earlier_requests_are_answered() {
    let mut cluster = three();
    let now = cluster.now;
    let follower = cluster.raft(2);
    for _ in 0..1_000 {
        follower.propose_anywhere(Bytes::new(), now).unwrap();
    }
    let sent: Vec<_> = std::iter::from_fn(|| follower.poll_transmit()).collect();
    assert_eq!(sent.len(), 256);
    for request in sent {
        cluster.raft(1).handle_message(TWO, request.message, now);
    }
    cluster.drain(1);
    cluster.settle();
    let is_placed = |event: &&Event| matches!(event, Event::ProposalPlaced { .. });
    assert_eq!(
        cluster.node(2).events.iter().filter(is_placed).count(),
        1_000
    );
}

#[test]
fn a_burst_that_gets_no_answers_ends_after_one_election_timeout() {
    let mut cluster = three();
    let now = cluster.now;
    let follower = cluster.raft(2);
    for _ in 0..1_000 {
        follower.propose_anywhere(Bytes::new(), now).unwrap();
    }
    while follower.poll_transmit().is_some() {}
    cluster.run(TIMEOUT + HEARTBEAT);
    assert_eq!(cluster.raft(2).leader(), Some(ONE));
    let events = &cluster.node(2).events;
    let is_unanswered = |event: &&Event| matches!(event, Event::ProposalUnanswered { .. });
    let is_refused = |event: &&Event| matches!(event, Event::ProposalRefused { .. });
    assert_eq!(events.iter().filter(is_unanswered).count(), 256);
    assert_eq!(events.iter().filter(is_refused).count(), 744);
}
