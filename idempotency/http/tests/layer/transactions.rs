//! Answers that are recorded in the transaction of the work.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post as route_post;
use quorate_idempotency_http::{Attempt, Class, Failure, Policy, Remember};

use crate::world::{Runs, Store, Transaction, layer, post, send};

/// What happens to the transaction of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Commit {
    Done,
    /// It is committed, and the connection breaks before the answer.
    AnswerLost,
    /// The database says yes, and has rolled it back because of an error that the handler
    /// swallowed.
    NothingStored,
    RolledBack,
    /// The handler returns another answer than it recorded.
    OtherAnswer,
}

/// The runs end in this order, and then with [`Commit::Done`].
fn app(commits: &'static [Commit]) -> (Router, Runs, Arc<AtomicUsize>) {
    let store = Store::default();
    let runs = Runs::default();
    let effects = Arc::default();
    let pay = {
        let store = store.clone();
        let runs = runs.clone();
        let effects = Arc::clone(&effects);
        async move |attempt: Attempt| -> Result<Response, Failure> {
            let run = runs.next();
            let mut transaction = Transaction::default();
            transaction.effects += 1;
            let answer = (
                StatusCode::CREATED,
                [("set-cookie", "session")],
                format!("run {run}"),
            );
            let answer = answer.into_response();
            let answer = attempt.record_in(&store, &mut transaction, answer).await?;
            assert_eq!(
                transaction.swaps.len(),
                1,
                "two rows could be locked in different orders"
            );
            match commits.get(run - 1).unwrap_or(&Commit::Done) {
                Commit::Done => transaction.commit(&store, &effects).await?,
                Commit::AnswerLost => {
                    transaction.commit(&store, &effects).await?;
                    return Err("the connection broke".into());
                }
                Commit::NothingStored => {}
                Commit::RolledBack => return Err("the transaction was rolled back".into()),
                Commit::OtherAnswer => {
                    transaction.commit(&store, &effects).await?;
                    return Ok("another answer".into_response());
                }
            }
            Ok(answer)
        }
    };
    let app = Router::new().route("/pay", route_post(pay));
    (app.layer(layer(store).repeatable()), runs, effects)
}

#[tokio::test(start_paused = true)]
async fn the_work_and_its_record_are_committed_together() {
    for (commit, status, body) in [
        (Commit::Done, 201, "run 1"),
        // The first client gets the answer that counts, too.
        (Commit::AnswerLost, 201, "run 1"),
        (Commit::OtherAnswer, 201, "run 1"),
    ] {
        let (app, runs, effects) = match commit {
            Commit::Done => app(&[Commit::Done]),
            Commit::AnswerLost => app(&[Commit::AnswerLost]),
            _ => app(&[Commit::OtherAnswer]),
        };
        for try_number in 0..3 {
            let answer = send(&app, post("/pay", "a", "")).await;
            assert_eq!(
                (answer.status.as_u16(), &*answer.body),
                (status, body),
                "{commit:?}"
            );
            let has_cookie = answer.headers.contains_key("set-cookie");
            assert_eq!(has_cookie, try_number == 0 && commit == Commit::Done);
        }
        assert_eq!(
            (runs.count(), effects.load(Ordering::SeqCst)),
            (1, 1),
            "{commit:?}"
        );
    }
}

/// sqlx returned success for the commit of a transaction that an earlier error had aborted.
#[tokio::test(start_paused = true)]
async fn a_success_that_was_not_committed_is_a_failure() {
    let (app, runs, effects) = app(&[Commit::NothingStored, Commit::RolledBack]);
    let answer = send(&app, post("/pay", "a", "")).await;
    assert_eq!(
        (answer.status.as_u16(), answer.problem()),
        (500, "NotCommitted")
    );
    assert_eq!(send(&app, post("/pay", "a", "")).await.status, 500);
    assert_eq!(effects.load(Ordering::SeqCst), 0);
    for _ in 0..2 {
        assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 3");
    }
    assert_eq!((runs.count(), effects.load(Ordering::SeqCst)), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_slow_attempt_cannot_commit_after_another_one() {
    let store = Store::default();
    let runs = Runs::default();
    let effects = Arc::new(AtomicUsize::new(0));
    let pay = {
        let store = store.clone();
        let runs = runs.clone();
        let effects = Arc::clone(&effects);
        async move |attempt: Attempt| -> Result<Response, Failure> {
            let run = runs.next();
            let mut transaction = Transaction::default();
            transaction.effects += 1;
            if run == 1 {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
            let answer = format!("run {run}").into_response();
            let answer = attempt.record_in(&store, &mut transaction, answer).await?;
            transaction.commit(&store, &effects).await?;
            Ok(answer)
        }
    };
    let app = Router::new()
        .route("/pay", route_post(pay))
        .layer(layer(store).repeatable().longest_run(Duration::ZERO));
    let slow = tokio::spawn({
        let app = app.clone();
        async move { send(&app, post("/pay", "a", "")).await }
    });
    tokio::time::sleep(Duration::from_secs(31)).await;
    assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 2");
    assert_eq!(slow.await.unwrap().body, "run 2");
    assert_eq!((runs.count(), effects.load(Ordering::SeqCst)), (2, 1));
}

/// The limit of the layer can be above that of the store. The work must not fail for that.
#[tokio::test(start_paused = true)]
async fn an_answer_that_is_too_large_for_the_store_does_not_undo_the_work() {
    let store = Store::default();
    let large = "x".repeat(20_000);
    store.refuse_above(10_000);
    let effects = Arc::new(AtomicUsize::new(0));
    let pay = {
        let store = store.clone();
        let large = large.clone();
        let effects = Arc::clone(&effects);
        async move |attempt: Attempt| -> Result<Response, Failure> {
            let mut transaction = Transaction::default();
            transaction.effects += 1;
            let answer = (StatusCode::CREATED, large).into_response();
            let answer = attempt.record_in(&store, &mut transaction, answer).await?;
            transaction.commit(&store, &effects).await?;
            Ok(answer)
        }
    };
    let app = Router::new()
        .route("/pay", route_post(pay))
        .layer(layer(store));
    for body in [&*large, ""] {
        let answer = send(&app, post("/pay", "a", "")).await;
        assert_eq!((answer.status, &*answer.body), (StatusCode::CREATED, body));
    }
    assert_eq!(effects.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_record_in_another_store_is_refused_with_that_reason() {
    let pay = async |attempt: Attempt| {
        let other = Store::default();
        let mut transaction = Transaction::default();
        let recording = attempt.record_in(&other, &mut transaction, "paid".into_response());
        recording.await.unwrap_err().to_string()
    };
    let app = Router::new().route("/pay", route_post(pay));
    let app = app.layer(layer(Store::default()));
    let error = send(&app, post("/pay", "a", "")).await.body;
    assert!(
        error.contains("the store of the IdempotencyLayer"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_grpc_answer_whose_trailers_are_not_recorded_is_replayed_with_a_code() {
    let store = Store::default();
    let layer = layer(store.clone());
    let pay = async move |attempt: Attempt| -> Result<Response, Failure> {
        let mut transaction = Transaction::default();
        let answer = ([("content-type", "application/grpc")], "\0\0\0\0\0").into_response();
        let answer = attempt.record_in(&store, &mut transaction, answer).await?;
        transaction.commit(&store, &AtomicUsize::new(0)).await?;
        Ok(answer)
    };
    let app = Router::new().route("/pay", route_post(pay)).layer(layer);
    send(&app, post("/pay", "a", "")).await;
    let retry = send(&app, post("/pay", "a", "")).await;
    assert_eq!(retry.headers["content-type"], "application/grpc");
    assert_eq!(retry.headers["grpc-status"], "6");
}

/// A route that commits an effect together with its `answer`. Also returns the number of effects.
fn committing<A: IntoResponse + Clone + Send + Sync + 'static>(
    policy: Policy,
    answer: A,
) -> (Router, Arc<AtomicUsize>) {
    let store = Store::default();
    let layer = layer(store.clone()).repeatable().policy(policy).unwrap();
    let effects = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&effects);
    let pay = async move |attempt: Attempt| -> Result<Response, Failure> {
        let mut transaction = Transaction::default();
        transaction.effects += 1;
        let answer = answer.into_response();
        let answer = attempt.record_in(&store, &mut transaction, answer).await?;
        transaction.commit(&store, &counted).await?;
        Ok(answer)
    };
    let app = Router::new().route("/pay", route_post(pay));
    (app.layer(layer), effects)
}

#[tokio::test(start_paused = true)]
async fn a_committed_answer_is_replayed_whatever_its_status() {
    let forgetful = Policy {
        rejection: Remember::Free,
        ..Policy::default()
    };
    for policy in [Policy::default(), forgetful] {
        for status in 200..600 {
            let answer = (StatusCode::from_u16(status).unwrap(), "booked");
            let (app, effects) = committing(policy, answer);
            for is_replayed in [false, true, true] {
                let answer = send(&app, post("/pay", "a", "")).await;
                assert_eq!((answer.status.as_u16(), &*answer.body), (status, "booked"));
                assert_eq!(answer.is_replayed(), is_replayed, "{status}");
            }
            assert_eq!(effects.load(Ordering::SeqCst), 1, "{status}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_committed_answer_is_final_whatever_its_class_or_its_grpc_code() {
    let classes = [Class::Transient, Class::Indeterminate, Class::Rejection];
    let classes = classes.map(|class| committing(Policy::default(), Extension(class)));
    let codes = ["8", "10", "12", "13"].map(|code| {
        let headers = [("content-type", "application/grpc"), ("grpc-status", code)];
        committing(Policy::default(), headers)
    });
    for (app, effects) in classes.into_iter().chain(codes) {
        let first = send(&app, post("/pay", "a", "")).await;
        let retry = send(&app, post("/pay", "a", "")).await;
        let codes = [&first, &retry].map(|answer| answer.headers.get("grpc-status"));
        assert_eq!(codes[0], codes[1]);
        assert_eq!(effects.load(Ordering::SeqCst), 1);
    }
}

/// A retry must neither run nor take a refusal for a success.
#[tokio::test(start_paused = true)]
async fn a_committed_refusal_lasts_as_long_as_a_success_and_keeps_its_secrets() {
    let retain = Duration::from_secs(7 * 86_400);
    let replay = Remember::Replay { retain };
    let applied = Remember::Applied { retain };
    let for_a_day = Policy::default().rejection;
    for (success, rejection, status, expected) in [
        (replay, for_a_day, 402, (402, "secret")),
        (replay, applied, 402, (402, "")),
        (applied, for_a_day, 402, (402, "secret")),
        (applied, for_a_day, 409, (409, "")),
        (applied, Remember::Free, 402, (402, "")),
        (applied, for_a_day, 201, (204, "")),
    ] {
        let policy = Policy {
            success,
            rejection,
            ..Policy::default()
        };
        let status = StatusCode::from_u16(status).unwrap();
        let (app, effects) = committing(policy, (status, [("location", "/secret")], "secret"));
        assert_eq!(send(&app, post("/pay", "a", "")).await.body, "secret");
        tokio::time::sleep(retain / 2).await;
        let retry = send(&app, post("/pay", "a", "")).await;
        assert_eq!((retry.status.as_u16(), &*retry.body), expected);
        assert_eq!(
            retry.headers.contains_key("location"),
            !retry.body.is_empty()
        );
        assert_eq!(effects.load(Ordering::SeqCst), 1, "{status} {policy:?}");
    }
}
