//! Connections with and without TLS.

use std::error::Error;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::HOST;
use hyper::{Request, Response, Uri};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client as Pool;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use quorate_tcp::loader::{advice, provider};
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{self, ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

use crate::address::is_https;
use crate::env::{Body, Env, Pending};
use crate::names::Names;
use crate::outcome::Failure;

type HttpsPool = Pool<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub(crate) struct Pools {
    created: Instant,
    connector: HttpConnector,
    http: Pool<HttpConnector, Full<Bytes>>,
    /// Made at its first use, because reading the system's CAs takes time.
    https: Arc<OnceLock<HttpsPool>>,
    private_authorities: Arc<RootCertStore>,
    names: Names,
}

impl Pools {
    pub(crate) fn new(connect_timeout: Duration) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(connect_timeout));
        connector.enforce_http(false);
        Self {
            http: Pool::builder(TokioExecutor::new()).build(connector.clone()),
            created: Instant::now(),
            connector,
            https: Arc::default(),
            private_authorities: Arc::new(RootCertStore::empty()),
            names: Names::default(),
        }
    }

    /// Also trusts the certificate authorities (CAs) in this PEM text.
    pub(crate) fn trust(&mut self, pem: &[u8]) -> Result<(), String> {
        let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem);
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates =
            certificates.map_err(|error| format!("the PEM text is damaged: {error}"))?;
        if certificates.is_empty() {
            return Err(
                "found no certificate. It must be PEM text with BEGIN CERTIFICATE".to_owned(),
            );
        }
        for certificate in certificates {
            let added = Arc::make_mut(&mut self.private_authorities).add(certificate);
            added.map_err(|error| format!("a certificate cannot be used: {error}"))?;
        }
        self.https = Arc::default();
        Ok(())
    }

    /// Fails while rustls has no provider.
    pub(crate) fn https(&self) -> Result<&HttpsPool, String> {
        if let Some(pool) = self.https.get() {
            return Ok(pool);
        }
        let provider = provider().map_err(|error| error.to_string())?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| format!("cannot use the provider of rustls: {error}"))?;
        Ok(self.https.get_or_init(|| self.https_pool(builder)))
    }

    fn https_pool(&self, builder: ConfigBuilder<ClientConfig, WantsVerifier>) -> HttpsPool {
        let mut authorities = RootCertStore::clone(&self.private_authorities);
        // A system without CAs can still use the private ones.
        authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let config = builder
            .with_root_certificates(authorities)
            .with_no_client_auth();
        let names = self.names.clone();
        let server_name = move |uri: &Uri| {
            let name = names.of(uri);
            let host = name.as_ref().map(|name| name.host()).or_else(|| uri.host());
            // An IPv6 address has brackets in a URI.
            ServerName::try_from(host.unwrap_or_default().trim_matches(['[', ']']).to_owned())
        };
        let connector =
            HttpsConnector::new(self.connector.clone(), config, false, Arc::new(server_name));
        Pool::builder(TokioExecutor::new()).build(connector)
    }
}

impl Env for Pools {
    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        Box::pin(tokio::time::sleep(span))
    }

    fn resolve(&self, node: String) -> Pending<'_, Vec<String>> {
        Box::pin(async move {
            self.names
                .resolve(&node)
                .await
                .unwrap_or_else(|| vec![node])
        })
    }

    fn send(
        &self,
        node: String,
        mut request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        let name = self.names.of(request.uri());
        if let Some(host) = name.and_then(|name| name.as_str().parse().ok()) {
            request.headers_mut().insert(HOST, host);
        }
        let response = if is_https(&node) {
            match self.https() {
                Ok(pool) => pool.request(request.map(Full::new)),
                Err(detail) => return Box::pin(async { Err(Failure::Tls { node, detail }) }),
            }
        } else {
            self.http.request(request.map(Full::new))
        };
        Box::pin(async move {
            let source = match response.await {
                Ok(response) => return Ok(response.map(BodyExt::boxed)),
                Err(source) => source,
            };
            if !source.is_connect() {
                let source = source.into();
                return Err(Failure::ConnectionLost { node, source });
            }
            let explain = |error| advice(error).unwrap_or_else(|| error.to_string());
            Err(match tls_error(&source).map(explain) {
                Some(detail) => Failure::Tls { node, detail },
                None => Failure::Connect { node, source },
            })
        })
    }
}

fn tls_error<'a>(mut error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    while !error.is::<rustls::Error>() {
        // The `source` of an `io::Error` skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
    error.downcast_ref()
}
