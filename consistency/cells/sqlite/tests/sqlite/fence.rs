use std::error::Error;
use std::time::Duration;

use quorate_cells_sqlite::FenceError;
use quorate_test_kit::{PATIENCE, soon, until};

use crate::file::{Database, execute};
use crate::shared::stale;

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

#[tokio::test]
async fn a_raise_that_is_overtaken_does_not_lower_the_fence() {
    let db = Database::new().await;
    db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    // SQLite does not show who waits for a lock. So a trigger overtakes the raise between its read
    // and its write.
    let overtake = "create trigger overtake before insert on quorate_fence begin update \
        quorate_fence set newest = 3; end";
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
