//! The name of a certificate.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

use crate::Error;

/// The SHA-256 of a certificate in DER, as `openssl x509 -fingerprint -sha256` computes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    #[must_use]
    pub fn of(der: &[u8]) -> Fingerprint {
        Fingerprint(digest(&SHA256, der).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", HEXLOWER.encode(&self.0))
    }
}

/// Also reads OpenSSL's notation, with capitals and colons.
impl FromStr for Fingerprint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Fingerprint, Error> {
        let digits = text.trim().to_ascii_lowercase().trim_start_matches("sha256:").replace(':', "");
        let bytes = HEXLOWER.decode(digits.as_bytes()).map_err(|_| Error::Fingerprint)?;
        bytes.try_into().map(Fingerprint).map_err(|_| Error::Fingerprint)
    }
}
