//! Dozing members behave like awake ones.

use std::collections::BTreeMap;
use std::vec::Vec;

use proptest::prelude::*;

use super::*;
use crate::multi::packed::tests::{drain, follower, leader};
use crate::{Membership, Message};

const INTERVAL: Duration = Duration::from_millis(100);

/// The next heartbeats of an awake leader.
fn beat(raft: &mut Raft, now: Instant) -> Vec<(NodeId, Heartbeat)> {
    raft.heartbeat_at = now;
    raft.handle_timeout(now);
    let sent = core::iter::from_fn(|| raft.poll_transmit());
    sent.map(|transmit| match transmit.message {
        Message::Heartbeat(heartbeat) => (transmit.to, heartbeat),
        other => panic!("{other:?}"),
    })
    .collect()
}

fn beats(dozing: &mut DozingLeader, now: Instant) -> Vec<(NodeId, Heartbeat)> {
    let mut sent = Vec::new();
    dozing.beat(now, |to, _, heartbeat| sent.push((to, heartbeat)));
    sent
}

fn dozing_leader(raft: &Raft, now: Instant) -> Option<DozingLeader> {
    let awake = Awake::new(raft.clone().into(), now);
    let absent = Absent::default();
    DozingLeader::is_possible(raft, absent, now).then(|| DozingLeader::new(*awake, absent))
}

fn dozing_follower(raft: &Raft, now: Instant) -> Option<DozingFollower> {
    let awake = Awake::new(raft.clone().into(), now);
    DozingFollower::is_possible(raft, now).then(|| DozingFollower::new(*awake))
}

/// The same leader awake and dozing. Its followers 2 and 3 have answered a round.
fn leaders() -> (Raft, DozingLeader, Instant) {
    let mut awake = leader(&[2, 3], 4);
    let now = Instant::from_millis(3_100);
    for (from, heartbeat) in beat(&mut awake, now) {
        let term = heartbeat.term;
        let round = heartbeat.round;
        let reply = HeartbeatReply {
            term,
            round,
            mark: 78,
        };
        awake.handle_message(from, Message::HeartbeatReply(reply), now);
    }
    let dozing = dozing_leader(&awake, now).unwrap();
    (awake, dozing, now)
}

proptest! {
    /// If all followers answer each round in time, the heartbeats and their results are equal.
    #[test]
    fn a_dozing_leader_sends_the_same_heartbeats(rounds in 1_u64..12, is_packed in any::<bool>()) {
        let (mut awake, mut dozing, mut now) = leaders();
        if is_packed {
            dozing.stored.pack();
        }
        for round in 0..rounds {
            now = now + INTERVAL;
            let sent = beat(&mut awake, now);
            let dozed = beats(&mut dozing, now);
            prop_assert_eq!(&sent, &dozed);
            for (from, heartbeat) in sent {
                let mark = 100 * from.0 + round;
                let reply = HeartbeatReply { term: heartbeat.term, round: heartbeat.round, mark };
                prop_assert!(dozing.handle_reply(from, Tag::NONE, &reply).is_some());
                awake.handle_message(from, Message::HeartbeatReply(reply), now);
            }
        }
        let mut woken = dozing.clone().unpack(&awake.config, now);
        prop_assert_eq!(woken.round_confirmed_at(), awake.round_confirmed_at());
        prop_assert_eq!(woken.counters(), awake.counters());
        prop_assert_eq!(woken.current_as_of(), awake.current_as_of());
        now = now + INTERVAL;
        prop_assert_eq!(beat(&mut woken, now), beat(&mut awake, now));
        prop_assert_eq!(woken.role(), Role::Leader);
    }

    /// With late, lost and repeated replies, it never confirms a later round than an awake
    /// leader. It returns a mark only after a majority has answered a round that was sent after the
    /// mark arrived.
    #[test]
    fn a_dozing_leader_claims_no_more_than_an_awake_one(
        answers in prop::collection::vec((2_u64..4, 0_usize..6, 0_u64..60), 1..60),
        is_packed in any::<bool>(),
    ) {
        let (mut awake, mut dozing, mut now) = leaders();
        if is_packed {
            dozing.stored.pack();
        }
        let mut sent = Vec::new();
        // For each mark, the first round that was sent after it arrived.
        let mut after = BTreeMap::from([(NO_MARK, 0), (77, 0), (78, 0)]);
        let mut mark = 1_000;
        let mut beat_at = now + INTERVAL;
        for (from, age, later) in answers {
            now = now + Duration::from_millis(later);
            if now >= beat_at {
                beat_at = now + INTERVAL;
                let answered = awake.peers.iter().map(|peer| peer.round).max();
                sent.extend(beat(&mut awake, now).into_iter().map(|(_, heartbeat)| heartbeat.round));
                for (_, heartbeat) in beats(&mut dozing, now) {
                    prop_assert!(Some(after[&heartbeat.mark]) <= answered);
                }
            }
            let Some(&round) = sent.iter().rev().nth(age) else {
                continue;
            };
            mark += 1;
            after.insert(mark, awake.reads.round() + 1);
            let reply = HeartbeatReply { term: awake.term(), round, mark };
            prop_assert!(dozing.handle_reply(NodeId(from), Tag::NONE, &reply).is_some());
            awake.handle_message(NodeId(from), Message::HeartbeatReply(reply), now);
            let woken = dozing.clone().unpack(&awake.config, now);
            prop_assert!(woken.round_confirmed_at() <= awake.round_confirmed_at());
            prop_assert!(woken.current_as_of() <= awake.current_as_of());
            for (peer, other) in woken.peers.iter().zip(&awake.peers) {
                prop_assert!(peer.round <= other.round && peer.answered <= other.answered);
            }
        }
    }

    /// Its replies and the time of its leader's last heartbeat are equal, and it claims no later
    /// state.
    #[test]
    fn a_dozing_follower_gives_the_same_answers(
        steps in prop::collection::vec((25_u64..150, 0_usize..4), 1..40),
        is_packed in any::<bool>(),
    ) {
        let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
        let mut awake = follower(&[1, 1, 2], 1, &members, false);
        let mut dozing = dozing_follower(&awake, awake.now).unwrap();
        if is_packed {
            dozing.stored.pack();
        }
        let mut random = SplitMix64::new(5);
        let mut now = awake.now;
        // The marks of both followers, oldest first.
        let mut marks = Vec::new();
        for (round, (later, lag)) in (10..).zip(steps) {
            now = now + Duration::from_millis(later);
            let (mark, other) = marks.iter().rev().nth(lag).copied().unwrap_or_default();
            let heartbeat = |mark| Heartbeat {
                term: awake.hard_state.term,
                commit: awake.commit,
                round,
                mark,
                mark_commit: match mark {
                    NO_MARK => Index::ZERO,
                    _ => awake.commit,
                },
            };
            let one = heartbeat(mark);
            let two = heartbeat(other);
            awake.handle_message(NodeId(2), Message::Heartbeat(one), now);
            let answer = awake.poll_transmit().map(|transmit| transmit.message);
            let Some(Message::HeartbeatReply(expected)) = answer else {
                panic!("{answer:?}");
            };
            let answer = dozing.answer(NodeId(2), &two, &mut random, now).unwrap();
            prop_assert_eq!((answer.term, answer.round), (expected.term, expected.round));
            marks.push((expected.mark, answer.mark));
            let woken = dozing.clone().unpack(&awake.config, now);
            prop_assert_eq!(woken.leader_heard, awake.leader_heard);
            prop_assert_eq!((woken.leader, woken.commit, woken.log.last()), (awake.leader, awake.commit, awake.log.last()));
            prop_assert!(woken.current_as_of() <= awake.current_as_of());
        }
    }
}

/// The leader returns each mark two rounds later.
#[test]
fn a_dozing_follower_is_as_current_as_an_awake_one() {
    let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let raft = follower(&[1, 1, 2], 1, &members, false);
    let mut dozing = dozing_follower(&raft, raft.now).unwrap();
    let mut random = SplitMix64::new(5);
    let mut marks = Vec::from([NO_MARK, NO_MARK]);
    let mut now = raft.now;
    for round in 10..30 {
        now = now + INTERVAL;
        let heartbeat = Heartbeat {
            term: raft.hard_state.term,
            commit: raft.commit,
            round,
            mark: marks[marks.len() - 2],
            mark_commit: raft.commit,
        };
        let answer = dozing.answer(NodeId(2), &heartbeat, &mut random, now);
        marks.push(answer.unwrap().mark);
    }
    let (at, index) = dozing
        .clone()
        .unpack(&raft.config, now)
        .current_as_of()
        .unwrap();
    assert_eq!((now.since(at), index), (INTERVAL * 2, raft.commit));
}

#[test]
fn only_plain_heartbeats_and_replies_are_handled_while_dozing() {
    let (awake, mut dozing, _) = leaders();
    let reply = |term, round| HeartbeatReply {
        term,
        round,
        mark: 1,
    };
    let term = awake.term();
    let round = awake.reads.round();
    assert!(
        dozing
            .handle_reply(NodeId(2), Tag::NONE, &reply(term, round))
            .is_some()
    );
    assert!(
        dozing
            .handle_reply(NodeId(2), Tag::NONE, &reply(term.next(), round))
            .is_none()
    );
    assert!(
        dozing
            .handle_reply(NodeId(2), Tag::NONE, &reply(term, round + 1))
            .is_none()
    );
    assert!(
        dozing
            .handle_reply(NodeId(9), Tag::NONE, &reply(term, round))
            .is_none()
    );

    let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let raft = follower(&[1, 1, 2], 1, &members, false);
    let mut dozing = dozing_follower(&raft, raft.now).unwrap();
    let mut random = SplitMix64::new(5);
    let mut proves = |from, term, commit, mark_commit| {
        let heartbeat = Heartbeat {
            term,
            commit,
            round: 9,
            mark: 7,
            mark_commit,
        };
        let answer = dozing.answer(NodeId(from), &heartbeat, &mut random, raft.now);
        answer.is_some()
    };
    let term = raft.hard_state.term;
    let commit = raft.commit;
    // It lacks an entry that is proved to be committed, so it must not count as current.
    assert!(!proves(2, term, commit, commit.next()));
    let mut answer = |from, term, commit| proves(from, term, commit, Index::ZERO);
    assert!(answer(2, term, commit));
    assert!(answer(2, term, commit.prev()));
    assert!(!answer(3, term, commit));
    assert!(!answer(2, term.next(), commit));
    assert!(!answer(2, term, commit.next()));
}

/// It wakes before its followers can miss it.
#[test]
fn a_leader_without_a_reply_wakes() {
    let (awake, mut dozing, mut now) = leaders();
    let mut count = 0;
    while !dozing.misses_a_reply(&awake.config, now) {
        now = now + INTERVAL;
        count += 1;
        let round = beats(&mut dozing, now).pop().map(|(_, beat)| beat.round);
        let reply = HeartbeatReply {
            term: awake.term(),
            round: round.unwrap(),
            mark: 5,
        };
        assert!(dozing.handle_reply(NodeId(2), Tag::NONE, &reply).is_some());
    }
    assert_eq!(count, 4);
    let mut woken = dozing.clone().unpack(&awake.config, now);
    assert!(now < woken.round_confirmed_at().unwrap() + awake.config.election_timeout);
    assert!(dozing_leader(&woken, now).is_none());
    // Its followers get some time to answer before it steps down.
    drain(&mut woken, now);
    woken.handle_timeout(now + INTERVAL);
    assert_eq!(woken.role(), Role::Leader);
    woken.handle_timeout(now + INTERVAL * 10);
    assert_eq!(woken.role(), Role::Follower);
}

#[test]
fn a_quorum_confirms_the_round_of_a_leader_that_dozes_early() {
    let (awake, mut dozing, now) = leaders();
    let now = now + INTERVAL;
    let (from, Heartbeat { term, round, .. }) = beats(&mut dozing, now)[0];
    dozing.handle_reply(
        from,
        Tag::NONE,
        &HeartbeatReply {
            term,
            round,
            mark: 5,
        },
    );
    let woken = dozing.unpack(&awake.config, now);
    let next_round = awake.round_confirmed_at().unwrap() + INTERVAL;
    assert_eq!(woken.round_confirmed_at(), Some(next_round));
}

/// A dozing follower claims to have everything that is committed.
#[test]
fn a_follower_that_lacks_committed_entries_does_not_doze() {
    let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let mut raft = follower(&[1, 1, 2], 1, &members, false);
    for (known, dozes) in [(raft.commit, true), (raft.commit.next(), false)] {
        raft.marks = crate::marks::Marks::resume(Some((raft.now, known)));
        assert_eq!(dozing_follower(&raft, raft.now).is_some(), dozes);
    }
}

/// Such a follower would wake at once, doze again, and repeat this forever.
#[test]
fn a_follower_without_a_leader_does_not_doze() {
    let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let raft = follower(&[1, 1, 2], 1, &members, false);
    assert!(dozing_follower(&raft, raft.now).is_some());
    let later = raft.now + raft.config.election_timeout;
    assert!(dozing_follower(&raft, later).is_none());
}

#[test]
fn a_dozing_leader_does_not_count_the_reply_of_another_disk() {
    let (_, mut dozing, now) = leaders();
    let (
        from,
        Heartbeat {
            term, round, mark, ..
        },
    ) = beats(&mut dozing, now + INTERVAL)[0];
    let reply = HeartbeatReply { term, round, mark };
    assert_eq!(dozing.handle_reply(from, Tag(7), &reply), None);
    assert!(dozing.handle_reply(from, Tag::NONE, &reply).is_some());
}
