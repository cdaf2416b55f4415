//! The certificates and tokens of a node: reads them, and reloads them.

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
        for (option, reloaded) in self.tokens.reload() {
            results.push(("token", option, reloaded));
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
}
