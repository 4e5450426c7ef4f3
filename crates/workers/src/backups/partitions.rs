//! Reads the partitions of the cluster, and fills staged ones.

use backup::Repository;
use base::{ErrorCode, GroupId};
use bytes::Bytes;
use engine::{Acks, PartitionBatches, Produce, ReadPartition, Reply, Request};
use stream::BatchHeader;
use stream::restored::without_gaps;

use super::Backups;
use super::contents::SavedPartition;
use super::progress::Progress;
use crate::{Failure, Result};

/// The size of one read or write.
pub(super) const REQUEST_BYTES: usize = 1 << 20;
const REQUEST_BATCHES_MAX: usize = 512;

impl Backups {
    pub(super) async fn read_as(&self, read: ReadPartition) -> Result<PartitionBatches> {
        self.retry(|| self.read_once(read)).await
    }

    pub(super) async fn read_once(&self, read: ReadPartition) -> Result<PartitionBatches> {
        match self.ask_once(read.group, Request::ReadPartition(read)).await {
            Ok(Reply::PartitionBatches(read)) => Ok(read),
            Ok(_) => Err(Failure::unexpected_reply()),
            // Retention or compaction has replaced the file between the plan and the read.
            Err(failure) if failure.code == ErrorCode::OffsetOutOfRange => {
                Err(Failure::new(ErrorCode::Busy, failure.message))
            }
            Err(failure) => Err(failure),
        }
    }

    /// The first offset that a partition has, and the one after its last. A leader that has been replaced would name too
    /// early an end, so a quorum confirms it.
    pub(super) async fn bounds(&self, group: GroupId) -> Result<(i64, i64)> {
        let read =
            self.read_as(ReadPartition { linearizable: Some(true), ..ReadPartition::at(group, i64::MAX, 1) }).await?;
        Ok((read.log_start_offset, read.high_watermark))
    }

    /// Fills a staged partition.
    pub(super) async fn restore_partition(
        &self,
        repository: &Repository,
        group: GroupId,
        saved: &SavedPartition,
        progress: &Progress,
    ) -> Result<()> {
        let mut next = 0;
        let mut follows_uploads = true;
        for segment in &saved.segments {
            follows_uploads = follows_uploads && self.tiers.await_uploads(group).await;
            let batches = stream::batch::split(repository.chunk(segment.chunk).await?.into())?;
            self.append(group, without_gaps(&batches, next, segment.next)?).await?;
            next = segment.next;
            progress.advance(segment.bytes as usize);
        }
        self.append(group, without_gaps(&[], next, saved.end)?).await?;
        if saved.start > 0 {
            self.ask(group, Request::DeleteRecords { group, offset: saved.start }).await?;
        }
        Ok(())
    }

    async fn append(&self, group: GroupId, batches: Vec<Bytes>) -> Result<()> {
        let mut rest = &batches[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |batch: &&Bytes| {
                bytes += batch.len();
                bytes <= REQUEST_BYTES
            };
            let (now, later) = rest.split_at(rest.iter().take(REQUEST_BATCHES_MAX).take_while(fits).count().max(1));
            if self.produce(group, now.to_vec()).await.is_err() {
                self.retry(|| self.produce_missing(group, now)).await?;
            }
            rest = later;
        }
        Ok(())
    }

    async fn produce(&self, group: GroupId, batches: Vec<Bytes>) -> Result<()> {
        self.ask_once(group, Request::Produce(Produce { group, acks: Acks::All, batches })).await.map(drop)
    }

    /// After a failure, any number of the batches may have been written.
    async fn produce_missing(&self, group: GroupId, batches: &[Bytes]) -> Result<()> {
        let (_, end) = self.bounds(group).await?;
        let is_missing = |batch: &&Bytes| BatchHeader::read(batch).is_ok_and(|header| header.base_offset >= end);
        let missing: Vec<_> = batches.iter().filter(is_missing).cloned().collect();
        if missing.is_empty() {
            return Ok(());
        }
        self.produce(group, missing).await.map_err(|failure| match failure.code {
            // More of them arrived meanwhile.
            ErrorCode::OffsetOutOfRange => Failure::new(ErrorCode::Busy, failure.message),
            _ => failure,
        })
    }
}
