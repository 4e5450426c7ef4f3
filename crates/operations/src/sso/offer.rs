//! `sso.offer`: what a login page has to know.

use auth::AccessMode;
use ports::Ports;
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
struct Output {
    /// Whether logins are enabled at all.
    logins: bool,
    /// Whether single sign-on is set up.
    sso: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.offer", "For programs: show which logins are offered", (Method::Get, "/v1/sso/offer"), run)
        .docs("It needs no login.")
        .examples(&[Example { command: "muster sso offer", says: "whether `muster login --sso` is possible" }])
        .guard(Guard::Public)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    Ok(Output { logins: metadata.access.mode != AccessMode::Off, sso: metadata.sso.is_some() })
}
