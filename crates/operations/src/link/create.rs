//! `link.create`: begins to copy another cluster.

use metadata::Command;
use metadata::links::LinkChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{Settings, probe};
use crate::common::{command, latest};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// How many topics of the source it selects at present.
    topics: usize,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.create", "Follow the topics of a Kafka or another muster", (Method::Post, "/v1/links"), run)
        .docs("Records keep their offsets. Settings, ACLs and the positions of groups are copied too. The topics are read-only until `link promote`.")
        .examples(&[Example { command: "muster link create old --from kafka-1:9092", says: "copy all topics" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["name", "from"])
        .positional(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, settings: Settings) -> Result<Output, OpError> {
    let name = settings.name.clone();
    let spec = settings.applied_to(Default::default())?;
    let source = probe(&call, &*latest(&call).await?, &name, &spec).await?;
    command(
        &call,
        Command::ChangeLink { name: name.clone(), change: LinkChange::Create(Box::new(spec), source.cluster) },
    )
    .await?;
    Ok(Output { name, topics: source.topics.len() })
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.name);
    format!("link {name} follows {}; see `muster link status {name}`", human::count(output.topics, "topic"))
}
