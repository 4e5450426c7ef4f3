//! The reasons for which a job needs attention.

use base::simulation::{Plant, planted};
use base::{Millis, Wall};
use compute::job::{Ending, JobRecord, Overlap, Run, Trigger};
use metadata::Metadata;

const STUCK_AFTER: Millis = Millis(300_000);
/// Records that have succeeded this often are not being committed.
const REPEATS_MAX: usize = 3;
const REPLACED_MAX: usize = 3;
const RECORD_FAILURE_SHOWN: Millis = Millis(3_600_000);
const DAY: Millis = Millis(86_400_000);

pub fn job_problem(metadata: &Metadata, job: &JobRecord, now: Wall) -> Option<String> {
    stuck_records(metadata, job, now)
        .or_else(|| missed_records(job, now))
        .or_else(|| failed_record(job, now))
        .or_else(|| stuck_schedule(job, now))
        .or_else(|| blocked_schedule(metadata, job, now))
        .or_else(|| failed_run(job, now))
        .or_else(|| replaced_runs(job).filter(|_| !planted(Plant::ReplacedRunsUnnamed)))
}

/// A run has been replaced if a later one was created before it was cancelled.
fn replaced_runs(job: &JobRecord) -> Option<String> {
    let is_replaced = |run: &&Run| {
        let cancelled = run.outcome.as_ref().filter(|outcome| outcome.ending == Ending::Cancelled);
        cancelled.zip(job.run(run.number + 1)).is_some_and(|(outcome, next)| next.created <= outcome.at)
    };
    let count = job.ended.values().rev().take_while(is_replaced).take(REPLACED_MAX).count();
    (count == REPLACED_MAX && job.spec.overlap() == Overlap::Replace && !job.paused).then(|| {
        format!("its last {count} runs were each replaced by the next before they ended; start it less often, or use `--overlap skip`")
    })
}

fn failed_run(job: &JobRecord, now: Wall) -> Option<String> {
    let (run, outcome) = job.last_result.as_ref()?;
    let is_news = job.spec.each.is_none() || now < outcome.at.plus(RECORD_FAILURE_SHOWN);
    (outcome.ending == Ending::Failed && is_news).then(|| format!("run {run} failed: {}", outcome.reason))
}

fn missed_records(job: &JobRecord, now: Wall) -> Option<String> {
    let missed = job.missed_records.as_ref().filter(|missed| now < missed.at.plus(DAY))?;
    let records = rpc::human::count(missed.count as usize, "record");
    Some(format!(
        "it missed up to {records}, which retention or a user had deleted from {}; keep them longer, and pause and resume \
         the job to clear this",
        job.spec.each.as_ref()?.topic
    ))
}

/// A run that cannot start makes all later ticks wait, or has them skipped.
fn blocked_schedule(metadata: &Metadata, job: &JobRecord, now: Wall) -> Option<String> {
    job.spec.schedule.as_ref()?;
    let oldest = job.open.values().next().filter(|run| run.started.is_none())?;
    let skips_ticks = job.last_tick.is_some_and(|tick| tick > oldest.due());
    // A run of a pipeline may wait for long, as long as it holds up no further tick.
    if now < oldest.created.plus(STUCK_AFTER) || !(skips_ticks || job.spec.after.is_empty()) {
        return None;
    }
    let waiting = metadata.admit_runs(|_| true).waiting.remove(&job.name);
    let reason = waiting.map_or_else(|| "no node that could run it answers".to_owned(), |(_, reason)| reason);
    Some(format!("run {} cannot start, and holds up its schedule: {reason}", oldest.number))
}

fn stuck_records(metadata: &Metadata, job: &JobRecord, now: Wall) -> Option<String> {
    let each = job.spec.each.as_ref()?;
    if let Some(topic) = each.output.iter().chain([&each.topic]).find(|topic| !metadata.topics.contains_key(*topic)) {
        return Some(format!("its topic {topic} does not exist"));
    }
    let is_recent = |time: Wall| now < time.plus(STUCK_AFTER);
    let has_ended_recently = job.last_result.as_ref().is_some_and(|(_, outcome)| is_recent(outcome.at));
    if !has_ended_recently {
        let oldest = job.open.values().next()?;
        return (oldest.started.is_none() && !is_recent(oldest.created)).then(|| "its records get no VM".to_owned());
    }
    let has_succeeded = |run: &&Run| run.outcome.as_ref().is_some_and(|outcome| outcome.ending == Ending::Succeeded);
    let successes = || job.ended.values().rev().filter(has_succeeded).map(|run| run.trigger);
    successes()
        .any(|one| successes().filter(|other| *other == one).count() >= REPEATS_MAX)
        .then(|| "its results are not being committed; the log of its input's leader says why".to_owned())
}

/// The success of another record does not make up for one that has failed.
fn failed_record(job: &JobRecord, now: Wall) -> Option<String> {
    let topic = job.spec.each.as_ref()?.dead_letter_topic(&job.name);
    let mut singles = job.ended.values().rev().filter(|run| matches!(run.trigger, Trigger::Records { count: 1, .. }));
    singles.find_map(|run| {
        let outcome =
            run.outcome.as_ref().filter(|it| it.ending == Ending::Failed && now < it.at.plus(RECORD_FAILURE_SHOWN))?;
        Some(format!("run {} failed: {}; records that fail go to {topic}", run.number, outcome.reason))
    })
}

/// Only a person can tell which of the two times was right, and going back could repeat ticks.
fn stuck_schedule(job: &JobRecord, now: Wall) -> Option<String> {
    let due = job.next_tick.filter(|due| *due > now.plus(DAY))?;
    let expected = job.spec.schedule.as_ref()?.parse().ok()?.after(now.plus(DAY))?;
    (expected < due)
        .then(|| "the clock has gone back since its last tick; if it is right now, pause and resume the job".to_owned())
}

#[cfg(test)]
mod tests {
    use compute::VmSpec;
    use compute::job::{JobSpec, Outcome};

    use super::*;

    #[test]
    fn runs_that_are_all_replaced_need_attention_unlike_those_that_a_user_cancels() {
        for (cancelled_after_ms, is_problem) in [(1_500, true), (500, false)] {
            let vm = VmSpec { cpus: 1, memory_mib: 64, image: "minimal".into(), node: None, options: None };
            let mut job =
                JobRecord::new("sync", JobSpec { overlap: Some(Overlap::Replace), ..JobSpec::new(vm) }, Wall(0));
            let created = |number: u64| Wall(1_000 * number.cast_signed());
            job.open.extend((1..=4).map(|number| (number, Run { number, created: created(number), ..Run::default() })));
            for number in 1..=3 {
                assert_eq!(replaced_runs(&job), None);
                job.close(
                    number,
                    Outcome::new(Ending::Cancelled, 0, "", created(number).plus(Millis(cancelled_after_ms))),
                );
            }
            assert_eq!(replaced_runs(&job).is_some(), is_problem);
        }
    }
}
