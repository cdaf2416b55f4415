//! The promises on which a lease rests: who asks for them, and what keeps them.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Message, Position, ReadError, Role, Save};

use super::stopped::{FIRST_TURN, hint, led_by_n1, replace_n1, successor};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, private_number};

const SHORT: Duration = Duration::from_millis(500);
const LONG: Duration = Duration::from_secs(2);

fn is_request(message: &Message) -> bool {
    matches!(message.clone().untagged(), Message::PromiseRequest(_))
}

fn has_lease(cluster: &mut Cluster) -> bool {
    let now = cluster.now;
    cluster.raft(1).lease_read(now).is_ok()
}

/// Lets time pass, and counts the requests for promises.
fn requests_in(cluster: &mut Cluster, span: Duration) -> usize {
    let end = cluster.now + span;
    let mut count = 0;
    while cluster.now < end {
        cluster.pass(HEARTBEAT);
        cluster.tick(1);
        while let Some(next) = cluster.network.pop_front() {
            count += usize::from(is_request(&next.2));
            cluster.deliver(next);
        }
    }
    count
}

/// n1 leads. Each member has a record and its own election timeout.
fn with_timeouts(timeouts: &[Duration]) -> Cluster {
    let mut cluster = Cluster::with_identities(timeouts.len() as u64, |_| {});
    for (id, timeout) in (1..).zip(timeouts) {
        cluster.config.election_timeout = *timeout;
        cluster.boot(id, Disk::default());
    }
    cluster.run(HEARTBEAT * 3);
    let now = cluster.now;
    cluster.raft(1).campaign(now).unwrap();
    cluster.run(HEARTBEAT * 4);
    assert_eq!(cluster.leaders(), [1]);
    cluster
}

fn restart_with(cluster: &mut Cluster, id: u64, timeout: Duration) {
    cluster.config.election_timeout = timeout;
    cluster.restart(id);
}

/// The length of promises on the disk of a member.
fn saved_length(cluster: &mut Cluster, id: u64) -> Duration {
    let record = &cluster.node(id).disk.record;
    Duration::from_millis(private_number(record, "promise_ms"))
}

#[test]
fn heartbeats_give_no_lease_and_the_first_lease_read_asks_for_one() {
    let mut cluster = led_by_n1(3, |_| {});
    let now = cluster.now;
    cluster.raft(1).read(now).unwrap();
    assert_eq!(requests_in(&mut cluster, TIMEOUT * 2), 0);
    let now = cluster.now;
    for _ in 0..10 {
        assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    }
    cluster.drain(1);
    let sent = cluster.network.iter();
    let sent = Vec::from_iter(sent.map(|(_, to, message)| (*to, is_request(message))));
    assert_eq!(sent, [(2, true), (3, true)]);
    cluster.settle();
    assert!(has_lease(&mut cluster));
}

#[test]
fn members_that_only_answer_heartbeats_give_no_lease() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.is_lost = is_request;
    for _ in 0..20 {
        assert!(!has_lease(&mut cluster));
        cluster.run(HEARTBEAT);
    }
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn a_leader_without_leases_never_asks() {
    let mut cluster = led_by_n1(3, |config| config.leases = false);
    for _ in 0..3 {
        assert!(!has_lease(&mut cluster));
        assert_eq!(requests_in(&mut cluster, HEARTBEAT), 0);
    }
    assert_eq!(replace_n1(&mut cluster), (2, FIRST_TURN));
}

#[test]
fn regular_reads_keep_the_lease() {
    // With the longer pauses, a read finds the rest of a lease for which the leader no longer asks.
    for pause in [10, 39, 47, 48, 52, 55].map(|beats| HEARTBEAT * beats) {
        let mut cluster = led_by_n1(3, |_| {});
        cluster.lease(1);
        for _ in 0..3 {
            cluster.run(pause);
            assert!(has_lease(&mut cluster), "{pause:?}");
            cluster.run(TIMEOUT);
            assert!(has_lease(&mut cluster), "{pause:?}");
        }
    }
}

#[test]
fn the_leader_stops_asking_four_to_five_timeouts_after_the_last_read() {
    let mut cluster = led_by_n1(3, |_| {});
    cluster.lease(1);
    assert_eq!(requests_in(&mut cluster, TIMEOUT * 4), 2 * 40);
    requests_in(&mut cluster, TIMEOUT);
    assert_eq!(requests_in(&mut cluster, TIMEOUT), 0);
    assert!(!has_lease(&mut cluster));
}

#[test]
fn requests_push_no_heartbeat_out_of_a_small_outbox() {
    let mut cluster = led_by_n1(5, |config| config.max_outbox = 5);
    cluster.lease(1);
    cluster.pass(HEARTBEAT);
    let now = cluster.now;
    cluster.raft(1).read(now).unwrap();
    cluster.settle();
    let mut events = cluster.node(1).events.iter();
    assert!(events.any(|it| matches!(it, Event::ReadReady { .. })));
}

#[test]
fn a_lease_is_as_short_as_the_promises_of_its_quorum() {
    let mut cluster = with_timeouts(&[LONG, SHORT, SHORT]);
    let until = cluster.lease(1);
    cluster.isolate(1);
    hint(&mut cluster, &[2, 3], 1);
    assert_eq!(successor(&mut cluster, 1), (2, SHORT + FIRST_TURN));
    assert!(until < cluster.now);
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    assert!(!has_lease(&mut cluster));
}

#[test]
fn a_lease_ends_in_time_if_clocks_are_8_percent_off() {
    for (drift_ppm, is_safe) in [(None, true), (Some(10_000), false)] {
        let mut cluster = led_by_n1(3, |config| {
            config.clock_drift_ppm = drift_ppm.unwrap_or(config.clock_drift_ppm);
        });
        let on_the_leader = cluster.lease(1).since(cluster.now);
        let (_, on_the_followers) = replace_n1(&mut cluster);
        // In real time, if the leader's clock is slow and those of the followers are fast.
        let lease = on_the_leader * 100 / 92;
        let election = on_the_followers * 100 / 108;
        assert_eq!(lease < election, is_safe, "{lease:?}, {election:?}");
    }
}

#[test]
fn a_restart_with_a_shorter_timeout_keeps_the_longer_promise() {
    for restarts in [1, 2] {
        let mut cluster = with_timeouts(&[LONG, LONG, SHORT]);
        cluster.cut.push((1, 3));
        let until = cluster.lease(1);
        assert!(until > cluster.now + SHORT * 3);
        cluster.isolate(1);
        let mut restarted = cluster.now;
        for _ in 0..restarts {
            restarted = cluster.now;
            restart_with(&mut cluster, 2, SHORT);
            cluster.run(SHORT + HEARTBEAT);
        }
        let now = cluster.now;
        assert!(!cluster.raft(2).forget_leader(now));
        cluster.raft(2).campaign(now).unwrap();
        cluster.settle();
        successor(&mut cluster, 1);
        assert!(cluster.now >= restarted + LONG, "{restarts} restarts");
    }
}

#[test]
fn the_record_gets_a_shorter_length_when_the_longer_one_has_passed() {
    let mut cluster = with_timeouts(&[LONG, LONG, SHORT]);
    restart_with(&mut cluster, 2, SHORT);
    cluster.run(LONG - HEARTBEAT);
    assert_eq!(saved_length(&mut cluster, 2), LONG);
    cluster.run(HEARTBEAT * 2);
    assert_eq!(saved_length(&mut cluster, 2), SHORT);
    cluster.restart(2);
    cluster.run(SHORT);
    assert_eq!(replace_n1(&mut cluster), (2, FIRST_TURN));
}

#[test]
fn a_longer_promise_waits_for_its_record_and_nothing_else_does() {
    for is_full in [false, true] {
        let mut cluster = with_timeouts(&[LONG, SHORT, SHORT]);
        cluster.crash(3);
        let saved = cluster.node(2).disk.record.clone().unwrap();
        cluster.sync_at_once = false;
        restart_with(&mut cluster, 2, LONG);
        cluster.drain(2);
        let now = cluster.now;
        cluster.node(2).sync(now);
        assert_eq!(cluster.node(2).disk.record.as_ref(), Some(&saved));

        for _ in 0..5 {
            assert!(!has_lease(&mut cluster));
            cluster.run(HEARTBEAT);
            let now = cluster.now;
            cluster.node(1).sync(now);
            let node = cluster.node(2);
            while let Some(write) = node.unsynced.pop_front_if(|_| is_full) {
                let may_wait =
                    matches!(write.what, Save::Record(it) if it.is_optional_change_of(&saved));
                assert!(may_wait);
                node.raft.handle_unsaved_record(write.receipt, now);
                node.raft.handle_written(write.receipt, now);
            }
        }
        let now = cluster.now;
        cluster.raft(1).read(now).unwrap();
        cluster.settle();
        let mut events = cluster.node(1).events.iter();
        assert!(events.any(|it| matches!(it, Event::ReadReady { .. })));

        cluster.sync_at_once = true;
        cluster.raft(2).retry_record(now);
        cluster.run(HEARTBEAT * 2);
        assert_eq!(saved_length(&mut cluster, 2), LONG);
        assert!(cluster.lease(1) > cluster.now + SHORT * 3);
    }
}

/// n1 is the only voter, and has given a permit. It then makes n2 a voter.
fn promote_beside_a_permit(is_lost: fn(&Message) -> bool) -> (Cluster, Position) {
    let mut cluster = with_timeouts(&[TIMEOUT]);
    cluster.boot(2, Disk::default());
    cluster.change(1, |it| it.learner(NodeId(2))).unwrap();
    cluster.run(TIMEOUT);
    cluster.is_lost = is_lost;
    cluster.lease(1);
    let change = cluster.change(1, |it| it.voter(NodeId(2))).unwrap();
    cluster.settle();
    (cluster, change)
}

#[test]
fn a_membership_whose_quorum_has_promised_is_committed_at_once() {
    let (mut cluster, change) = promote_beside_a_permit(|_| false);
    assert_eq!(cluster.raft(1).commit(), change.index);
    assert!(has_lease(&mut cluster));
}

#[test]
fn a_membership_without_promises_waits_for_the_open_permits() {
    for is_read in [false, true] {
        let (mut cluster, change) = promote_beside_a_permit(is_request);
        let changed_at = cluster.now;
        assert!(!has_lease(&mut cluster));
        while cluster.raft(1).commit() < change.index {
            assert!(cluster.now < changed_at + TIMEOUT * 2, "it is committed");
            let now = cluster.now;
            // Each read postpones the next heartbeat.
            if is_read {
                cluster.raft(1).read(now).unwrap();
            }
            cluster.run(HEARTBEAT / 4);
        }
        assert!(cluster.now >= changed_at + TIMEOUT * 9 / 11);
    }
}

/// The timeout that commits a joint membership also appends the final one, about which the leader
/// must ask the absent n4.
#[test]
fn a_timeout_that_changes_the_members_leaves_nothing_due() {
    let mut cluster = with_timeouts(&[TIMEOUT]);
    cluster.boot(2, Disk::default());
    cluster.boot(3, Disk::default());
    for id in [2, 3, 4] {
        cluster.change(1, |it| it.learner(NodeId(id))).unwrap();
        cluster.run(TIMEOUT);
    }
    cluster.is_lost = is_request;
    let until = cluster.lease(1);
    let joint = cluster.change(1, |it| it.voter(NodeId(2)).voter(NodeId(3)));
    let joint = joint.unwrap().index;
    cluster.settle();
    assert!(cluster.raft(1).commit() < joint);

    cluster.now = until;
    cluster.tick(1);
    assert!(cluster.raft(1).membership_index() > joint);
    assert!(cluster.raft(1).poll_timeout() > Some(until));
}

#[test]
fn a_later_entry_with_an_address_does_not_commit_the_waiting_membership() {
    let (mut cluster, change) = promote_beside_a_permit(is_request);
    cluster.port += 1;
    cluster.restart(2);
    cluster.run(HEARTBEAT * 3);
    assert!(cluster.raft(2).membership_index() > change.index);
    assert!(cluster.raft(1).commit() < change.index);
    cluster.run(TIMEOUT);
    assert!(cluster.raft(1).commit() > change.index);
}
