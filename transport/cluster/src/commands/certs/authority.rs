//! The certificate authority (CA) of a folder.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData,
};
use time::{Duration, OffsetDateTime};
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::certificate::{parse, read_certificates, read_key};
use super::folder::{File, Folder};
use super::names::Holder;
use super::{crypto_failure, random, random_hex};

pub(super) const CERTIFICATE: &str = "ca.pem";
pub(super) const KEY: &str = "ca.key";

const LIFETIME: Duration = Duration::days(3650);
/// A certificate is valid from this long ago, because the clocks of the nodes may be behind.
const BACKDATED: Duration = Duration::DAY;

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    pub(super) expiry: OffsetDateTime,
}

impl Authority {
    /// Also returns its files.
    pub(super) fn create(now: OffsetDateTime) -> Result<(Self, [File; 2]), String> {
        // While a CA is replaced, one file lists two of them. Some clients go by the name alone.
        let name = format!("Quorate CA {}", random_hex::<4>()?);
        let expiry = now + LIFETIME;
        let mut params = params(&name, Vec::new(), now, expiry)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(crypto_failure)?;
        let certificate = params.self_signed(&key).map_err(crypto_failure)?;
        let about = format!("the CA, until {}", expiry.date());
        let files = [
            File::new(KEY, key.serialize_pem(), "the key of the CA"),
            File::new(CERTIFICATE, certificate.pem(), about),
        ];
        let authority = Self {
            issuer: Issuer::new(params, key),
            certificate: certificate.into(),
            expiry,
        };
        Ok((authority, files))
    }

    /// `None` if the folder has neither of its files.
    pub(super) fn read(folder: Folder<'_>, now: OffsetDateTime) -> Result<Option<Self>, String> {
        let [certificate_path, key_path] = [CERTIFICATE, KEY].map(|name| folder.path(name));
        let half = |present: &str, absent: &str| {
            format!(
                "{present} exists, but {absent} does not. Put that file back, or use the folder \
                 that has both. For a new CA, name a new folder"
            )
        };
        let certificates = read_certificates(folder, CERTIFICATE)?;
        let (certificates, key) = match (certificates, read_key(folder, KEY)?) {
            (Some(certificates), Some(key)) => (certificates, key),
            (Some(_), None) => return Err(half(&certificate_path, &key_path)),
            (None, Some(_)) => return Err(half(&key_path, &certificate_path)),
            (None, None) => return Ok(None),
        };
        // The file may list other CAs too.
        let fitting = certificates.iter().filter_map(|der| {
            let it = parse(der).ok()?;
            let fits = it.is_ca() && *it.public_key().subject_public_key.data == *key.der_bytes();
            fits.then(|| (der, it.validity().not_after.to_datetime()))
        });
        let Some((certificate, expiry)) = fitting.max_by_key(|(_, expiry)| *expiry) else {
            return Err(format!(
                "{key_path} is not the key of a CA in {certificate_path}. Put the files that \
                 belong together back. For a new CA, name a new folder"
            ));
        };
        if expiry <= now {
            return Err(format!(
                "the CA in {certificate_path} expired on {}. If this machine's clock is right, \
                 create a new CA in a new folder, and replace the old one on all nodes and clients",
                expiry.date()
            ));
        }
        let issuer = Issuer::from_ca_cert_der(certificate, key)
            .map_err(|error| format!("cannot sign with the CA in {certificate_path}: {error}"))?;
        Ok(Some(Self {
            issuer,
            certificate: certificate.clone(),
            expiry,
        }))
    }

    pub(super) fn has_issued(&self, certificate: &X509Certificate<'_>) -> bool {
        parse(&self.certificate).is_ok_and(|own| {
            own.subject().as_raw() == certificate.issuer().as_raw()
                && certificate.verify_signature(Some(own.public_key())).is_ok()
        })
    }

    /// Returns the certificate as PEM.
    pub(super) fn issue(
        &self,
        holder: Holder,
        names: &[String],
        key: &impl PublicKeyData,
        now: OffsetDateTime,
        expiry: OffsetDateTime,
    ) -> Result<String, String> {
        let mut params = params(&holder.stem(), names.to_vec(), now, expiry)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match holder {
            Holder::Node(_) | Holder::AllNodes => vec![ServerAuth, ClientAuth],
            Holder::Client => vec![ClientAuth],
        };
        params.use_authority_key_identifier_extension = true;
        let issued = params.signed_by(key, &self.issuer);
        let issued = issued.map_err(crypto_failure)?;
        // rcgen cannot repeat the name of a CA that has two parts of one kind.
        if !self.has_issued(&parse(issued.der())?) {
            return Err(format!(
                "cannot sign in the name of the CA in {CERTIFICATE}. Use the tool that has made it"
            ));
        }
        Ok(issued.pem())
    }
}

fn params(
    subject: &str,
    names: Vec<String>,
    now: OffsetDateTime,
    expiry: OffsetDateTime,
) -> Result<CertificateParams, String> {
    let mut params = CertificateParams::new(names).map_err(crypto_failure)?;
    params.distinguished_name.push(DnType::CommonName, subject);
    // The default depends only on the key, which a renewal keeps.
    params.serial_number = Some(random::<16>()?.to_vec().into());
    params.not_before = now - BACKDATED;
    params.not_after = expiry;
    Ok(params)
}
