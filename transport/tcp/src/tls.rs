//! Mutual TLS: connections are encrypted, and both nodes prove who they are.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_clocks::NodeId;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::Origin;
use crate::handshake::HandshakeError;
use crate::loader::{AUTHORITIES, Content, Files, Health, Loader, advice, provider};
use crate::names::{self, AnyNode, SOME_NODE};
use crate::secrets;
use crate::setup::{Setup, closed};
use crate::stream::Stream;

/// The certificates of a node, as PEM files. Set them in
/// [`TcpOptions::tls`](crate::TcpOptions::tls).
///
/// Every connection uses TLS 1.3, and each node checks the certificate of the other. In the domain
/// `prod.example`, node 7 needs a certificate for the DNS name `node-7.prod.example`. The name need
/// not exist in any DNS. A process that only makes [calls](crate::TcpCalls) needs one for
/// `client.prod.example`.
///
/// The [crate's front page](crate#certificates) shows how to make the certificates. With another
/// issuer, such as cert-manager, make a node's certificate valid for servers and for clients. One
/// certificate for `*.prod.example` serves all nodes, but each can then pass as any other. Keys are
/// unencrypted: ECDSA with P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits.
///
/// The transport prefers an installed provider of rustls, then aws-lc-rs, then ring. It never
/// installs one. The two ends of a connection can have different providers.
///
/// To renew a certificate, replace the files, or a link that leads to them. While the files are
/// unusable, the old certificates stay in use, and the log says why. A client checks the files
/// before each connection. A node reads changed files within a second, and at
/// [`Certificates::reload`]. If one of the paths is a pipe, only `reload` reads them again. New
/// connections use the new certificates, and open ones go on. The log warns in the last quarter of
/// a certificate's life, at most 14 days before it expires.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_tcp::TlsOptions;
///
/// let tls = TlsOptions {
///     domain: "prod.example".to_owned(),
///     certificate: "/etc/quorate/node-7.pem".into(),
///     key: "/etc/quorate/node-7.key".into(),
///     authorities: "/etc/quorate/ca.pem".into(),
/// };
/// assert_eq!(tls.name_of(NodeId(7)), "node-7.prod.example");
/// ```
#[derive(Clone, Eq, PartialEq)]
pub struct TlsOptions {
    /// The end of the names of all nodes: a DNS name. Clusters that share a CA need
    /// different domains, or a node of one cluster could pose as a node of the other.
    pub domain: String,
    /// This node's certificate, followed by intermediate ones, if any.
    pub certificate: PathBuf,
    /// The private key of the certificate. Only this node may be able to read it.
    pub key: PathBuf,
    /// The trusted certificate authorities (CAs). To replace a CA, finish each step on all nodes
    /// and clients: add the new CA to this file, renew the certificates, and remove the old CA.
    pub authorities: PathBuf,
}

/// Hides a path that may be the key itself.
impl std::fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsOptions")
            .field("domain", &self.domain)
            .field("certificate", &secrets::shown(&self.certificate))
            .field("key", &secrets::shown(&self.key))
            .field("authorities", &secrets::shown(&self.authorities))
            .finish()
    }
}

impl TlsOptions {
    /// The DNS name that the certificate of `node` needs as a subject alternative name.
    pub fn name_of(&self, node: NodeId) -> String {
        format!("node-{}.{}", node.0, self.domain)
    }

    /// Checks whether `node` can use the files. [`TcpTransport::bind`](crate::TcpTransport::bind)
    /// does the same.
    ///
    /// # Errors
    ///
    /// The first problem, with its file.
    pub fn check(&self, node: NodeId) -> Result<(), TlsError> {
        Current::read(Some(node), self.clone()).map(drop)
    }

    pub(crate) fn client_name(&self) -> String {
        format!("client.{}", self.domain)
    }

    pub(crate) fn server_name(&self, node: NodeId) -> Result<ServerName<'static>, TlsError> {
        let name = self.name_of(node);
        match ServerName::try_from(name) {
            Ok(name @ ServerName::DnsName(_)) => Ok(name),
            _ => Err(TlsError::Domain {
                domain: self.domain.clone(),
            }),
        }
    }
}

/// Why certificates cannot be used.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum TlsError {
    /// The domain is not a DNS name.
    #[error("the TLS domain is \"{domain}\"; it must be a DNS name such as prod.example")]
    Domain { domain: String },
    /// A file cannot be read, or has the wrong content.
    #[error("cannot read {what} from {}: {reason}", path.display())]
    File {
        /// The expected content.
        what: &'static str,
        /// A placeholder if no such file exists, and the path may be a key instead.
        path: PathBuf,
        reason: String,
    },
    /// The key does not belong to the certificate.
    #[error(
        "the key in {} does not belong to the certificate in {}: {reason}",
        key.display(), certificate.display()
    )]
    Key {
        key: PathBuf,
        certificate: PathBuf,
        reason: String,
    },
    /// Other nodes would refuse this node's certificate.
    #[error(
        "the certificate in {} does not prove to the authorities in {} that this is {name}: \
         {reason}",
        certificate.display(), authorities.display()
    )]
    Certificate {
        certificate: PathBuf,
        authorities: PathBuf,
        /// The name that the certificate needs.
        name: String,
        reason: String,
    },
    /// The only TLS feature is `tls-no-provider`, and the program has installed no provider.
    #[error(
        "cannot use TLS: rustls has no provider. Call `CryptoProvider::install_default` first, or \
         enable the feature `tls-aws-lc-rs`, or `tls` for ring"
    )]
    NoProvider,
}

impl TlsError {
    pub(crate) fn file(what: &'static str, path: &Path, reason: impl ToString) -> Self {
        Self::File {
            what,
            path: secrets::shown(path).to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// The certificates of a running transport. The transport checks their files once a second. Use
/// this handle to apply a change at once, and to get its error.
///
/// ```no_run
/// # async fn serve(options: quorate_tcp::TcpOptions) -> Result<(), Box<dyn std::error::Error>> {
/// # use quorate_tcp::TcpTransport;
/// # use quorate_transport::bulk::BulkMessage;
/// let transport = TcpTransport::<BulkMessage>::bind(options).await?;
/// let certificates = transport.certificates().ok_or("TLS is off")?;
/// // The driver owns the transport. Later, when the files have changed:
/// certificates.reload()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Certificates(pub(crate) Arc<Current>);

impl Certificates {
    /// Reads the files again. Only new connections use the new certificates.
    ///
    /// Reads from disk, so it may block for a moment.
    ///
    /// # Errors
    ///
    /// A file cannot be used. Then nothing changes.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.0.ends.reload()
    }

    #[doc(hidden)]
    pub fn health(&self) -> Health {
        self.0.ends.health()
    }
}

/// The certificates in use, and the files that they came from.
#[derive(Debug)]
pub(crate) struct Current {
    /// `None` in a process that only makes calls.
    id: Option<NodeId>,
    options: TlsOptions,
    ends: Arc<Loader<Ends>>,
}

#[derive(Clone)]
struct Ends {
    dialing: TlsConnector,
    calling: TlsConnector,
    dialed: TlsAcceptor,
}

impl Current {
    pub(crate) fn read(id: Option<NodeId>, options: TlsOptions) -> Result<Self, TlsError> {
        let files = Files {
            certificate: options.certificate.clone(),
            key: options.key.clone(),
            authorities: Some(options.authorities.clone()),
        };
        let copy = options.clone();
        let build = move |content: &_, certified, _| Ends::new(id, &copy, content, certified);
        let ends = Loader::new(files, Box::new(build))?;
        Ok(Self { id, options, ends })
    }

    /// Renews the certificates of a node until its transport closes.
    pub(crate) async fn follow(self: Arc<Self>, setup: Arc<Setup>) {
        #[cfg(feature = "metrics")]
        let report = crate::metrics::reporter(setup.id());
        #[cfg(not(feature = "metrics"))]
        let report = drop;
        let mut closing = setup.closing.clone();
        tokio::select! {
            () = closed(&mut closing) => {}
            () = Loader::follow(Arc::downgrade(&self.ends), report) => {}
        }
    }

    pub(crate) async fn dial(
        &self,
        stream: TcpStream,
        peer: NodeId,
    ) -> Result<Stream, HandshakeError> {
        self.connect(self.ends.current().dialing, stream, peer)
            .await
    }

    pub(crate) async fn dial_any(&self, stream: TcpStream) -> Result<Stream, HandshakeError> {
        // A node reloads its certificates through its transport. A client has none.
        if self.id.is_none() {
            Arc::clone(&self.ends).refresh().await;
        }
        self.connect(self.ends.current().calling, stream, SOME_NODE)
            .await
    }

    async fn connect(
        &self,
        connector: TlsConnector,
        stream: TcpStream,
        peer: NodeId,
    ) -> Result<Stream, HandshakeError> {
        // `read` has checked the domain.
        let name = self
            .options
            .server_name(peer)
            .map_err(|error| HandshakeError::Tls(error.to_string()))?;
        let connected = connector.connect(name, stream).await;
        let stream = connected.map_err(cut_short)?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Stream, HandshakeError> {
        let accepted = self.ends.current().dialed.accept(stream).await;
        let stream = accepted.map_err(cut_short)?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    pub(crate) fn prove(&self, stream: &Stream, node: NodeId) -> Result<(), HandshakeError> {
        let shown = shown(stream)
            .ok_or(Error::NoCertificatesPresented)
            .and_then(ParsedCertificate::try_from);
        let proved = self
            .options
            .server_name(node)
            .map(|name| shown.and_then(|certificate| verify_server_name(&certificate, &name)));
        match proved {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(HandshakeError::Impostor {
                node,
                reason: explain(&error),
            }),
            Err(error) => Err(HandshakeError::Tls(error.to_string())),
        }
    }

    pub(crate) fn origin(&self, stream: &Stream) -> Result<Origin, HandshakeError> {
        let origin = shown(stream).and_then(|shown| names::origin(&self.options, shown));
        origin.ok_or_else(|| HandshakeError::Tls(nameless(&self.options)))
    }
}

/// The certificate of the peer.
fn shown(stream: &Stream) -> Option<&CertificateDer<'static>> {
    match stream {
        Stream::Tls(stream) => stream.get_ref().1.peer_certificates()?.first(),
        Stream::Plain(_) | Stream::Own(_) => None,
    }
}

fn nameless(options: &TlsOptions) -> String {
    let client = options.client_name();
    let domain = &options.domain;
    format!("a caller's certificate needs the name {client} or node-<id>.{domain}, and has neither")
}

impl Ends {
    fn new(
        id: Option<NodeId>,
        options: &TlsOptions,
        content: &Content,
        certified: CertifiedKey,
    ) -> Result<Self, TlsError> {
        let name = options.server_name(id.unwrap_or(SOME_NODE))?;
        let mut roots = RootCertStore::empty();
        let damaged = |error| TlsError::file(AUTHORITIES, &options.authorities, error);
        for authority in &content.authorities {
            roots.add(authority.clone()).map_err(damaged)?;
        }
        let roots = Arc::new(roots);
        let provider = provider()?;

        let unproved = |reason: String| TlsError::Certificate {
            certificate: options.certificate.clone(),
            authorities: options.authorities.clone(),
            name: id.map_or_else(|| options.client_name(), |id| options.name_of(id)),
            reason,
        };
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| unproved(error.to_string()))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(|error| unproved(error.to_string()))?;
        let refused = |error| unproved(explain(&error));
        // Report a certificate that every peer would refuse here, and not in the log of each peer.
        // Every node both dials and is dialed.
        if let Some((own, intermediates)) = content.chain.split_first() {
            let now = UnixTime::now();
            if id.is_some() {
                servers
                    .verify_server_cert(own, intermediates, &name, &[], now)
                    .map_err(refused)?;
            }
            clients
                .verify_client_cert(own, intermediates, now)
                .map_err(refused)?;
            names::origin(options, own).ok_or_else(|| unproved(nameless(options)))?;
        }

        let certified = Arc::new(SingleCertAndKey::from(certified));
        // A resumed session would not check the certificates again.
        let mut dialing = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(refused)?
            .with_webpki_verifier(servers.clone())
            .with_client_cert_resolver(certified.clone());
        dialing.resumption = Resumption::disabled();
        let mut calling = dialing.clone();
        calling.enable_sni = false;
        calling
            .dangerous()
            .set_certificate_verifier(Arc::new(AnyNode {
                options: options.clone(),
                verifier: servers,
            }));
        let mut dialed = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(refused)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(certified);
        dialed.session_storage = Arc::new(NoServerSessionStorage {});
        dialed.send_tls13_tickets = 0;
        Ok(Self {
            dialing: TlsConnector::from(Arc::new(dialing)),
            calling: TlsConnector::from(Arc::new(calling)),
            dialed: TlsAcceptor::from(Arc::new(dialed)),
        })
    }
}

/// Explains a connection that ends during the TLS handshake, for example because the peer does not
/// use TLS.
fn cut_short(error: io::Error) -> HandshakeError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => HandshakeError::TlsClosed,
        _ => HandshakeError::from_io(error),
    }
}

/// Explains `error` if it comes from TLS.
pub(crate) fn fault(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    Some(explain(error))
}

/// Says what is wrong and what to do.
pub(crate) fn explain(error: &Error) -> String {
    match error {
        Error::InvalidMessage(_) => {
            "the peer does not speak TLS; give certificates to all nodes, or to none".to_owned()
        }
        Error::NoCertificatesPresented => {
            "the peer sent no certificate; only nodes may connect to this port".to_owned()
        }
        Error::AlertReceived(alert) => {
            format!("the peer refuses this node's certificate ({alert:?}); its log says why")
        }
        // A new CA often has the name of the old one.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "no authority that this node trusts has signed the certificate; check this node's \
              file of authorities"
            .to_owned(),
        _ => advice(error).unwrap_or_else(|| error.to_string()),
    }
}
