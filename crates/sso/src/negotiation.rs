//! What an issuer wants of muster's client. Discovery only describes the issuer as a whole, so the rest is found by trying.

use crate::SsoError;

/// Requested by default. The last is the first to be left out.
const USUAL_SCOPES: [&str; 3] = ["email", "profile", "groups"];

/// Where the client's id and secret are sent (RFC 6749, section 2.3.1). Issuers may refuse a request that has both.
#[derive(Clone, Copy)]
pub(crate) enum ClientAuth<'a> {
    Public,
    Basic(&'a str),
    Form(&'a str),
}

/// The ways to try at the token endpoint, in order.
pub(crate) fn for_tokens<'a>(secret: Option<&'a str>, supported: Option<&[String]>) -> Vec<ClientAuth<'a>> {
    match secret {
        None => vec![ClientAuth::Public],
        Some(secret) if supported.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic")) => {
            vec![ClientAuth::Basic(secret), ClientAuth::Form(secret)]
        }
        Some(secret) => vec![ClientAuth::Form(secret)],
    }
}

/// The ways to try at the device endpoint, in order, each with whether it uses PKCE.
///
/// The form comes first: Dex ignores the header, accepts the request, and only fails in the user's browser. PKCE comes last:
/// RFC 8628 does not have it, but Keycloak insists on it for a client that requires it.
pub(crate) fn for_devices(secret: Option<&str>) -> Vec<(ClientAuth<'_>, bool)> {
    let ways = secret.map_or(vec![ClientAuth::Public], |it| vec![ClientAuth::Form(it), ClientAuth::Basic(it)]);
    ways.into_iter().flat_map(|auth| [(auth, false), (auth, true)]).collect()
}

/// Whether the issuer might accept the same request in another of these ways.
pub(crate) fn is_about_the_way(error: &SsoError) -> bool {
    ["invalid_client", "unauthorized_client", "invalid_request"].iter().any(|code| error.is_refusal(code))
}

/// The values of `scope` to try, widest first. Some issuers leave out groups unless they are asked for. Keycloak offers all
/// scopes of its realm, and refuses those that the client lacks.
pub(crate) fn scopes(configured: &[String], offered: &[String]) -> Vec<String> {
    let required = configured.iter().filter(|it| *it != "openid").fold("openid".to_owned(), |all, it| all + " " + it);
    let mut choices = vec![required];
    for scope in USUAL_SCOPES.iter().filter(|scope| configured.is_empty() && offered.iter().any(|it| it == *scope)) {
        choices = choices.into_iter().flat_map(|others| [format!("{others} {scope}"), others]).collect();
    }
    choices
}
