//! Keeps a site that points its own name at this node (DNS rebinding) from using it.
//!
//! For a browser, the node then belongs to that site, so [`other_sites`](super::other_sites) lets
//! its pages pass. But their requests have the site's name as the host, and they have no token.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::{HeaderValue, Uri, header};

use super::Failure;
use super::addresses::Advertised;

/// The names under which a node without tokens answers, beside IP addresses.
pub(super) struct OwnNames(Vec<String>);

impl OwnNames {
    pub(super) fn new(own: &Advertised) -> Self {
        let name_in = |address: &str| {
            let address = address.parse::<Uri>().ok()?;
            Some(address.host()?.trim_end_matches('.').to_owned())
        };
        let addresses = ["localhost", &own.http, &own.raft];
        Self(addresses.into_iter().filter_map(name_in).collect())
    }

    /// Fails if the request is for another host. A request without a host is not from a browser.
    pub(super) fn check(&self, request: &Request) -> Result<(), Failure> {
        let headers = request.headers().get_all(header::HOST);
        let headers = headers.iter().map(HeaderValue::as_bytes);
        let of_target = request.uri().host().map(str::as_bytes);
        let mut hosts = headers.chain(of_target).map(String::from_utf8_lossy);
        let Some(other) = hosts.find(|host| !self.has(host)) else {
            return Ok(());
        };
        Err(Failure::malformed(format!(
            "this request is for the host \"{other:.255}\", but a node without tokens answers only \
             at localhost, at IP addresses and at its advertised names. Use one of those, or start \
             the node with this name in --advertise-http, with --data-token-file, or with \
             --trusted-network http"
        )))
    }

    /// The port does not count, because a tunnel changes it.
    fn has(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let name = name.trim_end_matches('.');
        name.is_empty()
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || self.0.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn only_addresses_and_the_names_of_the_node_pass() {
        let names = OwnNames::new(&Advertised {
            raft: "n1.internal.:7101".to_owned(),
            http: "https://kv.example/1".to_owned(),
        });
        let passes = |target: &str, hosts: &[&str]| {
            let mut request = Request::get(target);
            for host in hosts {
                request = request.header(header::HOST, host.as_bytes());
            }
            names.check(&request.body(Body::empty()).unwrap()).is_ok()
        };
        for own in [
            "",
            "localhost",
            "LocalHost.:9",
            "127.0.0.1:8101",
            "10.0.0.1",
            "[::1]",
            "[::1]:8101",
            "kv.example",
            "n1.internal:8101",
        ] {
            assert!(passes("/", &[own]), "{own}");
        }
        for other in [
            "other.example",
            "other.example:8101",
            "localhost.other.example",
            "127.0.0.1.other.example",
            "a.kv.example",
            "kv.example:x",
            "é",
        ] {
            assert!(!passes("/", &[other]), "{other}");
            assert!(!passes("/", &["localhost", other]), "{other}");
        }
        assert!(passes("/", &[]));
        assert!(passes("http://[::1]:8101/", &[]));
        assert!(!passes("http://other.example/", &["localhost"]));
    }
}
