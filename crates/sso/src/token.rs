//! JSON Web Tokens (RFC 7519), checked as RFC 8725 advises.
//!
//! `openidconnect` reads the keys and verifies signatures. The claims are checked here, because its verifier is for ID tokens
//! only: it ignores `nbf`, and refuses a token over the format of claims that muster does not use.

#[cfg(test)]
mod tests;

use auth::sso::{Provider, Subject};
use base::Wall;
use data_encoding::BASE64URL_NOPAD;
use openidconnect::JsonWebKey;
use openidconnect::core::{CoreJsonWebKey, CoreJsonWebKeySet, CoreJwsSigningAlgorithm};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::error::{SsoError, quoted};
use crate::limits::{SSO_CLOCK_SKEW_MAX, SSO_NAME_BYTES_MAX, SSO_TOKEN_BYTES_MAX};

/// No HMAC: whoever can check such a signature can also make one.
const ALGORITHMS: [&str; 9] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];

/// Whether a bearer token is meant to be an issuer's, not one of muster's.
#[must_use]
pub fn looks_like_jwt(token: &str) -> bool {
    token.split('.').count() == 3
}

fn invalid<T>(problem: impl Into<String>) -> Result<T, SsoError> {
    Err(SsoError::Token(problem.into()))
}

/// A token that is not verified yet.
pub(crate) struct Token<'a> {
    algorithm: CoreJwsSigningAlgorithm,
    key_id: Option<String>,
    claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

impl Token<'_> {
    pub fn parse(text: &str) -> Result<Token<'_>, SsoError> {
        if text.len() > SSO_TOKEN_BYTES_MAX {
            return invalid(format!("has more than {SSO_TOKEN_BYTES_MAX} bytes"));
        }
        let bytes = |part: &str| BASE64URL_NOPAD.decode(part.as_bytes()).ok();
        let object = |part| serde_json::from_slice(&bytes(part)?).ok().map(Value::Object);
        let parts = text.rsplit_once('.').and_then(|(signed, signature)| {
            let (header, claims) = signed.split_once('.')?;
            Some((signed, object(header)?, object(claims)?, bytes(signature)?))
        });
        let Some((signed, header, claims, signature)) = parts else {
            return invalid("is not a JWT: set the issuer to issue access tokens in that format");
        };
        let name = header["alg"].as_str().unwrap_or("none");
        if name == "none" || signature.is_empty() {
            return invalid("is not signed");
        }
        let (true, Ok(algorithm)) = (ALGORITHMS.contains(&name), Deserialize::deserialize(&header["alg"])) else {
            return invalid(format!("has the algorithm {}, not one of {}", quoted(name), ALGORITHMS.join(", ")));
        };
        // Logout tokens and other security events have the same issuer and audience as ID tokens.
        if header.get("crit").is_some() || claims.get("events").is_some() {
            return invalid("is of a kind that is not for logins");
        }
        Ok(Token { algorithm, key_id: header["kid"].as_str().map(str::to_owned), claims, signed, signature })
    }

    /// Whether it claims to be from `issuer`, for `audience`, and valid now.
    pub fn check_claims(&self, issuer: &str, audience: &str, now: Wall) -> Result<(), SsoError> {
        let claims = &self.claims;
        if claims["iss"] != issuer {
            return invalid(format!("is from another issuer, {}", quoted(claims["iss"].as_str().unwrap_or_default())));
        }
        let audiences = texts(&claims["aud"]);
        if !audiences.iter().any(|one| one == audience) {
            return invalid(format!("is for another audience: {}, not {audience:?}", quoted(&audiences.join(" "))));
        }
        match time(&claims["exp"]) {
            None => invalid("has no expiry time"),
            Some(expires) if expires <= now => invalid("has expired"),
            _ if time(&claims["nbf"]) > Some(now.plus(SSO_CLOCK_SKEW_MAX)) => {
                invalid("is not valid yet: check the clocks")
            }
            _ => Ok(()),
        }
    }

    /// Its claims, if one of the keys has signed it.
    pub fn verify(&self, keys: &CoreJsonWebKeySet) -> Result<Claims, SsoError> {
        let named =
            |key: &&CoreJsonWebKey| self.key_id.is_none() || key.key_id().map(|id| &**id) == self.key_id.as_ref();
        let candidates: Vec<_> = keys.keys().iter().filter(named).collect();
        let message = self.signed.as_bytes();
        if candidates.iter().any(|key| key.verify_signature(&self.algorithm, message, &self.signature).is_ok()) {
            Ok(Claims(self.claims.clone()))
        } else if candidates.is_empty() || self.key_id.is_none() {
            Err(SsoError::UnknownKey)
        } else {
            invalid("has a wrong signature")
        }
    }
}

/// The claims of a verified token: a JSON object.
pub(crate) struct Claims(Value);

impl Claims {
    /// What an ID token must fulfil besides (OpenID Connect Core 1.0, section 3.1.3.7).
    pub fn check_login(&self, client_id: &str, nonce: Option<&str>) -> Result<(), SsoError> {
        if self.0.get("azp").is_some_and(|party| party != client_id) {
            return invalid("was issued to another client");
        }
        if nonce.is_some_and(|nonce| self.0["nonce"] != nonce) {
            return invalid("has the `nonce` of another login");
        }
        Ok(())
    }

    /// Whether the UserInfo endpoint has to be asked.
    pub fn lacks_profile(&self, provider: &Provider) -> bool {
        [&provider.groups_claim, provider.name_claim.as_deref().unwrap_or("email")]
            .iter()
            .any(|name| self.get(name).is_null())
    }

    pub fn add_user_info(&mut self, mut info: Map<String, Value>) -> Result<(), SsoError> {
        if info.get("sub") != self.0.get("sub") {
            return invalid("is about another user than the issuer's UserInfo");
        }
        if self.0.get("email").is_some_and(|email| Some(email) != info.get("email")) {
            info.remove("email_verified");
        }
        info.extend(self.0.as_object().cloned().unwrap_or_default());
        self.0 = info.into();
        Ok(())
    }

    pub fn subject(&self, provider: &Provider) -> Result<Subject, SsoError> {
        let verified = self.0["email_verified"] == true || self.0["email_verified"] == "true";
        let claim = provider.name_claim.as_deref().or(verified.then_some("email"));
        let name = claim.and_then(|claim| self.get(claim).as_str()).or(self.0["sub"].as_str()).unwrap_or_default();
        if name.is_empty() || name.len() > SSO_NAME_BYTES_MAX || name.contains(char::is_control) {
            return invalid(format!("must have a name of 1 to {SSO_NAME_BYTES_MAX} bytes without control characters"));
        }
        let (groups, expires) = (texts(self.get(&provider.groups_claim)), time(&self.0["exp"]).unwrap_or_default());
        Ok(Subject { name: name.to_owned(), groups, expires })
    }

    /// The claim of that name, which may be a URL, or else at that path, such as `realm_access.roles`.
    fn get(&self, name: &str) -> &Value {
        self.0.get(name).unwrap_or_else(|| name.split('.').fold(&self.0, |within, part| &within[part]))
    }
}

/// One text or a list of them.
fn texts(claim: &Value) -> Vec<String> {
    let all = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    all.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn time(seconds: &Value) -> Option<Wall> {
    seconds.as_f64().map(|seconds| Wall((seconds * 1_000.0) as i64))
}
