//! Elections after a hint that the leader's process has stopped.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Event, Message, Role, Term};
use quorate_transport::Wire;

use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, is_lease_setting};

const STEP: Duration = Duration::from_millis(1);
pub(super) const FIRST_TURN: Duration = Duration::from_millis(5);
const TURN: Duration = Duration::from_millis(25);

/// n1 leads, and its followers have heard it in this instant.
pub(super) fn led_by_n1(voters: u64, change: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(voters, change);
    cluster.elect(1);
    beat(&mut cluster, 1);
    cluster
}

pub(super) fn beat(cluster: &mut Cluster, leader: u64) {
    cluster.pass(HEARTBEAT);
    cluster.tick(leader);
    cluster.settle();
}

pub(super) fn hint(cluster: &mut Cluster, followers: &[u64], stopped: u64) {
    let now = cluster.now;
    for &id in followers {
        cluster.raft(id).handle_stopped(NodeId(stopped), now);
    }
}

pub(super) fn tick_all(cluster: &mut Cluster) {
    cluster.pass(STEP);
    cluster.ids().into_iter().for_each(|id| cluster.tick(id));
}

/// Runs until a member other than `old` leads. Returns that member, and how long it took.
pub(super) fn successor(cluster: &mut Cluster, old: u64) -> (u64, Duration) {
    let start = cluster.now;
    while cluster.now < start + TIMEOUT * 5 {
        tick_all(cluster);
        cluster.settle();
        if let Some(leader) = cluster.leaders().into_iter().find(|id| *id != old) {
            return (leader, cluster.now.since(start));
        }
    }
    panic!("no member has replaced n{old}");
}

pub(super) fn replace_n1(cluster: &mut Cluster) -> (u64, Duration) {
    cluster.crash(1);
    let followers = cluster.ids().split_off(1);
    hint(cluster, &followers, 1);
    successor(cluster, 1)
}

#[test]
fn by_default_the_first_voter_stands_at_once() {
    for voters in [3, 5] {
        let mut cluster = led_by_n1(voters, |_| {});
        assert_eq!(replace_n1(&mut cluster), (2, FIRST_TURN));
        assert_eq!(cluster.raft(2).term(), Term(2));
    }
}

#[test]
fn after_a_lease_read_the_first_voter_stands_when_its_promise_ends() {
    // The setting of a follower does not matter.
    for leases in [true, false] {
        let mut cluster = Cluster::with(3, |config| config.leases = leases);
        cluster.config.leases = true;
        cluster.restart(1);
        cluster.elect(1);
        let until = cluster.lease(1);
        assert_eq!(replace_n1(&mut cluster), (2, TIMEOUT + FIRST_TURN));
        assert!(until < cluster.now);
    }
}

#[test]
fn after_a_quiet_time_the_first_voter_stands_at_once_again() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.lease(1);
    // Up to five timeouts of asking, and the last promise.
    cluster.run(TIMEOUT * 6);
    assert_eq!(replace_n1(&mut cluster), (2, FIRST_TURN));
}

/// Like [`led_by_n1`], but n1 never answers whether its heartbeats bind.
fn led_without_an_answer() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.is_lost = is_lease_setting;
    cluster.elect(1);
    beat(&mut cluster, 1);
    cluster
}

#[test]
fn a_leader_of_0_1_4_binds_its_followers_unless_it_has_no_leases() {
    for takes_leases in [Some(true), None, Some(false)] {
        let mut cluster = led_without_an_answer();
        let now = cluster.now;
        let is_bound = takes_leases != Some(false);
        for id in [2, 3] {
            if let Some(flag) = takes_leases {
                let bytes = vec![1, 0, 0, 0, 0, 0, 0, 0, u8::from(flag)];
                let answer = Message::decode(5, 22, bytes.into()).unwrap();
                cluster.raft(id).handle_message(NodeId(1), answer, now);
            }
            assert_eq!(cluster.raft(id).clone().forget_leader(now), !is_bound);
            let mut asked = cluster.raft(id).clone();
            asked.campaign(now).unwrap();
            assert_eq!(asked.role() == Role::Follower, is_bound);
        }
        let wait = TIMEOUT * u32::from(is_bound);
        assert_eq!(replace_n1(&mut cluster), (2, wait + FIRST_TURN));
    }
}

#[test]
fn a_leader_that_never_answers_counts_as_one_with_leases() {
    let mut cluster = led_without_an_answer();
    (0..20).for_each(|_| beat(&mut cluster, 1));
    cluster.pass(HEARTBEAT);
    cluster.tick(1);
    let mut questions = 0;
    while let Some(next) = cluster.network.pop_front() {
        questions += usize::from(matches!(next.2, Message::LeaseSetting(_)));
        cluster.deliver(next);
    }
    assert_eq!(questions, 0, "the followers have given up asking");
    assert_eq!(replace_n1(&mut cluster), (2, TIMEOUT + FIRST_TURN));
}

#[test]
fn a_refused_message_keeps_the_greeting_of_its_receiver() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    cluster.is_lost = is_lease_setting;
    (1..=3).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(HEARTBEAT * 3);
    cluster.elect(1);
    for _ in 0..10 {
        cluster.pass(HEARTBEAT);
        cluster.tick(1);
        while let Some(next) = cluster.network.pop_front() {
            assert!(matches!(next.2, Message::Tagged(_)), "{next:?}");
            cluster.deliver(next);
        }
    }
    assert_eq!(cluster.raft(2).counters().dropped_messages, 0);
}

#[test]
fn an_answer_counts_only_in_its_term() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.restart(2);
    cluster.pass(HEARTBEAT);
    cluster.tick(1);
    let mut answers = Vec::new();
    while let Some(next) = cluster.network.pop_front() {
        if let (1, _, answer @ Message::LeaseSetting(_)) = &next {
            answers.push(answer.clone());
        }
        cluster.deliver(next);
    }

    cluster.is_lost = is_lease_setting;
    cluster.restart(1);
    cluster.elect(1);
    beat(&mut cluster, 1);
    cluster.is_lost = |_| false;
    for to in [2, 3] {
        cluster.deliver((1, to, answers[0].clone()));
    }
    assert_eq!(replace_n1(&mut cluster), (2, TIMEOUT + FIRST_TURN));
}

#[test]
fn a_restarted_follower_asks_again() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.restart(2);
    // Until the wait after its restart has ended.
    (0..10).for_each(|_| beat(&mut cluster, 1));
    assert_eq!(replace_n1(&mut cluster), (2, FIRST_TURN));
}

#[test]
fn a_hint_does_not_shorten_the_wait_after_a_restart() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.restart(3);
    let free_at = cluster.now + TIMEOUT;
    beat(&mut cluster, 1);
    replace_n1(&mut cluster);
    assert!((free_at..free_at + HEARTBEAT).contains(&cluster.now));
}

#[test]
fn an_operator_cannot_end_the_wait_after_a_restart() {
    // The last leader may have had another setting.
    let mut cluster = led_by_n1(3, |config| config.leases = false);
    cluster.crash(1);
    let now = cluster.now;
    for id in [2, 3] {
        cluster.restart(id);
        assert!(!cluster.raft(id).forget_leader(now));
    }
    cluster.raft(2).campaign(now).unwrap();
    assert_eq!(cluster.raft(2).role(), Role::Follower);
    assert_eq!(successor(&mut cluster, 1), (2, TIMEOUT));
}

#[test]
fn the_next_voter_stands_in_its_turn() {
    let mut cluster = led_by_n1(5, |_| {});
    cluster.crash(2);
    assert_eq!(replace_n1(&mut cluster), (3, FIRST_TURN + TURN));
}

#[test]
fn a_voter_with_an_older_log_leaves_the_election_to_the_next_one() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.cut.push((1, 2));
    cluster.propose(1, "x");
    cluster.settle();
    assert_eq!(replace_n1(&mut cluster), (3, FIRST_TURN + TURN));
}

#[test]
fn a_voter_stands_after_its_election_delay() {
    let mut cluster = led_by_n1(3, |config| config.election_delay = HEARTBEAT * 3);
    assert_eq!(replace_n1(&mut cluster), (2, HEARTBEAT * 3 + FIRST_TURN));
}

#[test]
fn a_voter_stands_again_if_the_other_hint_comes_late() {
    let mut cluster = led_by_n1(3, |_| {});
    // Only n2 can win.
    cluster.cut.push((1, 3));
    cluster.propose(1, "x");
    cluster.settle();
    cluster.crash(1);
    hint(&mut cluster, &[2], 1);
    cluster.run(HEARTBEAT);
    assert!(cluster.leaders().is_empty());
    hint(&mut cluster, &[3], 1);
    let (leader, gap) = successor(&mut cluster, 1);
    assert_eq!(leader, 2);
    assert!(gap <= TURN * 2, "{gap:?}");
}

#[test]
fn a_round_trip_that_is_longer_than_a_turn_splits_no_vote() {
    for voters in [3, 5] {
        for latency in (0..100).step_by(3).map(Duration::from_millis) {
            let mut cluster = led_by_n1(voters, |_| {});
            cluster.crash(1);
            hint(&mut cluster, &Vec::from_iter(2..=voters), 1);
            let deadline = cluster.now + FIRST_TURN + (latency + STEP) * 4 + TURN;
            let mut under_way = VecDeque::new();
            while cluster.leaders().is_empty() {
                assert!(cluster.now < deadline, "{voters} voters, {latency:?}");
                tick_all(&mut cluster);
                while let Some((_, next)) = under_way.pop_front_if(|(at, _)| *at <= cluster.now) {
                    cluster.deliver(next);
                }
                let arrival = cluster.now + latency;
                under_way.extend(cluster.network.drain(..).map(|next| (arrival, next)));
            }
        }
    }
}

#[test]
fn a_message_of_the_leader_cancels_a_hint() {
    for wait in [Duration::ZERO, STEP] {
        let mut cluster = led_by_n1(3, |_| {});
        hint(&mut cluster, &[2, 3], 1);
        cluster.pass(wait);
        cluster.propose(1, "x");
        cluster.settle();
        cluster.crash(1);
        assert!(successor(&mut cluster, 1).1 >= TIMEOUT);
    }
}

#[test]
fn a_hint_about_another_follower_changes_nothing() {
    let mut cluster = led_by_n1(5, |_| {});
    let before = cluster.raft(2).poll_timeout();
    hint(&mut cluster, &[1, 2, 3, 4], 5);
    assert_eq!(cluster.raft(2).poll_timeout(), before);
    cluster.run(TIMEOUT);
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn false_hints_in_a_minority_depose_no_leader() {
    for has_lease in [false, true] {
        let mut cluster = led_by_n1(5, |_| {});
        if has_lease {
            cluster.lease(1);
        }
        cluster.cut.extend([(1, 2), (1, 3)]);
        for _ in 0..100 {
            hint(&mut cluster, &[2, 3], 1);
            cluster.run(HEARTBEAT / 2);
        }
        assert_eq!(cluster.leaders(), [1]);
        assert!((1..=5).all(|id| cluster.raft(id).term() == Term(1)));
    }
}

#[test]
fn a_flood_of_hints_deposes_at_most_one_leader_in_each_election_timeout() {
    for voters in [3, 5] {
        let mut cluster = led_by_n1(voters, |_| {});
        let all = cluster.ids();
        let end = cluster.now + TIMEOUT * 4;
        let mut deposed_at = Vec::new();
        while cluster.now < end {
            let leader = cluster.leaders()[0];
            hint(&mut cluster, &all, leader);
            tick_all(&mut cluster);
            cluster.settle();
            if cluster.leaders() != [leader] {
                deposed_at.push(cluster.now);
            }
        }
        assert!(deposed_at.len() >= 3, "{deposed_at:?}");
        let is_apart = deposed_at.is_sorted_by(|one, next| *one + TIMEOUT <= *next);
        assert!(is_apart, "{deposed_at:?}");
    }
}

#[test]
fn a_proposal_to_a_stopped_leader_ends_with_its_leadership() {
    for is_reported in [true, false] {
        let mut cluster = Cluster::new(3);
        cluster.elect(1);
        beat(&mut cluster, 1);
        cluster.crash(1);
        if is_reported {
            hint(&mut cluster, &[2, 3], 1);
        }
        let now = cluster.now;
        let tickets = [2, 3].map(|id| cluster.raft(id).propose_anywhere("x".into(), now).unwrap());
        cluster.settle();
        cluster.run(HEARTBEAT);
        for (id, ticket) in [2, 3].into_iter().zip(tickets) {
            let unanswered = Event::ProposalUnanswered { ticket };
            assert_eq!(cluster.node(id).events.contains(&unanswered), is_reported);
        }
    }
}
