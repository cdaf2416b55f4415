//! The routes of the HTTP API.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{HeaderName, HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

use super::access::Needs;
use super::answer::Answered;
use super::app::App;
use super::connections::Routes;
use super::gate::Gate;
use super::leftover::Leftover;
use super::request::{Head, Name, header_lines};
use super::{
    Failure, admin, backup, direct, list, members, metrics, other_sites, page, pin, read, recover,
    watch, write,
};
use crate::api::{ProblemKind, header as names};

/// Every route says who may use it, whether it has a query, and how it uses the state. See
/// `docs/http-api.md`.
#[rustfmt::skip]
fn routes() -> Vec<Route> {
    use Gate::{Open, Read, Watch, Write};
    use Needs::{Admin, Data, Metrics, Nothing};
    use Query::{Ignored, Parsed, Refused};
    vec![
        route(Method::GET,    "/v1/kv",               Data,    Parsed,  Read,  list::list_keys),
        route(Method::GET,    "/v1/kv/{*key}",        Data,    Parsed,  Read,  read::get_value),
        route(Method::PUT,    "/v1/kv/{*key}",        Data,    Refused, Write, write::put_value),
        route(Method::DELETE, "/v1/kv/{*key}",        Data,    Refused, Write, write::delete_value),
        route(Method::GET,    "/v1/watch/kv",         Data,    Parsed,  Watch, watch::watch_keys),
        route(Method::GET,    "/v1/counters",         Data,    Parsed,  Read,  list::list_counters),
        route(Method::GET,    "/v1/counters/{*name}", Data,    Parsed,  Read,  read::get_counter),
        route(Method::POST,   "/v1/counters/{*name}", Data,    Refused, Write, write::add),
        route(Method::GET,    "/v1/leases",           Data,    Parsed,  Read,  list::list_leases),
        route(Method::GET,    "/v1/leases/{*name}",   Data,    Parsed,  Read,  read::get_lease),
        route(Method::POST,   "/v1/leases/{*name}",   Data,    Parsed,  Write, write::acquire),
        route(Method::PUT,    "/v1/leases/{*name}",   Data,    Refused, Write, write::renew),
        route(Method::DELETE, "/v1/leases/{*name}",   Data,    Parsed,  Write, write::release),
        route(Method::GET,    "/v1/fences/{*key}",    Data,    Parsed,  Read,  read::get_fence),
        route(Method::GET,    "/v1/status",           Data,    Ignored, Open,  admin::status),
        route(Method::GET,    "/v1/explain",          Data,    Ignored, Open,  admin::explain),
        route(Method::GET,    "/v1/live",             Data,    Ignored, Open,  page::live),
        route(Method::GET,    "/metrics",             Metrics, Ignored, Open,  metrics::metrics),
        route(Method::GET,    "/v1/members",          Data,    Ignored, Open,  members::list),
        route(Method::POST,   "/v1/members",          Admin,   Refused, Open,  members::add),
        route(Method::POST,   "/v1/members/{id}",     Admin,   Refused, Open,  members::promote),
        route(Method::DELETE, "/v1/members/{id}",     Admin,   Refused, Open,  members::remove),
        route(Method::DELETE, "/v1/voters/{id}",      Admin,   Refused, Open,  members::demote),
        route(Method::POST,   "/v1/leader",           Admin,   Refused, Open,  members::transfer),
        route(Method::DELETE, "/v1/diverged/{id}",    Admin,   Refused, Open,  members::clear_diverged),
        route(Method::GET,    "/v1/direct",           Admin,   Ignored, Open,  direct::candidates),
        route(Method::GET,    "/v1/backup",           Admin,   Parsed,  Open,  backup::get_backup),
        route(Method::POST,   "/v1/init",             Admin,   Refused, Open,  admin::init),
        route(Method::GET,    "/v1/recover",          Admin,   Ignored, Open,  recover::list_answers),
        route(Method::POST,   "/v1/recover",          Admin,   Refused, Open,  recover::recover),
        route(Method::GET,    "/v1/faults",           Admin,   Ignored, Open,  admin::get_faults),
        route(Method::PUT,    "/v1/faults",           Admin,   Refused, Open,  admin::put_faults),
        route(Method::PUT,    "/v1/faults/freeze",    Admin,   Refused, Open,  page::freeze),
        route(Method::GET,    "/healthz",             Nothing, Ignored, Open,  admin::health),
        route(Method::GET,    "/readyz",              Nothing, Ignored, Open,  admin::ready),
        route(Method::GET,    "/",                    Nothing, Ignored, Open,  |headers| page::page(headers, listing)),
        route(Method::GET,    "/page.css",            Nothing, Ignored, Open,  page::style),
        route(Method::GET,    "/page.js",             Nothing, Ignored, Open,  page::script),
    ]
}

pub(super) fn router(app: Arc<App>) -> Routes {
    let add = |router: Router<_>, route: Route| router.route(route.path, route.handler);
    let router = routes()
        .into_iter()
        .fold(Router::new(), add)
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found);
    let all = routes_of(router.with_state(app.clone()));
    Arc::new(move |request| Box::pin(observe(app.clone(), request, all.clone())))
}

pub(super) fn routes_of(router: Router) -> Routes {
    let router = TowerToHyperService::new(router);
    Arc::new(move |request| {
        let response = router.call(request);
        Box::pin(async { response.await.into_response() })
    })
}

/// The key, if the request is for `PUT /v1/kv/{*key}` and has a valid one.
fn key_to_put(request: &Request) -> Option<Name> {
    let key = request.uri().path().strip_prefix("/v1/kv/");
    Name::decode(key.filter(|_| request.method() == Method::PUT)?)
}

/// Does the same as that route. The way through the [`Router`] costs more than the write in Raft.
async fn put(app: &Arc<App>, key: Name, request: Request) -> Answered {
    check(app, &request, Needs::Data, Query::Refused)?;
    if let Some(refusal) = Gate::Write.refusal(app, &request) {
        return Ok(refusal);
    }
    let (parts, body) = request.into_parts();
    let head = Head::new(parts.uri, parts.headers)?;
    let answered = write::put_value(State(app.clone()), key, head, body).await;
    Ok(Gate::Write.release(app, answered.into_response()))
}

/// A line with the method and the path of each route.
fn listing() -> String {
    let line = |route: Route| format!("{} {}\n", route.method, route.path.replace('*', ""));
    routes().into_iter().map(line).collect()
}

struct Route {
    method: Method,
    path: &'static str,
    handler: MethodRouter<Arc<App>>,
}

/// What a route does with a query.
#[derive(Clone, Copy, PartialEq)]
enum Query {
    /// The handler reads it, and refuses unknown parameters.
    Parsed,
    /// For writes: the query may be a condition that the client relies on.
    Refused,
    /// For reads without parameters. Probes and scrapers add their own.
    Ignored,
}

fn route<T: 'static>(
    method: Method,
    path: &'static str,
    needs: Needs,
    query: Query,
    gate: Gate,
    handler: impl Handler<T, Arc<App>>,
) -> Route {
    let guarded = move |State(app): State<Arc<App>>, request: Request| async move {
        if let Err(failure) = check(&app, &request, needs, query) {
            return failure.into_response();
        }
        if let Some(refusal) = gate.refusal(&app, &request) {
            return refusal;
        }
        let response = handler.call(request, app.clone()).await;
        gate.release(&app, response)
    };
    let filter = MethodFilter::try_from(method.clone()).expect("routes have standard methods");
    Route {
        method,
        path,
        handler: on(filter, guarded),
    }
}

/// Refuses a request before its handler runs.
fn check(app: &App, request: &Request, needs: Needs, query: Query) -> Result<(), Failure> {
    let method = request.method();
    let headers = request.headers();
    other_sites::check(method, headers, &app.addresses.own.http)?;
    // Another cluster may have other tokens, and the client must go on to the next node.
    if let Some(pinned) = header_lines(headers, names::CLUSTER_ID).next() {
        pin::check(app, Some(pinned))?;
    }
    app.credentials.tokens.check(needs, headers)?;
    if query == Query::Refused && request.uri().query().is_some_and(|text| !text.is_empty()) {
        return Err(Failure::malformed(format!(
            "{method} takes no query at this path, and nothing was done. Remove the query, or \
             write %3F for a question mark in a name. To write a key under a condition, send the \
             header If-Match or If-None-Match"
        )));
    }
    Ok(())
}

async fn not_found() -> Failure {
    Failure::new(
        ProblemKind::NotFound,
        "unknown path. GET / lists the routes",
    )
}

async fn method_not_allowed() -> Failure {
    Failure::new(
        ProblemKind::MethodNotAllowed,
        "this path does not support the method. The Allow header lists the methods that it \
         supports",
    )
}

/// Counts and times every request, and adds the id of this node to the answer. No cache may keep
/// it: reads would be stale, and clients would get the session tokens of others.
///
/// This does not limit the number of requests, so that operators always get an answer.
/// [`App::admit`] limits reads and writes.
async fn observe(app: Arc<App>, mut request: Request, all: Routes) -> Response {
    let start = app.env.now();
    let route = route_of(request.uri().path());
    let method = method_of(request.method());
    let pinned = header_lines(request.headers(), names::CLUSTER_ID)
        .next()
        .cloned();
    let leftover = Leftover::of(&mut request);
    let mut response = match key_to_put(&request) {
        Some(key) => put(&app, key, request).await.into_response(),
        None => all(request).await,
    };
    if let Some(leftover) = leftover {
        leftover.receive(&app).await;
    }
    let headers = response.headers_mut();
    headers.insert(
        const { HeaderName::from_static(names::NODE) },
        app.id_header.clone(),
    );
    // A client adopts this id, so the client of another cluster must not get it.
    if let Ok(Some(id)) = pin::check(&app, pinned.as_ref()) {
        headers.insert(const { HeaderName::from_static(names::CLUSTER_ID) }, id);
    }
    headers.insert(
        header::CACHE_CONTROL,
        const { HeaderValue::from_static("no-store") },
    );
    let took = app.env.now().since(start);
    app.latencies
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
        ("/v1/fences/", "/v1/fences/{key}"),
        ("/v1/status", "/v1/status"),
        ("/v1/explain", "/v1/explain"),
        ("/v1/members/", "/v1/members/{id}"),
        ("/v1/members", "/v1/members"),
        ("/v1/voters/", "/v1/voters/{id}"),
        ("/v1/leader", "/v1/leader"),
        ("/v1/diverged/", "/v1/diverged/{id}"),
        ("/v1/backup", "/v1/backup"),
        ("/v1/init", "/v1/init"),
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
