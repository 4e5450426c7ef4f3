//! `app.wait`: follows a roll-out to its end.

use base::{ErrorCode, Millis, Mono};
use compute::app::{AppRecord, RolloutFailure};
use futures::future::select;
use futures::{StreamExt, TryStreamExt};
use metadata::Metadata;
use ports::{ConsoleFrom, Ports};
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::inspect::port_problems;
use super::logs::{self, ReplicaLine};
use super::view::{AppView, ReplicaView};
use crate::common::{latest, notes_text};

/// The return of a node changes nothing in the tables.
const LOOK_EVERY: Millis = Millis(1_000);
/// Lines that are shown of a replica that has failed.
const LAST_LINES: u32 = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// Wait until it is deleted.
    #[serde(default)]
    gone: bool,
    /// How long to wait, in seconds; by default as long as it makes progress.
    #[schemars(range(min = 1, max = 86_400))]
    timeout_s: Option<u32>,
}

/// A step of a roll-out.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// Time since the call began.
    elapsed_ms: u64,
    /// Null once it is gone.
    pub app: Option<AppView>,
    /// The replicas that have changed since the last step.
    pub changed: Vec<ReplicaView>,
    /// After a failure: the last output of the replica that failed.
    log: Vec<ReplicaLine>,
    /// In the last step: what keeps clients from reaching the app.
    problems: Vec<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/apps/{name}/wait");
    Operation::streaming("app.wait", "Wait until all replicas of an app are ready", route, run)
        .docs(
            "Returns each change until then. If the last roll-out has failed, it returns the last output of the \
             failed replica, and ends with an error. It also fails if no node can open one of the ports, \
             or a host gets no certificate.",
        )
        .examples(&[Example { command: "muster app wait web", says: "follow a roll-out" }])
        .positional_names(&["name"])
        .scope(Scope::Local)
        .errors(READ_ERRORS)
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .errors(&[ErrorCode::FailedPrecondition])
        .text(text)
}

struct Waiting {
    call: Call<Ports>,
    input: Input,
    began: Mono,
    now: Mono,
    /// The most replicas that were updated so far, and since when.
    best: u32,
    progressed: Mono,
    shown: Option<Vec<ReplicaView>>,
    outcome: Option<Result<(), OpError>>,
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Progress>, OpError> {
    let metadata = latest(&call).await?;
    if !input.gone {
        super::find(&metadata, &input.name)?;
    }
    let now = call.clock.now().mono;
    let waiting = Waiting { call, input, began: now, now, best: 0, progressed: now, shown: None, outcome: None };
    Ok(futures::stream::try_unfold(waiting, |mut waiting| async {
        Ok(waiting.next().await?.map(|step| (step, waiting)))
    })
    .boxed())
}

impl Waiting {
    async fn next(&mut self) -> Result<Option<Progress>, OpError> {
        loop {
            if let Some(outcome) = self.outcome.take() {
                return outcome.map(|()| None);
            }
            let metadata = self.call.context.core.metadata();
            let is_first = self.shown.is_none();
            let step = self.look(&metadata).await?;
            if is_first || !step.changed.is_empty() || self.outcome.is_some() {
                return Ok(Some(step));
            }
            let changed = self.call.context.core.metadata_after(metadata.applied);
            let wake = self.now.plus(LOOK_EVERY);
            if let futures::future::Either::Right(_) = select(changed, self.call.clock.sleep_until(wake)).await {
                self.now = wake;
            }
        }
    }

    async fn look(&mut self, metadata: &Metadata) -> Result<Progress, OpError> {
        self.now = self.now.max(self.call.clock.now().mono);
        let mut step = Progress { elapsed_ms: self.now.since(self.began).0, ..Progress::default() };
        if self.input.gone && !metadata.apps.contains_key(&self.input.name) {
            self.outcome = Some(Ok(()));
            return Ok(step);
        }
        let app = super::find(metadata, &self.input.name)?;
        let view = AppView::current(&self.call, metadata, app).await;
        let shown = self.shown.replace(view.vms.clone()).unwrap_or_default();
        step.changed = view.vms.iter().filter(|vm| !shown.contains(vm)).cloned().collect();
        if view.updated > self.best || metadata.awaits_rollout(app) {
            self.best = view.updated;
            self.progressed = self.now;
        }
        if let Some(failure) = app.failure().filter(|_| !self.input.gone && app.count > 0) {
            step.log = self.last_lines(failure).await.unwrap_or_default();
            self.outcome = Some(Err(failed(app, &view)));
        } else if view.is_settled()
            && !self.input.gone
            && let Some(reached) = self.reachability(metadata, app).await
        {
            self.outcome = Some(reached.map(|problems| step.problems = problems));
        } else if self.now >= self.deadline(app) {
            let message =
                format!("after {} app {} is still {}", human::duration(step.elapsed_ms), app.name, view.state);
            return Err(OpError::new(ErrorCode::DeadlineExceeded, message)
                .hint(format!("see `muster app inspect {}`", app.name)));
        }
        Ok(Progress { app: Some(view), ..step })
    }

    /// Fails if no client can reach the app, and otherwise lists lesser problems. `None` while a certificate is on its way.
    async fn reachability(&self, metadata: &Metadata, app: &AppRecord) -> Option<Result<Vec<String>, OpError>> {
        let unreachable =
            |why: &str| Some(Err(OpError::failed_precondition(format!("app {} is deployed, but {why}", app.name))));
        if app.count == 0 {
            return Some(Ok(Vec::new()));
        }
        let ports = port_problems(&self.call, metadata, app).await;
        if let Some(closed) = ports.iter().find(|problem| problem.on_every_node) {
            return unreachable(&closed.text);
        }
        let mut problems: Vec<_> = ports.into_iter().map(|problem| problem.text).collect();
        for certificate in super::certificates::views(&self.call, metadata, app.spec()) {
            let host = certificate.host;
            if certificate.expires.is_none() {
                return unreachable(&format!("{host} has no certificate: {}", certificate.problem?));
            }
            problems.extend(
                certificate.problem.map(|problem| format!("the certificate of {host} is not renewed: {problem}")),
            );
        }
        Some(Ok(problems))
    }

    /// By default, the leader has given a roll-out up by then, even if it has changed once.
    fn deadline(&self, app: &AppRecord) -> Mono {
        let spec = app.spec();
        match self.input.timeout_s {
            Some(seconds) => self.began.plus(Millis(u64::from(seconds) * 1_000)),
            None => self.progressed.plus(Millis(2 * spec.ready_timeout_ms + spec.drain_timeout_ms + 60_000)),
        }
    }

    async fn last_lines(&self, failure: &RolloutFailure) -> Option<Vec<ReplicaLine>> {
        let lines =
            logs::open(&self.call, failure.replica.as_ref()?, ConsoleFrom::Tail(LAST_LINES), false).await.ok()?;
        lines.try_collect().await.ok()
    }
}

fn failed(app: &AppRecord, view: &AppView) -> OpError {
    let name = &app.name;
    let sequel = match app.stable {
        Some(stable) => format!("it is rolled back to revision {stable}"),
        None => "it has no earlier revision and keeps trying, until you deploy again or delete it".to_owned(),
    };
    OpError::failed_precondition(format!("app {name}: {}", view.reason))
        .hint(format!("{sequel}; see `muster app logs {name} --previous`"))
}

fn text(step: Progress) -> String {
    let time = format!("{:6.1} s", step.elapsed_ms as f64 / 1_000.0);
    let Some(app) = step.app else { return format!("{time}  gone") };
    let mut lines = Vec::new();
    for vm in step.changed {
        let node = vm.node.map(|node| format!(" on {node}")).unwrap_or_default();
        let reason = if vm.reason.is_empty() { String::new() } else { format!(": {}", vm.reason) };
        lines.push(format!(
            "{time}  {}",
            human::one_line(&format!("{} (revision {}) is {}{node}{reason}", vm.name, vm.revision, vm.state))
        ));
    }
    if step.log.is_empty() && (app.is_settled() || lines.is_empty()) {
        let AppView { name, state, updated, replicas, revision, .. } = app;
        lines.push(format!("{time}  app {name} is {state}: {updated} of {replicas} at revision {revision}"));
    }
    lines.extend(step.log.into_iter().map(logs::text));
    lines.join("\n") + &notes_text(&step.problems)
}
