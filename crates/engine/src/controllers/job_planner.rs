//! The planner's decisions about jobs that depend on time. Ticks follow the time that a majority confirms. Timeouts and
//! pauses run on this leader's monotonic clock, so they begin again with each leader.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId, Wall};
use compute::VmPhase;
use compute::job::{JobRecord, Overlap, Tick};
use compute::limits::JOB_OPEN_RUNS_MAX;
use metadata::{Command, JobChange, RunSelection};

use crate::view::View;

/// A last tick that lies further ahead than this came from clocks that were wrong, and does not hold up a new schedule.
const LAST_TICK_AHEAD_MAX: Millis = Millis(86_400_000);

/// A node that returns has this long to report the programs that have ended meanwhile, before any of them times out.
const TIME_TO_REPORT: Millis = Millis(5_000);

/// An attempt, or the pause before it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    job: String,
    run: u64,
    index: u32,
    ended_attempts: u32,
    pausing: bool,
}

#[derive(Debug, Default)]
pub(super) struct JobPlanner {
    /// When each began; `None` until this leader has planned once.
    timers: Option<BTreeMap<Timer, Mono>>,
    /// The nodes that were recently unreachable, and when.
    away: BTreeMap<NodeId, Mono>,
}

impl JobPlanner {
    pub fn plan(&mut self, view: &View<'_>) -> Vec<Command> {
        let away =
            view.metadata.nodes.keys().filter(|&&node| node != view.me() && !view.peers.reachable(node, view.now.mono));
        self.away.extend(away.map(|&node| (node, view.now.mono)));
        self.away.retain(|_, at| view.now.mono.since(*at) < TIME_TO_REPORT);
        let repeats_tick = self.timers.is_none() && planted(Plant::TickRepeated);
        let earlier = self.timers.take().unwrap_or_default();
        let timers = self.timers.insert(BTreeMap::new());
        let mut has_passed = |timer, span| {
            let began = earlier.get(&timer).copied().unwrap_or(view.now.mono);
            timers.insert(timer, began);
            view.now.mono.since(began) >= span
        };
        let mut commands = Vec::new();
        for job in view.metadata.jobs.values() {
            let due = if repeats_tick { job.last_tick } else { job.next_tick };
            // A schedule that began at the time of a slow clock would make up for ticks that nobody has missed.
            let tick = view
                .confirmed
                .filter(|_| due.is_some() || view.is_time_settled)
                .and_then(|now| tick(job, due, now))
                .map(|tick| JobChange::Tick { version: job.version, tick });
            let changes = expired(view, job, &self.away, &mut has_passed).into_iter().chain(replaced(job)).chain(tick);
            commands.extend(changes.map(|change| Command::ChangeJob { name: job.name.clone(), change }));
        }
        commands
    }
}

fn tick(job: &JobRecord, due: Option<Wall>, now: Wall) -> Option<Tick> {
    if job.paused || due.is_some_and(|due| now < due) || job.open.len() >= JOB_OPEN_RUNS_MAX {
        return None;
    }
    let calendar = job.spec.schedule.as_ref()?.parse().ok()?;
    if let Some(due) = due {
        return calendar.step(due, now);
    }
    let last = job.last_tick.filter(|last| (now..now.plus(LAST_TICK_AHEAD_MAX)).contains(last));
    Some(Tick { due, run: None, next: calendar.after(last.unwrap_or(now))? })
}

fn replaced(job: &JobRecord) -> Option<JobChange> {
    let mut runs = job.open.values().rev();
    let newest = runs.next().filter(|_| job.spec.overlap() == Overlap::Replace)?;
    runs.any(|run| !run.cancelling).then_some(JobChange::Cancel(RunSelection::Before(newest.number)))
}

fn expired(
    view: &View<'_>,
    job: &JobRecord,
    away: &BTreeMap<NodeId, Mono>,
    has_passed: &mut impl FnMut(Timer, Millis) -> bool,
) -> Vec<JobChange> {
    let mut changes = Vec::new();
    for run in job.started_runs() {
        for (&index, task) in &run.tasks {
            let vm = task.attempt.as_ref().and_then(|attempt| view.metadata.vms.get(&attempt.vm));
            let (span, change) = match vm.zip(job.spec.timeout()) {
                Some((vm, timeout)) if vm.phase == VmPhase::Running => (timeout, JobChange::TimeOut(vm.id)),
                _ if task.pausing => (task.pause(), JobChange::EndPause { run: run.number, index }),
                _ => continue,
            };
            let timer = Timer {
                job: job.name.clone(),
                run: run.number,
                index,
                ended_attempts: task.ended_attempts(),
                pausing: task.pausing,
            };
            if has_passed(timer, span) && task.attempt.as_ref().is_none_or(|attempt| !away.contains_key(&attempt.node))
            {
                changes.push(change);
            }
        }
    }
    changes
}
