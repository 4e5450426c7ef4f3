//! Decides which waiting tasks get VMs. The planner proposes the result, and operations compute it again to explain a wait.
//!
//! Jobs take turns by priority, then by the age of their next run. A job drops out at its first task that cannot start, so the
//! work does not grow with the number of waiting runs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use base::NodeId;
use base::limits::VMS_MAX;
use compute::job::{Ending, JobRecord, Overlap, Run};
use compute::{Demand, Host, Placement, place};

use crate::{Command, JobChange, Metadata};

/// Starts in one round.
const STARTS_MAX: usize = 32;
/// Attempts that boot on one node at once. More would only slow each other down.
const BOOTING_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Admission {
    pub commands: Vec<Command>,
    /// By job: its first run that has to wait, and why.
    pub waiting: BTreeMap<String, (u64, String)>,
}

/// Whether the jobs that a run comes `after` allow it to start.
#[derive(Debug, PartialEq, Eq)]
pub enum Prerequisite {
    Met,
    Pending(String),
    Failed(String),
}

/// The nodes during one round.
struct Capacity {
    hosts: Vec<Host>,
    /// The same once all attempts have ended.
    vacated: Vec<Host>,
    booting: BTreeMap<NodeId, usize>,
}

/// The tasks of a job that its own settings allow to start, in order.
fn startable(job: &JobRecord) -> impl Iterator<Item = (&Run, u32)> {
    let runs_max = if job.spec.overlap() == Overlap::Allow { usize::MAX } else { 1 };
    let vms_max = match job.spec.each {
        Some(_) => (job.spec.parallel as usize).saturating_sub(job.started_runs().flat_map(Run::running).count()),
        None => usize::MAX,
    };
    job.open.values().take(runs_max).flat_map(|run| run.startable().map(move |index| (run, index))).take(vms_max)
}

/// Whether the run is for a tick that the `other` job has too, and that its history still covers.
fn shares_tick(job: &JobRecord, run: &Run, other: &JobRecord) -> bool {
    let schedules = job.spec.schedule.as_ref().zip(other.spec.schedule.as_ref());
    matches!(run.trigger, compute::job::Trigger::Tick(_))
        && schedules.is_some_and(|(own, other)| own.cron == other.cron && own.timezone == other.timezone)
        && (other.ended.len() < compute::limits::JOB_RUNS_KEPT || other.ended.values().any(|it| it.due() <= run.due()))
}

impl Metadata {
    pub fn admit_runs(&self, reachable: impl Fn(NodeId) -> bool) -> Admission {
        let mut admission = Admission::default();
        let mut queues: Vec<_> =
            self.jobs.values().filter(|job| !job.open.is_empty()).map(|job| (job, startable(job))).collect();
        let count = queues.len();
        let mut next_of = |queue: usize| {
            let (job, tasks) = &mut queues[queue];
            let (run, index) = tasks.next()?;
            Some((job.spec.priority, Reverse(run.created), Reverse(job.name.clone()), queue, run.number, index))
        };
        let mut turns: BinaryHeap<_> = (0..count).filter_map(&mut next_of).collect();
        let mut capacity = None;
        while admission.commands.len() < STARTS_MAX
            && let Some((_, _, Reverse(name), queue, number, index)) = turns.pop()
        {
            let job = &self.jobs[&name];
            let capacity = capacity.get_or_insert_with(|| Capacity::new(self, &reachable));
            match self.admit(job, &job.open[&number], index, capacity) {
                Ok(change) => {
                    admission.commands.push(Command::ChangeJob { name, change });
                    turns.extend(next_of(queue));
                }
                Err(reason) => {
                    admission.waiting.insert(name, (number, reason));
                }
            }
        }
        admission
    }

    /// The change for one task, or the reason why it waits.
    fn admit(&self, job: &JobRecord, run: &Run, index: u32, capacity: &mut Capacity) -> Result<JobChange, String> {
        match self.prerequisite(job, run) {
            Prerequisite::Met => {}
            Prerequisite::Pending(reason) => return Err(reason),
            Prerequisite::Failed(_) => return Ok(JobChange::Abandon(run.number)),
        }
        if self.vms.len() >= VMS_MAX {
            return Err(format!("the cluster has {VMS_MAX} VMs, its maximum"));
        }
        let spec = &job.spec.vm;
        self.check_references(&job.name, spec).map_err(|refusal| refusal.message)?;
        let last = run.history.values().rev().find(|attempt| attempt.index == index);
        let demand = Demand {
            spec,
            root_on: None,
            volumes: self.volume_demand(spec),
            avoid: last.map(|attempt| attempt.node),
            failed_on: Vec::new(),
            image_on: Vec::new(),
        };
        let (node, placement) = capacity.take(&job.name, &demand)?;
        let settings_bytes = wire::encode(&job.attempt_spec(run, index)).len() as u64;
        Ok(JobChange::Start { version: job.version, run: run.number, index, node, placement, settings_bytes })
    }

    /// A run waits for the runs of those jobs that were due no later than itself, and needs their last ones to have succeeded.
    #[must_use]
    pub fn prerequisite(&self, job: &JobRecord, run: &Run) -> Prerequisite {
        for name in job.spec.after.iter().filter(|_| run.started.is_none()) {
            let Some(other) = self.jobs.get(name) else {
                return Prerequisite::Pending(format!("it waits for job {name}, which does not exist"));
            };
            let is_coming =
                other.open.values().next().map(Run::due).into_iter().chain(other.next_tick).any(|due| due <= run.due());
            if !is_coming && shares_tick(job, run, other) {
                let twin = other.ended.values().find(|it| it.trigger == run.trigger).and_then(|it| it.outcome.as_ref());
                if twin.is_some_and(|outcome| outcome.ending == Ending::Succeeded) {
                    continue;
                }
                if other.open.values().all(|it| it.trigger != run.trigger) {
                    return Prerequisite::Failed(format!("job {name} did not succeed for the same tick"));
                }
                return Prerequisite::Pending(format!("it waits for a run of job {name}"));
            }
            match &other.last_result {
                Some((_, last)) if !is_coming && last.ending == Ending::Succeeded => {}
                Some((number, _)) if !is_coming && other.open.is_empty() => {
                    return Prerequisite::Failed(format!("run {number} of job {name} did not succeed"));
                }
                _ => return Prerequisite::Pending(format!("it waits for a run of job {name}")),
            }
        }
        Prerequisite::Met
    }
}

impl Capacity {
    fn new(state: &Metadata, reachable: &impl Fn(NodeId) -> bool) -> Capacity {
        let mut capacity = Capacity {
            hosts: state.vm_hosts(None, reachable),
            vacated: state.hosts_with(|vm| vm.spec.attempt().is_none(), reachable),
            booting: BTreeMap::new(),
        };
        let booting =
            state.vms.values().filter(|vm| vm.spec.attempt().is_some() && vm.phase < compute::VmPhase::Running);
        for assignment in booting.filter_map(|vm| vm.assignment) {
            capacity.count_boot(assignment.node);
        }
        capacity
    }

    fn host(&mut self, node: NodeId) -> Option<&mut Host> {
        self.hosts.iter_mut().find(|host| host.node == node)
    }

    fn count_boot(&mut self, node: NodeId) {
        let booting = self.booting.entry(node).or_default();
        *booting += 1;
        if *booting >= BOOTING_MAX
            && let Some(host) = self.host(node)
        {
            host.closed.get_or_insert_with(|| format!("is booting {BOOTING_MAX} VMs of jobs"));
        }
    }

    /// Places a task. One that would fit once other attempts have ended reserves a node, or small ones would starve it.
    fn take(&mut self, job: &str, demand: &Demand<'_>) -> Result<(NodeId, String), String> {
        match place(demand, &self.hosts) {
            Placement::On { node, why } => {
                self.host(node).expect("it was chosen among them").add(job, demand.spec);
                self.count_boot(node);
                Ok((node, why))
            }
            Placement::Nowhere { reason } => {
                if let Placement::On { node, .. } = place(demand, &self.vacated)
                    && let Some(host) =
                        self.host(node).filter(|host| host.free_mib(demand.spec) < host.needed_mib(demand.spec))
                {
                    host.closed = Some("is reserved for a run with a higher priority, or an older one".to_owned());
                }
                Err(reason)
            }
        }
    }
}
