//! Restarts with a repeated seed, and of a sole voter.

use std::time::Duration;

use quorate_raft_core::{
    Config, DiskId, DiskRecord, HardState, Heartbeat, Identity, Index, Instant, Membership,
    Message, NodeId, Persist, Position, Raft, Recovered, Role, Snapshot, Term,
};

use crate::common::ANY_DISK;
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, disk, private_number};

/// A real process starts its monotonic clock anew, so the time repeats too.
const START: Instant = Instant::ORIGIN;
const LEADER: NodeId = NodeId(1);

fn config() -> Config {
    Config::new(NodeId(2), [1, 2, 3].map(NodeId))
}

fn running(count: u64, has_identities: bool) -> Cluster {
    let mut cluster = Cluster::with_identities(count, |_| {});
    cluster.has_identities = has_identities;
    (1..=count).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 10);
    assert_eq!(cluster.leaders().len(), 1);
    cluster
}

#[test]
fn start_draws_another_seed_each_time() {
    let start = || Raft::start(config(), Recovered::default(), None, START).unwrap();
    assert_ne!(start(), start());
}

#[test]
fn a_follower_with_a_repeated_seed_loses_no_proposal() {
    for has_identities in [false, true] {
        let mut cluster = running(3, has_identities);
        let leader = cluster.leaders()[0];
        let follower = leader % 3 + 1;
        for _ in 0..3 {
            cluster.seed = 7;
            cluster.restart(follower);
            cluster.run(TIMEOUT);
            for _ in 0..10 {
                let now = cluster.now;
                let raft = cluster.raft(follower);
                raft.propose_anywhere("same".into(), now).unwrap();
            }
            cluster.run(HEARTBEAT);
        }
        assert_eq!(cluster.applied(leader).len(), 30);
    }
}

/// All that a follower has seen when it sends its first request.
#[derive(Clone, Copy, Debug)]
struct Life {
    log: &'static [u64],
    round: u64,
    millis: u64,
    command: Option<&'static str>,
}

#[derive(Debug, PartialEq)]
struct Nonces {
    mark: u64,
    /// The leader recognises a restart by the upper half of a request's number.
    session: u64,
}

impl Life {
    const FIRST: Self = Self {
        log: &[1],
        round: 5,
        millis: 1,
        command: None,
    };

    fn nonces(self) -> Nonces {
        let mut raft = Raft::new(
            config(),
            disk(1, self.log).recover(true),
            ANY_DISK,
            2,
            START,
        )
        .unwrap();
        let now = Instant::from_millis(self.millis);
        let heartbeat = Heartbeat {
            term: Term(1),
            commit: Index(1),
            round: self.round,
            mark: 0,
            mark_commit: Index::ZERO,
        };
        raft.handle_message(LEADER, Message::Heartbeat(heartbeat), now);
        let sent = std::iter::from_fn(|| raft.poll_transmit());
        let Message::HeartbeatReply(reply) = sent.last().unwrap().message else {
            panic!("the heartbeat has no reply");
        };
        match self.command {
            Some(command) => assert!(raft.propose_anywhere(command.into(), now).is_ok()),
            None => assert!(raft.read_anywhere(now).is_ok()),
        }
        let session = match raft.poll_transmit().unwrap().message {
            Message::ProposeRequest(request) => request.session,
            Message::ReadRequest(request) => request.number >> 32,
            other => panic!("{other:?}"),
        };
        Nonces {
            mark: reply.mark,
            session,
        }
    }
}

#[test]
fn any_difference_between_two_starts_changes_the_numbers_of_requests() {
    let pay = |command| Life {
        command: Some(command),
        ..Life::FIRST
    };
    for first in [Life::FIRST, pay("ann")] {
        assert_eq!(first.nonces(), first.nonces());
        for second in [
            Life {
                log: &[1, 1],
                ..first
            },
            Life { round: 6, ..first },
            Life { millis: 2, ..first },
            pay("bob"),
        ] {
            assert_ne!(
                first.nonces().session,
                second.nonces().session,
                "{second:?}"
            );
        }
    }
}

/// Otherwise the leader would return the mark from before the restart, and an old state would pass
/// for a current one.
#[test]
fn a_later_heartbeat_gets_another_mark_despite_a_repeated_seed() {
    let later = Life {
        round: 6,
        ..Life::FIRST
    };
    assert_ne!(Life::FIRST.nonces().mark, later.nonces().mark);
    let repeated = Life {
        millis: 2,
        ..Life::FIRST
    };
    assert_ne!(Life::FIRST.nonces().mark, repeated.nonces().mark);
}

#[test]
fn the_count_of_starts_changes_the_question_in_a_greeting() {
    let mut cluster = running(3, true);
    let follower = cluster.leaders()[0] % 3 + 1;
    let mut question = || {
        cluster.restart(follower);
        cluster.run(TIMEOUT);
        let node = cluster.node(follower);
        let config = node.raft.config().clone();
        let record = node.disk.record.clone();
        let mut raft = Raft::new(config, node.disk.recover(true), record, 2, START).unwrap();
        while let Some(write) = raft.poll_write() {
            raft.handle_written(write.receipt, START);
        }
        raft.handle_timeout(START);
        private_number(&raft.poll_transmit(), "question")
    };
    assert_ne!(question(), question());
}

/// Restarts a member, and lets no time pass.
fn leads_at_once_after_a_restart(cluster: &mut Cluster, id: u64) -> bool {
    cluster.restart(id);
    cluster.tick(id);
    cluster.settle();
    cluster.tick(id);
    cluster.raft(id).role() == Role::Leader
}

#[test]
fn a_sole_voter_leads_at_once_after_a_restart() {
    for has_identities in [false, true] {
        let mut cluster = running(1, has_identities);
        for _ in 0..3 {
            assert!(leads_at_once_after_a_restart(&mut cluster, 1));
            cluster.propose(1, "x");
            cluster.run(HEARTBEAT);
            if has_identities {
                cluster.node(1).compact();
            }
        }
    }
}

/// The leader of two voters takes a lease, and removes itself. Returns the remaining voter.
fn left_by_its_leader(has_identities: bool) -> (Cluster, u64) {
    let mut cluster = running(2, has_identities);
    let leader = cluster.leaders()[0];
    let other = 3 - leader;
    let now = cluster.now;
    assert!(cluster.lease(leader) > now);
    let raft = cluster.raft(leader);
    let leave = raft.change().remove(NodeId(leader));
    raft.change_membership(&leave, now).unwrap();
    cluster.cut.push((other, leader));
    cluster.settle();
    assert_eq!(cluster.raft(other).membership().members(), [NodeId(other)]);
    (cluster, other)
}

#[test]
fn a_sole_voter_waits_for_the_lease_of_the_leader_that_has_just_left() {
    for has_identities in [false, true] {
        let (mut cluster, other) = left_by_its_leader(has_identities);
        let now = cluster.now;
        assert!(!leads_at_once_after_a_restart(&mut cluster, other));
        // As if it had stood in that term too, and lost.
        cluster.node(other).disk.hard_state.vote = Some(NodeId(other));
        assert!(!leads_at_once_after_a_restart(&mut cluster, other));
        cluster.raft(other).campaign(now).unwrap();
        cluster.drain(other);
        assert_eq!(cluster.raft(other).role(), Role::Follower);

        cluster.run(TIMEOUT * 3);
        assert!(leads_at_once_after_a_restart(&mut cluster, other));
    }
}

#[test]
fn a_sole_voter_stands_exactly_when_its_promise_ends() {
    // Only the disk's record knows a promise that is longer than the new timeout.
    for (has_identities, timeout) in [(false, TIMEOUT), (true, TIMEOUT), (true, TIMEOUT / 2)] {
        let (mut cluster, other) = left_by_its_leader(has_identities);
        cluster.config.election_timeout = timeout;
        cluster.restart(other);
        cluster.pass(TIMEOUT - Duration::from_nanos(1));
        cluster.tick(other);
        assert_eq!(cluster.raft(other).role(), Role::Follower);
        cluster.pass(Duration::from_nanos(1));
        cluster.tick(other);
        assert_eq!(cluster.raft(other).role(), Role::Leader);
    }
}

#[test]
fn one_of_several_voters_does_not_stand_at_its_start() {
    let mut cluster = Cluster::new(2);
    cluster.run(TIMEOUT - HEARTBEAT);
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    assert_eq!(cluster.raft(1).term(), Term(0));
}

/// n1 is the only voter, and n2 is a learner.
fn with_a_learner() -> Cluster {
    let mut cluster = running(1, true);
    cluster.boot(2, Disk::default());
    cluster.change(1, |it| it.learner(NodeId(2))).unwrap();
    cluster.run(TIMEOUT);
    // The log then shows that n1 was the only voter throughout its last term.
    cluster.restart(1);
    cluster.run(TIMEOUT * 3);
    cluster
}

#[test]
fn a_sole_voter_leads_as_soon_as_its_learners_have_answered() {
    let mut cluster = with_a_learner();
    assert!(leads_at_once_after_a_restart(&mut cluster, 1));

    cluster.crash(2);
    assert!(!leads_at_once_after_a_restart(&mut cluster, 1));
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn a_sole_voter_on_an_older_copy_hears_its_learner_before_it_leads() {
    let mut cluster = with_a_learner();
    let copy = cluster.node(1).disk.clone();
    cluster.restart(1);
    cluster.run(TIMEOUT * 3);
    cluster.node(1).disk = copy.clone();
    assert!(!leads_at_once_after_a_restart(&mut cluster, 1));
    assert!(cluster.raft(1).is_older_copy());
    assert_eq!(cluster.node(1).disk.hard_state, copy.hard_state);
}

#[test]
fn a_sole_voter_waits_for_members_that_only_its_driver_knows() {
    let mut cluster = running(1, true);
    let node = cluster.node(1);
    let mut identity = Identity::from(node.disk.record.clone());
    identity.has_unlisted_members = true;
    let config = node.raft.config().clone();
    let mut raft = Raft::new(config, node.disk.recover(true), identity, 1, START).unwrap();
    raft.handle_timeout(START + (TIMEOUT - HEARTBEAT));
    assert_eq!(raft.role(), Role::Follower);
    raft.handle_timeout(START + TIMEOUT * 2);
    assert_eq!(raft.role(), Role::Candidate);
}

#[test]
fn a_sole_voter_leads_as_soon_as_it_has_bootstrapped_beside_a_learner() {
    let mut cluster = Cluster::with_identities(1, |config| {
        config.founders = config.founders.clone().with_learners([NodeId(2)]).unwrap();
    });
    cluster.boot(1, Disk::default());
    cluster.boot(2, Disk::default());
    while !cluster.raft(1).is_admitted() {
        assert!(cluster.now < START + TIMEOUT * 10);
        cluster.run(HEARTBEAT / 4);
    }
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn only_the_first_start_on_a_given_state_skips_the_promise() {
    let term = Term(1);
    let mut given = Disk::default();
    given.apply(Persist {
        hard_state: Some(HardState { term, vote: None }),
        snapshot: Some(Snapshot {
            position: Position {
                term,
                index: Index(8),
            },
            membership: Membership::of_voters([LEADER]).unwrap(),
            data: Default::default(),
        }),
        ..Persist::default()
    });
    let start = |identity: Identity| {
        let config = Config::new(LEADER, [LEADER]);
        let mut raft = Raft::new(config, given.recover(true), identity, 1, START).unwrap();
        raft.handle_timeout(START);
        raft
    };
    let first = start(Identity::new(DiskRecord::of_member(DiskId(7))));
    assert_eq!(first.role(), Role::Candidate);
    // The snapshot may be from a leader that has removed itself.
    let later = start(first.disk_record().cloned().into());
    assert_eq!(later.role(), Role::Follower);
    assert_eq!(start(Identity::before_records()).role(), Role::Follower);
}
