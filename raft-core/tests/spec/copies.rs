//! A member comes back on an older copy of its disk.

use bytes::BytesMut;
use quorate_clocks::NodeId;
use quorate_raft_core::{Conflict, DiskRecord, Leadership, Save};

use super::admission::{conflicts, leader, others, three};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};

/// Three members, of which only `first` runs. It has committed "a" together with `copied`.
struct Scene {
    cluster: Cluster,
    first: u64,
    copied: u64,
    behind: u64,
    /// The disk of `copied` before its last start.
    copy: Disk,
}

fn scene() -> Scene {
    let mut cluster = three();
    let first = leader(&cluster);
    let [copied, behind] = others(first);
    let copy = cluster.node(copied).disk.clone();
    restart(&mut cluster, copied);
    cluster.crash(behind);
    cluster.propose(first, "a");
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(first), ["a"]);
    cluster.crash(copied);
    Scene {
        cluster,
        first,
        copied,
        behind,
        copy,
    }
}

/// The leader is down, and the member that lags has met the copy.
fn caught() -> Scene {
    let mut it = scene();
    it.cluster.crash(it.first);
    it.cluster.boot(it.copied, it.copy.clone());
    for _ in 0..40 {
        restart(&mut it.cluster, it.copied);
    }
    it.cluster.restart(it.behind);
    it.cluster.run(TIMEOUT * 6);
    assert_eq!(it.cluster.leaders(), [0; 0]);
    it
}

fn restart(cluster: &mut Cluster, id: u64) {
    cluster.restart(id);
    cluster.run(HEARTBEAT * 2);
}

fn assert_no_conflicts(cluster: &mut Cluster) {
    for id in cluster.ids() {
        assert_eq!(conflicts(cluster, id), []);
    }
}

/// Makes the counts unreadable, which has the effect of a release that drops them.
fn roll_back(cluster: &mut Cluster, id: u64) {
    let record = cluster.node(id).disk.record.as_mut().unwrap();
    let mut bytes = BytesMut::new();
    record.encode(&mut bytes);
    let mark = bytes.windows(4).position(|it| it == [0, 0, 0x9f, 0xc0]);
    bytes[mark.unwrap() + 3] = 0;
    *record = DiskRecord::decode(&mut bytes.freeze()).unwrap();
}

#[test]
fn a_copy_elects_nobody_until_a_leader_has_repaired_it() {
    let mut it = caught();
    let cluster = &mut it.cluster;
    let peer = NodeId(it.copied);
    for id in [it.copied, it.behind] {
        assert_eq!(conflicts(cluster, id), [Conflict::OlderCopy { peer }]);
    }
    let now = cluster.now;
    let explained = cluster.raft(it.copied).explain(now);
    assert_eq!(explained.leadership, Leadership::OlderCopy);

    cluster.restart(it.first);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.raft(it.behind).status().conflicts, []);
    cluster.crash(it.first);
    cluster.restart(it.copied);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.applied(leader(cluster)), ["a"]);

    cluster.boot(it.copied, it.copy);
    cluster.run(HEARTBEAT);
    assert!(cluster.raft(it.copied).is_older_copy(), "a second time");
}

#[test]
fn the_verdict_outlasts_a_restart_and_the_memory_of_the_peer() {
    let mut it = caught();
    roll_back(&mut it.cluster, it.behind);
    it.cluster.restart(it.behind);
    it.cluster.restart(it.copied);
    it.cluster.run(TIMEOUT * 6);
    assert_eq!(it.cluster.leaders(), [0; 0]);
    assert!(it.cluster.raft(it.copied).is_older_copy());
}

/// The copy may have forgotten that it has elected another leader.
#[test]
fn a_copy_confirms_no_leader() {
    let mut it = scene();
    it.cluster.boot(it.copied, it.copy);
    it.cluster.propose(it.first, "b");
    it.cluster.run(TIMEOUT * 6);
    assert_eq!(it.cluster.applied(it.first), ["a"]);
    assert!(it.cluster.raft(it.copied).is_older_copy());
}

#[test]
fn a_recovery_on_either_survivor_ends_the_verdict() {
    for is_on_copy in [true, false] {
        let mut it = caught();
        let cluster = &mut it.cluster;
        let id = if is_on_copy { it.copied } else { it.behind };
        let now = cluster.now;
        cluster.raft(id).recover(None, None, now).unwrap();
        cluster.run(TIMEOUT * 9);
        cluster.propose(id, "b");
        cluster.run(HEARTBEAT * 2);
        assert_eq!(cluster.applied(it.copied), ["b"]);
        assert!(!cluster.raft(it.copied).is_older_copy());
    }
}

#[test]
fn the_original_can_return_while_the_copy_awaits_its_repair() {
    let mut it = scene();
    let cluster = &mut it.cluster;
    let original = cluster.node(it.copied).disk.clone();
    cluster.crash(it.first);
    cluster.boot(it.copied, it.copy);
    restart(cluster, it.behind);
    assert!(cluster.raft(it.copied).is_older_copy());
    cluster.boot(it.copied, original);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.applied(it.behind), ["a"]);
}

#[test]
fn a_peer_that_has_missed_the_repair_does_not_repeat_the_verdict() {
    let mut cluster = Cluster::with_identities(5, |_| {});
    (1..=5).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(HEARTBEAT);
    cluster.elect(1);
    let copy = cluster.node(2).disk.clone();
    restart(&mut cluster, 2);
    cluster.crash(3);
    cluster.boot(2, copy);
    cluster.run(TIMEOUT * 2);
    assert!(!cluster.raft(2).is_older_copy());
    restart(&mut cluster, 3);
    assert_eq!(conflicts(&mut cluster, 2).len(), 1);
}

#[test]
fn a_rollback_is_no_copy_and_the_guard_returns_after_it() {
    let mut cluster = three();
    let [id, _] = others(leader(&cluster));
    (0..3).for_each(|_| restart(&mut cluster, id));
    roll_back(&mut cluster, id);
    restart(&mut cluster, id);
    assert_no_conflicts(&mut cluster);

    let copy = cluster.node(id).disk.clone();
    restart(&mut cluster, id);
    cluster.boot(id, copy);
    cluster.run(TIMEOUT);
    assert_eq!(conflicts(&mut cluster, id).len(), 1);
}

#[test]
fn a_crash_before_any_record_is_durable_is_no_copy() {
    for saved in 0..4 {
        let mut cluster = three();
        let [id, _] = others(leader(&cluster));
        cluster.restart(id);
        // The test drives this member, whose disk hangs after `saved` records.
        let mut node = cluster.nodes.remove(&id).unwrap();
        cluster.elsewhere = vec![id];
        let mut left = saved;
        for _ in 0..20 {
            let now = cluster.now;
            for (from, _, message) in cluster.escaped.drain(..) {
                node.raft.handle_message(NodeId(from), message, now);
            }
            node.raft.handle_timeout(now);
            while left > 0
                && let Some(write) = node.raft.poll_write()
            {
                left -= usize::from(matches!(write.what, Save::Record(_)));
                node.disk.save(write.what);
                node.raft.handle_written(write.receipt, now);
            }
            while let Some(sent) = node.raft.poll_transmit() {
                cluster.network.push_back((id, sent.to.0, sent.message));
            }
            cluster.run(HEARTBEAT);
        }
        cluster.elsewhere.clear();
        cluster.boot(id, node.disk);
        cluster.run(TIMEOUT);
        assert_no_conflicts(&mut cluster);
    }
}

#[test]
fn late_greetings_accuse_no_original_and_excuse_no_copy() {
    let mut cluster = three();
    let [id, _] = others(leader(&cluster));
    let mut late = Vec::new();
    let mut copy = Disk::default();
    for _ in 0..3 {
        copy = cluster.node(id).disk.clone();
        cluster.restart(id);
        cluster.tick(id);
        while let Some(next) = cluster.network.pop_front() {
            late.push(next.clone());
            cluster.deliver(next);
        }
    }
    for message in late.iter().rev() {
        cluster.deliver(message.clone());
    }
    cluster.run(TIMEOUT * 2);
    assert_no_conflicts(&mut cluster);

    cluster.boot(id, copy);
    for message in &late[..late.len() / 2] {
        cluster.deliver(message.clone());
    }
    cluster.run(TIMEOUT);
    assert_eq!(conflicts(&mut cluster, id).len(), 1);
}
