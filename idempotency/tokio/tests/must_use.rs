//! An outcome that means "the work did not run" cannot be ignored by accident.
#![deny(unfulfilled_lint_expectations)]

use quorate_idempotency_tokio::{Fingerprint, Once, OnceError, Outcome};

use crate::world::{ANY, Database, Transaction, key, succeed};

#[tokio::test(start_paused = true)]
async fn the_compiler_warns_about_an_ignored_outcome_or_mark() -> Result<(), OnceError> {
    let database = Database::default();
    let mut open = Transaction::default();
    let once = Once::new(database.clone());
    #[expect(unused_must_use)]
    once.run(&key("a"), ANY, async |_| Ok("".into())).await?;
    #[expect(unused_must_use)]
    once.admit_in(&database, &mut open, &key("a")).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_work_that_is_done_has_an_answer() -> Result<(), OnceError> {
    let once = Once::new(Database::default());
    let a = key("a");
    let b = key("b");
    for _delivery in 0..2 {
        assert_eq!(succeed(&once, "a").await.into_answer()?.unwrap(), "first");
    }
    assert_eq!(Outcome::Replayed(None).into_answer()?, None);

    let fail = async |_| Err("connection refused".into());
    assert!(once.run(&b, ANY, fail).await.is_err());
    let retried = succeed(&once, "b").await.into_answer();
    assert!(matches!(retried, Err(OnceError::InDoubt)));
    let other = once.run(&a, Fingerprint(!ANY.0), fail).await?;
    assert!(matches!(other.into_answer(), Err(OnceError::Mismatch)));
    assert!(matches!(Outcome::Busy.into_answer(), Err(OnceError::Busy)));
    Ok(())
}
