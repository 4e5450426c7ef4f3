//! One replica of a partition: the replicated state, and while it leads, what is proposed on top of it.
//!
//! A leader assigns offsets before entries are committed. It may do so only from a state that contains everything
//! before its term (its own `Noop` is applied: [`Partition::lead`]), advances only after a proposal was accepted
//! ([`Partition::staged`]), and forgets all of it when it stops leading ([`Partition::step_down`]). Every replica
//! checks the offsets again when the entries are applied, so that a mistake stops the group instead of spreading.

use base::Wall;
use base::simulation::{Mark, Plant, mark_if, planted};
use bytes::Bytes;
use coordinator::{Groups, Marker, Transactions};
use wire::EntryKind;

use crate::batch::BatchHeader;
use crate::leader::{LeaderState, StageError, Staged};
use crate::pending_retries::PendingRetries;
use crate::producer::{ActiveProducer, Verdict};
use crate::state::{ApplyError, PartitionSnapshot, PartitionState};
use crate::tier::Tier;
use crate::{CommittedBatch, OpenTransaction, TransactionIndex, marker};

/// One replica of a partition.
#[derive(Clone, Debug)]
pub struct Partition {
    state: PartitionState,
    /// Offset of the first record that this replica has. Others may have older ones: it began with a checkpoint.
    first_offset: i64,
    leader: Option<LeaderState>,
    /// The batches that this node has refused and expects again. They outlast a leadership.
    retries: PendingRetries,
}

impl Partition {
    /// An empty partition, whose first record gets offset 0.
    #[must_use]
    pub fn new(epoch_base: u32) -> Partition {
        Partition::with(PartitionState::new(epoch_base), 0)
    }

    /// Goes on from a checkpoint. The first record that is there has `first_offset`.
    #[must_use]
    pub fn restore(snapshot: PartitionSnapshot, first_offset: i64) -> Partition {
        Partition::with(PartitionState::restore(snapshot), first_offset)
    }

    fn with(state: PartitionState, first_offset: i64) -> Partition {
        Partition { state, first_offset, leader: None, retries: PendingRetries::default() }
    }

    /// The replicated state, for a checkpoint.
    #[must_use]
    pub fn snapshot(&self) -> PartitionSnapshot {
        self.state.snapshot()
    }

    /// Offset after the last applied record: the high watermark of this replica.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.state.next_offset
    }

    /// First offset that can be read.
    #[must_use]
    pub fn log_start_offset(&self) -> i64 {
        self.tier().map_or(self.local_start_offset(), |tier| tier.start)
    }

    /// The records in the store, while tiering is on.
    #[must_use]
    pub fn tier(&self) -> Option<&std::sync::Arc<Tier>> {
        self.state.tier.as_ref().filter(|tier| tier.is_on())
    }

    /// The same list, also while tiering is off.
    #[must_use]
    pub fn tier_or_default(&self) -> Tier {
        self.state.tier.as_deref().cloned().unwrap_or_default()
    }

    /// First offset that can be read from this replica's disk.
    #[must_use]
    pub fn local_start_offset(&self) -> i64 {
        self.state.log_start_offset.max(self.first_offset)
    }

    /// By offset: a time by which the records below it were written. Records without a timestamp expire by these.
    #[must_use]
    pub fn dates(&self) -> &std::collections::BTreeMap<i64, i64> {
        &self.state.dates
    }

    /// It is `None` until a link has written to the partition.
    #[must_use]
    pub fn mirror(&self) -> Option<crate::mirror::MirrorState> {
        self.state.mirror
    }

    /// The records below this offset were copied by a link. It is `None` before the promotion, and for one below cluster version 6.
    #[must_use]
    pub fn promoted_at(&self) -> Option<i64> {
        self.state.promoted_at
    }

    /// Whether this leader has proposed the mirror's promotion, behind which nothing may be copied.
    #[must_use]
    pub fn is_promoting(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.is_promoting)
    }

    pub fn promotion_proposed(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.is_promoting = true;
        }
    }

    /// The consumer groups that are coordinated here.
    #[must_use]
    pub fn groups(&self) -> Option<&Groups> {
        self.state.groups.as_deref()
    }

    /// The share groups that are coordinated here.
    #[must_use]
    pub fn share_groups(&self) -> Option<&coordinator::share::ShareGroups> {
        self.state.share_groups.as_deref()
    }

    /// Those of the consumer groups and share groups that are coordinated here.
    pub fn positions(&self) -> impl Iterator<Item = (&str, base::TopicId, i32, i64)> {
        let shared = self.share_groups().into_iter().flat_map(coordinator::share::ShareGroups::positions);
        self.groups().into_iter().flat_map(Groups::positions).chain(shared)
    }

    /// The transactions that are coordinated here. Those that this partition takes part in are not meant.
    #[must_use]
    pub fn coordinated_transactions(&self) -> Option<&Transactions> {
        self.state.coordinated_transactions.as_deref()
    }

    /// Whether an idempotent producer is remembered that wrote nothing from this offset on.
    #[must_use]
    pub fn has_idle_producers(&self, offset: i64) -> bool {
        self.state.has_producers_below(offset)
    }

    /// Offset below which all records are decided: they belong to no transaction, or to one that has ended.
    #[must_use]
    pub fn last_stable_offset(&self) -> i64 {
        let start = self.local_start_offset();
        let end = self.next_offset();
        self.state.transactions.as_ref().map_or(end, |it| it.index.last_stable_offset(start, end))
    }

    /// For the readers: what [`crate::Update::transactions`] has to say.
    #[must_use]
    pub fn transaction_index(&self) -> TransactionIndex {
        self.state.transactions.as_ref().map(|it| it.index.clone()).unwrap_or_default()
    }

    /// Compaction has removed the aborted transactions that ended below `offset` from this replica, with their markers. A
    /// consumer that was still told of one would pass over all later records of its producer.
    pub fn forget_aborted_below(&mut self, offset: i64) {
        self.state.change_transactions(|transactions| transactions.index.forget_below(offset));
    }

    /// The idempotent and transactional producers that are remembered.
    #[must_use]
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.state.producers.active(|id| Some(self.state.transactions.as_ref()?.open.get(&id)?.first_offset))
    }

    /// The highest id among the producers that write under `epoch`, including those whose batches are only proposed.
    #[must_use]
    pub fn highest_producer(&self, epoch: i16) -> Option<i64> {
        self.state.producers.highest(epoch).max(self.leader.as_ref().and_then(|leader| leader.highest_producer(epoch)))
    }

    /// Transactions with records here that have not ended, with their producers.
    pub fn open_transactions(&self) -> impl Iterator<Item = (i64, &OpenTransaction)> {
        let transactions = self.state.transactions.iter();
        transactions.flat_map(|it| &it.open).map(|(producer_id, transaction)| (*producer_id, transaction))
    }

    /// The leader epoch of a term, as Kafka clients see it; `None` if it exceeds their 31 bits.
    #[must_use]
    pub fn leader_epoch(&self, term: u64) -> Option<i32> {
        self.state.leader_epoch(term)
    }

    /// A hash of everything applied so far, in order, and of the state that it made (offsets, producers): replicas at
    /// the same index have the same. It takes time in proportion to the producers remembered.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.state.digest()
    }

    /// This replica leads in `term` and has applied its own `Noop`: offsets are assigned from here on.
    pub fn lead(&mut self, term: u64) {
        self.leader = Some(LeaderState::begin(&self.state, term));
    }

    /// This replica no longer leads: what it proposed may or may not come back as applied entries.
    pub fn step_down(&mut self) {
        mark_if(Mark::StepDownWithSpeculation, || self.leader.as_ref().is_some_and(LeaderState::has_in_flight));
        if planted(Plant::SpeculationKept) {
            return;
        }
        if let Some(leader) = self.leader.take() {
            leader.end(&mut self.retries);
        }
    }

    /// Batches that this replica did not take for a reason that passes: until they come again, later ones of the same
    /// producers are refused as well ([`StageError::EarlierFirst`]).
    pub fn expect_retry(&mut self, batches: &[Bytes], wall: Wall) {
        for header in batches.iter().filter_map(|batch| BatchHeader::read(batch).ok()) {
            if header.has_producer() {
                self.retries.expect(header.producer_id, header.producer_epoch, header.base_sequence, Some(wall));
            }
        }
    }

    /// The term in which this replica assigns offsets.
    #[must_use]
    pub fn leading(&self) -> Option<u64> {
        self.leader.as_ref().map(|leader| leader.term)
    }

    /// Assigns offsets to all batches or to none, and changes nothing. Propose the payloads in order, and call
    /// [`Partition::staged`] for each accepted one. `wall` is the leader's clock. The caller has verified the
    /// checksums.
    ///
    /// # Errors
    /// See [`StageError`]; for a request of several batches that is partly a retry, `OutOfOrderSequence`.
    pub fn stage(&self, batches: &[Bytes], wall: Wall) -> Result<Vec<Staged>, StageError> {
        self.stage_in_place(&mut batches.to_vec(), wall)
    }

    /// Like [`Partition::stage`], but sets the offsets in `batches`. That saves the copy of each batch whose memory is not shared.
    ///
    /// # Errors
    /// The same, and the batches are then unchanged.
    pub fn stage_in_place(&self, batches: &mut [Bytes], wall: Wall) -> Result<Vec<Staged>, StageError> {
        let leader = self.leader.as_ref().ok_or(StageError::NotLeading)?;
        leader.stage(&self.state, &self.retries, batches, wall)
    }

    /// Checks that a producer has not written the batch with this `header` under its `former` id. Only applied batches count.
    ///
    /// # Errors
    /// [`StageError::Duplicate`] if it has. The batch is then no longer expected.
    pub fn check_unwritten_as(&mut self, former: i64, header: &BatchHeader) -> Result<(), StageError> {
        let verdict = self.state.producers.get(former).map(|past| past.judge(header));
        let Some(Verdict::Duplicate { base_offset, last_offset }) = verdict else { return Ok(()) };
        self.retries.settled(header);
        Err(StageError::Duplicate { base_offset, last_offset })
    }

    /// Like [`Partition::stage`], for the batches of [`crate::restored::without_gaps`]. They keep their offsets, so a
    /// retry writes nothing twice.
    ///
    /// # Errors
    /// `NotNext` unless they continue the partition; `Busy` while earlier ones are in flight.
    pub fn stage_restored(&self, batches: &[Bytes]) -> Result<Vec<Staged>, StageError> {
        self.leader.as_ref().ok_or(StageError::NotLeading)?.stage_restored(&self.state, batches)
    }

    /// Like [`Partition::stage`], for the marker that ends a transaction. The coordinator is told once the marker is
    /// applied.
    ///
    /// # Errors
    /// [`StageError::Duplicate`], with the same meaning, if the transaction has ended already; `NotLeading`.
    pub fn stage_marker(&self, marker: &Marker, wall: Wall) -> Result<Staged, StageError> {
        let leader = self.leader.as_ref().ok_or(StageError::NotLeading)?;
        leader.stage_marker(&self.state, marker, wall)
    }

    /// The coordinator answered the question that [`StageError::Unverified`] asks: the producer has begun its transaction
    /// `number`, under `epoch`, and this partition belongs to it. If that has ended meanwhile, nothing happens, and `stage` asks
    /// again.
    pub fn verified(&mut self, producer_id: i64, epoch: i16, number: u64) {
        if let Some(leader) = &mut self.leader {
            leader.transactions.verified(self.state.transactions.as_deref(), producer_id, epoch, number);
        }
    }

    /// Records that Raft has accepted a staged batch, so that the next batch gets the offsets after it.
    ///
    /// # Panics
    /// If the batches are not handed over in the order in which they were staged, or this replica does not lead:
    /// offsets would be given out twice.
    pub fn staged(&mut self, staged: &Staged) {
        let header = BatchHeader::parse(&staged.data).expect("stage() made the batch");
        let leader = self.leader.as_mut().expect("only a leader stages");
        leader.staged(&self.state, staged, &header);
        if header.has_producer() && !header.is_control() {
            self.retries.settled(&header);
        }
    }

    /// Applies a committed entry. If the entry is a batch, returns it for the readers.
    ///
    /// # Errors
    /// The entry does not continue the partition. That is a bug or damage, and fatal for the group.
    pub fn apply(
        &mut self,
        index: u64,
        term: u64,
        kind: EntryKind,
        data: &Bytes,
    ) -> Result<Option<CommittedBatch>, ApplyError> {
        let header = match kind {
            EntryKind::Noop | EntryKind::Membership => return Ok(None),
            EntryKind::Command => return self.state.command(index, data).map(|()| None),
            EntryKind::Batch => BatchHeader::parse(data).map_err(|source| ApplyError::Batch { index, source })?,
        };
        let marker = header.is_control().then(|| marker::read(&header, data)).transpose();
        let marker = marker.map_err(|source| ApplyError::Batch { index, source })?;
        self.apply_batch(index, term, header, marker)?;
        let BatchHeader { base_offset, max_timestamp, leader_epoch, .. } = header;
        let last_offset = header.last_offset();
        Ok(Some(CommittedBatch { index, base_offset, last_offset, max_timestamp, leader_epoch, data: data.clone() }))
    }

    /// Applies a committed batch of records, of which the header is all that counts.
    ///
    /// # Errors
    /// As [`Partition::apply`].
    pub fn apply_header(&mut self, index: u64, term: u64, header: BatchHeader) -> Result<(), ApplyError> {
        assert!(!header.is_control(), "the end of a transaction is applied whole");
        self.apply_batch(index, term, header, None)
    }

    fn apply_batch(
        &mut self,
        index: u64,
        term: u64,
        header: BatchHeader,
        marker: Option<Marker>,
    ) -> Result<(), ApplyError> {
        self.state.check(index, term, &header)?;
        if let Some(leader) = &mut self.leader {
            leader.settle(index, term, &header)?;
        }
        let remembers = self.leader.is_some() || !planted(Plant::ProducersOnLeaderOnly);
        if let Some(marker) = marker {
            self.state.end_transaction(&marker, header.base_offset);
        } else if header.has_producer() && remembers {
            self.state.remember_producer(&header);
            self.retries.settled(&header);
        }
        self.state.append(index, term, &header);
        Ok(())
    }
}
