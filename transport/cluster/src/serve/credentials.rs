//! The certificates and tokens of a node: reads them, reloads them, and says what is missing.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::http::HeaderMap;
use quorate_tcp::loader::{Authorities, Loader};
use quorate_tcp::{Certificates, TlsError};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::access::{Needs, Tokens};
use super::https::{self, Https};
use super::{ServeError, ServeOptions};

#[derive(Debug)]
pub(super) struct Credentials {
    pub(super) tokens: Tokens,
    pub(super) https: Option<Arc<Loader<Https>>>,
    /// For requests to other nodes. Empty until [`read_http_ca`](Self::read_http_ca).
    pub(super) http_ca: Option<Arc<Authorities>>,
    /// For connections between nodes. Set when the transport runs.
    pub(super) tls: OnceLock<Certificates>,
    reloads: watch::Sender<()>,
}

impl Credentials {
    /// `http` is the address that this node advertises to clients.
    pub(super) fn read(options: &ServeOptions, http: &str) -> Result<Self, ServeError> {
        let https = options.http_cert.as_ref().zip(options.http_key.as_ref());
        let https = https.map(|(certificate, key)| https::load(certificate, key, http));
        Ok(Self {
            tokens: Tokens::read(options)?,
            https: https.transpose()?,
            http_ca: options.http_ca.clone().map(Authorities::unread),
            tls: OnceLock::new(),
            reloads: watch::Sender::default(),
        })
    }

    /// This is no part of [`read`](Self::read), because only a node that joins must have the file.
    pub(super) fn read_http_ca(&self) -> Result<(), ServeError> {
        let read = self.http_ca.as_ref().map_or(Ok(()), |file| file.reload());
        read.map_err(|error| match error {
            TlsError::File { path, reason, .. } => ServeError::file("--http-ca", &path, reason),
            source => ServeError::Tls { source },
        })
    }

    /// For a new connection of a client. `None` without HTTPS.
    pub(super) fn acceptor(&self) -> Option<TlsAcceptor> {
        Some(self.https.as_ref()?.current().acceptor)
    }

    /// Reads all files again, and logs each result. An unusable file does not hold back the others.
    pub(super) fn reload(&self) {
        let mut results = Vec::new();
        if let Some(certificates) = self.tls.get() {
            let reloaded = certificates.reload();
            let reloaded = reloaded.map_err(|source| ServeError::Tls { source });
            results.push(("certificates", "--tls-cert", reloaded));
        }
        if let Some(https) = &self.https {
            let reloaded = https.reload();
            let reloaded = reloaded.map_err(|error| ServeError::usage(error.to_string()));
            results.push(("certificates", "--http-cert", reloaded));
        }
        if self.http_ca.is_some() {
            results.push(("certificates", "--http-ca", self.read_http_ca()));
        }
        for file in self.tokens.files() {
            results.push(("token", file.option, file.reload()));
        }
        self.reloads.send_replace(());
        if results.is_empty() {
            tracing::info!("SIGHUP reloads the certificates and tokens, but this node has none");
        }
        for (what, option, result) in results {
            match result {
                Ok(()) => tracing::info!("reloaded the {what} of {option}"),
                Err(error) => tracing::error!(
                    %error,
                    "cannot reload the {what} of {option}, and keeps the old content. Correct the \
                     file, and send SIGHUP again"
                ),
            }
        }
    }

    /// Waits until a request with these headers may no longer read data.
    pub(super) async fn revoked(self: Arc<Self>, headers: HeaderMap) {
        let is_revoked = |_: &()| self.tokens.check(Needs::Data, &headers).is_err();
        let _ = self.reloads.subscribe().wait_for(is_revoked).await;
    }

    /// The warning for a node that listens for clients on `http`, if other machines reach it
    /// unprotected.
    pub(super) fn exposure(&self, http: SocketAddr) -> Option<String> {
        let is_open = |needs| self.tokens.required(needs).is_none();
        let mut risks = Vec::new();
        if is_open(Needs::Admin) {
            risks.push(
                "everybody who reaches it can read and write all data, and change the members: \
                 set --data-token-file and --admin-token-file",
            );
        } else if is_open(Needs::Data) {
            risks.push(
                "everybody who reaches it can read and write all data: set --data-token-file",
            );
        }
        if self.https.is_none() {
            risks.push("its connections are not encrypted: set --http-cert and --http-key");
        }
        let is_exposed = !risks.is_empty() && !http.ip().to_canonical().is_loopback();
        is_exposed.then(|| {
            let risks = risks.join("; ");
            format!("this node listens for clients beyond loopback, on {http}; {risks}")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::serve::ServeOptions;

    #[test]
    fn a_node_beyond_loopback_names_the_options_that_it_lacks() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).unwrap();
            Some(dir.path().join(name))
        };
        let warning = |options: &ServeOptions, http: &str| {
            let credentials = Credentials::read(options, http).unwrap();
            assert!(!format!("{credentials:?}").contains("s3cret"));
            credentials.exposure(http.parse().unwrap())
        };
        let named = |options: &ServeOptions| {
            let warning = warning(options, "0.0.0.0:8101").unwrap_or_default();
            ["--admin-token-file", "--data-token-file", "--http-cert"]
                .map(|it| warning.contains(it))
        };
        let mut options = ServeOptions::new(1, "x");
        for local in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert_eq!(warning(&options, local), None);
        }
        assert_eq!(named(&options), [true, true, true]);
        options.admin_token_file = file("admin", "s3cret");
        assert_eq!(named(&options), [false, true, true]);
        options.data_token_file = options.admin_token_file.take();
        assert_eq!(named(&options), [false, false, true]);
        let made = rcgen::generate_simple_self_signed(["n1".to_owned()]).unwrap();
        options.http_cert = file("cert", &made.cert.pem());
        options.http_key = file("key", &made.signing_key.serialize_pem());
        assert_eq!(warning(&options, "0.0.0.0:8101"), None);
    }
}
