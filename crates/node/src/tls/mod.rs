//! Keeps the certificates of this node's listeners current.
//!
//! Every member can open the authority's key, so a node issues its own certificate, also without a quorum. That certificate's
//! key exists only in memory. docs/contribute/design/security.md has the reasons.

mod files;
mod names;

use std::sync::Arc;
use std::time::Duration;

use base::{ErrorCode, Millis, Wall};
use metadata::AuthorityRecord;
use parking_lot::Mutex;
use ports::{CertificateReport, GetCertificate, ServedCertificate};
use runtime::{Clock, TaskFailure, TaskResult};
use tls::{Certificates, Identity};
use workers::{Failure, Services};

use self::files::OwnFiles;
use crate::config::Config;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::vault::Vault;

pub use files::{TlsFileError, read_pem};

/// How often files, addresses and the clock are checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The certificates of a node.
pub(crate) struct Renewer {
    handle: NodeHandle,
    config: Config,
    own: Option<OwnFiles>,
    issued: Option<Issued>,
    installed: Certificates,
    problems: Vec<String>,
}

/// A certificate of the cluster's authority, and what it was made from.
struct Issued {
    identity: Identity,
    authority: AuthorityRecord,
    names: Vec<String>,
    at: Wall,
}

impl Renewer {
    /// Fails if the configured files cannot be used.
    pub fn new(config: &Config, handle: NodeHandle) -> Result<Renewer, NodeError> {
        let own = OwnFiles::load(config)?;
        files::client_authorities(config)?;
        Ok(Renewer {
            handle,
            config: config.clone(),
            own,
            issued: None,
            installed: Certificates::default(),
            problems: Vec::new(),
        })
    }

    /// Runs as long as the node does.
    pub async fn run(self, vault: Vault, services: Services) -> TaskResult {
        let (mut states, has_files) = (self.handle.metadata.clone(), self.own.is_some());
        let renewer = Arc::new(Mutex::new(self));
        let refresh = move || {
            let (renewer, vault) = (renewer.clone(), vault.clone());
            tokio::task::spawn_blocking(move || renewer.lock().refresh(&vault))
        };
        let on_request = refresh.clone();
        services.answer(move |GetCertificate| {
            let report = on_request();
            async { Ok(report.await.unwrap_or_default()) }
        });
        loop {
            let seen = states.borrow().authorities.clone();
            refresh().await?;
            tokio::select! {
                changed = states.wait_for(|state| state.authorities != seen) => drop(changed.map_err(|_| TaskFailure::new("the core has ended"))?),
                () = tokio::time::sleep(CHECK_EVERY), if has_files || !seen.is_empty() => {}
            }
        }
    }

    fn refresh(&mut self, vault: &Vault) -> CertificateReport {
        let (metadata, now) = (self.handle.metadata(), Clock.now().wall);
        let mut problems = self.own.as_mut().map(|own| own.reload(&self.config, now)).unwrap_or_default();
        if let Some(Err(error)) = metadata.authorities.first().map(|authority| self.renew(vault, authority, now)) {
            problems.push(format!("cannot issue the node's certificate: {error}"));
        }
        let client_authorities = files::client_authorities(&self.config).unwrap_or_else(|reason| {
            problems.push(format!("{reason}; the previous authorities stay in use"));
            self.installed.client_authorities.clone()
        });
        let certificates = Certificates {
            client_authorities,
            issued: self.issued.as_ref().map(|issued| issued.identity.clone()),
            own: self.own.as_ref().map(|own| own.identity.clone()),
            authorities: metadata.authorities.iter().map(|authority| authority.certificate.clone()).collect(),
        };
        if certificates != self.installed {
            match self.handle.shared.acceptor.install(certificates.clone()) {
                Ok(()) => self.installed = certificates,
                Err(error) => problems.push(error.to_string()),
            }
        }
        for problem in problems.iter().filter(|problem| !self.problems.contains(problem)) {
            tracing::warn!("{problem}");
        }
        self.problems.clone_from(&problems);
        CertificateReport { certificate: self.served(), problems }
    }

    /// Renews after half of the lifetime, and when the authority, the host's addresses or the clock have changed.
    fn renew(&mut self, vault: &Vault, authority: &AuthorityRecord, now: Wall) -> Result<(), Failure> {
        let (names, lifetime) = (names::all(&self.config), self.config.tls_certificate_lifetime);
        let fresh = |at: Wall| (at..at.plus(Millis(lifetime.0 / 2))).contains(&now);
        if self.issued.as_ref().is_some_and(|it| it.authority == *authority && it.names == names && fresh(it.at)) {
            return Ok(());
        }
        let issuer = operations::open_authority(vault, authority)?;
        let identity = issuer
            .issue_to_node(&self.config.name, &names, now, lifetime)
            .map_err(|error| Failure::new(ErrorCode::Internal, error.to_string()))?;
        tracing::info!(names = names.join(","), fingerprint = %identity.description.fingerprint, "certificate issued");
        self.issued = Some(Issued { identity, authority: authority.clone(), names, at: now });
        Ok(())
    }

    fn served(&self) -> Option<ServedCertificate> {
        let description = &self.installed.own.as_ref().or(self.installed.issued.as_ref())?.description;
        Some(ServedCertificate {
            file: self.config.tls_certificate.as_ref().map(|path| path.display().to_string()),
            fingerprint: description.fingerprint.to_string(),
            names: description.names.clone(),
            valid_from: description.valid_from,
            expires: description.expires,
        })
    }
}
