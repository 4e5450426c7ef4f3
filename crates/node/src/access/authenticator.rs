//! Authenticates the callers of the API and of the schema registry.

use std::net::Ipv4Addr;
use std::task::Poll;
use std::time::Duration;

use auth::{AccessMode, AnonymousConnection, Identity, Principal, TokenHash};
use base::ErrorCode;
use futures::future::BoxFuture;
use rpc::{Authenticator, Credentials, LoopbackOnly, OpError, Proof};
use runtime::Clock;

use crate::handle::NodeHandle;

/// How often the rights of an idle stream are checked. A busy one is checked before each item.
const RECHECK: Duration = Duration::from_secs(2);

/// How long a call waits for a joining node to learn whether it needs a login.
const JOINING_WAIT: Duration = Duration::from_secs(5);

impl Authenticator for NodeHandle {
    fn owner_of_vm<'a>(&self, vm: &'a str) -> &'a str {
        self.metadata().vm_owners().of(vm)
    }

    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>> {
        Box::pin(async move {
            self.await_joining(credentials).await?;
            let identity = match credentials.proof(self.metadata().access.mode)? {
                Proof::Local => Identity::Local,
                Proof::Guest(start) => return self.principal(&Identity::Guest(start)).ok_or_else(replaced),
                Proof::Anonymous => {
                    self.list_anonymous(credentials);
                    Identity::Anonymous
                }
                Proof::Password { user, password } => {
                    let peer = credentials.peer.unwrap_or(Ipv4Addr::LOCALHOST.into());
                    self.check_password(peer, &user, &password).await?
                }
                Proof::Token(token) => self.check_token(token).await?,
                Proof::Certificate(certificate) => self.check_certificate(certificate).await?,
            };
            self.principal(&identity).ok_or_else(|| refused("this call no longer has a valid login"))
        })
    }

    fn admit_public(&self, credentials: &Credentials) -> Result<(), OpError> {
        if credentials.guest.is_some() {
            return Err(OpError::new(ErrorCode::Unauthenticated, "a VM cannot log in")
                .hint("it always acts with the roles of its `--role`"));
        }
        match self.metadata().access.mode {
            AccessMode::Off => LoopbackOnly.admit_public(credentials),
            AccessMode::Trial | AccessMode::Enforced => credentials.check_encrypted(),
        }
    }

    fn revoked(&self, principal: &Principal, credentials: &Credentials) -> BoxFuture<'static, OpError> {
        if principal.identity == Identity::Local {
            return Box::pin(std::future::pending());
        }
        let listed = (principal.identity == Identity::Anonymous).then(|| self.list_anonymous(credentials));
        let (handle, before, mut timer) = (self.clone(), principal.clone(), tokio::time::interval(RECHECK));
        timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        Box::pin(std::future::poll_fn(move |context| {
            let _while_the_call_lasts = &listed;
            while timer.poll_tick(context).is_ready() {}
            let now = handle.principal(&before.identity);
            rpc::require_still(&before, now.as_ref()).err().map_or(Poll::Pending, Poll::Ready)
        }))
    }
}

impl NodeHandle {
    async fn await_joining(&self, credentials: &Credentials) -> Result<(), OpError> {
        let always_admitted = credentials.peer.is_none() && credentials.proof(AccessMode::Enforced) == Ok(Proof::Local);
        if always_admitted || tokio::time::timeout(JOINING_WAIT, self.knows_access_mode()).await == Ok(true) {
            return Ok(());
        }
        Err(OpError::new(ErrorCode::NoLeader, "this node has not joined a cluster yet")
            .hint("wait until it has joined; its log says what it is waiting for"))
    }

    pub(crate) async fn check_token(&self, token: &str) -> Result<Identity, OpError> {
        if sso::looks_like_jwt(token) {
            return self.verify_sso_token(token).await;
        }
        let hash = TokenHash::of(token);
        if !self.metadata().access.tokens.contains_key(&hash) {
            self.catch_up().await;
        }
        match self.metadata().access.tokens.get(&hash) {
            None => Err(refused("the token is unknown, has expired or was revoked")),
            Some(token) if token.holder.is_invitation() => Err(refused("this is an invitation, not a token")),
            Some(token) if token.expires <= Clock.now().wall => Err(refused("the token has expired")),
            Some(_) => Ok(Identity::Token(hash)),
        }
    }

    async fn check_certificate(&self, certificate: &auth::CertificateProof) -> Result<Identity, OpError> {
        let find = || self.metadata().certificate_identity(certificate, Clock.now().wall);
        if let Some(identity) = find() {
            return Ok(identity);
        }
        self.catch_up().await;
        find().ok_or_else(|| match certificate {
            auth::CertificateProof::Issued(_) => refused("the client certificate has expired or was revoked"),
            auth::CertificateProof::External { .. } => {
                refused("the client certificate has expired, or its common name is not a user: see `muster user list`")
            }
        })
    }

    fn list_anonymous(&self, credentials: &Credentials) -> AnonymousConnection {
        let interface = if credentials.open_port { "schema-registry" } else { "api" };
        let address = credentials.peer.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let name = credentials.user_agent.as_deref().unwrap_or_default();
        self.shared.logins.anonymous.enter(interface, address, name, Clock.now().mono)
    }
}

fn refused(message: &str) -> OpError {
    OpError::new(ErrorCode::Unauthenticated, message).hint("log in with `muster login`, or ask for new credentials")
}

fn replaced() -> OpError {
    OpError::new(ErrorCode::Unauthenticated, "this VM was replaced, or has lost its access to the cluster")
        .hint("`muster vm history` shows what happened to it")
}
