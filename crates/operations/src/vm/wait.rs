//! `vm.wait`: follows a virtual machine until it runs, has stopped or is gone.

use std::sync::Arc;

use base::{ErrorCode, Millis, Mono};
use compute::service::STABLE_AFTER;
use compute::{StartId, UNCLEAN_SHUTDOWN, VmPhase, VmRecord};
use futures::StreamExt;
use futures::future::{Either, select};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{UNKNOWN, VmView};
use crate::common::latest;

/// Between two looks at a VM whose node is unreachable. Its return changes nothing in the tables.
const LOOK_EVERY: Millis = Millis(1_000);

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Until {
    Running,
    /// Running, and its health check succeeds if it has one.
    Healthy,
    /// Healthy, and running for 5 seconds. Fails as soon as the VM crashes or is restarted.
    Stable,
    Stopped,
    /// Deleted, including its files.
    Gone,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// What to wait for.
    #[serde(default = "running")]
    until: Until,
    /// How long to wait, in seconds.
    #[serde(default = "two_minutes")]
    #[schemars(range(min = 1, max = 86_400))]
    timeout_s: u32,
}

fn running() -> Until {
    Until::Running
}

fn two_minutes() -> u32 {
    120
}

/// A state of the VM.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// Time since the call began.
    elapsed_ms: u64,
    /// The VM; null once it is gone.
    pub vm: Option<VmView>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("vm.wait", "Wait until a virtual machine runs", (Method::Get, "/v1/vms/{name}/wait"), run)
        .docs(
            "Returns the current state and then each change, until the VM is in the state waited for. Fails if the VM is \
             Failed, was deleted, or is not in that state in time; the error tells its phase and the reason. A VM does not \
             count as running while its node is unreachable. Waiting until it is stopped or gone fails if its guest \
             did not write out the disks that remain.",
        )
        .examples(&[
            Example { command: "muster vm wait web", says: "wait until web runs" },
            Example { command: "muster vm wait web --until gone --timeout-s 30", says: "wait until web is deleted" },
        ])
        .positional_names(&["name"])
        .scope(Scope::Local)
        .errors(READ_ERRORS)
        .errors(&[ErrorCode::FailedPrecondition])
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .text(text)
}

/// One call that waits.
struct Waiting {
    call: Call<Ports>,
    input: Input,
    began: Mono,
    metadata: Arc<Metadata>,
    /// The VM of that name when the call came: a new one of the same name is not the one whose end is waited for.
    original: Option<VmRecord>,
    /// The state that was returned last.
    shown: Option<VmView>,
    /// The start that is known to run, and since when.
    running: Option<(StartId, Mono)>,
    now: Mono,
    over: bool,
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    let metadata = latest(&call).await?;
    if input.until != Until::Gone {
        crate::vm_lookup::find(&metadata, &input.name)?;
    }
    let began = call.clock.now().mono;
    let original = metadata.vm(&input.name).cloned();
    let waiting =
        Waiting { call, input, began, metadata, original, shown: None, running: None, now: began, over: false };
    Ok(futures::stream::try_unfold(waiting, |mut waiting| async move {
        Ok(waiting.next().await?.map(|step| (step, waiting)))
    })
    .boxed())
}

impl Waiting {
    /// The next change, the final state, or an error when the time is up.
    async fn next(&mut self) -> Result<Option<Step>, OpError> {
        let deadline = self.began.plus(Millis(u64::from(self.input.timeout_s) * 1_000));
        while !self.over {
            if let Some(step) = self.look().await? {
                return Ok(Some(step));
            }
            if self.now >= deadline {
                return Err(self.too_late());
            }
            let wake = self.next_look().map_or(deadline, |at| at.min(deadline));
            let changed = self.call.context.core.metadata_after(self.metadata.applied);
            match select(changed, self.call.clock.sleep_until(wake)).await {
                Either::Left((metadata, _)) => self.metadata = metadata,
                Either::Right(_) => self.now = wake,
            }
        }
        Ok(None)
    }

    /// When the outcome may change even if the tables do not.
    fn next_look(&self) -> Option<Mono> {
        if self.shown.as_ref()?.state == UNKNOWN {
            return Some(self.now.plus(LOOK_EVERY));
        }
        self.stable_at().filter(|at| *at > self.now)
    }

    fn stable_at(&self) -> Option<Mono> {
        self.running.map(|(_, since)| since.plus(STABLE_AFTER))
    }

    /// The current state, if it is the final one or has not been returned yet.
    async fn look(&mut self) -> Result<Option<Step>, OpError> {
        self.now = self.now.max(self.call.clock.now().mono);
        let elapsed_ms = self.now.since(self.began).0;
        let metadata = Arc::clone(&self.metadata);
        let original_id = self.original.as_ref().map(|vm| vm.id);
        let replaced = |vm: &&VmRecord| self.input.until == Until::Gone && Some(vm.id) != original_id;
        let Some(vm) = metadata.vm(&self.input.name).filter(|vm| !replaced(vm)) else {
            self.over = true;
            return match self.input.until {
                Until::Gone => {
                    check_written_out(&metadata, &self.input.name).map(|()| Some(Step { elapsed_ms, vm: None }))
                }
                _ => Err(OpError::not_found(format!("VM {} was deleted", self.input.name))),
            };
        };
        let view = super::current_view(&self.call, &metadata, vm).await;
        let run = self.running.filter(|(start, _)| *start == vm.start_id()).unwrap_or((vm.start_id(), self.now));
        self.running = (view.state == VmPhase::Running.as_str()).then_some(run);
        let is_new = self.shown.as_ref().is_none_or(|shown| differs(shown, &view));
        self.over = self.is_reached(vm, is_new);
        self.shown = Some(view.clone());
        if is_new || self.over {
            return Ok(Some(Step { elapsed_ms, vm: Some(view) }));
        }
        self.failure(vm).map_or(Ok(None), Err)
    }

    fn is_reached(&self, vm: &VmRecord, is_new: bool) -> bool {
        // A short program can end between two looks.
        let has_succeeded = is_new && self.shown.is_some() && has_exited_well(vm);
        match (self.input.until, vm.phase) {
            (Until::Stopped, VmPhase::Stopped) => vm.reason != UNCLEAN_SHUTDOWN,
            (Until::Running | Until::Stable, VmPhase::Stopped) => has_succeeded,
            (Until::Running, _) => self.running.is_some(),
            (Until::Healthy, _) => self.running.is_some() && vm.is_well(),
            (Until::Stable, _) => self.stable_at().is_some_and(|at| at <= self.now) && vm.is_well(),
            _ => false,
        }
    }

    /// The error, if waiting longer is pointless.
    fn failure(&self, vm: &VmRecord) -> Option<OpError> {
        let name = &vm.name;
        let first_start = self.original.as_ref().map(VmRecord::start_id);
        let was_unclean = self.original.as_ref().is_some_and(has_exited_uncleanly);
        let was_restarted = vm.phase == VmPhase::Restarting || (vm.restarts > 0 && Some(vm.start_id()) != first_start);
        let message = match (self.input.until, vm.phase) {
            (Until::Gone, _) => return None,
            (_, VmPhase::Failed) => format!("VM {name} failed: {}", vm.reason),
            (Until::Stable, VmPhase::Stopped) => format!("VM {name} is stopped"),
            (Until::Stopped, VmPhase::Stopped) if vm.reason == UNCLEAN_SHUTDOWN => {
                return Some(unclean(name, "stopped", "its disks"));
            }
            (Until::Stable, _) if has_exited_uncleanly(vm) && !was_unclean => {
                return Some(unclean(name, "started again", "its disks"));
            }
            (Until::Stable, _) if was_restarted => {
                let ended = if has_exited_well(vm) { "ended" } else { "failed" };
                format!("VM {name} {ended} and is restarted: {}", vm.exit().map_or(&vm.reason, |exit| &exit.reason))
            }
            _ => return None,
        };
        let mut hint = format!("see `muster vm logs {name}`");
        if matches!(vm.phase, VmPhase::Failed | VmPhase::Stopped) {
            hint += &format!("; `muster vm start {name}` starts it again");
        }
        if vm.previous_spec().is_some_and(|previous| *previous != vm.spec) {
            hint += &format!("; `muster vm rollback {name}` undoes the update");
        }
        Some(OpError::failed_precondition(message).hint(hint))
    }

    fn too_late(&self) -> OpError {
        let state = match &self.shown {
            Some(vm) if vm.reason.is_empty() => vm.state.clone(),
            Some(vm) => format!("{} ({})", vm.state, vm.reason),
            None => "gone".into(),
        };
        let message = format!("after {} s VM {} is {state}", self.input.timeout_s, self.input.name);
        OpError::new(ErrorCode::DeadlineExceeded, message).hint("wait longer with `--timeout-s`")
    }
}

/// Fails if the guest of a deleted VM did not write out its volumes.
fn check_written_out(metadata: &Metadata, name: &str) -> Result<(), OpError> {
    match metadata.volumes_left_unclean(name).as_slice() {
        [] => Ok(()),
        [volume] => Err(unclean(name, "deleted", &format!("volume {volume}"))),
        volumes => Err(unclean(name, "deleted", &format!("volumes {}", volumes.join(", ")))),
    }
}

fn unclean(name: &str, state: &str, disks: &str) -> OpError {
    let message =
        format!("VM {name} is {state}, but its guest did not power off: {disks} may lack data that was not synced");
    OpError::failed_precondition(message).hint("check the files that it wrote last")
}

fn has_exited_uncleanly(vm: &VmRecord) -> bool {
    vm.exit().is_some_and(|exit| exit.reason == UNCLEAN_SHUTDOWN)
}

fn has_exited_well(vm: &VmRecord) -> bool {
    vm.exit().is_some_and(|exit| exit.code == Some(0))
}

/// Whether more has changed than times. The reason of an unknown state contains one.
fn differs(old: &VmView, new: &VmView) -> bool {
    let key = |vm: &VmView| (vm.id, vm.state.clone(), vm.epoch, vm.incarnation, vm.health.clone());
    key(old) != key(new) || old.phase != new.phase || (new.state != UNKNOWN && old.reason != new.reason)
}

fn text(step: Step) -> String {
    let seconds = step.elapsed_ms as f64 / 1_000.0;
    let Some(vm) = step.vm else { return format!("{seconds:6.1} s  gone") };
    let mut text = format!("{seconds:6.1} s  {}", vm.state_text());
    if let Some(node) = &vm.node {
        text += &format!(" on {node} (epoch {}, incarnation {})", vm.epoch, vm.incarnation);
    }
    if let Some(health) = &vm.health {
        text += &format!(", {health}");
    }
    if !vm.reason.is_empty() {
        text += &format!(": {}", human::one_line(&vm.reason));
    }
    text
}
