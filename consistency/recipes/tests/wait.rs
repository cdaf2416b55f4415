//! The recipes of leases and of idempotency keys use this file too.

use quorate_test_kit::eventually;
use sqlx::{PgPool, query_scalar};

/// Waits until the query `condition` returns true.
pub(crate) async fn until_true(pool: &PgPool, condition: &'static str) {
    let look = async || {
        let holds: bool = query_scalar(condition).fetch_one(pool).await.unwrap();
        holds.then_some(())
    };
    eventually(&format!("true from `{condition}`"), look).await;
}
