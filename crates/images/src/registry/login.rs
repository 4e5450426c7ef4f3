//! Logging in to a registry: Basic, or a token from the service that its challenge names.

use std::collections::BTreeMap;

use base::ErrorCode;
use reqwest::header::WWW_AUTHENTICATE;
use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::Value;
use url::Url;
use url::form_urlencoded::Serializer;

use super::session::{Attempt, Session};

/// With this user name, the password is an OAuth 2 refresh token. Docker's credential helpers have the same convention.
pub const IDENTITY_TOKEN_USER: &str = "<token>";

/// The credentials that requests to the registry carry.
pub(super) enum Authorization {
    Anonymous,
    Basic,
    Bearer(String),
}

impl Session<'_> {
    pub fn authorized(&self, request: RequestBuilder) -> RequestBuilder {
        match &*self.authorization.borrow() {
            Authorization::Anonymous => request,
            Authorization::Basic => with_password(request, self.login.as_ref()),
            Authorization::Bearer(token) => request.bearer_auth(token),
        }
    }

    /// Answers the challenge in a response of the registry, if there is one.
    pub fn log_in(&self, response: &Response) -> Attempt<()> {
        // A host to which the registry redirects must not ask for the registry's password.
        if !self.is_own(response) {
            return Ok(());
        }
        let authorization = match bearer_challenge(response) {
            Some(challenge) => {
                let scope = format!("repository:{}:pull", self.reference.repository());
                Authorization::Bearer(self.token(response.url(), &challenge, &scope, self.login.as_ref())?)
            }
            None if response.status() == StatusCode::UNAUTHORIZED => Authorization::Basic,
            None => return Ok(()),
        };
        self.authorization.replace(authorization);
        Ok(())
    }

    /// Answers the challenge of a host to which the registry has redirected. Public registries want a token from anybody.
    pub fn visit_anonymously(&self, response: &Response) -> Attempt<()> {
        let Some(challenge) = bearer_challenge(response) else { return Ok(()) };
        // The repository may have another name there.
        let own_scope = format!("repository:{}:pull", self.reference.repository());
        let token = self.token(response.url(), &challenge, challenge.get("scope").unwrap_or(&own_scope), None)?;
        self.foreign_tokens.borrow_mut().insert(response.url().origin().ascii_serialization(), token);
        Ok(())
    }

    fn token(
        &self,
        registry: &Url,
        challenge: &BTreeMap<String, String>,
        scope: &str,
        login: Option<&(String, String)>,
    ) -> Attempt<String> {
        let unusable = |what| self.failed(ErrorCode::FailedPrecondition, what);
        let realm = challenge.get("realm").and_then(|realm| Url::parse(realm).ok());
        let mut realm = realm.ok_or_else(|| unusable("wants a token, but names no token service"))?;
        if login.is_some() && !may_get_login(registry, &realm, self.insecure) {
            let what = "names a token service without TLS, so the login was not sent: give that service an https \
                        address, or use `muster image pull --insecure`";
            return Err(unusable(what).into());
        }
        let mut fields = vec![("scope", scope)];
        fields.extend(challenge.get("service").map(|service| ("service", service.as_str())));
        let request = match login {
            Some((user, token)) if user == IDENTITY_TOKEN_USER => {
                fields.extend([("grant_type", "refresh_token"), ("refresh_token", token), ("client_id", "muster")]);
                let form = Serializer::new(String::new()).extend_pairs(fields).finish();
                self.client.post(realm).header("content-type", "application/x-www-form-urlencoded").body(form)
            }
            _ => {
                realm.query_pairs_mut().extend_pairs(fields);
                with_password(self.client.get(realm), login)
            }
        };
        let response = self.send(request, "has a token service that ")?;
        if !response.status().is_success() {
            return Err(self.denied().into());
        }
        let answer: Value = serde_json::from_slice(&self.body(response)?).unwrap_or_default();
        let field = |name: &str| answer[name].as_str().filter(|token| !token.is_empty());
        let token = field("token").or(field("access_token"));
        Ok(token.ok_or_else(|| unusable("has a token service that sends no token"))?.to_owned())
    }
}

fn with_password(request: RequestBuilder, login: Option<&(String, String)>) -> RequestBuilder {
    match login {
        Some((user, password)) => request.basic_auth(user, Some(password)),
        None => request,
    }
}

fn bearer_challenge(response: &Response) -> Option<BTreeMap<String, String>> {
    response.headers().get_all(WWW_AUTHENTICATE).iter().find_map(|header| bearer_parameters(header.to_str().ok()?))
}

/// Whether a token service may get the login. A login for a registry with TLS is sent only with TLS.
fn may_get_login(registry: &Url, realm: &Url, insecure: bool) -> bool {
    insecure || realm.scheme() == "https" || registry.scheme() == "http"
}

/// The parameters of the Bearer challenge in a `WWW-Authenticate` header (RFC 9110, section 11.6.1).
fn bearer_parameters(header: &str) -> Option<BTreeMap<String, String>> {
    let mut parameters = BTreeMap::new();
    let mut scheme = String::new();
    for item in unquoted_items(header) {
        let Some((before, value)) = item.split_once('=') else { continue };
        let mut words = before.split_whitespace().rev().map(str::to_ascii_lowercase);
        let name = words.next()?;
        scheme = words.next().unwrap_or(scheme);
        if scheme == "bearer" {
            parameters.insert(name, value.trim().to_owned());
        }
    }
    Some(parameters).filter(|parameters| !parameters.is_empty())
}

/// Splits at the commas outside of quotes.
fn unquoted_items(list: &str) -> Vec<String> {
    let mut items = Vec::new();
    let mut item = String::new();
    let mut quoted = false;
    let mut characters = list.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => quoted = !quoted,
            '\\' if quoted => item.extend(characters.next()),
            ',' if !quoted => items.push(std::mem::take(&mut item)),
            _ => item.push(character),
        }
    }
    items.push(item);
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leaves_tls_only_if_the_user_allows_it() {
        for (registry, realm, insecure, expected) in [
            ("https://a", "https://b", false, true),
            ("https://a", "http://a", false, false),
            ("https://localhost", "HTTP://localhost", false, false),
            ("https://a", "http://b", true, true),
            ("http://localhost", "http://localhost:1", false, true),
        ] {
            let allowed = may_get_login(&registry.parse().unwrap(), &realm.parse().unwrap(), insecure);
            assert_eq!(allowed, expected, "{registry} {realm}");
        }
    }

    #[test]
    fn the_bearer_challenge_is_found_among_others() {
        for header in [
            r#"Bearer realm="https://a/t?x=1",service="b, \"c\"",scope="repository:d:pull,push""#,
            r#"Basic realm="e", bearer Service = "b, \"c\"", realm=https://a/t?x=1, Other realm="f""#,
        ] {
            let found = bearer_parameters(header).unwrap();
            assert_eq!([&found["realm"], &found["service"]], ["https://a/t?x=1", "b, \"c\""]);
        }
        assert_eq!(bearer_parameters(r#"Basic realm="Bearer a=b""#), None);
    }
}
