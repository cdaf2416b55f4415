//! The recipes as real processes, on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "starts processes")]

mod cron;
mod forms;
mod leader;
mod once;
mod read_your_writes;
mod webhook;

use quorate_test_kit::eventually;
use sqlx::{PgPool, query_scalar};

/// Waits until the query `condition` returns true.
async fn until_true(pool: &PgPool, condition: &'static str) {
    let look = async || {
        let holds: bool = query_scalar(condition).fetch_one(pool).await.unwrap();
        holds.then_some(())
    };
    eventually(&format!("true from `{condition}`"), look).await;
}
