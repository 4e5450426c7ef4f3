//! Deletes the history and restarts a VM now and then, and expects both to come back.

use compute::{VmDesired, VmSpec};
use metadata::{Command, HISTORY_TOPIC};

use super::{Client, running_members};
use crate::background::twins::gauges::INTERVAL;
use crate::check::background::own_topics::HISTORY;

const VM: &str = "restarted";
const RESTARTED: &str = "a restart never leaves a VM stopped";

pub async fn run(client: Client) {
    let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
    client
        .reach(|state| state.vm(VM).is_none().then(|| Command::CreateVm { name: VM.into(), spec: spec.clone() }))
        .await;
    while !client.is_closing() {
        let delete = Command::DeleteTopic { name: HISTORY_TOPIC.into() };
        client.command(if client.chance(10) { delete } else { Command::RestartVm { name: VM.into() } }).await;
        if client.state().vm(VM).is_some_and(|vm| vm.desired == VmDesired::Stopped && vm.reason.is_empty()) {
            client.with(|outside| outside.check(RESTARTED, Err(format!("{VM} is to stay stopped"))));
        }
        client.pause(INTERVAL.0, 4 * INTERVAL.0).await;
    }
    let since_ms = client.lock().now / crate::time::ms(1);
    client
        .eventually(HISTORY, |outside| {
            let is_behind = |node: &base::NodeId| {
                outside.own_topics.sampled.get(node.to_string().as_bytes()).and_then(|times| times.last())
                    <= Some(&since_ms)
            };
            running_members(outside)
                .into_iter()
                .find(is_behind)
                .map(|node| format!("node {node} writes no more samples"))
        })
        .await;
    client.count("histories awaited");
}
