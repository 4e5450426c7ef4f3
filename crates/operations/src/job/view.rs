//! Jobs, runs and attempts as people and programs see them.

use base::Wall;
use compute::job::{Attempt, JobRecord, Outcome, Run, Trigger, consumer_group};
use metadata::{Admission, Metadata, console_topic};
use ports::{Ports, node_name};
use rpc::Call;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::time_text;
use crate::silent_nodes::SilentNodes;

/// A job.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct JobView {
    pub name: String,
    /// `idle`, `waiting`, `running`, `failed`, `paused` or `deleting`.
    state: String,
    /// Why its runs wait, or why it has failed; may be empty.
    pub reason: String,
    /// In words: `request`, its schedule, or its topic.
    runs_on: String,
    /// The next tick of its schedule, in UTC.
    next_tick: Option<String>,
    /// Runs that have started and not ended.
    running: usize,
    waiting: usize,
    succeeded: u64,
    failed: u64,
    image: String,
    /// The topic with the output of all its attempts.
    log_topic: String,
    /// With `each`: the consumer group that has its offsets and its lag.
    group: Option<String>,
}

/// A run of a job.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    pub job: String,
    pub run: u64,
    /// `waiting`, `running`, `cancelling`, `succeeded`, `failed`, `cancelled` or `skipped`.
    pub state: String,
    /// Why it waits or has failed; may be empty.
    pub reason: String,
    /// Null until it has ended. 124 after a timeout, 125 if the program gave none, 130 if it was cancelled.
    pub exit_code: Option<i32>,
    /// `request`, the time of its tick, or its records.
    trigger: String,
    /// Its tasks.
    count: u32,
    succeeded: u32,
    failed: u32,
    age_ms: u64,
    /// From its first attempt to its end, or until now.
    duration_ms: Option<u64>,
}

/// One VM of a run.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AttemptView {
    pub index: u32,
    pub attempt: u32,
    /// `succeeded`, `failed`, `cancelled` or `lost`; until then the state of its VM, such as `booting` or `unknown`.
    pub state: String,
    pub reason: String,
    exit_code: Option<i32>,
    pub node: String,
    /// Null once the attempt has ended.
    vm: Option<String>,
    duration_ms: u64,
}

impl JobView {
    pub fn confirmation(&self, event: &str) -> String {
        let name = &self.name;
        let sequel = match (&self.next_tick, &self.group) {
            _ if self.state == "paused" => format!("`muster job resume {name}` continues it"),
            _ if self.state == "idle" && !self.reason.is_empty() => self.reason.clone(),
            (Some(tick), _) => format!("its next run is at {tick}"),
            (_, Some(group)) => format!("`muster group describe {group}` shows its lag"),
            _ => format!("`muster job run {name}` starts a run"),
        };
        format!("job {name} {event}; {sequel}")
    }
}

/// Describes jobs as of one moment.
pub(super) struct Viewer<'a> {
    metadata: &'a Metadata,
    now: Wall,
    silent: SilentNodes,
    admission: Admission,
}

fn tick_text(at: Wall) -> String {
    time_text(at.0).replace(".000", "")
}

impl<'a> Viewer<'a> {
    pub async fn new(call: &Call<Ports>, metadata: &'a Metadata) -> Viewer<'a> {
        let silent = SilentNodes::among(call, metadata.nodes.keys().copied().collect()).await;
        let admission = metadata.admit_runs(|node| silent.get(metadata, node).is_none());
        Viewer { silent, admission, ..Viewer::of_tables(call, metadata) }
    }

    /// A viewer that asks no node, and so explains no wait.
    pub fn of_tables(call: &Call<Ports>, metadata: &'a Metadata) -> Viewer<'a> {
        Viewer { metadata, now: call.clock.now().wall, silent: SilentNodes::default(), admission: Admission::default() }
    }

    fn duration_ms(&self, began: Wall, outcome: Option<&Outcome>) -> u64 {
        u64::try_from(outcome.map_or(self.now, |outcome| outcome.at).0.saturating_sub(began.0)).unwrap_or(0)
    }

    pub fn job(&self, job: &JobRecord) -> JobView {
        let running = job.started_runs().count();
        let problem = alerts::job_problem(self.metadata, job, self.now);
        let states = [
            (job.deleting, "deleting"),
            (job.paused, "paused"),
            (running > 0, "running"),
            (!job.open.is_empty(), "waiting"),
            (problem.is_some(), "failed"),
        ];
        let first_tick = || job.spec.schedule.as_ref().filter(|_| !job.paused)?.parse().ok()?.after(self.now);
        JobView {
            name: job.name.clone(),
            state: states.iter().find(|(holds, _)| *holds).map_or("idle", |(_, state)| state).to_owned(),
            reason: self
                .admission
                .waiting
                .get(&job.name)
                .map(|(_, reason)| reason.clone())
                .or(problem)
                .or_else(|| {
                    let missing = job.spec.after.iter().find(|name| !self.metadata.jobs.contains_key(*name))?;
                    Some(format!("its runs wait for job {missing}, which does not exist"))
                })
                .unwrap_or_default(),
            runs_on: match (&job.spec.schedule, &job.spec.each) {
                (Some(schedule), _) => format!("{} ({})", schedule.cron, schedule.timezone),
                (_, Some(each)) => format!("records of {}", each.topic),
                _ => "request".to_owned(),
            },
            next_tick: job.next_tick.or_else(first_tick).map(tick_text),
            running,
            waiting: job.open.len() - running,
            succeeded: job.succeeded,
            failed: job.failed,
            image: job.spec.vm.image.clone(),
            log_topic: console_topic(&job.name),
            group: job.spec.each.as_ref().map(|_| consumer_group(&job.name)),
        }
    }

    pub fn run(&self, job: &JobRecord, run: &Run) -> RunView {
        let outcome = run.outcome.as_ref();
        RunView {
            job: job.name.clone(),
            run: run.number,
            state: match outcome {
                Some(outcome) => outcome.ending.to_string(),
                None if run.cancelling => "cancelling".to_owned(),
                None if run.started.is_some() => "running".to_owned(),
                None => "waiting".to_owned(),
            },
            reason: outcome.map(|outcome| outcome.reason.clone()).or_else(|| self.delay(job, run)).unwrap_or_default(),
            exit_code: outcome.map(|outcome| outcome.code),
            trigger: match run.trigger {
                Trigger::Manual => "request".to_owned(),
                Trigger::Tick(at) => tick_text(at),
                Trigger::Records { partition, offset, count } => {
                    format!("{count} from offset {offset} of partition {partition}")
                }
            },
            count: run.count,
            succeeded: run.succeeded,
            failed: run.failed,
            age_ms: self.duration_ms(run.created, None),
            duration_ms: run.started.map(|started| self.duration_ms(started, outcome)),
        }
    }

    /// The reason why an open run gets no further.
    fn delay(&self, job: &JobRecord, run: &Run) -> Option<String> {
        let mut vms = run.running().filter_map(|attempt| self.metadata.vms.get(&attempt.vm));
        if let Some(silence) = vms.find_map(|vm| self.silent.of_vm(self.metadata, vm)) {
            return Some(silence.reason);
        }
        match self.admission.waiting.get(&job.name) {
            Some((first, reason)) if *first == run.number => Some(reason.clone()),
            _ if run.started.is_none() => {
                job.open.range(..run.number).next_back().map(|(earlier, _)| format!("it waits behind run {earlier}"))
            }
            _ => run
                .tasks
                .values()
                .find(|task| task.pausing)
                .map(|task| format!("it is tried again after a pause of {} s", task.pause().0 / 1_000)),
        }
    }

    pub fn attempts(&self, run: &Run) -> Vec<AttemptView> {
        run.history.values().chain(run.running()).map(|attempt| self.attempt(attempt)).collect()
    }

    fn attempt(&self, attempt: &Attempt) -> AttemptView {
        let outcome = attempt.outcome.as_ref();
        let vm = self.metadata.vms.get(&attempt.vm).filter(|_| outcome.is_none());
        let (state, reason) = match vm.map(|vm| (vm, self.silent.of_vm(self.metadata, vm))) {
            Some((_, Some(silence))) => ("unknown".to_owned(), silence.reason),
            Some((vm, None)) => (vm.phase.as_str().to_lowercase(), vm.reason.clone()),
            None => outcome.map(|outcome| (outcome.ending.to_string(), outcome.reason.clone())).unwrap_or_default(),
        };
        AttemptView {
            index: attempt.index,
            attempt: attempt.number,
            state,
            reason,
            exit_code: outcome.map(|outcome| outcome.code),
            node: node_name(self.metadata, attempt.node),
            vm: vm.map(|vm| vm.name.clone()),
            duration_ms: self.duration_ms(attempt.started, outcome),
        }
    }
}
