//! Cuts the committed records of a partition into batches for VMs.

use std::collections::VecDeque;
use std::ops::Range;

use base::{GroupId, Millis};
use compute::job::Each;
use engine::ReadPartition;
use stream::{BatchHeader, Record};

use crate::{Context, Result};

/// A batch takes no further record once it has this size.
const BATCH_BYTES: usize = 1 << 20;
const WAIT_MS: u32 = 10_000;
const ANSWER_WITHIN: Millis = Millis(2 * WAIT_MS as u64);
/// The pause after a read that ended early without records.
const IDLE_PAUSE: Millis = Millis(100);

/// Without records, it only passes markers and aborted records.
#[derive(Clone)]
pub(super) struct Batch {
    pub records: Vec<(i64, Record)>,
    /// The offset to commit afterwards.
    pub end: i64,
    /// The offsets before these records that were deleted before they could be read.
    pub missed: Option<Range<i64>>,
}

impl Batch {
    pub fn halves(mut self) -> [Batch; 2] {
        let second = self.records.split_off(self.records.len() / 2);
        let first = Batch { records: self.records, end: second[0].0, missed: self.missed };
        [first, Batch { records: second, end: self.end, missed: None }]
    }
}

pub(super) struct Source {
    group: GroupId,
    /// The offset after those that were read.
    offset: i64,
    unread: VecDeque<(i64, Record)>,
    missed: Option<Range<i64>>,
}

impl Source {
    pub fn new(group: GroupId, offset: i64) -> Source {
        Source { group, offset, unread: VecDeque::new(), missed: None }
    }

    /// The first offset that the partition still has.
    pub async fn log_start(context: &Context, group: GroupId) -> Result<i64> {
        let read = ReadPartition::at(group, i64::MAX, 1);
        Ok(context.read_partition(ANSWER_WITHIN, read).await?.log_start_offset)
    }

    /// Waits for records, but not for a full batch.
    pub async fn next(&mut self, context: &Context, each: &Each) -> Result<Batch> {
        while self.unread.is_empty() && !self.read(context).await? {
            context.sleep(IDLE_PAUSE).await;
        }
        // A value with line breaks would look like several records, so it gets a VM of its own.
        let is_one_line =
            |record: &Record| each.json || !record.value.as_ref().is_some_and(|value| value.contains(&b'\n'));
        let mut bytes = 0;
        let fits = |(_, record): &&(i64, Record)| {
            bytes += record.size();
            bytes <= BATCH_BYTES && is_one_line(record)
        };
        let count = self.unread.iter().take(each.batch as usize).take_while(fits).count();
        let records = self.unread.drain(..count.max(1).min(self.unread.len())).collect();
        let end = self.unread.front().map_or(self.offset, |(offset, _)| *offset);
        Ok(Batch { records, end, missed: self.missed.take() })
    }

    /// Returns whether it got any further.
    async fn read(&mut self, context: &Context) -> Result<bool> {
        let offset = self.offset;
        let read = ReadPartition {
            wait_ms: Some(WAIT_MS),
            read_committed: Some(true),
            ..ReadPartition::at(self.group, offset, BATCH_BYTES as u32)
        };
        let read = context.read_partition(ANSWER_WITHIN, read).await?;
        // The log's start may have moved again since these batches were read.
        let first_read = read.batches.first().map(|batch| BatchHeader::parse(batch)).transpose()?;
        let start = first_read.map_or(read.log_start_offset, |header| header.base_offset.min(read.log_start_offset));
        if start > offset {
            self.missed = Some(offset..start);
            self.offset = start;
        }
        let mut bytes = 0;
        for batch in &read.batches {
            let header = BatchHeader::parse(batch)?;
            for record in records::visible_records(&read, &header, batch)?.into_iter().filter(|(at, _)| *at >= offset) {
                bytes += record.1.size();
                self.unread.push_back(record);
            }
            self.offset = self.offset.max(header.last_offset() + 1);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        Ok(self.offset > offset)
    }
}
