//! `vm.create`: creates a virtual machine and starts it.

use std::sync::Arc;

use base::limits::VMS_MAX;
use base::{ClusterVersion, ErrorCode};
use compute::{VmDesired, VmRecord};
use futures::future::{Either, select};
use metadata::{Command, Metadata};
use ports::{Ports, node_name};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::VmView;
use super::settings::{Settings, default_options, with_flags};
use crate::common::{command, command_again, latest};
use crate::rights;
use crate::vm_lookup::deletion_deadline;
use crate::warned::Warned;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// Lower-case letters, digits and `-`, as in a host name.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    #[serde(flatten)]
    settings: Settings,
    /// The program waits for a client, which has its input and output, as with `muster run`.
    #[serde(default)]
    attached: bool,
    /// Delete the VM and its console when this lease ends (see `muster lease grant`).
    owner: Option<u64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let operation = Operation::new("vm.create", "Create a virtual machine and start it", (Method::Post, "/v1/vms"), run)
        .docs(
            "Returns once the VM is recorded; a node is chosen and the hypervisor started afterwards. While no node can \
             run it, the VM stays Pending and shows the reason. Its console is the topic vm.NAME.console, which starts \
             empty: the console of a deleted VM of the same name is removed. If that VM is still being deleted, the call \
             waits for it.",
        )
        .examples(&[
            Example { command: "muster vm create web", says: "1 CPU, 128 MiB of memory, the built-in image" },
            Example { command: "muster vm create web --cpus 2 --memory-mib 512 --node node2", says: "a larger VM, only on node2" },
            Example { command: "muster vm create web -p 8080:80 -- httpd -f", says: "a service, at port 8080 of its node" },
            Example { command: "muster vm create web --wait", says: "create it and follow its progress until it runs" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .text(text);
    with_flags(operation)
}

fn text(vm: Warned<VmView>) -> String {
    vm.text(|vm| format!("vm {} is created; its console is the topic {}", vm.name, vm.console_topic))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Warned<VmView>, OpError> {
    let name = input.name;
    metadata::valid_vm_name(&name).map_err(|reason| OpError::field("name", format!("is refused: {reason}")))?;
    let metadata = latest(&call).await?;
    input.settings.authorize(&call, &metadata)?;
    if let Some(lease) = input.owner {
        rights::lease(&call, base::LeaseId(lease)).await?;
    }

    let mut options = default_options();
    options.program.attached = input.attached;
    options.policy.owner = input.owner;
    let warnings = input.settings.open_clone_warning(&metadata, None).into_iter().collect();
    let mut spec = input.settings.create(&metadata, options)?;
    crate::rights::require_vm_roles(&call, &spec)?;
    crate::rights::authorize_entrance_ports(&call, None, &spec)?;
    if let Some(reason) = metadata.too_early(ClusterVersion::V3) {
        // Older nodes cannot store options, so only the default ones are accepted, and are left out of the command.
        if spec.options != Some(default_options()) {
            let hint = "until then a VM can only be given CPUs, memory and a node";
            return Err(OpError::new(ErrorCode::UnsupportedVersion, reason).hint(hint));
        }
        spec.options = None;
    }

    // VMs that are being deleted may still hold the name or the volumes.
    let metadata = await_deletion(&call, &name).await?;
    match &spec.options {
        Some(options) => {
            for mount in &options.disks.volumes {
                crate::volume::outwait_deleted_vms(&call, &mount.name).await?;
            }
        }
        None => delete_console(&call, &metadata, &name).await?,
    }

    let created = command(&call, Command::CreateVm { name: name.clone(), spec }).await;
    let hint = format!("`muster vm inspect {name}` shows it; choose another name for a new one");
    let (_, metadata) = created.map_err(|error| error.hint_if(ErrorCode::AlreadyExists, hint))?;
    let vm = crate::vm_lookup::find(&metadata, &name)?;
    Ok(Warned { result: super::current_view(&call, &metadata, vm).await, warnings })
}

/// Waits until no VM of that name is being deleted, and returns the cluster's state at that point.
async fn await_deletion(call: &Call<Ports>, name: &str) -> Result<Arc<Metadata>, OpError> {
    let deadline = deletion_deadline(call);
    let mut metadata = call.context.core.metadata();
    while let Some(vm) = metadata.vm(name).filter(|vm| vm.desired == VmDesired::Deleted) {
        let changed = call.context.core.metadata_after(metadata.applied);
        metadata = match select(changed, call.clock.sleep_until(deadline)).await {
            Either::Left((metadata, _)) => metadata,
            Either::Right(_) => return Err(still_being_deleted(&metadata, vm)),
        };
    }
    Ok(metadata)
}

fn still_being_deleted(metadata: &Metadata, vm: &VmRecord) -> OpError {
    let name = &vm.name;
    let place = match vm.assignment {
        Some(assignment) => format!(" on {}", node_name(metadata, assignment.node)),
        None => String::new(),
    };
    let message = format!("the previous VM {name} is still being deleted{place}");
    OpError::new(ErrorCode::AlreadyExists, message).hint(format!(
        "its guest may still be writing out its volumes, or that node is down; `muster vm wait {name} --until gone` \
         waits for it"
    ))
}

/// Removes the console that an earlier VM left behind. From cluster version 3 on, `CreateVm` removes it.
async fn delete_console(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<(), OpError> {
    let console = metadata::console_topic(name);
    // Keep the old console if the creation is going to be refused.
    let will_be_refused = metadata.vm(name).is_some() || metadata.vms.len() >= VMS_MAX;
    if will_be_refused || !metadata.topics.contains_key(&console) {
        return Ok(());
    }
    match command_again(call, call.deadline, Command::DeleteTopic { name: console }).await {
        // Another call has deleted the topic first, or has created the VM. In the second case `CreateVm` is refused next.
        Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::FailedPrecondition) => Ok(()),
        outcome => outcome.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use base::{NodeId, VmEpoch, VmId, VmIncarnation};
    use compute::{VmReport, VmReportEvent};
    use serde_json::json;

    use super::*;
    use crate::testing::World;
    use ports::Core;

    fn console(world: &World) -> base::TopicId {
        Core::metadata(world).topics["vm.web.console"].topic_id
    }

    #[test]
    fn a_vm_that_is_being_deleted_is_waited_for_and_leaves_no_console() {
        let world = World::new(1);
        world.value("vm.create", json!({ "name": "web" })).unwrap();
        world.vm_events("web", 1, &[VmReportEvent::Started]);
        let before = console(&world);
        assert_eq!(world.value("vm.delete", json!({ "name": "web" })).unwrap()["gone"], false);
        assert_eq!(console(&world), before, "it can still be read");

        // Its node does not answer, and the time is up.
        let error = world.value("vm.create", json!({ "name": "web" })).unwrap_err();
        let says = "the previous VM web is still being deleted on node1";
        assert_eq!((error.code, error.message.as_str()), (ErrorCode::AlreadyExists, says));

        world.patient();
        let created = std::thread::scope(|scope| {
            let creating = scope.spawn(|| world.value("vm.create", json!({ "name": "web" })).unwrap());
            let (vm, epoch, incarnation) = (VmId(1), VmEpoch(1), VmIncarnation(1));
            let report = VmReport { vm, epoch, incarnation, event: VmReportEvent::Removed };
            world.apply(Command::ReportVm { node: NodeId(1), report });
            creating.join().unwrap()
        });
        assert_eq!(created["id"], 2);
        assert_ne!(console(&world), before);
    }

    #[test]
    fn a_refused_creation_keeps_the_console() {
        let world = World::new(1);
        world.value("vm.create", json!({ "name": "web" })).unwrap();
        let before = console(&world);
        assert!(world.value("vm.create", json!({ "name": "web" })).is_err());
        world.value("vm.delete", json!({ "name": "web" })).unwrap();
        assert!(world.value("vm.create", json!({ "name": "web", "node": "node9" })).is_err());
        assert_eq!(console(&world), before);
    }

    #[test]
    fn more_cpus_than_emulators_have_are_refused_unless_a_node_may_have_kvm() {
        let world = World::new(2);
        let emulate = |node: u64| {
            let mut member = Core::metadata(&*world).nodes[&NodeId(node)].member.clone();
            member.capabilities.accelerator = "tcg".into();
            assert_eq!(world.apply(Command::UpdateNode { member }), metadata::CommandResult::Done);
        };
        let create = |name: &str, node: Option<&str>| {
            world.value("vm.create", json!({ "name": name, "cpus": 256, "node": node })).map_err(|error| error.message)
        };
        emulate(1);
        let refused = Err("`cpus` must be at most 255 on nodes that cannot use KVM".to_owned());
        assert_eq!(create("a", Some("node1")), refused);
        assert!(create("a", None).is_ok());
        emulate(2);
        assert_eq!(create("b", None), refused);
    }
}
