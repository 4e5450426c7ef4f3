//! `topic.wait`: follows the reassignments of a topic.

use metadata::Metadata;
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, FollowUp, Guard, Method, OpError, Operation, READ_ERRORS, Role, Scope, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::{NodeAnswer, latest};
use crate::moves::{self, Progress, State};
use crate::rights;

pub(super) const FLAG: FollowUp =
    FollowUp { flag: "wait", operation: "topic.wait", help: "Wait until it has moved, showing the progress" };

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// How long to wait, in seconds; by default as long as it takes.
    timeout_s: Option<u32>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}/wait");
    Operation::streaming("topic.wait", "Wait until the reassignments of a topic are complete", route, run)
        .docs("Shows how much is left to copy whenever that changes.")
        .examples(&[Example { command: "muster topic wait orders", says: "after `topic reassign`" }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .errors(READ_ERRORS)
        .positional(&["name"])
        .text(moves::text)
}

async fn run(call: Call<Ports>, Input { name, timeout_s }: Input) -> Result<Typed<Progress>, OpError> {
    rights::topic(&call, Role::Viewer, &name)?;
    super::find(&*latest(&call).await?, &name)?;
    Ok(moves::follow(call, timeout_s, move |metadata, asked| look(metadata, asked, &name)))
}

fn look(metadata: &Metadata, asked: &[NodeAnswer], name: &str) -> Result<State, OpError> {
    let mut moving = super::find(metadata, name).map_err(|error| OpError { hint: None, ..error })?.partitions.clone();
    moving.retain(|group| metadata.partitions.get(group).is_some_and(|it| it.reassignment().is_some()));
    if moving.is_empty() {
        return Ok(State::Done(format!("topic {name} has no reassignment in progress")));
    }
    let backlog = moves::backlog(asked, |group| moving.contains(&group));
    Ok(State::Moving(format!("moving {}{backlog}", count(moving.len(), "partition"))))
}
