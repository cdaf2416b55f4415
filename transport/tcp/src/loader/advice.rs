//! Turns the errors of rustls about a certificate into a cause and a cure.

use rustls::{CertificateError, Error};

/// The keys that every provider supports.
pub(super) const KEYS: &str = "ECDSA with P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// Returns `cause; cure` for a mistake in a certificate itself.
pub fn advice(error: &Error) -> Option<String> {
    let Error::InvalidCertificate(error) = error else {
        return None;
    };
    // These errors have different variants in different versions of rustls, or none at all.
    let is = |name| format!("{error:?}").contains(name);
    Some(match error {
        CertificateError::ExpiredContext { time, not_after } => {
            let span = span(time.as_secs().saturating_sub(not_after.as_secs()));
            format!("the certificate expired {span} ago; renew it")
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            let span = span(not_before.as_secs().saturating_sub(time.as_secs()));
            format!(
                "the certificate becomes valid in {span}; wait, or check the clocks of this \
                 machine and the issuer"
            )
        }
        CertificateError::NotValidForNameContext { .. } => {
            format!("{error}; check the address, or issue a certificate with that subjectAltName")
        }
        _ if is("InvalidPurpose") => {
            format!("{error}; issue it with extendedKeyUsage=serverAuth,clientAuth")
        }
        _ if is("CaUsedAsEndEntity") => "the certificate is that of a CA; issue one with \
                                         `-addext basicConstraints=critical,CA:FALSE`"
            .to_owned(),
        _ if is("UnsupportedCertVersion") => "the certificate is X.509 version 1; issue it with a \
                                              subjectAltName, which `openssl x509 -req` keeps \
                                              only with `-copy_extensions copy`"
            .to_owned(),
        _ if is("UnsupportedSignatureAlgorithm") => format!(
            "the signature of the certificate is not supported; sign with SHA-256 or SHA-384, by a \
             CA whose key is {KEYS}"
        ),
        _ => return None,
    })
}

pub(super) fn span(secs: u64) -> String {
    match secs {
        0..=60 => "a minute".to_owned(),
        61..7_200 => format!("{} minutes", secs.div_ceil(60)),
        7_200..172_800 => format!("{} hours", secs / 3_600),
        _ => format!("{} days", secs / 86_400),
    }
}
