//! Disks that hang, crawl, or have lost the end of their log.

use std::time::Duration;

use quorate_raft_core::{Commitment, Entries, Event, HardState, LogRegression};

use super::admission::{leader, others, three};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};

/// Proposes a command with each heartbeat. A disk with a period syncs once in that many heartbeats,
/// and then only the writes that it had at the sync before. Returns when the leader changes.
fn work(cluster: &mut Cluster, periods: [u32; 3], beats: u32) -> Option<Duration> {
    let first = leader(cluster);
    let mut begun = [0; 3];
    cluster.sync_at_once = false;
    for beat in 1..=beats {
        let now = cluster.now;
        let _ = cluster.raft(first).propose("a".into(), now);
        for _ in 0..4 {
            cluster.run(HEARTBEAT / 4);
            let now = cluster.now;
            for (id, _) in (1..).zip(periods).filter(|(_, period)| *period == 0) {
                cluster.node(id).sync(now);
            }
        }
        for ((id, period), begun) in (1..).zip(periods).zip(&mut begun) {
            if beat.checked_rem(period) == Some(id) {
                let now = cluster.now;
                let node = cluster.node(id.into());
                let later = node.unsynced.split_off(*begun);
                node.sync(now);
                *begun = later.len();
                node.unsynced = later;
            }
        }
        if cluster.leaders().iter().any(|id| *id != first) {
            return Some(HEARTBEAT * beat);
        }
    }
    None
}

const HANGS: [u32; 3] = [u32::MAX, 0, 0];

fn led_by_one() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_as_soon_each_time() {
    let mut cluster = led_by_one();
    for _ in 0..4 {
        cluster.run(Duration::from_secs(1));
        let took = work(&mut cluster, HANGS, 100).unwrap().as_millis();
        assert!((1_500..2_000).contains(&took), "{took}");
        let now = cluster.now;
        assert_eq!(cluster.raft(1).explain(now).commit, Commitment::DiskStalls);
        cluster.sync_at_once = true;
        cluster.run(TIMEOUT);
        let now = cluster.now;
        let next = leader(&cluster);
        let first = cluster.raft(1).config().id;
        cluster.raft(next).transfer_leadership(first, now).unwrap();
    }
}

#[test]
fn a_leader_whose_application_waits_for_a_slow_disk_hands_over() {
    let took = work(&mut led_by_one(), [4, 0, 0], 100).unwrap();
    assert!(took < Duration::from_secs(4), "{took:?}");
}

#[test]
fn delays_do_not_add_up_across_fast_syncs() {
    let mut cluster = led_by_one();
    for _ in 0..20 {
        assert_eq!(work(&mut cluster, HANGS, 5), None);
        assert_eq!(work(&mut cluster, [0; 3], 3), None);
    }
    assert_eq!(cluster.raft(1).counters().transfers, 0);
}

#[test]
fn only_a_leader_returns_unsynced_entries_and_only_if_the_others_are_a_quorum() {
    let mut cluster = led_by_one();
    assert_eq!(work(&mut cluster, [u32::MAX, u32::MAX, 0], 2), None);
    assert!(cluster.raft(1).poll_unsynced().is_none());
    assert_eq!(work(&mut cluster, HANGS, 1), None);
    assert!(cluster.raft(2).poll_unsynced().is_none());

    let leader = cluster.raft(1);
    let Some(Event::Committed { entries }) = leader.poll_unsynced() else {
        panic!("both followers have synced the commands");
    };
    assert_eq!((entries.len(), leader.applied()), (3, leader.commit()));
    assert!(leader.poll_unsynced().is_none() && leader.poll_event().is_none());
    leader.compact(leader.applied());
    assert_eq!(leader.compacted(), leader.durable());
    assert!(leader.durable() < leader.applied());
}

#[test]
fn the_leadership_stays_if_all_disks_are_slow() {
    for period in [5, 10, 20, 50] {
        let mut cluster = led_by_one();
        assert_eq!(work(&mut cluster, [period; 3], 400), None, "{period}");
        // Even a transfer that fails stops proposals.
        assert_eq!(cluster.raft(1).counters().transfers, 0, "{period}");
    }
    assert!(work(&mut led_by_one(), [50, 0, 0], 400).is_some());
}

#[test]
fn the_leadership_stays_without_a_timeout_or_without_a_quorum_of_the_others() {
    let mut off = Cluster::with(3, |config| config.stall_timeout = Duration::ZERO);
    off.elect(1);
    let mut needed = led_by_one();
    needed.crash(3);
    for mut cluster in [off, needed] {
        assert_eq!(work(&mut cluster, HANGS, 100), None);
        assert_eq!(cluster.leaders(), [1]);
    }
}

#[test]
fn a_stall_without_a_hand_over_does_not_double_the_timeout() {
    let mut cluster = led_by_one();
    cluster.crash(3);
    assert_eq!(work(&mut cluster, HANGS, 40), None);
    cluster.sync_at_once = true;
    cluster.run(TIMEOUT);
    cluster.restart(3);
    cluster.run(TIMEOUT);
    assert!(work(&mut cluster, HANGS, 100).unwrap() < Duration::from_secs(2));
}

/// Member 1 leads, and its reads hang. It has synced commands that the members in `behind` lack,
/// and no longer has them in memory.
fn with_backlog(count: u64, behind: &[u64]) -> Cluster {
    let mut cluster = Cluster::with(count, |config| config.window_bytes = 1);
    cluster.elect(1);
    cluster.cut.extend(behind.iter().map(|id| (1, *id)));
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
        cluster.settle();
    }
    cluster.node(1).withholds = true;
    cluster.heal();
    cluster
}

#[test]
fn a_leader_that_cannot_load_its_backlog_steps_down() {
    for periods in [HANGS, [0; 3]] {
        let mut cluster = with_backlog(3, &[2, 3]);
        cluster.sync_at_once = false;
        work(&mut cluster, periods, 14);
        assert_eq!(cluster.leaders(), [1]);
        work(&mut cluster, periods, 30).expect("another leader");
        let now = cluster.now;
        assert_eq!(cluster.raft(1).explain(now).commit, Commitment::DiskStalls);

        cluster.sync_at_once = true;
        let next = leader(&cluster);
        cluster.propose(next, "d");
        cluster.run(HEARTBEAT);
        assert_eq!(cluster.applied(next), ["d"]);
    }
}

#[test]
fn a_leader_that_cannot_load_its_backlog_transfers_to_a_voter_that_has_it() {
    let mut cluster = with_backlog(5, &[2, 3, 4]);
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.leaders(), [5]);
    assert_eq!(cluster.applied(2), ["a", "b", "c"]);
}

#[test]
fn a_leader_that_cannot_load_what_it_must_apply_hands_over_after_five_timeouts() {
    let mut cluster = with_backlog(3, &[]);
    // The entry leaves the leader's memory between its sync and its commit.
    cluster.sync_at_once = false;
    for command in ["d", "e"] {
        cluster.propose(1, command);
    }
    cluster.sync_at_once = true;
    cluster.run(TIMEOUT * 7);
    assert_eq!(cluster.leaders(), [1]);
    assert_eq!(cluster.applied(1), ["a", "b", "c"]);
    cluster.run(TIMEOUT);
    assert_eq!(cluster.leaders(), [2]);
}

#[test]
fn a_load_moves_no_leadership_if_a_quorum_needs_none_or_the_others_are_no_quorum() {
    let mut needed = with_backlog(3, &[2, 3]);
    needed.crash(3);
    for mut cluster in [with_backlog(3, &[3]), needed] {
        cluster.run(TIMEOUT * 10);
        assert_eq!(cluster.leaders(), [1]);
        let counters = cluster.raft(1).counters();
        assert_eq!((counters.elected, counters.transfers), (1, 0));
    }
}

#[test]
fn a_slow_load_doubles_the_timeout_once() {
    let mut cluster = with_backlog(3, &[2, 3]);
    cluster.run(TIMEOUT * 5);
    let now = cluster.now;
    let node = cluster.node(1);
    let asked = node.events.iter().rev().find_map(|event| match event {
        Event::Load { from, .. } => Some(*from),
        _ => None,
    });
    node.withholds = false;
    (node.raft).provide_entries(asked.unwrap(), Entries::new(), now);
    assert_ne!(node.raft.explain(now).commit, Commitment::DiskStalls);
    let first = node.raft.config().id;
    let next = leader(&cluster);
    cluster.raft(next).transfer_leadership(first, now).unwrap();
    cluster.run(TIMEOUT);
    let usual = work(&mut led_by_one(), [4, 0, 0], 200).unwrap();
    let took = work(&mut cluster, [4, 0, 0], 200).unwrap();
    assert!(
        (usual * 3 / 2..usual * 3).contains(&took),
        "{took:?}, {usual:?}"
    );
}

/// Only a member with peers repairs its log.
#[test]
fn a_founder_has_peers_before_its_first_commit() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    for id in 1..=3 {
        cluster.boot(id, Disk::default());
    }
    for _ in 0..100 {
        cluster.run(HEARTBEAT / 4);
        for id in 1..=3 {
            let record = cluster.node(id).disk.record.as_ref().unwrap();
            assert_eq!(record.has_peers(), record.cluster().is_some());
        }
    }
    assert_eq!(cluster.leaders().len(), 1);
}

/// Starts a member without its last entry, as after a repair of its log.
fn cut(cluster: &mut Cluster, id: u64) {
    let disk = &mut cluster.node(id).disk;
    let last = disk.entries.pop().unwrap().position;
    disk.record.as_mut().unwrap().note_loss(last);
    let term = disk.hard_state.term.next();
    disk.hard_state = HardState { term, vote: None };
    cluster.restart(id);
}

#[test]
fn a_damaged_member_elects_nobody_who_lacks_its_entries_and_then_heals() {
    for regression in [LogRegression::Resynchronise, LogRegression::Halt] {
        let mut cluster = three();
        cluster.config.log_regression = regression;
        let first = leader(&cluster);
        let [damaged, late] = others(first);
        cluster.crash(late);
        let written = cluster.propose(first, "a");
        cluster.run(HEARTBEAT);
        cluster.crash(first);
        cut(&mut cluster, damaged);
        cluster.restart(late);
        cluster.run(TIMEOUT * 10);
        assert_eq!(cluster.leaders(), [0; 0]);
        assert_eq!(cluster.raft(damaged).status().lost, Some(written));

        cluster.restart(first);
        cluster.run(TIMEOUT * 6);
        assert_eq!(cluster.applied(damaged), ["a"]);
        assert_eq!(
            cluster.node(damaged).disk.record.as_ref().unwrap().lost(),
            None
        );
    }
}

#[test]
fn a_cluster_without_a_whole_log_waits_for_a_recovery() {
    let mut cluster = three();
    for command in ["a", "b"] {
        cluster.propose(leader(&cluster), command);
        cluster.run(HEARTBEAT);
    }
    (1..=3).for_each(|id| cut(&mut cluster, id));
    cluster.run(TIMEOUT * 10);
    let now = cluster.now;
    assert!(cluster.raft(1).explain(now).to_string().contains("recover"));
    cluster
        .raft(1)
        .recover(Some(Vec::new()), None, now)
        .unwrap();
    cluster.run(TIMEOUT * 8);
    for id in 1..=3 {
        assert_eq!(cluster.applied(id), ["a"]);
        assert_eq!(cluster.node(id).disk.record.as_ref().unwrap().lost(), None);
    }
}
