//! Records a change of a volume and follows it. The volume's node carries it out whether or not anybody follows.

use std::sync::Arc;

use base::{ErrorCode, Millis, Mono};
use compute::VolumeChange;
use futures::StreamExt;
use futures::future::{Either, select};
use metadata::{Command, CommandResult, Metadata};
use ports::{Ports, VolumeProgress, node_name, unexpected};
use rpc::{Call, OpError, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::VolumeView;
use crate::common::{before_deadline, command};

/// Between two reports of progress.
const STEP: Millis = Millis(2_000);
/// How long the volume's node may be silent before the caller is told.
const SILENCE_MAX: Millis = Millis(30_000);
/// How much of a call's time is kept for its answer.
const ANSWER_RESERVE: Millis = Millis(200);

/// Progress, or the result.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Step {
    /// True in the last item.
    done: bool,
    /// How much is copied; null if the volume's node does not answer.
    percent: Option<u8>,
    /// Null once it is deleted.
    pub volume: Option<VolumeView>,
}

pub(super) struct Task {
    pub call: Call<Ports>,
    pub name: String,
    pub id: u64,
    pub metadata: Arc<Metadata>,
}

impl Task {
    pub async fn begin(call: Call<Ports>, name: &str, change: VolumeChange) -> Result<Task, OpError> {
        let (result, metadata) = command(&call, Command::ChangeVolume { name: name.to_owned(), change }).await?;
        let CommandResult::VolumeTask { task } = result else { return Err(unexpected()) };
        Ok(Task { call, name: name.to_owned(), id: task, metadata })
    }

    /// Waits for a short task, within the call's deadline.
    pub async fn finish(mut self) -> Result<Task, OpError> {
        if self.wait(before_deadline(&self.call, ANSWER_RESERVE)).await? {
            return Ok(self);
        }
        Err(self.unfinished(ErrorCode::DeadlineExceeded, "has not finished yet"))
    }

    pub fn view(&self) -> Result<VolumeView, OpError> {
        Ok(super::view(&self.call, &self.metadata, super::find(&self.metadata, &self.name)?))
    }

    /// Reports progress for as long as the task takes.
    pub fn follow(self) -> Typed<Step> {
        let heard = self.call.clock.now().mono;
        let steps = futures::stream::unfold(Some((self, heard)), |state| async move {
            let (mut task, mut heard) = state?;
            let step = task.step(&mut heard).await;
            let continues = step.as_ref().is_ok_and(|step| !step.done);
            Some((step, continues.then_some((task, heard))))
        });
        steps.boxed()
    }

    async fn step(&mut self, heard: &mut Mono) -> Result<Step, OpError> {
        if self.wait(self.call.clock.now().mono.plus(STEP)).await? {
            return Ok(Step { done: true, percent: Some(100), volume: self.view().ok() });
        }
        let node = super::find(&self.metadata, &self.name)?.worker();
        let now = self.call.clock.now().mono;
        let percent = self.call.context.hosts.call(node, now.plus(STEP), VolumeProgress(self.id)).await.ok();
        if percent.is_some() {
            *heard = now;
        } else if now.since(*heard) > SILENCE_MAX {
            return Err(self.unfinished(ErrorCode::Unreachable, "does not answer"));
        }
        let volume = self.view().ok().map(|view| VolumeView { node: node_name(&self.metadata, node), ..view });
        Ok(Step { done: false, percent, volume })
    }

    /// Whether it has succeeded by `deadline`.
    async fn wait(&mut self, deadline: Mono) -> Result<bool, OpError> {
        loop {
            let Some(volume) = self.metadata.volumes.get(&self.name) else { return Ok(true) };
            if let Some(failure) = volume.failure.as_ref().filter(|failure| failure.task == self.id) {
                return Err(OpError::new(failure.code, format!("volume {}: {}", self.name, failure.reason)));
            }
            if self.metadata.volume_is_lost(volume) {
                let message = format!("volume {} is lost: {}", self.name, volume.cause_of_loss());
                return Err(OpError::failed_precondition(message));
            }
            if volume.task.as_ref().is_none_or(|task| task.id != self.id) {
                return Ok(true);
            }
            let changed = self.call.context.core.metadata_after(self.metadata.applied);
            match select(self.call.clock.sleep_until(deadline), changed).await {
                Either::Left(_) => return Ok(false),
                Either::Right((metadata, _)) => self.metadata = metadata,
            }
        }
    }

    fn unfinished(&self, code: ErrorCode, what: &str) -> OpError {
        let node = self.metadata.volumes.get(&self.name).map(|volume| node_name(&self.metadata, volume.worker()));
        let message =
            format!("the change of volume {} is recorded, but {} {what}", self.name, node.unwrap_or_default());
        OpError::new(code, message).hint(format!("it continues; `muster volume wait {}` follows it", self.name))
    }
}

/// A step as text; `done` says what has happened to the volume in the end.
pub(super) fn text(step: Step, done: &str) -> String {
    let Some(volume) = step.volume else { return "the volume is deleted".to_owned() };
    let text = match step.percent {
        _ if step.done => format!("volume {} {done}", volume.name),
        Some(percent) => format!("{} {}: {percent}%", volume.state, volume.name),
        None => format!("{} {}: waiting for {}", volume.state, volume.name, volume.node),
    };
    human::one_line(&text)
}
