//! The addresses of nodes, as users write them and as nodes tell them.
//!
//! An *endpoint* is where requests go: `host:port` for plain HTTP without a path, and otherwise
//! `scheme://host:port/path` without a final slash. On loopback, that is also the *normal form*.
//! Beyond loopback, the normal form has a scheme only if the text had one, because a token decides
//! what an address without one means.

use std::net::Ipv6Addr;

use hyper::Uri;
use quorate_transport::TrustedNetwork;

/// Returns the normal form of an address, or what is wrong with it. A final `/v1` is dropped,
/// because each route begins with it.
pub fn normalize(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/');
    parse(text.trim_end_matches("/v1"))
}

/// The endpoint of an address that a member has told, or what is wrong with it.
pub fn of_member(text: &str) -> Result<String, &'static str> {
    normalize(text).map(|address| endpoint(&address, false))
}

/// The node to which a request for `path` was redirected.
pub(crate) fn of_redirect(location: &str, path: &str) -> Option<String> {
    // A proxy may have encoded the path in another way.
    let node = location.strip_suffix(path);
    let node = node.or_else(|| Some(location.split_once("/v1/")?.0))?;
    parse(node).ok()
}

/// The endpoint of an address in normal form. `prefers_https` decides if it has no scheme.
pub(crate) fn endpoint(address: &str, prefers_https: bool) -> String {
    let parts = Parts::of(address);
    let Parts { host, path, .. } = parts;
    let is_https = parts.scheme.map_or(prefers_https, |it| it == "https");
    let port = parts.port.unwrap_or(if is_https { "443" } else { "80" });
    let scheme = match (is_https, path) {
        (true, _) => "https://",
        (false, "") => "",
        (false, _) => "http://",
    };
    format!("{scheme}{host}:{port}{path}")
}

/// The URL of `path` at an endpoint.
pub(crate) fn url(address: &str, path: &str) -> String {
    if address.contains("://") {
        format!("{address}{path}")
    } else {
        format!("http://{address}{path}")
    }
}

pub(crate) fn is_https(address: &str) -> bool {
    address.starts_with("https://")
}

/// The parts of an address, unchecked.
#[derive(Clone, Copy)]
struct Parts<'a> {
    scheme: Option<&'a str>,
    host: &'a str,
    port: Option<&'a str>,
    path: &'a str,
}

impl<'a> Parts<'a> {
    fn of(text: &'a str) -> Self {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (Some(scheme), rest),
            None => (None, text),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, Some(port)),
            _ => (authority, None),
        };
        Self {
            scheme,
            host,
            port,
            path,
        }
    }
}

fn parse(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("the address is empty. Write HOST:PORT, with one comma between two addresses");
    }
    if text.contains(char::is_whitespace) {
        return Err("the address contains a space. Separate addresses with commas");
    }
    if text.contains(['@', '?', '#']) {
        return Err("an address cannot have a user, a query or a fragment");
    }
    let parts = Parts::of(text);
    let scheme = parts.scheme.unwrap_or("http").to_ascii_lowercase();
    let default_port = match &scheme[..] {
        "http" => 80,
        "https" => 443,
        _ => return Err("a URL must begin with http:// or https://"),
    };
    let port = (parts.port).map_or(default_port, |port| port.parse().unwrap_or(0_u16));
    if !is_host(parts.host) {
        return Err(
            "the address must be HOST:PORT, such as 127.0.0.1:8101 or [::1]:8101, or a URL",
        );
    }
    if port == 0 {
        return Err("the port must be a number from 1 to 65535");
    }
    let path = parts.path.trim_end_matches('/');
    // Below these routes, a node would take the path of each request for a name.
    let has_names = |route| format!("{path}/").contains(route);
    if ["/v1/kv/", "/v1/counters/", "/v1/leases/"]
        .into_iter()
        .any(has_names)
    {
        return Err("the address contains a route. End it before /v1");
    }
    let host = parts.host.to_ascii_lowercase();
    let url = format!("{scheme}://{host}:{port}{path}");
    if url.parse::<Uri>().is_err() {
        return Err("the path has characters that a URL cannot have. Percent-encode them");
    }
    Ok(match (parts.scheme, parts.port) {
        _ if TrustedNetwork::is_loopback(&url) => endpoint(&url, false),
        (Some(_), _) => url,
        (None, Some(_)) => format!("{host}:{port}{path}"),
        (None, None) => format!("{host}{path}"),
    })
}

fn is_host(host: &str) -> bool {
    if let Some(address) = host.strip_prefix('[') {
        let address = address.strip_suffix(']').unwrap_or_default();
        let without_zone = address.split('%').next().unwrap_or_default();
        return without_zone.parse::<Ipv6Addr>().is_ok();
    }
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-._".contains(char);
    // A number alone is a port without a host.
    host.chars().all(is_allowed) && !host.chars().all(|char| char.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_an_address_is_normalized() {
        for (text, normal) in [
            ("node:8101", "node:8101"),
            (" node:8101/ ", "node:8101"),
            ("HTTP://Node:8101/v1/", "http://node:8101"),
            ("http://localhost:8101", "localhost:8101"),
            ("node", "node"),
            ("localhost", "localhost:80"),
            ("[::1]:8101", "[::1]:8101"),
            ("https://[::1]", "https://[::1]:443"),
            ("proxy:81/Locks/v1", "proxy:81/Locks"),
            ("https://proxy/a/b//", "https://proxy:443/a/b"),
        ] {
            assert_eq!(normalize(text).as_deref(), Ok(normal));
            assert_eq!(normalize(normal).as_deref(), Ok(normal));
        }
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let texts = ",8101,:8101,a:,a:0,a:65536,a:b,::1,::1:8101,[::1,[a]:1,a:1 \
            b:1,a:1;b:1,tcp://a:1,http://,http:/a:1,me@a:1,a:1?x,a:1#x,a:1/v1/kv,a:1/p/v1/leases/x,a:1/<,é:1";
        for text in texts.split(',') {
            assert!(normalize(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_redirect_keeps_the_path_of_a_proxy() {
        let node = of_redirect("https://proxy/n2/v1/kv/a", "/v1/kv/a");
        assert_eq!(node.as_deref(), Some("https://proxy:443/n2"));
        assert_eq!(of_redirect("/v1/kv/a", "/v1/kv/a"), None);
    }
}
