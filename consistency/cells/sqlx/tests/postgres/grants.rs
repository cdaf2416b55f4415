//! Fences after a loss of writes, when two grants can have the same token.

use quorate_cells_sqlx::FenceError;
use quorate_test_kit::soon;

use crate::server::{execute, in_schema, number, stale};

/// The ids of three grants. They differ only in bits that a shorter number would lose.
const A: u128 = 1 << 127;
const B: u128 = 1 << 126;
const C: u128 = u128::MAX;

/// Otherwise the writes go A, B, A.
#[tokio::test]
async fn an_equal_token_of_another_grant_is_refused() -> Result<(), FenceError> {
    let Some((cells, _)) = in_schema("equal").await else {
        return Ok(());
    };
    let a = cells.raise_fence_for("job", 7, A).await?;
    let open = a.begin().await?;
    // Neither a refusal nor a repetition waits for the open transaction.
    let cause = stale(soon("the end of the raise", cells.raise_fence_for("job", 7, B)).await);
    assert!(cause.contains("another grant"), "{cause}");
    soon("the end of the raise", cells.raise_fence_for("job", 7, A)).await?;
    open.commit().await?;
    a.begin().await?.commit().await?;

    drop(cells.raise_fence_for("job", 8, C).await?.begin().await?);
    let cause = stale(a.begin().await);
    assert!(
        cause.contains("newer lease holder has raised it to 8"),
        "{cause}"
    );
    stale(cells.raise_fence_for("job", 7, A).await);
    Ok(())
}

/// Otherwise both holders write.
#[tokio::test]
async fn a_holder_whose_raise_was_lost_cannot_use_the_raise_of_another() -> Result<(), FenceError> {
    let Some((cells, pool)) = in_schema("lost_raise").await else {
        return Ok(());
    };
    let a = cells.raise_fence_for("job", 7, A).await?;
    execute(&pool, "delete from quorate_fence").await;
    // A client of the last release can raise a fence without a grant.
    execute(
        &pool,
        "insert into quorate_fence (resource, newest) values ('job', 7)",
    )
    .await;
    stale(a.begin().await);
    let b = cells.raise_fence_for("job", 7, B).await?;
    let cause = stale(a.begin().await);
    assert!(cause.contains("another grant"), "{cause}");
    stale(cells.raise_fence_for("job", 7, A).await);
    b.begin().await?.commit().await?;
    Ok(())
}

#[tokio::test]
async fn a_fence_that_went_back_says_so() -> Result<(), FenceError> {
    let Some((cells, pool)) = in_schema("went_back").await else {
        return Ok(());
    };
    let fence = cells.raise_fence_for("job", 7, A).await?;
    for loss in [
        "update quorate_fence set newest = 6, grant_token = 6",
        "delete from quorate_fence",
    ] {
        execute(&pool, loss).await;
        let cause = stale(fence.begin().await);
        assert!(
            cause.contains("went back") && !cause.contains("newer"),
            "{cause}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn tokens_that_are_behind_blame_the_clock() -> Result<(), FenceError> {
    let Some((cells, pool)) = in_schema("behind").await else {
        return Ok(());
    };
    let now = "select (date_part('epoch', now()) * 1e6)::bigint";
    let now = number(&pool, now).await as u64;
    let hour = 3_600_000_000;
    cells.raise_fence_for("job", now - hour, A).await?;
    let late = stale(cells.raise_fence_for("job", now - 2 * hour, B).await);
    // The clock that made this token was an hour ahead of today's.
    cells.raise_fence_for("job", now + hour, C).await?;
    let behind = stale(cells.raise_fence_for("job", now, B).await);
    assert!(late.contains("a newer lease holder"), "{late}");
    assert!(behind.contains("ahead of the database's clock"), "{behind}");
    Ok(())
}
