//! `job.wait`: follows a run to its end.

use std::collections::BTreeMap;

use base::{ErrorCode, Millis, Mono};
use futures::StreamExt;
use futures::future::select;
use futures::stream::try_unfold;
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::view::{AttemptView, RunView, Viewer};
use crate::common::latest;

/// A node that falls silent changes nothing in the tables.
const LOOK_EVERY: Millis = Millis(1_000);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// The run's number; by default the latest.
    run: Option<u64>,
    /// Wait until the job is deleted.
    #[serde(default)]
    gone: bool,
    /// How long to wait, in seconds; by default without a limit. The run goes on afterwards.
    #[schemars(range(min = 1))]
    timeout_s: Option<u32>,
}

/// A step of a run.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// Time since the call began.
    elapsed_ms: u64,
    /// Null with `gone`. In the last step it has its exit code.
    pub run: Option<RunView>,
    /// The attempts whose state has changed since the last step.
    changed: Vec<AttemptView>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/jobs/{name}/wait");
    Operation::streaming("job.wait", "Wait until a run has ended", route, run)
        .docs("Returns each change until then. The command line ends with the run's exit code.")
        .examples(&[Example { command: "muster job wait report", says: "wait for its latest run" }])
        .names(&["name"])
        .positional(&["name", "run"])
        .scope(Scope::Local)
        .errors(READ_ERRORS)
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .text(text)
}

struct Waiting {
    call: Call<Ports>,
    input: Input,
    began: Mono,
    /// The states that were shown, by index and attempt.
    attempts: BTreeMap<(u32, u32), String>,
    reason: Option<String>,
    has_ended: bool,
}

async fn run(call: Call<Ports>, mut input: Input) -> Result<Typed<Progress>, OpError> {
    let metadata = latest(&call).await?;
    if !input.gone {
        input.run = Some(super::find_run(super::find(&metadata, &input.name)?, input.run)?.number);
    }
    let waiting = Waiting {
        began: call.clock.now().mono,
        call,
        input,
        attempts: BTreeMap::new(),
        reason: None,
        has_ended: false,
    };
    Ok(try_unfold(waiting, |mut waiting| async { Ok(waiting.next().await?.map(|step| (step, waiting))) }).boxed())
}

impl Waiting {
    async fn next(&mut self) -> Result<Option<Progress>, OpError> {
        while !self.has_ended {
            let metadata = self.call.context.core.metadata();
            let now = self.call.clock.now().mono;
            let elapsed_ms = now.since(self.began).0;
            if let Some(step) = self.look(&metadata, elapsed_ms).await? {
                return Ok(Some(step));
            }
            if self.input.timeout_s.is_some_and(|seconds| elapsed_ms >= u64::from(seconds) * 1_000) {
                let name = &self.input.name;
                let message = format!("job {name} has not ended after {}", human::duration(elapsed_ms));
                return Err(
                    OpError::new(ErrorCode::DeadlineExceeded, message).hint(format!("see `muster job inspect {name}`"))
                );
            }
            let changed = async {
                let mut latest = metadata.clone();
                while latest.jobs.ptr_eq(&metadata.jobs) {
                    latest = self.call.context.core.metadata_after(latest.applied).await;
                }
            };
            select(Box::pin(changed), self.call.clock.sleep_until(now.plus(LOOK_EVERY))).await;
        }
        Ok(None)
    }

    /// The next step, if there is news.
    async fn look(&mut self, metadata: &Metadata, elapsed_ms: u64) -> Result<Option<Progress>, OpError> {
        if self.input.gone {
            self.has_ended = !metadata.jobs.contains_key(&self.input.name);
            return Ok(self.has_ended.then(|| Progress { elapsed_ms, run: None, changed: Vec::new() }));
        }
        let job = super::find(metadata, &self.input.name)?;
        let run = super::find_run(job, self.input.run)?;
        let viewer = Viewer::new(&self.call, metadata).await;
        let mut changed = viewer.attempts(run);
        let states = changed.iter().map(|it| ((it.index, it.attempt), it.state.clone())).collect();
        changed.retain(|it| self.attempts.get(&(it.index, it.attempt)) != Some(&it.state));
        let run = viewer.run(job, run);
        let is_news = !changed.is_empty() || self.reason.as_ref() != Some(&run.reason);
        self.attempts = states;
        self.reason = Some(run.reason.clone());
        self.has_ended = run.exit_code.is_some();
        Ok((is_news || self.has_ended).then_some(Progress { elapsed_ms, run: Some(run), changed }))
    }
}

fn text(step: Progress) -> String {
    let line = |text: String, reason: &str| {
        let separator = if reason.is_empty() { "" } else { ": " };
        format!(
            "{:6.1} s  {}",
            step.elapsed_ms as f64 / 1_000.0,
            human::one_line(&format!("{text}{separator}{reason}"))
        )
    };
    let Some(run) = &step.run else { return line("gone".to_owned(), "") };
    let attempt = |it: &AttemptView| {
        line(format!("index {}, attempt {} on {}: {}", it.index, it.attempt, it.node, it.state), &it.reason)
    };
    let mut lines: Vec<_> = step.changed.iter().map(attempt).collect();
    if run.exit_code.is_some() || !run.reason.is_empty() {
        lines.push(line(format!("run {} of job {}: {}", run.run, run.job, run.state), &run.reason));
    }
    lines.join("\n")
}
