//! SaslHandshake (key 17) and SaslAuthenticate (key 36): logins (KIP-43, KIP-152) and re-authentication (KIP-368).
//!
//! ```text
//!  Idle --handshake--> Chosen --message--> (SCRAM: Challenged --proof-->) Idle, with a session
//! ```
//!
//! Every failure closes the connection.

use std::time::Duration;

use auth::Identity;
use auth::scram::{Challenge, ClientFirst, ScramCredential, ScramError, ScramMechanism};
use base::{Millis, Mono};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use runtime::Clock;

use super::mechanisms::{Mechanism, MessageError, parse_bearer, parse_plain};
use super::report::shown;
use super::{Login, NotAdmitted};
use crate::dispatch::{Context, Outcome};
use crate::limits::{KAFKA_LOGIN_BYTES_MAX, KAFKA_LOGIN_FAILURE_DELAY};
use crate::listener::Shared;

/// Why a login failed. The client and the audit trail get its text.
#[derive(Debug, thiserror::Error)]
enum LoginError {
    #[error("a SASL message has at most {KAFKA_LOGIN_BYTES_MAX} bytes")]
    MessageTooLong,
    #[error("SaslHandshake has to come first")]
    NoHandshake,
    #[error("logins are off")]
    LoginsOff,
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error(transparent)]
    Scram(#[from] ScramError),
    #[error(transparent)]
    NotAdmitted(#[from] NotAdmitted),
    /// The node's answer to a password or a token: see [`Security`](super::Security).
    #[error("{0}")]
    Rejected(metadata::Refusal),
    #[error("too many wrong passwords from this address: try again in {} s", .left.0.div_ceil(1_000))]
    Throttled { left: Millis },
    #[error("the password was changed during the login")]
    PasswordChanged,
    #[error("re-authentication cannot change the user")]
    UserChanged,
    #[error("the node has no random bytes: {0}")]
    NoRandomness(getrandom::Error),
}

enum Stage {
    Idle,
    Chosen(Mechanism),
    Challenged(Box<Challenge>),
}

struct Session {
    user: String,
    mechanism: Mechanism,
    expires: Option<Mono>,
}

/// The SASL state of one connection.
pub(crate) struct Sasl<'a> {
    shared: &'a Shared,
    login: &'a Login,
    stage: Stage,
    /// After handshake version 0, messages come without Kafka's headers.
    bare: bool,
    /// Who the client says it is, for the audit trail.
    claimed: Option<String>,
    session: Option<Session>,
}

impl<'a> Sasl<'a> {
    pub(crate) fn new(shared: &'a Shared, login: &'a Login) -> Self {
        Sasl { shared, login, stage: Stage::Idle, bare: false, claimed: None, session: None }
    }

    fn in_progress(&self) -> bool {
        !matches!(self.stage, Stage::Idle)
    }

    pub(crate) fn expects_bare_message(&self) -> bool {
        self.bare && self.in_progress()
    }

    fn expires(&self) -> Option<Mono> {
        self.session.as_ref()?.expires
    }

    /// Whether a request that is no part of a login may come now.
    pub(crate) fn admit(&self, api: ApiKey) -> Result<(), NotAdmitted> {
        let reason = match self.expires() {
            _ if self.in_progress() => NotAdmitted::Unfinished,
            Some(expires) if expires < Clock.now().mono => NotAdmitted::Expired,
            _ => return Ok(()),
        };
        Err(self.login.refuse(api, reason, &self.shared.reporter))
    }

    pub(crate) async fn handshake(&mut self, context: Context, request: SaslHandshakeRequest) -> Outcome {
        self.shared.catch_up.wait(&*self.shared.broker).await;
        let enabled = self.shared.broker.metadata().access.decoy_seed.is_some();
        let offered: Vec<_> =
            Mechanism::offered(self.login.encrypted).filter(|_| enabled && self.login.guest.is_none()).collect();
        let names = offered.iter().map(|it| it.name().into()).collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(names);
        let (illegal, unsupported) = (ResponseError::IllegalSaslState, ResponseError::UnsupportedSaslMechanism);
        let (error, reason) = match (offered.into_iter().find(|it| *it.name() == *request.mechanism), &self.session) {
            _ if !enabled => (illegal, "the client uses SASL, but logins are off: see `muster access enable`"),
            _ if self.in_progress() => (illegal, "a second handshake in one login"),
            (None, _) => (unsupported, "unsupported mechanism: use SCRAM, or PLAIN or OAUTHBEARER over TLS"),
            (Some(mechanism), Some(session)) if mechanism != session.mechanism || context.version == 0 => {
                (illegal, "re-authentication needs the same mechanism, and handshake version 1")
            }
            (Some(mechanism), _) => {
                (self.stage, self.bare) = (Stage::Chosen(mechanism), context.version == 0);
                return context.answer(response);
            }
        };
        self.fail(ApiKey::SaslHandshake, reason).await;
        Outcome::LoginFailed(Box::new(context.answer(response.with_error_code(error.code()))))
    }

    pub(crate) async fn authenticate(&mut self, context: Context, request: SaslAuthenticateRequest) -> Outcome {
        let response = SaslAuthenticateResponse::default().with_error_message(None);
        let error =
            if self.in_progress() { ResponseError::SaslAuthenticationFailed } else { ResponseError::IllegalSaslState };
        match self.step(&request.auth_bytes).await {
            Ok(reply) => {
                let expires = self.expires().filter(|_| !self.in_progress());
                let lifetime_ms = expires.map_or(0, |expires| expires.since(Clock.now().mono).0.cast_signed().max(1));
                context.answer(response.with_auth_bytes(reply.into()).with_session_lifetime_ms(lifetime_ms))
            }
            Err(reason) => {
                self.fail(ApiKey::SaslAuthenticate, &reason.to_string()).await;
                let response = response.with_error_message(Some(format!("Authentication failed: {reason}").into()));
                Outcome::LoginFailed(Box::new(context.answer(response.with_error_code(error.code()))))
            }
        }
    }

    pub(crate) async fn bare_message(&mut self, message: &[u8]) -> Outcome {
        match self.step(message).await {
            Ok(reply) => Outcome::Bare(reply),
            Err(reason) => {
                self.fail(ApiKey::SaslAuthenticate, &reason.to_string()).await;
                Outcome::LoginFailed(Box::new(Outcome::Silence))
            }
        }
    }

    async fn fail(&mut self, api: ApiKey, reason: &str) {
        let entry = self.login.entry(api);
        self.shared.reporter.refused(match self.claimed.take() {
            Some(user) => entry.refused(format!("login as {user}: {reason}")).object(user),
            None => entry.refused(reason),
        });
        pause(KAFKA_LOGIN_FAILURE_DELAY).await;
    }

    /// Takes one message of the client, and returns the server's.
    async fn step(&mut self, message: &[u8]) -> Result<String, LoginError> {
        if message.len() > KAFKA_LOGIN_BYTES_MAX {
            return Err(LoginError::MessageTooLong);
        }
        let Shared { broker, security, .. } = self.shared;
        self.login.check_encrypted(&broker.metadata())?;
        let (mechanism, identity, reply) = match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Idle => return Err(LoginError::NoHandshake),
            Stage::Chosen(Mechanism::Scram(scram)) => return self.challenge(scram, message),
            Stage::Challenged(challenge) => {
                let (identity, signature) = self.verify(&challenge, message).await?;
                (Mechanism::Scram(challenge.credential.mechanism), identity, signature)
            }
            Stage::Chosen(plain @ Mechanism::Plain) => {
                let (user, password) = parse_plain(message)?;
                self.claimed = Some(shown(user));
                let checked = security.check_password(self.login.host, user, password).await;
                (plain, checked.map_err(LoginError::Rejected)?, String::new())
            }
            Stage::Chosen(bearer @ Mechanism::OAuthBearer) => {
                let checked = security.check_token(parse_bearer(message)?).await;
                (bearer, checked.map_err(LoginError::Rejected)?, String::new())
            }
        };
        self.open_session(mechanism, identity).map(|()| reply)
    }

    fn challenge(&mut self, mechanism: ScramMechanism, message: &[u8]) -> Result<String, LoginError> {
        let first = ClientFirst::parse(message)?;
        self.claimed = Some(shown(&first.user));
        let access = &self.shared.broker.metadata().access;
        let decoy = ScramCredential::decoy(mechanism, &access.decoy_seed.ok_or(LoginError::LoginsOff)?.0, &first.user);
        let known = access.users.get(&first.user).and_then(|user| user.password.get(mechanism));
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(LoginError::NoRandomness)?;
        let challenge =
            first.challenge(known.cloned().unwrap_or(decoy), &format!("{:032x}", u128::from_be_bytes(nonce)));
        let reply = challenge.message.clone();
        self.stage = Stage::Challenged(Box::new(challenge));
        Ok(reply)
    }

    async fn verify(&self, challenge: &Challenge, message: &[u8]) -> Result<(Identity, String), LoginError> {
        let (throttle, host, name) = (self.shared.security.throttle(), self.login.host, &challenge.first.user);
        pause(throttle.delay(host, Clock.now().mono)).await;
        if let Some(left) = throttle.blocked(host, name, Clock.now().mono) {
            return Err(LoginError::Throttled { left });
        }
        let signature = challenge.verify(message).inspect_err(|_| throttle.failed(host, name, Clock.now().mono))?;
        let (metadata, proved) = (self.shared.broker.metadata(), &challenge.credential);
        let user = metadata.access.users.get(name).filter(|user| user.password.get(proved.mechanism) == Some(proved));
        Ok((user.ok_or(LoginError::PasswordChanged)?.identity(), signature))
    }

    fn open_session(&mut self, mechanism: Mechanism, identity: Identity) -> Result<(), LoginError> {
        let (metadata, now) = (self.shared.broker.metadata(), Clock.now());
        let token_expires = match &identity {
            Identity::External { name, expires, .. } => {
                self.claimed = Some(shown(name));
                Some(*expires)
            }
            Identity::Token(hash) => metadata.access.tokens.get(hash).map(|token| token.expires),
            _ => None,
        };
        let user = self.login.subject(&metadata, &identity)?.user;
        if self.session.as_ref().is_some_and(|session| session.user != user) {
            return Err(LoginError::UserChanged);
        }
        // Clients put the lifetime into timers of 32 bits.
        let left = token_expires.map(|expires| expires.0.saturating_sub(now.wall.0).clamp(1, i32::MAX.into()));
        let lifetime =
            left.map(|ms| Millis(ms.cast_unsigned())).into_iter().chain(self.shared.config.session_lifetime).min();
        self.login.complete(identity, user.clone());
        self.session = Some(Session { user, mechanism, expires: lifetime.map(|lifetime| now.mono.plus(lifetime)) });
        Ok(())
    }
}

async fn pause(time: Millis) {
    if time > Millis(0) {
        tokio::time::sleep(Duration::from_millis(time.0)).await;
    }
}
