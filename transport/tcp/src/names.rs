//! Tells nodes from clients by their certificates, where the id of the node is not known.

use std::sync::Arc;

use quorate_clocks::NodeId;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use webpki::EndEntityCert;

use crate::{Origin, TlsOptions};

/// Stands for a node whose id is not known.
pub(crate) const SOME_NODE: NodeId = NodeId(1);

/// Whose certificate this is, or `None` if it has no name of the domain. Does not check the
/// signature.
pub(crate) fn origin(options: &TlsOptions, certificate: &CertificateDer<'_>) -> Option<Origin> {
    if node_name(options, certificate).is_some() {
        return Some(Origin::Node);
    }
    let name = ServerName::try_from(options.client_name()).ok()?;
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let is_client = certificate.verify_is_valid_for_subject_name(&name).is_ok();
    is_client.then_some(Origin::Client)
}

/// The name of a node for which the certificate is valid.
fn node_name(
    options: &TlsOptions,
    certificate: &CertificateDer<'_>,
) -> Option<ServerName<'static>> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    // The listed names only suggest ids. Any id fits a wildcard.
    let ids = certificate.valid_dns_names().filter_map(|name| {
        let (_, id) = name.split('.').next()?.split_once('-')?;
        id.parse().ok()
    });
    ids.map(NodeId)
        .chain([SOME_NODE])
        .filter_map(|id| options.server_name(id).ok())
        .find(|name| certificate.verify_is_valid_for_subject_name(name).is_ok())
}

/// Accepts the certificate of any node of the domain.
#[derive(Debug)]
pub(crate) struct AnyNode {
    pub(crate) options: TlsOptions,
    pub(crate) verifier: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for AnyNode {
    /// `dialed` is the name of some node, so a certificate that names no node fails.
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        dialed: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let name = node_name(&self.options, certificate);
        let name = name.as_ref().unwrap_or(dialed);
        self.verifier
            .verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
