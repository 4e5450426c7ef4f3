//! What a connection has proved, and whether that still admits it.

use std::net::IpAddr;

use auth::acl::Subject;
use auth::{AnonymousConnection, AuditEntry, Identity};
use base::{Millis, Mono, StartId};
use engine::{Request, Target};
use kafka_protocol::messages::ApiKey;
use metadata::{KafkaRights, Metadata};
use parking_lot::Mutex;
use runtime::Clock;

use super::{INTERFACE, PendingLogin, Reporter, Security, is_enforced, needs};
use crate::Broker;

/// Without a leader, logins are decided by the local state after this time.
const CATCH_UP_WITHIN: Millis = Millis(500);

/// Why a connection is closed instead of served.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum NotAdmitted {
    #[error("a login is required: `muster user client-config NAME` prints the settings")]
    Anonymous,
    #[error("TLS is required: set security.protocol=SASL_SSL")]
    Unencrypted,
    #[error("the user was deleted, or the certificate or token has expired or was revoked")]
    Revoked,
    #[error("the VM was replaced, or has lost its access to the cluster")]
    Replaced,
    #[error("the rights of an admin cannot be confirmed without a leader")]
    Unconfirmed,
    #[error("none of the user's groups is mapped to a role")]
    NoRole,
    #[error("the session has expired, and the client did not authenticate again")]
    Expired,
    #[error("the client sent a request in the middle of its login")]
    Unfinished,
    #[error("needs the role admin, for everything")]
    AdminsOnly,
}

pub(crate) struct Login {
    pub(super) host: IpAddr,
    pub(super) encrypted: bool,
    /// The VM that the connection comes from. A guest cannot log in as anybody else.
    pub(crate) guest: Option<StartId>,
    state: Mutex<State>,
}

struct State {
    identity: Identity,
    /// For the audit trail, which needs it after the identity has ceased to count.
    user: Option<String>,
    pending: Option<PendingLogin>,
    listed: Option<AnonymousConnection>,
}

impl Login {
    /// A revoked certificate does not fall back to being anonymous, but its client may still use SASL.
    pub(crate) fn new(metadata: &Metadata, host: IpAddr, stream: &tls::Stream, pending: PendingLogin) -> Login {
        let certificate = stream.client_certificate();
        let user = certificate.as_ref().map(|it| it.name.clone());
        let identity = certificate.map_or(Identity::Anonymous, |it| {
            // This identity has no rights unless the cluster has issued the certificate to that user.
            let issued = Identity::Certificate { user: it.name, fingerprint: it.fingerprint.0 };
            metadata.certificate_identity(&it.proof, Clock.now().wall).unwrap_or(issued)
        });
        let valid = user.is_some() && metadata.principal(&identity, Clock.now().wall).is_some();
        let state = State { identity, user, pending: (!valid).then_some(pending), listed: None };
        Login { host, encrypted: stream.is_encrypted(), guest: None, state: Mutex::new(state) }
    }

    pub(crate) fn of_guest(metadata: &Metadata, host: IpAddr, start: StartId) -> Login {
        let user = metadata.vms.get(&start.vm).map(|vm| vm.principal_name());
        let state = State { identity: Identity::Guest(start), user, pending: None, listed: None };
        Login { host, encrypted: false, guest: Some(start), state: Mutex::new(state) }
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.state.lock().pending.is_some()
    }

    pub(crate) fn user(&self) -> Option<String> {
        self.state.lock().user.clone()
    }

    pub(super) fn complete(&self, identity: Identity, user: String) {
        *self.state.lock() = State { identity, user: Some(user), pending: None, listed: None };
    }

    /// The rights for one request. A refusal is reported.
    pub(crate) fn admit(
        &self,
        metadata: &Metadata,
        api: ApiKey,
        reporter: &Reporter,
    ) -> Result<KafkaRights, NotAdmitted> {
        let subject = match &self.state.lock().identity {
            Identity::Anonymous if is_enforced(metadata) => Err(NotAdmitted::Anonymous),
            Identity::Anonymous => Ok(None),
            identity @ Identity::Guest(_) => match metadata.principal(identity, Clock.now().wall) {
                Some(guest) => Ok(Some(Subject { user: guest.name, grants: guest.grants, host: self.host })),
                None => Err(NotAdmitted::Replaced),
            },
            identity => self.subject(metadata, identity).map(Some),
        };
        match subject.map(|subject| metadata.kafka_rights(subject)) {
            Ok(rights) if needs(api).is_some() || rights.is_super_user() => Ok(rights),
            refused => Err(self.refuse(api, refused.err().unwrap_or(NotAdmitted::AdminsOnly), reporter)),
        }
    }

    pub(super) fn refuse(&self, api: ApiKey, reason: NotAdmitted, reporter: &Reporter) -> NotAdmitted {
        reporter.refused(self.entry(api).refused(reason.to_string()));
        reason
    }

    pub(super) fn entry(&self, api: ApiKey) -> AuditEntry {
        AuditEntry::new(INTERFACE, format!("{api:?}"), self.state.lock().user.as_deref(), Some(self.host))
    }

    pub(super) fn subject(&self, metadata: &Metadata, identity: &Identity) -> Result<Subject, NotAdmitted> {
        self.check_encrypted(metadata)?;
        let principal = metadata.principal(identity, Clock.now().wall).ok_or(NotAdmitted::Revoked)?;
        // An ACL for `*` is not meant for everybody who has an account with the identity provider.
        let is_stranger = principal.grants.is_empty()
            && !metadata.access.users.contains_key(&principal.name)
            && metadata.acls.of_user(&principal.name).next().is_none();
        if is_stranger {
            return Err(NotAdmitted::NoRole);
        }
        Ok(Subject { user: principal.name, grants: principal.grants, host: self.host })
    }

    pub(super) fn check_encrypted(&self, metadata: &Metadata) -> Result<(), NotAdmitted> {
        let allowed = self.encrypted || self.host.is_loopback() || !is_enforced(metadata);
        if allowed { Ok(()) } else { Err(NotAdmitted::Unencrypted) }
    }

    /// Names the client among those without a login, until it logs in or leaves.
    pub(crate) fn list_as_anonymous(&self, security: &dyn Security, client_id: &str) {
        let enter = || security.anonymous().enter(INTERFACE, self.host, client_id, Clock.now().mono);
        self.state.lock().listed.get_or_insert_with(enter);
    }
}

/// Lets a login see a user who was created through another node a moment ago. Logins that wait at the same time share one
/// question to the leader, so that strangers cannot fill the core's queue.
#[derive(Default)]
pub(crate) struct CatchUp {
    last_asked: tokio::sync::Mutex<Mono>,
}

impl CatchUp {
    pub(crate) async fn wait(&self, broker: &dyn Broker) {
        let arrived = Clock.now().mono;
        let mut last_asked = self.last_asked.lock().await;
        if *last_asked <= arrived {
            let asked = Clock.now().mono;
            let _ = broker.request(Target::Here, CATCH_UP_WITHIN, Request::Barrier).await;
            *last_asked = asked;
        }
    }
}
