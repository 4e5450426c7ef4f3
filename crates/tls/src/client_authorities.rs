//! The operator's own authorities for client certificates.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use crate::Error;
use crate::certificate::read_certificates;

/// Authorities whose client certificates are accepted, with their revocation lists.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientAuthorities {
    roots: Vec<CertificateDer<'static>>,
    revocations: Vec<CertificateRevocationListDer<'static>>,
}

impl ClientAuthorities {
    /// Reads one or more certificates, and any revocation lists among them.
    ///
    /// # Errors
    /// If there is no certificate, or a part cannot be used.
    pub fn from_pem(pem: &str) -> Result<ClientAuthorities, Error> {
        let revocations = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>();
        let read = ClientAuthorities {
            roots: read_certificates(pem)?,
            revocations: revocations.map_err(|_| Error::RevocationList)?,
        };
        read.verifier(&[])?;
        Ok(read)
    }

    /// Accepts the certificates of these authorities and of `others`, and clients without one. `None` without any authority.
    pub(crate) fn verifier(&self, others: &[Vec<u8>]) -> Result<Option<Arc<dyn ClientCertVerifier>>, Error> {
        let mut roots = RootCertStore::empty();
        for der in others.iter().map(Vec::as_slice).chain(self.roots.iter().map(AsRef::as_ref)) {
            roots.add(der.into())?;
        }
        if roots.is_empty() {
            return Ok(None);
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), crate::provider())
            .with_crls(self.revocations.clone())
            // Not every authority has a list.
            .allow_unknown_revocation_status()
            .allow_unauthenticated();
        verifier.build().map(Some).map_err(|_| Error::RevocationList)
    }

    /// These authorities without the cluster's own, whose certificates must stay revocable in the cluster.
    pub(crate) fn without(&self, cluster: &[Vec<u8>]) -> ClientAuthorities {
        let mut rest = self.clone();
        rest.roots.retain(|root| !cluster.iter().any(|own| own == root.as_ref()));
        rest
    }
}
