//! Listing and resolving keys in doubt.

use std::time::Duration;

use quorate_cells::{CellStore as _, Swap, Swapped};
use quorate_idempotency_tokio::{AttemptToken, CallError, Once, OnceError, Resolution, Run};
use tokio::time::{sleep, timeout};

use crate::world::{
    Database, LEASE, Outcome, SECOND, fail, hang, key, listed, outcome, ran, succeed,
};

#[tokio::test(start_paused = true)]
async fn a_new_process_lists_and_resolves_failed_and_crashed_attempts_only() {
    for database in Database::with_and_without_clock() {
        let once = Once::new(database.clone());
        let tool = || Once::new(database.clone());
        assert!(matches!(succeed(&once, "done").await, Outcome::Ran(_)));
        let _alive = hang(&once, "alive").await;
        hang(&once, "crashed early").await.abort();
        let late = hang(&once, "crashed late").await;
        sleep(LEASE).await;
        late.abort();
        // Its last heartbeat still lasts when the listing begins.
        let slow = async |_| {
            sleep(2 * LEASE).await;
            Err("no luck".into())
        };
        outcome(&once, &key("failed"), &(), slow).await.unwrap_err();
        let _young = hang(&once, "young").await;

        let found = listed(&tool(), &database).await;
        let names: Vec<_> = found.iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["crashed early", "crashed late", "failed"]);
        for (name, token) in found {
            tool()
                .resolve(&key(&name), token, Resolution::NotDone)
                .await
                .unwrap();
            let newer = async |run: Run| {
                assert!(run.token() > token && !run.in_doubt());
                Ok("new".into())
            };
            assert_eq!(
                outcome(&once, &key(&name), &(), newer).await.unwrap(),
                ran("new")
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_is_alive_or_has_changed_cannot_be_resolved() {
    for database in Database::with_and_without_clock() {
        let once = Once::new(database.clone()).repeatable();
        let tool = Once::new(database.clone());
        let is_refused = async |name, token| {
            let resolved = tool.resolve(&key(name), token, Resolution::NotDone).await;
            matches!(resolved, Err(OnceError::NotInDoubt { .. }))
        };
        assert!(is_refused("unknown", AttemptToken(1)).await);
        fail(&once, "a").await;
        let first = listed(&tool, &database).await[0].1;
        fail(&once, "a").await;
        assert!(is_refused("a", first).await);
        let slow = async |run: Run| {
            for _ in 0..3 {
                assert!(is_refused("a", run.token()).await);
                sleep(2 * LEASE).await;
            }
            Ok(run.token().0.to_string())
        };
        let Outcome::Ran(token) = outcome(&once, &key("a"), &(), slow).await.unwrap() else {
            panic!("the key was in doubt")
        };
        let token = token.parse().unwrap();
        assert!(is_refused("a", AttemptToken(token)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_attempt_cannot_commit_after_a_resolution() {
    for (resolution, retry) in [
        (Resolution::Done, Outcome::Replayed(None)),
        (Resolution::NotDone, ran("first")),
    ] {
        let database = Database::default();
        let once = Once::new(database.clone()).longest_run(Duration::ZERO);
        let late = async |run: Run| {
            sleep(LEASE + SECOND).await;
            once.resolve(run.key(), run.token(), resolution)
                .await
                .unwrap();
            database.work(run, "late").await
        };
        let ended = once.call(&key("a"), &(), late).await;
        let Err(CallError::Work(error)) = ended else {
            panic!("{ended:?}")
        };
        assert!(
            matches!(error.downcast_ref(), Some(OnceError::Superseded { .. })),
            "{error:?}"
        );
        assert_eq!(database.effects(), 0);
        assert_eq!(succeed(&once, "a").await, retry);
    }
}

#[tokio::test(start_paused = true)]
async fn errors_and_cancellations_skip_no_key_and_a_damaged_cell_is_passed() {
    let database = Database::default();
    let once = Once::new(database.clone());
    fail(&once, "a").await;
    let damaged = Swap::new("idempotency/5/#jobs/b", None, "damaged");
    let swapped = database.swap(&damaged).await.unwrap();
    assert!(matches!(swapped, Swapped::Done { .. }));
    fail(&once, "c").await;

    let mut doubts = once.in_doubt(&database);
    database.set_down(true);
    assert!(timeout(SECOND, doubts.next()).await.is_err());
    assert!(matches!(doubts.next().await, Err(OnceError::Store(_))));
    database.set_down(false);
    assert_eq!(doubts.next().await.unwrap().unwrap().0, key("a"));
    let error = doubts.next().await.unwrap_err().to_string();
    assert!(error.contains("idempotency/5/#jobs/b"), "{error}");
    assert_eq!(doubts.next().await.unwrap().unwrap().0, key("c"));
    assert_eq!(doubts.next().await.unwrap(), None);
}

/// Without a clock in the store, the time of a cell stands still while no process looks at it.
#[tokio::test(start_paused = true)]
async fn a_key_whose_cell_is_behind_the_wall_clock_stays_listed() {
    let hours = |hours: u64| sleep(std::time::Duration::from_secs(hours * 3_600));
    for database in Database::with_and_without_clock() {
        let tool = || Once::new(database.clone()).keep_for(Duration::from_hours(24));
        for pause in [23, 2] {
            hang(&tool(), "a").await.abort();
            hours(pause).await;
            let [(_, token)] = listed(&tool(), &database).await[..] else {
                panic!("the key is not listed after {pause} hours");
            };
            let resolved = tool().resolve(&key("a"), token, Resolution::NotDone).await;
            resolved.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn resolving_fails_at_once_without_the_right_to_read_or_to_write() {
    use quorate_cells::{BoxFuture, CellError, CellStore, Seen, Swap, Swapped};

    struct ReadOnly(Option<Database>);
    fn denied<T>() -> BoxFuture<'static, Result<T, CellError>> {
        Box::pin(async { Err(CellError::permanent("denied", "Grant the right")) })
    }
    impl CellStore for ReadOnly {
        fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
            match &self.0 {
                Some(database) => database.load(key),
                None => denied(),
            }
        }

        fn swap<'a>(&'a self, _: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
            denied()
        }
    }
    let database = Database::default();
    let key = key("a");
    let once = Once::new(database.clone());
    fail(&once, "a").await;
    let token = listed(&once, &database).await[0].1;
    for readable in [None, Some(database)] {
        let once = Once::new(ReadOnly(readable));
        let resolved = tokio::time::timeout(LEASE / 2, once.resolve(&key, token, Resolution::Done));
        assert!(matches!(resolved.await, Ok(Err(OnceError::Store(_)))));
    }
}
