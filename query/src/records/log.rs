//! Reads a range of one partition through the node.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use datafusion::error::Result;
use futures::FutureExt;
use futures::future::BoxFuture;
use query_protocol::parts::Extent;
use query_protocol::{Answer, Partition, Question};
use stream::record::{RecordRef, uncompressed};
use stream::{BatchError, BatchHeader};

use crate::error::corrupt;
use crate::{node, report};

const READ_BYTES_MAX: u64 = 1 << 20;
/// A guess, so that a short range does not cost a whole read.
const RECORD_BYTES: u64 = 1 << 10;

pub struct LogReader<'a> {
    topic: &'a str,
    partition: &'a Partition,
    /// Those that were not visited yet.
    offsets: Range<i64>,
    /// The offset after `batches`.
    fetched: i64,
    ahead: Option<BoxFuture<'static, Result<(Answer, Bytes)>>>,
    batches: VecDeque<Bytes>,
    /// The rest of the batch that is being visited.
    current: Option<(BatchHeader, Bytes)>,
    /// Whether retention or compaction has touched the range since the topic was opened.
    pub has_changed: bool,
}

impl<'a> LogReader<'a> {
    /// Begins to read at once.
    pub fn new(topic: &'a str, partition: &'a Partition, offsets: Range<i64>) -> Self {
        let mut reader = LogReader {
            topic,
            partition,
            fetched: offsets.start,
            offsets,
            ahead: None,
            batches: VecDeque::new(),
            current: None,
            has_changed: false,
        };
        reader.read_ahead();
        reader
    }

    /// All records before it were visited.
    pub fn position(&self) -> i64 {
        self.offsets.start
    }

    pub fn is_done(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Calls `each` with the next records, until it returns false or the range ends.
    pub async fn visit(&mut self, mut each: impl FnMut(&RecordRef<'_>) -> Result<bool>) -> Result<()> {
        while !self.is_done() {
            let Some((header, records)) = self.current.take() else {
                self.next_batch().await?;
                continue;
            };
            let mut rest = &records[..];
            while !rest.is_empty() && !self.is_done() {
                let record = RecordRef::take(&header, &mut rest).map_err(|error| self.unreadable(&error))?;
                if self.offsets.contains(&record.offset) {
                    self.offsets.start = record.offset + 1;
                    if !each(&record)? {
                        self.current = Some((header, records.slice_ref(rest)));
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    async fn next_batch(&mut self) -> Result<()> {
        crate::pacing::wait();
        if let Some(batch) = self.batches.pop_front() {
            let unpacked = BatchHeader::parse(&batch).and_then(|header| Ok((header, uncompressed(&header, &batch)?)));
            self.current = Some(unpacked.map_err(|error| self.unreadable(&error))?);
        } else if let Some(reply) = self.ahead.take() {
            let (Answer::Read { next, extent }, body) = reply.await? else { return node::wrong_answer() };
            self.compare(&extent);
            self.offsets.start = self.fetched.max(extent.start).min(self.offsets.end);
            self.fetched = next;
            self.read_ahead();
            if !body.is_empty() {
                self.batches = stream::batch::split(body).map_err(|error| self.unreadable(&error))?.into();
            }
        } else {
            self.offsets.start = self.offsets.end;
        }
        Ok(())
    }

    fn read_ahead(&mut self) {
        if self.fetched < self.offsets.end {
            let bytes_max =
                self.offsets.end.abs_diff(self.fetched).saturating_mul(RECORD_BYTES).min(READ_BYTES_MAX) as u32;
            self.ahead = Some(
                node::ask(Question::Read { group: self.partition.group, offset: self.fetched, bytes_max }).boxed(),
            );
        }
    }

    fn compare(&mut self, now: &Extent) {
        let opened = &self.partition.extent;
        self.has_changed |= now.has_changed(opened, self.fetched);
        if now.start > self.fetched {
            report::warn(format!("{}: its oldest records were deleted before the query could read them", self.topic));
        }
        if now.compacted_below > opened.end.max(opened.compacted_below) {
            report::warn(format!(
                "{}: it was compacted meanwhile, so keys that changed during the query may be missing",
                self.topic
            ));
        }
    }

    fn unreadable(&self, error: &BatchError) -> datafusion::error::DataFusionError {
        corrupt(format!(
            "cannot read offset {} in partition {} of {}: {error}",
            self.offsets.start, self.partition.number, self.topic
        ))
    }
}
