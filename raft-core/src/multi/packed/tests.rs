//! Sleeping members are rebuilt exactly, and busy members do not sleep.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::membership::Records;
use crate::{
    Append, Entry, Heartbeat, HeartbeatReply, Membership, Message, Payload, Recovered, Term,
};

fn packed_and_unpacked(raft: &Raft) -> (Raft, Raft, usize) {
    assert!(raft.is_idle());
    let mut expected = raft.clone();
    let seed = expected.reset_for_packing();
    let bytes = encode(&expected, seed);
    let template = Config {
        founders: Membership::default(),
        ..raft.config.clone()
    };
    let unpacked = decode(&bytes, &template);
    (unpacked, expected, bytes.len())
}

fn entry(index: u64, term: u64, payload: Payload) -> Entry {
    let term = Term(term);
    let index = Index(index);
    let position = Position { term, index };
    Entry { position, payload }
}

pub(in crate::multi) fn drain(raft: &mut Raft, now: Instant) {
    for _ in 0..3 {
        while let Some(write) = raft.poll_write() {
            raft.handle_written(write.receipt, now);
        }
        while raft.poll_transmit().is_some() {}
        while raft.poll_event().is_some() {}
    }
}

/// A follower of node 2. Its log has one entry for each of `terms`, compacted up to `compacted`.
pub(in crate::multi) fn follower(
    terms: &[u64],
    compacted: u64,
    members: &Membership,
    learns: bool,
) -> Raft {
    let now = Instant::from_millis(5_000);
    let mut config = Config::founding(NodeId(1), members.clone());
    config.max_outbox = 2_048;
    let mut raft = Raft::new(
        config,
        Recovered::default(),
        crate::Identity::trusting_any_disk(),
        9,
        now,
    )
    .unwrap();
    let mut at = 0;
    let previous = Position::ZERO;
    let mut entries = Vec::new();
    for term in terms {
        at += 1;
        let grown = members.with_learners([NodeId(4)]).unwrap();
        let payload = if learns && at == 2 {
            Payload::Membership(grown)
        } else {
            Payload::Command(Bytes::from_static(b"a command"))
        };
        entries.push(entry(at, *term, payload));
    }
    let term = Term(terms.last().copied().unwrap_or(1));
    let commit = Index(at);
    let append = Append {
        term,
        previous,
        commit,
        entries: entries.into(),
    };
    raft.handle_message(NodeId(2), Message::Append(append), now);
    let setting = crate::LeaseSetting {
        term,
        takes_leases: false,
    };
    raft.handle_message(NodeId(2), Message::LeaseSetting(setting), now);
    drain(&mut raft, now);
    let now = Instant::from_millis(5_100);
    for round in 7..9 {
        let heartbeat = Heartbeat {
            term,
            commit,
            round,
            mark: 0,
            mark_commit: Index::ZERO,
        };
        raft.handle_message(NodeId(2), Message::Heartbeat(heartbeat), now);
    }
    drain(&mut raft, now);
    raft.compact(Index(compacted));
    raft
}

/// The leader of a cluster of this member and `others`.
pub(in crate::multi) fn leader(others: &[u64], commands: u64) -> Raft {
    let ids = [1].into_iter().chain(others.iter().copied());
    let now = Instant::from_millis(3_000);
    let config = Config::new(NodeId(1), ids.map(NodeId));
    let mut raft = Raft::new(
        config,
        Recovered::default(),
        crate::Identity::trusting_any_disk(),
        9,
        Instant::ORIGIN,
    )
    .unwrap();
    raft.handle_timeout(now);
    let answer = |raft: &mut Raft| {
        for _ in 0..6 {
            while let Some(write) = raft.poll_write() {
                raft.handle_written(write.receipt, now);
            }
            while let Some(transmit) = raft.poll_transmit() {
                let reply = match transmit.message {
                    Message::PreVote(asked) => Message::PreVoteReply(crate::VoteReply {
                        term: asked.term,
                        asked: asked.term,
                        granted: true,
                    }),
                    Message::Vote(asked) => Message::VoteReply(crate::VoteReply {
                        term: asked.term,
                        asked: asked.term,
                        granted: true,
                    }),
                    Message::Append(append) => Message::AppendReply(crate::AppendReply {
                        term: append.term,
                        outcome: crate::AppendOutcome::Matched {
                            index: append
                                .entries
                                .last_position()
                                .map_or(append.previous.index, |last| last.index),
                        },
                    }),
                    Message::Heartbeat(heartbeat) => Message::HeartbeatReply(HeartbeatReply {
                        term: heartbeat.term,
                        round: heartbeat.round,
                        mark: 77,
                    }),
                    _ => continue,
                };
                raft.handle_message(transmit.to, reply, now);
            }
            while raft.poll_event().is_some() {}
        }
    };
    answer(&mut raft);
    for _ in 0..commands {
        raft.propose(Bytes::from_static(b"a command"), now).unwrap();
        answer(&mut raft);
    }
    raft.read(now).unwrap();
    answer(&mut raft);
    assert_eq!(raft.role(), Role::Leader);
    raft
}

fn same(raft: &Raft) -> usize {
    let (unpacked, expected, bytes) = packed_and_unpacked(raft);
    assert_eq!(unpacked, expected);
    // `==` leaves out the counters, and the records of memberships.
    assert_eq!(unpacked.counters(), expected.counters());
    let records = |raft: &Raft| -> Vec<Records> {
        let memberships = raft.log.members().iter().map(|it| &it.membership);
        let all = memberships.chain([&raft.config.founders]);
        all.map(|membership| membership.records().clone()).collect()
    };
    assert_eq!(records(&unpacked), records(&expected));
    bytes
}

#[test]
fn the_records_of_each_membership_are_rebuilt() {
    let plain = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let recorded = plain.with_records(Records {
        lineage: None,
        contacts: alloc::vec![(NodeId(2), crate::Contact::default())],
        removed: alloc::vec![NodeId(7)],
    });
    for founders in [&plain, &recorded] {
        for newest in [&plain, &recorded] {
            let mut raft = follower(&[1], 0, founders, false);
            let append = Append {
                term: raft.term(),
                previous: raft.log.last(),
                commit: Index(2),
                entries: alloc::vec![entry(2, 1, Payload::Membership(newest.clone()))].into(),
            };
            let now = raft.now;
            raft.handle_message(NodeId(2), Message::Append(append), now);
            drain(&mut raft, now);
            assert_eq!(raft.membership_index(), Index(2));
            same(&raft);
        }
    }
}

#[test]
fn a_leader_is_rebuilt_as_it_was() {
    for others in [&[][..], &[2, 3], &[2, 3, 4, u64::MAX]] {
        for commands in [0, 1, 40] {
            let mut raft = leader(others, commands);
            let bytes = same(&raft);
            assert!(bytes < 80 + others.len() * 20, "{bytes} bytes");
            // It still knows which requests of others it has decided.
            let decides = |raft: &mut Raft| {
                let term = raft.term();
                raft.proposals.decides(term, (NodeId(2), 9), 1)
            };
            assert!(decides(&mut raft));
            same(&raft);
            assert!(!decides(&mut packed_and_unpacked(&raft).0));
            // It needs promises for a lease like an awake leader, and continues its rounds.
            let (mut unpacked, _, _) = packed_and_unpacked(&raft);
            let now = Instant::from_millis(3_001);
            assert_eq!(unpacked.lease_read(now), raft.clone().lease_read(now));
            assert_eq!(unpacked.lease_read(now).is_ok(), others.is_empty());
            assert_eq!(unpacked.reads.round(), raft.reads.round());
        }
    }
}

#[test]
fn a_lease_that_has_ended_takes_no_memory() {
    let mut unread = leader(&[], 1);
    let mut read = unread.clone();
    let mut now = read.now;
    assert!(read.lease_read(now).is_ok());
    for _ in 0..25 {
        now = now + read.config.heartbeat_interval;
        for raft in [&mut read, &mut unread] {
            raft.handle_timeout(now);
            drain(raft, now);
        }
    }
    assert_eq!(same(&read), same(&unread));
}

proptest! {
    #[test]
    fn a_follower_is_rebuilt_as_it_was(
        steps in prop::collection::vec(0_u64..3, 2..12),
        compacted in 0_u64..12,
        learns in any::<bool>(),
        witness in any::<bool>(),
    ) {
        let mut term = 1;
        let terms: Vec<u64> = steps.iter().map(|step| { term += step; term }).collect();
        let voters = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
        let members = if witness {
            voters.with_witnesses([NodeId(3)]).unwrap()
        } else {
            voters
        };
        same(&follower(&terms, compacted.min(terms.len() as u64), &members, learns));
    }
}

/// The stored bytes of a sleeping member cannot contain work in progress.
#[test]
fn a_member_with_work_in_progress_does_not_sleep() {
    let now = Instant::from_millis(3_000);
    let idle = leader(&[2, 3], 1);
    assert!(idle.is_idle());
    let mut proposing = idle.clone();
    proposing.propose(Bytes::new(), now).unwrap();
    assert!(!proposing.is_idle());
    let mut reading = idle.clone();
    reading.read(now).unwrap();
    assert!(!reading.is_idle());
    let mut leasing = idle.clone();
    leasing.lease_read(now).unwrap_err();
    drain(&mut leasing, now);
    assert!(!leasing.is_idle());
    let mut transferring = idle.clone();
    transferring.transfer_leadership(NodeId(2), now).unwrap();
    assert!(!transferring.is_idle());
    let mut beating = idle.clone();
    beating.handle_timeout(now + core::time::Duration::from_millis(100));
    assert!(!beating.is_idle());
    let mut changing = idle;
    let change = changing.change().learner(NodeId(4));
    changing.change_membership(&change, now).unwrap();
    assert!(!changing.is_idle());
    let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let mut following = follower(&[1, 1], 0, &members, false);
    assert!(following.is_idle());
    let mut asking = following.clone();
    asking.propose_anywhere(Bytes::new(), now).unwrap();
    assert!(!asking.is_idle());
    following.read_anywhere(now).unwrap();
    assert!(!following.is_idle());
}

#[test]
fn a_leader_keeps_the_handicaps_of_its_followers() {
    let mut raft = leader(&[2, 3], 1);
    assert_eq!(raft.successor(), Some(NodeId(2)));
    let handicap = crate::Handicap {
        is_slow: true,
        delay: core::time::Duration::from_secs(2),
        ..Default::default()
    };
    raft.handicaps.push((NodeId(2), handicap));
    let (unpacked, ..) = packed_and_unpacked(&raft);
    assert_eq!(unpacked.handicaps, raft.handicaps);
    assert_eq!(unpacked.successor(), Some(NodeId(3)));
}
