//! Recovery after a quorum is lost.

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Conflict, Event, HardState, Index, MembershipChange, Message, Position, RecoverError, Recovery,
};

use super::admission::{conflicts, grown, leader, others, rejection, three};
use super::clusters::id;
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, disk};

/// Five members with the entry "a". The first one leads.
fn five() -> Cluster {
    five_with(|_| {})
}

fn five_with(change: impl Fn(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::with_identities(5, |_| {});
    change(&mut cluster);
    for id in 1..=5 {
        if cluster.bare.is_empty() {
            cluster.boot(id, Disk::default());
        } else {
            cluster.boot_upgraded(id);
        }
    }
    cluster.run(HEARTBEAT);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.run(HEARTBEAT * 3);
    cluster
}

fn lose(cluster: &mut Cluster, lost: &[u64]) {
    lost.iter().for_each(|id| cluster.crash(*id));
}

fn begin(cluster: &mut Cluster, id: u64, lost: Option<&[u64]>) {
    let lost = lost.map(|lost| lost.iter().copied().map(NodeId).collect());
    let now = cluster.now;
    cluster.node(id).events.clear();
    cluster
        .raft(id)
        .recover(lost, Some("first".into()), now)
        .unwrap();
}

fn result(cluster: &mut Cluster, id: u64) -> Option<Result<Recovery, RecoverError>> {
    cluster
        .node(id)
        .events
        .iter()
        .find_map(|event| match event {
            Event::Recovering(recovery) => Some(Ok(Recovery::clone(recovery))),
            Event::NotRecovered(error) => Some(Err(error.clone())),
            _ => None,
        })
}

fn recover(cluster: &mut Cluster, id: u64, lost: Option<&[u64]>) -> Result<Recovery, RecoverError> {
    begin(cluster, id, lost);
    cluster.run(TIMEOUT * 9);
    result(cluster, id).unwrap()
}

#[test]
fn the_survivors_go_on_under_a_new_id() {
    let mut cluster = five();
    let before = id(&mut cluster, 4);
    lose(&mut cluster, &[1, 2, 3]);
    let recovery = recover(&mut cluster, 4, Some(&[3, 1, 2])).unwrap();
    assert_eq!(
        (recovery.lost, recovery.dropped),
        ([1, 2, 3].map(NodeId).into(), vec![])
    );
    cluster.propose(4, "b");
    cluster.run(HEARTBEAT * 2);
    for member in [4, 5] {
        assert_eq!(cluster.members(member), "voters n4 n5");
        assert_eq!(cluster.applied(member), ["a", "first", "b"]);
    }
    let after = id(&mut cluster, 4);
    assert!(after.is_some() && after != before);
    cluster.restart(5);
    cluster.run(TIMEOUT);
    assert_eq!(id(&mut cluster, 5), after);
}

#[test]
fn a_cluster_that_can_go_on_is_not_recovered() {
    let mut cluster = five();
    let leader = NodeId(1);
    assert_eq!(
        recover(&mut cluster, 4, None),
        Err(RecoverError::HasLeader { leader })
    );
    // n4 reaches only n5, which hears the leader.
    cluster.isolate(4);
    cluster.cut.retain(|link| ![(4, 5), (5, 4)].contains(link));
    assert_eq!(
        recover(&mut cluster, 4, None),
        Err(RecoverError::HasLeader { leader })
    );

    // Three of five run, and their election takes long.
    let mut cluster = five();
    lose(&mut cluster, &[1, 2]);
    cluster.config.election_delay = TIMEOUT * 100;
    (3..=5).for_each(|id| cluster.restart(id));
    assert_eq!(recover(&mut cluster, 4, None), Err(RecoverError::HasQuorum));
}

#[test]
fn exactly_the_lost_members_must_be_silent() {
    let mut cluster = five();
    lose(&mut cluster, &[1, 2, 3]);
    let silent = Vec::from([1, 2, 3].map(NodeId));
    for lost in [&[1, 2][..], &[1, 2, 3, 5], &[1, 2, 3, 9]] {
        let silent = silent.clone();
        assert_eq!(
            recover(&mut cluster, 4, Some(lost)),
            Err(RecoverError::OthersAreSilent { silent })
        );
    }
    assert_eq!(recover(&mut cluster, 4, None).unwrap().lost, silent);
}

#[test]
fn a_survivor_that_cannot_greet_is_not_taken_for_lost() {
    let mut cluster = five_with(|cluster| cluster.bare = vec![5]);
    lose(&mut cluster, &[1, 2, 3]);
    assert_eq!(
        recover(&mut cluster, 4, None),
        Err(RecoverError::OldVersion { member: NodeId(5) })
    );
}

/// The newer survivor is a learner that n5 has never heard of.
#[test]
fn the_survivor_with_the_newest_entries_is_named() {
    let mut cluster = five();
    cluster.crash(5);
    cluster.boot(6, Disk::default());
    cluster
        .change(1, |change| change.learner(NodeId(6)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster.crash(4);
    cluster.propose(1, "b");
    cluster.settle();
    lose(&mut cluster, &[1, 2, 3]);
    (4..=5).for_each(|id| cluster.restart(id));
    assert_eq!(
        recover(&mut cluster, 5, None),
        Err(RecoverError::Behind { newer: NodeId(6) })
    );
    recover(&mut cluster, 6, None).unwrap();
    assert_eq!(cluster.members(5), "voters n4 n5 n6");
    assert_eq!(cluster.applied(5), ["a", "b", "first"]);
}

/// n4 has "b" of term 1, and n5 the first entry of term 2 in its place. A leader of term 3 may have
/// committed "b".
fn forked(knows_commit: bool) -> Cluster {
    let mut cluster = five();
    cluster.cut = vec![(1, 2), (1, 3), (1, 5)];
    cluster.propose(1, "b");
    cluster.settle();
    lose(&mut cluster, &[1, 4]);
    cluster.heal();
    cluster.pass(TIMEOUT * 2);
    cluster.tick(5);
    while cluster.leaders() != [5] {
        let next = cluster.network.pop_front().unwrap();
        cluster.deliver(next);
    }
    cluster.crash(5);
    cluster.network.clear();
    let index = cluster.raft(4).last().index;
    lose(&mut cluster, &[2, 3]);
    cluster.node(4).disk.applied = if knows_commit { index } else { index.prev() };
    (4..=5).for_each(|id| cluster.restart(id));
    assert!(cluster.raft(5).last() > cluster.raft(4).last());
    cluster
}

#[test]
fn a_survivor_that_lacks_a_committed_entry_is_refused_although_its_log_is_newer() {
    let mut cluster = forked(true);
    assert_eq!(
        recover(&mut cluster, 5, None),
        Err(RecoverError::Behind { newer: NodeId(4) })
    );
    recover(&mut cluster, 4, None).unwrap();
    assert_eq!(cluster.applied(5), ["a", "b", "first"]);
}

#[test]
fn the_outline_of_a_log_has_its_last_committed_entry_and_the_end_of_each_later_term() {
    let mut cluster = Cluster::new(3);
    let mut stored = disk(5, &[1, 1, 2, 2, 2, 4, 5, 5]);
    stored.applied = Index(3);
    cluster.boot(2, stored);
    let outline = cluster.raft(2).log_outline();
    let outline = Vec::from_iter(outline.iter().map(|it| (it.index.0, it.term.0)));
    assert_eq!(outline, [(3, 2), (5, 2), (6, 4), (8, 5)]);
}

#[test]
fn entries_that_are_dropped_are_reported() {
    let mut cluster = forked(false);
    let last = cluster.raft(4).last();
    assert_eq!(
        recover(&mut cluster, 5, None).unwrap().dropped,
        [(NodeId(4), last)]
    );
}

#[test]
fn an_entry_that_arrives_after_the_survey_is_not_lost() {
    let mut cluster = five();
    cluster.elsewhere = vec![5];
    cluster.cut = vec![(1, 4)];
    cluster.propose(1, "b");
    cluster.settle();
    let late = cluster
        .escaped
        .drain(..)
        .find(|(_, _, message)| matches!(message.clone().untagged(), Message::Append(_)));
    cluster.elsewhere.clear();
    lose(&mut cluster, &[1, 2, 3]);
    begin(&mut cluster, 4, None);
    cluster.run(TIMEOUT * 4 - HEARTBEAT / 4);
    cluster.deliver(late.unwrap());
    cluster.run(TIMEOUT * 5);
    assert!(result(&mut cluster, 4).unwrap().is_err());
    recover(&mut cluster, 5, None).unwrap();
    assert_eq!(cluster.applied(4), ["a", "b", "first"]);
}

#[test]
fn of_two_recoveries_at_the_same_time_at_most_one_succeeds() {
    for delay in 0..12 {
        let mut cluster = five();
        lose(&mut cluster, &[1, 2, 3]);
        begin(&mut cluster, 4, None);
        cluster.run(HEARTBEAT / 4 * delay);
        begin(&mut cluster, 5, None);
        cluster.run(TIMEOUT * 9);
        let results = [4, 5].map(|id| result(&mut cluster, id).unwrap());
        if results.iter().all(Result::is_err) {
            recover(&mut cluster, 4, None).unwrap();
        }
        assert!(results.iter().any(Result::is_err), "{results:?}");
        assert_eq!(id(&mut cluster, 4), id(&mut cluster, 5));
        assert_eq!([4, 5].map(|id| cluster.applied(id)), [["a", "first"]; 2]);
    }
}

/// The members that were given up only had no connection.
#[test]
fn a_lost_majority_gives_way_while_it_reaches_the_successor() {
    for has_id in [true, false] {
        let mut cluster = five_with(|cluster| cluster.bare = if has_id { vec![] } else { vec![3] });
        cluster.cut =
            Vec::from_iter((1..=3).flat_map(|lost| [(lost, 4), (4, lost), (lost, 5), (5, lost)]));
        recover(&mut cluster, 4, None).unwrap();
        cluster.propose(1, "old");
        cluster.propose(4, "new");
        cluster.run(HEARTBEAT * 2);
        cluster.heal();
        cluster.run(TIMEOUT * 10);
        assert_eq!(cluster.applied(5), ["a", "first", "new"]);
        assert!((1..=5).all(|id| rejection(&mut cluster, id).is_none()));
        if !has_id {
            assert_eq!(cluster.leaders(), [1, 4]);
            continue;
        }
        assert_eq!(cluster.leaders(), [4]);
        assert!(matches!(
            conflicts(&mut cluster, 1)[..],
            [Conflict::Superseded { .. }, ..]
        ));
        let now = cluster.now;
        let why = cluster.raft(1).explain(now).to_string();
        assert!(
            why.contains("has recovered the cluster without n1"),
            "{why}"
        );
        lose(&mut cluster, &[4, 5]);
        cluster.run(TIMEOUT * 10);
        cluster.propose(cluster.leaders()[0], "again");
        cluster.run(HEARTBEAT * 2);
        assert_eq!(cluster.applied(2), ["a", "old", "again"]);
    }
}

#[test]
fn a_witness_cannot_recover_and_is_left_out_if_it_is_ahead() {
    let mut cluster = five_with(|cluster| {
        let founders = &mut cluster.config.founders;
        *founders = founders.with_witnesses([NodeId(5)]).unwrap();
    });
    lose(&mut cluster, &[3, 4]);
    cluster.propose(1, "b");
    cluster.run(TIMEOUT / 2);
    lose(&mut cluster, &[1, 2]);
    assert_eq!(
        recover(&mut cluster, 5, None),
        Err(RecoverError::CanNotLead)
    );
    cluster.restart(4);
    assert_eq!(
        recover(&mut cluster, 4, None).unwrap().lost,
        [1, 2, 3, 5].map(NodeId)
    );
    assert_eq!(cluster.applied(4), ["a", "first"]);
}

/// n4 is cut off while n5 is replaced by n6.
#[test]
fn a_survivor_that_the_log_does_not_name_is_asked_too() {
    let mut cluster = five();
    cluster.crash(4);
    cluster.boot(6, Disk::default());
    let replace =
        |change: MembershipChange| change.voter(NodeId(6)).remove(NodeId(5)).even_if_behind();
    cluster.change(1, replace).unwrap();
    cluster.run(TIMEOUT);
    lose(&mut cluster, &[1, 2, 3, 5]);
    cluster.restart(4);
    assert_eq!(
        recover(&mut cluster, 4, None),
        Err(RecoverError::Behind { newer: NodeId(6) })
    );
}

/// n5 is down while it is replaced by n6, so neither knows the other. Only n4 hears both.
#[test]
fn a_survivor_that_only_another_survivor_hears_is_asked_too() {
    for is_damaged in [false, true] {
        let mut cluster = five();
        lose(&mut cluster, &[4, 5]);
        cluster.boot(6, Disk::default());
        let replace =
            |change: MembershipChange| change.learner(NodeId(6)).remove(NodeId(5)).even_if_behind();
        cluster.change(1, replace).unwrap();
        cluster.run(TIMEOUT);
        cluster.propose(1, "b");
        cluster.run(TIMEOUT);
        lose(&mut cluster, &[1, 2, 3]);
        if is_damaged {
            damage(&mut cluster, 4, 0);
        } else {
            cluster.restart(4);
        }
        cluster.restart(5);
        cluster.run(TIMEOUT * 3);
        assert_eq!(
            recover(&mut cluster, 5, None),
            Err(RecoverError::Behind { newer: NodeId(6) })
        );
        let address = Event::PeerAddress {
            peer: NodeId(6),
            address: "n6:1".into(),
        };
        assert!(cluster.node(5).events.contains(&address));
        recover(&mut cluster, 6, None).unwrap();
        assert_eq!(cluster.applied(4), ["a", "b", "first"]);
    }
}

#[test]
fn a_leader_that_was_about_to_remove_itself_can_recover() {
    let mut cluster = five();
    cluster.crash(2);
    cluster.propose(1, "b");
    cluster.settle();
    lose(&mut cluster, &[3, 4, 5]);
    cluster
        .change(1, |change| change.remove(NodeId(1)))
        .unwrap();
    cluster.run(TIMEOUT * 3);
    cluster.restart(2);
    assert_eq!(
        recover(&mut cluster, 2, None),
        Err(RecoverError::Behind { newer: NodeId(1) })
    );
    recover(&mut cluster, 1, None).unwrap();
    assert_eq!(cluster.applied(2), ["a", "b", "first"]);
}

/// Starts a member with only its first `kept` entries, as after a repair of its log. Returns the
/// last entry that it had.
fn damage(cluster: &mut Cluster, id: u64, kept: u64) -> Position {
    let disk = &mut cluster.node(id).disk;
    let last = disk.entries.last().unwrap().position;
    disk.entries.truncate(kept as usize);
    disk.record.as_mut().unwrap().note_loss(last);
    let term = disk.hard_state.term.next();
    disk.hard_state = HardState { term, vote: None };
    cluster.restart(id);
    last
}

fn remembered(cluster: &mut Cluster, id: u64) -> Vec<u64> {
    let record = cluster.node(id).disk.record.as_ref().unwrap();
    record.others.keys().map(|id| id.0).collect()
}

#[test]
fn a_damaged_member_names_the_members_and_the_entries_that_its_log_has_lost() {
    let mut cluster = grown();
    lose(&mut cluster, &[2, 3]);
    // The first two entries name only n1.
    cluster.node(1).disk.applied = Index(2);
    let last = damage(&mut cluster, 1, 2);
    assert_eq!(cluster.members(1), "voters n1");
    let silent = Vec::from([2, 3].map(NodeId));
    assert_eq!(
        recover(&mut cluster, 1, Some(&[])),
        Err(RecoverError::OthersAreSilent { silent })
    );
    let recovery = recover(&mut cluster, 1, Some(&[2, 3])).unwrap();
    assert_eq!(recovery.lost, [2, 3].map(NodeId));
    assert_eq!(recovery.dropped, [(NodeId(1), last)]);
    assert_eq!(remembered(&mut cluster, 1), [0; 0]);
}

#[test]
fn a_damaged_member_remembers_the_others_while_it_replays_older_memberships() {
    let mut cluster = grown();
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    cluster.config.max_append_bytes = 1;
    cluster.run(TIMEOUT);
    // The next leader sends one entry at a time.
    cluster.crash(1);
    (2..=3).for_each(|id| cluster.restart(id));
    cluster.run(TIMEOUT * 6);
    damage(&mut cluster, 1, 0);
    for _ in 0..100 {
        cluster.pass(HEARTBEAT / 4);
        (1..=3).for_each(|id| cluster.tick(id));
        while let Some(next) = cluster.network.pop_front() {
            cluster.deliver(next);
            assert_eq!(remembered(&mut cluster, 1), [2, 3]);
        }
    }
    assert_eq!(cluster.raft(1).status().lost, None);
}

#[test]
fn a_member_that_was_removed_during_a_repair_is_forgotten_after_it() {
    let mut cluster = grown();
    cluster.crash(2);
    cluster
        .change(1, |change| change.remove(NodeId(2)))
        .unwrap();
    cluster.settle();
    cluster.boot(4, Disk::default());
    cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster.crash(4);
    cluster
        .change(1, |change| change.remove(NodeId(3)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster.propose(1, "a");
    assert_eq!(remembered(&mut cluster, 4), [1, 3]);
    damage(&mut cluster, 4, 0);
    cluster.run(TIMEOUT * 2);
    assert_eq!(remembered(&mut cluster, 4), [1]);
}

/// n5 is down while n6 is added. Then n4 loses that part of its log.
#[test]
fn a_recovery_names_the_members_and_the_entries_that_another_survivor_has_lost() {
    let mut cluster = five();
    cluster.crash(5);
    let kept = cluster.raft(5).last().index.0 - 1;
    cluster.boot(6, Disk::default());
    cluster
        .change(1, |change| change.learner(NodeId(6)))
        .unwrap();
    cluster.run(TIMEOUT);
    lose(&mut cluster, &[1, 2, 3, 6]);
    let last = damage(&mut cluster, 4, kept);
    cluster.restart(5);
    let recovery = recover(&mut cluster, 5, None).unwrap();
    assert_eq!(recovery.lost, [1, 2, 3, 6].map(NodeId));
    assert_eq!(recovery.dropped, [(NodeId(4), last)]);
}

#[test]
fn lost_entries_that_another_survivor_has_are_not_dropped() {
    let mut cluster = five();
    lose(&mut cluster, &[1, 2, 3]);
    damage(&mut cluster, 4, 1);
    assert_eq!(recover(&mut cluster, 5, None).unwrap().dropped, []);
    assert_eq!(cluster.applied(4), ["a", "first"]);
}

#[test]
fn a_recovery_is_refused_if_nothing_is_left() {
    let mut cluster = three();
    let first = leader(&cluster);
    lose(&mut cluster, &others(first));
    let lost = damage(&mut cluster, first, 0);
    assert_eq!(
        recover(&mut cluster, first, None),
        Err(RecoverError::NothingLeft { lost })
    );

    // These entries do not show whether n2 was added as a witness, which gets no commands.
    let mut cluster = grown();
    lose(&mut cluster, &[1, 3]);
    let lost = damage(&mut cluster, 2, 1);
    assert_eq!(
        recover(&mut cluster, 2, None),
        Err(RecoverError::NothingLeft { lost })
    );
}

#[test]
fn a_survivor_that_cannot_lead_is_never_named_as_the_newer_one() {
    let mut cluster = grown();
    cluster.crash(2);
    let kept = cluster.raft(3).status().membership_index.0 - 3;
    cluster.node(3).disk.applied = Index(kept);
    let last = damage(&mut cluster, 3, kept);
    damage(&mut cluster, 1, 2);
    assert_eq!(
        recover(&mut cluster, 3, None),
        Err(RecoverError::Behind { newer: NodeId(1) })
    );
    let recovery = recover(&mut cluster, 1, None).unwrap();
    assert!(recovery.dropped.contains(&(NodeId(3), last)));
}

/// n6 adopts the new id from a greeting. Its empty log cannot vouch for n5.
#[test]
fn an_empty_survivor_does_not_supersede_one_that_lacks_the_recovery() {
    let mut cluster = five();
    cluster
        .change(1, |change| change.learner(NodeId(6)))
        .unwrap();
    cluster.run(HEARTBEAT);
    lose(&mut cluster, &[1, 2, 3]);
    cluster.run(TIMEOUT * 3);
    cluster.boot(6, Disk::default());
    begin(&mut cluster, 4, None);
    // The entries for n5 and n6 are slow.
    while cluster.raft(6).status().cluster.is_none() {
        assert!(!matches!(result(&mut cluster, 4), Some(Err(_))));
        cluster.pass(HEARTBEAT / 4);
        (4..=6).for_each(|id| cluster.tick(id));
        while let Some(next) = cluster.network.pop_front() {
            if !matches!(next.2.clone().untagged(), Message::Append(_)) {
                cluster.deliver(next);
            }
        }
    }
    assert_eq!(conflicts(&mut cluster, 5), []);
    assert!(cluster.raft(5).is_admitted());
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.applied(6), ["a", "first"]);
}
