//! `vm.explain`: why a virtual machine runs where it does, or nowhere.

use compute::{Host, Placement, place};
use ports::Ports;
use rpc::{Call, Column, Example, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ByName, VmView};
use crate::common::{ask_every_node, latest};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    vm: VmView,
    nodes: Vec<Verdict>,
}

/// Whether a node could run the VM now.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Verdict {
    node: String,
    /// `current`, `next` (the best of the others), `possible` or `no`.
    verdict: String,
    reason: String,
    /// Memory that is left without this VM.
    free_mib: u64,
    /// What the VM takes there, with its hypervisor.
    needed_mib: u64,
    /// What the node keeps for itself.
    reserve_mib: u64,
}

const COLUMNS: &[Column] =
    &[Column::plain("NODE", "/node"), Column::plain("VERDICT", "/verdict"), Column::plain("REASON", "/reason")];

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/explain");
    Operation::new("vm.explain", "Show which nodes can run a virtual machine, and why", route, run)
        .docs("Judges every node by the rules of placement, and tells whether the VM fails over when its node is lost.")
        .examples(&[Example {
            command: "muster vm explain web",
            says: "why web is Pending, or where it would go next",
        }])
        .positional_names(&["name"])
        .scope(Scope::EveryNode)
        .errors(READ_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let vm = crate::vm_lookup::find(&metadata, &input.name)?;
    let answers = ask_every_node(&call, &metadata).await;
    let status = |node| answers.iter().find(|it| it.record.member.node == node)?.answer.as_ref().ok();
    let mut hosts = metadata.vm_hosts(Some(vm.id), |node| status(node).is_some());
    for host in &mut hosts {
        host.without_kvm = status(host.node).and_then(|status| status.without_kvm.clone());
    }
    let demand = metadata.vm_demand(vm, &vm.spec);
    let others: Vec<Host> = hosts.iter().filter(|host| !vm.is_on(host.node)).cloned().collect();
    let next = place(&demand, &others);
    let judge = |host: &Host| {
        let (refusal, needed_mib) = (host.refusal(&demand), host.needed_mib(&vm.spec));
        let verdict = match next {
            _ if vm.is_on(host.node) => "current",
            _ if refusal.is_some() => "no",
            Placement::On { node, .. } if node == host.node => "next",
            _ => "possible",
        };
        let reason = refusal.unwrap_or_else(|| format!("{}; {needed_mib} MiB needed", host.offer(&vm.spec)));
        let (free_mib, reserve_mib) = (host.free_mib(&vm.spec), host.reserve_mib());
        Verdict { node: host.name.clone(), verdict: verdict.into(), reason, free_mib, needed_mib, reserve_mib }
    };
    Ok(Output {
        vm: super::view(&call, &metadata, vm, &crate::silent_nodes::SilentNodes::from_answers(&answers)),
        nodes: hosts.iter().map(judge).collect(),
    })
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.vm.name);
    let failover = human::one_line(&output.vm.failover);
    let nodes = human::table_of(COLUMNS, &output.nodes);
    format!("vm {name} is {}; failover: {failover}\n{nodes}", output.vm.state_text())
}
