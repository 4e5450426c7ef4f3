//! `vm.progress`: follows the live move of a guest to its end.

use base::{ErrorCode, Millis, Mono, VmId};
use compute::VmPhase;
use compute::migration::{Migration, Stage};
use futures::StreamExt;
use futures::future::select;
use ports::{GetMoveProgress, MoveProgress, Ports};
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::migrate::{MoveView, not_moving, view};
use crate::common::latest;
use crate::vm_lookup::find;

const LOOK_PAUSE: Millis = Millis(1_000);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// How long to wait, in seconds; by default as long as it takes.
    timeout_s: Option<u32>,
}

/// A state of the move.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Step {
    /// True in the last item.
    done: bool,
    #[serde(flatten)]
    state: MoveView,
    /// What the source is copying; null unless it is copying and answers.
    progress: Option<MoveProgress>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/progress");
    Operation::streaming("vm.progress", "Follow the live move of a virtual machine", route, run)
        .docs("Shows the progress every second until the guest runs on the other node. Fails with the reason if the move is aborted.")
        .examples(&[Example { command: "muster vm progress db", says: "after `muster vm move db`, or during a drain" }])
        .positional_names(&["name"])
        .scope(Scope::Local)
        .errors(READ_ERRORS)
        .errors(&[ErrorCode::FailedPrecondition])
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .text(text)
}

struct Following {
    call: Call<Ports>,
    input: Input,
    vm: VmId,
    id: u64,
    began: Mono,
    next_look: Mono,
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    let metadata = latest(&call).await?;
    let vm = find(&metadata, &input.name)?;
    let id = vm.last_migration().ok_or_else(|| not_moving(&vm.name))?.id;
    let began = call.clock.now().mono;
    let following = Following { call, input, vm: vm.id, id, began, next_look: began };
    let next = |following: Option<Following>| async move {
        let Some(mut following) = following else { return Ok(None) };
        let step = following.next().await?;
        let rest = (!step.done).then_some(following);
        Ok(Some((step, rest)))
    };
    Ok(futures::stream::try_unfold(Some(following), next).boxed())
}

impl Following {
    /// The end as soon as it is known, and otherwise the state at the next look.
    async fn next(&mut self) -> Result<Step, OpError> {
        let Following { call, input, .. } = &*self;
        loop {
            let metadata = call.context.core.metadata();
            let over = |why: &str| OpError::failed_precondition(format!("VM {} {why}", input.name));
            let vm = metadata.vms.get(&self.vm).ok_or_else(|| over("was deleted"))?;
            let migration = vm.last_migration().filter(|it| it.id == self.id);
            let (migration, state) =
                migration.zip(view(call, &metadata, vm)).ok_or_else(|| over("has begun another move"))?;
            let now = call.clock.now().mono;
            match migration.stage {
                Stage::Arrived { .. } => return Ok(Step { done: true, state, progress: None }),
                Stage::Aborted { .. } if vm.phase == VmPhase::Running && vm.is_on(migration.from) => {
                    let hint = format!("it stays on {}; `muster vm move {}` tries again", state.from, vm.name);
                    return Err(over(&state.summary).hint(hint));
                }
                _ if !vm.is_moving() => return Err(over(&state.summary)),
                _ if input.timeout_s.is_some_and(|limit| now.since(self.began).0 >= u64::from(limit) * 1_000) => {
                    let message = format!("VM {} {}", input.name, state.summary);
                    return Err(OpError::new(ErrorCode::DeadlineExceeded, message).hint("the move continues"));
                }
                _ if now >= self.next_look => {
                    let progress = self.ask_source(migration, now).await;
                    self.next_look = now.plus(LOOK_PAUSE);
                    return Ok(Step { done: false, state, progress });
                }
                _ => drop(
                    select(call.context.core.metadata_after(metadata.applied), call.clock.sleep_until(self.next_look))
                        .await,
                ),
            }
        }
    }

    async fn ask_source(&self, migration: &Migration, now: Mono) -> Option<MoveProgress> {
        let ask =
            self.call.context.hosts.call(migration.from, now.plus(LOOK_PAUSE), GetMoveProgress { id: migration.id });
        ask.await.ok().flatten()
    }
}

fn text(Step { state, progress, .. }: Step) -> String {
    let what = match progress {
        Some(MoveProgress { step, total_bytes: 0, .. }) if step.ends_with("ing") => step,
        Some(MoveProgress { step, total_bytes: 0, .. }) => format!("copying {step}"),
        Some(MoveProgress { step, done_bytes, total_bytes, passes, throttle_percent }) => {
            let mut text = format!("copying {step}: {} of {}", human::size(done_bytes), human::size(total_bytes));
            if passes > 1 {
                text += &format!(", pass {passes}");
            }
            if throttle_percent > 0 {
                text += &format!(", the guest is slowed by {throttle_percent} %");
            }
            text
        }
        None => format!("{} {}", state.name, state.summary),
    };
    format!("{:>6}  {}", human::duration(state.duration_ms), human::one_line(&what))
}
