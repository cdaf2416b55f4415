//! Tells HTTP caches what to do with an answer that has a token.
//!
//! A cache stores the headers of an answer. A client that gets a stored token replaces its own with
//! that older one, and then misses its writes.

use http::header::{CACHE_CONTROL, VARY};
use http::{HeaderMap, HeaderName, HeaderValue};

/// For an answer with a new token: no cache may store it.
pub(crate) fn forbid(headers: &mut HeaderMap) {
    let control = if has_directive(headers, "no-transform") {
        "no-store, no-transform"
    } else {
        "no-store"
    };
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(control));
    for name in Vec::from_iter(headers.keys().filter(|name| is_for_cdn(name)).cloned()) {
        headers.remove(name);
    }
}

/// For an answer that depends on the token in the request's header `name`: only the user's own
/// cache may store it, and only for requests with the same token.
pub(crate) fn restrict_to_sender(headers: &mut HeaderMap, name: &HeaderName) {
    headers.append(VARY, name.clone().into());
    if !has_directive(headers, "private") && !has_directive(headers, "no-store") {
        headers.append(CACHE_CONTROL, HeaderValue::from_static("private"));
    }
}

/// Whether the handler has meant the answer for caches that several users share.
pub(crate) fn is_shared(headers: &HeaderMap) -> bool {
    has_directive(headers, "public")
        || has_directive(headers, "s-maxage")
        || headers.keys().any(is_for_cdn)
}

/// These headers take precedence over `Cache-Control` in a CDN or in nginx.
fn is_for_cdn(name: &HeaderName) -> bool {
    let name = name.as_str();
    name.ends_with("-cache-control") || ["surrogate-control", "x-accel-expires"].contains(&name)
}

fn has_directive(headers: &HeaderMap, wanted: &str) -> bool {
    (headers.get_all(CACHE_CONTROL).iter())
        .flat_map(|line| line.as_bytes().split(|&byte| byte == b','))
        .filter_map(|directive| directive.split(|&byte| byte == b'=').next())
        .any(|name| name.trim_ascii().eq_ignore_ascii_case(wanted.as_bytes()))
}
