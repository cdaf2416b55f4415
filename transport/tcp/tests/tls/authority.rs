//! Makes valid and invalid certificates.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_tcp::TlsOptions;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, date_time_ymd,
};
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub(crate) const DOMAIN: &str = "test.example";

/// A certificate authority.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

pub(crate) struct Certified {
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) pem: String,
    pub(crate) key: KeyPair,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Spaces separate several names.
    pub(crate) fn certify(&self, name: &str) -> Certified {
        self.certify_until(name, 4_000)
    }

    /// A certificate that expires after the first day of that year.
    pub(crate) fn certify_until(&self, name: &str, year: i32) -> Certified {
        let usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        self.certify_for(name, year, usages)
    }

    pub(crate) fn certify_for(
        &self,
        name: &str,
        year: i32,
        usages: Vec<ExtendedKeyUsagePurpose>,
    ) -> Certified {
        let names: Vec<_> = name.split(' ').map(str::to_owned).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_before = date_time_ymd(2_000, 1, 1);
        params.not_after = date_time_ymd(year, 1, 1);
        params.extended_key_usages = usages;
        self.sign(&params)
    }

    pub(crate) fn sign(&self, params: &CertificateParams) -> Certified {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Certified {
            certificate: certificate.der().clone(),
            pem: certificate.pem(),
            key,
        }
    }

    /// A client that trusts this authority, and shows that certificate or none.
    pub(crate) fn connector(&self, shown: Option<&Certified>) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        #[allow(deprecated)] // why: it is the one that the nodes use
        let provider = tokio_rustls::rustls::crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        TlsConnector::from(Arc::new(match shown {
            Some(Certified {
                certificate, key, ..
            }) => {
                let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
                let chain = vec![certificate.clone()];
                config.with_client_auth_cert(chain, key).unwrap()
            }
            None => config.with_no_client_auth(),
        }))
    }
}

/// A directory with the files of some nodes.
pub(crate) struct Files(TempDir);

impl Files {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// The options of a node with a valid certificate of `authority`.
    pub(crate) fn node(&self, id: u64, authority: &Authority) -> TlsOptions {
        let certified = authority.certify(&format!("node-{id}.{DOMAIN}"));
        self.write(id, &certified, &authority.pem())
    }

    pub(crate) fn write(&self, id: u64, certified: &Certified, authorities: &str) -> TlsOptions {
        let file = |kind: &str, text: &str| -> PathBuf {
            let path = self.path().join(format!("node-{id}.{kind}"));
            fs::write(&path, text).unwrap();
            path
        };
        TlsOptions {
            domain: DOMAIN.to_owned(),
            certificate: file("pem", &certified.pem),
            key: file("key", &certified.key.serialize_pem()),
            authorities: file("ca", authorities),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}
