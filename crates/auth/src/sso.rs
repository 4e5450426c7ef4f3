//! Single sign-on: the settings of an OpenID Connect provider, and the steps of a login there.

use base::Wall;
use minicbor::{Decode, Encode};

/// Where on a node the issuer sends a browser back to.
pub const BROWSER_CALLBACK_PATH: &str = "/login/callback";
/// Where `muster login --sso` waits for the browser. It is fixed because many issuers compare the port too.
pub const TERMINAL_CALLBACK_PORT: u16 = 7399;

/// The redirect URI of `muster login --sso` (RFC 8252, section 7.3).
#[must_use]
pub fn terminal_redirect_uri(port: u16) -> String {
    format!("http://127.0.0.1:{port}/callback")
}

/// A provider, and how muster is registered with it. The client secret is kept apart.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Provider {
    /// Exactly as in the claim `iss`.
    #[n(0)]
    pub issuer: String,
    #[n(1)]
    pub client_id: String,
    /// What the claim `aud` of bearer tokens must contain.
    #[n(2)]
    pub audience: String,
    /// Requested besides `openid`. If empty: those of `profile`, `email` and `groups` that the issuer offers.
    #[n(3)]
    pub scopes: Vec<String>,
    /// Without it, a verified `email`. A token that has neither is named by `sub`.
    #[n(4)]
    pub name_claim: Option<String>,
    #[n(5)]
    pub groups_claim: String,
    /// The authorities of its certificate (PEM), in place of the host's.
    #[n(6)]
    pub ca: Option<String>,
}

/// Whom the issuer vouches for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subject {
    /// As the issuer has it, without a prefix.
    pub name: String,
    pub groups: Vec<String>,
    /// When the token expires.
    pub expires: Wall,
}

/// The beginning of a login. Nodes keep nothing of it, so any of them can finish it.
#[derive(Clone)]
pub struct Challenge {
    /// Where the user logs in.
    pub url: String,
    /// What the caller keeps to itself until the end: the PKCE verifier, or the device code.
    pub secret: String,
    /// Of the code flow: what the issuer sends back with the code.
    pub state: Option<String>,
    /// Of the device flow: what the user confirms at `url`.
    pub user_code: Option<String>,
    /// Of the device flow: seconds between attempts to finish.
    pub interval_s: Option<u64>,
}

/// What the issuer has sent to the caller's redirect URI.
#[derive(Clone)]
pub struct Callback {
    pub redirect_uri: String,
    pub code: String,
    pub state: String,
}

/// Explains an issuer's error code to the user (RFC 6749, sections 4.1.2.1 and 5.2; RFC 8628, section 3.5).
#[must_use]
pub fn remedy(error: &str) -> &'static str {
    match error {
        "invalid_client" => "check the client id and secret of `muster sso configure`",
        "unauthorized_client" | "unsupported_grant_type" | "unsupported_response_type" => {
            "allow this flow for muster's client at the issuer, and check the client secret of `muster sso configure`"
        }
        "invalid_scope" => {
            "give muster's client its scopes at the issuer, or name those that it has with `muster sso configure --scopes`"
        }
        "invalid_grant" | "expired_token" => "it has expired or was used already; start again",
        "access_denied" => "you have declined, or the issuer does not let you use muster's client",
        "server_error" | "temporarily_unavailable" => "try again later",
        _ => "the issuer's log has the reason; compare its settings for the client with `muster sso show`",
    }
}
