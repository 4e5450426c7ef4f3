//! The state that all listeners of a node share.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use auth::limits::PASSWORD_CHECKS_MAX;
use auth::sso::Provider;
use auth::{AnonymousClients, Throttle};
use parking_lot::Mutex;
use runtime::Clock;
use sso::{Issuer, SsoError};
use tokio::sync::Semaphore;
use workers::AuditBacklog;

/// Queues in which password checks wait, by their clients' addresses.
const LANES: usize = 256;

pub(crate) struct Shared {
    /// The certificates of all listeners.
    pub acceptor: tls::Acceptor,
    pub audit: Arc<AuditBacklog>,
    /// This node needs the audit trail, whether or not its topic exists yet.
    pub audit_wanted: AtomicBool,
    pub logins: Logins,
    /// The issuer for single sign-on that was used last, with its keys.
    issuer: Mutex<Option<Arc<Issuer>>>,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared {
            acceptor: tls::Acceptor::with_clock(|| Clock.now().wall),
            audit: Arc::default(),
            audit_wanted: AtomicBool::new(false),
            logins: Logins::default(),
            issuer: Mutex::default(),
        }
    }
}

impl Shared {
    /// The issuer of `provider`. It replaces that of any other provider.
    pub fn issuer(&self, provider: &Provider) -> Result<Arc<Issuer>, SsoError> {
        let mut current = self.issuer.lock();
        if let Some(issuer) = current.as_ref().filter(|issuer| issuer.provider() == provider) {
            return Ok(issuer.clone());
        }
        Ok(current.insert(Arc::new(Issuer::new(provider.clone())?)).clone())
    }
}

/// The limits on logins.
pub(crate) struct Logins {
    pub throttle: Arc<Throttle>,
    pub anonymous: AnonymousClients,
    pub password_threads: Arc<Semaphore>,
    lanes: Vec<Arc<tokio::sync::Mutex<()>>>,
    lane_hasher: RandomState,
}

impl Default for Logins {
    fn default() -> Logins {
        Logins {
            throttle: Arc::default(),
            anonymous: AnonymousClients::default(),
            password_threads: Arc::new(Semaphore::new(PASSWORD_CHECKS_MAX)),
            lanes: std::iter::repeat_with(Arc::default).take(LANES).collect(),
            lane_hasher: RandomState::new(),
        }
    }
}

impl Logins {
    pub fn lane_of(&self, peer: IpAddr) -> Arc<tokio::sync::Mutex<()>> {
        self.lanes[self.lane_hasher.hash_one(auth::network_of(peer)) as usize % LANES].clone()
    }
}
