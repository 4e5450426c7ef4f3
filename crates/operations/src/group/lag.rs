//! `group.lag`: how far behind all consumer groups are.

use coordinator::{GroupsReply, GroupsRequest};
use futures::future::join_all;
use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation, READ_ERRORS, Role, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::ask_every_node;
use crate::rights;

const GROUPS_AT_ONCE: usize = 64;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only groups with offsets in this topic, and only their lag there.
    #[schemars(length(min = 1, max = 249))]
    topic: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    groups: Vec<GroupLag>,
    /// Why some groups may be missing; usually empty.
    unreachable: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct GroupLag {
    name: String,
    /// As in `group list`.
    state: String,
    /// The topics in which it has committed offsets.
    topics: Vec<String>,
    /// Records after these offsets; null while the end of a partition is unknown.
    lag: Option<i64>,
}

const COLUMNS: &[Column] = &[
    Column::plain("NAME", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("LAG", "/lag"),
    Column::plain("TOPICS", "/topics"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("group.lag", "Show how far behind each consumer group is", (Method::Get, "/v1/group-lag"), run)
        .docs("Counts the records after each group's committed offsets that are still kept. `group describe` shows them by partition.")
        .examples(&[Example {
            command: "muster group lag --topic orders",
            says: "who reads orders, and who is behind",
        }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .errors(READ_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    if let Some(topic) = &input.topic {
        rights::topic(&call, Role::Viewer, topic)?;
        crate::topic::find(&*crate::topic::metadata_with(&call, topic).await?, topic)?;
    }
    let metadata = call.context.core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    let leaders = crate::common::leaders(&asked);
    let (listed, mut unreachable) = super::list_all(&call, &metadata).await;
    let mut groups = Vec::new();
    for some in listed.chunks(GROUPS_AT_ONCE) {
        let request = |group: &str| GroupsRequest::Offsets { group: group.to_owned(), topics: None };
        let asked: Vec<_> = some
            .iter()
            .map(|one| crate::coordinators::ask(&call, &metadata, &one.group, request(&one.group)))
            .collect();
        for (reply, one) in join_all(asked).await.into_iter().zip(some) {
            let reply = reply.map_err(|error| unreachable.push(error.message));
            let Ok(GroupsReply::Offsets(mut offsets)) = reply else { continue };
            offsets.retain(|topic, offsets| {
                let wanted = input.topic.as_ref().is_none_or(|only| only == topic);
                wanted && metadata.has_topic(topic, offsets.topic_id) && rights::sees_topic(&call, topic)
            });
            let each = offsets.iter().flat_map(|(topic, it)| it.partitions.iter().map(move |one| (topic, one)));
            let lags = each.map(|(topic, (partition, committed))| {
                Some(committed.lag(&crate::topic::kept_offsets(&metadata, &leaders, topic, *partition)?))
            });
            let lag = lags.sum();
            if input.topic.is_none() || !offsets.is_empty() {
                let topics = offsets.into_keys().collect();
                groups.push(GroupLag { name: one.group.clone(), state: one.state.as_str().into(), topics, lag });
            }
        }
    }
    unreachable.dedup();
    Ok(Output { groups, unreachable })
}

fn text(output: Output) -> String {
    let table = if output.groups.is_empty() {
        "no consumer groups".to_owned()
    } else {
        human::table_of(COLUMNS, &output.groups)
    };
    table + &super::unreachable_text(&output.unreachable)
}
