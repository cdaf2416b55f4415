//! Work without a transaction.

use std::time::Duration;

use quorate_idempotency_tokio::{CallError, Once, OnceError, Policy, Remember};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::world::{
    Database, LEASE, MOST_BYTES, Outcome, SECOND, fail, hang, key, outcome, ran, replayed, succeed,
};

#[tokio::test(start_paused = true)]
async fn work_runs_once_for_its_key_and_input() {
    let once = Once::new(Database::default());
    assert_eq!(succeed(&once, "a").await, ran("first"));
    assert_eq!(succeed(&once, "a").await, replayed("first"));
    let other = outcome(&once, &key("a"), &1, async |_| unreachable!()).await;
    assert_eq!(other.unwrap(), Outcome::Mismatch);
}

#[tokio::test(start_paused = true)]
async fn an_error_a_panic_and_a_cancellation_leave_the_key_in_doubt() {
    let once = Once::new(Database::default());
    hang(&once, "cancelled").await.abort();
    assert_eq!(succeed(&once, "cancelled").await, Outcome::Busy);
    sleep(LEASE).await;
    fail(&once, "failed").await;
    let clone = once.clone();
    let panics =
        async move { outcome(&clone, &key("panicked"), &(), async |_| panic!("a bug")).await };
    assert!(tokio::spawn(panics).await.unwrap_err().is_panic());
    for name in ["cancelled", "failed", "panicked"] {
        assert_eq!(succeed(&once, name).await, Outcome::InDoubt, "{name}");
        assert_eq!(
            succeed(&once.clone().repeatable(), name).await,
            ran("again")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_keeps_failures_does_not_replay_them_as_answers() {
    let indeterminate = Remember::Replay { retain: LEASE };
    let policy = Policy {
        indeterminate,
        ..Policy::default()
    };
    let once = Once::new(Database::default()).policy(policy).unwrap();
    fail(&once, "a").await;
    assert_eq!(succeed(&once, "a").await, Outcome::InDoubt);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_takes_over_after_a_crash_and_not_before() {
    for database in Database::with_and_without_clock() {
        let first = hang(&Once::new(database.clone()), "a").await;
        let waiter = Once::new(database).repeatable().wait(100 * LEASE);
        let waiter = tokio::spawn(async move { succeed(&waiter, "a").await });
        sleep(3 * LEASE).await;
        assert!(!waiter.is_finished());
        first.abort();
        assert_eq!(waiter.await.unwrap(), ran("again"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_was_not_recorded_is_an_error_with_the_answer() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let work = async |_| {
        database.set_down(true);
        Ok("sent".into())
    };
    let lost = outcome(&once, &key("a"), &(), work).await;
    let Err(CallError::Other(OnceError::NotRecorded { answer, .. })) = lost else {
        panic!("{lost:?}")
    };
    assert_eq!(answer, r#""sent""#);
    let refused = outcome(&once, &key("b"), &(), async |_| unreachable!()).await;
    assert!(matches!(
        refused,
        Err(CallError::Other(OnceError::Store(_)))
    ));
    database.set_down(false);
    assert_eq!(succeed(&once, "a").await, Outcome::InDoubt);
}

#[tokio::test(start_paused = true)]
async fn work_that_was_replaced_is_told_so() {
    let once = Once::new(Database::default())
        .repeatable()
        .longest_run(Duration::ZERO);
    let slow = async |_| {
        sleep(LEASE + SECOND).await;
        assert_eq!(succeed(&once, "a").await, ran("again"));
        Ok("slow".into())
    };
    let replaced = outcome(&once, &key("a"), &(), slow).await;
    assert!(matches!(
        replaced,
        Err(CallError::Other(OnceError::Superseded { .. }))
    ));
    assert_eq!(succeed(&once, "a").await, replayed("again"));
}

#[tokio::test(start_paused = true)]
async fn of_an_answer_that_is_too_large_only_the_fact_is_kept() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let large = "7".repeat(MOST_BYTES);
    let plain = outcome(&once, &key("a"), &(), async |_| Ok(large.clone())).await;
    let committed = outcome(&once, &key("b"), &(), |run| {
        database.work(run, large.clone())
    })
    .await;
    for (name, outcome) in [("a", plain), ("b", committed)] {
        assert_eq!(outcome.unwrap(), Outcome::Ran(large.clone()));
        assert_eq!(succeed(&once, name).await, Outcome::Replayed(None));
    }
}

#[tokio::test(start_paused = true)]
async fn three_replicas_that_wait_for_each_other_run_each_key_once() {
    let database = Database::default();
    let mut replicas = JoinSet::new();
    for _ in 0..3 {
        let database = database.clone();
        let once = Once::new(database.clone()).repeatable().wait(LEASE);
        replicas.spawn(async move {
            for round in 0..8 {
                let work = async |run| {
                    sleep(SECOND).await;
                    database.work(run, "done").await
                };
                let done = once.call(&key(&round.to_string()), &(), work).await;
                assert_eq!(done.unwrap(), "done");
            }
        });
    }
    replicas.join_all().await;
    assert_eq!(database.effects(), 8);
}

#[tokio::test(start_paused = true)]
async fn renewals_go_on_after_a_panic_of_the_store() {
    let database = Database::default();
    let _work = hang(&Once::new(database.clone()), "a").await;
    database.panic_once();
    sleep(3 * LEASE).await;
    assert_eq!(succeed(&Once::new(database), "a").await, Outcome::Busy);
}
