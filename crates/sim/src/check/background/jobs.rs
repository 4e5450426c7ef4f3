//! Schedules keep their ticks, and only the current attempt of a task can complete it.

use compute::job::{Ending, JobRecord, Trigger};
use compute::{VmDesired, VmPhase};
use metadata::{Command, JobChange, Metadata};

pub const TICKS: &str = "each tick starts exactly one run";
pub const CURRENT: &str = "only an attempt that still has its VM succeeds";
pub const RUNS_END: &str = "every run ends";
pub const ONCE: &str = "each record of a job has exactly one result";
pub const NAMED: &str = "an alert names a job whose runs are all replaced";

/// The interval of the simulated schedule.
pub const TICK_MS: i64 = 3_000;
/// A wrong clock is off by days, and no simulation lasts for hours.
const RIGHT_CLOCKS_WITHIN_MS: u64 = 12 * 3_600_000;

fn changed<'a>(before: &'a Metadata, after: &'a Metadata) -> impl Iterator<Item = (&'a JobRecord, &'a JobRecord)> {
    let jobs = after.jobs.values().filter(|_| !before.jobs.ptr_eq(&after.jobs));
    jobs.filter_map(|job| Some((before.jobs.get(&job.name)?, job)))
}

/// # Errors
/// A run is for another tick than the one after the last, although that one was not missed.
pub fn check_ticks(before: &Metadata, after: &Metadata) -> Result<(), String> {
    for (old, new) in changed(before, after).filter(|(old, new)| old.last_run < new.last_run) {
        if new.last_tick.is_some_and(|tick| tick.0.abs_diff(crate::node::WALL_START) > RIGHT_CLOCKS_WITHIN_MS) {
            return Err(format!("{} follows a wrong clock to {:?}", new.name, new.last_tick));
        }
        let trigger = new.run(new.last_run).map(|run| run.trigger);
        if let (Some(last), Some(Trigger::Tick(tick))) = (old.last_tick, trigger)
            && tick.0 != last.0 + TICK_MS
            && tick < last.plus(compute::limits::JOB_TICK_MISSED_AFTER)
        {
            return Err(format!("run {} of {} is for {tick:?}, after {last:?}", new.last_run, new.name));
        }
    }
    Ok(())
}

/// # Errors
/// An attempt has succeeded without the word of its current guest, or after that guest was told to stop.
pub fn check_attempts(command: Option<&Command>, before: &Metadata, after: &Metadata) -> Result<(), String> {
    let speaker = match command {
        Some(Command::ReportVm { report, .. }) => Some((report.vm, report.epoch)),
        Some(Command::ChangeJob { change: JobChange::Finish { guest, .. }, .. }) => Some((guest.vm, guest.epoch)),
        _ => None,
    };
    for (old, new) in changed(before, after) {
        for (run, attempt) in old.open.values().flat_map(|run| run.running().map(move |attempt| (run, attempt))) {
            let ending =
                new.run(run.number).and_then(|run| Some(run.history.get(&attempt.vm)?.outcome.as_ref()?.ending));
            let vm = &before.vms[&attempt.vm];
            let is_current =
                speaker == Some((vm.id, vm.epoch)) && vm.desired == VmDesired::Running && vm.phase != VmPhase::Stopping;
            if ending == Some(Ending::Succeeded) && !is_current {
                return Err(format!(
                    "{command:?} completes {}, which is {:?} under epoch {}",
                    vm.name, vm.phase, vm.epoch
                ));
            }
        }
    }
    Ok(())
}
