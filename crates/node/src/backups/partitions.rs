//! The records of one partition, to a store and back.

use backup::{Repository, Writer};
use base::{ErrorCode, GroupId};
use bytes::Bytes;
use engine::{Acks, PartitionBatches, Produce, ReadPartition, Reply, Request};
use metadata::TopicRecord;
use stream::restored::{without_gaps, without_producer};
use stream::{BatchError, BatchHeader};

use super::contents::{SavedPartition, Segment};
use super::job::Progress;
use super::{Backups, Failure, Result, patiently};

/// A segment ends with the batch that makes it so large.
const SEGMENT_BYTES: usize = 4 << 20;
/// Read or written at once.
const REQUEST_BYTES: usize = 1 << 20;
const REQUEST_BATCHES_MAX: usize = 512;
/// How long a backup waits for an open transaction to end.
const TRANSACTION_WAIT_MS: u32 = 2_000;

impl From<BatchError> for Failure {
    fn from(error: BatchError) -> Failure {
        Failure::new(ErrorCode::Corrupt, error.to_string())
    }
}

/// Batches that are not stored yet.
#[derive(Default)]
struct Pending {
    batches: Vec<u8>,
    next: i64,
}

impl Pending {
    async fn store(&mut self, writer: &Writer, saved: &mut SavedPartition) -> Result<()> {
        let (batches, next) = (std::mem::take(&mut self.batches), self.next);
        if !batches.is_empty() {
            saved.segments.push(Segment { bytes: batches.len() as u64, chunk: writer.put(batches).await?, next });
        }
        Ok(())
    }
}

impl Backups {
    async fn read(&self, group: GroupId, offset: i64, bytes: usize, committed: bool) -> Result<PartitionBatches> {
        let (wait_ms, read_committed) = (committed.then_some(TRANSACTION_WAIT_MS), Some(committed));
        let read = ReadPartition { group, offset, bytes_max: bytes as u32, since: None, wait_ms, read_committed };
        let attempt = async || match self.ask_once(group, Request::ReadPartition(read)).await {
            Ok(Reply::PartitionBatches(read)) => Ok(read),
            Ok(_) => Err(Failure::unexpected()),
            // Retention or compaction has replaced the file between the plan and the read.
            Err(Failure(error)) if error.code == ErrorCode::OffsetOutOfRange => {
                Err(Failure::new(ErrorCode::Busy, error.message))
            }
            Err(failure) => Err(failure),
        };
        patiently(attempt).await
    }

    /// The first offset that a partition has, and the one after its last.
    async fn bounds(&self, group: GroupId) -> Result<(i64, i64)> {
        self.read(group, i64::MAX, 1, false).await.map(|read| (read.log_start_offset, read.high_watermark))
    }

    /// What can be taken over from the previous backup. A log that was rolled back may have other records at its offsets.
    async fn reusable(
        &self,
        writer: &Writer,
        group: GroupId,
        start: i64,
        before: &SavedPartition,
    ) -> Result<SavedPartition> {
        let mut saved = SavedPartition { start, end: start, ..SavedPartition::default() };
        let Some((offset, crc)) = before.last_batch.filter(|_| (before.start..before.end).contains(&start)) else {
            return Ok(saved);
        };
        let found =
            self.read(group, offset, 1, false).await?.batches.first().map(|it| BatchHeader::read(it)).transpose()?;
        if found.is_none_or(|header| (header.base_offset, header.crc) != (offset, crc)) {
            return Ok(saved);
        }
        for segment in before.segments.iter().filter(|segment| segment.next > start) {
            if !writer.reuse(segment.chunk) {
                return Ok(saved);
            }
            saved.end = segment.next;
            saved.segments.push(segment.clone());
        }
        Ok(SavedPartition { end: before.end, last_batch: before.last_batch, ..saved })
    }

    /// Saves what a consumer of committed records gets, up to where the partition ends now.
    pub(super) async fn save_partition(
        &self,
        writer: &Writer,
        (topic, number): (&TopicRecord, usize),
        before: Option<&SavedPartition>,
        progress: &Progress,
    ) -> Result<SavedPartition> {
        let group = topic.partitions[number];
        let (start, mut end) = self.bounds(group).await?;
        let mut saved = self.reusable(writer, group, start, before.unwrap_or(&SavedPartition::default())).await?;
        let (mut pending, mut empty_reads) = (Pending::default(), 0);
        while saved.end < end {
            let (read, from) = (self.read(group, saved.end, REQUEST_BYTES, true).await?, saved.end);
            saved.start = saved.start.max(read.log_start_offset);
            saved.end = saved.end.max(saved.start);
            for batch in &read.batches {
                if saved.end >= end {
                    break;
                }
                let header = BatchHeader::parse(batch)?;
                // Compaction has been here, perhaps for a newer value that lies behind the end.
                if header.base_offset > saved.end || header.record_count <= header.last_offset_delta {
                    end = end.max(read.high_watermark);
                }
                if header.last_offset() < saved.end || header.base_offset >= end {
                    continue;
                }
                stream::batch::check_crc(batch, &header)?;
                (saved.end, saved.last_batch) = (header.last_offset() + 1, Some((header.base_offset, header.crc)));
                let aborted = read.aborted.iter().flatten().any(|aborted| aborted.includes(&header));
                if !aborted && !header.is_control() && header.record_count > 0 {
                    pending.batches.extend_from_slice(&without_producer(&header, batch));
                    pending.next = saved.end;
                    progress.advance(batch.len());
                }
                if pending.batches.len() >= SEGMENT_BYTES {
                    pending.store(writer, &mut saved).await?;
                }
            }
            // A change of leaders ends the wait too, so one empty read says nothing.
            empty_reads = if saved.end == from { empty_reads + 1 } else { 0 };
            if empty_reads > 1 {
                self.check_undecided(group, from).await?;
                let name = &topic.name;
                progress.note(format!(
                    "{name}/{number} is saved up to offset {from} of {end}, where an open transaction begins"
                ));
                break;
            }
        }
        pending.store(writer, &mut saved).await?;
        saved.segments.retain(|segment| segment.next > saved.start);
        Ok(saved)
    }

    /// Nothing but a transaction may end a partition's backup early.
    async fn check_undecided(&self, group: GroupId, offset: i64) -> Result<()> {
        let read = self.read(group, offset, 1, false).await?;
        match read.batches.first().map(|batch| BatchHeader::read(batch)).transpose()? {
            Some(header) if header.is_transactional() => Ok(()),
            _ => Err(Failure::new(ErrorCode::Corrupt, format!("its records at offset {offset} cannot be read"))),
        }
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
        for segment in &saved.segments {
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
                patiently(|| self.produce_missing(group, now)).await?;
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
        self.produce(group, missing).await.map_err(|failure| match failure.0.code {
            // More of them arrived meanwhile.
            ErrorCode::OffsetOutOfRange => Failure::new(ErrorCode::Busy, failure.0.message),
            _ => failure,
        })
    }
}
