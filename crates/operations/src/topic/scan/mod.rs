//! Searches partitions in either direction and merges what it finds by time, one bounded page at a time.
//!
//! Nothing is kept between pages: each tells which offsets remain. Every page makes progress, however little time it has.

mod filter;
mod partition;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use base::{ErrorCode, GroupId, Millis, Mono};
use engine::{PartitionBatches, ReadPartition};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use partition::PartitionScan;
use ports::Ports;
use records::{DecodedRecord, read_partition};
use rpc::{Call, OpError};
use stream::record::Record;

use super::decoding::decode;
use crate::limits::SEARCH_PAGE_BYTES_MAX;

pub(crate) use filter::{Filter, Match};

const READ_BYTES: u32 = 1 << 20;
const READS_AT_ONCE: usize = 32;
/// A partition that takes longer is left out, so that the others can be shown.
const READ_WITHIN: Millis = Millis(5_000);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    Newest,
    Oldest,
}

pub(crate) struct Query {
    pub filter: Filter,
    pub order: Order,
    pub limit: usize,
    pub preview_bytes: usize,
}

/// Offsets, by partition.
pub(crate) type Ranges = BTreeMap<usize, Range<i64>>;

#[derive(Default)]
pub(crate) struct Page {
    pub matches: Vec<Match>,
    /// How many offsets this page has passed.
    pub searched: i64,
    pub remaining: Ranges,
    pub failed: BTreeMap<usize, OpError>,
}

/// Where records come from.
pub(crate) trait Source: Sync {
    fn read(&self, partition: usize, offset: i64) -> BoxFuture<'_, Result<PartitionBatches, OpError>>;
    fn has_time(&self) -> bool;

    /// One result for each record, or none if records are not decoded.
    fn decode<'a>(&'a self, _records: &'a [(i64, Record)]) -> BoxFuture<'a, Vec<DecodedRecord>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}

/// The leaders of a topic's partitions.
pub(crate) struct Leaders<'a> {
    call: &'a Call<Ports>,
    groups: &'a [GroupId],
    until: Mono,
    /// The topic's name, if its records are decoded.
    decodes: Option<&'a str>,
}

impl<'a> Leaders<'a> {
    pub fn new(call: &'a Call<Ports>, groups: &'a [GroupId], time: Millis) -> Self {
        let now = call.clock.now().mono;
        Leaders { call, groups, decodes: None, until: now.plus(time.min(Millis(call.deadline.since(now).0 * 2 / 3))) }
    }

    pub fn decoding(self, topic: Option<&'a str>) -> Self {
        Leaders { decodes: topic, ..self }
    }

    /// Where a partition begins and ends, and the first offset at or after the time `since`.
    pub async fn ends(&self, partition: usize, since: Option<i64>) -> Result<PartitionBatches, OpError> {
        self.ask(partition, i64::MAX, 1, since).await
    }

    async fn ask(
        &self,
        partition: usize,
        offset: i64,
        bytes_max: u32,
        since: Option<i64>,
    ) -> Result<PartitionBatches, OpError> {
        let group = self.groups[partition];
        let read = ReadPartition { since, read_committed: Some(true), ..ReadPartition::at(group, offset, bytes_max) };
        let deadline = self.call.deadline.min(self.call.clock.now().mono.plus(READ_WITHIN));
        read_partition(&*self.call.context.core, deadline, read).await
    }
}

impl Source for Leaders<'_> {
    fn decode<'a>(&'a self, records: &'a [(i64, Record)]) -> BoxFuture<'a, Vec<DecodedRecord>> {
        Box::pin(async move {
            match self.decodes {
                Some(topic) => decode(self.call, topic, records).await,
                None => Vec::new(),
            }
        })
    }

    fn read(&self, partition: usize, offset: i64) -> BoxFuture<'_, Result<PartitionBatches, OpError>> {
        Box::pin(self.ask(partition, offset, READ_BYTES, None))
    }

    fn has_time(&self) -> bool {
        self.call.clock.now().mono < self.until
    }
}

pub(crate) async fn scan(source: &dyn Source, query: &Query, ranges: Ranges) -> Page {
    let located = ranges.into_iter().map(|(partition, range)| std::future::ready((partition, Ok(range))));
    locate_and_scan(source, query, located.collect()).await
}

/// Reads each partition as soon as its offsets are known, so that one which does not answer delays no other.
pub(crate) async fn locate_and_scan(
    source: &dyn Source,
    query: &Query,
    located: FuturesUnordered<impl Future<Output = (usize, Result<Range<i64>, OpError>)>>,
) -> Page {
    let partitions = located.len();
    let begin = |(partition, unread): (usize, Result<Range<i64>, OpError>)| async move {
        let unread = unread.map_err(|error| (partition, error))?;
        let mut scan = PartitionScan::new(query, partition, unread, partitions);
        let failure = advance(source, &mut scan).await.err();
        Ok((scan, failure))
    };
    let mut page = Page::default();
    let mut scans = Vec::new();
    let mut begun = located.map(begin).buffer_unordered(READS_AT_ONCE);
    while let Some(outcome) = begun.next().await {
        match outcome {
            Ok((scan, failure)) => {
                scans.push(scan);
                page.failed.extend(failure);
            }
            Err((partition, error)) => _ = page.failed.insert(partition, error),
        }
    }
    // Records of the same time are shown in the order of their partitions, whichever answered first.
    scans.sort_by_key(|scan| scan.partition);
    let mut bytes = 0;
    while page.matches.len() < query.limit && bytes < SEARCH_PAGE_BYTES_MAX {
        let Some(scan) = next_in_turn(&mut scans, &page) else { break };
        if let Some(found) = scan.found.pop_front() {
            bytes += found.weight;
            page.matches.push(found);
        } else if source.has_time() {
            page.failed.extend(advance(source, scan).await.err());
        } else {
            break;
        }
    }
    page.searched = scans.iter().map(PartitionScan::searched).sum();
    Page { remaining: scans.iter().map(|scan| (scan.partition, scan.remaining())).collect(), ..page }
}

fn next_in_turn<'a, 'q>(scans: &'a mut [PartitionScan<'q>], page: &Page) -> Option<&'a mut PartitionScan<'q>> {
    let open =
        scans.iter_mut().filter(|scan| !scan.remaining().is_empty() && !page.failed.contains_key(&scan.partition));
    open.min_by_key(|scan| scan.rank())
}

async fn advance(source: &dyn Source, scan: &mut PartitionScan<'_>) -> Result<(), (usize, OpError)> {
    while !scan.remaining().is_empty() {
        let (partition, offset) = (scan.partition, scan.next_offset());
        let read = source.read(partition, offset).await.map_err(|error| (partition, error))?;
        let corrupt = |error| OpError::new(ErrorCode::Corrupt, format!("cannot read from offset {offset}: {error}"));
        if scan.on_read(source, &read).await.map_err(|error| (partition, corrupt(error)))? {
            break;
        }
    }
    Ok(())
}
