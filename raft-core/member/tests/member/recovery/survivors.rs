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

#[test]
fn a_plan_advises_to_save_the_state_of_a_survivor_that_cannot_lead() {
    let newcomer = survivor(5, 18, |details| details.can_lead = false);
    let refusal = survey(newcomer, []).plan(None).refusal.unwrap();
    assert!(refusal.contains("saves the state of n5"), "{refusal}");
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
    let first = cluster.found_all().await.remove(0);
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
