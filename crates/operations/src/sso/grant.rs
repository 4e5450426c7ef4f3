//! `sso.grant`: gives a group of the issuer a role.

use auth::Grant;
use metadata::SsoChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::show::{SsoView, roles};
use crate::common::not_valid;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    /// The group, exactly as in the issuer's tokens.
    #[schemars(length(min = 1, max = 256))]
    group: String,
    /// `viewer`, `operator` or `admin`; or for names with a prefix, such as `operator:shop-`.
    role: String,
}

impl Input {
    pub fn parse(self) -> Result<(String, Grant), OpError> {
        let grant = self.role.parse().map_err(|reason| not_valid("role", reason))?;
        Ok((self.group, grant))
    }
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.grant", "Give the members of a group a role", (Method::Post, "/v1/sso/grant"), run)
        .docs("Users have the roles of all their groups. A group's first role counts from their next login.")
        .examples(&[Example {
            command: "muster sso grant shop operator:shop-",
            says: "for names that begin with shop-",
        }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .audited(&["group", "role"])
        .positional(&["group", "role"])
        .text(roles)
}

async fn run(call: Call<Ports>, input: Input) -> Result<SsoView, OpError> {
    let (group, grant) = input.parse()?;
    super::change(&call, SsoChange::Grant(group, grant)).await
}
