//! A restore is all or nothing, and a schedule keeps its times. The test plays the node.

use base::{ClusterId, Millis, NodeId, TopicId, VersionRange, Wall};
use compute::VmSpec;
use metadata::BackupChange::{Begin, End, Publish, Schedule, Stage};
use metadata::BackupJobKind::{Restore, ScheduledBackup};
use metadata::{
    BackupChange, BackupOutcome, BackupSchedule, Command, CommandEnvelope, CommandResult, KeyLife, Metadata,
    RestorePart, Survival,
};
use wire::Member;

const NODE: NodeId = NodeId(1);
const HOUR: i64 = 3_600_000;

fn cluster() -> Metadata {
    let member = Member { versions: VersionRange::BINARY, ..Member::default() };
    Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0))
}

/// Whether it is accepted. The state stays one that a checkpoint carries, and grows by no more than the command says.
fn accepts_at(state: &mut Metadata, now: i64, command: Command) -> bool {
    let envelope = CommandEnvelope::new(None, Wall(now), command);
    let most = state.encode().len() as u64 + envelope.command.growth_max(wire::encode(&envelope).len());
    let result = state.apply(state.applied + 1, &envelope);
    assert!(state.encode().len() as u64 <= most);
    assert_eq!(Metadata::decode(&state.encode()).as_ref(), Ok(&*state));
    !matches!(result, CommandResult::Refused { .. })
}

fn accepts(state: &mut Metadata, change: BackupChange) -> bool {
    accepts_at(state, 0, Command::ChangeBackups { change })
}

fn put(key: &str) -> Command {
    Command::PutKey { key: key.into(), value: "value".into(), expect: None, life: KeyLife::Lasting }
}

/// Stages a whole cluster with one key, one topic, one volume and many VMs.
fn stage(state: &mut Metadata) -> u64 {
    let mut old = cluster();
    old.skip(5_000);
    assert!(accepts_at(&mut old, 0, put("old")) && accepts(state, Begin(Restore, NODE)));
    let job = state.applied;
    let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
    let (name, topic_id) = ("orders".to_owned(), TopicId([2; 16]));
    let parts = [
        RestorePart::Topic {
            name,
            topic_id,
            partitions: 2,
            replication_factor: None,
            config: Vec::new(),
            lost_positions: None,
        },
        RestorePart::Volume { name: "data".into(), node: NODE, size_mib: 16, owner: None, replicas: None },
        RestorePart::State(old.for_backup().encode()),
    ];
    for part in parts.into_iter().chain((0..40).map(|n| RestorePart::Vm(format!("vm{n:060}"), spec.clone()))) {
        assert!(accepts(state, Stage(job, part)));
    }
    job
}

fn publish(job: u64) -> BackupChange {
    Publish { job, backup: "1".into(), objects: 40 }
}

#[test]
fn everything_appears_at_once() {
    let mut state = cluster();
    let job = stage(&mut state);
    assert!(state.in_use().is_none() && !accepts(&mut state, Begin(Restore, NODE)));
    assert!(accepts(&mut state, publish(job)) && accepts_at(&mut state, 0, put("new")));
    assert_eq!((state.vms.len(), state.volumes.len(), &state.backups.job), (40, 1, &None));
    assert!(state.partitions.values().all(|it| state.topics[&it.topic].partitions.contains(&it.group)));
    let ids: std::collections::BTreeSet<_> = state.topics.values().map(|topic| topic.topic_id).collect();
    assert_eq!(ids.len(), state.topics.len());
    let revisions = ["old", "new"].map(|key| state.kv.key(key).unwrap().modified);
    assert!(revisions[0] == 5_001 && revisions[1] > revisions[0] && revisions[1] == state.revision());
}

#[test]
fn a_cluster_that_came_into_use_meanwhile_gets_nothing() {
    let mut state = cluster();
    let (partitions, job) = (state.partitions.clone(), stage(&mut state));
    assert!(accepts_at(&mut state, 0, put("new")) && !accepts(&mut state, publish(job)));
    assert!(accepts(&mut state, End(job, BackupOutcome::Failed("in use".into()))));
    assert!(state.partitions == partitions && state.vms.is_empty() && state.kv.key("old").is_none());
    assert!(state.volumes.values().all(|volume| volume.change() == Some(&compute::VolumeChange::Delete)));
    assert!(!accepts(&mut state, publish(job)) && state.backups.failed.is_none());
}

#[test]
fn a_restore_whose_partitions_a_recovery_lost_leaves_none_behind() {
    let mut state = cluster();
    let (kept, job) = (state.partitions.keys().copied().collect(), stage(&mut state));
    let recovery = base::RecoveryId([9; 16]);
    let survival =
        Survival { node: NODE, store: 5, recovery, kept: &kept, published: 0, read_beyond: &[].into(), now: Wall(0) };
    let mut state = state.recovered(survival).0;
    assert!(accepts(&mut state, End(job, BackupOutcome::Failed("its node is gone".into()))));
    assert!(state.partitions.keys().eq(&kept));
}

#[test]
fn a_schedule_retries_soon_and_keeps_its_hour() {
    let mut state = cluster();
    let (every, first) = (Millis(24 * HOUR as u64), Wall(3 * HOUR));
    let schedule = BackupSchedule { every, first, due: first, ..BackupSchedule::default() };
    assert!(
        accepts(&mut state, Schedule(Some(Box::new(schedule)))) && !accepts(&mut state, Begin(ScheduledBackup, NODE))
    );
    let (failed, done) = (BackupOutcome::Failed("full".into()), BackupOutcome::Done("1".into()));
    for (hour, outcome, due, overdue) in
        [(3, failed, 3 * HOUR + HOUR / 4, 27), (4, done.clone(), 27 * HOUR, 52), (100, done, 123 * HOUR, 148)]
    {
        assert!(accepts_at(&mut state, hour * HOUR, Command::ChangeBackups { change: Begin(ScheduledBackup, NODE) }));
        let change = End(state.applied, outcome);
        assert!(accepts_at(&mut state, hour * HOUR, Command::ChangeBackups { change }));
        assert_eq!(state.backups.schedule.as_ref().unwrap().due, Wall(due));
        assert_eq!(
            (state.backups.overdue_at(), state.backups.failed.is_some()),
            (Some(Wall(overdue * HOUR)), hour == 3)
        );
    }
}

#[test]
fn a_schedule_goes_on_after_a_clock_that_was_a_year_ahead() {
    const YEAR: i64 = 365 * 24 * HOUR;
    for first in [Wall(3 * HOUR), Wall(YEAR + 3 * HOUR)] {
        let mut state = cluster();
        let schedule =
            BackupSchedule { every: Millis(24 * HOUR as u64), first, due: first, ..BackupSchedule::default() };
        assert!(accepts(&mut state, Schedule(Some(Box::new(schedule)))));
        for now in [YEAR + 4 * HOUR, 5 * HOUR] {
            assert!(accepts_at(&mut state, now, Command::ChangeBackups { change: Begin(ScheduledBackup, NODE) }));
            let change = End(state.applied, BackupOutcome::Flawed { name: "1".into(), flaws: "some".into() });
            assert!(accepts_at(&mut state, now, Command::ChangeBackups { change }));
        }
        assert_eq!(state.backups.schedule.as_ref().unwrap().due, Wall(27 * HOUR));
    }
}

#[test]
fn a_first_backup_is_put_off_by_a_user_but_not_by_a_clock() {
    const YEAR: i64 = 365 * 24 * HOUR;
    for (set_at, is_due) in [(0, false), (YEAR, true)] {
        let mut state = cluster();
        let first = Wall(YEAR + 3 * HOUR);
        let schedule =
            BackupSchedule { every: Millis(24 * HOUR as u64), first, due: first, ..BackupSchedule::default() };
        assert!(accepts_at(&mut state, set_at, Command::ChangeBackups { change: Schedule(Some(Box::new(schedule))) }));
        assert_eq!(accepts(&mut state, Begin(ScheduledBackup, NODE)), is_due);
        let end = End(state.applied, BackupOutcome::Done("1".into()));
        assert!(accepts(&mut state, end));
        assert_eq!(state.backups.schedule.as_ref().unwrap().due, if is_due { Wall(3 * HOUR) } else { first });
    }
}

#[test]
fn a_schedule_that_is_set_during_a_backup_keeps_its_time() {
    let mut state = cluster();
    let hourly = |first| {
        let schedule = BackupSchedule { every: Millis(HOUR as u64), first, due: first, ..BackupSchedule::default() };
        Schedule(Some(Box::new(schedule)))
    };
    assert!(accepts(&mut state, hourly(Wall(0))) && accepts(&mut state, Begin(ScheduledBackup, NODE)));
    let end = End(state.applied, BackupOutcome::Done("1".into()));
    for change in [hourly(Wall(9 * HOUR)), end] {
        assert!(accepts_at(&mut state, HOUR / 2, Command::ChangeBackups { change }));
    }
    assert_eq!(state.backups.schedule.as_ref().unwrap().due, Wall(9 * HOUR));
}
