//! Survivors with a mark, with a state that is ahead, without a vote, or unknown to the others.

use super::*;

fn sound(id: u64, last: u64) -> Answer {
    survivor(id, last, |_| {})
}

/// n5, whose log has the entries 41 to 60.
fn marked() -> Answer {
    Answer {
        is_marked: true,
        ..survivor(5, 60, |details| details.start = at(40))
    }
}

/// Makes n4 a read replica.
fn with_replica(mut answer: Answer) -> Answer {
    answer.members[3].is_voter = false;
    answer.members[3].is_read_replica = true;
    answer
}

/// The plan must not depend on the member that is asked.
#[track_caller]
fn assert_plan(answers: &[Answer], recover_on: Option<u64>, words: &[&str]) {
    for own in answers {
        let mut survey = survey(own.clone(), answers.to_vec());
        let plan = survey.plan(None);
        assert_eq!(plan.recover_on, recover_on.map(NodeId), "{plan}");
        assert!(
            words.iter().all(|it| plan.to_string().contains(it)),
            "{plan}"
        );
        let refusal = survey.lost_to_send(None, Some(&plan.lost)).err();
        assert_eq!(refusal.map(|it| it.to_string()), plan.refusal);
    }
}

#[test]
fn a_state_that_is_ahead_of_all_logs_prevents_a_recovery() {
    let mut ahead = survivor(5, 0, |details| {
        details.lost = Some(at(60));
        details.state_ahead = Some(at(60));
    });
    let words = ["state on disk up to 60", "a backup of n5", "stop n5"];
    assert_plan(&[ahead.clone()], None, &words);
    assert_plan(&[sound(4, 59), ahead.clone()], None, &words);
    assert_plan(&[sound(4, 60), ahead.clone()], Some(4), &[]);
    ahead.is_marked = true;
    assert_plan(&[sound(4, 59), ahead], None, &["--force", "stop n5"]);
}

/// A survivor with the index and term of its last committed entry, and of the end of each term.
fn outlined(id: u64, outline: &[(u64, u64)], change: impl FnOnce(&mut Details)) -> Answer {
    let outline = Vec::from_iter(outline.iter().map(|&(index, term)| Position {
        term: Term(term),
        index: Index(index),
    }));
    Answer {
        last: outline[outline.len() - 1],
        ..survivor(id, 0, |details| {
            details.outline = outline;
            change(details);
        })
    }
}

/// Knows that entry 45 is committed.
const WHOLE: &[(u64, u64)] = &[(45, 3), (46, 3)];
/// Has entries of a newer term from 40 on.
const FORKED: &[(u64, u64)] = &[(30, 3), (39, 3), (50, 4)];

#[test]
fn a_plan_passes_over_a_newer_log_that_lacks_a_committed_entry() {
    let whole = || outlined(4, WHOLE, |_| {});
    for fork in [FORKED, &[(30, 3), (39, 3), (40, 4)]] {
        let chosen = "the longest with all committed entries";
        let words = [chosen, "in term 4: see the log of n5"];
        assert_plan(&[whole(), outlined(5, fork, |_| {})], Some(4), &words);
    }
    let later_fork = outlined(5, &[(30, 3), (45, 3), (50, 4)], |_| {});
    let words = ["the longest\n", "up to 46 in term 3: see the log of n4"];
    assert_plan(&[whole(), later_fork], Some(5), &words);
    let of_0_1_3 = outlined(5, FORKED, |details| details.outline.clear());
    assert_plan(&[whole(), of_0_1_3], Some(5), &[]);
}

#[test]
fn a_forked_log_needs_a_snapshot_although_it_is_newer() {
    let marked = Answer {
        is_marked: true,
        ..outlined(4, WHOLE, |details| details.start = at(45))
    };
    let forked = outlined(5, FORKED, |_| {});
    assert_plan(&[marked, forked], None, &["n5 would need its snapshot"]);
}

#[test]
fn a_forked_log_without_its_disk_file_is_given_up() {
    let forked = outlined(5, FORKED, |details| {
        details.is_new = true;
        details.disk = "new".to_owned();
    });
    for seats in [5, 4] {
        let whole = outlined(4, WHOLE, |details| details.seats.truncate(seats));
        assert_plan(&[whole, forked.clone()], Some(4), &["up n1, n2, n3, n5"]);
    }
}

#[test]
fn a_refusal_names_the_unknown_disk_that_has_all_committed_entries() {
    let unknown = |id, outline| {
        outlined(id, outline, |details| {
            details.is_new = true;
            details.disk = "new".to_owned();
        })
    };
    let behind = outlined(3, &[(20, 3)], |details| details.seats.truncate(3));
    let plan = survey(behind, [unknown(4, WHOLE), unknown(5, FORKED)]).plan(None);
    assert!(plan.to_string().contains("n4 has the longest"), "{plan}");
}

#[test]
fn a_plan_advises_to_save_the_state_of_a_survivor_that_cannot_lead() {
    let newcomer = survivor(5, 18, |details| details.can_lead = false);
    let refusal = survey(newcomer, []).plan(None).refusal.unwrap();
    assert!(refusal.contains("saves the state of n5"), "{refusal}");
}

/// n5, which has lost its file `disk`.
fn unknown_disk(last: u64) -> Answer {
    Answer {
        cluster_id: None,
        ..survivor(5, last, |details| {
            details.disk = "new".to_owned();
            details.is_new = true;
        })
    }
}

#[test]
fn an_unknown_disk_recovers_only_when_the_admitted_ones_are_stopped() {
    let plan = survey(unknown_disk(60), [sound(3, 9), sound(4, 9)]).plan(None);
    assert!(plan.to_string().contains("Stop n3, n4"), "{plan}");
    assert_plan(&[unknown_disk(60)], Some(5), &[]);
}

#[test]
fn no_plan_advises_to_stop_a_majority_for_an_unknown_disk() {
    let admitted = [2, 3, 4].map(|id| sound(id, 59));
    let plan = survey(unknown_disk(60), admitted).plan(None);
    assert!(plan.to_string().contains("can elect a leader"), "{plan}");
}

#[test]
fn a_recovery_without_an_unknown_disk_reports_its_entries() {
    let survey = survey(sound(4, 9), [unknown_disk(60)]);
    let plan = survey.plan(None);
    let words = "It drops entries up to 60 in term 3: see the log of n5";
    assert!(plan.to_string().contains(words), "{plan}");
    let given_up = survey.given_up(&[NodeId(4)]);
    assert_eq!(given_up.last(), Some(&(NodeId(5), Some(at(60)))));
}

/// n5 has joined after the last entry of n4. Only the lost entries of n3 named it.
#[test]
fn an_unknown_disk_that_the_chosen_log_has_not_seated_prevents_its_recovery() {
    let mut behind = survivor(4, 9, |details| details.seats.truncate(4));
    behind.members.truncate(4);
    let damaged = survivor(3, 0, |details| {
        details.lost = Some(at(60));
        details.remembered = (1..=5).map(NodeId).collect();
    });
    let answers = [damaged, behind, unknown_disk(60)];
    for own in &answers {
        let plan = survey(own.clone(), answers.clone()).plan(None);
        assert!(plan.to_string().contains("Stop n3, n4"), "{plan}");
    }
}

#[test]
fn an_admitted_disk_with_the_newest_log_gives_up_an_unknown_one() {
    let words = ["It gives up n1, n2, n3, n5."];
    assert_plan(&[sound(4, 60), unknown_disk(60)], Some(4), &words);
}

#[test]
fn among_equal_logs_the_right_data_comes_first_and_then_a_vote() {
    let answers = [sound(4, 60), marked()].map(with_replica);
    assert_plan(
        &answers,
        Some(4),
        &["; marked as diverged", "members demote 4"],
    );
    let answers = [sound(4, 60), sound(3, 60)].map(with_replica);
    assert_plan(&answers, Some(3), &["; read replica"]);
}

#[test]
fn a_marked_member_passes_on_the_longest_log() {
    let answers = [sound(4, 40), marked()];
    assert_plan(&answers, Some(5), &["n5 has wrong data"]);
    assert_plan(
        &answers.map(with_replica),
        Some(5),
        &["promote 4", "demote 4"],
    );
    assert_plan(&[marked()], Some(5), &["clear-diverged 5"]);
}

#[test]
fn no_recovery_depends_on_the_snapshot_of_a_marked_member() {
    let answers = [sound(4, 39), marked()];
    let words = ["after 39, stop n5", "clear-diverged 5"];
    assert_plan(&answers, None, &words);
    assert_plan(&answers.map(with_replica), None, &words);
    let emptied = survivor(4, 0, |details| details.lost = Some(at(60)));
    let answers = [emptied, marked()];
    assert_plan(&answers, None, &["Stop n4"]);
    assert_plan(&answers.map(with_replica), Some(5), &["clear-diverged 5"]);
}

/// n3 and n4 join while n2 is down. Then only n2 and n4 are left, and n4 has lost its log.
#[tokio::test]
async fn the_plan_and_the_result_name_a_survivor_that_is_left_out() {
    let cluster = Cluster::of(1);
    let first = cluster.found_first().await;
    let join = async |id, through| {
        let seed = cluster.address(through);
        cluster
            .start_with(id, move |settings| {
                settings.join = vec![seed];
                settings.read_replica = true;
                settings.insecure_admin = true;
            })
            .await
    };
    for id in 2..=4 {
        let member = join(id, 1).await;
        member.ready().await.unwrap();
        member.write(Command::Add(1)).await.unwrap();
        stop(&member).await;
    }
    stop(&first).await;
    let data = cluster.settings(4).data;
    fs::write(data.join("segment-00000000000000000001.log"), "rubbish").unwrap();
    let _survivors = [join(4, 1).await, join(2, 4).await];

    let admin = cluster.admin_at(2);
    let plan = admin.plan_recovery().await.unwrap();
    assert!(plan.to_string().contains("It leaves out n4"), "{plan}");
    assert!(plan.to_string().contains("members demote 2"), "{plan}");
    let result = admin.recover(Some(&plan.lost)).await.unwrap();
    assert_eq!(result.lost, [1, 3, 4].map(NodeId));
    assert!(matches!(result.dropped[..], [(NodeId(4), _)]), "{result:?}");
}

/// n2 is stopped while n3 joins, and n1 comes back empty.
#[tokio::test]
async fn the_seeds_of_an_empty_node_lead_to_the_longest_log() {
    let cluster = Cluster::of(1);
    let first = cluster.found_first().await;
    let join = async |id, through| {
        let seed = cluster.address(through);
        let member = cluster.start_with(id, move |settings| {
            settings.founders.clear();
            settings.join = vec![seed];
            settings.read_replica = true;
            settings.insecure_admin = true;
        });
        member.await
    };
    let second = join(2, 1).await;
    second.ready().await.unwrap();
    stop(&second).await;
    let third = join(3, 1).await;
    third.ready().await.unwrap();
    stop(&third).await;
    stop(&first).await;
    fs::remove_dir_all(cluster.settings(1).data).unwrap();
    let _running = [join(3, 1).await, join(2, 1).await, join(1, 3).await];

    let plan = cluster.admin_at(2).plan_recovery().await.unwrap();
    assert_eq!(plan.recover_on, Some(NodeId(3)), "{plan}");
}
