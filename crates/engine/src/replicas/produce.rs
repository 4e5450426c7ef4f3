//! Appends producers' records to a partition's log, and reads them back for consumers. Both take time, so a request
//! waits here for Raft or the disk.

use base::limits::{LOG_READ_BYTES_MAX, PARTITION_INFLIGHT_BYTES_MAX};
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{ErrorCode, GroupId, Now, Wall};
use coordinator::Marker;
use journal::ReadError;
use multiraft::{Proposal, ProposeError, Proposed, Role};
use stream::{ActiveProducer, Partition, StageError};
use wire::{Entry, EntryKind};

use super::Replicas;
use super::group::{Awaited, Group, PendingProduce, Retry, Waiter};
use super::journal_io::ReadFor;
use crate::errors::{busy, error};
use crate::limits::LOG_READS_FOR_OTHERS_MAX;
use crate::origin::Origin;
use crate::{Acks, Produce, ReadLog, Reply, RequestError};

/// The reason why a partition did not take records. Nothing has changed.
#[derive(Clone)]
pub(crate) enum NotTaken {
    /// The same batches will come again, and later ones of the same producers have to wait for them.
    ForNow(RequestError),
    /// Like `ForNow`, but Raft has refused the proposal.
    Refused(ProposeError),
    ForGood(RequestError),
    /// The transaction's coordinator must first confirm that the partition belongs to the transaction.
    Unverified {
        producer_id: i64,
        epoch: i16,
    },
}

impl Replicas {
    /// Assigns offsets to the batches, proposes them, and registers the request for its answer. This node must lead the
    /// partition.
    pub fn produce(&mut self, origin: Origin, produce: &Produce, now: Now) -> Result<(), NotTaken> {
        let group = produce.group;
        let replica = self.groups.get_mut(&group).ok_or(NotTaken::Refused(ProposeError::UnknownGroup))?;
        let bytes: usize = produce.batches.iter().map(bytes::Bytes::len).sum();
        if bytes > PARTITION_INFLIGHT_BYTES_MAX {
            // Raft would refuse some of its batches after it took others.
            let message = format!(
                "the request has {bytes} bytes for one partition, and at most \
                 {PARTITION_INFLIGHT_BYTES_MAX} are allowed"
            );
            return Err(NotTaken::ForGood(error(ErrorCode::TooLarge, message)));
        }
        let term = replica.term;
        let Some(partition) = replica.partition() else {
            let message = format!("group {group} is not a partition");
            return Err(NotTaken::ForGood(error(ErrorCode::InvalidArgument, message)));
        };
        let staged = if self.metadata.is_restoring(group) {
            partition.stage_restored(&produce.batches)
        } else {
            partition.stage(&produce.batches, now.wall)
        };
        let staged = match staged {
            Ok(staged) => staged,
            Err(StageError::Duplicate { base_offset, last_offset }) => {
                let committed = last_offset < partition.next_offset();
                mark(if committed { Mark::RepeatCommitted } else { Mark::RepeatInFlight });
                mark_if(Mark::EventRecognised, || {
                    let events = self.metadata.topics.get(metadata::EVENTS_TOPIC);
                    events.is_some_and(|topic| topic.partitions.contains(&group))
                });
                replica.repeats.push(Retry { produce: PendingProduce { origin, base_offset }, last_offset });
                self.settle_repeats(group);
                return Ok(());
            }
            Err(StageError::Unverified { producer_id, epoch }) => {
                return Err(NotTaken::Unverified { producer_id, epoch });
            }
            Err(refused) => {
                let code = refused.code().unwrap_or(ErrorCode::Internal);
                let refusal = error(code, refused.to_string());
                return Err(match code {
                    ErrorCode::Busy | ErrorCode::NotLeader => NotTaken::ForNow(refusal),
                    _ => NotTaken::ForGood(refusal),
                });
            }
        };
        let base_offset = staged.first().map_or(-1, |first| first.base_offset);
        let mut last_proposed = None;
        for batch in &staged {
            let proposal = Proposal { group, term, kind: EntryKind::Batch, data: batch.data.clone() };
            let proposed = self.propose(proposal, now);
            if (proposed.is_ok() || planted(Plant::SpeculateThoughRefused))
                && let Some(partition) = self.partition_state(group)
            {
                partition.staged(batch);
            }
            // The whole request fits into Raft's limit for uncommitted bytes, so Raft refuses either the first batch or
            // none. A refusal therefore leaves no trace.
            last_proposed = Some(proposed.map_err(NotTaken::Refused)?);
        }
        if let Some(proposed) = last_proposed {
            self.await_produced(PendingProduce { origin, base_offset }, group, produce.acks, proposed);
        }
        Ok(())
    }

    /// The producers that a partition remembers. Returns `None` if no replica of the partition runs here.
    pub fn active_producers(&mut self, group: GroupId) -> Option<Vec<ActiveProducer>> {
        Some(self.groups.get_mut(&group).filter(|replica| replica.running())?.partition()?.active_producers())
    }

    /// The state of this node's replica of a partition.
    pub fn partition_state(&mut self, group: GroupId) -> Option<&mut Partition> {
        self.groups.get_mut(&group)?.partition()
    }

    /// Writes the end of a transaction to a partition that this node leads.
    ///
    /// # Errors
    /// It leads it no more, or too much is under way.
    pub fn end_transaction(
        &mut self,
        origin: Origin,
        group: GroupId,
        marker: &Marker,
        now: Now,
    ) -> Result<(), RequestError> {
        let not_leader = || error(ErrorCode::NotLeader, "another node leads the partition");
        let replica = self.groups.get_mut(&group).filter(|replica| replica.active).ok_or_else(not_leader)?;
        let term = replica.term;
        let Some(partition) = replica.partition() else { return Err(not_leader()) };
        let staged = match partition.stage_marker(marker, now.wall) {
            Ok(staged) => staged,
            Err(StageError::Duplicate { base_offset, last_offset }) => {
                replica.repeats.push(Retry { produce: PendingProduce { origin, base_offset }, last_offset });
                self.settle_repeats(group);
                return Ok(());
            }
            Err(refused) => {
                return Err(error(refused.code().unwrap_or(ErrorCode::Internal), refused.to_string()));
            }
        };
        let proposal = Proposal { group, term, kind: EntryKind::Batch, data: staged.data.clone() };
        let proposed = self.propose(proposal, now).map_err(|refused| match refused {
            ProposeError::Busy => error(ErrorCode::Busy, format!("group {group} has too many unfinished writes")),
            _ => not_leader(),
        })?;
        if let Some(partition) = self.partition_state(group) {
            partition.staged(&staged);
        }
        self.await_produced(PendingProduce { origin, base_offset: staged.base_offset }, group, Acks::All, proposed);
        Ok(())
    }

    /// Registers a request that waits for a command which this node has proposed to `__meta`.
    pub fn await_command(&mut self, origin: Origin, proposed: Proposed) {
        if let Some(meta) = self.groups.get_mut(&GroupId::META) {
            let what = Awaited::Command(origin);
            meta.waiters.insert(proposed.index, Waiter { term: proposed.term, what });
        }
    }

    /// Makes later batches of the same idempotent producers wait until these are sent again.
    pub fn expect_retry(&mut self, produce: &Produce, wall: Wall) {
        if let Some(partition) = self.partition_state(produce.group) {
            partition.expect_retry(&produce.batches, wall);
        }
    }

    /// Answers the request, or lets it wait for its last entry, as `acks` demands.
    fn await_produced(&mut self, produce: PendingProduce, group: GroupId, acks: Acks, last: Proposed) {
        let Some(replica) = self.groups.get_mut(&group) else { return };
        assert!(last.index > replica.applied, "group {group}: a new proposal lies beyond the applied index");
        match acks {
            Acks::Leader if !planted(Plant::AcksOneBeforeDurable) => {
                replica.unsynced.insert(last.index, produce);
            }
            Acks::All if !planted(Plant::AnsweredBeforeCommit) => {
                replica.waiters.insert(last.index, Waiter { term: last.term, what: Awaited::Produced(produce) });
            }
            Acks::None | Acks::Leader | Acks::All => self.answer_produced(produce),
        }
    }

    pub(super) fn answer_produced(&mut self, produce: PendingProduce) {
        self.answer(produce.origin, Ok(Reply::Produced { base_offset: produce.base_offset, log_start_offset: 0 }));
    }

    /// Answers the retries whose original is applied by now.
    pub fn settle_repeats(&mut self, group: GroupId) {
        let Some(replica) = self.groups.get_mut(&group) else { return };
        if replica.repeats.is_empty() {
            return;
        }
        let Some(next_offset) = replica.partition().map(|partition| partition.next_offset()) else { return };
        let applied: Vec<Retry> = replica.repeats.extract_if(.., |retry| retry.last_offset < next_offset).collect();
        for retry in applied {
            self.answer_produced(retry.produce);
        }
    }

    /// After a step-down, fails the requests that wait only for this node's disk, or for an original that may be lost.
    /// Requests that wait for a majority keep waiting: their outcome usually shows a moment later, and a hand-over
    /// should fail nothing.
    pub fn fail_unsynced(&mut self, group: GroupId) {
        let Some(replica) = self.groups.get_mut(&group) else { return };
        let mut origins: Vec<_> =
            std::mem::take(&mut replica.unsynced).into_values().map(|produce| produce.origin).collect();
        origins.extend(std::mem::take(&mut replica.repeats).into_iter().map(|retry| retry.produce.origin));
        for origin in origins {
            mark(Mark::WaiterLostAtStepDown);
            let lost = error(ErrorCode::LeaderChanged, "the leader changed before the records were on disk");
            self.answer(origin, Err(lost));
        }
    }

    /// Fails the waiting requests after a checkpoint has replaced the log. This node will never see their entries.
    pub(super) fn fail_replaced(&mut self, group: GroupId) {
        let why = "the leader changed, and this node cannot tell whether the request was carried out";
        self.fail_waiting(group, Mark::WaiterLostToSnapshot, why);
    }

    /// While the disk is stuck, fails the waiting requests of groups that this node no longer leads. It cannot learn
    /// their outcome until the disk responds, but the new leader knows it.
    pub fn fail_led_elsewhere(&mut self) {
        if planted(Plant::StuckWaitersKept) {
            return;
        }
        let waited_for = |group: &Group| group.role != Role::Leader && !group.waiters.is_empty();
        let groups = self.groups.iter().filter(|(_, group)| waited_for(group));
        for group in groups.map(|(id, _)| *id).collect::<Vec<_>>() {
            let why = "the leader changed, and this node's disk does not respond: it cannot tell whether the \
                 request was carried out";
            self.fail_waiting(group, Mark::WaiterLostToStuckDisk, why);
        }
    }

    /// Tells all requests that wait for entries of a group that their outcome is unknown here.
    fn fail_waiting(&mut self, group: GroupId, reached: Mark, why: &str) {
        let waiters = self.groups.get_mut(&group).map(|g| std::mem::take(&mut g.waiters)).unwrap_or_default();
        for waiter in waiters.into_values() {
            mark(reached);
            self.answer(waiter.what.origin(), Err(error(ErrorCode::LeaderChanged, why)));
        }
    }

    /// Fails all requests that wait for a group which is being removed.
    pub(super) fn abandon(&mut self, group: Group, reason: &str) {
        let mut origins: Vec<_> = group.unsynced.into_values().map(|produce| produce.origin).collect();
        origins.extend(group.repeats.into_iter().map(|retry| retry.produce.origin));
        origins.extend(group.waiters.into_values().map(|waiter| waiter.what.origin()));
        for origin in origins {
            self.answer(origin, Err(error(ErrorCode::NotFound, reason)));
        }
    }

    /// Reads committed batches from this node's journal.
    pub fn read_log(&mut self, origin: Origin, read: &ReadLog) {
        let applied = self.groups.get(&read.group).filter(|g| g.running()).map_or(0, |g| g.applied);
        let high = read.high.min(applied);
        if read.low > high {
            let message = format!("group {} has nothing committed at index {}", read.group, read.low);
            return self.answer(origin, Err(error(ErrorCode::OffsetOutOfRange, message)));
        }
        let bytes_max = (read.bytes_max as usize).min(LOG_READ_BYTES_MAX);
        let Some(token) = self.reads.begin_for_others(ReadFor::Consumer(origin, read.group)) else {
            return self.answer(origin, Err(busy(LOG_READS_FOR_OTHERS_MAX, "reads of the log")));
        };
        self.read_entries(token, read.group, (read.low, high), read.seek, bytes_max);
    }

    pub(super) fn consumer_read(&mut self, origin: Origin, result: Result<Vec<Entry>, ReadError>) {
        let outcome = match result {
            Ok(entries) => {
                let batches: Vec<_> = entries.into_iter().filter(|e| e.kind == EntryKind::Batch).collect();
                Ok(Reply::Batches {
                    indexes: batches.iter().map(|e| e.index).collect(),
                    batches: batches.into_iter().map(|e| e.data).collect(),
                })
            }
            Err(ReadError::Damaged(reason)) => Err(error(ErrorCode::Corrupt, reason)),
            // The entry has moved since, and all clients try again after this error.
            Err(ReadError::Record(record)) => Err(error(ErrorCode::NotLeader, record.to_string())),
            Err(reason) => Err(error(ErrorCode::OffsetOutOfRange, reason.to_string())),
        };
        self.answer(origin, outcome);
    }
}
