//! The replicated state of a partition: the same on all replicas that have applied the same entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::hash64;
use base::simulation::{Plant, planted};
use bytes::Bytes;
use coordinator::share::ShareGroups;
use coordinator::{Groups, GroupsSnapshot, Marker, Transactions, TransactionsSnapshot};
use minicbor::{Decode, Encode};

use crate::PartitionCommand;
use crate::batch::{BatchError, BatchHeader};
use crate::mirror::MirrorState;
use crate::producer::{ProducerState, ProducerTable};
use crate::tier::Tier;
use crate::transactions::{TransactionTable, TransactionTableSnapshot};

/// Dates that a partition keeps. The records of an older one count as written at the next.
const DATES_MAX: usize = 64;

/// The state that follows from a partition's entries. It holds nothing that depends on the node or its role.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionState {
    epoch_base: u32,
    pub(crate) log_start_offset: i64,
    pub(crate) next_offset: i64,
    pub(crate) producers: ProducerTable,
    /// Of the entries applied.
    log_digest: u64,
    /// Of a partition that coordinates.
    pub(crate) groups: Option<Box<Groups>>,
    pub(crate) share_groups: Option<Box<ShareGroups>>,
    pub(crate) coordinated_transactions: Option<Box<Transactions>>,
    /// Of a partition that had some.
    pub(crate) transactions: Option<Box<TransactionTable>>,
    /// See [`crate::Partition::dates`].
    pub(crate) dates: BTreeMap<i64, i64>,
    pub(crate) mirror: Option<MirrorState>,
    pub(crate) tier: Option<Arc<Tier>>,
    /// See [`crate::Partition::promoted_at`].
    pub(crate) promoted_at: Option<i64>,
}

/// A [`PartitionState`] as checkpoints keep it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct PartitionSnapshot {
    #[n(0)]
    epoch_base: u32,
    #[n(1)]
    log_start_offset: i64,
    #[n(2)]
    next_offset: i64,
    #[n(3)]
    log_digest: u64,
    #[n(4)]
    producers: BTreeMap<i64, ProducerState>,
    #[n(5)]
    groups: Option<GroupsSnapshot>,
    #[n(6)]
    transactions: Option<TransactionTableSnapshot>,
    #[n(7)]
    coordinated_transactions: Option<TransactionsSnapshot>,
    #[n(8)]
    dates: Option<BTreeMap<i64, i64>>,
    #[n(9)]
    share_groups: Option<Box<ShareGroups>>,
    #[n(10)]
    mirror: Option<MirrorState>,
    #[n(11)]
    tier: Option<Tier>,
    #[n(12)]
    promoted_at: Option<i64>,
}

/// Why an entry cannot be applied. Fatal for the group: it is never skipped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("entry {index} is not a valid record batch")]
    Batch { index: u64, source: BatchError },
    #[error("entry {index} has base offset {found}, the partition continues at {expected}")]
    Offset { index: u64, found: i64, expected: i64 },
    #[error("entry {index} of term {term} has leader epoch {found} instead of {expected}")]
    Epoch { index: u64, term: u64, found: i32, expected: i64 },
    #[error("entry {index} differs from what this leader proposed there")]
    Speculation { index: u64 },
    #[error("entry {index} is a command that this release does not know: {reason}")]
    Command { index: u64, reason: String },
}

impl PartitionSnapshot {
    /// Offset after the last record.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }
}

impl PartitionState {
    pub(crate) fn new(epoch_base: u32) -> PartitionState {
        PartitionState { epoch_base, ..PartitionState::default() }
    }

    pub(crate) fn snapshot(&self) -> PartitionSnapshot {
        // No `..`: a new field must not compile until it is stored.
        let PartitionState {
            epoch_base,
            log_start_offset,
            next_offset,
            producers,
            log_digest,
            groups,
            coordinated_transactions,
            transactions,
            dates,
            share_groups,
            mirror,
            tier,
            promoted_at,
        } = self;
        PartitionSnapshot {
            epoch_base: *epoch_base,
            log_start_offset: *log_start_offset,
            next_offset: *next_offset,
            log_digest: *log_digest,
            producers: if planted(Plant::ArchiveForgetsProducers) { BTreeMap::new() } else { producers.to_map() },
            groups: groups.as_ref().map(|groups| groups.snapshot()),
            transactions: transactions.as_ref().map(|transactions| transactions.snapshot()),
            coordinated_transactions: coordinated_transactions.as_ref().map(|it| it.snapshot()),
            share_groups: share_groups.clone(),
            mirror: *mirror,
            promoted_at: *promoted_at,
            tier: tier.as_deref().cloned(),
            dates: Some(dates.clone()).filter(|dates| !dates.is_empty()),
        }
    }

    pub(crate) fn restore(snapshot: PartitionSnapshot) -> PartitionState {
        let PartitionSnapshot {
            epoch_base,
            log_start_offset,
            next_offset,
            log_digest,
            producers,
            groups,
            transactions,
            coordinated_transactions,
            dates,
            share_groups,
            mirror,
            tier,
            promoted_at,
        } = snapshot;
        let groups = groups.map(|groups| Box::new(Groups::restore(groups)));
        let transactions = transactions.map(|it| Box::new(TransactionTable::restore(it)));
        let is_open = |id| transactions.as_ref().is_some_and(|it| it.open.contains_key(&id));
        let producers = ProducerTable::from_map(producers, is_open);
        PartitionState {
            epoch_base,
            log_start_offset,
            next_offset,
            producers,
            log_digest,
            groups,
            coordinated_transactions: coordinated_transactions.map(|it| Box::new(Transactions::restore(it))),
            transactions,
            dates: dates.unwrap_or_default(),
            share_groups,
            mirror,
            tier: tier.map(Arc::new),
            promoted_at,
        }
    }

    pub(crate) fn leader_epoch(&self, term: u64) -> Option<i32> {
        u64::from(self.epoch_base).checked_add(term).and_then(|epoch| i32::try_from(epoch).ok())
    }

    pub(crate) fn has_producers_below(&self, offset: i64) -> bool {
        self.producers.has_below(offset) || self.transactions.as_ref().is_some_and(|it| it.ended.has_below(offset))
    }

    pub(crate) fn digest(&self) -> u64 {
        let offsets = [self.log_start_offset as u64, self.next_offset as u64];
        let groups = self.groups.as_ref().map_or(0, |groups| groups.digest());
        let producers = self.producers.digest();
        let digest = hash64(&[self.log_digest, u64::from(self.epoch_base), offsets[0], offsets[1], producers, groups]);
        let own = self.transactions.as_ref().and_then(|transactions| transactions.digest());
        let coordinated = self.coordinated_transactions.as_ref().map(|transactions| transactions.digest());
        let shares = self.share_groups.as_ref().map(|groups| groups.digest());
        let tier = self.tier.as_ref().map(|it| hash64(&[it.revision, it.start as u64, it.end() as u64]));
        own.into_iter()
            .chain(coordinated)
            .chain(shares)
            .chain(tier)
            .fold(digest, |digest, more| hash64(&[digest, more]))
    }

    /// The header of a committed batch, if it continues the partition. Changes nothing.
    pub(crate) fn check(&self, index: u64, term: u64, header: &BatchHeader) -> Result<(), ApplyError> {
        if header.base_offset != self.next_offset || header.last_offset_delta < 0 {
            return Err(ApplyError::Offset { index, found: header.base_offset, expected: self.next_offset });
        }
        let expected = i64::from(self.epoch_base).saturating_add_unsigned(term);
        if i64::from(header.leader_epoch) != expected {
            return Err(ApplyError::Epoch { index, term, found: header.leader_epoch, expected });
        }
        Ok(())
    }

    /// Adds a batch that [`PartitionState::check`] has accepted.
    pub(crate) fn append(&mut self, index: u64, term: u64, header: &BatchHeader) {
        assert_eq!(header.base_offset, self.next_offset, "offsets are contiguous");
        assert!(header.last_offset_delta >= 0, "every batch advances the high watermark");
        self.next_offset = header.last_offset() + 1;
        let base_offset = header.base_offset;
        self.log_digest = hash64(&[self.log_digest, index, term, base_offset as u64, u64::from(header.crc)]);
    }

    /// Carries out a command.
    pub(crate) fn command(&mut self, index: u64, data: &Bytes) -> Result<(), ApplyError> {
        let command = wire::decode(data).map_err(|error| ApplyError::Command { index, reason: error.to_string() })?;
        match command {
            PartitionCommand::StartAt(offset) => {
                self.delete_local_below(offset);
                if let Some(tier) = &mut self.tier {
                    Arc::make_mut(tier).delete_below(offset.min(self.next_offset));
                }
            }
            PartitionCommand::Tier(command) => {
                let local_start =
                    Arc::make_mut(self.tier.get_or_insert_default()).apply(command, self.log_start_offset);
                self.delete_local_below(local_start);
            }
            PartitionCommand::Mirror(state) => self.mirror = Some(state),
            // A repeated promotion may come after producers have written.
            PartitionCommand::Promote if self.mirror == Some(MirrorState::Promoted) => {}
            PartitionCommand::Promote => {
                self.mirror = Some(MirrorState::Promoted);
                self.promoted_at = Some(self.next_offset);
            }
            PartitionCommand::Date(time) => {
                self.dates.entry(self.next_offset).or_insert(time);
                if self.dates.len() > DATES_MAX {
                    self.dates.pop_first();
                }
            }
            PartitionCommand::Groups(command) => self.groups.get_or_insert_default().apply(command),
            PartitionCommand::Transactions(command) => {
                self.coordinated_transactions.get_or_insert_default().apply(command);
            }
            PartitionCommand::Share(command) => self.share_groups.get_or_insert_default().apply(command),
            PartitionCommand::ForgetProducers(offset) => {
                self.producers.forget_below(offset);
                self.change_transactions(|it| it.ended.forget_below(offset));
            }
        }
        self.log_digest = hash64(&[self.log_digest, index, self.log_start_offset as u64]);
        Ok(())
    }

    fn delete_local_below(&mut self, offset: i64) {
        self.log_start_offset = self.log_start_offset.max(offset.min(self.next_offset));
        let start = self.log_start_offset;
        self.change_transactions(|it| it.index.forget_below(start));
        self.dates.retain(|offset, _| *offset > start);
    }

    /// Records the sequence and the transaction of an idempotent producer's batch.
    pub(crate) fn remember_producer(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.transactions.get_or_insert_default().write(header);
        }
        self.producers.apply(header);
    }

    /// The marker at `offset` ends a transaction.
    pub(crate) fn end_transaction(&mut self, marker: &Marker, offset: i64) {
        let transactions = self.transactions.get_or_insert_default();
        if transactions.end(marker, offset) {
            self.producers.release(marker.producer_id);
        }
    }

    /// Changes the transaction table, and drops the table once it is empty.
    pub(crate) fn change_transactions(&mut self, change: impl FnOnce(&mut TransactionTable)) {
        if let Some(mut transactions) = self.transactions.take() {
            change(&mut transactions);
            self.transactions = Some(transactions).filter(|it| !it.is_empty());
        }
    }
}
