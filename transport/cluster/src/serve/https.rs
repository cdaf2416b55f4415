//! TLS for clients.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, Error, RootCertStore, ServerConfig};

use super::ServeError;
use crate::sync::{Lock, lock};

/// The certificate of `--http-cert`.
pub(super) struct Https {
    certificate: PathBuf,
    key: PathBuf,
    loaded: Lock<Loaded>,
}

struct Loaded {
    acceptor: TlsAcceptor,
    expiry: Option<UnixTime>,
}

impl Https {
    pub(super) fn read(certificate: &Path, key: &Path) -> Result<Self, ServeError> {
        Ok(Self {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            loaded: Lock::new(load(certificate, key)?),
        })
    }

    /// Only new connections use the new certificate. After an error, the old one stays.
    pub(super) fn reload(&self) -> Result<(), ServeError> {
        let loaded = load(&self.certificate, &self.key)?;
        *lock(&self.loaded) = loaded;
        Ok(())
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        lock(&self.loaded).acceptor.clone()
    }

    pub(super) fn expiry(&self) -> Option<UnixTime> {
        lock(&self.loaded).expiry
    }
}

impl fmt::Debug for Https {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.certificate.fmt(f)
    }
}

fn load(certificate: &Path, key: &Path) -> Result<Loaded, ServeError> {
    let chain = certificates("--http-cert", certificate)?;
    let private = PrivateKeyDer::from_pem_file(key)
        .map_err(|error| unreadable("--http-key", key, "private key", error))?;
    let expiry = first_expiry(&chain);
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .and_then(|config| config.with_no_client_auth().with_single_cert(chain, private))
        .map_err(|error| {
            ServeError::usage(format!(
                "cannot use --http-key {} with --http-cert {}: {error}. The key must belong to the first certificate",
                key.display(),
                certificate.display()
            ))
        })?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    Ok(Loaded { acceptor, expiry })
}

/// The default of the process, or else ring.
#[allow(deprecated)] // why: ring has no post-quantum key exchange. A program that needs one sets the default.
pub(super) fn provider() -> Arc<CryptoProvider> {
    let default = CryptoProvider::get_default().cloned();
    default.unwrap_or_else(|| Arc::new(ring::default_provider()))
}

/// Reads the PEM file of an option.
pub(super) fn certificates(
    option: &str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, ServeError> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let found = found.and_then(|found: Vec<_>| {
        if found.is_empty() {
            return Err(pem::Error::NoItemsFound);
        }
        Ok(found)
    });
    found.map_err(|error| unreadable(option, path, "certificate", error))
}

fn unreadable(option: &str, path: &Path, content: &str, error: pem::Error) -> ServeError {
    match error {
        pem::Error::Io(error) => ServeError::file(option, path, error),
        // The other errors quote the file, which may be a key.
        _ => ServeError::file(option, path, format!("it has no {content} in PEM format")),
    }
}

/// When the first of these certificates expires.
pub(super) fn first_expiry(certificates: &[CertificateDer<'_>]) -> Option<UnixTime> {
    // Rustls tells the date only of an expired certificate, so this checks each one at the end of
    // time.
    let end = UnixTime::since_unix_epoch(Duration::MAX);
    let roots = RootCertStore::empty();
    let expiries = certificates.iter().filter_map(|certificate| {
        let certificate = ParsedCertificate::try_from(certificate).ok()?;
        match verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], end, &[]) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => Some(not_after),
            _ => None,
        }
    });
    expiries.min()
}
