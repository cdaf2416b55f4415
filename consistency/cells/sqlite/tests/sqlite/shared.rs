//! Tests and helpers for both SQLite and MySQL, whose tests include this file.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, SwapIn, Swapped, Version};
use quorate_idempotency_tokio::{BoxError, CallError, Key, Mark, Once};
use quorate_leases_tokio::Leases;
use quorate_test_kit::{PATIENCE, eventually};
use tokio::sync::Notify;

use crate::{Database, FenceError, database, execute};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_fence_still_refuses_its_old_tokens() {
    let Some(db) = database().await else {
        return;
    };
    let cells = &db.cells;
    let leases = Leases::new(cells.clone()).for_short_locks();
    let mut old = Vec::new();
    for name in ["order/1", "order/1", "order/2", "Order/3", "leader"] {
        let lease = leases.acquire(name).await.unwrap();
        let fence = cells.fence(&lease).await.unwrap();
        old.push((name, lease.token().0, lease.grant(), fence));
        lease.release().await;
    }
    let hour = Duration::from_secs(3_600);
    assert_eq!(cells.delete_fences("order/", hour).await.unwrap(), 0);
    let mut deleted = 0;
    eventually("two deleted fences", async || {
        deleted += cells.delete_fences("order/", Duration::ZERO).await.unwrap();
        (deleted == 2).then_some(())
    })
    .await;

    // Neither a second raise nor an earlier one lets an old holder write.
    for (name, token, grant, fence) in &old {
        let raised = cells.raise_fence_for(name, *token, *grant).await;
        let begun = fence.begin().await.map(drop);
        for answer in [raised.map(drop), begun] {
            match answer {
                Ok(()) => assert!(!name.starts_with("order/"), "{name}"),
                Err(FenceError::Stale { .. }) => assert!(name.starts_with("order/"), "{name}"),
                Err(error) => panic!("{error}"),
            }
        }
    }
    cells.raise_fence_for("other/1", 1, 1).await.unwrap();
    for name in ["order/1", "order/2"] {
        let lease = leases.acquire(name).await.unwrap();
        let fence = cells.fence(&lease).await.unwrap();
        fence.begin().await.unwrap().commit().await.unwrap();
    }

    // Five fences are left. The row that records the deleted tokens does not count as a fence.
    let mut deleted = 0;
    eventually("five deleted fences", async || {
        deleted += cells.delete_fences("", Duration::ZERO).await.unwrap();
        (deleted >= 5).then_some(())
    })
    .await;
    assert_eq!(deleted, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_of_a_running_call_is_busy_and_then_replayed() {
    let Some(db) = database().await else {
        return;
    };
    let once = Once::new(db.cells.clone());
    let key = Key::new("#orders", "1").unwrap();
    let running = Notify::new();
    let refused = Notify::new();
    let first = once.call(&key, &(), async |run| {
        let mut tx = db.begin().await;
        execute(
            &mut *tx,
            "select * from effect; insert into effect values (1)",
        )
        .await;
        running.notify_one();
        refused.notified().await;
        let answer = run
            .record_result_in(&db.cells, &mut *tx, "shipped".to_owned())
            .await?;
        tx.commit().await?;
        Ok::<_, BoxError>(answer)
    });
    let again = async |_| -> Result<String, BoxError> { panic!("ran twice") };
    let duplicate = async {
        running.notified().await;
        let busy = once.call(&key, &(), again).await;
        assert!(matches!(busy, Err(CallError::Busy)), "{busy:?}");
        refused.notify_one();
        let patient = once.clone().wait(PATIENCE);
        patient.call(&key, &(), again).await
    };
    let (first, duplicate) = tokio::join!(first, duplicate);
    assert_eq!(first.unwrap(), "shipped");
    assert_eq!(duplicate.unwrap(), "shipped");
    assert_eq!(db.effects().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_concurrent_marks_one_commits() {
    let Some(db) = database().await else {
        return;
    };
    let once = Once::new(db.cells.clone());
    for first_commits in [false, true] {
        let key = Key::new("#orders", &first_commits.to_string()).unwrap();
        let mut first = db.begin().await;
        let mark = once.admit_in(&db.cells, &mut *first, &key).await;
        assert_eq!(mark.unwrap(), Mark::New);
        let second = async {
            let mut tx = db.begin().await;
            execute(&mut *tx, "select * from effect").await;
            let mark = once.admit_in(&db.cells, &mut *tx, &key).await.unwrap();
            tx.commit().await.unwrap();
            mark == Mark::New
        };
        let (second_is_new, ()) = tokio::join!(second, async {
            db.until_one_waits().await;
            if first_commits {
                first.commit().await.unwrap();
            } else {
                first.rollback().await.unwrap();
            }
        });
        assert_ne!(second_is_new, first_commits);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_has_one_holder_and_its_fence_refuses_the_one_before() {
    let Some(db) = database().await else {
        return;
    };
    let here = Leases::new(db.cells.clone());
    let there = Leases::new(db.neighbour());
    let first = here.acquire("report").await.unwrap();
    let old = db
        .cells
        .raise_fence_for("report", first.token().0, first.grant())
        .await
        .unwrap();
    assert!(there.try_acquire("report").await.unwrap().is_none());
    first.release().await;
    let second = there.acquire("report").await.unwrap();
    let cells = db.cells.clone();
    let successor = tokio::spawn(async move {
        let new = cells.fence(&second).await.unwrap();
        stale(old.begin().await, "newer holder");
        new.begin().await.unwrap().rollback().await.unwrap();
        new.begin().await.unwrap().commit().await.unwrap();
    });
    successor.await.unwrap();
}

#[tokio::test]
async fn only_the_first_grant_of_the_largest_token_passes() {
    let Some(db) = database().await else {
        return;
    };
    let raise =
        async |resource, token, grant| db.cells.raise_fence_for(resource, token, grant).await;
    let fence = raise("report", 5, 1).await.unwrap();
    stale(raise("report", 4, 2).await, "newer holder");
    stale(raise("report", 5, 2).await, "Another grant");
    raise("Report", 1, 2).await.unwrap();
    raise("report ", 1, 2).await.unwrap();
    let long = "r".repeat(1_025);
    for (resource, token) in [("report", 0), ("report", 1 << 63), (&long, 1)] {
        assert!(matches!(
            raise(resource, token, 1).await,
            Err(FenceError::OutOfRange { .. })
        ));
    }

    // The database loses the raise, and another grant gets the same token.
    execute(&db.pool, "delete from quorate_fence").await;
    stale(fence.begin().await, "went back");
    raise("report", 5, 2).await.unwrap();
    stale(fence.begin().await, "Another grant");
}

#[tokio::test]
async fn a_write_is_done_with_its_transaction_and_only_once() {
    let Some(db) = database().await else {
        return;
    };
    let mut version = None;
    for id in 0..2 {
        let swap = Swap::new("key", version, "value");
        let mut tx = db.begin().await;
        done(db.cells.swap_in(&mut *tx, &swap).await);
        tx.rollback().await.unwrap();
        assert_eq!(db.version("key").await, version);

        let mut tx = db.begin().await;
        version = Some(done(db.cells.swap_in(&mut *tx, &swap).await));
        tx.commit().await.unwrap();
        assert_eq!(db.version("key").await, version);

        // The conflict keeps the transaction.
        let mut tx = db.begin().await;
        execute(&mut *tx, &format!("insert into effect values ({id})")).await;
        let again = db.cells.swap_in(&mut *tx, &swap).await;
        assert_eq!(again.unwrap(), Swapped::Conflict(None));
        tx.commit().await.unwrap();
        assert_eq!(db.effects().await, id + 1);
    }
}

/// Adds 300 expired cells, and one that is kept for ever and one for an hour.
async fn fill(db: &Database) {
    let row = |key: u32, until| format!("(x'{key:08x}', x'{key:032x}', x'', {until})");
    let mut rows: Vec<_> = (0..300).map(|key| row(key, "1")).collect();
    rows.push(row(300, "null"));
    let insert = format!("insert into quorate_cell values {}", rows.join(","));
    execute(&db.pool, &insert).await;
    let kept = Swap::new("kept", None, "").keep_for(Duration::from_secs(3_600));
    done(db.cells.swap(&kept).await);
}

async fn cells_in(db: &Database) -> i64 {
    let count = sqlx::query_scalar("select count(*) from quorate_cell");
    count.fetch_one(&db.pool).await.unwrap()
}

#[tokio::test]
async fn writes_delete_more_expired_cells_than_they_create() {
    let Some(db) = database().await else {
        return;
    };
    fill(&db).await;
    let left = cells_in(&db).await;
    assert!((100..302).contains(&left), "{left}");
    for key in 0..100 {
        done(db.cells.swap(&Swap::new(key.to_string(), None, "")).await);
    }
    assert_eq!(cells_in(&db).await, 102);
}

/// A lease is renewed by such a write.
#[tokio::test]
async fn a_write_that_replaces_a_cell_never_waits_for_a_sweep() {
    let Some(db) = database().await else {
        return;
    };
    fill(&db).await;
    let before = cells_in(&db).await;
    let renewal = Swap::new("kept", db.version("kept").await, "");
    done(db.neighbour().swap(&renewal).await);
    assert_eq!(cells_in(&db).await, before);
}

#[tokio::test]
async fn writes_in_transactions_delete_expired_cells_outside_of_them() {
    let Some(db) = database().await else {
        return;
    };
    fill(&db).await;
    // A deletion in the transaction would be rolled back with it.
    eventually("no expired cells", async || {
        let mut tx = db.begin().await;
        let swap = Swap::new("key", None, "");
        done(db.cells.swap_in(&mut *tx, &swap).await);
        tx.rollback().await.unwrap();
        (cells_in(&db).await == 2).then_some(())
    })
    .await;
}

/// Polls `call` at most `polls` times, and returns whether it has finished.
pub(crate) async fn finishes(call: impl Future, mut polls: usize) -> bool {
    let mut call = pin!(call);
    poll_fn(|context| {
        polls -= 1;
        match call.as_mut().poll(context) {
            Poll::Pending if polls > 0 => Poll::Pending,
            poll => Poll::Ready(poll.is_ready()),
        }
    })
    .await
}

#[track_caller]
pub(crate) fn stale<T: std::fmt::Debug>(answer: Result<T, FenceError>, cause: &str) {
    let error = answer.unwrap_err();
    assert!(
        matches!(error, FenceError::Stale { .. }) && error.to_string().contains(cause),
        "{error}"
    );
}

#[track_caller]
pub(crate) fn done(answer: Result<Swapped, CellError>) -> Version {
    match answer {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected a write that is done, found {other:?}"),
    }
}

#[track_caller]
pub(crate) fn refused<T: std::fmt::Debug>(answer: Result<T, CellError>, cause: &str) {
    let fits =
        matches!(&answer, Err(CellError::NotDone(error)) if error.to_string().contains(cause));
    assert!(fits, "expected a refusal with {cause:?}, found {answer:?}");
}

impl Database {
    pub(crate) async fn version(&self, key: &str) -> Option<Version> {
        let seen = self.cells.load(key.as_bytes()).await.unwrap();
        seen.entry.map(|entry| entry.version)
    }
}
