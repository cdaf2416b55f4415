//! Which requests run, and which are retries.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::middleware::{Next, from_fn};
use axum::routing::{any, post as route_post};
use bytes::Bytes;
use http_body_util::channel::Channel;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Attempt, Fingerprint, IdempotencyLayer, Policy};
use serde_json::Value;
use tokio::sync::Barrier;
use tokio::task::JoinSet;
use tower::limit::ConcurrencyLimit;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::world::{Runs, layer, post, send, streamed};

/// Answers with the number of the run.
fn app(layer: IdempotencyLayer) -> (Router, Runs) {
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move |body: Bytes| format!("run {} of {}", runs.next(), body.len())
    };
    let app = Router::new()
        .route("/pay", any(run.clone()))
        .route("/refund", route_post(run));
    (app.layer(layer), runs)
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_the_first_answer() {
    let (app, runs) = app(layer(MemoryCells::new()));
    let first = send(&app, post("/pay", "a", "900")).await;
    let retry = send(&app, post("/pay", "a", "900")).await;
    assert_eq!((&*first.body, first.is_replayed()), ("run 1 of 3", false));
    assert_eq!((&*retry.body, retry.is_replayed()), ("run 1 of 3", true));
    assert_eq!(retry.headers["content-type"], first.headers["content-type"]);
    let other = send(&app, post("/pay", "b", "900")).await;
    assert_eq!((&*other.body, runs.count()), ("run 2 of 3", 2));
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_the_retention_runs_again() {
    let (app, runs) = app(layer(MemoryCells::new()));
    for (hours, expected) in [(0, 1), (23, 1), (2, 2), (20, 2)] {
        tokio::time::sleep(Duration::from_secs(hours * 60 * 60)).await;
        send(&app, post("/pay", "a", "900")).await;
        assert_eq!(runs.count(), expected);
    }
}

/// Services that have seen the first attempt would refuse a smaller number.
#[tokio::test(start_paused = true)]
async fn the_numbers_of_attempts_grow_after_the_record_is_gone() {
    let token = async |attempt: Attempt| attempt.token().0.to_string();
    let cells = MemoryCells::new();
    let app = Router::new()
        .route("/pay", route_post(token))
        .layer(layer(cells.clone()));
    let first: u64 = send(&app, post("/pay", "a", ""))
        .await
        .body
        .parse()
        .unwrap();
    tokio::time::sleep(Duration::from_secs(25 * 60 * 60)).await;
    assert!(cells.is_empty());
    let next: u64 = send(&app, post("/pay", "a", ""))
        .await
        .body
        .parse()
        .unwrap();
    assert!(next > first, "{first}, then {next}");
}

#[tokio::test(start_paused = true)]
async fn a_key_belongs_to_one_request() {
    let (app, runs) = app(layer(MemoryCells::new()));
    send(&app, post("/pay?dry=1", "a", "900")).await;
    for (path, body) in [
        ("/pay", "900"),
        ("/pay?dry=1", "5"),
        ("/refund?dry=1", "900"),
    ] {
        let answer = send(&app, post(path, "a", body)).await;
        assert_eq!(
            (answer.status.as_u16(), answer.problem()),
            (422, "Mismatch")
        );
        assert_eq!(answer.headers["content-type"], "application/problem+json");
    }
    assert_eq!(runs.count(), 1);
}

/// Nested routers see the end of the path only.
#[tokio::test(start_paused = true)]
async fn nested_routes_with_one_name_are_different_requests() {
    let layer = layer(MemoryCells::new());
    let (cards, _) = app(layer.clone());
    let (banks, runs) = app(layer);
    let app = Router::new().nest("/cards", cards).nest("/banks", banks);
    assert_eq!(send(&app, post("/cards/pay", "a", "")).await.status, 200);
    assert_eq!(send(&app, post("/banks/pay", "a", "")).await.status, 422);
    assert_eq!(runs.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn every_unsafe_method_with_a_key_runs_once() {
    let by_id = layer(MemoryCells::new()).key_from(|head, _| Some(head.method.to_string()));
    for layer in [layer(MemoryCells::new()), by_id] {
        let (app, runs) = app(layer);
        for method in ["POST", "PUT", "PATCH", "DELETE", "MOVE"] {
            for is_replayed in [false, true] {
                let mut request = post("/pay", method, "");
                *request.method_mut() = method.parse().unwrap();
                let answer = send(&app, request).await;
                assert_eq!(answer.is_replayed(), is_replayed, "{method}");
            }
        }
        assert_eq!(runs.count(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn only_post_and_patch_require_a_key() {
    let by_id = layer(MemoryCells::new()).key_from(|_, _| None);
    for layer in [layer(MemoryCells::new()), by_id] {
        let (app, _) = app(layer.required());
        for (method, status) in [
            ("POST", 400),
            ("PATCH", 400),
            ("PUT", 200),
            ("DELETE", 200),
            ("GET", 200),
        ] {
            let request = Request::builder().method(method).uri("/pay");
            let answer = send(&app, request.body(Body::empty()).unwrap()).await;
            assert_eq!(answer.status, status, "{method}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn safe_methods_and_requests_without_a_key_pass() {
    let (app, runs) = app(layer(MemoryCells::new()));
    for method in ["GET", "OPTIONS"] {
        for _ in 0..2 {
            let mut request = post("/pay", "a", "");
            *request.method_mut() = method.parse().unwrap();
            assert_eq!(send(&app, request).await.status, 200);
        }
    }
    let mut request = post("/pay", "a", "");
    request.headers_mut().remove("idempotency-key");
    assert_eq!(send(&app, request).await.status, 200);
    assert_eq!(runs.count(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_key_can_be_required() {
    let take = async |attempt: Attempt| attempt.key().name().to_owned();
    let maybe = async |attempt: Option<Attempt>| attempt.is_some().to_string();
    let layer = layer(MemoryCells::new());
    let app = Router::new()
        .route(
            "/required",
            route_post(async || "").layer(layer.clone().required()),
        )
        .route("/taken", route_post(take).layer(layer.clone()))
        .route("/maybe", route_post(maybe).layer(layer))
        .route("/bare", route_post(take));
    let without_key = |path| {
        let mut request = post(path, "a", "");
        request.headers_mut().remove("idempotency-key");
        request
    };
    for path in ["/required", "/taken"] {
        let answer = send(&app, without_key(path)).await;
        assert_eq!((answer.status.as_u16(), answer.problem()), (400, "Missing"));
    }
    assert_eq!(send(&app, without_key("/maybe")).await.body, "false");
    assert_eq!(send(&app, post("/maybe", "a", "")).await.body, "true");
    assert_eq!(send(&app, post("/taken", "\"b\"", "")).await.body, "b");
    let answer = send(&app, post("/bare", "a", "")).await;
    assert_eq!((answer.status.as_u16(), answer.problem()), (500, "NoLayer"));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_key_is_refused() {
    let (app, runs) = app(layer(MemoryCells::new()));
    let mut two = post("/pay", "a", "");
    two.headers_mut()
        .append("idempotency-key", "b".parse().unwrap());
    for request in [post("/pay", "", ""), post("/pay", "\"a", ""), two] {
        let answer = send(&app, request).await;
        assert_eq!((answer.status.as_u16(), answer.problem()), (400, "Invalid"));
    }
    assert_eq!(runs.count(), 0);
}

/// Truxify #2382: all users without a name shared one scope, and saw the answers of each other.
#[tokio::test(start_paused = true)]
async fn a_request_with_a_key_needs_a_user() {
    let authenticate = async |mut request: Request, next: Next| {
        request.headers_mut().insert("user", "ann".parse().unwrap());
        next.run(request).await
    };
    let (inside, _) = app(layer(MemoryCells::new()));
    let inside = inside.layer(from_fn(authenticate));
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move || runs.next().to_string()
    };
    let outside = Router::new()
        .route("/pay", route_post(run))
        .layer(from_fn(authenticate));
    let outside = outside.layer(layer(MemoryCells::new()));
    let anonymous = || {
        let mut request = post("/pay", "a", "");
        request.headers_mut().remove("user");
        request
    };
    assert_eq!(send(&inside, anonymous()).await.status, 200);
    let answer = send(&outside, anonymous()).await;
    assert_eq!((answer.status.as_u16(), answer.problem()), (500, "NoUser"));
    assert!(answer.body.contains("inside of the authentication"));
    let mut nameless = anonymous();
    nameless.headers_mut().insert("user", "".parse().unwrap());
    assert_eq!(send(&outside, nameless).await.status, 500);
    assert_eq!(runs.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn users_may_choose_the_same_key() {
    let (app, _) = app(layer(MemoryCells::new()));
    let from = |user: &str| {
        let mut request = post("/pay", "a", "");
        request.headers_mut().insert("user", user.parse().unwrap());
        request
    };
    assert_eq!(send(&app, from("ann")).await.body, "run 1 of 0");
    assert_eq!(send(&app, from("bob")).await.body, "run 2 of 0");
    assert_eq!(send(&app, from("ann")).await.body, "run 1 of 0");
}

#[tokio::test(start_paused = true)]
async fn a_large_request_is_refused_and_takes_no_key() {
    let (app, runs) = app(layer(MemoryCells::new()).body_limit(10_000));
    let unknown_length = streamed(&[&[0; 6_000], &[0; 6_000]]);
    for body in [Body::from(vec![0; 10_001]), unknown_length] {
        let answer = send(&app, post("/pay", "a", body)).await;
        assert_eq!(
            (answer.status.as_u16(), answer.problem()),
            (413, "TooLarge")
        );
    }
    assert_eq!(runs.count(), 0);
    let answer = send(&app, post("/pay", "a", vec![0; 10_000])).await;
    assert_eq!(answer.body, "run 1 of 10000");
}

/// The lease would run out while the body is on its way.
#[tokio::test(start_paused = true)]
async fn a_slow_body_does_not_use_up_the_lease() {
    let work = async || tokio::time::sleep(Duration::from_secs(20)).await;
    let app = Router::new()
        .route("/pay", route_post(work))
        .layer(layer(MemoryCells::new()));
    let (mut sender, body) = Channel::<Bytes>::new(1);
    let slow = tokio::spawn({
        let app = app.clone();
        async move { send(&app, post("/pay", "a", Body::new(body))).await }
    });
    for _ in 0..6 {
        tokio::time::sleep(Duration::from_secs(10)).await;
        sender.send_data("x".into()).await.unwrap();
    }
    drop(sender);
    tokio::time::sleep(Duration::from_secs(15)).await;
    let answer = send(&app, post("/pay", "a", "xxxxxx")).await;
    assert_eq!(
        (answer.status.as_u16(), answer.problem()),
        (409, "InProgress")
    );
    assert_eq!(slow.await.unwrap().status, 200);
}

/// powertools-lambda-python #638: a retry had its JSON fields in another order.
#[tokio::test(start_paused = true)]
async fn a_route_can_choose_what_tells_requests_apart() {
    let layer = layer(MemoryCells::new()).fingerprint(|_, body| {
        let mut order: Value = serde_json::from_slice(body).unwrap_or_default();
        order["signed_at"].take();
        Fingerprint::of([("order", order.to_string().as_bytes())])
    });
    let (app, runs) = app(layer);
    for body in [
        r#"{"amount": 9, "to": "bob", "signed_at": 1}"#,
        r#"{"to": "bob", "amount": 9, "signed_at": 2}"#,
    ] {
        assert_eq!(send(&app, post("/pay", "a", body)).await.status, 200);
    }
    let other = r#"{"amount": 8, "to": "bob", "signed_at": 1}"#;
    assert_eq!(send(&app, post("/pay", "a", other)).await.status, 422);
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_route_may_have_two_layers() {
    let layer = layer(MemoryCells::new());
    let route = route_post(async |attempt: Attempt| attempt.key().name().to_owned());
    let app = Router::new().route("/pay", route.layer(layer.clone().required()));
    let app = app.layer(layer);
    assert_eq!(send(&app, post("/pay", "a", "")).await.body, "a");
    let mut without_key = post("/pay", "a", "");
    without_key.headers_mut().remove("idempotency-key");
    assert_eq!(send(&app, without_key).await.status, 400);
}

#[tokio::test(start_paused = true)]
async fn a_small_limit_for_bodies_does_not_limit_how_many_requests_run() {
    let all_run = Arc::new(Barrier::new(100));
    let run = async move || {
        all_run.wait().await;
    };
    let app = Router::new()
        .route("/pay", route_post(run))
        .layer(layer(MemoryCells::new()).body_limit(10));
    let mut all = JoinSet::new();
    for number in 0..100 {
        let app = app.clone();
        all.spawn(async move { send(&app, post("/pay", &number.to_string(), "900")).await });
    }
    for answer in all.join_all().await {
        assert_eq!(answer.status, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_can_last_for_ever() {
    let policy = Policy {
        lease: Duration::MAX,
        ..Policy::default()
    };
    let (app, _) = app(layer(MemoryCells::new()).policy(policy).unwrap());
    for _ in 0..2 {
        assert_eq!(
            send(&app, post("/pay", "a", "900")).await.body,
            "run 1 of 3"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_and_waiting_retries_take_no_capacity_of_the_handler() {
    let handler = service_fn(async |request: Request<_>| {
        if request.uri() == "/slow" {
            tokio::time::sleep(Duration::from_secs(20)).await;
        }
        Ok::<_, Infallible>(axum::http::Response::new(String::new()))
    });
    let layer = layer(MemoryCells::new()).wait(Duration::from_secs(20));
    let service = layer.layer(ConcurrencyLimit::new(handler, 2));
    let (_sender, upload) = Channel::<Bytes>::new(1);
    for request in [
        post("/slow", "a", ""),
        post("/slow", "a", ""),
        post("/pay", "b", Body::new(upload)),
    ] {
        tokio::spawn(service.clone().oneshot(request));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let runs_at_once = async |key| {
        let answer = service.clone().oneshot(post("/pay", key, ""));
        tokio::time::timeout(Duration::from_secs(1), answer)
            .await
            .is_ok()
    };
    assert!(runs_at_once("c").await);
    // Requests that run still count.
    tokio::spawn(service.clone().oneshot(post("/slow", "d", "")));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!runs_at_once("e").await);
}

/// Fails the second check of its readiness.
#[derive(Clone, Default)]
struct NotReadyOnce(Runs);

impl<R> tower::Service<R> for NotReadyOnce {
    type Response = axum::http::Response<String>;
    type Error = &'static str;
    type Future = std::future::Ready<Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(if self.0.next() == 2 {
            Err("not ready")
        } else {
            Ok(())
        })
    }

    fn call(&mut self, _: R) -> Self::Future {
        std::future::ready(Ok(Self::Response::default()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_fails_before_it_is_called_frees_the_key() {
    let service = layer(MemoryCells::new()).layer(NotReadyOnce::default());
    let first = service.clone().oneshot(post("/pay", "a", "")).await;
    assert_eq!(first.unwrap_err(), "not ready");
    let retry = service.oneshot(post("/pay", "a", "")).await;
    assert_eq!(retry.unwrap().status(), 200);
}

#[tokio::test(start_paused = true)]
async fn a_route_can_choose_its_methods() {
    let (app, runs) = app(layer(MemoryCells::new()).methods([Method::PUT]).required());
    let put = || {
        let mut request = post("/pay", "a", "");
        *request.method_mut() = Method::PUT;
        request
    };
    for _ in 0..2 {
        assert_eq!(send(&app, put()).await.body, "run 1 of 0");
    }
    let mut without_key = put();
    without_key.headers_mut().remove("idempotency-key");
    assert_eq!(send(&app, without_key).await.problem(), "Missing");
    assert_eq!(send(&app, post("/pay", "a", "")).await.status, 200);
    assert_eq!(runs.count(), 2);
}

#[tokio::test(start_paused = true)]
async fn problem_documents_link_to_the_documentation() {
    const LINK: &str = r#"<https://shop.example/api#keys>; rel="describedby""#;
    let plain = layer(MemoryCells::new());
    let linked = plain.clone().problem_docs("https://shop.example/api#keys");
    for (layer, link) in [(plain, None), (linked, Some(LINK))] {
        let app = Router::new()
            .route("/taken", route_post(async |_: Attempt| ()))
            .route(
                "/pay",
                route_post(async || ()).layer(layer.clone().required()),
            )
            .layer(layer);
        let without_key = |path| Request::post(path).body(Body::empty()).unwrap();
        for (request, status) in [
            (post("/pay", "a", "900"), 200),
            (post("/pay", "a", "5"), 422),
            (post("/pay", "\"a", ""), 400),
            (without_key("/pay"), 400),
            (without_key("/taken"), 400),
        ] {
            let answer = send(&app, request).await;
            assert_eq!(answer.status, status);
            let links = Vec::from_iter(answer.headers.get_all("link"));
            assert_eq!(links, Vec::from_iter(link.filter(|_| status != 200)));
        }
    }
}

#[test]
#[should_panic = "pass a percent-encoded URL"]
fn a_link_that_would_break_its_header_is_refused() {
    let _ = layer(MemoryCells::new()).problem_docs("/docs>; rel=next");
}
