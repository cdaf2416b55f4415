//! TLS for clients.

use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::Uri;
use quorate_tcp::TlsError;
use quorate_tcp::loader::{Files, KEY, Loader, advice, check_alone, provider};
use quorate_transport::{Received, Refused, Transmit, Transport};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::CertificateError::{Expired, ExpiredContext, NotValidYetContext};
use tokio_rustls::rustls::Error::{self, InvalidCertificate};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::ServeError;

/// The certificate of `--http-cert`.
#[derive(Clone)]
pub(super) struct Https {
    pub(super) acceptor: TlsAcceptor,
    certificate: CertificateDer<'static>,
}

/// A transport that also reports the certificate of `--http-cert` as expired. Without that one, a
/// leader serves no client.
pub(super) struct WithHttps<T> {
    pub(super) transport: T,
    pub(super) https: Option<Arc<Loader<Https>>>,
}

impl<T: Transport> Transport for WithHttps<T> {
    type Message = T::Message;

    quorate_transport::forward_to!(transport, except has_expired_certificate);

    fn has_expired_certificate(&self) -> bool {
        let https = self.https.as_ref();
        self.transport.has_expired_certificate()
            || https.is_some_and(|it| it.health().has_expired())
    }

    #[inline]
    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        self.transport.send(transmit)
    }

    #[inline]
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        self.transport.poll_recv(cx)
    }
}

/// `address` is the one that this node advertises to clients, or empty.
pub(super) fn load(
    certificate: &Path,
    key: &Path,
    address: &str,
) -> Result<Arc<Loader<Https>>, ServeError> {
    let files = Files {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        authorities: None,
    };
    let name = host_of(address);
    let loader = Loader::new(
        files.clone(),
        Box::new(move |_, new, old| build(&files, name.as_ref(), new, old)),
    );
    loader.map_err(|error| match error {
        TlsError::File {
            what: KEY, reason, ..
        } => ServeError::file("--http-key", key, reason),
        TlsError::File { reason, .. } => ServeError::file("--http-cert", certificate, reason),
        error => ServeError::usage(format!("{error}. Check --http-cert and --http-key")),
    })
}

fn host_of(address: &str) -> Option<ServerName<'static>> {
    let address: Uri = address.parse().ok()?;
    let host = address.host()?.trim_matches(['[', ']']);
    host.to_owned().try_into().ok()
}

/// A flawed certificate never replaces a sound one, and one with wrong dates replaces none.
/// Otherwise a flaw is only logged: the cluster needs this node's vote, and some clients accept
/// what rustls refuses.
fn build(
    files: &Files,
    name: Option<&ServerName<'_>>,
    new: CertifiedKey,
    old: Option<Https>,
) -> Result<Https, TlsError> {
    let certificate = new.cert[0].clone();
    if let Err(flaw) = check(&certificate, name) {
        let has_wrong_dates = matches!(
            flaw,
            InvalidCertificate(Expired | ExpiredContext { .. } | NotValidYetContext { .. })
        );
        if old.is_some_and(|old| has_wrong_dates || check(&old.certificate, name).is_ok()) {
            return Err(files.refuse(&flaw));
        }
        let flaw = advice(&flaw).unwrap_or_else(|| flaw.to_string());
        tracing::warn!("clients may refuse --http-cert: {flaw}");
    }
    let mut config = ServerConfig::builder_with_provider(provider()?)
        .with_safe_default_protocol_versions()
        .map_err(|error| files.refuse(&error))?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(new)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Https {
        acceptor: Arc::new(config).into(),
        certificate,
    })
}

fn check(certificate: &CertificateDer<'_>, name: Option<&ServerName<'_>>) -> Result<(), Error> {
    check_alone(certificate, UnixTime::now())?;
    let parsed = certificate.try_into()?;
    name.map_or(Ok(()), |name| verify_server_name(&parsed, name))
}
