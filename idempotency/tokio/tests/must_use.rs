//! An outcome that means "the work did not run" cannot be ignored by accident.
#![deny(unfulfilled_lint_expectations)]

use quorate_idempotency_tokio::{Once, OnceError};

use crate::world::{Database, Transaction, key};

#[tokio::test(start_paused = true)]
async fn the_compiler_warns_about_an_ignored_outcome_or_mark() -> Result<(), OnceError> {
    let database = Database::default();
    let mut open = Transaction::default();
    let once = Once::new(database.clone());
    #[expect(unused_must_use)]
    once.call(&key("a"), &(), async |_| anyhow::Ok(())).await;
    #[expect(unused_must_use)]
    once.admit_in(&database, &mut open, &key("a")).await?;
    Ok(())
}
