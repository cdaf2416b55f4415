//! Snapshots: over different logs, with lost chunks, and with their members.

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{
    AppendOutcome, AppendReply, Entry, Event, Index, Membership, Message, Payload, PeerState,
    SnapshotReply, Term, Transition,
};

use super::kit::{answer, append, at, join, matched, run_without, seen_by, snapshot, three, told};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, disk};

fn is_wanted(event: &Event) -> bool {
    matches!(event, Event::SnapshotWanted { .. })
}

/// A snapshot replaces a log that differs, and is sent once.
///
/// Source: hashicorp/raft #697; openraft 674e78aa.
#[test]
fn a_snapshot_over_a_divergent_tail_is_sent_once() {
    let mut cluster = Cluster::new(3);
    cluster.boot(3, disk(2, &[1, 2, 2, 2, 2, 2]));
    cluster.boot(1, disk(3, &[1, 3, 3]));
    cluster.boot(2, disk(3, &[1, 3, 3]));
    cluster.isolate(3);
    cluster.elect(1);
    cluster.node(1).compact();
    let start = cluster.raft(1).status().start;
    cluster.heal();
    cluster.run(TIMEOUT * 4);
    assert_eq!(cluster.applied(3), ["1t1", "2t3", "3t3"]);
    assert_eq!(told(&mut cluster, 1, is_wanted), 1);
    assert_eq!(cluster.raft(1).counters().snapshots_sent, 1);
    assert_eq!(cluster.raft(3).counters().snapshots_installed, 1);
    // The log continues after it, and the old entries are gone.
    assert_eq!(cluster.raft(3).status().last, start);
    cluster.propose(1, "a");
    cluster.settle();
    assert_eq!(cluster.raft(3).position_at(start.index), Some(start));
    assert_eq!(cluster.log_terms(3), cluster.log_terms(1));
}

/// A snapshot of entries that the log already has keeps the later entries, and restores
/// nothing.
///
/// Source: Raft §7; etcd-raft `raft.go`.
#[test]
fn a_snapshot_of_what_is_held_keeps_the_tail() {
    let mut cluster = Cluster::new(3);
    cluster.boot(2, disk(1, &[1, 1, 1, 1]));
    let members = cluster.raft(2).membership().clone();
    let held = snapshot(1, at(2, 1), &members, "s");
    assert_eq!(answer(&mut cluster, 1, 2, held), [matched(1, 2)]);
    assert_eq!(cluster.log_terms(2), [1; 4]);
    assert_eq!(cluster.raft(2).commit(), Index(2));
    assert_eq!(cluster.applied(2), ["1t1", "2t1"]);
    // If the term at its end differs, the log differs, and the later entries go.
    let other = snapshot(3, at(4, 2), &members, "s");
    assert_eq!(answer(&mut cluster, 1, 2, other), [matched(3, 4)]);
    assert_eq!(cluster.log_terms(2), [0_u64; 0]);
    assert_eq!(cluster.applied(2), ["s"]);
}

/// A snapshot that is older than the commit index, or contradicts it, is not restored.
///
/// Source: openraft ac3e5a89 (#1892) and eed681d5.
#[test]
fn a_snapshot_does_not_go_back() {
    let mut cluster = Cluster::new(3);
    cluster.boot(2, disk(1, &[1, 1, 1, 1]));
    let members = cluster.raft(2).membership().clone();
    answer(&mut cluster, 1, 2, append(1, at(4, 1), &[], 4));
    for (index, term) in [(2, 1), (4, 1), (4, 2), (3, 2), (0, 0)] {
        let old = snapshot(2, at(index, term), &members, "old");
        // A contradiction is not acknowledged, and is reported.
        let contradicts = term == 2;
        let expected = if contradicts {
            vec![]
        } else {
            vec![matched(2, 4)]
        };
        cluster.node(2).events.clear();
        assert_eq!(answer(&mut cluster, 1, 2, old), expected);
        let is_told = |event: &Event| matches!(event, Event::LogsDiverged { .. });
        assert_eq!(told(&mut cluster, 2, is_told), usize::from(contradicts));
        assert_eq!(cluster.applied(2), ["1t1", "2t1", "3t1", "4t1"]);
        assert_eq!(cluster.log_terms(2), [1; 4]);
    }
    // The same holds for one that is older than another snapshot.
    let newer = snapshot(2, at(9, 2), &members, "nine");
    answer(&mut cluster, 1, 2, newer);
    let older = snapshot(2, at(7, 2), &members, "seven");
    assert_eq!(answer(&mut cluster, 1, 2, older), [matched(2, 9)]);
    assert_eq!(cluster.applied(2), ["nine"]);
    assert_eq!(
        told(&mut cluster, 2, |event| matches!(
            event,
            Event::Restore { .. }
        )),
        1
    );
}

/// A snapshot contains the members, including those of a joint membership.
///
/// Source: etcd #12631; etcd-raft e515a67 and a424e5b; raft-rs 74f6aa4.
#[test]
fn a_snapshot_brings_the_members() {
    let mut cluster = three();
    cluster.isolate(2);
    let change = |change: quorate_raft_core::MembershipChange| {
        let change = change.remove(NodeId(2)).learner(NodeId(4));
        change.through(Transition::JointUntilLeft)
    };
    cluster.change(1, change).unwrap();
    for _ in 0..4 {
        cluster.propose(1, "a");
    }
    cluster.settle();
    cluster.node(1).compact();
    join(&mut cluster, 4);
    cluster.heal();
    cluster.run(HEARTBEAT * 40);
    let members = "voters n1 n3, outgoing voters n1 n2 n3, learners n4";
    for id in [2, 4] {
        let taken = cluster.node(id).disk.snapshot.clone().unwrap();
        assert_eq!(taken.membership.to_string(), members);
        assert_eq!(cluster.members(id), members);
    }
    // A node that restarts from a snapshot knows them too.
    for id in [1, 2, 4] {
        cluster.restart(id);
        assert_eq!(cluster.members(id), members);
        assert!(!cluster.raft(id).membership().leaves_alone());
    }
    // Including whether the leader leaves the joint membership by itself.
    let mut cluster = three();
    let change = |change: quorate_raft_core::MembershipChange| {
        change.remove(NodeId(2)).through(Transition::Joint)
    };
    let joint = cluster.change(1, change).unwrap();
    let members = cluster.raft(1).membership().clone();
    let taken = snapshot(joint.term.0, joint, &members, "s");
    assert_eq!(answer(&mut cluster, 1, 2, taken).len(), 1);
    assert!(cluster.raft(2).membership().leaves_alone());
}

/// A membership in an entry that a snapshot replaces is forgotten.
///
/// Source: openraft 01e813a5 (#1808), 447dc11c and dba24036.
#[test]
fn a_snapshot_takes_the_place_of_memberships() {
    let mut cluster = Cluster::new(3);
    let founders = cluster.raft(2).membership().clone();
    let old = Membership::of_voters([2, 7, 8, 9].map(NodeId)).unwrap();
    let mut lost = disk(1, &[1, 1, 1]);
    lost.entries[1] = Entry {
        position: at(2, 1),
        payload: Payload::Membership(old.clone()),
    };
    cluster.boot(2, lost);
    assert_eq!(cluster.raft(2).membership(), &old);
    answer(&mut cluster, 1, 2, snapshot(3, at(5, 3), &founders, "s"));
    assert_eq!(cluster.raft(2).membership(), &founders);
    assert_eq!(cluster.raft(2).membership_index(), Index(5));
    assert_eq!(cluster.raft(2).membership_at(Index(2)), None);
    assert_eq!(
        told(&mut cluster, 2, |event| matches!(
            event,
            Event::MembershipChanged { .. }
        )),
        1
    );
    // Appending and removing entries after it does not restore it.
    answer(&mut cluster, 1, 2, append(3, at(5, 3), &[3, 3], 5));
    answer(&mut cluster, 3, 2, append(4, at(5, 3), &[4], 5));
    assert_eq!(cluster.log_terms(2), [4]);
    assert_eq!(cluster.raft(2).membership(), &founders);
    cluster.restart(2);
    assert_eq!(cluster.raft(2).membership(), &founders);
}

/// A cluster whose node 3 needs a snapshot of 8 entries. The leader has started to send it in small
/// chunks.
fn behind() -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.snapshot_chunk_bytes = 4);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(3);
    for command in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        cluster.propose(1, command);
        cluster.settle();
    }
    cluster
}

/// An older snapshot than the requested one is good enough: the log continues it.
///
/// Source: etcd-raft d87942f (#110).
#[test]
fn any_snapshot_that_the_log_goes_on_from_is_good() {
    // The driver provides an older one than the newest.
    let mut cluster = behind();
    let half = cluster.applied(1).len() / 2;
    let mut disk = Disk::default();
    {
        let leader = cluster.node(1);
        let position = leader.raft.position_at(Index(half as u64 + 1)).unwrap();
        let membership = leader.raft.membership().clone();
        let data = crate::common::encode_state(&leader.applied[..half]);
        disk.snapshot = Some(quorate_raft_core::Snapshot {
            position,
            membership,
            data,
        });
        disk.hard_state = leader.disk.hard_state;
        disk.hard_state.vote = None;
        leader.disk.snapshot = disk.snapshot.clone();
        leader
            .disk
            .entries
            .retain(|entry| entry.position.index > position.index);
        leader.raft.compact(position.index);
    }
    let mut delegated = behind();
    cluster.heal();
    cluster.run(TIMEOUT * 4);
    let all = cluster.applied(1);
    assert_eq!((all.len(), cluster.applied(3)), (8, all.clone()));
    assert_eq!(cluster.raft(1).counters().snapshots_sent, 1);
    // While the leader sends the newest, the follower installs an older one from elsewhere, and its
    // log continues it.
    let older = disk.snapshot.unwrap();
    delegated.node(1).compact();
    let newest = delegated.node(1).disk.snapshot.clone();
    let mut delegated = behind();
    delegated.raft(1).compact(older.position.index);
    delegated.node(1).disk.snapshot = newest;
    delegated.heal();
    run_without(&mut delegated, HEARTBEAT * 3, |(from, _, message)| {
        *from == 3 && matches!(message, Message::SnapshotReply(_))
    });
    let state = seen_by(&mut delegated, 1, 3);
    assert!(
        matches!(state, PeerState::TakesSnapshot { .. }),
        "{state:?}"
    );
    let now = delegated.now;
    delegated.raft(3).install_snapshot(older, now).unwrap();
    delegated.settle();
    assert_eq!(seen_by(&mut delegated, 1, 3), PeerState::UpToDate);
    assert_eq!(delegated.raft(3).counters().snapshots_installed, 1);
    assert_eq!(delegated.applied(3), delegated.applied(1));
}

/// A transfer recovers from a lost chunk and from a lost last answer, and nothing is appended
/// before it ends.
///
/// Source: etcd-raft `raft.go`, the end of a snapshot.
#[test]
fn a_snapshot_survives_lost_pieces_and_answers() {
    let mut cluster = behind();
    cluster.node(1).compact();
    let start = cluster.raft(1).status().start;
    cluster.heal();
    let mut count = 0_u32;
    run_without(&mut cluster, HEARTBEAT * 200, |(_, to, message)| {
        if let Message::Append(append) = message {
            assert!(*to != 3 || append.previous.index >= start.index);
        }
        let is_bulk = matches!(
            message,
            Message::SnapshotChunk(_) | Message::SnapshotReply(_) | Message::AppendReply(_)
        );
        count += u32::from(is_bulk);
        is_bulk && count.is_multiple_of(3)
    });
    let all = cluster.applied(1);
    assert_eq!((all.len(), cluster.applied(3)), (8, all.clone()));
    // The last answer is lost. The leader asks again, without sending the whole snapshot again.
    let mut cluster = behind();
    cluster.node(1).compact();
    cluster.heal();
    let mut is_first = true;
    run_without(&mut cluster, TIMEOUT * 4, |(from, _, message)| {
        let is_end = match message {
            Message::AppendReply(reply) => {
                *from == 3 && matches!(reply.outcome, AppendOutcome::Matched { .. })
            }
            _ => false,
        };
        is_end && core::mem::replace(&mut is_first, false)
    });
    assert!(!is_first);
    assert_eq!(cluster.raft(3).counters().snapshots_installed, 1);
    assert_eq!(seen_by(&mut cluster, 1, 3), PeerState::UpToDate);
}

/// A snapshot that is not installed is answered, so that the leader stops sending it.
///
/// Source: hashicorp/raft #212.
#[test]
fn a_snapshot_that_is_not_taken_is_answered() {
    let mut cluster = Cluster::new(3);
    cluster.boot(2, disk(5, &[1, 1, 5]));
    let members = cluster.raft(2).membership().clone();
    // From the leader of an old term, which learns the newer one.
    let old = snapshot(4, at(9, 4), &members, "s");
    let newer_term = AppendReply {
        term: Term(5),
        outcome: AppendOutcome::Matched { index: Index::ZERO },
    };
    let replies = answer(&mut cluster, 1, 2, old);
    assert_eq!(replies, [Message::AppendReply(newer_term)]);
    // Of existing entries: the answer contains the commit index.
    let held = snapshot(5, at(3, 5), &members, "s");
    assert_eq!(answer(&mut cluster, 1, 2, held), [matched(5, 3)]);
    // A chunk from the middle: the answer contains the offset to start at.
    let Message::SnapshotChunk(mut middle) = snapshot(5, at(9, 5), &members, "a longer one") else {
        unreachable!("it is a chunk")
    };
    middle.offset = 4;
    middle.data = Bytes::from_static(b"piece");
    let from_the_start = SnapshotReply {
        term: Term(5),
        position: at(9, 5),
        next: 0,
    };
    let replies = answer(&mut cluster, 1, 2, Message::SnapshotChunk(middle));
    assert_eq!(replies, [Message::SnapshotReply(from_the_start)]);
    // The leader then stops: an old one steps down, and another sends the following entries.
    let mut cluster = behind();
    cluster.node(1).compact();
    cluster.heal();
    run_without(&mut cluster, HEARTBEAT * 3, |(from, _, message)| {
        *from == 3 && matches!(message, Message::SnapshotReply(_))
    });
    let term = cluster.raft(1).term().0;
    cluster.network.clear();
    cluster.deliver((3, 1, matched(term, 9)));
    let is_piece = |message: &Message| matches!(message, Message::SnapshotChunk(_));
    assert!(
        !cluster
            .network
            .iter()
            .any(|(_, _, message)| is_piece(message))
    );
    cluster.deliver((
        3,
        1,
        Message::AppendReply(AppendReply {
            term: Term(term + 1),
            ..newer_term
        }),
    ));
    assert_eq!(cluster.leaders(), [0_u64; 0]);
}
