//! The best records for some words. The query engine ranks them, and they are then read from the log.

use base::{ErrorCode, GroupId};
use engine::ReadPartition;
use futures::{StreamExt, TryStreamExt};
use ports::{Ports, keeper};
use query_protocol::limits::{QUERY_TIME_DEFAULT, RANKED_HITS_MAX};
use query_protocol::{Hit, Job};
use records::read_partition;
use rpc::{Call, OpError};
use stream::record::{RecordRef, uncompressed};
use stream::{BatchError, BatchHeader, Record};

use super::decoding::decode;
use super::scan::Match;
use super::search::{Input, Output};
use crate::limits::SEARCH_PAGE_BYTES_MAX;
use crate::sql::dispatch;

/// A cursor is this, and the number of hits that were shown.
pub(super) const CURSOR_PREFIX: &str = "best_";
const READS_AT_ONCE: usize = 8;

pub(super) async fn search(call: &Call<Ports>, input: &Input) -> Result<Output, OpError> {
    let text = input.text.clone().ok_or_else(|| OpError::field("text", "is needed to find the best records"))?;
    if input.key.is_some() || input.from.is_some() {
        return Err(OpError::field("order", "cannot be `best` with a key or a start")
            .hint("add `_key:KEY` to the text, or use `search()` in `muster sql`"));
    }
    let skipped = input.cursor.as_deref().map_or(Some(0), |cursor| cursor.strip_prefix(CURSOR_PREFIX)?.parse().ok());
    let skipped = skipped
        .filter(|count| *count < RANKED_HITS_MAX)
        .ok_or_else(|| OpError::field("cursor", "is not from a ranked search"))?;
    let metadata = dispatch::state(call).await?;
    let topic = super::find(&metadata, &input.name)?;
    super::chosen(topic, input.partition)?;
    let limit = (skipped + input.limit() + 1).min(RANKED_HITS_MAX);
    let job = Job::Search { topic: input.name.clone(), text, partition: input.partition, limit };
    let mut outputs = dispatch::run(call, keeper(&metadata, topic), &job, QUERY_TIME_DEFAULT);
    let mut page = Output::default();
    let mut hits = Vec::new();
    while let Some(output) = outputs.try_next().await? {
        match output {
            query_protocol::Output::Hits { hits: best, words } => (hits, page.words) = (best, Some(words)),
            query_protocol::Output::Done(summary) => {
                page.searched = summary.read.total as i64;
                page.warnings = summary.warnings;
            }
            _ => {}
        }
    }
    let reads: Vec<_> =
        hits.iter().skip(skipped).take(input.limit()).map(|hit| read(call, &topic.partitions, input, *hit)).collect();
    let mut reads = futures::stream::iter(reads).buffered(READS_AT_ONCE);
    let mut shown = skipped;
    let mut bytes = 0;
    while bytes < SEARCH_PAGE_BYTES_MAX
        && let Some(found) = reads.try_next().await?
    {
        shown += 1;
        bytes += found.as_ref().map_or(0, |found| found.weight);
        page.records.extend(found);
    }
    page.next = (shown < hits.len()).then(|| format!("{CURSOR_PREFIX}{shown}"));
    if shown == RANKED_HITS_MAX {
        page.warnings.push(format!("only the best {RANKED_HITS_MAX} are listed; `search()` in `muster sql` has all"));
    }
    Ok(page)
}

/// `None` if the record was deleted meanwhile.
async fn read(call: &Call<Ports>, groups: &[GroupId], input: &Input, hit: Hit) -> Result<Option<Match>, OpError> {
    let Some(&group) = groups.get(hit.partition as usize) else { return Ok(None) };
    let read = ReadPartition { read_committed: Some(true), ..ReadPartition::at(group, hit.offset, 1) };
    let read = read_partition(&*call.context.core, call.deadline, read).await?;
    let Some(batch) = read.batches.first().filter(|_| hit.offset >= read.log_start_offset) else { return Ok(None) };
    let corrupt = |error| OpError::new(ErrorCode::Corrupt, format!("cannot read offset {}: {error}", hit.offset));
    let Some(record) = record_at(batch, hit.offset).map_err(corrupt)? else { return Ok(None) };
    let found = Match {
        score: Some(hit.score),
        ..Match::new(hit.partition as usize, hit.offset, &record, input.preview_bytes())
    };
    let decoded = if input.raw { None } else { decode(call, &input.name, &[(hit.offset, record)]).await.pop() };
    Ok(Some(found.with_decoded(decoded.unwrap_or_default(), input.preview_bytes())))
}

fn record_at(batch: &bytes::Bytes, offset: i64) -> Result<Option<Record>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let records = uncompressed(&header, batch)?;
    let mut rest = &records[..];
    while !rest.is_empty() {
        let record = RecordRef::take(&header, &mut rest)?;
        if record.offset == offset {
            return record.to_record(&records).map(Some);
        }
    }
    Ok(None)
}
