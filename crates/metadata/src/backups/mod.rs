//! Backups as far as the cluster's state knows of them: the schedule, the one job that runs, and how the last ones ended.
//! The backups themselves are in their store.

mod restore;
mod saved;

use std::sync::Arc;

use auth::Sealed;
use base::limits::CLOCK_TOLERANCE;
use base::{ClusterVersion, ErrorCode, Millis, NodeId, Wall};
use minicbor::{Decode, Encode};
use serde_json::json;

pub use self::restore::{RestorePart, Restoring};
pub use self::saved::SealedFor;
use crate::apply::{Applied, Context, refuse};
use crate::limits::BACKUP_RETRY;
use crate::{CommandResult, Metadata};

/// What the credentials of the schedule are sealed for.
pub const BACKUP_STORE_PURPOSE: &str = "backup-store";

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Backups {
    #[n(0)]
    pub schedule: Option<BackupSchedule>,
    #[n(1)]
    pub job: Option<BackupJob>,
    /// The name of the last backup, and when it was finished.
    #[n(2)]
    pub succeeded: Option<(String, Wall)>,
    /// Why and when a backup failed, unless a later one succeeded.
    #[n(3)]
    pub failed: Option<(String, Wall)>,
    /// See [`BackupOutcome::Flawed`]; of the last backup.
    #[n(4)]
    pub flaws: Option<String>,
    /// When the schedule was set. Since cluster version 4.
    #[n(5)]
    pub scheduled_at: Option<Wall>,
    /// How many partitions and volumes were revived. Retention keeps the last backup before each. Since cluster version 6.
    #[n(6)]
    pub revivals: Option<u64>,
}

/// Backups that the cluster makes by itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct BackupSchedule {
    /// As it may be shown.
    #[n(0)]
    pub store: String,
    /// Everything that is needed to open the store.
    #[n(1)]
    pub access: Sealed,
    #[n(2)]
    pub encrypted: bool,
    /// The node that reaches the store. `None`: all do, and the leader of `__meta` makes the backups.
    #[n(3)]
    pub node: Option<NodeId>,
    #[n(4)]
    pub every: Millis,
    /// So many of the newest are kept, ...
    #[n(5)]
    pub keep: u32,
    /// ... and all that are younger than this.
    #[n(6)]
    pub keep_for: Option<Millis>,
    #[n(7)]
    pub unencrypted_secrets: bool,
    #[n(8)]
    pub without_volumes: bool,
    /// When the first one is due. The others are at multiples of `every` from there.
    #[n(9)]
    pub first: Wall,
    /// When the next one is due.
    #[n(10)]
    pub due: Wall,
}

/// What a job does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum BackupJobKind {
    #[n(0)]
    Backup,
    #[n(1)]
    ScheduledBackup,
    #[n(2)]
    Restore,
    #[n(3)]
    Deletion,
}

/// Work that changes a store or the cluster. There is one at a time.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BackupJob {
    /// The index of the entry that began it.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub kind: BackupJobKind,
    #[n(2)]
    pub node: NodeId,
    #[n(3)]
    pub began: Wall,
    #[n(4)]
    pub restoring: Restoring,
}

/// How a job ended.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum BackupOutcome {
    /// With the name of the backup.
    #[n(0)]
    Done(#[n(0)] String),
    #[n(1)]
    Failed(#[n(0)] String),
    #[n(2)]
    Cancelled,
    /// The backup was made, but it lacks records or found earlier backups damaged.
    #[n(3)]
    Flawed {
        #[n(0)]
        name: String,
        #[n(1)]
        flaws: String,
    },
}

/// A change to them. Steps of a job that has ended are refused.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum BackupChange {
    #[n(0)]
    Schedule(#[n(0)] Option<Box<BackupSchedule>>),
    /// Answered with the id of the job.
    #[n(1)]
    Begin(#[n(0)] BackupJobKind, #[n(1)] NodeId),
    /// Adds to a restore something that no client sees yet.
    #[n(2)]
    Stage(#[n(0)] u64, #[n(1)] RestorePart),
    /// Makes all that is staged visible, and ends the job.
    #[n(3)]
    Publish {
        #[n(0)]
        job: u64,
        #[n(1)]
        backup: String,
        /// At least the number of VMs and Erlang clusters, so that the command alone says how much it adds to the state.
        #[n(2)]
        objects: u32,
    },
    /// What is still staged is discarded. Repeating it changes nothing.
    #[n(4)]
    End(#[n(0)] u64, #[n(1)] BackupOutcome),
}

impl BackupJobKind {
    /// As users see it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            BackupJobKind::Backup => "backup",
            BackupJobKind::ScheduledBackup => "scheduled backup",
            BackupJobKind::Restore => "restore",
            BackupJobKind::Deletion => "deletion of a backup",
        }
    }
}

impl BackupSchedule {
    /// Moves the first backup back by whole intervals, to `now` or earlier.
    fn begin_by(&mut self, now: Wall) {
        let ahead = u64::try_from(self.first.0.saturating_sub(now.0)).unwrap_or(0);
        self.first.0 = self.first.0.saturating_sub_unsigned(ahead.next_multiple_of(self.every.0.max(1)));
    }

    fn next_after(&self, now: Wall) -> Wall {
        let Ok(passed) = u64::try_from(now.0.saturating_sub(self.first.0)) else { return self.first };
        let every = self.every.0.max(1);
        self.first.plus(Millis((passed / every + 1).saturating_mul(every)))
    }
}

impl Backups {
    fn succeed(&mut self, name: &str, flaws: Option<String>, now: Wall) {
        self.succeeded = Some((name.to_owned(), now));
        self.failed = None;
        self.flaws = flaws;
    }

    /// Whether a clock that was ahead has put the next backup off by more than an interval. A user may put off the first one.
    #[must_use]
    pub fn is_misdated(&self, now: Wall) -> bool {
        let Some(schedule) = &self.schedule else { return false };
        let now = now.plus(CLOCK_TOLERANCE);
        let is_as_asked = schedule.due <= schedule.first && self.scheduled_at.is_none_or(|at| at <= now);
        !is_as_asked && schedule.due > now.plus(schedule.every)
    }

    /// From when on the cluster has missed a whole interval of its schedule.
    #[must_use]
    pub fn overdue_at(&self) -> Option<Wall> {
        let schedule = self.schedule.as_ref()?;
        let due = self.succeeded.as_ref().map(|(_, at)| at.plus(schedule.every));
        Some(due.map_or(schedule.first, |due| due.max(schedule.first)).plus(schedule.every))
    }
}

impl Metadata {
    /// Whether the schedule asks for a backup.
    #[must_use]
    pub fn is_backup_due(&self, now: Wall) -> bool {
        let corrects = self.cluster_version >= ClusterVersion::V4;
        self.backups.schedule.as_ref().is_some_and(|it| it.due <= now) || corrects && self.backups.is_misdated(now)
    }

    pub(crate) fn change_backups(&mut self, context: Context, change: &BackupChange) -> Applied {
        match change {
            BackupChange::Schedule(schedule) => {
                let backups = Arc::make_mut(&mut self.backups);
                backups.schedule = schedule.as_deref().cloned();
                let is_dated = schedule.is_some() && self.cluster_version >= ClusterVersion::V4;
                backups.scheduled_at = is_dated.then_some(context.now);
                backups.failed.take_if(|_| schedule.is_none());
                backups.flaws.take_if(|_| schedule.is_none());
                Ok(CommandResult::Done)
            }
            BackupChange::Begin(kind, node) => self.begin_job(context, *kind, *node),
            BackupChange::End(job, outcome) => {
                if let Some(job) = Arc::make_mut(&mut self.backups).job.take_if(|running| running.id == *job) {
                    self.end_job(context, job, outcome);
                }
                Ok(CommandResult::Done)
            }
            BackupChange::Stage(job, _) | BackupChange::Publish { job, .. }
                if self.backups.job.as_ref().is_none_or(|running| running.id != *job) =>
            {
                refuse(ErrorCode::StaleEpoch, "the cluster has given up this restore")
            }
            BackupChange::Stage(_, part) => self.all_or_nothing(|next| next.stage(context, part)),
            BackupChange::Publish { backup, objects, .. } => {
                self.all_or_nothing(|next| next.publish_restored(context, backup, *objects))
            }
        }
    }

    fn all_or_nothing(&mut self, change: impl FnOnce(&mut Metadata) -> Applied) -> Applied {
        let mut next = self.clone();
        change(&mut next).inspect(|_| *self = next)
    }

    fn begin_job(&mut self, context: Context, kind: BackupJobKind, node: NodeId) -> Applied {
        if let Some(job) = &self.backups.job {
            let (what, node) = (job.kind.as_str(), self.member_name(job.node));
            let message = format!("a {what} is running on {node}; try again once `muster backup status` shows none");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        if kind == BackupJobKind::ScheduledBackup && !self.is_backup_due(context.now) {
            return refuse(ErrorCode::FailedPrecondition, "no backup is due");
        }
        let job = BackupJob { id: context.index, kind, node, began: context.now, restoring: Restoring::default() };
        Arc::make_mut(&mut self.backups).job = Some(job);
        Ok(CommandResult::BackupStep { id: context.index })
    }

    fn end_job(&mut self, context: Context, job: BackupJob, outcome: &BackupOutcome) {
        self.discard_restored(job.restoring);
        if !matches!(job.kind, BackupJobKind::Backup | BackupJobKind::ScheduledBackup) {
            return;
        }
        // A schedule that was set meanwhile keeps its own time.
        let is_misdated = self.cluster_version >= ClusterVersion::V4 && self.backups.is_misdated(context.now);
        let was_due = |schedule: &&mut BackupSchedule| {
            job.kind == BackupJobKind::ScheduledBackup && (schedule.due <= job.began || is_misdated)
        };
        let backups = Arc::make_mut(&mut self.backups);
        if let Some(schedule) = backups.schedule.as_mut().filter(was_due) {
            if is_misdated {
                schedule.begin_by(context.now);
            }
            schedule.due = match outcome {
                BackupOutcome::Done(_) | BackupOutcome::Flawed { .. } => schedule.next_after(context.now),
                _ => schedule.next_after(context.now).min(context.now.plus(BACKUP_RETRY)),
            };
        }
        let event = match outcome {
            BackupOutcome::Done(name) => {
                backups.succeed(name, None, context.now);
                json!({ "event": "backup.created", "backup": name })
            }
            BackupOutcome::Flawed { name, flaws } => {
                backups.succeed(name, Some(flaws.clone()), context.now);
                json!({ "event": "backup.created", "backup": name })
            }
            BackupOutcome::Failed(reason) => {
                backups.failed = Some((reason.clone(), context.now));
                json!({ "event": "backup.failed", "reason": reason })
            }
            BackupOutcome::Cancelled => return,
        };
        self.publish(context, "backup", event);
    }
}
