//! `vm.update`: changes the image or settings of a virtual machine.

use std::path::Path;

use base::{ClusterVersion, NodeId};
use compute::{Placement, VmRecord, VmSpec, place};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::VmView;
use super::program::variable_name;
use super::settings::{Settings, default_options, must_be, with_flags};
use crate::common::latest;
use crate::warned::Warned;

pub(super) const WAIT: FollowUp = FollowUp {
    flag: "wait",
    operation: "vm.wait",
    help: "Wait until it has run for 5 s and is healthy; fail if it crashes or restarts",
};

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    #[serde(flatten)]
    settings: Settings,
    /// Settings to remove, such as `publish`, `health-cmd`, `env:NAME` or `file:PATH`.
    #[serde(default)]
    #[schemars(length(max = 1_024))]
    unset: Vec<String>,
    /// Erase the earlier settings that `vm rollback` would restore, with their variables and files.
    #[serde(default)]
    forget_previous: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Output {
    /// False if it had these settings already.
    changed: bool,
    #[serde(flatten)]
    vm: VmView,
    /// Consequences that you may not expect, each with what to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let operation = Operation::new("vm.update", "Change the image or settings of a virtual machine", (Method::Post, "/v1/vms/{name}/update"), run)
        .docs(
            "Settings that are not given stay as they are. Environment variables and files are added; any other list is \
             replaced. A running VM is stopped and started again, on another node if it no longer fits on its own. New egress \
             rules alone need no restart, and also end open connections. Give the \
             same image again to get what its name means now. `vm rollback` undoes an update.",
        )
        .examples(&[
            Example { command: "muster vm update web --image web:2 --wait", says: "restart web from another image" },
            Example { command: "muster vm update web -e MODE=live --unset env:DEBUG", says: "change its environment" },
        ])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|output| text(output, "is updated"));
    with_flags(operation).follow_up(WAIT)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    input.settings.authorize(&call, &metadata)?;
    let vm = crate::vm_lookup::find(&metadata, &input.name)?;
    let mut spec = vm.spec.clone();
    let mut removed = input.unset.iter().filter(|setting| !input.settings.replaces(setting));
    removed.try_for_each(|setting| unset(&mut spec, setting))?;
    let of_clone = input.settings.open_clone_warning(&metadata, Some(&spec));
    let spec = input.settings.apply(&metadata, spec)?;
    let mut output = replace_spec(&call, &metadata, vm, spec).await?;
    output.warnings.extend(of_clone);
    // Earlier cluster versions keep no settings.
    if input.forget_previous && metadata.too_early(ClusterVersion::V4).is_none() {
        super::change(&call, &vm.name, Command::ForgetPreviousVmSpec { vm: vm.id }).await?;
        output.changed |= vm.previous_spec().is_some();
    }
    Ok(output)
}

pub(super) async fn replace_spec(
    call: &Call<Ports>,
    metadata: &Metadata,
    vm: &VmRecord,
    spec: VmSpec,
) -> Result<Output, OpError> {
    if spec == vm.spec {
        return Ok(Output { changed: false, vm: super::current_view(call, metadata, vm).await, warnings: Vec::new() });
    }
    crate::rights::require_vm_roles(call, &spec)?;
    crate::rights::authorize_entrance_ports(call, Some(&vm.spec), &spec)?;
    let stay_on = stay_on(metadata, vm, &spec)?;
    let update = Command::UpdateVm { vm: vm.id, revision: vm.revision(), spec, stay_on };
    let updated = super::change(call, &vm.name, update).await?;
    let warnings = super::egress::confirm(call, vm).await.into_iter().collect();
    Ok(Output { changed: true, vm: updated.ok_or_else(|| crate::vm_lookup::missing(metadata, &vm.name))?, warnings })
}

/// Its node, if the new settings fit there. Refuses to stop a VM for settings that fit nowhere.
pub(super) fn stay_on(metadata: &Metadata, vm: &VmRecord, spec: &VmSpec) -> Result<Option<NodeId>, OpError> {
    let (hosts, demand) = (metadata.vm_hosts(Some(vm.id), |_| true), metadata.vm_demand(vm, spec));
    let Some(mut own) = hosts.iter().find(|host| vm.is_on(host.node)).cloned() else { return Ok(None) };
    // It may keep what it has, even on a node that would not take it now.
    own.closed = None;
    if spec.memory_mib <= vm.spec.memory_mib {
        own.memory_mib = u64::MAX;
    }
    if own.refusal(&demand).is_none() {
        return Ok(Some(own.node));
    }
    match place(&demand, &hosts) {
        Placement::On { .. } => Ok(None),
        Placement::Nowhere { reason } => {
            let message = format!("VM {} is unchanged, because with these settings {reason}", vm.name);
            Err(OpError::failed_precondition(message))
        }
    }
}

pub(crate) fn unset(spec: &mut VmSpec, setting: &str) -> Result<(), OpError> {
    let options = spec.options.get_or_insert_with(default_options);
    let program = &mut options.program;
    let (name, key) = setting.split_once(':').map_or((setting, None), |(name, key)| (name, Some(key)));
    match (name.replace('_', "-").as_str(), key) {
        ("env", _) => program.env.retain(|variable| key.is_some_and(|key| key != variable_name(variable))),
        ("file" | "files", _) => program
            .files
            .retain(|file| key.is_some_and(|key| key.is_empty() || !Path::new(&file.path).starts_with(key))),
        ("secret", None) => program.secrets = None,
        ("secret", Some(name)) => program.secrets.iter_mut().for_each(|all| all.retain(|secret| secret.name != name)),
        ("command", None) => program.command.clear(),
        ("entrypoint", None) => program.entrypoint = None,
        ("user", None) => program.user = None,
        ("workdir", None) => program.workdir = None,
        ("stop-signal", None) => program.stop_signal = None,
        ("stop-grace", None) => program.stop_grace_ms = None,
        ("pid-1", None) => program.pid_1 = None,
        ("hostname", None) => program.hostname = None,
        ("health-cmd", None) => program.health = None,
        ("restart", None) => options.policy.restart = default_options().policy.restart,
        ("failover", None) => options.policy.failover = default_options().policy.failover,
        ("node", None) => spec.node = None,
        ("node-label", None) => options.policy.labels.clear(),
        ("spread", None) => options.policy.spread = None,
        ("publish", None) => options.network.publish.clear(),
        ("egress", None) => options.network.egress = None,
        ("role", None) => options.roles = None,
        ("volume", None) => options.disks.volumes.clear(),
        ("folder", None) => options.disks.folders = None,
        ("add-host", None) => program.extra_hosts = None,
        ("keep-root", None) => options.disks.keep_root = false,
        ("root-size", None) => options.disks.root_bytes = None,
        ("cpu-percent", None) => options.limits.cpu_percent = None,
        ("io-rate", None) => options.limits.io_bytes_per_second = None,
        ("iops", None) => options.limits.io_operations_per_second = None,
        ("cloud-init", None) => options.cloud_init = None,
        _ => return Err(must_be("unset", "an optional setting, such as publish, health-cmd or env:NAME", setting)),
    }
    Ok(())
}

pub(super) fn text(output: Output, done: &str) -> String {
    let name = human::one_line(&output.vm.name);
    Warned { result: output.vm, warnings: output.warnings }.text(|vm| {
        if output.changed {
            format!("vm {name} {done} (now {})", vm.state_text())
        } else {
            format!("vm {name} has these settings already")
        }
    })
}
