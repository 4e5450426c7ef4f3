//! Logins: the authorization code flow with PKCE (RFC 7636), and the device flow (RFC 8628).
//!
//! `state` and `nonce` are hashes of the PKCE verifier. The caller keeps that one secret, and nodes keep nothing.

#[cfg(test)]
mod tests;

use std::time::Duration;

use auth::sso::{Callback, Challenge, Subject};
use base::Wall;
use data_encoding::BASE64URL_NOPAD;
use openidconnect::PkceCodeChallenge;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::discovery::Discovery;
use crate::http::{secure_url, send};
use crate::negotiation::{self, ClientAuth};
use crate::{Issuer, SsoError};

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// RFC 8628's default.
const DEVICE_INTERVAL_S: u64 = 5;
/// A device login with PKCE has the secret `pkce:VERIFIER:DEVICE_CODE`.
const WITH_VERIFIER: &str = "pkce:";
/// The login page may be out of the node's reach, and that must not hold up a login for long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
struct DeviceAuthorization {
    device_code: String,
    user_code: String,
    #[serde(alias = "verification_url")]
    verification_uri: String,
    verification_uri_complete: Option<String>,
    interval: Option<u64>,
}

#[derive(Deserialize)]
struct Tokens {
    access_token: String,
    id_token: String,
}

impl Issuer {
    /// Begins a login that returns to `redirect_uri`.
    ///
    /// # Errors
    /// The issuer's endpoints are not known, or the URI is not secure.
    pub async fn start(&self, redirect_uri: &str) -> Result<Challenge, SsoError> {
        secure_url("the redirect URI", redirect_uri)?;
        let discovery = self.discovery().await?;
        let page = secure_url("the login page", offered(&discovery.authorization_endpoint, "logins")?)?;
        let scopes = self.scopes(&discovery);
        let (narrowest, wider) = scopes.split_last().expect("there is always `openid`");
        for scope in wider {
            if !self.refuses_scope(&self.challenge(page.clone(), redirect_uri, scope).url).await {
                return Ok(self.challenge(page, redirect_uri, scope));
            }
        }
        Ok(self.challenge(page, redirect_uri, narrowest))
    }

    /// Tries a login without a user (OpenID Connect Core, section 3.1.2.1). It always fails, and the error tells why.
    async fn refuses_scope(&self, url: &str) -> bool {
        let answer = self.client.send(self.client.get(format!("{url}&prompt=none")).timeout(PROBE_TIMEOUT)).await;
        let back = answer.ok().and_then(|answer| Url::parse(answer.headers().get("location")?.to_str().ok()?).ok());
        back.is_some_and(|back| back.query_pairs().any(|(name, value)| name == "error" && value == "invalid_scope"))
    }

    fn challenge(&self, mut url: Url, redirect_uri: &str, scope: &str) -> Challenge {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let secret = verifier.into_secret();
        let state = derive("state", &secret);
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.provider.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", scope),
            ("state", &state),
            ("nonce", &derive("nonce", &secret)),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ]);
        Challenge { url: url.into(), secret, state: Some(state), user_code: None, interval_s: None }
    }

    /// Begins a login that the user confirms in a browser on any device.
    ///
    /// # Errors
    /// The issuer does not answer, or does not offer it.
    pub async fn start_device(&self, client_secret: Option<&str>) -> Result<Challenge, SsoError> {
        let discovery = self.discovery().await?;
        let endpoint = offered(&discovery.device_authorization_endpoint, "the device flow")?;
        let with_scope = |scope: String| {
            let ways = negotiation::for_devices(client_secret);
            first_accepted(ways, negotiation::is_about_the_way, move |(auth, pkce)| {
                self.authorize_device(endpoint, auth, pkce, scope.clone())
            })
        };
        first_accepted(self.scopes(&discovery), |error| error.is_refusal("invalid_scope"), with_scope).await
    }

    async fn authorize_device(
        &self,
        endpoint: &str,
        auth: ClientAuth<'_>,
        pkce: bool,
        scope: String,
    ) -> Result<Challenge, SsoError> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut form = vec![("scope", scope.as_str())];
        let mut secret = String::new();
        if pkce {
            form.extend([("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")]);
            secret = format!("{WITH_VERIFIER}{}:", verifier.secret());
        }
        let device: DeviceAuthorization = self.post(endpoint, auth, &form).await?;
        let url = secure_url("the login page", &device.verification_uri_complete.unwrap_or(device.verification_uri))?;
        let (user_code, interval_s) = (Some(device.user_code), device.interval.or(Some(DEVICE_INTERVAL_S)));
        Ok(Challenge { url: url.into(), secret: secret + &device.device_code, state: None, user_code, interval_s })
    }

    /// Ends the login that has this [`Challenge::secret`]. The device flow has no callback.
    ///
    /// # Errors
    /// The issuer refuses, or its ID token is not valid for this login.
    pub async fn finish(
        &self,
        client_secret: Option<&str>,
        secret: &str,
        callback: Option<&Callback>,
        now: Wall,
    ) -> Result<Subject, SsoError> {
        let form = match callback {
            Some(callback) if callback.state != derive("state", secret) => {
                return Err(SsoError::Login("its `state` belongs to another login; start again".into()));
            }
            Some(Callback { redirect_uri, code, .. }) => vec![
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", redirect_uri),
                ("code_verifier", secret),
            ],
            None => match secret.strip_prefix(WITH_VERIFIER).and_then(|rest| rest.split_once(':')) {
                Some((verifier, code)) => {
                    vec![("grant_type", DEVICE_GRANT), ("device_code", code), ("code_verifier", verifier)]
                }
                None => vec![("grant_type", DEVICE_GRANT), ("device_code", secret)],
            },
        };
        let discovery = self.discovery().await?;
        let endpoint = offered(&discovery.token_endpoint, "logins")?;
        let ways = negotiation::for_tokens(client_secret, discovery.token_endpoint_auth_methods_supported.as_deref());
        let tokens: Tokens =
            first_accepted(ways, negotiation::is_about_the_way, |auth| self.post(endpoint, auth, &form)).await?;
        let mut claims = self.claims(&tokens.id_token, &self.provider.client_id, now).await?;
        claims.check_login(&self.provider.client_id, callback.map(|_| derive("nonce", secret)).as_deref())?;
        if let Some(url) = discovery.userinfo_endpoint.as_ref().filter(|_| claims.lacks_profile(&self.provider)) {
            claims.add_user_info(
                send(&self.client, url, self.client.get(url).bearer_auth(&tokens.access_token)).await?,
            )?;
        }
        claims.subject(&self.provider)
    }

    fn scopes(&self, discovery: &Discovery) -> Vec<String> {
        negotiation::scopes(&self.provider.scopes, discovery.scopes_supported.as_deref().unwrap_or_default())
    }

    /// Sends a form as muster's client (RFC 6749, section 2.3.1).
    async fn post<T: DeserializeOwned>(
        &self,
        url: &str,
        auth: ClientAuth<'_>,
        form: &[(&str, &str)],
    ) -> Result<T, SsoError> {
        let (id, mut form) = (self.provider.client_id.as_str(), form.to_vec());
        let mut request = self.client.post(url).header("content-type", "application/x-www-form-urlencoded");
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        match auth {
            ClientAuth::Basic(secret) => request = request.basic_auth(encoded(id), Some(encoded(secret))),
            ClientAuth::Form(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            ClientAuth::Public => form.push(("client_id", id)),
        }
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        send(&self.client, url, request.body(body)).await
    }
}

/// Tries each choice while the issuer's refusal `allows_another`. If it refuses all, the first refusal is returned.
async fn first_accepted<C, T, F: Future<Output = Result<T, SsoError>>>(
    choices: Vec<C>,
    allows_another: fn(&SsoError) -> bool,
    attempt: impl Fn(C) -> F,
) -> Result<T, SsoError> {
    let mut refusal = None;
    for choice in choices {
        match attempt(choice).await {
            Err(error) if allows_another(&error) => refusal = refusal.or(Some(error)),
            outcome => return outcome,
        }
    }
    Err(refusal.expect("there is at least one choice"))
}

fn offered<'a>(endpoint: &'a Option<String>, what: &str) -> Result<&'a str, SsoError> {
    endpoint.as_deref().ok_or_else(|| SsoError::Settings(format!("the issuer does not offer {what}")))
}

fn derive(purpose: &str, verifier: &str) -> String {
    BASE64URL_NOPAD.encode(digest(&SHA256, format!("{purpose} {verifier}").as_bytes()).as_ref())
}
