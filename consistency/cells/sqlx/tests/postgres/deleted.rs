//! Fences that `delete_fences` has removed.

use std::time::Duration;

use quorate_cells_sqlx::{FenceError, PgCells};
use quorate_leases_tokio::Leases;
use quorate_test_kit::eventually;

use crate::server::{self, SERVER, execute, in_schema, number, until_waiting};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_fence_still_refuses_its_old_tokens() {
    let Some((cells, _)) = in_schema("deleted").await else {
        return;
    };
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
    let lease = leases.acquire("order/1").await.unwrap();
    let fence = cells.fence(&lease).await.unwrap();
    fence.begin().await.unwrap().commit().await.unwrap();
}

#[tokio::test]
async fn many_fences_leave_one_row_and_one_in_use_is_skipped() {
    let Some((cells, pool)) = in_schema("many_deleted").await else {
        return;
    };
    let orders =
        "insert into quorate_fence select 'order/' || n, n from generate_series(1, 2500) as n";
    execute(&pool, orders).await;
    let fence = cells.raise_fence_for("order/7", 7, 1).await.unwrap();
    let open = fence.begin().await.unwrap();
    let delete = || cells.delete_fences("order/", Duration::from_secs(60));
    assert_eq!(delete().await.unwrap(), 2_499);
    open.commit().await.unwrap();
    assert_eq!(delete().await.unwrap(), 1);
    // The remaining row is no fence of a shorter prefix.
    assert_eq!(cells.delete_fences("", Duration::ZERO).await.unwrap(), 0);
    assert_eq!(number(&pool, "select count(*) from quorate_fence").await, 1);
    assert_eq!(
        number(&pool, "select newest from quorate_fence").await,
        2_500
    );
}

/// The raise has its snapshot from before the newer token, and inserts after the deletion.
#[tokio::test]
async fn a_raise_that_waits_during_the_deletion_is_refused() {
    let Some((cells, pool)) = in_schema("late_raise").await else {
        return;
    };
    let strict = [
        ("search_path", "late_raise"),
        ("application_name", "late_raise"),
        ("default_transaction_isolation", "serializable"),
    ];
    let strict = PgCells::new(server::pool(&SERVER.as_ref().unwrap().url(), &strict).await);
    let mut blocker = pool.begin().await.unwrap();
    let lock =
        "select pg_advisory_xact_lock('quorate_fence'::regclass::oid::int, hashtext('order/1'))";
    sqlx::raw_sql(lock).execute(&mut *blocker).await.unwrap();
    let (late, ()) = tokio::join!(strict.raise_fence_for("order/1", 5, 5), async {
        until_waiting(&pool, 1).await;
        execute(&pool, "insert into quorate_fence values ('order/1', 6)").await;
        let deleted = cells.delete_fences("order/", Duration::ZERO).await;
        assert_eq!(deleted.unwrap(), 1);
        blocker.commit().await.unwrap();
    });
    assert!(matches!(late, Err(FenceError::Stale { .. })), "{late:?}");
}
