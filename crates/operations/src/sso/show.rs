//! `sso.show`: the identity provider, the roles of its groups, and who is logged in.

use std::collections::{BTreeMap, BTreeSet};

use auth::Grant;
use auth::sso::{BROWSER_CALLBACK_PATH, TERMINAL_CALLBACK_PORT, terminal_redirect_uri};
use base::Wall;
use metadata::{Metadata, SSO_PREFIX, SsoSettings};
use ports::Ports;
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::latest;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct SsoView {
    /// Null if single sign-on is not set up.
    provider: Option<ProviderView>,
    /// The roles of each group.
    roles: BTreeMap<String, Vec<String>>,
    /// Who is logged in, in a browser or a terminal.
    logged_in: BTreeSet<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ProviderView {
    issuer: String,
    client_id: String,
    has_client_secret: bool,
    /// Whether it has an authority of its own.
    has_ca: bool,
    audience: String,
    /// Empty: the default.
    scopes: Vec<String>,
    /// Null: the default.
    name_claim: Option<String>,
    groups_claim: String,
    /// How long a login lasts.
    session_ms: u64,
    /// What the issuer has to allow: one for terminals, and one for each node that browsers visit.
    redirect_uris: Vec<String>,
}

impl SsoView {
    pub fn of(metadata: &Metadata, now: Wall) -> SsoView {
        let Some(sso) = &metadata.sso else { return SsoView::default() };
        let SsoSettings { provider, client_secret, session } = sso.settings.clone();
        let browsers =
            metadata.nodes.values().map(|it| format!("https://{}{BROWSER_CALLBACK_PATH}", it.member.address.api));
        let provider = ProviderView {
            issuer: provider.issuer,
            client_id: provider.client_id,
            has_client_secret: client_secret.is_some(),
            has_ca: provider.ca.is_some(),
            audience: provider.audience,
            scopes: provider.scopes,
            name_claim: provider.name_claim,
            groups_claim: provider.groups_claim,
            session_ms: session.0,
            redirect_uris: [terminal_redirect_uri(TERMINAL_CALLBACK_PORT)].into_iter().chain(browsers).collect(),
        };
        let roles =
            sso.roles.iter().map(|(group, grants)| (group.clone(), grants.iter().map(Grant::to_string).collect()));
        let users =
            metadata.access.tokens.values().filter(|token| now < token.expires).filter_map(|it| it.holder.user());
        let logged_in = users.filter(|name| name.starts_with(SSO_PREFIX)).map(str::to_owned).collect();
        SsoView { provider: Some(provider), roles: roles.collect(), logged_in }
    }
}

const COLUMNS: &[Column] = &[
    Column::plain("issuer", "/provider/issuer"),
    Column::plain("client id", "/provider/client_id"),
    Column::plain("client secret", "/provider/has_client_secret"),
    Column::plain("own authority", "/provider/has_ca"),
    Column::plain("audience", "/provider/audience"),
    Column::plain("scopes", "/provider/scopes"),
    Column::plain("name claim", "/provider/name_claim"),
    Column::plain("groups claim", "/provider/groups_claim"),
    Column::duration("logins last", "/provider/session_ms"),
    Column::plain("redirect URIs", "/provider/redirect_uris"),
    Column::plain("logged in", "/logged_in"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/sso");
    Operation::new("sso.show", "Show the provider, the roles of groups, and who is logged in", route, run)
        .docs("The client secret is never shown.")
        .examples(&[Example { command: "muster sso show", says: "also the redirect URIs that the issuer must allow" }])
        .permission(Permission::Admin)
        .reads_state()
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<SsoView, OpError> {
    Ok(SsoView::of(&*latest(&call).await?, call.clock.now().wall))
}

pub(super) fn text(view: SsoView) -> String {
    if view.provider.is_none() {
        return "single sign-on is off; `muster sso configure` sets it up".to_owned();
    }
    let provider = human::record_of(COLUMNS, &view);
    format!("{provider}\n\n{}", roles(view))
}

pub(super) fn roles(view: SsoView) -> String {
    if view.roles.is_empty() {
        return "no group has a role, so nobody can log in: run `muster sso grant GROUP ROLE`".to_owned();
    }
    let rows: Vec<_> = view.roles.into_iter().map(|(group, roles)| vec![group, human::list(&roles)]).collect();
    human::table(&["GROUP", "ROLES"], &rows)
}
