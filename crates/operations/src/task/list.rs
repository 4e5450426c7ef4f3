//! `task.list`: lists the tasks of every node's supervision tree.

use futures::future::join_all;
use metadata::NodeRecord;
use ports::{Ports, TaskView};
use rpc::{Call, Example, Method, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{fan_out_deadline, find_node, within};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only tasks of this node, by name or id.
    node: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    nodes: Vec<NodeTasks>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeTasks {
    node: String,
    id: u64,
    /// Whether the node answered.
    reachable: bool,
    /// Why it did not answer; otherwise empty.
    reason: String,
    tasks: Vec<TaskView>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("task.list", "List the tasks of every node's supervision tree", (Method::Get, "/v1/tasks"), run)
        .docs("Asks all nodes at once for up to 2 s. Nodes that do not answer are listed with the reason.")
        .examples(&[
            Example { command: "muster task list", says: "all tasks, how often they restarted, and why" },
            Example { command: "muster task list --node node2", says: "only the tasks of node2" },
        ])
        .scope(Scope::EveryNode)
        .errors(&[base::ErrorCode::NotFound])
        .aliases(&["ls"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let only = input.node.as_deref().map(|wanted| find_node(&metadata, wanted)).transpose()?;
    let deadline = fan_out_deadline(&call);
    let one = |record: &NodeRecord| {
        let (node, name) = (record.member.node, record.member.name.clone());
        let (answer, call) = (call.context.tasks.list(node, deadline), &call);
        async move {
            let (tasks, reason) = match within(call, deadline, answer).await {
                Ok(tasks) => (tasks, None),
                Err(error) => (Vec::new(), Some(error.message)),
            };
            NodeTasks { node: name, id: node.0, reachable: reason.is_none(), reason: reason.unwrap_or_default(), tasks }
        }
    };
    let wanted = metadata.nodes.values().filter(|record| only.is_none_or(|node| node == record.member.node));
    Ok(Output { nodes: join_all(wanted.map(one)).await })
}

fn text(output: Output) -> String {
    let mut rows = Vec::new();
    for NodeTasks { node, reachable, reason, tasks, .. } in output.nodes {
        if !reachable {
            rows.push(vec![node.clone(), "-".into(), "unreachable".into(), String::new(), String::new(), reason]);
        }
        for task in tasks {
            let since = human::duration(task.since_ms);
            let cause = task.cause.unwrap_or_default();
            rows.push(vec![node.clone(), task.path, task.state, since, task.restarts.to_string(), cause]);
        }
    }
    human::table(&["NODE", "TASK", "STATE", "SINCE", "RESTARTS", "CAUSE"], &rows)
}
