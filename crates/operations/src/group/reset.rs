//! `group.reset`: changes where a consumer group goes on.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, READ_ERRORS, Role, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::GROUP_ERRORS;
use crate::common::latest;
use crate::coordinators::offsets::Progress;
use crate::rights;
use crate::topic::position::Position;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The group's name. A group that does not exist yet is created.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// The topic that it is to read from there.
    #[schemars(length(min = 1, max = 249))]
    topic: String,
    /// Where to go on: `earliest`, `latest`, an offset, or a time such as 2026-01-31T10:00:00Z.
    to: String,
    /// Change only this partition.
    partition: Option<u32>,
    /// Only say what would be done.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    topic: String,
    /// The next offset to read, by partition.
    offsets: BTreeMap<usize, i64>,
    /// Whether that was only computed.
    dry_run: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Put, "/v1/groups/{name}/offsets");
    Operation::new("group.reset", "Change where a consumer group continues", route, run)
        .docs("Stop the group's consumers first: a group with members is refused.")
        .examples(&[
            Example {
                command: "muster group reset billing --topic orders --to earliest",
                says: "read everything again",
            },
            Example {
                command: "muster group reset billing --topic orders --to 2026-01-31T10:00:00Z --dry-run",
                says: "show the offsets of that time",
            },
        ])
        .permission(Permission::Operate)
        .positional_names(&["name"])
        .audited(&["topic", "to"])
        .scope(Scope::Owner)
        .idempotency(Idempotency::Idempotent)
        .errors(READ_ERRORS)
        .errors(GROUP_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Viewer, &input.topic)?;
    let to = Position::parse("to", &input.to)?;
    let metadata = latest(&call).await?;
    let topic = crate::topic::find(&metadata, &input.topic)?;
    let wanted = crate::topic::chosen(topic, input.partition)?;
    let locate = |(partition, group)| {
        let call = &call;
        async move { Ok::<_, OpError>((partition, to.locate(call, group).await?)) }
    };
    let offsets: BTreeMap<usize, i64> = try_join_all(wanted.into_iter().map(locate)).await?.into_iter().collect();
    if !input.dry_run {
        Progress::for_reset(input.name.clone(), topic).commit(&call, offsets.clone()).await?;
    }
    Ok(Output { name: input.name, topic: input.topic, offsets, dry_run: input.dry_run })
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.name);
    let topic = human::one_line(&output.topic);
    let verb = if output.dry_run { "would continue" } else { "continues" };
    let rows: Vec<_> =
        output.offsets.iter().map(|(partition, offset)| vec![partition.to_string(), offset.to_string()]).collect();
    format!("{name} {verb} in {topic} at\n\n{}", human::table(&["PARTITION", "OFFSET"], &rows))
}
