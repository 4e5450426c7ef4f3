//! The cluster's certificate authority. All keys are ECDSA P-256, which every Kafka client and browser supports.

use base::{Millis, Wall};
use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::ServerName;
use time::OffsetDateTime;

use crate::limits::{AUTHORITY_LIFETIME, CERTIFICATE_BACKDATING};
use crate::{Description, Error, Fingerprint, Identity};

/// An authority with its private key.
pub struct Authority {
    /// X.509, in DER.
    pub certificate: Vec<u8>,
    /// PKCS #8, in DER.
    pub key: Vec<u8>,
}

/// A new certificate and its private key.
pub struct Issued {
    /// X.509, in PEM.
    pub certificate: String,
    /// PKCS #8, in PEM.
    pub key: String,
    pub description: Description,
}

impl Authority {
    /// # Errors
    /// If the system gives no random numbers, or `now` is no date.
    pub fn generate(now: Wall) -> Result<Authority, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        // Clients look issuers up by name, and may trust several clusters.
        let id = HEXLOWER.encode(&Fingerprint::of(key.public_key_raw()).0[..6]);
        let mut params = params(&format!("muster authority {id}"), &[], now, AUTHORITY_LIFETIME)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Authority { certificate: params.self_signed(&key)?.der().to_vec(), key: key.serialize_der() })
    }

    /// A server certificate with a new key, for host names and addresses.
    ///
    /// # Errors
    /// If the authority is damaged, or a name is not valid.
    pub fn issue_to_node(&self, node: &str, names: &[String], now: Wall, lifetime: Millis) -> Result<Identity, Error> {
        let issued = self.issue(params(node, names, now, lifetime)?, ExtendedKeyUsagePurpose::ServerAuth)?;
        Identity::from_pem(&issued.certificate, &issued.key)
    }

    /// A client certificate with a new key. No client accepts it from a server.
    ///
    /// # Errors
    /// If the authority is damaged.
    pub fn issue_to_user(&self, user: &str, now: Wall, lifetime: Millis) -> Result<Issued, Error> {
        self.issue(params(user, &[], now, lifetime)?, ExtendedKeyUsagePurpose::ClientAuth)
    }

    fn issue(&self, mut params: CertificateParams, purpose: ExtendedKeyUsagePurpose) -> Result<Issued, Error> {
        let issuer = Issuer::from_ca_cert_der(&self.certificate[..].into(), KeyPair::try_from(&self.key[..])?)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![purpose];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &issuer)?;
        let description = Description::of(certificate.der())?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem(), description })
    }
}

/// Whether a certificate can be issued for this host name or address.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    ServerName::try_from(name).is_ok()
}

fn params(subject: &str, names: &[String], now: Wall, lifetime: Millis) -> Result<CertificateParams, Error> {
    let date = |ms: i64| OffsetDateTime::from_unix_timestamp(ms / 1_000).map_err(|_| rcgen::Error::Time);
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.not_before = date(now.0.saturating_sub_unsigned(CERTIFICATE_BACKDATING.0))?;
    params.not_after = date(now.plus(lifetime).0)?;
    Ok(params)
}
