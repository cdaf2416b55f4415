//! The routes of the HTTP API.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, Method, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};

use super::app::App;
use super::{
    Failure, admin, backup, leftover, list, members, metrics, other_sites, page, read, watch, write,
};
use crate::api::{ProblemKind, header as names};

pub(super) fn router(app: Arc<App>) -> Router {
    let kv = get(read::get_value)
        .put(write::put_value)
        .delete(write::delete_value);
    let leases = get(read::get_lease)
        .post(write::acquire)
        .put(write::renew)
        .delete(write::release);
    Router::new()
        .route("/v1/kv", get(list::list_keys))
        .route("/v1/kv/{*key}", kv)
        .route("/v1/watch/kv", get(watch::watch_keys))
        .route("/v1/counters", get(list::list_counters))
        .route(
            "/v1/counters/{*name}",
            get(read::get_counter).post(write::add),
        )
        .route("/v1/leases", get(list::list_leases))
        .route("/v1/leases/{*name}", leases)
        .route("/v1/status", get(admin::status))
        .route("/v1/explain", get(admin::explain))
        .route("/v1/members", get(members::list).post(members::add))
        .route(
            "/v1/members/{id}",
            post(members::promote).delete(members::remove),
        )
        .route("/v1/backup", get(backup::get_backup))
        .route("/v1/recover", post(members::recover))
        .route("/v1/faults", get(admin::get_faults).put(admin::put_faults))
        .route("/healthz", get(admin::health))
        .route("/readyz", get(admin::ready))
        .route("/metrics", get(metrics::metrics))
        .merge(page::router())
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found)
        .layer(middleware::from_fn_with_state(app.clone(), observe))
        .with_state(app)
}

pub(super) async fn not_found() -> Failure {
    Failure::new(
        ProblemKind::NotFound,
        "unknown path. Use /v1/kv, /v1/kv/{key}, /v1/watch/kv, /v1/counters/{name}, /v1/leases/{name}, /v1/status, \
         /v1/explain, /v1/members, /healthz, /readyz or /metrics",
    )
}

async fn method_not_allowed() -> Failure {
    Failure::new(
        ProblemKind::MethodNotAllowed,
        "this path does not support the method. The Allow header lists the methods that it supports",
    )
}

/// Counts and times every request, and adds the id of this node to the answer. No cache may keep it: reads would be stale, and
/// clients would get the session tokens of others.
///
/// This does not limit the number of requests, so that operators always get an answer. [`App::admit`] limits reads and
/// writes.
async fn observe(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let start = app.env.now();
    let route = route_of(request.uri().path());
    let method = method_of(request.method());
    // Not layers of their own, which would cost each request several allocations.
    let mut response = match other_sites::check(request.method(), request.uri(), request.headers())
    {
        Ok(()) => leftover::receive(&app, request, next).await,
        Err(failure) => failure.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(
        HeaderName::from_static(names::NODE),
        HeaderValue::from(app.id.0),
    );
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let took = app.env.now().since(start);
    app.metrics
        .record(route, method, response.status().as_u16(), took);
    response
}

/// The pattern of the route. The path itself would let clients create any number of metrics.
fn route_of(path: &str) -> &'static str {
    const ROUTES: &[(&str, &str)] = &[
        ("/v1/kv/", "/v1/kv/{key}"),
        ("/v1/kv", "/v1/kv"),
        ("/v1/watch/kv", "/v1/watch/kv"),
        ("/v1/counters/", "/v1/counters/{name}"),
        ("/v1/counters", "/v1/counters"),
        ("/v1/leases/", "/v1/leases/{name}"),
        ("/v1/leases", "/v1/leases"),
        ("/v1/status", "/v1/status"),
        ("/v1/explain", "/v1/explain"),
        ("/v1/members/", "/v1/members/{id}"),
        ("/v1/members", "/v1/members"),
        ("/v1/backup", "/v1/backup"),
        ("/v1/recover", "/v1/recover"),
        ("/v1/faults", "/v1/faults"),
        ("/healthz", "/healthz"),
        ("/readyz", "/readyz"),
        ("/metrics", "/metrics"),
    ];
    ROUTES
        .iter()
        .find(|(start, _)| path.starts_with(start))
        .map_or("other", |(_, route)| route)
}

fn method_of(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::PUT => "PUT",
        Method::POST => "POST",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}
