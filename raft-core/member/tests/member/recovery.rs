//! The plan of a recovery, and its guards.

use std::fs;

use expect_test::expect;
use quorate_raft::seam::recovery::{Answer, Details, Listed, Refusal, Sighting, Survey};
use quorate_raft::{Index, Position, Term};

use super::*;

mod survivors;

const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// Repeats a call that must never succeed, until it is refused with these words.
async fn is_refused<T: Debug>(words: &str, call: impl AsyncFn() -> Result<T, Error>) {
    eventually(words, async || {
        let error = call().await.unwrap_err();
        matches!(error, Error::Refused(why) if why.contains(words)).then_some(())
    })
    .await;
}

/// n1 can call the others. They cannot connect to it, so it gets none of Raft's messages.
#[tokio::test]
async fn a_member_that_is_cut_off_gives_up_no_member_that_answers_its_calls() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    stop(&members[0]).await;
    let first = cluster.start_with(1, |settings| {
        settings.advertise = Some(cluster.address(1));
        settings.listen = cluster.address(4);
    });
    let first = first.await;
    members[1].write(Command::Add(1)).await.unwrap();
    let recover = async || first.recover(&OTHERS).await;
    is_refused("a majority still works", recover).await;
    stop(&members[2]).await;
    is_refused("n2 would count as lost, but answers", recover).await;
    stop(&members[1]).await;
    first.recover(&OTHERS).await.unwrap();
    assert_eq!(sum(&first).await, 100);
}

#[tokio::test]
async fn a_survivor_tells_the_plan_which_of_its_entries_are_committed() {
    let cluster = Cluster::of(2);
    let members = cluster.found_all().await;
    members[0].write(Command::Add(1)).await.unwrap();
    let written = members[0].status().applied;
    stop(&members[1]).await;
    let admin = cluster.admin_at(1);
    let report = eventually("the end of the leader", async || {
        admin.status().await.ok().filter(|it| it.leader.is_none())
    });
    let report = report.await;
    let outline = report.survivor.unwrap().outline;
    assert!(outline[0].index >= written, "{outline:?}");
    assert_eq!(outline.last(), Some(&report.last));
}

#[tokio::test]
async fn a_member_whose_whole_log_is_damaged_knows_its_members_and_recovers_nothing() {
    let cluster = Cluster::of(1);
    let mut members = vec![cluster.found_first().await];
    for id in [2, 3] {
        let member = cluster.start_with(id, |settings| settings.join = vec![cluster.address(1)]);
        members.push(member.await);
        members.last().unwrap().ready().await.unwrap();
    }
    for member in members.iter().rev() {
        stop(member).await;
    }
    let data = cluster.settings(1).data;
    fs::write(data.join("segment-00000000000000000001.log"), "rubbish").unwrap();
    let first = cluster.resume::<Counter>(1).await;
    let admin = cluster.admin_at(1);
    let seats = admin.status().await.unwrap().members;
    assert!(seats.iter().map(|seat| seat.id.0).eq(1..=3), "{seats:?}");
    assert!(!seats.iter().any(|seat| seat.is_open), "{seats:?}");
    assert_refused(first.recover(&OTHERS).await, "restore a backup");
    let plan = admin.plan_recovery().await.unwrap();
    assert_eq!((plan.recover_on, &plan.lost[..]), (None, &OTHERS[..]));
    assert!(plan.to_string().contains("nothing is left"), "{plan}");
}

#[tokio::test]
async fn a_member_whose_wall_clock_is_behind_the_tokens_refuses_a_recovery() {
    let cluster = Cluster::of(1);
    let file = cluster.directory.path().join("backup");
    let member = cluster.found_all().await.remove(0);
    member.backup(&file).await.unwrap();
    stop(&member).await;
    let restored = cluster.start_with(1, |settings| {
        settings.data = cluster.directory.path().join("restored");
        settings.restore = Some(file);
        settings.restore_after = Some(1 << 60);
    });
    let restored = restored.await;
    restored.ready().await.unwrap();
    assert_refused(restored.recover(&[]).await, "tokens could repeat");
}

fn at(index: u64) -> Position {
    Position {
        term: Term(3),
        index: Index(index),
    }
}

/// One of five voters, without a leader.
fn survivor(id: u64, last: u64, change: impl FnOnce(&mut Details)) -> Answer {
    let listed = |id| Listed {
        id: NodeId(id),
        address: Some(format!("n{id}:1")),
        is_voter: true,
        is_read_replica: false,
    };
    let mut details = Details {
        disk: format!("disk {id}"),
        is_new: false,
        logged_cluster_id: Some("ours".to_owned()),
        seats: Vec::from_iter((1..=5).map(|id| (NodeId(id), format!("disk {id}")))),
        can_lead: true,
        lost: None,
        remembered: Vec::new(),
        start: Position::ZERO,
        state_ahead: None,
        is_older_copy: false,
        seeds: Vec::new(),
        outline: Vec::new(),
    };
    change(&mut details);
    Answer {
        id: NodeId(id),
        cluster_id: (!details.is_new).then(|| "ours".to_owned()),
        leader: None,
        last: at(last),
        members: (1..=5).map(listed).collect(),
        is_marked: false,
        details: Some(details),
    }
}

fn survey(own: Answer, others: impl IntoIterator<Item = Answer>) -> Survey {
    let found = others.into_iter().map(|answer| {
        let address = format!("{}:1", answer.id);
        (address, Sighting::Member(Box::new(answer)))
    });
    let found = found.collect();
    Survey { own, found }
}

#[test]
fn a_plan_says_who_answers_and_what_is_lost() {
    let damaged = survivor(4, 640, |details| {
        details.lost = Some(at(930));
        details.remembered = [1, 2, 3, 5, 6].map(NodeId).into();
    });
    let replaced = survivor(2, 100, |details| details.disk = "older".to_owned());
    let mut survey = survey(damaged, [survivor(5, 912, |_| {}), replaced]);
    survey.found.push(("n1:1".to_owned(), Sighting::Empty));
    let stranger = ("n3:1".to_owned(), Sighting::OtherCluster);
    survey.found.push(stranger);
    let plan = survey.plan(None);
    expect![[r#"
        n1  empty
        n2  runs on another disk
        n3  belongs to another cluster
        n4  log up to 640 in term 3; up to 930 before damage
        n5  log up to 912 in term 3; the longest
        n6  silent

        A recovery keeps the entries up to 912.
        It drops entries up to 930 in term 3: see the folder damaged-* beside the log of n4.
        It gives up n1, n2, n3, n6.
        Unknown: the writes that only n1, n2, n3, n6 had. They are lost.
    "#]]
    .assert_eq(&plan.to_string());
    assert_eq!(plan.address.as_deref(), Some("n5:1"));
    assert!(survey.lost_to_send(None, Some(&plan.lost)).is_ok());
}

#[test]
fn a_plan_is_refused_beside_a_majority_but_not_beside_restored_copies() {
    let three = |change: fn(&mut Details)| {
        let [own, others @ ..] = [3, 4, 5].map(|id| survivor(id, 9, change));
        survey(own, others).plan(None)
    };
    assert_eq!(three(|_| {}).refusal, Some(Refusal::HasQuorum.to_string()));
    let copies = three(|details| {
        details.is_new = true;
        details.disk = "new".to_owned();
    });
    assert_eq!(copies.recover_on, Some(NodeId(3)));
    assert_eq!(copies.lost, [1, 2].map(NodeId));
}

#[test]
fn a_member_that_answers_only_the_operator_is_not_given_up() {
    let own = || survivor(5, 9, |_| {});
    let both = || survey(own(), [survivor(4, 9, |_| {})]);
    let alone = || Some(survey(own(), []));
    let silent = Vec::from([1, 2, 3].map(NodeId));
    assert_eq!(both().lost_to_send(Some(both()), None), Ok(None));
    assert_eq!(both().lost_to_send(alone(), None), Ok(Some(silent)));
    let refusal = Refusal::LostAnswers(vec![NodeId(4)]);
    let named = [1, 2, 3, 4].map(NodeId);
    assert_eq!(both().lost_to_send(alone(), Some(&named)), Err(refusal));
}

#[test]
fn a_survivor_that_still_remembers_its_lost_leader_delays_no_recovery() {
    let mut other = survivor(4, 9, |_| {});
    other.leader = Some(NodeId(1));
    let mut survey = survey(survivor(5, 9, |_| {}), [other]);
    assert!(survey.lost_to_send(None, None).is_ok());
}

#[test]
fn a_plan_names_lost_entries_of_a_newer_term_with_lower_indexes() {
    let lost = Position {
        term: Term(4),
        index: Index(95),
    };
    let damaged = survivor(4, 50, |details| details.lost = Some(lost));
    let plan = survey(survivor(5, 100, |_| {}), [damaged]).plan(None);
    assert!(plan.to_string().contains("up to 95 in term 4"), "{plan}");
}

fn empty_member() -> Answer {
    let mut empty = survivor(1, 0, |details| {
        details.is_new = true;
        details.logged_cluster_id = None;
    });
    empty.last = Position::default();
    empty
}

#[test]
fn an_empty_member_does_not_choose_between_two_clusters() {
    let ours = || survivor(5, 9, |_| {});
    for (last, leader) in [(4, None), (20, None), (4, Some(NodeId(7)))] {
        let mut theirs = survivor(7, last, |details| {
            details.seats = vec![(NodeId(7), "disk 7".to_owned())];
        });
        theirs.cluster_id = Some("theirs".to_owned());
        theirs.leader = leader;
        let plan = survey(empty_member(), [ours(), theirs.clone()]).plan(None);
        assert_eq!(plan.recover_on, None, "{plan}");
        let refusal = plan.refusal.unwrap();
        for words in [
            "n5 at n5:1 belongs to the cluster ours",
            "n7 at n7:1 belongs to the cluster theirs",
        ] {
            assert!(refusal.contains(words), "{refusal}");
        }

        let plan = survey(ours(), [theirs]).plan(None);
        assert_eq!(plan.recover_on, Some(NodeId(5)), "{plan}");
    }
}

#[test]
fn an_empty_member_plans_with_a_survivor_that_has_missed_a_recovery() {
    let mut recovered = survivor(4, 20, |_| {});
    recovered.cluster_id = Some("recovered".to_owned());
    let plan = survey(empty_member(), [survivor(5, 9, |_| {}), recovered]).plan(None);
    assert_eq!(plan.recover_on, Some(NodeId(4)), "{plan}");
    assert_eq!(plan.lost, [1, 2, 3].map(NodeId));
}

#[test]
fn an_empty_member_names_the_survivor_and_never_gives_it_up() {
    let mut survey = survey(empty_member(), [survivor(5, 9, |_| {})]);
    let plan = survey.plan(None);
    assert_eq!(plan.recover_on, Some(NodeId(5)), "{plan}");
    assert_eq!(plan.lost, [1, 2, 3, 4].map(NodeId));
    let named = [2, 3, 4, 5].map(NodeId);
    let refusal = Refusal::LostAnswers(vec![NodeId(5)]);
    assert_eq!(survey.lost_to_send(None, Some(&named)), Err(refusal));
}

/// Nobody can connect to n1, so it must ask the recovered cluster itself.
#[tokio::test]
async fn a_member_that_was_given_up_recovers_nothing_beside_the_recovered_cluster() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    stop(&members[0]).await;
    stop(&members[1]).await;
    eventually("a recovery", async || {
        members[2].recover(&[NodeId(1), NodeId(2)]).await.ok()
    })
    .await;
    let first = cluster.start_with(1, |settings| {
        settings.advertise = Some(cluster.address(1));
        settings.listen = cluster.address(4);
    });
    let first = first.await;
    eventually("the end of n1", async || {
        let error = first.recover(&OTHERS).await.unwrap_err();
        matches!(error, Error::Start(why) if why.contains("recovered without")).then_some(())
    })
    .await;
}

#[test]
fn a_plan_advises_no_restore_while_a_member_sends_no_report() {
    let damaged = survivor(5, 0, |details| details.lost = Some(at(9)));
    let mut survey = survey(damaged, []);
    let refusal = |survey: &Survey| survey.plan(None).refusal.unwrap();
    assert_eq!(refusal(&survey), Refusal::NothingLeft.to_string());
    let loads = Sighting::Unreadable(NodeId(4));
    survey.found.push(("n4:1".to_owned(), loads));
    assert_eq!(refusal(&survey), Refusal::NoReport(NodeId(4)).to_string());
}
