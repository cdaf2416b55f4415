//! Chooses between HTTP and HTTPS, and decides where a token may go.
//!
//! An address of the caller may lack its scheme. An address that the cluster has told never does:
//! there, `host:port` means HTTP.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use quorate_transport::TrustedNetwork;

use crate::address::{endpoint, is_https, normalize};
use crate::outcome::Failure;

/// What the caller has said about the network. Clients for other nodes inherit it.
#[derive(Clone, Debug)]
pub(crate) struct Schemes {
    /// The valid addresses of [`Client::new`](crate::Client::new), in normal form.
    written: Arc<[String]>,
    pub(crate) is_trusted: bool,
    /// Stays set in a copy without the token, which must check the port that gets the token.
    pub(crate) protects_token: bool,
}

impl Schemes {
    pub(crate) fn new(nodes: &[String]) -> Self {
        Self {
            written: nodes.iter().filter_map(|it| normalize(it).ok()).collect(),
            is_trusted: false,
            protects_token: false,
        }
    }

    /// Where the requests for an address in normal form go.
    pub(crate) fn endpoint(&self, address: &str) -> String {
        let prefers_https = self.protects_token
            && !self.is_trusted
            && !TrustedNetwork::is_loopback(address)
            && self.written.iter().any(|it| it == address);
        endpoint(address, prefers_https)
    }

    /// Fails if a token for this endpoint would leave the machine unencrypted, without the consent
    /// of the caller.
    pub(crate) fn check(&self, to: &str) -> Result<(), Failure> {
        // The normal form has this scheme also on loopback, if the address has a path.
        let is_consent =
            |it: &String| it.starts_with("http://") && !TrustedNetwork::is_loopback(it);
        if is_https(to)
            || self.is_trusted
            || TrustedNetwork::is_loopback(to)
            || self.written.iter().any(is_consent)
        {
            return Ok(());
        }
        Err(Failure::Unencrypted {
            node: to.to_owned(),
            detail: "it would leave this machine over plain HTTP; give each node --http-cert. If \
                     the network is trusted, name a node there with http://, or set \
                     QUORATE_TRUSTED_NETWORK=http (in a program, Client::with_trusted_network)",
        })
    }

    /// Like [`check`](Self::check), for an endpoint that the client has learned at `from`.
    pub(crate) fn check_step(&self, from: &str, to: &str) -> Result<(), Failure> {
        if is_https(from) && !is_https(to) {
            return Err(Failure::Unencrypted {
                node: to.to_owned(),
                detail: "it would go from HTTPS to HTTP; give each node an https:// address with \
                         --advertise-http",
            });
        }
        self.check(to)
    }
}

/// The advice for a port that answers the handshake of TLS with something else.
pub(crate) const PLAIN_PORT: &str = "the port does not speak TLS; give the node --http-cert. If \
    the network is trusted, write http:// before the address, or write no scheme and set \
    QUORATE_TRUSTED_NETWORK=http (in a program, Client::with_trusted_network)";
