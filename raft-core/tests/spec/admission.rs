//! Who may take part: other founders, lost disks, new and removed members.

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Admission, Conflict, DiskId, DiskState, Event, Greeting, Index, Introduction, Membership,
    MembershipChange, Message, Rejection, Role, Term, VoteReply, VoteRequest,
};

use super::wire::{greeting_of, question_of};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};

/// Three founders that have elected a leader.
pub(super) fn three() -> Cluster {
    let mut cluster = Cluster::with_identities(3, |_| {});
    for id in 1..=3 {
        cluster.boot(id, Disk::default());
    }
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.leaders().len(), 1);
    cluster
}

/// Three members. The first one has founded the cluster alone, and leads.
pub(super) fn grown() -> Cluster {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    for id in [2, 3] {
        cluster.boot(id, Disk::default());
        cluster
            .change(1, |change| change.learner(NodeId(id)))
            .unwrap();
        cluster.run(TIMEOUT);
        cluster
            .change(1, |change| change.voter(NodeId(id)))
            .unwrap();
        cluster.run(TIMEOUT);
    }
    cluster
}

pub(super) fn leader(cluster: &Cluster) -> u64 {
    cluster.leaders()[0]
}

fn voters(ids: &[u64]) -> Membership {
    Membership::of_voters(ids.iter().copied().map(NodeId)).unwrap()
}

pub(super) fn rejection(cluster: &mut Cluster, id: u64) -> Option<Rejection> {
    let events = &cluster.node(id).events;
    events.iter().find_map(|event| match event {
        Event::Rejected(cause) => Some(cause.clone()),
        _ => None,
    })
}

pub(super) fn conflicts(cluster: &mut Cluster, id: u64) -> Vec<Conflict> {
    let events = &cluster.node(id).events;
    let conflicts = events.iter().filter_map(|event| match event {
        Event::Conflict(conflict) => Some(conflict.clone()),
        _ => None,
    });
    conflicts.collect()
}

/// Whether a node has sent anything but introductions.
fn spoke(cluster: &Cluster, id: u64) -> bool {
    let of_id = |(from, _, message): &(u64, u64, Message)| {
        *from == id && !matches!(message, Message::Greeting(_))
    };
    cluster.network.iter().any(of_id)
}

#[test]
fn founders_elect_a_leader_once_they_know_each_other() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster.propose(leader, "a");
    cluster.run(HEARTBEAT * 2);
    for id in 1..=3 {
        assert_eq!(cluster.applied(id), ["a"]);
        assert_eq!(cluster.raft(id).unaware_founders(), []);
        let since = Index::ZERO;
        let state = cluster.node(id).disk.record.as_ref().unwrap().state;
        assert_eq!(state, DiskState::Admitted { since });
    }
}

#[test]
fn two_of_three_founders_are_enough_unless_founding_is_strict() {
    for is_strict in [false, true] {
        let mut cluster = Cluster::with_identities(3, |config| config.strict_founding = is_strict);
        cluster.boot(1, Disk::default());
        cluster.boot(2, Disk::default());
        // A transport reports that nobody listens there.
        for _ in 0..20 {
            for id in [1, 2] {
                let now = cluster.now;
                cluster.raft(id).handle_unreachable(NodeId(3), now);
            }
            cluster.run(TIMEOUT / 5);
        }
        assert_eq!(cluster.leaders().is_empty(), is_strict);
        assert_eq!(cluster.raft(1).unaware_founders(), [NodeId(3)]);
        if is_strict {
            let now = cluster.now;
            let why = cluster.raft(1).explain(now).to_string();
            let expected = "n1 runs on a new disk, and does not vote yet; it waits for the \
                 initial members n3\n";
            assert!(why.starts_with(expected), "{why}");
        }
        cluster.boot(3, Disk::default());
        cluster.run(TIMEOUT * 3);
        assert_eq!(cluster.leaders().len(), 1);
        assert_eq!(cluster.raft(1).unaware_founders(), []);
    }
}

/// A founder waits for one that is slow, because it may have another list.
#[test]
fn founders_with_different_lists_refuse_to_start() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    cluster.boot(2, Disk::default());
    cluster.boot(3, Disk::default());
    cluster.config.founders = voters(&[1, 4]);
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    for id in 1..=3 {
        assert!(matches!(
            rejection(&mut cluster, id),
            Some(Rejection::OtherFounders { .. })
        ));
        assert_eq!(cluster.raft(id).role(), Role::Follower);
    }
    let text = rejection(&mut cluster, 2).unwrap().to_string();
    let expected = "this member was started with the initial members voters n1 n2 n3, but n1 \
                    with voters n1 n4; use the same list";
    assert!(text.starts_with(expected), "{text}");
}

/// The running founder continues, and reports the conflict.
#[test]
fn a_founder_alone_is_not_joined_by_others_that_list_it() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    let three = cluster.config.founders.clone();
    cluster.config.founders = voters(&[1]);
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    cluster.propose(1, "a");
    cluster.config.founders = three;
    cluster.boot(2, Disk::default());
    cluster.boot(3, Disk::default());
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.leaders(), [1]);
    for id in [2, 3] {
        assert!(matches!(
            rejection(&mut cluster, id),
            Some(Rejection::OtherFounders { .. })
        ));
    }
    assert_eq!(conflicts(&mut cluster, 1).len(), 2);
}

/// Two clusters that could not reach each other stay apart.
#[test]
fn two_clusters_ignore_each_other_when_they_meet() {
    let mut cluster = Cluster::with_identities(4, |_| {});
    cluster.cut = [(1, 2), (2, 1), (1, 3), (3, 1)].to_vec();
    cluster.config.founders = voters(&[1]);
    cluster.boot(1, Disk::default());
    cluster.config.founders = voters(&[1, 2, 3]);
    cluster.boot(2, Disk::default());
    cluster.boot(3, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders().len(), 2);
    let terms = [1, 2, 3].map(|id| cluster.raft(id).term());
    cluster.heal();
    cluster.run(TIMEOUT * 5);
    assert_eq!(cluster.leaders().len(), 2);
    assert_eq!([1, 2, 3].map(|id| cluster.raft(id).term()), terms);
    for id in 1..=3 {
        assert_eq!(rejection(&mut cluster, id), None);
        let conflicts = conflicts(&mut cluster, id);
        assert!(
            matches!(conflicts[..], [Conflict::OtherFounders { .. }, ..]),
            "{conflicts:?}"
        );
    }
}

/// The release 0.1.1 takes the founders from the command line when it repairs the file `owner`.
#[test]
fn a_member_of_the_same_cluster_counts_although_its_record_has_other_founders() {
    let mut cluster = grown();
    let mut disk = cluster.node(3).disk.clone();
    disk.record.as_mut().unwrap().founders = voters(&[3]);
    cluster.boot(3, disk);
    cluster.propose(1, "a");
    cluster.run(TIMEOUT * 3);
    assert_eq!(conflicts(&mut cluster, 3), []);
    assert_eq!(cluster.raft(3).commit(), cluster.raft(1).commit());
}

#[test]
fn a_disk_keeps_the_founders_of_its_cluster() {
    let mut cluster = grown();
    cluster.config.founders = voters(&[3]);
    cluster.restart(3);
    cluster.run(TIMEOUT * 3);
    let record = cluster.raft(3).disk_record().unwrap();
    assert_eq!(record.founders, voters(&[1]));
    assert_eq!(rejection(&mut cluster, 3), None);

    // Without a membership in its log, it would take itself for a majority.
    let disk = Disk {
        record: cluster.node(3).disk.record.clone(),
        ..Disk::default()
    };
    cluster.boot(3, disk);
    cluster.run(TIMEOUT * 3);
    assert!(matches!(
        rejection(&mut cluster, 3),
        Some(Rejection::OtherFounders { .. })
    ));
    assert_eq!(cluster.leaders(), [1]);
}

/// 50 acknowledged writes are on the leader and on one disk that is lost.
#[test]
fn a_founder_on_a_new_disk_neither_votes_nor_acknowledges() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [wiped, away] = [1, 2, 3]
        .into_iter()
        .filter(|id| *id != leader)
        .collect::<Vec<_>>()[..]
    else {
        panic!("three members");
    };
    cluster.crash(away);
    cluster.propose(leader, "a");
    cluster.settle();
    cluster.crash(wiped);
    cluster.crash(leader);
    cluster.restart(away);
    cluster.boot(wiped, Disk::default());
    cluster.run(TIMEOUT * 5);
    assert_eq!(
        cluster.leaders(),
        [0; 0],
        "the entry is on the leader's disk only"
    );
    assert!(!spoke(&cluster, wiped));
    let text = rejection(&mut cluster, wiped).unwrap().to_string();
    assert!(text.contains("its votes are lost"), "{text}");
    assert!(matches!(
        conflicts(&mut cluster, away)[..],
        [Conflict::OtherDisk { .. }]
    ));

    cluster.restart(leader);
    cluster.run(TIMEOUT * 5);
    assert_eq!(cluster.leaders(), [leader]);
    assert_eq!(cluster.applied(away), ["a"]);
}

#[test]
fn a_removed_founder_comes_back_on_a_new_disk_in_two_steps() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let lost = leader % 3 + 1;
    cluster.crash(lost);
    let id = NodeId(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT * 3);
    // It joins, so it names no founders, and waits.
    let founders = std::mem::take(&mut cluster.config.founders);
    cluster.boot(lost, Disk::default());
    cluster.config.founders = founders;
    cluster.run(TIMEOUT * 2);
    assert!(!cluster.raft(lost).is_admitted());
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.propose(leader, "a");
    cluster.run(TIMEOUT * 2);
    assert!(cluster.raft(lost).is_admitted());
    assert_eq!(cluster.applied(lost), ["a"]);
    cluster.change(leader, |change| change.voter(id)).unwrap();
    cluster.run(TIMEOUT);
    let record = cluster.node(lost).disk.record.clone().unwrap();
    let contact = cluster
        .raft(leader)
        .membership()
        .contact(id)
        .cloned()
        .unwrap();
    assert_eq!(
        (contact.disk, contact.address),
        (Some(record.disk), format!("n{lost}:1"))
    );
    assert_eq!(cluster.raft(leader).membership().removed(), []);
}

/// The voters are 3, 4 and 5. Node 3 has just started, and no other founder is left that could
/// confirm its disk. Also returns the leader and the other follower.
fn with_a_late_founder() -> (Cluster, u64, u64) {
    let mut cluster = Cluster::with_identities(3, |_| {});
    for id in [1, 2, 4, 5] {
        cluster.boot(id, Disk::default());
    }
    cluster.run(TIMEOUT * 15);
    let steps: [fn(MembershipChange, NodeId) -> MembershipChange; 3] = [
        MembershipChange::learner,
        MembershipChange::voter,
        MembershipChange::remove,
    ];
    for (step, id) in [(0, 4), (0, 5), (1, 4), (1, 5), (2, 1), (2, 2)] {
        let changed = cluster.change(leader(&cluster), |change| steps[step](change, NodeId(id)));
        changed.unwrap();
        cluster.run(TIMEOUT * 5);
    }
    let leader = leader(&cluster);
    cluster.propose(leader, "a");
    let follower = if leader == 4 { 5 } else { 4 };
    cluster.crash(1);
    cluster.crash(2);
    cluster.boot(3, Disk::default());
    (cluster, leader, follower)
}

#[test]
fn a_late_founder_is_seated_when_the_other_founders_have_left() {
    let (mut cluster, leader, follower) = with_a_late_founder();
    cluster.run(TIMEOUT * 2);
    cluster.isolate(follower);
    let recorded = cluster.raft(leader).membership().contact(NodeId(3));
    assert!(recorded.is_some_and(|contact| contact.disk.is_some()));
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.applied(3), ["a"]);
}

#[test]
fn a_late_founder_is_admitted_while_a_later_change_waits_for_it() {
    let (mut cluster, leader, follower) = with_a_late_founder();
    cluster.isolate(3);
    let said = introduction(&mut cluster, 3);
    answer(&mut cluster, 3, leader, said);
    cluster.run(HEARTBEAT * 3);
    let removal = cluster.change(leader, |change| change.remove(NodeId(follower)));
    removal.unwrap();
    cluster.propose(leader, "b");
    cluster.heal();
    cluster.run(TIMEOUT * 10);
    assert_eq!(cluster.applied(3), ["a", "b"]);
}

/// Before an operator removes the founder, it was started once more, on a disk that is then emptied
/// again.
#[test]
fn a_member_can_be_added_before_it_starts_on_its_new_disk() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let lost = leader % 3 + 1;
    let id = NodeId(lost);
    cluster.crash(lost);
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT);
    assert!(matches!(
        rejection(&mut cluster, lost),
        Some(Rejection::OtherDisk { .. })
    ));
    cluster.crash(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.config.founders = Membership::default();
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT);
    assert!(cluster.raft(lost).is_admitted());
    assert_eq!(rejection(&mut cluster, lost), None);
}

#[test]
fn a_founder_is_added_again_although_another_has_never_run() {
    let mut cluster = Cluster::with_identities(5, |_| {});
    for id in 1..=4 {
        cluster.boot(id, Disk::default());
    }
    cluster.run(TIMEOUT * 15);
    let leader = leader(&cluster);
    let gone = leader % 4 + 1;
    let id = NodeId(gone);
    cluster.crash(gone);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.boot(gone, Disk::default());
    cluster.propose(leader, "a");
    cluster.run(TIMEOUT);
    assert_eq!(cluster.applied(gone), ["a"]);
}

/// A member that joined loses its disk. The membership names the old one.
#[test]
fn a_later_member_on_a_new_disk_is_refused_until_it_is_replaced() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster.boot(4, Disk::default());
    cluster
        .change(leader, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster
        .change(leader, |change| change.voter(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster.crash(4);
    cluster.boot(4, Disk::default());
    cluster.run(TIMEOUT * 2);
    assert!(matches!(
        rejection(&mut cluster, 4),
        Some(Rejection::OtherDisk { .. })
    ));
    assert!(!spoke(&cluster, 4));
}

#[test]
fn a_member_that_was_removed_while_it_was_down_learns_it_and_remembers() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let gone = leader % 3 + 1;
    cluster.crash(gone);
    cluster
        .change(leader, |change| change.remove(NodeId(gone)))
        .unwrap();
    cluster.run(TIMEOUT);
    cluster.restart(gone);
    cluster.run(TIMEOUT * 2);
    let by = NodeId(leader);
    assert_eq!(
        rejection(&mut cluster, gone),
        Some(Rejection::Removed { by })
    );
    let record = cluster.node(gone).disk.record.clone().unwrap();
    assert_eq!(record.state, DiskState::Removed);
    assert_eq!(cluster.leaders(), [leader]);
}

/// Its own log says so. It goes on for a while, in which it can be added again.
#[test]
fn a_member_that_runs_while_it_is_removed_ends_after_some_election_timeouts() {
    for removes_leader in [false, true] {
        let mut cluster = three();
        let leader = leader(&cluster);
        let gone = if removes_leader {
            leader
        } else {
            leader % 3 + 1
        };
        cluster
            .change(leader, |change| change.remove(NodeId(gone)))
            .unwrap();
        cluster.run(TIMEOUT * 4);
        assert_eq!(rejection(&mut cluster, gone), None);
        cluster.run(TIMEOUT * 3);
        assert!(matches!(
            rejection(&mut cluster, gone),
            Some(Rejection::Removed { .. })
        ));
    }
}

/// Two of three disks are lost, and the third is restored from a backup, which has no record of the
/// disk.
#[test]
fn an_operator_can_recover_a_member_that_nobody_knows() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster.propose(leader, "a");
    cluster.settle();
    for id in 1..=3 {
        cluster.crash(id);
    }
    let mut backup = cluster.node(leader).disk.clone();
    backup.record = None;
    cluster.boot(leader, backup);
    cluster.run(TIMEOUT * 3);
    assert!(!cluster.raft(leader).is_admitted());
    let now = cluster.now;
    let lost = (1..=3).filter(|id| *id != leader).map(NodeId).collect();
    cluster.raft(leader).recover(Some(lost), None, now).unwrap();
    cluster.run(TIMEOUT * 5);
    assert_eq!(cluster.leaders(), [leader]);
    cluster.propose(leader, "b");
    assert_eq!(cluster.applied(leader), ["a", "b"]);
    // One of the lost members appears after all.
    let lost = leader % 3 + 1;
    cluster.restart(lost);
    cluster.run(TIMEOUT * 2);
    assert!(!cluster.raft(lost).is_admitted());
}

/// The member founded the cluster alone, and its start script still says so.
#[test]
fn a_founder_without_others_does_not_found_a_second_cluster_on_a_new_disk() {
    let mut cluster = grown();
    cluster.crash(1);
    cluster.run(TIMEOUT * 3);
    let terms = cluster.raft(2).term();
    cluster.boot(1, Disk::default());
    for _ in 0..20 {
        cluster.run(TIMEOUT / 5);
        assert_ne!(cluster.raft(1).role(), Role::Leader);
    }
    assert!(matches!(
        rejection(&mut cluster, 1),
        Some(Rejection::OtherDisk { .. })
    ));
    assert_eq!(cluster.raft(2).term(), terms);
}

/// Neither could lead without the vote of the other.
#[test]
fn a_voter_that_was_added_directly_is_admitted_after_the_leader_restarts() {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    let add = |change: MembershipChange| change.voter(NodeId(2)).even_if_behind();
    cluster.change(1, add).unwrap();
    cluster.settle();
    cluster.crash(1);
    cluster.restart(1);
    cluster.boot(2, Disk::default());
    cluster.run(TIMEOUT * 5);
    let leader = leader(&cluster);
    cluster.propose(leader, "a");
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.applied(2), ["a"]);

    // The first disk of n2 has voted. Another one does not.
    cluster.crash(2);
    cluster.boot(2, Disk::default());
    cluster.run(TIMEOUT * 5);
    assert!(matches!(
        rejection(&mut cluster, 2),
        Some(Rejection::OtherDisk { .. })
    ));
    assert_eq!(cluster.leaders(), [0; 0]);
}

/// A member that is behind has not heard of the new one yet.
#[test]
fn a_member_that_is_behind_does_not_call_a_new_one_removed() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let behind = leader % 3 + 1;
    cluster.cut = vec![(leader, behind), (behind, leader)];
    cluster.boot(4, Disk::default());
    cluster
        .change(leader, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT * 3);
    assert!(cluster.raft(4).is_admitted());
    assert!(!cluster.raft(behind).membership().contains(NodeId(4)));
    assert_eq!(rejection(&mut cluster, 4), None);
}

/// n1 founded the cluster alone, so the first membership in the log is n1 alone.
#[test]
fn an_id_on_a_new_disk_does_not_lead_the_memberships_of_the_past() {
    let mut cluster = grown();
    cluster
        .change(1, |change| change.remove(NodeId(1)))
        .unwrap();
    cluster.run(TIMEOUT * 3);
    let leader = cluster.leaders()[0];
    cluster.config.founders = Membership::default();
    cluster.boot(1, Disk::default());
    // The new disk gets the entries one by one, and a long time passes after each.
    cluster
        .change(leader, |change| change.learner(NodeId(1)))
        .unwrap();
    let mut budget = 10_000;
    while let Some(next) = cluster.network.pop_front() {
        cluster.deliver(next);
        cluster.pass(TIMEOUT / 50);
        for id in cluster.ids() {
            cluster.tick(id);
        }
        assert_ne!(cluster.raft(1).role(), Role::Leader);
        budget -= 1;
        if budget == 0 {
            break;
        }
    }
    assert!(cluster.raft(1).is_admitted());
}

/// The member tells its new address, and the leader records it.
#[test]
fn a_new_address_is_told_and_recorded() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster
        .change(leader, |change| {
            change.learner(NodeId(4)).at(NodeId(4), "n4:1")
        })
        .unwrap();
    cluster.run(TIMEOUT);
    let other = leader % 3 + 1;
    let address = |cluster: &mut Cluster| {
        let membership = cluster.raft(leader).membership();
        membership.contact(NodeId(other)).unwrap().address.clone()
    };
    assert_eq!(address(&mut cluster), format!("n{other}:1"));
    cluster.port = 2;
    cluster.crash(other);
    cluster.restart(other);
    cluster.run(TIMEOUT);
    assert_eq!(address(&mut cluster), format!("n{other}:2"));
    let peer = NodeId(other);
    let moved = Event::PeerAddress {
        peer,
        address: format!("n{other}:2"),
    };
    assert!(cluster.node(leader).events.contains(&moved));
}

/// The next greeting of `from` for `to`. It asks for an answer.
fn greeting(cluster: &mut Cluster, from: u64, to: u64) -> Greeting {
    let mut raft = cluster.raft(from).clone();
    let mut now = cluster.now;
    let vote = VoteReply {
        term: Term::ZERO,
        asked: Term::ZERO,
        granted: false,
    };
    raft.handle_message(NodeId(to), Message::VoteReply(vote), now);
    raft.handle_unreachable(NodeId(to), now);
    loop {
        raft.handle_timeout(now);
        while let Some(transmit) = raft.poll_transmit() {
            if let Message::Greeting(greeting) = transmit.message
                && transmit.to == NodeId(to)
            {
                return *greeting;
            }
        }
        now = now + HEARTBEAT;
    }
}

/// Greets `to` with an answer to its current question, even over a link that is cut.
fn answer(cluster: &mut Cluster, from: u64, to: u64, said: Introduction) {
    let greet = |cluster: &mut Cluster, greeting| {
        let now = cluster.now;
        cluster.raft(to).handle_message(NodeId(from), greeting, now);
        cluster.drain(to);
    };
    let neutral = introduction(cluster, from);
    greet(cluster, greeting_of(neutral, 0));
    let question = cluster.network.iter().rev().find_map(|sent| match sent {
        (by, at, Message::Greeting(greeting)) if (*by, *at) == (to, from) => {
            Some(question_of(greeting))
        }
        _ => None,
    });
    greet(cluster, greeting_of(said, question.unwrap()));
}

/// An introduction that says nothing of its receiver.
fn introduction(cluster: &mut Cluster, id: u64) -> Introduction {
    let record = cluster.raft(id).disk_record().unwrap().clone();
    Introduction {
        disk: record.disk,
        admitted_since: match record.state {
            DiskState::Admitted { since } => Some(since),
            _ => None,
        },
        wants_answer: true,
        founders: record.founders,
        term: cluster.raft(id).term(),
        address: String::new(),
        client_address: String::new(),
        leader: None,
        your_disk: None,
        decision: Admission::Undecided,
        decided_at: Index::ZERO,
    }
}

pub(super) fn others(leader: u64) -> [u64; 2] {
    [leader % 3 + 1, (leader + 1) % 3 + 1]
}

/// The disk that a removed member had may have voted in this term, and a candidate may not know the
/// removal.
#[test]
fn a_new_disk_does_not_vote_in_the_term_of_its_admission() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [lost, behind] = others(leader);
    cluster.crash(lost);
    let id = NodeId(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT * 3);
    cluster.config.founders = Membership::default();
    cluster.boot(lost, Disk::default());
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(TIMEOUT);
    assert!(cluster.raft(lost).is_admitted());
    let term = cluster.raft(leader).term();
    assert_eq!(cluster.raft(lost).term(), term);

    cluster.restart(lost);
    cluster.cut = vec![(leader, lost)];
    cluster.run(TIMEOUT * 2);
    let mut last = cluster.raft(lost).last();
    last.index = Index(last.index.0 + 1);
    let request = VoteRequest {
        term,
        last,
        is_transfer: false,
    };
    cluster.network.clear();
    cluster.forge(behind, lost, Message::Vote(request));
    let granted =
        cluster
            .network
            .iter()
            .find_map(|(_, _, message)| match message.clone().untagged() {
                Message::VoteReply(reply) => Some(reply.granted),
                _ => None,
            });
    assert_eq!(granted, Some(false));
}

/// The old disk may have acknowledged entries that the candidate lacks.
#[test]
fn a_new_disk_does_not_vote_for_a_log_that_names_the_old_one() {
    for is_new in [false, true] {
        let mut cluster = three();
        let leader = leader(&cluster);
        let [voter, behind] = others(leader);
        cluster.isolate(behind);
        cluster.run(TIMEOUT * 4);
        assert_eq!(cluster.raft(behind).role(), Role::PreCandidate);
        cluster.heal();
        if is_new {
            let mut said = greeting(&mut cluster, voter, behind);
            said.introduction.disk = DiskId(99);
            said.introduction.admitted_since = Some(Index(1_000));
            cluster.deliver((voter, behind, Message::Greeting(Box::new(said))));
            assert_eq!(conflicts(&mut cluster, behind), []);
        }
        let term = Term(cluster.raft(behind).term().0 + 1);
        let reply = VoteReply {
            term,
            asked: term,
            granted: true,
        };
        cluster.forge(voter, behind, Message::PreVoteReply(reply));
        let counts = cluster.raft(behind).role() != Role::PreCandidate;
        assert_eq!(counts, !is_new);
    }
}

/// Otherwise the answer could be sent once the disk is admitted.
#[test]
fn a_new_disk_does_not_even_prepare_a_vote() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster.boot(4, Disk::default());
    cluster
        .change(leader, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.cut = vec![(4, leader)];
    cluster.run(TIMEOUT);
    assert!(!cluster.raft(4).is_admitted());
    let request = VoteRequest {
        term: Term(99),
        last: cluster.raft(leader).last(),
        is_transfer: false,
    };
    let [one, _] = others(leader);
    cluster.forge(one, 4, Message::Vote(request));
    assert_eq!(cluster.node(4).disk.hard_state.vote, None);
}

/// Otherwise it could neither stand nor know its role until the log has reached the index of the
/// lost entry.
#[test]
fn a_disk_whose_admission_was_lost_is_admitted_again_at_a_lower_index() {
    let mut cluster = grown();
    cluster.boot(4, Disk::default());
    let admission = Introduction {
        leader: Some((NodeId(1), String::new())),
        your_disk: Some(cluster.raft(4).disk_record().unwrap().disk),
        decision: Admission::Member,
        ..introduction(&mut cluster, 1)
    };
    for (term, decided_at, since) in [(5, 30, 30), (4, 12, 30), (6, 40, 30), (6, 12, 12)] {
        let said = Introduction {
            term: Term(term),
            decided_at: Index(decided_at),
            ..admission.clone()
        };
        answer(&mut cluster, 1, 4, said);
        let since = Index(since);
        let state = cluster.raft(4).disk_record().unwrap().state;
        assert_eq!(state, DiskState::Admitted { since }, "term {term}");
    }
}

/// A member is removed and added again while it runs, and then loses its disk.
#[test]
fn the_disk_of_a_member_that_was_added_again_is_remembered() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [lost, other] = others(leader);
    let id = NodeId(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.change(leader, |change| change.voter(id)).unwrap();
    cluster.run(TIMEOUT);
    // Only the leader and the lost disk have this entry.
    cluster.crash(other);
    cluster.propose(leader, "a");
    cluster.settle();
    assert_eq!(cluster.applied(leader), ["a"]);
    cluster.crash(leader);
    cluster.crash(lost);
    cluster.restart(other);
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders(), [0; 0]);
    assert!(!cluster.raft(lost).is_admitted());
}

/// A follower gets both entries at once, and leads before the new disk is started.
#[test]
fn a_member_that_is_behind_forgets_the_disk_of_one_that_was_replaced() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [lost, other] = others(leader);
    let id = NodeId(lost);
    // Five members, so that a quorum is left.
    for id in [4, 5] {
        cluster.boot(id, Disk::default());
        cluster
            .change(leader, |change| change.learner(NodeId(id)))
            .unwrap();
        cluster.run(TIMEOUT);
        cluster
            .change(leader, |change| change.voter(NodeId(id)))
            .unwrap();
        cluster.run(TIMEOUT);
    }
    cluster.crash(lost);
    cluster.crash(other);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(HEARTBEAT);
    cluster.restart(other);
    cluster.run(TIMEOUT);
    let now = cluster.now;
    cluster
        .raft(leader)
        .transfer_leadership(NodeId(other), now)
        .unwrap();
    cluster.run(TIMEOUT);
    assert_eq!(cluster.leaders(), [other]);
    cluster.config.founders = Membership::default();
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT);
    assert_eq!(rejection(&mut cluster, lost), None);
    assert!(cluster.raft(lost).is_admitted());
}

/// The operator starts the new disk like the old one, again and again, while the member is removed
/// and added.
#[test]
fn a_founder_on_a_new_disk_can_be_added_after_it_was_refused() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [lost, _] = others(leader);
    let id = NodeId(lost);
    cluster.crash(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT);
    assert!(matches!(
        rejection(&mut cluster, lost),
        Some(Rejection::Removed { .. })
    ));
    cluster.crash(lost);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.restart(lost);
    cluster.run(TIMEOUT);
    assert_eq!(rejection(&mut cluster, lost), None);
    assert!(cluster.raft(lost).is_admitted());
}

/// Otherwise it would not know the term in which its id may have voted.
#[test]
fn only_the_leader_admits_a_founder_that_was_added_again() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [lost, other] = others(leader);
    let id = NodeId(lost);
    cluster.crash(lost);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT * 3);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(HEARTBEAT * 3);
    cluster.cut = vec![(leader, lost), (lost, leader)];
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.raft(other).leader(), Some(NodeId(leader)));
    assert!(!cluster.raft(lost).is_admitted());
    cluster.heal();
    cluster.run(TIMEOUT);
    assert!(cluster.raft(lost).is_admitted());
}

/// For example learners that come and go.
#[test]
fn nodes_of_the_past_leave_room_for_new_members() {
    let mut cluster = three();
    let leader = leader(&cluster);
    cluster.boot(4, Disk::default());
    let said = introduction(&mut cluster, 4);
    let now = cluster.now;
    for id in 1_000..4_000 {
        let said = greeting_of(said.clone(), 0);
        cluster.raft(leader).handle_message(NodeId(id), said, now);
    }
    cluster
        .change(leader, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(TIMEOUT);
    assert!(cluster.raft(4).is_admitted());
}

/// A second process with the id of a member is started by mistake, and is refused.
#[test]
fn a_member_is_found_again_after_another_process_took_its_id() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [member, other] = others(leader);
    let change = |change: MembershipChange| change.learner(NodeId(4));
    cluster.change(leader, change).unwrap();
    cluster.run(TIMEOUT);
    let mut wrong = greeting(&mut cluster, member, other);
    wrong.introduction.disk = DiskId(7);
    wrong.introduction.admitted_since = None;
    wrong.introduction.address = "elsewhere:1".into();
    let wrong = Message::Greeting(Box::new(wrong));
    cluster.deliver((member, other, wrong));
    cluster.network.clear();
    let addresses = |cluster: &mut Cluster| {
        let events = cluster.node(other).events.drain(..);
        let addresses = events.filter_map(|event| match event {
            Event::PeerAddress { peer, address } if peer == NodeId(member) => Some(address),
            _ => None,
        });
        addresses.last()
    };
    assert_eq!(addresses(&mut cluster).unwrap(), "elsewhere:1");
    let right = greeting(&mut cluster, member, other);
    cluster.deliver((member, other, Message::Greeting(Box::new(right))));
    assert_eq!(addresses(&mut cluster).unwrap(), format!("n{member}:1"));
}

/// They come from another node, and could fill the file.
#[test]
fn a_joining_member_keeps_only_the_rights_of_the_founders() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let id = NodeId(4);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(TIMEOUT);
    let members = cluster.raft(leader).membership().clone();
    assert!(!members.contacts().is_empty());
    cluster.boot(5, Disk::default());
    let mut said = introduction(&mut cluster, leader);
    said.founders = members;
    said.decision = Admission::Member;
    said.your_disk = cluster.raft(5).disk_record().map(|record| record.disk);
    cluster.deliver((leader, 5, greeting_of(said, 0)));
    let founders = &cluster.raft(5).disk_record().unwrap().founders;
    assert_eq!(
        (founders, founders.contacts()),
        (&voters(&[1, 2, 3]), &[][..])
    );
}

/// One founder was just replaced, and has no entries yet. Then another one loses its disk, and the
/// third is down.
#[test]
fn a_new_disk_does_not_confirm_that_of_a_founder() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [replaced, lost] = others(leader);
    cluster.crash(replaced);
    cluster.boot(replaced, Disk::default());
    let mut said = introduction(&mut cluster, leader);
    said.your_disk = cluster
        .raft(replaced)
        .disk_record()
        .map(|record| record.disk);
    said.decision = Admission::Member;
    said.decided_at = Index(9);
    cluster.deliver((leader, replaced, greeting_of(said, 0)));
    assert!(cluster.raft(replaced).is_admitted());
    cluster.crash(leader);
    cluster.boot(lost, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert!(!cluster.raft(lost).is_admitted());
    assert_eq!(cluster.leaders(), [0; 0]);
}
