//! The operator's own certificate. Its files are compared by content, which also notices renames and swapped symlinks.

use std::io;
use std::path::{Path, PathBuf};

use base::Wall;
use tls::limits::PEM_BYTES_MAX;
use tls::{ClientAuthorities, Identity};

use crate::config::Config;

/// Why a file with certificates or a key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsFileError {
    /// With the names of both settings, as flags or as keys.
    #[error("{key} requires {certificate}")]
    KeyWithoutCertificate { key: String, certificate: String },
    #[error("cannot read {path}: {error}")]
    Read { path: PathBuf, error: io::Error },
    #[error("{path} must be a PEM file of at most {}", rpc::human::bytes(PEM_BYTES_MAX))]
    NotPem { path: PathBuf },
    #[error("cannot use the certificate {certificate} with the key {key}: {error}")]
    Identity { certificate: PathBuf, key: PathBuf, error: tls::Error },
    #[error("the new certificate in {path} has expired or is not valid yet")]
    NotValidNow { path: PathBuf },
    #[error("cannot use the client authorities in {path}: {error}")]
    ClientAuthorities { path: PathBuf, error: tls::Error },
}

pub(super) struct OwnFiles {
    /// Of the certificate and of the key.
    paths: [PathBuf; 2],
    /// What `identity` was read from.
    texts: [String; 2],
    pub identity: Identity,
}

impl OwnFiles {
    pub fn load(config: &Config) -> Result<Option<OwnFiles>, TlsFileError> {
        let paths = match (&config.tls_certificate, &config.tls_key) {
            (Some(certificate), key) => [certificate, key.as_ref().unwrap_or(certificate)].map(PathBuf::clone),
            (None, None) => return Ok(None),
            (None, Some(_)) => {
                return Err(TlsFileError::KeyWithoutCertificate {
                    key: config.named("tls_key"),
                    certificate: config.named("tls_certificate"),
                });
            }
        };
        let texts = [read_pem(&paths[0])?, read_pem(&paths[1])?];
        Ok(Some(OwnFiles { identity: parse(&paths, &texts)?, paths, texts }))
    }

    /// Takes what the files contain now, if it can be used. Returns what the operator has to fix.
    pub fn reload(&mut self, config: &Config, now: Wall) -> Vec<String> {
        let failed = self.replace(now).err().map(|reason| format!("{reason}; the previous certificate stays in use"));
        let uncovered = super::names::advertised(config).into_iter().filter(|host| !self.identity.covers(host));
        let file = self.paths[0].display();
        let uncovered = uncovered.map(|host| {
            format!("the certificate in {file} is not valid for {host}, to which clients are sent: advertise a name that it has")
        });
        failed.into_iter().chain(uncovered).collect()
    }

    fn replace(&mut self, now: Wall) -> Result<(), TlsFileError> {
        let texts = [read_pem(&self.paths[0])?, read_pem(&self.paths[1])?];
        if texts == self.texts {
            return Ok(());
        }
        let identity = parse(&self.paths, &texts)?;
        if !(identity.description.valid_from..identity.description.expires).contains(&now) {
            return Err(TlsFileError::NotValidNow { path: self.paths[0].clone() });
        }
        let file = self.paths[0].display();
        tracing::info!(%file, fingerprint = %identity.description.fingerprint, "certificate reloaded");
        (self.texts, self.identity) = (texts, identity);
        Ok(())
    }
}

fn parse([certificate, key]: &[PathBuf; 2], texts: &[String; 2]) -> Result<Identity, TlsFileError> {
    Identity::from_pem(&texts[0], &texts[1]).map_err(|error| TlsFileError::Identity {
        certificate: certificate.clone(),
        key: key.clone(),
        error,
    })
}

/// The authorities that `tls_client_ca` has now; none if it is not set.
pub(super) fn client_authorities(config: &Config) -> Result<ClientAuthorities, TlsFileError> {
    let Some(path) = &config.tls_client_ca else { return Ok(ClientAuthorities::default()) };
    ClientAuthorities::from_pem(&read_pem(path)?)
        .map_err(|error| TlsFileError::ClientAuthorities { path: path.clone(), error })
}

/// The text of a file with certificates or a key.
///
/// # Errors
/// The file cannot be read, is no regular file, or is too large.
pub fn read_pem(path: &Path) -> Result<String, TlsFileError> {
    let failed = |error| TlsFileError::Read { path: path.to_owned(), error };
    let file = path.metadata().map_err(failed)?;
    if !file.is_file() || file.len() > PEM_BYTES_MAX as u64 {
        return Err(TlsFileError::NotPem { path: path.to_owned() });
    }
    Ok(rpc::plain_pem(&rpc::decode_text(&std::fs::read(path).map_err(failed)?)))
}
