//! Causes audit entries and console lines, and monitors `__consumer_offsets`.

use std::collections::BTreeMap;

use auth::{AuditEntry, AuditPartition};
use base::VmIncarnation;
use compute::{VmOptions, VmSpec};
use coordinator::{GroupsReply, GroupsRequest};
use engine::{Reply, Request};
use metadata::{Command, CoordinatorKind, console_topic};
use rpc::Clock;
use workers::ConsoleLines;
use workers::ports::Node;

use super::{Client, running_members, writers};
use crate::background::process::ProcessHandle;
use crate::check::background::own_topics::{AUDITED, CONSOLE, OFFSETS};

/// The VM whose console is checked.
pub const PRINTER: &str = "printer";
/// So many audit entries, or console lines, make a batch that fits into the smallest simulated segment.
const UNWRITTEN_MAX: usize = 25;
const LINES_PER_BOOT: u64 = 100;

fn name_of(process: &ProcessHandle) -> String {
    format!("process {} of node {}", process.port.incarnation().0, process.id())
}

pub async fn audit(client: Client) {
    let mut number = 0;
    while !client.is_closing() {
        number += 1;
        if let Some(node) = client.some_member() {
            let mut outside = client.lock();
            let process = outside.processes[&node].clone();
            let unwritten = outside.own_topics.unwritten.entry(name_of(&process)).or_default();
            if unwritten.len() < UNWRITTEN_MAX {
                unwritten.push_back(number.to_string());
                let entry = AuditEntry::new("simulated", number.to_string(), Some(&name_of(&process)), None);
                process.audit.push(process.port.now(), AuditPartition::Changes, entry);
            }
        }
        client.pause(5, 60).await;
    }
    // The entries of a process that died may be lost with its memory.
    client
        .eventually(AUDITED, |outside| {
            running_members(outside).iter().find_map(|node| {
                let process = name_of(&outside.processes[node]);
                let entry = outside.own_topics.unwritten.get(&process)?.front()?;
                Some(format!("{process} never writes entry {entry}"))
            })
        })
        .await;
}

pub async fn print(client: Client) {
    let options = client.chance(50).then(Box::<VmOptions>::default);
    let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options };
    let create = Command::CreateVm { name: PRINTER.into(), spec };
    client.reach(|state| state.vm(PRINTER).is_none().then(|| create.clone())).await;
    let mut number = 0;
    while !client.is_closing() {
        number += 1;
        print_line(&client, number);
        client.pause(5, 100).await;
    }
    // The last fault may still cost lines, so the client prints until five in a row arrive.
    client.with(|outside| outside.awaited.insert(CONSOLE, "lines are still lost after the last fault".to_owned()));
    let mut arrived_in_a_row = 0;
    while arrived_in_a_row < 5 && print_line(&client, number + 1) {
        number += 1;
        client.pause(200, 300).await;
        let has_arrived = client.lock().own_topics.console_lines.contains(number.to_string().as_bytes());
        arrived_in_a_row = if has_arrived { arrived_in_a_row + 1 } else { 0 };
        client.count("console lines awaited");
    }
    client.with(|outside| outside.awaited.remove(CONSOLE));
}

/// Returns false if the VM has no running host, or another client has deleted the VM or its topic.
fn print_line(client: &Client, number: u64) -> bool {
    let outside = client.lock();
    let Some(vm) = outside.state.vm(PRINTER) else { return false };
    let Some(host) = vm.assignment.and_then(|assignment| outside.processes.get(&assignment.node)) else { return false };
    let incarnation = VmIncarnation(vm.epoch.0 + number / LINES_PER_BOOT);
    let lines =
        ConsoleLines { vm: vm.id, epoch: vm.epoch, incarnation, lines: vec![number.to_string()], settled: None };
    assert!(host.consoles.try_send(lines).is_ok(), "the worker takes no console lines");
    outside.state.topics.contains_key(&console_topic(PRINTER))
}

/// Other clients commit the offsets, and restore and delete topics with them.
pub async fn monitor_offsets(client: Client) {
    client.reach(|state| state.offsets_topic().is_none().then_some(Command::CreateOffsetsTopic)).await;
    loop {
        client.pause(100, 200).await;
        if !client.is_closing() {
            continue;
        }
        let Some(committed) = committed_offsets(&client).await else { continue };
        let mut outside = client.lock();
        let published = outside.own_topics.offsets.get(writers::GROUP).cloned().unwrap_or_default();
        if published == committed {
            outside.awaited.remove(OFFSETS);
            outside.counts.extend(committed.keys().map(|_| "published offsets compared"));
            return;
        }
        outside.awaited.insert(OFFSETS, format!("the topic has {published:?}, and the coordinator {committed:?}"));
    }
}

async fn committed_offsets(client: &Client) -> Option<BTreeMap<String, i64>> {
    let group = client.state().coordinator(CoordinatorKind::ConsumerGroups, writers::GROUP)?;
    let request = GroupsRequest::Offsets { group: writers::GROUP.into(), topics: None };
    let reply = client.ask(group, Request::Groups { group, request }).await?;
    let Reply::Groups(GroupsReply::Offsets(offsets)) = reply else { return None };
    let existing = offsets.iter().filter(|(topic, _)| client.state().topics.contains_key(*topic));
    existing.map(|(topic, offsets)| Some((topic.clone(), offsets.partitions.get(&0)?.offset))).collect()
}
