//! `beam.detach`: disconnects from an Erlang cluster.

use base::ErrorCode;
use metadata::{BeamChange, Command, samples_topic};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder;
use crate::common::command;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The attached Erlang cluster.
    #[schemars(length(max = 63))]
    name: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// The topic with its samples, which is kept.
    topic: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/beam/clusters/{name}");
    Operation::new("beam.detach", "Detach an Erlang cluster and forget its cookie", route, run)
        .docs("Connections are closed and traces end. Samples are kept until they expire, or their topic is deleted.")
        .examples(&[Example { command: "muster beam detach shop", says: "stop watching shop" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .always_audited()
        .escaped_text(render)
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Output, OpError> {
    let detached = command(&call, Command::ChangeBeam { name: name.clone(), change: BeamChange::Detach }).await;
    detached.map_err(|error| match error.code {
        ErrorCode::NotFound => holder::find(&call, &call.context.core.metadata(), &name).err().unwrap_or(error),
        _ => error,
    })?;
    Ok(Output { topic: samples_topic(&name), name })
}

fn render(Output { name, topic }: Output) -> String {
    format!("detached {name}; its samples stay in the topic {topic}")
}
