//! The certificates that the cluster gets for its apps by ACME (RFC 8555). Challenges are replicated too, because the authority
//! may ask any node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::Sealed;
use base::{Millis, Wall};
use compute::app::Tls;
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Context};
use crate::{CommandResult, Metadata};

pub const ACCOUNT_PURPOSE: &str = "acme account";
pub const KEY_PURPOSE: &str = "acme key";
/// The pause after a failure grows fourfold, which stays within Let's Encrypt's five failures an hour.
const FIRST_PAUSE: Millis = Millis(15_000);
const LONGEST_PAUSE: Millis = Millis(6 * 3_600_000);

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Acme {
    /// By the URL of the authority's directory.
    #[n(0)]
    pub accounts: BTreeMap<String, Sealed>,
    #[n(1)]
    pub hosts: BTreeMap<String, HostRecord>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct HostRecord {
    #[n(0)]
    pub certificate: Option<Certificate>,
    /// The key authorization of the running order: the token, a dot, and the account's thumbprint.
    #[n(1)]
    pub challenge: Option<String>,
    #[n(2)]
    pub failure: Option<OrderFailure>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Certificate {
    /// In PEM, like the key.
    #[n(0)]
    pub chain: String,
    #[n(1)]
    pub key: Sealed,
    #[n(2)]
    pub valid_from: Wall,
    #[n(3)]
    pub expires: Wall,
    /// The authority that has issued it.
    #[n(4)]
    pub directory: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OrderFailure {
    #[n(0)]
    pub reason: String,
    /// Failures in a row.
    #[n(1)]
    pub count: u32,
    #[n(2)]
    pub retry_at: Wall,
    /// The authority has asked for a pause, which a new revision does not end.
    #[n(3)]
    pub limited: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AcmeChange {
    #[n(0)]
    Account {
        #[n(0)]
        directory: String,
        #[n(1)]
        credentials: Option<Sealed>,
    },
    #[n(1)]
    Challenge {
        #[n(0)]
        host: String,
        #[n(1)]
        answer: String,
    },
    #[n(2)]
    Issued {
        #[n(0)]
        host: String,
        #[n(1)]
        certificate: Certificate,
    },
    #[n(3)]
    Failed {
        #[n(0)]
        host: String,
        #[n(1)]
        reason: String,
        #[n(2)]
        retry_after_ms: Option<u64>,
    },
}

impl Certificate {
    #[must_use]
    pub fn lifetime(&self) -> Millis {
        Millis(self.expires.0.abs_diff(self.valid_from.0))
    }
}

impl Acme {
    /// When to order the next certificate for a host: after two thirds of the current one's life, or at once if that is from
    /// another authority or sealed with an older key than `newest_key`, which may be lost or stolen. The
    /// authority may have `advised` an earlier time.
    #[must_use]
    pub fn due(&self, host: &str, directory: &str, newest_key: u32, advised: Option<Wall>) -> Wall {
        let Some(record) = self.hosts.get(host) else { return Wall(0) };
        let current = record.certificate.as_ref().filter(|it| it.directory == directory && it.key.key >= newest_key);
        let renewal =
            current.map(|it| it.valid_from.plus(Millis(it.lifetime().0 / 3 * 2)).min(advised.unwrap_or(it.expires)));
        renewal.max(record.failure.as_ref().map(|failure| failure.retry_at)).unwrap_or(Wall(0))
    }

    /// The answer to a request for `/.well-known/acme-challenge/TOKEN`.
    #[must_use]
    pub fn answer(&self, host: &str, token: &str) -> Option<&str> {
        self.hosts.get(host)?.challenge.as_deref().filter(|answer| answer.split('.').next() == Some(token))
    }
}

impl Metadata {
    #[must_use]
    pub fn newest_cluster_key(&self) -> u32 {
        self.cluster_keys.keys().max().copied().unwrap_or(0)
    }

    /// The hosts for which an app wants a certificate.
    #[must_use]
    pub fn acme_hosts(&self) -> BTreeSet<&str> {
        let specs = self.app_specs().filter(|(_, spec)| spec.tls == Some(Tls::Acme));
        specs.flat_map(|(_, spec)| &spec.routes).map(|route| route.host.as_str()).collect()
    }

    /// A user who deploys again may have removed the cause of a failure.
    pub(crate) fn retry_acme(&mut self, host: &str) {
        if self.acme.hosts.get(host).is_some_and(|record| record.failure.as_ref().is_some_and(|it| !it.limited)) {
            Arc::make_mut(&mut self.acme).hosts.entry(host.to_owned()).or_default().failure = None;
        }
    }

    pub(crate) fn change_acme(&mut self, context: Context, change: &AcmeChange) -> Applied {
        let mut acme = Acme::clone(&self.acme);
        match change.clone() {
            AcmeChange::Account { directory, credentials: Some(credentials) } => {
                acme.accounts.insert(directory, credentials);
            }
            AcmeChange::Account { directory, credentials: None } => {
                acme.accounts.remove(&directory);
            }
            AcmeChange::Challenge { host, answer } => acme.hosts.entry(host).or_default().challenge = Some(answer),
            AcmeChange::Issued { host, certificate } => {
                acme.hosts.insert(host, HostRecord { certificate: Some(certificate), ..HostRecord::default() });
            }
            AcmeChange::Failed { host, reason, retry_after_ms } => {
                let record = acme.hosts.entry(host).or_default();
                let earlier = record.failure.as_ref().map_or(0, |failure| failure.count);
                let pause = Millis(FIRST_PAUSE.0 << (2 * earlier.min(8))).min(LONGEST_PAUSE);
                let retry_at = context.now.plus(pause.max(Millis(retry_after_ms.unwrap_or(0))));
                record.failure =
                    Some(OrderFailure { reason, count: earlier + 1, retry_at, limited: retry_after_ms.is_some() });
            }
        }
        // Authorities limit repeated orders, so a certificate outlasts its app.
        let wanted = self.acme_hosts();
        acme.hosts.retain(|host, record| {
            wanted.contains(host.as_str()) || record.certificate.as_ref().is_some_and(|it| context.now < it.expires)
        });
        self.acme = Arc::new(acme);
        Ok(CommandResult::Done)
    }
}
