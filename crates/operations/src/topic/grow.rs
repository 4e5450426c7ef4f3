//! `topic.grow`: adds partitions to a topic.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::TopicView;
use crate::common::{age_ms, command, latest};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// How many partitions it has afterwards.
    #[schemars(range(min = 1, max = 1024))]
    partitions: u32,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("topic.grow", "Add partitions to a topic", (Method::Post, "/v1/topics/{name}/grow"), run)
        .docs("Records stay where they are, but new ones with the same key may go to another partition. This is irreversible.")
        .examples(&[Example { command: "muster topic grow orders --partitions 6", says: "six partitions in all" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .audited(&["partitions"])
        .positional(&["name"])
        .short(&[("partitions", 'p')])
        .text(|topic: TopicView| format!("topic {} has {} partitions", human::one_line(&topic.name), topic.partitions))
}

async fn run(call: Call<Ports>, Input { name, partitions }: Input) -> Result<TopicView, OpError> {
    rights::topic(&call, Role::Operator, &name)?;
    let replication_factor = super::find(&*latest(&call).await?, &name)?.replication_factor;
    let (_, metadata) =
        command(&call, Command::GrowTopic { name: name.clone(), partitions, replication_factor }).await?;
    let topic = super::find(&metadata, &name)?;
    Ok(super::view(&metadata, topic, age_ms(&call, topic.created)))
}
