//! Appends producers' records to a partition's log, and reads them back for consumers. Both take time, so a request
//! waits here for Raft or the disk.

use base::limits::{LOG_READ_BYTES_MAX, PARTITION_INFLIGHT_BYTES_MAX};
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{ErrorCode, GroupId, Now, Wall};
use coordinator::Marker;
use journal::ReadError;
use multiraft::{Proposal, ProposeError, Proposed};
use stream::batch::BatchError;
use stream::{ActiveProducer, Partition, StageError};
use wire::{Entry, EntryKind};

use super::Retry;
use crate::controllers::outbox::other_producers;
use crate::errors::{busy, error};
use crate::limits::LOG_READS_FOR_OTHERS_MAX;
use crate::origin::Origin;
use crate::replicas::Replicas;
use crate::replicas::group::{Awaited, PendingProduce, Waiter};
use crate::replicas::reads::ReadFor;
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
    pub fn produce(&mut self, origin: Origin, produce: &mut Produce, now: Now) -> Result<(), NotTaken> {
        let group = produce.group;
        if self.is_mirror(group) {
            return Err(NotTaken::ForGood(super::mirror::read_only()));
        }
        if self.skip_lost_offsets(group, now) {
            return Err(NotTaken::ForNow(super::lost_offsets::not_yet_skipped()));
        }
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
        let is_restoring = self.metadata.is_restoring(group);
        let staged = if is_restoring {
            partition.stage_restored(&produce.batches)
        } else {
            other_producers(&self.metadata, group)
                .map_or(Ok(()), |others| super::revived_events::check(partition, &others, &produce.batches))
                .and_then(|()| partition.stage_in_place(&mut produce.batches, now.wall))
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
                self.await_original(group, Retry { produce: PendingProduce { origin, base_offset }, last_offset });
                return Ok(());
            }
            Err(StageError::Unverified { producer_id, epoch }) => {
                return Err(NotTaken::Unverified { producer_id, epoch });
            }
            // A producer's node has heard that the restore is complete, and this one has not.
            Err(StageError::Batch(BatchError::Attributes(_))) if is_restoring => {
                return Err(NotTaken::ForNow(error(ErrorCode::Busy, "the partition is being restored")));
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
        self.propose_staged(origin, (group, term), produce.acks, &staged, now).map_err(NotTaken::Refused)
    }

    pub(super) fn propose_staged(
        &mut self,
        origin: Origin,
        (group, term): (GroupId, u64),
        acks: Acks,
        staged: &[stream::Staged],
        now: Now,
    ) -> Result<(), ProposeError> {
        let base_offset = staged.first().map_or(-1, |first| first.base_offset);
        let mut last_proposed = None;
        for batch in staged {
            let proposal = Proposal { group, term, kind: EntryKind::Batch, data: batch.data.clone() };
            let proposed = self.propose(proposal, now);
            if (proposed.is_ok() || planted(Plant::SpeculateThoughRefused))
                && let Some(partition) = self.partition_state(group)
            {
                partition.staged(batch);
            }
            // The whole request fits into Raft's limit for uncommitted bytes, so Raft refuses either the first batch or
            // none. A refusal therefore leaves no trace.
            last_proposed = Some(proposed?);
        }
        if let Some(proposed) = last_proposed {
            self.await_produced(PendingProduce { origin, base_offset }, group, acks, proposed);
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
        if self.is_mirror(group) && !planted(Plant::MirrorTakesMarkers) {
            // A marker would take an offset of the source. The transaction has no records here, so any command can stand in for it
            // and prove that this node still leads.
            return self.ask_mirror(origin, group, stream::mirror::MirrorRequest::StartAt(0), now);
        }
        if self.skip_lost_offsets(group, now) {
            return Err(super::lost_offsets::not_yet_skipped());
        }
        let not_leader = || error(ErrorCode::NotLeader, "another node leads the partition");
        let replica = self.groups.get_mut(&group).filter(|replica| replica.active).ok_or_else(not_leader)?;
        let term = replica.term;
        let Some(partition) = replica.partition() else { return Err(not_leader()) };
        let staged = match partition.stage_marker(marker, now.wall) {
            Ok(staged) => staged,
            Err(StageError::Duplicate { base_offset, last_offset }) => {
                self.await_original(group, Retry { produce: PendingProduce { origin, base_offset }, last_offset });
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
                replica.as_partition_mut().expect("it has taken records").unsynced.insert(last.index, produce);
            }
            Acks::All if !planted(Plant::AnsweredBeforeCommit) => {
                replica.waiters.insert(last.index, Waiter { term: last.term, what: Awaited::Produced(produce) });
            }
            Acks::None | Acks::Leader | Acks::All => self.answer_produced(produce),
        }
    }

    fn answer_produced(&mut self, produce: PendingProduce) {
        self.answer(produce.origin, Ok(Reply::Produced { base_offset: produce.base_offset, log_start_offset: 0 }));
    }

    /// Answers the requests with acks=1 whose entries are durable by now.
    pub fn settle_unsynced(&mut self, group: GroupId, durable_index: u64) {
        while let Some(oldest) = self.partition_mut(group).and_then(|partition| partition.unsynced.first_entry())
            && *oldest.key() <= durable_index
        {
            let produce = oldest.remove();
            self.answer_produced(produce);
        }
    }

    fn await_original(&mut self, group: GroupId, retry: Retry) {
        self.partition_mut(group).expect("it has recognized the retry").repeats.push(retry);
        self.settle_repeats(group);
    }

    /// Answers the retries whose original is applied by now.
    pub fn settle_repeats(&mut self, group: GroupId) {
        let Some(partition) = self.partition_mut(group) else { return };
        let next_offset = partition.state.next_offset();
        let applied: Vec<Retry> = partition.repeats.extract_if(.., |retry| retry.last_offset < next_offset).collect();
        for retry in applied {
            self.answer_produced(retry.produce);
        }
    }

    /// After a step-down, fails the requests that wait only for this node's disk, or for an original that may be lost.
    /// Requests that wait for a majority keep waiting: their outcome usually shows a moment later, and a hand-over
    /// should fail nothing.
    pub fn fail_unsynced(&mut self, group: GroupId) {
        for origin in self.take_unsynced(group) {
            mark(Mark::WaiterLostAtStepDown);
            let lost = error(ErrorCode::LeaderChanged, "the leader changed before the records were on disk");
            self.answer(origin, Err(lost));
        }
    }

    pub fn take_unsynced(&mut self, group: GroupId) -> Vec<Origin> {
        let Some(partition) = self.partition_mut(group) else { return Vec::new() };
        let repeats = partition.repeats.drain(..).map(|retry| retry.produce);
        std::mem::take(&mut partition.unsynced).into_values().chain(repeats).map(|produce| produce.origin).collect()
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

    pub fn consumer_read(&mut self, origin: Origin, result: Result<Vec<Entry>, ReadError>) {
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
