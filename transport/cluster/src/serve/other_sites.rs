//! Keeps pages of other sites from writing.
//!
//! A browser sends POST requests with plain text to any address that it can reach, whatever site
//! asks for it. So a page that an operator visits could take a lease, or change the members of a
//! cluster behind a firewall.

use axum::http::{HeaderMap, HeaderValue, Method, header};

use super::Failure;
use super::request::header_lines;

/// Returns an error if a browser has sent this write for a page of another site. `advertised` is
/// this node's address for clients.
pub(super) fn check(method: &Method, headers: &HeaderMap, advertised: &str) -> Result<(), Failure> {
    if method.is_safe() || is_own(headers, advertised) {
        return Ok(());
    }
    Err(Failure::malformed(
        "a page of another site has sent this request. In a browser, only pages at the address of \
         this node may write. Behind a proxy, set --advertise-http to the proxy's URL",
    ))
}

/// A page cannot set any of these headers in a request to another site.
fn is_own(headers: &HeaderMap, advertised: &str) -> bool {
    // Browsers leave it out if the connection is neither encrypted nor local. `none` means that the
    // user made the request.
    if let Some(site) = header_lines(headers, "sec-fetch-site").next() {
        return site == "same-origin" || site == "none";
    }
    let Some(origin) = headers.get(header::ORIGIN) else {
        // Only browsers send it.
        return true;
    };
    let origin = origin.to_str().unwrap_or_default();
    let Some((_, site)) = origin.split_once("://") else {
        return false;
    };
    let is_site = |host: &HeaderValue| host.as_bytes().eq_ignore_ascii_case(site.as_bytes());
    let path = advertised.strip_prefix(origin);
    // A proxy may have changed the host.
    headers.get(header::HOST).is_some_and(is_site)
        || headers.get("x-forwarded-host").is_some_and(is_site)
        || path.is_some_and(|path| path.is_empty() || path.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_the_node_and_programs_may_write() {
        let allowed = |method: Method, headers: &[(&str, &str)]| {
            let headers = [("host", "node:8101")].iter().chain(headers);
            let headers = headers
                .map(|(name, value)| (name.parse().unwrap(), value.as_bytes().try_into().unwrap()));
            check(&method, &headers.collect(), "http://proxy.example/1").is_ok()
        };
        let own = ("origin", "http://node:8101");
        let other = ("origin", "http://other");
        for headers in [
            &[][..],
            &[own],
            &[other, ("sec-fetch-site", "same-origin")],
            &[other, ("x-forwarded-host", "other")],
            &[("origin", "http://proxy.example")],
        ] {
            assert!(allowed(Method::POST, headers), "{headers:?}");
        }
        for headers in [
            &[other][..],
            &[("origin", "null")],
            &[("origin", "http://é")],
            &[("origin", "http://node:8102")],
            &[("origin", "http://proxy.ex")],
            &[("sec-fetch-site", "same-site")],
            &[own, ("sec-fetch-site", "cross-site")],
        ] {
            assert!(!allowed(Method::POST, headers), "{headers:?}");
            assert!(allowed(Method::GET, headers), "{headers:?}");
        }
    }
}
