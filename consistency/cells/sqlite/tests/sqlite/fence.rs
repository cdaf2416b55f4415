use std::error::Error;
use std::time::Duration;

use quorate_cells_sqlite::FenceError;
use quorate_leases_tokio::Leases;
use quorate_test_kit::{PATIENCE, soon, until};

use crate::file::{Database, execute};

#[tokio::test]
async fn a_fenced_transaction_blocks_the_next_raise() {
    let db = Database::new().await;
    let old = db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    let mut tx = old.begin().await.unwrap();
    let impatient = db.other(Duration::ZERO);
    impatient.raise_fence_for("report", 1, 1).await.unwrap();
    let blocked = impatient.raise_fence_for("report", 2, 2).await;
    assert!(matches!(blocked, Err(FenceError::Sql(_))));
    assert!(
        blocked.unwrap_err().source().is_none(),
        "the message has the cause"
    );
    let successor = async {
        db.other(PATIENCE)
            .raise_fence_for("report", 2, 2)
            .await
            .unwrap();
        assert_eq!(db.effects().await, 1);
    };
    tokio::join!(successor, async {
        execute(&mut *tx, "insert into effect default values").await;
        tx.commit().await.unwrap();
    });
    stale(old.begin().await, "newer holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_has_one_holder_and_its_fence_refuses_the_one_before() {
    let db = Database::new().await;
    let (here, there) = (
        Leases::new(db.cells.clone()),
        Leases::new(db.other(PATIENCE)),
    );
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
    let db = Database::new().await;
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
async fn a_raise_that_is_overtaken_does_not_lower_the_fence() {
    let db = Database::new().await;
    db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    // SQLite does not show who waits for a lock. So a trigger overtakes the raise between its read
    // and its write.
    let overtake = "create trigger overtake before insert on quorate_fence begin update quorate_fence set newest = 3; end";
    execute(&db.pool, overtake).await;
    stale(
        db.cells.raise_fence_for("report", 2, 2).await,
        "newer holder",
    );
    // The fence has token 3 and still the first grant.
    db.cells.raise_fence_for("report", 3, 1).await.unwrap();
}

#[tokio::test]
async fn a_waiting_raise_goes_before_the_next_transaction() {
    let db = Database::new().await;
    let notice = db.options.get_filename().with_extension("db-quorate-raise");
    let successor = db.other(PATIENCE);
    for token in 1..6 {
        let old = db.cells.raise_fence_for("report", token, 1).await.unwrap();
        let tx = old.begin().await.unwrap();
        let (raised, ()) = tokio::join!(successor.raise_fence_for("report", token + 1, 1), async {
            until("a waiting raise", || notice.exists()).await;
            tx.commit().await.unwrap();
            stale(old.begin().await, "newer holder");
        });
        assert!(raised.is_ok() && !notice.exists());
    }
}

#[tokio::test]
#[allow(clippy::disallowed_methods, reason = "leaves a file")]
async fn a_process_that_died_in_a_raise_does_not_block_transactions() {
    let db = Database::new().await;
    let fence = db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    let notice = db.options.get_filename().with_extension("db-quorate-raise");
    std::fs::write(notice, "").unwrap();
    drop(soon("a transaction", fence.begin()).await.unwrap());
}

#[track_caller]
fn stale<T: std::fmt::Debug>(answer: Result<T, FenceError>, cause: &str) {
    let error = answer.unwrap_err();
    assert!(
        matches!(error, FenceError::Stale { .. }) && error.to_string().contains(cause),
        "{error}"
    );
}
