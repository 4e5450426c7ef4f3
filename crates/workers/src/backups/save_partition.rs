//! Saves the records of one partition. [`Export`] decides which.

use std::ops::Range;
use std::sync::atomic::Ordering;

use backup::Writer;
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId};
use engine::{PartitionBatches, ReadPartition, Reply, Request};
use stream::export::{Export, Fetched};
use stream::{BatchHeader, Isolation};

use super::Backups;
use super::contents::{Coverage, SavedPartition, Segment};
use super::partitions::REQUEST_BYTES;
use super::progress::Progress;
use crate::{Failure, Result};

/// A segment ends with the batch that makes it so large.
const SEGMENT_BYTES: usize = 4 << 20;

/// A partition that is being saved.
#[derive(Default)]
struct Draft {
    segments: Vec<Segment>,
    coverage: Coverage,
    /// Batches that are not stored yet, and the offset after them.
    pending: Vec<u8>,
    next: i64,
}

impl Draft {
    async fn store(&mut self, writer: &Writer) -> Result<()> {
        let batches = std::mem::take(&mut self.pending);
        if !batches.is_empty() {
            let bytes = batches.len() as u64;
            self.segments.push(Segment { bytes, chunk: writer.put(batches).await?, next: self.next });
        }
        Ok(())
    }
}

/// The outcome of one read of a partition.
enum Read {
    Batches(PartitionBatches),
    /// The tier's store does not answer, and only it has the records below this offset.
    Offloaded(i64, Failure),
}

impl Backups {
    /// Saves every record that is committed by now.
    pub(super) async fn save_partition(
        &self,
        writer: &Writer,
        group: GroupId,
        before: Option<&SavedPartition>,
        progress: &Progress,
    ) -> Result<SavedPartition> {
        let (mut start, end) = self.bounds(group).await?;
        let mut draft = match before {
            Some(before) => self.reusable(writer, group, start..end, before, progress).await?,
            None => Draft::default(),
        };
        let mut export = Export::new(start.max(draft.coverage.stable_below), end);
        while let Some((offset, isolation)) = export.next_read() {
            let read = match self.read(group, offset, REQUEST_BYTES, isolation, progress).await {
                Err(failure) if failure.code == ErrorCode::Corrupt => {
                    let end = match self.retry(|| self.end_of_lost_object(group, offset)).await? {
                        Some(end) => {
                            progress.defer(failure);
                            end
                        }
                        None => self.end_of_damage(group, offset).await?.ok_or(failure)?,
                    };
                    export.skip_to(end);
                    continue;
                }
                Err(failure) => return Err(failure),
                Ok(Read::Offloaded(local_start, failure)) => {
                    progress.defer(failure);
                    export.skip_to(local_start);
                    continue;
                }
                Ok(Read::Batches(read)) => read,
            };
            if read.batches.is_empty() && isolation == Isolation::ReadUncommitted && read.log_start_offset <= offset {
                return Err(Failure::new(ErrorCode::Corrupt, format!("its records at offset {offset} cannot be read")));
            }
            start = start.max(read.log_start_offset);
            let fetched = Fetched {
                batches: read.batches,
                log_start_offset: read.log_start_offset,
                high_watermark: read.high_watermark,
                aborted: read.aborted.unwrap_or_default(),
            };
            for batch in export.take(&fetched)? {
                draft.pending.extend_from_slice(&batch);
                draft.next = BatchHeader::read(&batch)?.last_offset() + 1;
                progress.advance(batch.len());
                if draft.pending.len() >= SEGMENT_BYTES {
                    draft.store(writer).await?;
                }
            }
            // The next backup reuses the segments before an open transaction.
            if export.open_at() == Some(export.position()) {
                draft.store(writer).await?;
            }
        }
        draft.store(writer).await?;
        let Draft { mut segments, mut coverage, .. } = draft;
        segments.retain(|segment| segment.next > start);
        for offsets in export.lost() {
            coverage.lose(offsets.clone());
        }
        coverage.lost.retain(|lost| lost.end > start);
        coverage.stable_below = export.open_at().unwrap_or(export.position());
        coverage.last_batch = export.last_stable_batch().map(|it| (it.base_offset, it.crc)).or(coverage.last_batch);
        Ok(SavedPartition { start, end: export.position(), segments, coverage: Some(coverage) })
    }

    /// Takes over what still holds of the previous backup. A log that was rolled back may have other records at its offsets.
    async fn reusable(
        &self,
        writer: &Writer,
        group: GroupId,
        log: Range<i64>,
        before: &SavedPartition,
        progress: &Progress,
    ) -> Result<Draft> {
        let mut draft = Draft::default();
        let fits = |it: &&Coverage| (before.start..it.stable_below).contains(&log.start) && it.stable_below <= log.end;
        let Some(coverage) = before.coverage.as_ref().filter(fits) else { return Ok(draft) };
        let Some((offset, crc)) = coverage.last_batch else { return Ok(draft) };
        if !self.still_has(group, offset, crc, progress).await? {
            return Ok(draft);
        }
        // Records that were damaged are tried again: their file may have been put back.
        let first_lost = coverage.lost.iter().find(|lost| lost.end > log.start).map(|lost| lost.start);
        let limit = first_lost.unwrap_or(i64::MAX).min(coverage.stable_below);
        for segment in before.segments.iter().filter(|segment| segment.next > log.start && segment.next <= limit) {
            if !writer.reuse(segment.chunk) {
                return Ok(draft);
            }
            draft.coverage.stable_below = segment.next;
            draft.segments.push(segment.clone());
        }
        if first_lost.is_none() {
            draft.coverage = coverage.clone();
        }
        Ok(draft)
    }

    async fn still_has(&self, group: GroupId, offset: i64, crc: u32, progress: &Progress) -> Result<bool> {
        let read = match self.read(group, offset, 1, Isolation::ReadUncommitted, progress).await {
            // The previous backup has the only sound copy of this batch.
            Err(failure) if failure.code == ErrorCode::Corrupt => return Ok(true),
            Err(failure) => return Err(failure),
            Ok(Read::Offloaded(..)) => return Ok(true),
            Ok(Read::Batches(read)) => read,
        };
        let found = read.batches.first().map(|batch| BatchHeader::read(batch)).transpose()?;
        Ok(found.is_some_and(|header| header.base_offset == offset && header.crc == crc))
    }

    /// A backup waits for the tier's store only once, and not again for each partition.
    async fn read(
        &self,
        group: GroupId,
        offset: i64,
        bytes: usize,
        isolation: Isolation,
        progress: &Progress,
    ) -> Result<Read> {
        let read_committed = Some(isolation == Isolation::ReadCommitted);
        let read = ReadPartition { read_committed, ..ReadPartition::at(group, offset, bytes as u32) };
        let is_hasty = self.is_tiered(group) && progress.has_waited_for_tier.load(Ordering::Relaxed);
        let failure = match if is_hasty { self.read_once(read).await } else { self.read_as(read).await } {
            Err(failure) if failure.is_transient() && self.is_tiered(group) => failure,
            outcome => return outcome.map(Read::Batches),
        };
        match self.tiers.local_start(group).await {
            Ok(Some(local_start)) if offset < local_start => {
                progress.has_waited_for_tier.store(true, Ordering::Relaxed);
                Ok(Read::Offloaded(local_start, failure))
            }
            _ if is_hasty => self.read_as(read).await.map(Read::Batches),
            _ => Err(failure),
        }
    }

    fn is_tiered(&self, group: GroupId) -> bool {
        self.context.metadata().topics_in_store().any(|topic| topic.partitions.contains(&group))
    }

    async fn end_of_lost_object(&self, group: GroupId, offset: i64) -> Result<Option<i64>> {
        if self.is_tiered(group) && !planted(Plant::BackupEndsAtLostObject) {
            self.tiers.end_of_loss(group, offset).await
        } else {
            Ok(None)
        }
    }

    /// The offset after the damaged records that a read at `offset` has met, as the leader knows it.
    async fn end_of_damage(&self, group: GroupId, offset: i64) -> Result<Option<i64>> {
        let Reply::Status(status) = self.ask(group, Request::Status).await? else {
            return Err(Failure::unexpected_reply());
        };
        let lost = status.groups.iter().filter(|it| it.group == group).flat_map(|it| it.lost.iter().flatten());
        Ok(lost.map(|lost| lost.next).filter(|next| *next > offset).min())
    }
}
