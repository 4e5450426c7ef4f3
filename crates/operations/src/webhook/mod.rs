//! Webhooks. They are for administrators: nodes send requests to whatever address a webhook names.

mod create;
mod delete;
mod list;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Format {
    #[default]
    Json,
    Text,
}

pub(crate) fn operations() -> [rpc::Operation<ports::Ports>; 3] {
    [create::operation(), delete::operation(), list::operation()]
}
