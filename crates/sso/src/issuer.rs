//! One issuer, with a copy of its keys.
//!
//! Tokens are checked against the copy, so they keep working while the issuer is down. A token with an unknown key causes a
//! fetch, because the issuer may have rotated its keys; all tokens that wait share one.

use std::sync::Arc;
use std::time::Duration;

use auth::sso::{Provider, Subject};
use base::Wall;
use parking_lot::Mutex;
use tls::outgoing::Client;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::SsoError;
use crate::discovery::Discovery;
use crate::http::{client, secure_url};
use crate::limits::{SSO_KEYS_AGE_MAX, SSO_KEYS_REFRESH_MIN, SSO_KEYS_WAITING_MAX};
use crate::token::{Claims, Token};

/// See the module.
pub struct Issuer {
    pub(crate) provider: Provider,
    pub(crate) client: Client,
    fetched: Mutex<Fetched>,
    /// When the next fetch may begin. Held during a fetch.
    turn: tokio::sync::Mutex<Instant>,
    waiting: Semaphore,
}

/// Each with the time at which its fetch began.
#[derive(Default)]
struct Fetched {
    good: Option<(Instant, Arc<Discovery>)>,
    last: Option<(Instant, Result<Arc<Discovery>, SsoError>)>,
}

impl Issuer {
    /// Does not connect yet.
    ///
    /// # Errors
    /// The URL or the authority is not valid.
    pub fn new(provider: Provider) -> Result<Issuer, SsoError> {
        secure_url("the issuer", &provider.issuer)?;
        let client = client(provider.ca.as_deref())?;
        let (turn, waiting) = (Instant::now().into(), Semaphore::new(SSO_KEYS_WAITING_MAX));
        Ok(Issuer { provider, client, fetched: Mutex::default(), turn, waiting })
    }

    /// The settings that it was made with.
    #[must_use]
    pub fn provider(&self) -> &Provider {
        &self.provider
    }

    /// Fetches the endpoints and keys.
    ///
    /// # Errors
    /// The issuer does not answer, or is not the configured one. What was fetched before stays in use.
    pub async fn refresh(&self) -> Result<(), SsoError> {
        self.fetch().await.map(drop)
    }

    /// Checks a bearer token, and fetches the keys first if it needs new ones.
    ///
    /// # Errors
    /// Says what is wrong with the token.
    pub async fn verify(&self, token: &str, now: Wall) -> Result<Subject, SsoError> {
        self.claims(token, &self.provider.audience, now).await?.subject(&self.provider)
    }

    pub(crate) async fn claims(&self, token: &str, audience: &str, now: Wall) -> Result<Claims, SsoError> {
        let token = Token::parse(token)?;
        token.check_claims(&self.provider.issuer, audience, now)?;
        match self.known().map(|known| token.verify(&known.keys)) {
            None | Some(Err(SsoError::UnknownKey)) => {
                let _place = self.waiting.try_acquire().map_err(|_| SsoError::UnknownKey)?;
                token.verify(&self.fetch().await?.keys)
            }
            Some(verdict) => verdict,
        }
    }

    pub(crate) async fn discovery(&self) -> Result<Arc<Discovery>, SsoError> {
        match self.known() {
            Some(known) => Ok(known),
            None => self.fetch().await,
        }
    }

    fn known(&self) -> Option<Arc<Discovery>> {
        let (began, known) = self.fetched.lock().good.clone()?;
        (began.elapsed() < Duration::from_millis(SSO_KEYS_AGE_MAX.0)).then_some(known)
    }

    /// The result of a fetch that began after this call.
    async fn fetch(&self) -> Result<Arc<Discovery>, SsoError> {
        let asked = Instant::now();
        let mut turn = self.turn.lock().await;
        if let Some((_, result)) = self.fetched.lock().last.clone().filter(|(began, _)| *began >= asked) {
            return result;
        }
        tokio::time::sleep_until(*turn).await;
        let began = Instant::now();
        *turn = began + Duration::from_millis(SSO_KEYS_REFRESH_MIN.0);
        let result = Discovery::fetch(&self.client, &self.provider.issuer).await.map(Arc::new);
        let mut fetched = self.fetched.lock();
        if let Ok(found) = &result {
            fetched.good = Some((began, found.clone()));
        }
        fetched.last = Some((began, result.clone()));
        result
    }
}
