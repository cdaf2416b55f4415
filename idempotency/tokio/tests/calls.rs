//! `call` and `spawn`: errors, callers that go away, and long work.

use std::sync::Arc;
use std::{fmt, io};

use anyhow::Context as _;
use quorate_idempotency_tokio::{BoxError, CallError, Once, Resolution, Run};
use tokio::time::{sleep, timeout};

use crate::world::{
    Database, LEASE, Outcome, SECOND, Transaction, fail, hang, key, listed, succeed,
};

async fn seven(once: &Once, name: &str) -> Result<u32, CallError<BoxError>> {
    once.call(&key(name), &(), async |_| Ok(7)).await
}

async fn commit(database: &Database, run: &Run, result: u32) -> Result<u32, BoxError> {
    let mut transaction = Transaction::default();
    let result = run
        .record_result_in(database, &mut transaction, result)
        .await?;
    database.commit(transaction).await?;
    Ok(result)
}

async fn refused(run: Run) -> Result<u32, BoxError> {
    run.had_no_effect();
    Err("connection refused".into())
}

#[tokio::test(start_paused = true)]
async fn work_that_is_not_done_is_an_error_with_a_status() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let _running = hang(&once, "busy").await;
    fail(&once, "failed").await;
    once.call(&key("other"), "input", async |_| anyhow::Ok(()))
        .await
        .unwrap();
    for (name, variant, status) in [
        ("busy", "Busy", 409),
        ("failed", "InDoubt", 409),
        ("other", "Mismatch", 422),
    ] {
        let error = seven(&once, name).await.unwrap_err();
        assert_eq!(format!("{error:?}"), variant);
        assert_eq!(error.status(), status);
    }
    database.set_down(true);
    assert_eq!(seven(&once, "new").await.unwrap_err().status(), 503);
}

#[tokio::test]
async fn an_error_keeps_its_type_and_shows_each_cause_once() {
    async fn failing<E>(error: E) -> CallError<E> {
        let once = Once::new(Database::default());
        let work = async |_| Err::<(), _>(error);
        once.call(&key("a"), &(), work).await.unwrap_err()
    }
    struct Declined;
    assert!(matches!(failing(Declined).await, CallError::Work(Declined)));
    let local: Box<dyn std::error::Error> = "declined".into();
    let _: Box<dyn std::error::Error> = failing(local).await.into();
    let _: anyhow::Error = failing(BoxError::from("declined")).await.into();
    let _: BoxError = failing(fmt::Error).await.into();

    let cause = || {
        Err::<(), _>(io::Error::other("declined"))
            .context("charging")
            .unwrap_err()
    };
    let error = anyhow::Error::from(failing(cause()).await);
    assert_eq!(format!("{error:#}"), "the work failed: charging: declined");
    assert_eq!(format!("{error:#}"), error.to_string());
    assert!(
        failing(cause())
            .await
            .flatten::<anyhow::Error>()
            .is::<io::Error>()
    );
}

#[tokio::test]
async fn a_method_that_borrows_can_be_spawned() {
    struct Shop(Once, Database);
    impl Shop {
        async fn sell(&self, item: &str) -> anyhow::Result<u32> {
            let work = async |run| commit(&self.1, &run, item.len() as u32).await;
            Ok(self.0.call(&key(item), item, work).await?)
        }
    }
    let database = Database::default();
    let shop = Arc::new(Shop(Once::new(database.clone()), database.clone()));
    for shop in [shop.clone(), shop] {
        let sold = tokio::spawn(async move { shop.sell("tea").await });
        assert_eq!(sold.await.unwrap().unwrap(), 3);
    }
    assert_eq!(database.effects(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_effect_frees_the_key_but_undoes_no_doubt_and_no_commit() {
    let database = Database::default();
    let once = Once::new(database.clone());
    once.call(&key("a"), &1, refused).await.unwrap_err();
    assert_eq!(seven(&once, "a").await.unwrap(), 7);

    fail(&once, "b").await;
    let again = once
        .clone()
        .repeatable()
        .call(&key("b"), &(), refused)
        .await;
    assert!(matches!(again, Err(CallError::Work(_))));
    assert!(matches!(seven(&once, "b").await, Err(CallError::InDoubt)));
    assert_eq!(listed(&once, &database).await[0].0, "b");

    let committed = async |run| {
        commit(&database, &run, 1).await?;
        refused(run).await
    };
    assert_eq!(once.call(&key("c"), &(), committed).await.unwrap(), 1);
    assert_eq!(seven(&once, "c").await.unwrap(), 1);

    let panics = once.spawn(key("d"), (), async |run, ()| {
        anyhow::Ok(refused(run).await.unwrap())
    });
    assert!(tokio::spawn(panics).await.unwrap_err().is_panic());
    assert!(matches!(seven(&once, "d").await, Err(CallError::InDoubt)));
}

#[tokio::test(start_paused = true)]
async fn spawned_work_outlives_its_caller() {
    let once = Once::new(Database::default());
    let call = once.spawn(key("a"), (), async |_, ()| {
        sleep(2 * LEASE).await;
        anyhow::Ok(1)
    });
    timeout(SECOND, call).await.unwrap_err();
    sleep(2 * LEASE).await;
    assert_eq!(seven(&once, "a").await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn work_keeps_its_key_for_longer_than_records_are_kept() {
    for database in Database::with_and_without_clock() {
        let [once, other] = [(); 2].map(|()| {
            Once::new(database.clone())
                .repeatable()
                .keep_for(10 * LEASE)
        });
        let long = async |run| {
            for _ in 0..100 {
                sleep(LEASE).await;
                assert_eq!(succeed(&other, "a").await, Outcome::Busy);
            }
            commit(&database, &run, 1).await
        };
        assert_eq!(once.call(&key("a"), &(), long).await.unwrap(), 1);
        assert_eq!(seven(&other, "a").await.unwrap(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn long_work_that_was_replaced_cannot_commit() {
    let database = Database::default();
    let once = Once::new(database.clone()).keep_for(10 * LEASE);
    let other = Once::new(database.cells.clone()).repeatable();
    let cut_off = async |run| {
        database.set_down(true);
        sleep(2 * LEASE).await;
        assert_eq!(seven(&other, "a").await?, 7);
        database.set_down(false);
        sleep(20 * LEASE).await;
        commit(&database, &run, 1).await
    };
    once.call(&key("a"), &(), cut_off).await.unwrap_err();
    assert_eq!(database.effects(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_limit_counts_and_its_error_names_it() {
    let once = Once::new(Database::default())
        .repeatable()
        .longest_run(LEASE);
    let hung = async |_| {
        sleep(3 * LEASE).await;
        seven(&once, "a").await
    };
    let error = once.call(&key("a"), &(), hung).await.unwrap_err();
    assert!(error.to_string().contains("`longest_run`"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_resolved_key_is_done_without_a_result() {
    let database = Database::default();
    let once = Once::new(database.clone());
    fail(&once, "a").await;
    let token = listed(&once, &database).await[0].1;
    once.resolve(&key("a"), token, Resolution::Done)
        .await
        .unwrap();
    assert_eq!(seven(&once, "a").await.unwrap_err().status(), 204);
    let () = once
        .call(&key("a"), &(), async |_| anyhow::bail!("ran again"))
        .await
        .unwrap();
}
