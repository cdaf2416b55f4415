//! The addresses of nodes, as users write them and as nodes tell them.
//!
//! The normal form is `host:port` for plain HTTP without a path, and otherwise
//! `scheme://host:port/path` without a final slash.

use std::net::Ipv6Addr;

use hyper::Uri;

/// Returns the normal form of an address, or what is wrong with it. A final `/v1` is dropped,
/// because each route begins with it.
pub fn normalize(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/');
    parse(text.trim_end_matches("/v1"))
}

/// The node to which a request for `path` was redirected.
pub(crate) fn of_redirect(location: &str, path: &str) -> Option<String> {
    // A proxy may have encoded the path in another way.
    let node = location.strip_suffix(path);
    let node = node.or_else(|| Some(location.split_once("/v1/")?.0))?;
    parse(node).ok()
}

/// The URL of `path` at an address in normal form.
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
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_ascii_lowercase();
    let default_port = match &scheme[..] {
        "http" => 80,
        "https" => 443,
        _ => return Err("a URL must begin with http:// or https://"),
    };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port.parse().unwrap_or(0_u16)),
        _ => (authority, default_port),
    };
    if !is_host(host) {
        return Err(
            "the address must be HOST:PORT, such as 127.0.0.1:8101 or [::1]:8101, or a URL",
        );
    }
    if port == 0 {
        return Err("the port must be a number from 1 to 65535");
    }
    let path = path.trim_end_matches('/');
    // Below these routes, a node would take the path of each request for a name.
    let has_names = |route| format!("{path}/").contains(route);
    if ["/v1/kv/", "/v1/counters/", "/v1/leases/"]
        .into_iter()
        .any(has_names)
    {
        return Err("the address contains a route. End it before /v1");
    }
    let host = host.to_ascii_lowercase();
    let url = format!("{scheme}://{host}:{port}{path}");
    if url.parse::<Uri>().is_err() {
        return Err("the path has characters that a URL cannot have. Percent-encode them");
    }
    if scheme == "http" && path.is_empty() {
        return Ok(format!("{host}:{port}"));
    }
    Ok(url)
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
            ("HTTP://Node:8101/v1/", "node:8101"),
            ("node", "node:80"),
            ("[::1]:8101", "[::1]:8101"),
            ("https://[::1]", "https://[::1]:443"),
            ("proxy:81/Locks/v1", "http://proxy:81/Locks"),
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
