//! `sso.configure`: sets the identity provider.

use auth::sso::Provider;
use base::Millis;
use metadata::{SsoChange, SsoSettings};
use ports::{Ports, SSO_SECRET_PURPOSE, failure};
use rpc::{Call, Example, Idempotency, Local, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::change;
use super::show::{SsoView, text};
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The issuer's URL, exactly as in its tokens.
    #[schemars(length(min = 1, max = 1024))]
    issuer: String,
    /// The id under which muster is registered there.
    #[schemars(length(min = 1, max = 256))]
    client_id: String,
    /// The client's secret, unless it is a public client.
    #[schemars(length(min = 1, max = 4096))]
    client_secret: Option<String>,
    /// The audience that bearer tokens must have. By default the client id.
    #[schemars(length(min = 1, max = 1024))]
    audience: Option<String>,
    /// Scopes to request besides `openid`, separated by spaces or commas. By default those of `profile`, `email` and `groups`
    /// that the issuer offers to the client.
    #[schemars(length(max = 1024))]
    scopes: Option<String>,
    /// The claim that names a user. By default `email` if it is verified, otherwise `sub`.
    #[schemars(length(min = 1, max = 256))]
    name_claim: Option<String>,
    /// The claim that lists a user's groups, or its path such as `realm_access.roles`.
    #[serde(default = "groups")]
    #[schemars(length(min = 1, max = 256))]
    groups_claim: String,
    /// The authority of the issuer's certificate (PEM), if the nodes' hosts do not trust it.
    #[schemars(length(min = 1, max = 65_536))]
    ca: Option<String>,
    /// How long a login lasts. Groups are read again only at the next one.
    #[serde(default = "half_a_day")]
    #[schemars(range(min = 1, max = 43_200))]
    session_minutes: u32,
}

fn groups() -> String {
    "groups".into()
}

fn half_a_day() -> u32 {
    12 * 60
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Put, "/v1/sso");
    Operation::new("sso.configure", "Set up single sign-on with an OpenID Connect provider", route, run)
        .docs(
            "Checks that the issuer answers, then replaces all settings. Roles and logins are kept. Nobody can log in \
                 until one of their groups has a role: see `muster sso grant`.",
        )
        .examples(&[Example {
            command: "muster sso configure https://id.example.org --client-id muster",
            says: "as a public client; otherwise add --client-secret-file",
        }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .audited(&["client_id", "audience", "name_claim", "groups_claim"])
        .positional(&["issuer"])
        .local(&[("client_secret", Local::Secret), ("ca", Local::Text)])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<SsoView, OpError> {
    crate::access::require_enabled(&*latest(&call).await?)?;
    let scopes = input.scopes.iter().flat_map(|all| all.split([' ', ','])).filter(|scope| !scope.is_empty());
    let provider = Provider {
        issuer: input.issuer.trim_end_matches("/.well-known/openid-configuration").to_owned(),
        audience: input.audience.unwrap_or_else(|| input.client_id.clone()),
        client_id: input.client_id,
        scopes: scopes.map(str::to_owned).collect(),
        name_claim: input.name_claim,
        groups_claim: input.groups_claim,
        ca: input.ca.as_deref().map(rpc::plain_pem),
    };
    call.context.issuers.check(&provider).await?;
    // Only now is it known to contain no password.
    call.resolved("issuer", &provider.issuer);
    let mut settings =
        SsoSettings { provider, client_secret: None, session: Millis(u64::from(input.session_minutes) * 60_000) };
    if let Some(secret) = input.client_secret {
        let sealed = call.context.vault.seal(SSO_SECRET_PURPOSE, secret.trim().as_bytes(), call.deadline).await;
        settings.client_secret = Some(sealed.map_err(failure)?);
    }
    change(&call, SsoChange::Configure(Box::new(settings))).await
}
