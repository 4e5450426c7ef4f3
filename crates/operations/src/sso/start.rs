//! `sso.start`: begins a login at the issuer.

use auth::sso::Challenge;
use ports::Ports;
use rpc::{Call, Example, Guard, Method, OpError, Operation, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Where the issuer sends the browser afterwards. Without it, the device flow is used.
    #[schemars(length(min = 1, max = 1024))]
    redirect_uri: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// Where the user logs in.
    pub url: String,
    /// Keep it for `sso.finish`, and show it to nobody.
    pub secret: String,
    /// What the issuer will send to the redirect URI, along with a code.
    pub state: Option<String>,
    /// Device flow: what the user confirms at `url`.
    pub user_code: Option<String>,
    /// Device flow: seconds to wait before each `sso.finish`.
    pub interval_s: Option<u64>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.start", "For programs: begin a login at the issuer", (Method::Get, "/v1/sso/start"), run)
        .docs("The first step of `muster login --sso`. It needs no login, and changes nothing in the cluster.")
        .examples(&[Example { command: "muster sso start", says: "by the device flow" }])
        .guard(Guard::Public)
        .scope(Scope::Leader)
        .errors(WRITE_ERRORS)
        .limits(super::login_limits())
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let started = call.context.issuers.start(super::client(&call).await?, input.redirect_uri);
    let Challenge { url, secret, state, user_code, interval_s } = started.await?;
    Ok(Output { url, secret, state, user_code, interval_s })
}
