//! The page at `/`, which shows a running node in a browser.
//!
//! The page loads only from its own node, and polls `/v1/live` once a second. Its files are open to
//! everybody, because a browser cannot send a token for them. They contain no data.

mod freeze;
mod live;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;

pub(super) use self::freeze::freeze;
pub(super) use self::live::live;
use super::answer::typed;

/// Only files of this node, and no frames on other sites, whose visitors could be led to click on a
/// button.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src \
                      'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors \
                      'none'";

/// Browsers get the page. Others get the list of routes.
pub(super) async fn page(headers: HeaderMap, listing: fn() -> String) -> Response {
    let accepts = headers.get_all(header::ACCEPT).iter();
    let mut accepts = accepts.filter_map(|value| value.to_str().ok());
    if !accepts.any(|value| value.contains("text/html")) {
        return typed("text/plain; charset=utf-8", listing());
    }
    let mut response = typed("text/html; charset=utf-8", include_str!("page.html"));
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("x-content-type-options"), "nosniff"),
    ] {
        let headers = response.headers_mut();
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(super) async fn style() -> Response {
    typed("text/css; charset=utf-8", include_str!("page.css"))
}

pub(super) async fn script() -> Response {
    typed("text/javascript; charset=utf-8", include_str!("page.js"))
}
