//! The certificate authorities (CAs) that a client trusts for HTTPS.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_clocks::internal::lock;
use quorate_tcp::loader::{Authorities, provider};
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, TrustAnchor};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// How long a new connection waits for the file. Then it uses the CAs of the last read.
const READ_WITHIN: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Trust {
    fixed: Vec<TrustAnchor<'static>>,
    file: Option<Arc<Authorities>>,
    /// Held while the file is read, so that a disk that hangs blocks only one thread.
    reading: Arc<tokio::sync::Mutex<()>>,
    /// Read at the first use, because that takes time.
    system: OnceLock<RootCertStore>,
    built: Mutex<Option<Built>>,
}

#[derive(Debug)]
struct Built {
    of_file: Vec<TrustAnchor<'static>>,
    config: Arc<ClientConfig>,
}

impl Trust {
    pub(crate) fn with_pem(&self, pem: &[u8]) -> Result<Self, String> {
        let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem);
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates =
            certificates.map_err(|error| format!("the PEM text is damaged: {error}"))?;
        if certificates.is_empty() {
            return Err(
                "found no certificate. It must be PEM text with BEGIN CERTIFICATE".to_owned(),
            );
        }
        let mut fixed = RootCertStore::from_iter(self.fixed.clone());
        for certificate in certificates {
            let added = fixed.add(certificate);
            added.map_err(|error| format!("a certificate cannot be used: {error}"))?;
        }
        Ok(Self {
            fixed: fixed.roots,
            file: self.file.clone(),
            ..Self::default()
        })
    }

    pub(crate) fn with_file(&self, file: Arc<Authorities>) -> Self {
        Self {
            fixed: self.fixed.clone(),
            file: Some(file),
            ..Self::default()
        }
    }

    /// Reads the file again, if there is one.
    pub(crate) async fn refresh(&self) {
        let Some(file) = self.file.clone() else {
            return;
        };
        let refreshed = async {
            let reading = Arc::clone(&self.reading).lock_owned().await;
            let read = async move {
                file.refresh().await;
                drop(reading);
            };
            tokio::spawn(read).await
        };
        let _ = timeout(READ_WITHIN, refreshed).await;
    }

    /// The configuration for a new connection. Fails while rustls has no provider.
    ///
    /// Other CAs get another configuration, so no TLS session is resumed after its CA was removed.
    pub(crate) fn config(&self) -> Result<Arc<ClientConfig>, String> {
        let current = self.file.as_ref().map(|file| file.current());
        let of_file = current.as_ref().map_or(&[][..], |store| &store.roots);
        let mut built = lock(&self.built);
        if let Some(built) = built.as_ref().filter(|built| built.of_file == of_file) {
            return Ok(Arc::clone(&built.config));
        }
        let provider = provider().map_err(|error| error.to_string())?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| format!("cannot use the provider of rustls: {error}"))?;
        let system = self.system.get_or_init(of_system);
        let roots = [of_file, &self.fixed, &system.roots].concat();
        let builder = builder.with_root_certificates(RootCertStore { roots });
        let config = Arc::new(builder.with_no_client_auth());
        *built = Some(Built {
            of_file: of_file.to_vec(),
            config: Arc::clone(&config),
        });
        Ok(config)
    }
}

/// Ignores errors: a system without CAs can still use the private ones.
fn of_system() -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    store
}
