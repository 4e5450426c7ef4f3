//! `group.list`: lists consumer groups.

use coordinator::{GroupsReply, GroupsRequest};
use metadata::CoordinatorKind;
use rpc::{Call, Example, Guard, Human, Method, NoInput, OpError, Operation, Role, Scope};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::replicas::{NodeGroups, of_nodes};
use crate::Ports;
use crate::common::{ask_every_node, node_name};

#[derive(Serialize, JsonSchema)]
struct Output {
    groups: Vec<GroupEntry>,
    /// Why some groups may be missing; usually empty.
    unreachable: Vec<String>,
    /// The replicas of Raft groups, as `GET /v1/replicas` lists them. Only here for programs that know no other way.
    nodes: Vec<NodeGroups>,
}

#[derive(Serialize, JsonSchema)]
struct GroupEntry {
    name: String,
    /// `Empty`, `PreparingRebalance`, `CompletingRebalance`, `Assigning`, `Reconciling` or `Stable`.
    state: String,
    /// `classic` if its members assign the partitions, `consumer` if the coordinator does.
    group_protocol: String,
    /// What its members are, such as `consumer` or `connect`; empty if it never had any.
    protocol_type: String,
    /// The node that coordinates it; null while nobody does.
    coordinator: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("group.list", "List consumer groups", (Method::Get, "/v1/groups"), run)
        .docs("Lists groups that have members or committed offsets.")
        .examples(&[Example { command: "muster group list", says: "all groups with their state" }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .aliases(&["ls"])
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    let (replies, failures) = super::ask_all(&call, &metadata, &GroupsRequest::List).await;
    let leaders = crate::topic::leaders(&asked);
    let coordinator = |name: &str| {
        let group = metadata.coordinator(CoordinatorKind::ConsumerGroups, name)?;
        leaders.get(&group).map(|(node, _)| node_name(&metadata, *node))
    };
    let mut groups = Vec::new();
    for reply in replies {
        let GroupsReply::Listed(listed) = reply else { continue };
        groups.extend(listed.into_iter().filter(|one| call.principal.sees(&one.group)).map(|one| GroupEntry {
            coordinator: coordinator(&one.group),
            name: one.group,
            state: one.state.as_str().to_owned(),
            group_protocol: one.kind.as_str().to_owned(),
            protocol_type: one.protocol_type,
        }));
    }
    groups.sort_by(|a, b| a.name.cmp(&b.name));
    let mut unreachable: Vec<String> = failures.into_iter().map(|failed| failed.message).collect();
    unreachable.dedup();
    drop(leaders);
    let nodes = if call.principal.may_everywhere(Role::Viewer) { of_nodes(&metadata, asked) } else { Vec::new() };
    Ok(Output { groups, unreachable, nodes })
}

fn text(output: &Value) -> String {
    let row = |group: &Value| {
        ["name", "state", "protocol_type", "group_protocol", "coordinator"]
            .map(|field| rpc::human::text(&group[field]))
            .to_vec()
    };
    let rows: Vec<_> = output["groups"].as_array().into_iter().flatten().map(row).collect();
    let mut text = match rows.is_empty() {
        true => "there are no consumer groups (Raft groups are listed by `muster replica list`)".to_owned(),
        false => rpc::human::table(&["NAME", "STATE", "TYPE", "PROTOCOL", "COORDINATOR"], &rows),
    };
    for reason in output["unreachable"].as_array().into_iter().flatten() {
        text.push_str("\nsome groups may be missing: ");
        text.push_str(&rpc::human::text(reason));
    }
    text
}
