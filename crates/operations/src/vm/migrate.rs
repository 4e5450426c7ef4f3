//! `vm.move`: moves a running guest to another node, or cancels that.

use base::{ClusterVersion, Millis, NodeId};
use compute::migration::Stage;
use compute::{VmDesired, VmPhase, VmRecord};
use metadata::{Command, Metadata, MoveChange, MoveObstacle, NodeLifecycle};
use ports::{Ports, node_name};
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{age_ms, before_deadline, command, find_node, latest};
use crate::silent_nodes::SilentNodes;
use crate::vm_lookup::find;

/// An obstacle that ends by itself gets so long, at most until [`COMMAND_RESERVE`] before the call's deadline.
const PASSES_WITHIN: Millis = Millis(5_000);
const COMMAND_RESERVE: Millis = Millis(1_000);
const LOOK_PAUSE: Millis = Millis(20);

const CANCELLED: &str = "it was cancelled";

const DOCS: &str = "The guest keeps running while its memory, its root disk and its local volumes are copied. It is then halted for \
                    a moment, and continues on the other node with its connections. If the move fails, it stays where it is. The \
                    ports that a VM publishes move to the other node's addresses.";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// The name or id of the node to move it to. By default, the node that a new start would get.
    #[schemars(length(min = 1, max = 63))]
    to: Option<String>,
    /// Cancel the move that is in progress, at once. The guest stays where it is.
    #[serde(default)]
    cancel: bool,
}

/// The latest live move of a VM.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MoveView {
    /// The VM.
    pub name: String,
    /// The node on which the guest ran.
    pub from: String,
    /// The node to which it was to move.
    pub to: String,
    /// `copying`, `switching`, `moved` or `aborted`.
    pub stage: String,
    /// The same as a phrase, with the nodes and the reason.
    pub summary: String,
    /// Why it was aborted; null otherwise.
    pub reason: Option<String>,
    /// How long it has taken so far, or took.
    pub duration_ms: u64,
    /// How long the guest was halted; null unless it has moved.
    pub pause_ms: Option<u64>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new(
        "vm.move",
        "Move a running virtual machine to another node",
        (Method::Post, "/v1/vms/{name}/move"),
        run,
    )
    .docs(DOCS)
    .examples(&[
        Example { command: "muster vm move db --to node2 --wait", says: "move db, and show the progress" },
        Example { command: "muster vm move db --cancel", says: "keep db where it is" },
    ])
    .changes_state(Permission::Operate, Idempotency::Keyed)
    .positional_names(&["name"])
    .aliases(&["migrate"])
    .follow_up(FollowUp {
        flag: "wait",
        operation: "vm.progress",
        help: "Wait until the move has ended, showing the progress",
    })
    .text(text)
}

fn text(MoveView { name, from, summary, reason, .. }: MoveView) -> String {
    human::one_line(&match reason.as_deref() {
        Some(CANCELLED) => format!("the move is cancelled: vm {name} stays on {from}"),
        _ => format!("vm {name} {summary}"),
    })
}

async fn run(call: Call<Ports>, input: Input) -> Result<MoveView, OpError> {
    let metadata = latest(&call).await?;
    let vm = find(&metadata, &input.name)?;
    if let Some(reason) = metadata.too_early(ClusterVersion::V5) {
        return Err(OpError::new(base::ErrorCode::UnsupportedVersion, reason));
    }
    let change = match (input.cancel, &input.to) {
        (true, Some(_)) => return Err(OpError::invalid_argument("`--cancel` takes no `--to`")),
        (true, None) => cancellation(&metadata, vm)?,
        (false, to) => {
            let wanted = to.as_deref().map(|to| find_node(&metadata, to)).transpose()?;
            MoveChange::Begin { to: choose_target(&call, vm, wanted).await? }
        }
    };
    let (_, metadata) = command(&call, Command::MoveVm { guest: vm.start_id(), change }).await?;
    view(&call, &metadata, find(&metadata, &input.name)?).ok_or_else(|| not_moving(&input.name))
}

pub(super) fn not_moving(name: &str) -> OpError {
    OpError::failed_precondition(format!("VM {name} is not moving")).hint(format!("`muster vm move {name}` moves it"))
}

fn cancellation(metadata: &Metadata, vm: &VmRecord) -> Result<MoveChange, OpError> {
    let Some(migration) = vm.migration().filter(|it| it.stage == Stage::Copying) else {
        let node = vm.reporting_node().map(|node| format!("; it is on {}", node_name(metadata, node)));
        return Err(OpError::failed_precondition(format!("VM {} is not moving{}", vm.name, node.unwrap_or_default())));
    };
    // The drain would try again, and in the end restart the guest.
    if let Some(source) = metadata.nodes.get(&migration.from).filter(|it| it.lifecycle.hands_over()) {
        let name = &source.member.name;
        let error = OpError::failed_precondition(format!(
            "VM {} moves because {name} is {}",
            vm.name,
            source.lifecycle.as_str()
        ));
        return Err(error.hint(format!("`muster node resume {name}` ends a drain and its moves")));
    }
    Ok(MoveChange::Abort { id: migration.id, reason: CANCELLED.into() })
}

async fn choose_target(call: &Call<Ports>, vm: &VmRecord, wanted: Option<NodeId>) -> Result<NodeId, OpError> {
    let name = &vm.name;
    let patience = before_deadline(call, COMMAND_RESERVE).min(call.clock.now().mono.plus(PASSES_WITHIN));
    let silent = SilentNodes::among(call, call.context.core.metadata().nodes.keys().copied().collect()).await;
    loop {
        let metadata = call.context.core.metadata();
        let vm = find(&metadata, name)?;
        let cannot = |why: &str| OpError::failed_precondition(format!("VM {name} cannot move: {why}"));
        if let Some(to) = vm.moving_to() {
            let error = cannot(&format!("it is moving to {} already", node_name(&metadata, to)));
            return Err(error.hint(format!("`muster vm move {name} --cancel` ends that move")));
        }
        if let Some(node) = vm.reporting_node().filter(|node| silent.has(*node)) {
            return Err(cannot(&format!("its node {} does not answer", node_name(&metadata, node))));
        }
        let now = call.clock.now().mono;
        match metadata.migration_target(vm, wanted, &metadata.vm_hosts(None, |node| !silent.has(node))) {
            Ok(target) => return Ok(target),
            Err(MoveObstacle::Passing(_)) if now < patience => call.clock.sleep_until(now.plus(LOOK_PAUSE)).await,
            Err(MoveObstacle::Passing(why)) => return Err(cannot(&why).hint("try again when that has ended")),
            Err(MoveObstacle::Lasting(why)) => return Err(cannot(&why).hint(remedy(&metadata, vm))),
        }
    }
}

fn remedy(metadata: &Metadata, vm: &VmRecord) -> String {
    let name = &vm.name;
    let has_ended = vm.desired != VmDesired::Running || matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed);
    match vm.immobility() {
        Some(_) if has_ended => format!("`muster vm start {name}` starts it"),
        Some(_) if vm.phase != VmPhase::Running => format!("`muster vm wait {name}` waits until it runs"),
        Some(_) if vm.spec.node.is_some() => {
            format!("`muster vm update {name} --unset node` restarts it without the pin")
        }
        Some(_) if vm.mobility().is_none() => format!("a guest can move after `muster vm restart {name}`"),
        Some(_) => format!("`muster vm inspect {name}` shows its state and settings"),
        None if metadata.nodes.values().any(|node| node.lifecycle == NodeLifecycle::Draining) => {
            "`muster node list` shows the nodes, and `muster node resume` ends a drain".into()
        }
        None => "`muster node list` shows the nodes".into(),
    }
}

/// `None` if the VM has never moved.
pub(super) fn view(call: &Call<Ports>, metadata: &Metadata, vm: &VmRecord) -> Option<MoveView> {
    let migration = vm.last_migration()?;
    let [from, to] = [migration.from, migration.to].map(|node| node_name(metadata, node));
    let took_ms = u64::try_from(migration.changed.0 - migration.began.0).unwrap_or(0);
    let (stage, summary) = match &migration.stage {
        Stage::Copying => ("copying", format!("is moving from {from} to {to}")),
        Stage::Committed if vm.is_moving() => ("switching", format!("is switching from {from} to {to}")),
        Stage::Committed => ("moved", format!("has moved from {from} to {to}, but its guest ended on arrival")),
        Stage::Arrived { pause_ms } => {
            let pause = pause_ms.map(|ms| format!(", with a pause of {ms} ms")).unwrap_or_default();
            ("moved", format!("has moved from {from} to {to} in {}{pause}", human::duration(took_ms)))
        }
        Stage::Aborted { reason } => ("aborted", format!("has not moved from {from} to {to}: {reason}")),
    };
    Some(MoveView {
        name: vm.name.clone(),
        from,
        to,
        stage: stage.into(),
        summary,
        reason: if let Stage::Aborted { reason } = &migration.stage { Some(reason.clone()) } else { None },
        duration_ms: if vm.is_moving() { age_ms(call, migration.began) } else { took_ms },
        pause_ms: if let Stage::Arrived { pause_ms } = migration.stage { pause_ms } else { None },
    })
}
