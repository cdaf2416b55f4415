//! Answers and marks in the transaction of the work.

use std::future::pending;
use std::time::Duration;

use quorate_cells::CellStore as _;
use quorate_idempotency_tokio::{
    BoxError, CallError, Mark, Once, OnceError, Policy, Remember, Run, Work,
};
use tokio::time::{sleep, timeout};

use crate::jobs::start_of_a_slot;
use crate::world::{Database, LEASE, Outcome, Transaction, key, outcome, ran, replayed, succeed};

#[tokio::test(start_paused = true)]
async fn an_answer_that_was_not_committed_never_counts() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let mut transaction = Transaction::default();
    let store = &database;
    let open = &mut transaction;
    let work =
        |run: Run| async move { Ok(run.record_result_in(store, open, "a".to_owned()).await?) };
    let ended = outcome(&once, &key("a"), &(), work).await;
    assert!(matches!(
        ended,
        Err(CallError::Other(OnceError::NotCommitted { .. }))
    ));
    assert!(database.commit(transaction).await.is_err());
    assert_eq!(succeed(&once, "a").await, Outcome::InDoubt);
}

#[tokio::test(start_paused = true)]
async fn work_that_ignores_an_error_of_record_result_in_has_not_run() {
    let once = Once::new(Database::default());
    let work = async |run: Run| {
        let other_store = &Database::default();
        let transaction = &mut Transaction::default();
        let refused = run
            .record_result_in(other_store, transaction, "a".to_owned())
            .await;
        assert!(matches!(refused, Err(OnceError::NoClaim { .. })));
        Ok("a".into())
    };
    let ended = outcome(&once, &key("a"), &(), work).await;
    assert!(matches!(
        ended,
        Err(CallError::Other(OnceError::NotCommitted { .. }))
    ));
}

#[tokio::test(start_paused = true)]
async fn the_committed_answer_counts_whatever_the_work_returns() {
    let database = Database::default();
    let once = Once::new(database.clone()).repeatable();
    for (name, result) in [
        ("a", Ok("other".into())),
        ("b", Err("the connection broke".into())),
    ] {
        let work = async |run| database.work(run, "committed").await.and(result);
        assert_eq!(
            outcome(&once, &key(name), &(), work).await.unwrap(),
            ran("committed")
        );
        assert_eq!(succeed(&once, name).await, replayed("committed"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_is_final_also_if_the_work_then_panics_or_hangs() {
    let database = Database::default();
    let once = Once::new(database.clone()).repeatable();
    let store = database.clone();
    let panics = once.spawn(key("panics"), (), async move |run, ()| {
        store
            .work(run, "committed")
            .await
            .map(|_| -> String { panic!("a bug") })
    });
    assert!(tokio::spawn(panics).await.unwrap_err().is_panic());
    let hangs = async |run| {
        database.work(run, "committed").await?;
        pending().await
    };
    timeout(3 * LEASE, outcome(&once, &key("hangs"), &(), hangs))
        .await
        .unwrap_err();
    sleep(3 * LEASE).await;
    for name in ["panics", "hangs"] {
        assert_eq!(succeed(&once, name).await, replayed("committed"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_after_its_commit_is_not_retried() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let hour = Duration::from_secs(3_600);
    start_of_a_slot(&database, hour).await;
    let job = once.every("job", hour, Work::Repeatable, async |run| {
        database.work(run.clone(), "committed").await?;
        run.had_no_effect();
        Err::<(), BoxError>("the connection broke".into())
    });
    timeout(10 * LEASE, job).await.unwrap_err();
    assert_eq!(database.effects(), 1);
}

async fn mark(once: &Once, database: &Database) -> Option<Transaction> {
    let mut transaction = Transaction::default();
    let mark = once.admit_in(database, &mut transaction, &key("a")).await;
    (mark.unwrap() == Mark::New).then_some(transaction)
}

#[tokio::test(start_paused = true)]
async fn of_two_transactions_that_mark_a_key_one_commits() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let _rolled_back = mark(&once, &database).await.unwrap();
    let first = mark(&once, &database).await;
    let second = mark(&once, &database).await;
    database.commit(first.unwrap()).await.unwrap();
    assert!(database.commit(second.unwrap()).await.is_err());
    assert!(mark(&once, &database).await.is_none());
    let cell = database.load(b"done/5/#jobs/a").await.unwrap();
    assert_eq!(cell.entry.unwrap().value, "");
    assert_eq!(succeed(&once, "a").await, ran("first"));
}

#[tokio::test(start_paused = true)]
async fn a_mark_is_kept_as_long_as_an_answer() {
    let week = Duration::from_secs(7 * 86_400);
    for retain in [week, Duration::MAX] {
        let database = Database::default();
        let success = Remember::Applied { retain };
        let policy = Policy {
            success,
            ..Policy::default()
        };
        let once = Once::new(database.clone()).policy(policy).unwrap();
        let transaction = mark(&once, &database).await.unwrap();
        database.commit(transaction).await.unwrap();
        sleep(week).await;
        assert!(mark(&once, &database).await.is_none());
        sleep(week).await;
        assert_eq!(mark(&once, &database).await.is_some(), retain == week);
    }
}
