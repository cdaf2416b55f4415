//! Tells a router's 404 for an unknown route from the 404 of a handler.
//!
//! During a deploy, another server may have the route, so only the handler's 404 is final.

use std::any::{Any, type_name};

use axum::Router;
use axum::extract::{MatchedPath, OriginalUri, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response as AxumResponse;
use http::header::CONTENT_LENGTH;
use http::{Extensions, Response, StatusCode};
use quorate_idempotency::Class;

/// Where a request goes after the layer.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Routing {
    /// To the handler of a route, or to a service without a router.
    Handler,
    /// To a fallback, to the service of `nest_service`, or to a router that has yet to choose.
    Unmatched,
}

impl Routing {
    /// `has_router` says whether the service inside of the layer contains a router.
    pub(crate) fn of(request: &Extensions, has_router: bool) -> Self {
        let is_routed = has_router || request.get::<OriginalUri>().is_some();
        if is_routed && request.get::<MatchedPath>().is_none() {
            Self::Unmatched
        } else {
            Self::Handler
        }
    }

    /// Gives a 404 its [`Class`], unless it has one.
    pub(crate) fn classify<B>(self, mut answer: Response<B>) -> Response<B> {
        if answer.status() != StatusCode::NOT_FOUND {
            return answer;
        }
        // axum adds this header when a handler's answer leaves a router, but not to the answer of
        // the default fallback. So the header shows that a further router has found a handler.
        let has_length = answer.headers().contains_key(CONTENT_LENGTH);
        let is_unknown_route = self == Self::Unmatched && !has_length;
        answer.extensions_mut().get_or_insert(if is_unknown_route {
            Class::Transient
        } else {
            Class::Rejection
        });
        answer
    }
}

/// Whether `S` is a router, or has one inside of other layers. Those layers hide the router's
/// value, so only the name of the type can show it.
pub(crate) fn has_router<S>() -> bool {
    type_name::<S>().contains("axum::routing::Router")
}

/// If `service` is a whole router, classifies its answers inside of it, where its choice shows.
pub(crate) fn look_inside<S: 'static>(mut service: S) -> S {
    async fn classify(request: Request, next: Next) -> AxumResponse {
        let routing = Routing::of(request.extensions(), false);
        routing.classify(next.run(request).await)
    }
    if let Some(router) = (&mut service as &mut dyn Any).downcast_mut::<Router>() {
        *router = std::mem::take(router).layer(from_fn(classify));
    }
    service
}
