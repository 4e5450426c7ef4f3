//! `topic.reassign`: moves the replicas of a partition.

use metadata::{Command, Reassignment};
use ports::{Ports, unexpected};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, find_node, latest};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// The partition's number.
    partition: u32,
    /// The nodes that are to store it, by name or id. The first is the preferred leader.
    #[serde(default)]
    to: Vec<String>,
    /// Undo the reassignment in progress.
    #[serde(default)]
    cancel: bool,
    /// Let muster place the replicas again.
    #[serde(default)]
    automatic: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The nodes that store the partition now.
    replicas: Vec<String>,
    /// The nodes that are to store it; null if muster chooses them.
    assigned: Option<Vec<String>>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/topics/{name}/reassign");
    Operation::new("topic.reassign", "Move a partition to other nodes", route, run)
        .docs(
            "Returns once the move has begun; `muster topic describe` shows how far it is. The partition stays available. \
                 Its replicas remain on these nodes, unless one of them is lost or leaves.",
        )
        .examples(&[
            Example {
                command: "muster topic reassign orders --partition 0 --to n2 --to n3 --to n4",
                says: "three replicas, led by n2",
            },
            Example { command: "muster topic reassign orders --partition 0 --cancel", says: "back to where it was" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .positional(&["name"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    let metadata = latest(&call).await?;
    let wanted = match (&input.to[..], input.cancel, input.automatic) {
        ([], true, false) => Reassignment::Cancel,
        ([], false, true) => Reassignment::Automatic,
        (to @ [_, ..], false, false) => {
            Reassignment::To(to.iter().map(|node| find_node(&metadata, node)).collect::<Result<_, _>>()?)
        }
        _ => return Err(OpError::field("to", "or `cancel` or `automatic` is needed, and only one of them")),
    };
    let topic = super::find(&metadata, &input.name)?;
    let (_, group) = super::chosen(topic, Some(input.partition))?.pop().ok_or_else(unexpected)?;
    let (_, metadata) = command(&call, Command::Reassign { group, wanted }).await?;
    Ok(Output { replicas: super::replica_names(&metadata, group).0, assigned: super::assigned_names(&metadata, group) })
}

fn text(output: Output) -> String {
    let replicas = human::list(&output.replicas);
    match &output.assigned {
        None => format!("the partition is on {replicas}, and is placed automatically"),
        Some(assigned) => format!("the partition is on {replicas}, and is assigned to {}", human::list(assigned)),
    }
}
