//! The id of a cluster, strangers with the same founders and ids, and who may stop a member.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Admission, ClusterId, Commit, Conflict, Event, Index, Message, Rejection, Role, Term,
};

use super::admission::{conflicts, leader, others, rejection, three};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};

pub(super) fn id(cluster: &mut Cluster, member: u64) -> Option<ClusterId> {
    cluster.raft(member).status().cluster
}

/// Three founders, of which these have started. `seed` must differ between clusters. They have old
/// directories, so the cluster gets an id only when all have met.
fn founded(running: &[u64], seed: u64) -> Cluster {
    let mut cluster = Cluster::with_identities(3, |_| {});
    cluster.seed = seed;
    for &id in running {
        cluster.boot_upgraded(id);
    }
    cluster.run(TIMEOUT * 15);
    cluster
}

fn add(cluster: &mut Cluster, id: u64) {
    cluster
        .change(leader(cluster), |change| change.learner(NodeId(id)))
        .unwrap();
    cluster.run(TIMEOUT);
}

/// From now on, the address of `id` leads to the other cluster.
fn cross(cluster: &mut Cluster, id: u64) {
    cluster.elsewhere.push(id);
    let now = cluster.now;
    for member in cluster.ids() {
        cluster.raft(member).handle_unreachable(NodeId(id), now);
    }
}

/// Runs both clusters. Only greetings may go from one to the other.
fn run_both(one: &mut Cluster, other: &mut Cluster, span: Duration) {
    fn pass(from: &mut Cluster, to: &mut Cluster) {
        from.run(HEARTBEAT / 4);
        let elsewhere = std::mem::take(&mut to.elsewhere);
        for escaped in from.escaped.drain(..) {
            assert!(matches!(escaped.2, Message::Greeting(_)), "{escaped:?}");
            to.deliver(escaped);
        }
        to.elsewhere = elsewhere;
    }
    for _ in 0..span.as_millis() / (HEARTBEAT / 4).as_millis() {
        pass(one, other);
        pass(other, one);
    }
}

#[track_caller]
fn assert_healthy(cluster: &mut Cluster, members: &[u64]) {
    cluster.propose(leader(cluster), "healthy");
    cluster.run(HEARTBEAT * 3);
    for &id in members {
        assert_eq!(rejection(cluster, id), None);
        assert_eq!(cluster.applied(id), ["healthy"]);
    }
}

#[test]
fn a_new_cluster_gets_an_id_with_all_disks_and_addresses() {
    let mut cluster = three();
    let drawn = id(&mut cluster, 1);
    assert!(drawn.is_some() && drawn != id(&mut founded(&[1, 2, 3], 100), 1));
    for member in 1..=3 {
        cluster.restart(member);
        assert_eq!(id(&mut cluster, member), drawn);
        let disk = cluster.raft(member).disk_record().unwrap().disk;
        let contact = cluster
            .raft(1)
            .membership()
            .contact(NodeId(member))
            .unwrap();
        assert_eq!(
            (contact.disk, &contact.address),
            (Some(disk), &format!("n{member}:1"))
        );
    }
    cluster.run(TIMEOUT * 4);
    cluster.boot(4, Disk::default());
    add(&mut cluster, 4);
    assert_eq!([1, 4].map(|member| id(&mut cluster, member)), [drawn; 2]);
}

/// Founders without a cluster id. The first one leads, and the last one cannot greet.
fn with_a_bare_founder(count: u64) -> Cluster {
    let mut cluster = Cluster::with_identities(count, |_| {});
    cluster.bare = vec![count];
    (1..=count).for_each(|id| cluster.boot_upgraded(id));
    cluster.run(HEARTBEAT);
    cluster.elect(1);
    cluster.run(TIMEOUT * 5);
    cluster
}

#[test]
fn the_id_waits_until_all_members_greet_and_then_keeps_bare_ones_out() {
    let mut cluster = with_a_bare_founder(3);
    assert_eq!(cluster.raft(3).membership().cluster(), None);
    assert_healthy(&mut cluster, &[1, 2, 3]);
    cluster.bare = vec![4];
    cluster.restart(3);
    cluster.run(TIMEOUT * 2);
    assert!(id(&mut cluster, 3).is_some());
    cluster.boot(4, Disk::default());
    add(&mut cluster, 4);
    assert_eq!(cluster.raft(4).last().index, Index::ZERO);
    let leader = leader(&cluster);
    let peer = NodeId(4);
    let commit = Commit {
        term: Term(1),
        commit: Index::ZERO,
    };
    cluster.deliver((4, leader, Message::Commit(commit)));
    assert_eq!(
        conflicts(&mut cluster, leader),
        [Conflict::OldVersion { peer }]
    );
    assert!(!cluster.raft(leader).trusts(peer));
}

/// The leader appends the id, and is cut off before anybody else has it.
#[test]
fn an_id_that_is_lost_is_adopted_by_nobody() {
    let mut cluster = with_a_bare_founder(3);
    let first = leader(&cluster);
    cluster.bare.clear();
    cluster.restart(3);
    cluster.drain(3);
    while cluster.raft(first).membership().cluster().is_none() {
        match cluster.network.pop_front() {
            Some(next) => cluster.deliver(next),
            None => {
                cluster.pass(HEARTBEAT);
                cluster.tick(first);
            }
        }
    }
    let lost = cluster.raft(first).membership().cluster();
    cluster.isolate(first);
    cluster.run(TIMEOUT * 5);
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    let drawn = id(&mut cluster, first);
    assert!(drawn.is_some() && drawn != lost);
    assert_eq!([1, 2, 3].map(|member| id(&mut cluster, member)), [drawn; 3]);
}

/// The founders are the same. Either cluster may lack an id, because one of its founders has never
/// started.
#[test]
fn adding_a_member_of_another_cluster_harms_neither() {
    let all = &[1, 2, 3][..];
    for (ours, theirs) in [(all, all), (all, &[1, 2]), (&[1, 2], all)] {
        let mut one = founded(ours, 100);
        let mut other = founded(theirs, 200);
        other.boot(4, Disk::default());
        add(&mut other, 4);
        other.run(TIMEOUT * 2);
        let before = other.node(4).disk.record.clone();
        add(&mut one, 4);
        cross(&mut one, 4);
        run_both(&mut one, &mut other, TIMEOUT * 5);
        assert!(matches!(
            conflicts(&mut other, 4)[..],
            [Conflict::OtherCluster { .. }, ..]
        ));
        assert_eq!(other.node(4).disk.record, before);
        assert_healthy(&mut one, ours);
        assert_healthy(&mut other, &[theirs, &[4]].concat());
    }
}

/// Both sides reach a stranger for a while, and each gets answers.
#[test]
fn swapped_addresses_end_nobody_and_carry_no_entries() {
    let all = &[1, 2, 3][..];
    for (ours, theirs) in [(all, all), (all, &[1, 2]), (&[1, 2], &[1, 2])] {
        let mut one = founded(ours, 100);
        let mut other = founded(theirs, 200);
        // So that both have records, and one has a verdict for every id.
        for cluster in [&mut one, &mut other] {
            add(cluster, 4);
        }
        cross(&mut one, 1);
        cross(&mut other, 2);
        run_both(&mut one, &mut other, TIMEOUT * 8);
        for (cluster, members) in [(&mut one, ours), (&mut other, theirs)] {
            cluster.elsewhere.clear();
            cluster.run(TIMEOUT * 6);
            assert_healthy(cluster, members);
        }
    }
}

/// The stranger knows the id as removed, and its majority confirms that.
#[test]
fn no_other_cluster_removes_a_member() {
    for running in [&[1, 2, 3][..], &[1, 2]] {
        let mut one = founded(running, 100);
        let mut other = founded(&[1, 2, 3], 200);
        let judge = leader(&other);
        let gone = if judge == 1 { 2 } else { 1 };
        other
            .change(judge, |change| change.remove(NodeId(gone)))
            .unwrap();
        other.run(TIMEOUT);
        other.crash(gone);
        one.isolate(gone);
        one.run(TIMEOUT * 4);
        one.heal();
        cross(&mut other, gone);
        (1..=3).for_each(|id| cross(&mut one, id));
        run_both(&mut one, &mut other, TIMEOUT * 5);
        assert!(!conflicts(&mut one, gone).is_empty());
        assert_eq!(rejection(&mut one, gone), None);
    }
}

#[test]
fn a_member_that_was_removed_before_the_cluster_had_an_id_is_told() {
    let mut cluster = with_a_bare_founder(4);
    let leader = leader(&cluster);
    let old = 3;
    cluster.crash(old);
    cluster
        .change(leader, |change| change.remove(NodeId(old)))
        .unwrap();
    cluster.run(TIMEOUT * 2);
    cluster.bare.clear();
    cluster.restart(4);
    cluster.run(TIMEOUT * 2);
    assert!(id(&mut cluster, leader).is_some());
    cluster.restart(old);
    cluster.run(TIMEOUT * 2);
    assert_eq!(
        rejection(&mut cluster, old),
        Some(Rejection::Removed { by: NodeId(leader) })
    );
}

/// The third founder never starts, so the membership has no list of removed members.
#[test]
fn a_cluster_without_records_tells_a_removed_member() {
    let mut cluster = founded(&[1, 2], 100);
    cluster.boot(4, Disk::default());
    add(&mut cluster, 4);
    let leader = leader(&cluster);
    cluster
        .change(leader, |change| change.remove(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT * 7);
    assert_eq!(
        rejection(&mut cluster, 4),
        Some(Rejection::Removed { by: NodeId(leader) })
    );
}

/// The member is down while it is removed. The leader that has done so is cut off, and the next one
/// adds the member again.
#[test]
fn a_deposed_leader_ends_nobody() {
    let mut cluster = three();
    for id in [4, 5] {
        cluster.boot(id, Disk::default());
        add(&mut cluster, id);
        cluster
            .change(leader(&cluster), |change| change.voter(NodeId(id)))
            .unwrap();
        cluster.run(TIMEOUT);
    }
    let deposed = leader(&cluster);
    let [member, _] = others(deposed);
    cluster.crash(member);
    cluster
        .change(deposed, |change| change.remove(NodeId(member)))
        .unwrap();
    cluster.run(HEARTBEAT * 2);
    // Its clock stands still.
    cluster.crash(deposed);
    cluster.run(TIMEOUT * 5);
    add(&mut cluster, member);
    cluster.node(deposed).up = true;
    cluster.restart(member);
    let between =
        |(from, to): &(u64, u64)| [*from, *to].iter().all(|id| [member, deposed].contains(id));
    cluster.isolate(deposed);
    cluster.isolate(member);
    cluster.cut.retain(|link| !between(link));
    cluster.tick(member);
    cluster.settle();
    assert_eq!(cluster.raft(deposed).role(), Role::Leader);
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    assert_healthy(&mut cluster, &[1, 2, 3, 4, 5]);
}

/// The leader removes a running member, and adds it again. Then a verdict of before arrives.
#[test]
fn a_late_verdict_ends_no_member_that_was_added_again() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [member, _] = others(leader);
    cluster.crash(member);
    cluster
        .change(leader, |change| change.remove(NodeId(member)))
        .unwrap();
    cluster.run(HEARTBEAT * 2);
    cluster.restart(member);
    cluster.elsewhere = vec![member];
    cluster.run(TIMEOUT);
    let mut late = std::mem::take(&mut cluster.escaped);
    late.retain(|(_, _, message)| matches!(message, Message::Greeting(said) if said.introduction.decision == Admission::Removed));
    assert!(late.len() > 1);
    cluster
        .change(leader, |change| change.learner(NodeId(member)))
        .unwrap();
    cluster.elsewhere.clear();
    cluster.run(TIMEOUT * 2);
    late.into_iter()
        .for_each(|verdict| cluster.deliver(verdict));
    assert_healthy(&mut cluster, &[1, 2, 3]);
}

/// Without the address in the membership, nobody would connect to the new member.
#[test]
fn an_address_is_recorded_beside_a_member_that_cannot_greet() {
    let mut cluster = with_a_bare_founder(3);
    let id = NodeId(4);
    let change = cluster.change(1, |change| change.learner(id).at(id, "n4:1"));
    change.unwrap();
    cluster.crash(2);
    assert_healthy(&mut cluster, &[1, 3]);
    let contact = cluster.raft(3).membership().contact(id).unwrap();
    assert_eq!(contact.address, "n4:1");
}

#[test]
fn a_command_that_waits_for_the_check_of_a_connection_is_refused() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let now = cluster.now;
    let [follower, _] = others(leader);
    cluster
        .raft(follower)
        .handle_unreachable(NodeId(leader), now);
    let ticket = cluster
        .raft(follower)
        .propose_anywhere("a".into(), now)
        .unwrap();
    cluster.drain(follower);
    assert!(
        cluster
            .node(follower)
            .events
            .contains(&Event::ProposalRefused { ticket })
    );
}

/// Runs for one heartbeat. Only the member `except` gets entries.
fn run_without_appends(cluster: &mut Cluster, leader: u64, except: Option<u64>) {
    cluster.pass(HEARTBEAT);
    cluster.tick(leader);
    while let Some(next) = cluster.network.pop_front() {
        if Some(next.1) == except || !matches!(next.2.clone().untagged(), Message::Append(_)) {
            cluster.deliver(next);
        }
    }
}

/// The leader admits the voter 4 with an entry that no other member gets.
fn admit_unnoticed(cluster: &mut Cluster, leader: u64, gets_the_entry: bool) {
    cluster.boot(4, Disk::default());
    cluster
        .change(leader, |change| change.voter(NodeId(4)).even_if_behind())
        .unwrap();
    let end = cluster.now + TIMEOUT * 2;
    while cluster.now < end {
        run_without_appends(cluster, leader, gets_the_entry.then_some(4));
    }
    assert!(cluster.raft(4).is_admitted());
    let is_voter = cluster.raft(4).membership().is_voter(NodeId(4));
    assert_eq!(is_voter, gets_the_entry);
}

/// The others elect a leader, which replaces the entries that only `leader` has.
fn depose(cluster: &mut Cluster, leader: u64) {
    cluster.isolate(leader);
    cluster.run(TIMEOUT * 15);
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    assert!(!cluster.raft(leader).membership().contains(NodeId(4)));
}

/// A leader admits a voter before the cluster has an id. Its entry is lost, so the id is drawn
/// without that voter.
#[test]
fn a_member_that_a_lost_entry_admitted_without_an_id_needs_an_empty_disk() {
    for gets_the_entry in [false, true] {
        let mut cluster = founded(&[1, 2], 100);
        let first = leader(&cluster);
        admit_unnoticed(&mut cluster, first, gets_the_entry);
        cluster.crash(4);
        cluster.boot(3, Disk::default());
        depose(&mut cluster, first);
        let drawn = id(&mut cluster, first);
        assert!(drawn.is_some());

        cluster.restart(4);
        add(&mut cluster, 4);
        assert!(matches!(
            conflicts(&mut cluster, 4)[..],
            [Conflict::OtherCluster { .. }, ..]
        ));
        cluster.boot(4, Disk::default());
        cluster.run(TIMEOUT * 3);
        assert_eq!(id(&mut cluster, 4), drawn);
        assert_healthy(&mut cluster, &[1, 2, 3, 4]);
    }
}

#[test]
fn a_member_without_an_id_does_not_adopt_that_of_a_disk_that_it_only_heard_of() {
    let mut ours = founded(&[1, 2], 100);
    ours.boot(4, Disk::default());
    add(&mut ours, 4);
    let mut theirs = founded(&[1, 2, 3], 200);
    let stranger = theirs.raft(3).disk_record().unwrap().disk;
    // That node has greeted this member before its own cluster had an id.
    let record = ours.node(4).disk.record.as_mut().unwrap();
    record.others.insert(NodeId(3), stranger);
    ours.restart(4);

    cross(&mut ours, 3);
    cross(&mut theirs, 4);
    run_both(&mut ours, &mut theirs, TIMEOUT * 5);
    assert_eq!(id(&mut ours, 4), None);
    let is_other = |conflict: &Conflict| matches!(conflict, Conflict::OtherCluster { .. });
    assert!(conflicts(&mut ours, 4).iter().any(is_other));
}

/// The lost entry has a higher index than the one that admitted the second disk, so the first disk
/// looks like the newer one.
#[test]
fn a_disk_that_a_lost_entry_admitted_does_not_replace_its_successor() {
    for later_entries in [0, 40] {
        let mut cluster = three();
        let first = leader(&cluster);
        for _ in 0..20 {
            cluster.propose(first, "lost");
        }
        admit_unnoticed(&mut cluster, first, false);
        cluster.crash(4);
        let first_disk = cluster.node(4).disk.clone();
        depose(&mut cluster, first);
        cluster.boot(4, Disk::default());
        add(&mut cluster, 4);
        let second = leader(&cluster);
        for _ in 0..later_entries {
            cluster.propose(second, "later");
        }
        cluster.run(TIMEOUT);

        cluster.crash(4);
        cluster.boot(4, first_disk);
        cluster.run(TIMEOUT * 3);
        assert_eq!(cluster.log_terms(4), [0; 0], "it must acknowledge nothing");
        let is_other = |conflict: &Conflict| matches!(conflict, Conflict::OtherDisk { .. });
        assert!(conflicts(&mut cluster, second).iter().any(is_other));
    }
}

#[test]
fn a_new_disk_waits_until_the_first_id_is_committed() {
    let mut cluster = founded(&[1, 2], 100);
    let first = leader(&cluster);
    // The last founder starts, so the leader appends an id. No other member gets that entry.
    cluster.boot(3, Disk::default());
    cluster.boot(4, Disk::default());
    for round in 0..40 {
        if round == 20 {
            let added = cluster.change(first, |change| change.voter(NodeId(4)).even_if_behind());
            added.unwrap();
        }
        run_without_appends(&mut cluster, first, None);
        cluster.tick(3);
    }
    let lost = cluster.raft(first).membership().cluster();
    assert!(lost.is_some() && !cluster.raft(4).is_admitted());
    depose(&mut cluster, first);
    add(&mut cluster, 4);
    cluster.run(TIMEOUT * 3);
    assert_ne!(id(&mut cluster, 4), lost);
    assert_healthy(&mut cluster, &[1, 2, 3, 4]);
}

/// After a restart, a member does not know yet that the id in its log is committed.
#[test]
fn a_restarted_member_does_not_adopt_the_id_of_a_disk_that_its_log_contradicts() {
    let mut ours = three();
    let first = leader(&ours);
    ours.boot(4, Disk::default());
    add(&mut ours, 4);
    let drawn = id(&mut ours, 4);
    let mut theirs = founded(&[1, 2, 3], 200);
    let stranger = theirs.raft(first).disk_record().unwrap().disk;
    // That node has greeted this member while its disk was new.
    let record = ours.node(4).disk.record.as_mut().unwrap();
    record.others.insert(NodeId(first), stranger);
    for member in 1..=3 {
        ours.crash(member);
    }
    ours.restart(4);

    cross(&mut ours, first);
    cross(&mut theirs, 4);
    run_both(&mut ours, &mut theirs, TIMEOUT * 5);
    assert_eq!(id(&mut ours, 4), drawn);
    assert!(!conflicts(&mut ours, 4).is_empty());
}
