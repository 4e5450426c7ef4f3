//! Reading certificates and keys.

use std::net::IpAddr;
use std::sync::Arc;

use base::Wall;
use data_encoding::BASE64;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;

use crate::{Error, Fingerprint};

/// What a certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub fingerprint: Fingerprint,
    /// The subject's common name; empty if it has none.
    pub subject: String,
    /// The host names and addresses for which it is valid.
    pub names: Vec<String>,
    pub valid_from: Wall,
    pub expires: Wall,
}

impl Description {
    /// # Errors
    /// If `der` is no X.509 certificate.
    pub fn of(der: &[u8]) -> Result<Description, Error> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(|_| Error::Damaged)?;
        let subject = parsed.subject().iter_common_name().find_map(|name| name.as_str().ok());
        let names = parsed.subject_alternative_name().map_err(|_| Error::Damaged)?;
        Ok(Description {
            fingerprint: Fingerprint::of(der),
            subject: printable(subject.unwrap_or_default()),
            names: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
            valid_from: Wall(parsed.validity().not_before.timestamp() * 1_000),
            expires: Wall(parsed.validity().not_after.timestamp() * 1_000),
        })
    }
}

fn host(name: &GeneralName) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(printable(name)),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    }
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// A server's certificate with its issuers and its key.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) certified: Arc<CertifiedKey>,
    pub description: Description,
}

impl PartialEq for Identity {
    fn eq(&self, other: &Identity) -> bool {
        self.certified.cert == other.certified.cert
    }
}

impl Identity {
    /// `chain` begins with the server's certificate. Both arguments may be the same text.
    ///
    /// # Errors
    /// If either cannot be read, or they do not belong together.
    pub fn from_pem(chain: &str, key: &str) -> Result<Identity, Error> {
        let chain = read_certificates(chain)?;
        if key.contains("ENCRYPTED PRIVATE KEY") || key.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(Error::EncryptedKey);
        }
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| Error::NoKey)?;
        let key = crate::provider().key_provider.load_private_key(key).map_err(|_| Error::UnsupportedKey)?;
        let description = Description::of(&chain[0])?;
        // The library's own comparison refuses certificates of version 1, which Kafka's clients often have.
        let (_, parsed) = x509_parser::parse_x509_certificate(&chain[0]).map_err(|_| Error::Damaged)?;
        if key.public_key().is_none_or(|public| public.as_ref() != parsed.public_key().raw) {
            return Err(Error::KeyMismatch);
        }
        Ok(Identity { certified: Arc::new(CertifiedKey::new(chain, key)), description })
    }

    #[must_use]
    pub fn certified_key(&self) -> Arc<CertifiedKey> {
        self.certified.clone()
    }

    /// Whether a client that connects to this name or address accepts the certificate for it.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let (Ok(parsed), Ok(name)) = (ParsedCertificate::try_from(&self.certified.cert[0]), host.try_into()) else {
            return false;
        };
        rustls::client::verify_server_name(&parsed, &name).is_ok()
    }
}

/// At least one.
pub(crate) fn read_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(Error::NoCertificate),
        Ok(certificates) => Ok(certificates),
        Err(_) => Err(Error::Damaged),
    }
}

/// A certificate as text, with a final newline.
#[must_use]
pub fn certificate_pem(der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}
