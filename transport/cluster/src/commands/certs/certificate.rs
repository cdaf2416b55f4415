//! Reads certificates and keys.

use std::net::IpAddr;

use rcgen::KeyPair;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::folder::Folder;

/// All certificates of a file, or `None` if there is no such file. The list is never empty.
pub(super) fn read_certificates(
    folder: Folder<'_>,
    name: &str,
) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
    let Some(text) = folder.read(name)? else {
        return Ok(None);
    };
    // The errors of the parser quote the file, which may be a key.
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() && all.iter().all(|it| parse(it).is_ok()) => Ok(Some(all)),
        _ => Err(format!(
            "{} is not a certificate in PEM. Put the right file back",
            folder.path(name)
        )),
    }
}

/// `None` if there is no such file.
pub(super) fn read_key(folder: Folder<'_>, name: &str) -> Result<Option<KeyPair>, String> {
    let key = folder.read(name)?.map(|text| KeyPair::from_pem(&text));
    key.transpose().map_err(|_| {
        format!(
            "{} is not an unencrypted key in PKCS #8. Put the right file back, or convert it with \
             `openssl pkey -in OLD -out NEW`",
            folder.path(name)
        )
    })
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    match x509_parser::parse_x509_certificate(der) {
        Ok((_, certificate)) => Ok(certificate),
        Err(error) => Err(format!("cannot read a certificate: {error}")),
    }
}

/// `None` if it has no names, or one that is neither a DNS name nor an IP address.
pub(super) fn names_of(certificate: &X509Certificate<'_>) -> Option<Vec<String>> {
    let names = certificate.subject_alternative_name().ok()??.value;
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    };
    names.general_names.iter().map(text).collect()
}
