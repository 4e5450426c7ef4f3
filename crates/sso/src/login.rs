//! Logins: the authorization code flow with PKCE (RFC 7636), and the device flow (RFC 8628).
//!
//! `state` and `nonce` are hashes of the PKCE verifier. The caller keeps that one secret, and nodes keep nothing.

use auth::sso::{Callback, Challenge, Subject};
use base::Wall;
use data_encoding::BASE64URL_NOPAD;
use openidconnect::PkceCodeChallenge;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::discovery::Discovery;
use crate::http::{secure_url, send};
use crate::{Issuer, SsoError};

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// RFC 8628's default.
const DEVICE_INTERVAL_S: u64 = 5;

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
        let mut url = secure_url("the login page", offered(&discovery.authorization_endpoint, "logins")?)?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let secret = verifier.into_secret();
        let state = derive("state", &secret);
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.provider.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &self.scope(&discovery)),
            ("state", &state),
            ("nonce", &derive("nonce", &secret)),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ]);
        Ok(Challenge { url: url.into(), secret, state: Some(state), user_code: None, interval_s: None })
    }

    /// Begins a login that the user confirms in a browser on any device.
    ///
    /// # Errors
    /// The issuer does not answer, or does not offer it.
    pub async fn start_device(&self, client_secret: Option<&str>) -> Result<Challenge, SsoError> {
        let discovery = self.discovery().await?;
        let endpoint = offered(&discovery.device_authorization_endpoint, "the device flow")?;
        let scope = self.scope(&discovery);
        let device: DeviceAuthorization = self.post(&discovery, endpoint, client_secret, &[("scope", &scope)]).await?;
        let url = secure_url("the login page", &device.verification_uri_complete.unwrap_or(device.verification_uri))?;
        let (user_code, interval_s) = (Some(device.user_code), device.interval.or(Some(DEVICE_INTERVAL_S)));
        Ok(Challenge { url: url.into(), secret: device.device_code, state: None, user_code, interval_s })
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
            None => vec![("grant_type", DEVICE_GRANT), ("device_code", secret)],
        };
        let discovery = self.discovery().await?;
        let endpoint = offered(&discovery.token_endpoint, "logins")?;
        let tokens: Tokens = self.post(&discovery, endpoint, client_secret, &form).await?;
        let mut claims = self.claims(&tokens.id_token, &self.provider.client_id, now).await?;
        claims.check_login(&self.provider.client_id, callback.map(|_| derive("nonce", secret)).as_deref())?;
        if let Some(url) = discovery.userinfo_endpoint.as_ref().filter(|_| claims.lacks_profile(&self.provider)) {
            claims.add_user_info(send(url, self.client.get(url).bearer_auth(&tokens.access_token)).await?)?;
        }
        claims.subject(&self.provider)
    }

    /// Some issuers refuse scopes that they do not know, others leave out groups unless they are asked for.
    fn scope(&self, discovery: &Discovery) -> String {
        let usual = |scope: &&String| {
            self.provider.scopes.is_empty() && ["profile", "email", "groups"].contains(&scope.as_str())
        };
        let scopes = discovery.scopes_supported.iter().flatten().filter(usual).chain(&self.provider.scopes);
        scopes.filter(|scope| *scope != "openid").fold("openid".to_owned(), |all, scope| all + " " + scope)
    }

    /// Sends a form as muster's client (RFC 6749, section 2.3.1).
    async fn post<T: DeserializeOwned>(
        &self,
        discovery: &Discovery,
        url: &str,
        client_secret: Option<&str>,
        form: &[(&str, &str)],
    ) -> Result<T, SsoError> {
        let (id, mut form) = (self.provider.client_id.as_str(), form.to_vec());
        let mut request = self.client.post(url).header("content-type", "application/x-www-form-urlencoded");
        let methods = discovery.token_endpoint_auth_methods_supported.as_ref();
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        match client_secret {
            Some(secret) if methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic")) => {
                request = request.basic_auth(encoded(id), Some(encoded(secret)));
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        send(url, request.body(body)).await
    }
}

fn offered<'a>(endpoint: &'a Option<String>, what: &str) -> Result<&'a str, SsoError> {
    endpoint.as_deref().ok_or_else(|| SsoError::Settings(format!("the issuer does not offer {what}")))
}

fn derive(purpose: &str, verifier: &str) -> String {
    BASE64URL_NOPAD.encode(digest(&SHA256, format!("{purpose} {verifier}").as_bytes()).as_ref())
}
