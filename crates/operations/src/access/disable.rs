//! `access.disable`: switches logins off.

use auth::AccessMode;
use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};

use super::report::survey_all;
use super::status::Output;
use crate::common::latest;

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("access.disable", "Switch logins off", (Method::Post, "/v1/access/disable"), run)
        .docs(
            "Anyone who can connect to a Kafka listener can then read and write all topics, and the API answers \
             only on its own host. Users, roles, ACLs and tokens are kept for the next `access enable`.",
        )
        .examples(&[Example { command: "muster access disable", says: "open the cluster again" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .text(super::status::text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let (mut metadata, mode) = (latest(&call).await?, AccessMode::Off);
    if let Some(decoy_seed) = metadata.access.decoy_seed {
        metadata = super::change(&call, AccessChange::SetMode { mode, decoy_seed, admin: None }).await?;
    }
    Ok(Output { mode, survey: survey_all(&call, &metadata, metadata.applied).await })
}
