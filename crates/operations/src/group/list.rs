//! `group.list`: lists consumer groups.

use metadata::CoordinatorKind;
use ports::{Ports, node_name};
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation, Role, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replicas::{NodeGroups, of_nodes};
use crate::common::ask_every_node;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    groups: Vec<GroupEntry>,
    /// Why some groups may be missing; usually empty.
    unreachable: Vec<String>,
    /// The replicas of Raft groups, as `GET /v1/replicas` lists them. Only here for programs that know no other way.
    nodes: Vec<NodeGroups>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct GroupEntry {
    name: String,
    /// `Empty`, `PreparingRebalance`, `CompletingRebalance`, `Assigning`, `Reconciling` or `Stable`.
    state: String,
    /// `classic` if its members assign the partitions, `consumer` if the coordinator does, `share` for a queue.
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
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    let (listed, mut unreachable) = super::list_all(&call, &metadata).await;
    let leaders = crate::common::leaders(&asked);
    let coordinator = |name: &str| {
        let group = metadata.coordinator(CoordinatorKind::ConsumerGroups, name)?;
        leaders.get(&group).map(|(node, _)| node_name(&metadata, *node))
    };
    let groups = listed.into_iter().map(|one| GroupEntry {
        coordinator: coordinator(&one.group),
        name: one.group,
        state: one.state.as_str().to_owned(),
        group_protocol: one.kind.as_str().to_owned(),
        protocol_type: one.protocol_type,
    });
    let groups = groups.collect();
    unreachable.dedup();
    drop(leaders);
    let nodes = if call.principal.may_everywhere(Role::Viewer) { of_nodes(&metadata, asked) } else { Vec::new() };
    Ok(Output { groups, unreachable, nodes })
}

fn text(output: Output) -> String {
    let row = |it: GroupEntry| {
        vec![it.name, it.state, it.protocol_type, it.group_protocol, it.coordinator.unwrap_or_default()]
    };
    let rows: Vec<_> = output.groups.into_iter().map(row).collect();
    let table = if rows.is_empty() {
        "there are no consumer groups (Raft groups are listed by `muster replica list`)".to_owned()
    } else {
        human::table(&["NAME", "STATE", "TYPE", "PROTOCOL", "COORDINATOR"], &rows)
    };
    table + &super::unreachable_text(&output.unreachable)
}
