//! Keys that `key_from` finds.

use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use quorate_idempotency_http::{IdempotencyLayer, Policy, Remember};

use crate::world::{Runs, Store, layer, post, send};

mod documented {
    include!("../../docs/webhook.rs");

    use axum::Router;
    use axum::http::StatusCode;

    use crate::world::{Runs, Store, post, send};

    #[tokio::test(start_paused = true)]
    async fn an_event_is_booked_once_after_a_503_and_with_a_counter_in_its_body() {
        let runs = Runs::default();
        let handler = async move || match runs.next() {
            1 => Err(StatusCode::SERVICE_UNAVAILABLE),
            run => Ok(format!("booked in run {run}")),
        };
        let app = Router::new().fallback(handler);
        let app = app.layer(webhook_layer(Store::default()));
        let deliver = |count| {
            send(
                &app,
                post("/", "", format!(r#"{{"id":"a","try":{count}}}"#)),
            )
        };
        assert_eq!(deliver(1).await.status, 503);
        for count in 2..5 {
            assert_eq!(deliver(count).await.body, "booked in run 2");
            tokio::time::sleep(Duration::from_secs(3 * 86_400)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_redelivery_runs_after_a_refusal() {
        for status in [400, 404, 422] {
            let runs = Runs::default();
            let handler = async move || match runs.next() {
                1 => Err(StatusCode::from_u16(status).unwrap()),
                run => Ok(format!("booked in run {run}")),
            };
            let app = Router::new().fallback(handler);
            let app = app.layer(webhook_layer(Store::default()));
            let deliver = || send(&app, post("/", "", r#"{"id":"a"}"#));
            assert_eq!(deliver().await.status, status);
            for _ in 0..2 {
                assert_eq!(deliver().await.body, "booked in run 2");
            }
        }
    }
}

/// The key is the body up to its colon.
fn by_body() -> IdempotencyLayer {
    layer(Store::default())
        .key_from(|_, body| Some(str::from_utf8(body).ok()?.split_once(':')?.0.to_owned()))
}

fn app(layer: IdempotencyLayer) -> Router {
    let runs = Runs::default();
    let handler = async move |body: String| format!("{} {body}", runs.next());
    Router::new().fallback(handler).layer(layer)
}

#[tokio::test]
async fn any_text_in_the_body_is_a_key_and_the_header_is_ignored() {
    let app = app(by_body());
    for (run, id) in (1..).zip(["7", "müller", "möller", "\"", &"x".repeat(300)]) {
        for header in ["a", "\"damaged"] {
            let answer = send(&app, post("/", header, format!("{id}:paid"))).await;
            assert_eq!(answer.body, format!("{run} {id}:paid"));
        }
    }
    assert_eq!(send(&app, post("/", "", "7:other")).await.status, 422);
    let mut request = post("/", "", "7:paid");
    request.headers_mut().clear();
    assert_eq!(send(&app, request).await.problem(), "NoUser");
}

#[tokio::test]
async fn the_path_can_be_the_key() {
    let app = app(layer(Store::default()).key_from(|head, _| Some(head.uri.path().to_owned())));
    for (path, is_replayed) in [("/1", false), ("/2", false), ("/1", true)] {
        assert_eq!(
            send(&app, post(path, "a", "")).await.is_replayed(),
            is_replayed
        );
    }
}

#[tokio::test]
async fn a_request_without_an_id_passes_with_its_body_unless_one_is_required() {
    let lenient = app(by_body());
    let strict = app(by_body().required());
    for (run, body) in (1..).zip(["ping", "ping", ":empty", ":empty"]) {
        assert_eq!(
            send(&lenient, post("/", "a", body)).await.body,
            format!("{run} {body}")
        );
        assert_eq!(send(&strict, post("/", "a", body)).await.problem(), "NoId");
    }
}

#[tokio::test(start_paused = true)]
async fn a_doubt_lasts_as_long_as_an_answer() {
    let retain = Duration::from_secs(30 * 86_400);
    let policy = Policy {
        success: Remember::Replay { retain },
        ..Policy::default()
    };
    let app = Router::new().fallback(async || StatusCode::BAD_GATEWAY);
    let app = app.layer(by_body().policy(policy).unwrap());
    send(&app, post("/", "", "7:")).await;
    tokio::time::sleep(retain / 2).await;
    assert_eq!(send(&app, post("/", "", "7:")).await.problem(), "InDoubt");
}
