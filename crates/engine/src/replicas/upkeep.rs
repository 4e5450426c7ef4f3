//! The background work on stored records: this module drives its parts, and carries out their effects.
//!
//! | part | problem |
//! |---|---|
//! | [`archiver`] | The shared WAL can only be reused once old entries have left it. |
//! | [`cleaner`] | A compacted topic needs only the last record of each key. |
//! | [`sweep`] | Deleted bytes would stay in idle and recycled WAL segments. |
//! | [`scrubber`] | Damage that nobody reads would go unnoticed. [`super::scrubbing`] carries out its effects. |
//! | [`rewriter`] | A damaged checkpoint would stop the next start. |
//! | [`repair`] | A damaged entry must not cost its replica. [`super::repairs`] carries out its effects. |
//!
//! Each part owns its state, and changes nothing else. It reads the replicas through a [`Context`], and learns about other parts
//! from its input. It returns effects for all that it wants from the storage, a replica or another part.

mod archiver;
mod cleaner;
mod context;
mod density;
mod repair;
mod rewriter;
mod scrubber;
mod state_rebuild;
mod storage_op;
mod sweep;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use archive::Flaw;
use base::simulation::{Plant, planted};
use base::version::{SEGMENT_FORMAT, SEGMENT_FORMAT_ARCHIVED};
use base::{ClusterVersion, GroupId, Millis, Mono, Now};
use journal::{FileId, ReadError};
use multiraft::ReplicaProgress;
use wire::Entry;

use self::archiver::{Archiver, ArchiverEffect, ArchiverInput};
use self::cleaner::{Cleaner, CleanerEffect, CleanerInput};
use self::context::Context;
pub use self::density::Density;
pub(super) use self::repair::{Damage, Repair, RepairEffect, RepairInput};
use self::rewriter::{LogRange, Rewriter, RewriterEffect};
use self::scrubber::Scrubber;
pub(super) use self::scrubber::{Piece, Scrubbed, ScrubberEffect, ScrubberInput};
pub(super) use self::state_rebuild::{Rebuilt, StateRebuild};
use self::storage_op::StorageOp;
use self::sweep::{Sweep, SweepEffect, SweepInput};
use super::partition::archived::Archived;
use super::partition::state_records::DamagedState;
use super::reads::ReadFor;
use super::{Group, News, Replicas};
use crate::Effect;
use crate::limits::ERASURE_DELAY_CHECKS;
use crate::node::directory::{Peers, node_of};

#[derive(Default)]
pub(super) struct Upkeep {
    pub archiver: Archiver,
    pub cleaner: Cleaner,
    pub sweep: Sweep,
    pub scrubber: Scrubber,
    pub rewriter: Rewriter,
    /// A replica gets its entry here with its first damage.
    pub repairs: BTreeMap<GroupId, Repair>,
    /// The token of the last mending.
    pub mendings: u64,
}

impl Replicas {
    pub(super) fn split(&mut self) -> (&mut Upkeep, Context<'_>) {
        let Replicas { upkeep, journal, archive, config, metadata, groups, pulls, .. } = self;
        (upkeep, Context { journal, archive, config, metadata, groups, pulls })
    }

    /// Lets each part take its next step. Their delays are multiples of `check`, the interval of retention.
    pub(super) fn drive_upkeep(&mut self, peers: &Peers, check: Millis, now: Now) {
        self.drive_repairs(now);
        self.drive_rewriter(now.mono);
        self.drive_cleaner(peers, check, now);
        self.archive.tend_pinned(now.mono, Millis(check.0 * ERASURE_DELAY_CHECKS), self.journal.is_short_of_space());
        // Release 0.1.0 knows no checkpoints of partitions.
        if self.metadata.cluster_version < ClusterVersion::V3 {
            return;
        }
        self.drive_sweep(check, now.mono);
        self.drive_scrubber(check, now.mono);
        self.upgrade_wal();
        let input = ArchiverInput {
            now: now.mono,
            compacting: self.upkeep.cleaner.compacting(),
            jobs_max: self.partitions.pacing.archiver_jobs(&self.log_state(), now.mono),
        };
        self.with_archiver(|archiver, cx| archiver.drive(cx, &input));
    }

    /// Moves the WAL to the newest format that the cluster allows.
    fn upgrade_wal(&mut self) {
        let format =
            if self.metadata.cluster_version >= ClusterVersion::V4 { SEGMENT_FORMAT } else { SEGMENT_FORMAT_ARCHIVED };
        self.journal.use_format(format);
        if self.metadata.cluster_version >= ClusterVersion::V5 {
            self.journal.duplicate_checkpoints();
        }
        let (upkeep, cx) = self.split();
        if cx.journal.format() < format && upkeep.archiver.is_urgent(&cx) {
            self.journal.close_outdated_segment();
        }
    }

    fn drive_rewriter(&mut self, now: Mono) {
        let log_of = |group| {
            let mut first = self.journal.first_index(group)?;
            if let Some(FileId::Checkpoint { index, .. }) = self.journal.checkpoint_file(group) {
                // An amendment leaves the damage in its file.
                first = first.min(index + 1);
            }
            Some(LogRange { first, applied: self.groups.get(&group)?.applied })
        };
        for effect in self.upkeep.rewriter.drive(now, log_of) {
            match effect {
                RewriterEffect::AppendEntry(group) => self.want_entry(group),
                RewriterEffect::TakeCheckpoint(group) => {
                    self.groups[&group].machine.kind().request_checkpoint(self, group)
                }
            }
        }
    }

    fn want_entry(&mut self, group: GroupId) {
        let request = self.groups[&group].machine.kind().no_op(group);
        self.tell(News::EntryWanted(group, Box::new(request)));
    }

    fn drive_cleaner(&mut self, peers: &Peers, check: Millis, now: Now) {
        let input = CleanerInput {
            now,
            check,
            is_clock_confirmed: self.clocks.confirms(now),
            archiving: self.upkeep.archiver.archiving(),
            is_archiver_paused: self.upkeep.archiver.is_paused(now.mono),
            replicated_through: self
                .upkeep
                .cleaner
                .upcoming()
                .and_then(|it| self.replicated_through(it, peers, now.mono)),
        };
        self.with_cleaner(|cleaner, cx| cleaner.drive(cx, &input));
    }

    /// The last entry that every reachable follower has.
    pub(super) fn replicated_through(&self, group: GroupId, peers: &Peers, now: Mono) -> Option<u64> {
        let reachable = |of: &&ReplicaProgress| {
            node_of(&self.metadata, peers, group, of.replica).is_some_and(|node| peers.reachable(node, now))
        };
        Some(self.raft.status(group)?.progress.iter().filter(reachable).map(|of| of.matched).min().unwrap_or(u64::MAX))
    }

    fn drive_sweep(&mut self, check: Millis, now: Mono) {
        let input = SweepInput {
            now,
            check,
            turn: self.metadata.is_large().then_some(self.config.me.node),
            is_disk_full: self.disk_full,
            meta_first: self.journal.first_index(GroupId::META),
            meta_applied: self.groups.get(&GroupId::META).map(|meta| meta.applied),
            is_archiver_dropping: self.upkeep.archiver.is_dropping(),
            is_wal_renewing: self.journal.is_renewing(),
        };
        let partitions = self.groups.iter().filter_map(|(id, group)| Some((*id, group.as_partition()?)));
        match self.upkeep.sweep.drive(&input, partitions) {
            Some(SweepEffect::DropDeletedEntries(groups)) => self.upkeep.archiver.drop_deleted(groups),
            Some(SweepEffect::RenewWal) => self.journal.renew_files(),
            Some(SweepEffect::ReportRepair) => self.warn("the damaged log has been rewritten".to_owned()),
            None => {}
        }
    }

    pub(super) fn with_archiver(&mut self, call: impl FnOnce(&mut Archiver, &Context<'_>) -> Vec<ArchiverEffect>) {
        let (upkeep, cx) = self.split();
        for effect in call(&mut upkeep.archiver, &cx) {
            match effect {
                ArchiverEffect::Storage(group, op) => {
                    op.carry_out(group, &mut self.journal, &mut self.archive, &mut self.reads)
                }
                ArchiverEffect::Begun(group) => {
                    if let Some(partition) = self.partition_mut(group) {
                        partition.spans.close();
                    }
                }
                ArchiverEffect::Progress { batch_bytes } => self.partitions.pacing.archived(batch_bytes),
                ArchiverEffect::RunAgain => self.stirred = true,
                ArchiverEffect::Finished(group, archived) => self.shorten_log(group, *archived),
                ArchiverEffect::Warn(warning) => self.warn(warning),
                ArchiverEffect::Fail(reason) => self.fatal(reason),
            }
        }
    }

    pub(super) fn with_cleaner(&mut self, call: impl FnOnce(&mut Cleaner, &Context<'_>) -> Vec<CleanerEffect>) {
        let (upkeep, cx) = self.split();
        for effect in call(&mut upkeep.cleaner, &cx) {
            match effect {
                CleanerEffect::Storage(group, op) => {
                    op.carry_out(group, &mut self.journal, &mut self.archive, &mut self.reads)
                }
                CleanerEffect::Archive(group) => self.upkeep.archiver.request(group),
                CleanerEffect::Work(work) => self.tell(News::Effect(Effect::Work(work))),
                CleanerEffect::AppendEntry(group) => self.want_entry(group),
                CleanerEffect::Finished { group, archived, expired_below } => {
                    if let Some(partition) = self.partition_mut(group) {
                        partition.on_files_replaced();
                        if !planted(Plant::AbortsOutliveMarkers) {
                            partition.state.forget_aborted_below(expired_below);
                        }
                    }
                    self.upkeep.sweep.request();
                    self.shorten_log(group, *archived);
                }
                CleanerEffect::Abandoned(group) => self.upkeep.archiver.on_records_deleted(group),
                CleanerEffect::Warn(warning) => self.warn(warning),
                CleanerEffect::Fail(reason) => self.fatal(reason),
            }
        }
    }

    /// Lets Raft's log begin behind the origin. A follower that lacks older entries gets the snapshot.
    fn shorten_log(&mut self, group: GroupId, archived: Archived) {
        let origin = archived.origin.meta.clone();
        let first = origin.index + 1;
        self.set_archived(group, archived);
        self.raft.checkpointed(group, origin, first);
    }

    pub(super) fn set_archived(&mut self, group: GroupId, archived: Archived) {
        let Some(partition) = self.groups.get_mut(&group).and_then(Group::as_partition_mut) else { return };
        partition.on_archived(archived, self.archive.files(group));
        self.partitions.unpublished.insert(group);
    }

    /// Ends all work on a replica that is being removed.
    pub(super) fn stop_upkeep(&mut self, group: GroupId) {
        self.with_archiver(|archiver, _| archiver.stop(group));
        self.with_cleaner(|cleaner, _| cleaner.forget(group));
        self.upkeep.repairs.remove(&group);
        if self.partition(group).is_some_and(|it| !it.lost_in_wal.is_empty()) {
            self.upkeep.sweep.request_at_once();
        }
        self.upkeep.sweep.on_replica_removed(group);
    }

    /// Handles the archive's next output, and returns whether there was one.
    pub fn next_from_archive(&mut self, now: Now) -> bool {
        let Some(output) = self.archive.poll() else { return false };
        self.stirred = true;
        match output {
            archive::Output::Disk(op) => self.submit(op),
            archive::Output::Written(group) => self.with_archiver(|archiver, cx| archiver.on_piece_written(cx, group)),
            archive::Output::Stored(group, _) => self.with_archiver(|archiver, cx| archiver.on_file_durable(cx, group)),
            archive::Output::NoRoom(group) => {
                self.upkeep.archiver.on_disk_full(group, now.mono);
                self.upkeep.sweep.request();
            }
            archive::Output::Unused(segment) => {
                // The WAL segment may become a spare with all its old bytes.
                self.upkeep.sweep.request();
                self.journal.free_pinned(segment);
            }
            archive::Output::IndexDamaged { group, first, reason } => {
                self.found_damage(&Damage { group, reason, lost: None, flaw: Some(Flaw::Index(first)), term: None });
            }
            archive::Output::Mended { token, group, result } => self.on_mended(group, token, &result, now),
            archive::Output::RenewalWanted => self.upkeep.sweep.request(),
            archive::Output::Drafted(group) => self.drafted(group, now.mono),
            archive::Output::Read { token, entries, verified } => self.log_was_read(token, Ok(entries), verified),
            archive::Output::Deleted { token, low } => self.log_was_read(token, Err(ReadError::Compacted(low)), false),
            archive::Output::State { token, state } => self.on_state_read(token, Ok(state)),
            archive::Output::StateDamaged { token, group, first, reason } => {
                self.on_state_damaged(DamagedState { token, group, first, reason });
            }
            archive::Output::Removed(group) => self.removed(group),
            archive::Output::Unreadable { token, reason, .. } if self.is_awaited_by_archiver(token) => {
                self.on_state_read(token, Err(reason));
            }
            archive::Output::Unreadable { token, group, reason, lost, flaw } => {
                let term = match (flaw, self.partition(group)) {
                    (Some(Flaw::Entry(index)), Some(partition)) => partition.archived_term(index),
                    _ => None,
                };
                self.read_failed(token, Damage { group, reason, lost, flaw, term });
            }
            archive::Output::Failed(reason) => self.fatal(format!("the archive cannot be written: {reason}")),
        }
        true
    }

    pub(super) fn is_awaited_by_archiver(&self, token: u64) -> bool {
        let Some(ReadFor::Archiver { job, .. }) = self.reads.reader(token) else { return false };
        self.upkeep.archiver.partition_of(*job).is_some()
    }

    pub(super) fn on_read_for_archiver(&mut self, job: u64, entries: Vec<Entry>, verified: bool) {
        let Some(group) = self.upkeep.archiver.partition_of(job) else { return };
        if verified || self.may_archive(group, &entries) {
            self.with_archiver(|archiver, cx| archiver.on_entries_read(cx, group, entries));
        } else {
            self.with_archiver(|archiver, _| archiver.stop(group));
        }
    }
}
