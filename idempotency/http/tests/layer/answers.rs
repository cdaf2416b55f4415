//! What is recorded of an answer, and what a retry gets.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Extension;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, LOCATION, SET_COOKIE, WWW_AUTHENTICATE};
use axum::response::IntoResponse;
use axum::routing::post as route_post;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http_body_util::BodyExt as _;
use http_body_util::channel::Channel;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Attempt, Class, Fingerprint, IdempotencyLayer, Policy, Remember};
use tokio::sync::Barrier;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::world::{Answer, Runs, Store, layer, post, send, streamed};

/// A route whose handler returns what `answer` makes of the number of the run.
fn app<A: IntoResponse + 'static>(
    layer: IdempotencyLayer,
    answer: impl Fn(usize) -> A + Clone + Send + Sync + 'static,
) -> (Router, Runs) {
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move || answer(runs.next()).into_response()
    };
    (
        Router::new().route("/pay", route_post(run)).layer(layer),
        runs,
    )
}

/// Sends the same request twice.
async fn twice(app: &Router) -> (Answer, Answer) {
    let first = send(app, post("/pay", "a", "")).await;
    (first, send(app, post("/pay", "a", "")).await)
}

#[tokio::test(start_paused = true)]
async fn secrets_and_headers_of_one_moment_are_not_replayed() {
    let (app, runs) = app(layer(MemoryCells::new()), |_| {
        let headers = [
            (LOCATION, "/payments/7"),
            (SET_COOKIE, "session=secret"),
            (WWW_AUTHENTICATE, "Basic"),
            ("date".parse().unwrap(), "today"),
            ("connection".parse().unwrap(), "close"),
            ("x-token".parse().unwrap(), "secret"),
        ];
        (StatusCode::CREATED, headers, "paid")
    });
    let (first, retry) = twice(&app).await;
    assert_eq!(first.headers["set-cookie"], "session=secret");
    assert_eq!((retry.status, &*retry.body), (StatusCode::CREATED, "paid"));
    let names: Vec<_> = retry.headers.keys().map(|name| name.as_str()).collect();
    for expected in ["content-type", "location", "idempotent-replayed"] {
        assert!(names.contains(&expected), "{names:?}");
    }
    assert!(
        names.iter().all(|name| {
            [
                "content-type",
                "content-length",
                "location",
                "idempotent-replayed",
                "idempotent-omitted",
            ]
            .contains(name)
        }),
        "{names:?}"
    );
    let omitted = &retry.headers["idempotent-omitted"];
    assert_eq!(omitted, "set-cookie, www-authenticate, x-token");
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_route_can_keep_its_answers_out_of_the_store() {
    let retain = Duration::from_secs(60);
    let policy = Policy {
        success: Remember::Applied { retain },
        ..Policy::default()
    };
    let layer = layer(MemoryCells::new()).policy(policy).unwrap();
    let (app, runs) = app(layer, |_| "the new token");
    let (first, retry) = twice(&app).await;
    assert_eq!(first.body, "the new token");
    assert_eq!((retry.status, &*retry.body), (StatusCode::NO_CONTENT, ""));
    assert_eq!(retry.headers["idempotent-omitted"], "body");
    assert_eq!(runs.count(), 1);
}

/// Fiber #4287: an answer that was too large to store ran again.
#[tokio::test(start_paused = true)]
async fn a_large_answer_reaches_its_client_and_does_not_run_again() {
    let large = "x".repeat(20_000);
    let chunks = move |_| {
        (
            StatusCode::CREATED,
            streamed(&[&[b'x'; 9_000], &[b'x'; 11_000]]),
        )
    };
    let store = Store::default();
    store.refuse_above(10_000);
    let known = (StatusCode::CREATED, large.clone());
    for (app, runs) in [
        app(layer(MemoryCells::new()).body_limit(10_000), {
            let known = known.clone();
            move |_| known.clone()
        }),
        app(layer(MemoryCells::new()).body_limit(10_000), chunks),
        app(layer(store), move |_| known.clone()),
    ] {
        let (first, retry) = twice(&app).await;
        assert!(first.body == large);
        assert_eq!((retry.status, &*retry.body), (StatusCode::CREATED, ""));
        assert!(retry.is_replayed());
        assert_eq!(retry.headers["idempotent-omitted"], "body");
        assert_eq!(runs.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_passed_on_as_it_comes() {
    for kind in ["text/event-stream", "application/x-ndjson"] {
        let (sender, body) = Channel::<Bytes>::new(1);
        let body = Arc::new(Mutex::new(Some(Body::new(body))));
        let (app, runs) = app(layer(MemoryCells::new()), move |_| {
            let body = body.lock().unwrap().take().unwrap();
            ([(CONTENT_TYPE, kind)], body)
        });
        let mut sender = sender;
        sender.send_data("one".into()).await.unwrap();
        let response = app.clone().oneshot(post("/pay", "a", "")).await.unwrap();
        let mut stream = response.into_body();
        let first = stream.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(first, "one");
        sender.send_data("two".into()).await.unwrap();
        let next = stream.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(next, "two");
        // The stream goes on, and the request does not run again.
        let retry = send(&app, post("/pay", "a", "")).await;
        assert_eq!(
            (retry.status.as_u16(), &*retry.body, runs.count()),
            (200, "", 1)
        );
        assert_eq!(retry.headers["idempotent-omitted"], "body");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_answer_is_in_doubt() {
    let (app, runs) = app(layer(MemoryCells::new()), |_| {
        let (mut sender, body) = Channel::<Bytes, std::io::Error>::new(1);
        sender
            .try_send(http_body::Frame::data("half".into()))
            .unwrap();
        sender.abort(std::io::ErrorKind::BrokenPipe.into());
        Body::new(body)
    });
    let response = app.clone().oneshot(post("/pay", "a", "")).await.unwrap();
    assert!(response.into_body().collect().await.is_err());
    let retry = send(&app, post("/pay", "a", "")).await;
    assert_eq!((retry.status.as_u16(), retry.problem()), (409, "InDoubt"));
    assert_eq!(runs.count(), 1);
}

/// The store goes down when all handlers are at work, so their answers wait in memory.
#[tokio::test(start_paused = true)]
async fn the_answers_in_memory_are_limited() {
    let store = Store::default();
    let runs = Runs::default();
    let large = "x".repeat(1 << 20);
    let all_run = Arc::new(Barrier::new(70));
    let run = {
        let store = store.clone();
        let runs = runs.clone();
        let large = large.clone();
        async move || {
            runs.next();
            all_run.wait().await;
            store.set_down(true);
            large
        }
    };
    let app = Router::new()
        .route("/pay", route_post(run))
        .layer(layer(store.clone()));
    let ask_all = async || {
        let mut asking = JoinSet::new();
        for number in 0..70 {
            let app = app.clone();
            asking.spawn(async move { send(&app, post("/pay", &number.to_string(), "")).await });
        }
        let answers = asking.join_all().await;
        answers.iter().filter(|answer| answer.body == large).count()
    };
    assert_eq!(ask_all().await, 70);
    store.set_down(false);
    tokio::time::sleep(Duration::from_secs(10)).await;
    // 64 answers fit, less what the running requests take.
    assert_eq!((ask_all().await, runs.count()), (63, 70));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_that_may_be_lifted_frees_the_key() {
    for status in [
        401, 403, 406, 407, 409, 411, 412, 415, 416, 417, 421, 426, 428, 429, 431,
    ] {
        let (app, runs) = app(layer(MemoryCells::new()), move |run| {
            let refused = StatusCode::from_u16(status).unwrap();
            if run == 1 { refused } else { StatusCode::OK }
        });
        let (first, retry) = twice(&app).await;
        assert_eq!(
            (first.status.as_u16(), retry.status.as_u16()),
            (status, 200)
        );
        assert_eq!(runs.count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_final_refusal_is_replayed() {
    let (app, runs) = app(layer(MemoryCells::new()), |run| {
        (
            StatusCode::UNPROCESSABLE_ENTITY,
            format!("run {run}: no money"),
        )
    });
    let (_, retry) = twice(&app).await;
    assert_eq!(
        (retry.status.as_u16(), &*retry.body),
        (422, "run 1: no money")
    );
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_in_doubt_unless_the_handler_knows_better() {
    let (unsure, runs) = app(layer(MemoryCells::new()), |_| {
        StatusCode::SERVICE_UNAVAILABLE
    });
    let (first, retry) = twice(&unsure).await;
    assert_eq!(first.status, 503);
    assert_eq!((retry.status.as_u16(), retry.problem()), (409, "InDoubt"));
    assert_eq!(runs.count(), 1);

    let (sure, runs) = app(layer(MemoryCells::new()), |_| {
        (StatusCode::SERVICE_UNAVAILABLE, Extension(Class::Transient))
    });
    let (_, retry) = twice(&sure).await;
    assert_eq!((retry.status.as_u16(), runs.count()), (503, 2));
}

/// Truxify #4622: the key stayed locked when the handler failed.
#[tokio::test(start_paused = true)]
async fn a_panic_ends_the_attempt() {
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move |attempt: Attempt| {
            assert!(runs.next() > 1, "a bug in the handler");
            attempt.in_doubt().to_string()
        }
    };
    let app = Router::new().route("/pay", route_post(run));
    let app = app.layer(layer(MemoryCells::new()).repeatable());
    let (first, retry) = twice(&app).await;
    assert_eq!((first.status.as_u16(), first.problem()), (500, "Failed"));
    assert_eq!((retry.status.as_u16(), &*retry.body), (200, "true"));
}

#[tokio::test(start_paused = true)]
async fn a_compressed_answer_keeps_its_encoding() {
    let (app, _) = app(layer(MemoryCells::new()), |_| {
        ([(CONTENT_ENCODING, "gzip")], "gzipped")
    });
    let (_, retry) = twice(&app).await;
    assert_eq!(retry.headers["content-encoding"], "gzip");
}

#[tokio::test(start_paused = true)]
async fn a_replay_without_its_body_has_no_header_that_describes_it() {
    let (app, _) = app(layer(MemoryCells::new()).body_limit(3), |_| {
        let headers = [
            ("location", "/payments/7"),
            ("etag", "\"1\""),
            ("last-modified", "yesterday"),
            ("content-language", "en"),
            ("content-location", "/payments/7"),
            ("x-order-id", "7"),
        ];
        (headers, "paid")
    });
    let (_, retry) = twice(&app).await;
    let mut names: Vec<_> = retry.headers.keys().map(|name| name.as_str()).collect();
    names.retain(|name| *name != "content-length");
    names.sort_unstable();
    assert_eq!(
        names,
        ["idempotent-omitted", "idempotent-replayed", "location"]
    );
    assert_eq!(retry.headers["idempotent-omitted"], "x-order-id, body");
}

#[tokio::test(start_paused = true)]
async fn a_redirected_request_runs_at_its_new_path() {
    for status in [
        StatusCode::TEMPORARY_REDIRECT,
        StatusCode::PERMANENT_REDIRECT,
    ] {
        let layer = layer(MemoryCells::new());
        let (app, runs) = app(layer.clone(), |_| "paid");
        let moved = route_post(async move || (status, [(LOCATION, "/pay")]));
        let app = app.route("/old", moved.layer(layer));
        assert_eq!(send(&app, post("/old", "a", "")).await.status, status);
        let (first, retry) = twice(&app).await;
        assert_eq!((&*first.body, &*retry.body), ("paid", "paid"));
        assert_eq!(runs.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_leaves_nothing_in_doubt() {
    let layer = layer(MemoryCells::new()).repeatable();
    let (app, runs) = app(layer.clone(), |_| {
        let chunks = stream::repeat(vec![b'x'; 64 << 10]).take(32);
        Body::from_stream(chunks.map(std::io::Result::Ok))
    });
    let _unread = app.clone().oneshot(post("/pay", "a", "")).await.unwrap();
    let drained = tokio::time::timeout(Duration::from_secs(1), layer.drain());
    drained.await.expect("the request has ended");
    tokio::time::sleep(Duration::from_secs(3_600)).await;
    let retry = send(&app, post("/pay", "a", "")).await;
    assert_eq!((retry.status.as_u16(), runs.count()), (200, 1));
    assert_eq!(retry.headers["idempotent-omitted"], "body");
}

#[tokio::test(start_paused = true)]
async fn a_route_can_keep_its_own_headers() {
    let own = ["x-order-id", "x-token"].map(|name| name.parse().unwrap());
    let (app, _) = app(layer(MemoryCells::new()).keep_headers(own), |_| {
        let mut answer = ([("x-order-id", "7"), ("x-token", "secret")], "paid").into_response();
        let token = answer.headers_mut().get_mut("x-token");
        token.unwrap().set_sensitive(true);
        answer
    });
    let (_, retry) = twice(&app).await;
    assert_eq!(retry.headers["x-order-id"], "7");
    assert_eq!(retry.headers["idempotent-omitted"], "x-token");
    assert!(!retry.headers.contains_key("x-token"));
}

#[tokio::test(start_paused = true)]
async fn open_streams_leave_room_for_requests() {
    let layer = layer(MemoryCells::new()).fingerprint(|_, _| Fingerprint(0));
    let answer = async || {
        let start = stream::iter([std::io::Result::Ok(vec![0; 1 << 20])]);
        let body = Body::from_stream(start.chain(stream::pending()));
        ([("content-type", "application/grpc")], body)
    };
    let app = Router::new().route("/pay", route_post(answer)).layer(layer);
    let mut open = Vec::new();
    for key in 0..70 {
        let request = post("/pay", &key.to_string(), vec![0; 1 << 20]);
        let response = app.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 200, "{key}");
        open.push(response);
    }
}
