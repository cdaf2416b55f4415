//! Reads PEM files, and makes the checks that every use of a certificate needs.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::CertificateError::{ExpiredContext, NotValidYetContext, UnknownIssuer};
use rustls::Error::{self, InconsistentKeys, InvalidCertificate};
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;

use super::advice::KEYS;
use crate::TlsError;
use crate::tls::explain;

const CERTIFICATE: &str = "a certificate";
/// `what` of a [`TlsError::File`] about the key.
pub const KEY: &str = "a private key";
pub(crate) const AUTHORITIES: &str = "the authorities' certificates";

/// The paths of PEM files. Links are followed at each read.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Files {
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub authorities: Option<PathBuf>,
}

/// The files of one loader.
#[derive(Debug)]
pub(super) enum Source {
    Certificate(Files),
    /// Only certificate authorities (CAs), for a client without a certificate.
    Authorities(PathBuf),
}

/// What the [`Files`] contain.
#[derive(Default, PartialEq)]
pub struct Content {
    /// The chain and the keys are empty only for `Source::Authorities`.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    keys: Vec<PrivateKeyDer<'static>>,
    pub(crate) authorities: Vec<CertificateDer<'static>>,
}

impl Source {
    pub(super) fn read(&self) -> Result<Content, TlsError> {
        let mut content = Content::default();
        let authorities = match self {
            Self::Certificate(files) => {
                content.chain = read_pem(CERTIFICATE, &files.certificate)?;
                content.keys = read_pem(KEY, &files.key)?;
                files.authorities.as_ref()
            }
            Self::Authorities(path) => Some(path),
        };
        if let Some(path) = authorities {
            content.authorities = read_pem(AUTHORITIES, path)?;
        }
        Ok(content)
    }

    /// The file that stands for all in the log.
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Certificate(files) => &files.certificate,
            Self::Authorities(path) => path,
        }
    }

    /// The files of [`Content::lists`] whose expiry causes a warning. A client's CAs may be a
    /// public bundle, in which expired certificates are usual.
    pub(super) fn expiring(&self) -> Vec<&PathBuf> {
        let Self::Certificate(files) = self else {
            return Vec::new();
        };
        Vec::from_iter([&files.certificate].into_iter().chain(&files.authorities))
    }

    /// Whether a path leads to a pipe or a device, where a second read could block for good.
    pub(super) fn has_stream(&self) -> bool {
        let is_stream = |path| fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir());
        match self {
            Self::Certificate(files) => {
                let paths = [&files.certificate, &files.key].into_iter();
                paths.chain(&files.authorities).any(is_stream)
            }
            Self::Authorities(path) => is_stream(path),
        }
    }
}

impl Files {
    /// Checks that the key is supported, and belongs to the certificate.
    pub(super) fn certified(&self, content: &Content) -> Result<CertifiedKey, TlsError> {
        let chain = content.chain.clone();
        let key = content.keys[0].clone_key();
        CertifiedKey::from_der(chain, key, &*provider()?).map_err(|error| match error {
            InconsistentKeys(_) => TlsError::Key {
                key: self.key.clone(),
                certificate: self.certificate.clone(),
                reason: "replace both files, and put this certificate before intermediate ones"
                    .into(),
            },
            InvalidCertificate(_) => self.refuse(&error),
            _ => TlsError::file(
                KEY,
                &self.key,
                format!("its type is not supported; use {KEYS}"),
            ),
        })
    }

    /// The error for a certificate that rustls refuses.
    pub fn refuse(&self, error: &Error) -> TlsError {
        TlsError::file(CERTIFICATE, &self.certificate, explain(error))
    }
}

impl Content {
    pub(super) fn lists(&self) -> [&[CertificateDer<'static>]; 2] {
        [&self.chain, &self.authorities]
    }

    pub(super) fn expiries(&self) -> [Option<u64>; 2] {
        self.lists().map(|list| Some(first_to_expire(list)?.end))
    }
}

/// Returns at least one item.
fn read_pem<T: PemObject>(what: &'static str, path: &Path) -> Result<Vec<T>, TlsError> {
    let bytes = fs::read(path).map_err(|error| TlsError::file(what, path, error))?;
    // Files that were joined can have several byte order marks.
    let text = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
    // The errors of the parser quote the file, which may be a key.
    let reason = match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => return Ok(found),
        _ if what == KEY && text.contains("ENCRYPTED") => {
            "the key is encrypted; decrypt it with `openssl pkey -in OLD -out NEW`"
        }
        Ok(_) => "the file contains none in PEM format",
        Err(_) => "the PEM text is incomplete or damaged; write the whole file again",
    };
    Err(TlsError::file(what, path, reason))
}

/// Checks a server's certificate as far as possible without its certificate authority (CA): first
/// the dates, then the usage.
pub fn check_alone(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    let roots = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, &[]) {
        Err(InvalidCertificate(UnknownIssuer)) => Ok(()),
        checked => checked,
    }
}

/// In seconds of Unix time.
pub(super) type Validity = Range<u64>;

pub(super) fn first_to_expire(certificates: &[CertificateDer<'_>]) -> Option<Validity> {
    let validities = certificates.iter().filter_map(|certificate| {
        // Rustls tells a date only in an error, so check at both ends of time.
        let date = |time| match check_alone(certificate, UnixTime::since_unix_epoch(time)) {
            Err(InvalidCertificate(ExpiredContext { not_after, .. })) => Some(not_after),
            Err(InvalidCertificate(NotValidYetContext { not_before, .. })) => Some(not_before),
            _ => None,
        };
        let start = date(Duration::ZERO).map_or(0, |start| start.as_secs());
        Some(start..date(Duration::MAX)?.as_secs())
    });
    validities.min_by_key(|validity| validity.end)
}

/// The provider that the program has installed, or else that of this crate's features. Installs
/// nothing, because the default of the process belongs to the program.
#[allow(deprecated)] // why: ring has no post-quantum key exchange, but the feature `tls` means ring.
pub fn provider() -> Result<Arc<CryptoProvider>, TlsError> {
    let enabled: &[fn() -> CryptoProvider] = &[
        #[cfg(feature = "tls-aws-lc-rs")]
        rustls::crypto::aws_lc_rs::default_provider,
        #[cfg(feature = "tls")]
        rustls::crypto::ring::default_provider,
    ];
    CryptoProvider::get_default()
        .cloned()
        .or_else(|| enabled.first().map(|new| Arc::new(new())))
        .ok_or(TlsError::NoProvider)
}
