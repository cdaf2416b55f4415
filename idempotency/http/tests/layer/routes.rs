//! During a deploy, an old server lacks a route or a method that a new one has.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::Extension;
use axum::http::{Request, Response, StatusCode};
use axum::routing::{get, post as route_post};
use axum::{BoxError, Router};
use bytes::Bytes;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Class, IdempotencyLayer};
use tower::{Layer as _, Service, ServiceBuilder, ServiceExt as _, service_fn};

use crate::world::{Answer, layer, post, send};

const PATH: &str = "/api/refunds";
const NOT_FOUND: StatusCode = StatusCode::NOT_FOUND;

/// Where a program puts the layer.
#[derive(Clone, Copy, Debug)]
enum Place {
    OnRouter,
    OnNestedRouter,
    OnNestedService,
    OutsideOfNestedRouter,
    AroundRouter,
    /// In the last three places, the layer cannot see which route the router chooses.
    OutsideOfNestedService,
    OutsideOfFallbackService,
    AroundOtherLayers,
}

const SEEING: [Place; 5] = [
    Place::OnRouter,
    Place::OnNestedRouter,
    Place::OnNestedService,
    Place::OutsideOfNestedRouter,
    Place::AroundRouter,
];
const BLIND: [Place; 3] = [
    Place::OutsideOfNestedService,
    Place::OutsideOfFallbackService,
    Place::AroundOtherLayers,
];

async fn call<S, B>(service: S) -> Answer
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible>,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let answer = service.oneshot(post(PATH, "a", "")).await.unwrap();
    Answer::of(answer.map(Body::new)).await
}

/// Sends the request to a server. `routes` gets the path at which its router sees that request.
async fn ask(place: Place, layer: IdempotencyLayer, routes: fn(&str) -> Router) -> Answer {
    let whole = routes(PATH);
    let nested = routes("/refunds");
    let outer = Router::new();
    match place {
        Place::OnRouter => call(whole.layer(layer)).await,
        Place::OnNestedRouter => call(outer.nest("/api", nested.layer(layer))).await,
        Place::OnNestedService => call(outer.nest_service("/api", nested.layer(layer))).await,
        Place::OutsideOfNestedRouter => call(outer.nest("/api", nested).layer(layer)).await,
        Place::AroundRouter => call(layer.layer(whole)).await,
        Place::OutsideOfNestedService => {
            call(outer.nest_service("/api", nested).layer(layer)).await
        }
        Place::OutsideOfFallbackService => call(outer.fallback_service(whole).layer(layer)).await,
        Place::AroundOtherLayers => {
            let layers = ServiceBuilder::new().layer(layer).concurrency_limit(1);
            call(layers.service(whole)).await
        }
    }
}

/// The statuses of a request to the `old` server, and of its retry on a server with the route.
async fn deploy(place: Place, old: fn(&str) -> Router) -> [u16; 2] {
    let layer = layer(MemoryCells::new());
    let first = ask(place, layer.clone(), old).await;
    let new = |path: &str| Router::new().route(path, route_post(async || StatusCode::CREATED));
    let retry = ask(place, layer, new).await;
    [first, retry].map(|answer| answer.status.as_u16())
}

fn other_routes() -> Router {
    Router::new().route("/other", route_post(async || ()))
}

#[tokio::test(start_paused = true)]
async fn an_unknown_route_runs_on_a_server_that_has_it() {
    for place in SEEING.into_iter().chain(BLIND) {
        let statuses = deploy(place, |_| other_routes()).await;
        assert_eq!(statuses, [404, 201], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_method_runs_on_a_server_that_has_it() {
    let old = |path: &str| Router::new().route(path, get(async || ()));
    for place in SEEING.into_iter().chain(BLIND) {
        assert_eq!(deploy(place, old).await, [405, 201], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_404_of_a_custom_fallback_is_not_stored() {
    let old = |_: &str| other_routes().fallback(async || (NOT_FOUND, "no such page"));
    for place in SEEING {
        assert_eq!(deploy(place, old).await, [404, 201], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_404_of_a_handler_is_stored() {
    let bare = |path: &str| Router::new().route(path, route_post(async || NOT_FOUND));
    let explained =
        |path: &str| Router::new().route(path, route_post(async || (NOT_FOUND, "no such order")));
    for place in SEEING.into_iter().chain(BLIND) {
        assert_eq!(deploy(place, bare).await, [404, 404], "{place:?}");
        assert_eq!(deploy(place, explained).await, [404, 404], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fallback_that_does_the_work_keeps_its_answers() {
    let paid = |_: &str| Router::new().fallback(async || "paid");
    let refused = |_: &str| Router::new().fallback(async || StatusCode::PAYMENT_REQUIRED);
    let marked =
        |_: &str| Router::new().fallback(async || (NOT_FOUND, Extension(Class::Rejection)));
    for place in SEEING.into_iter().chain(BLIND) {
        assert_eq!(deploy(place, paid).await, [200, 200], "{place:?}");
        assert_eq!(deploy(place, refused).await, [402, 402], "{place:?}");
        assert_eq!(deploy(place, marked).await, [404, 404], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_404_of_a_service_without_a_router_is_stored() {
    for text in ["", "no such order"] {
        let service = layer(MemoryCells::new()).layer(service_fn(move |_| {
            let answer = Response::builder().status(404).body(text.to_owned());
            std::future::ready(Ok::<_, Infallible>(answer.unwrap()))
        }));
        assert!(!call(service.clone()).await.is_replayed());
        assert!(call(service).await.is_replayed(), "{text:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_path_or_method_leaves_the_key_free_for_the_right_one() {
    let app = other_routes().route("/read", get(async || ()));
    let app = app.layer(layer(MemoryCells::new()));
    assert_eq!(send(&app, post("/typo", "a", "")).await.status, 404);
    for _ in 0..2 {
        let answer = send(&app, post("/read", "a", "")).await;
        assert_eq!((answer.status.as_u16(), answer.is_replayed()), (405, false));
        assert_eq!(answer.headers["allow"], "GET,HEAD");
    }
    assert_eq!(send(&app, post("/other", "a", "")).await.status, 200);
}

/// After a rollback, the retries of a request that has run reach a server without its route.
#[tokio::test(start_paused = true)]
async fn a_server_without_the_route_keeps_answers_and_doubts() {
    for (status, expected) in [(201, 201), (500, 409)] {
        let status = StatusCode::from_u16(status).unwrap();
        let layer = layer(MemoryCells::new());
        let new = Router::new().route(PATH, route_post(async move || status));
        let new = new.layer(layer.clone());
        call(new.clone()).await;
        call(other_routes().layer(layer.repeatable())).await;
        let retry = call(new).await;
        assert_eq!(retry.status, expected);
        assert_eq!(retry.is_replayed(), expected == 201);
    }
}
