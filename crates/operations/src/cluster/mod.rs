//! The cluster as a whole.

use metadata::Command;
use ports::Ports;
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;

mod balance;
mod configure;
pub(crate) mod consensus;
pub(crate) mod declared;
pub(crate) mod hold;
pub(crate) mod release;
mod settings;
pub(crate) mod status;
mod tolerance;
pub(crate) mod version;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        balance::operation(),
        configure::operation(),
        consensus::operation(),
        hold::operation(),
        release::operation(),
        settings::operation(),
        status::operation(),
        version::operation(),
    ]
}

/// The cluster version after the change.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Held {
    /// The active cluster version.
    pub active: u16,
    /// The version at which it is held; null if it is not held.
    pub held_at: Option<u16>,
}

/// Holds or releases the cluster version.
async fn held(call: &Call<Ports>, order: Command) -> Result<Held, OpError> {
    let (_, metadata) = command(call, order).await?;
    Ok(Held { active: metadata.cluster_version.0, held_at: metadata.version_hold.map(|at| at.0) })
}
