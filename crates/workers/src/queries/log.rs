//! Reads committed batches for the engine, through changes of leader.

use base::{ErrorCode, GroupId, Millis};
use bytes::Bytes;
use engine::{PartitionBatches, ReadPartition};
use futures::StreamExt;
use query_protocol::parts::Extent;
use stream::BatchHeader;

use crate::retry::Retry;
use crate::{Context, Failure, Result};

pub(super) const ASK_WITHIN: Millis = Millis(3_000);
const EXTENTS_AT_ONCE: usize = 64;
/// Outlasts an election.
pub(super) const PATIENT: Retry = Retry::every(Millis(100)).for_at_most(Millis(20_000));
pub(super) const ONCE: Retry = Retry::every(Millis(0)).for_at_most(Millis(0));

fn at_end(group: GroupId) -> ReadPartition {
    ReadPartition { read_committed: Some(true), ..ReadPartition::at(group, i64::MAX, 1) }
}

async fn ask(context: &Context, read: ReadPartition) -> Result<(PartitionBatches, Extent)> {
    let found = context.read_partition(ASK_WITHIN, read).await;
    let metadata = context.metadata();
    let partition = metadata
        .partitions
        .get(&read.group)
        .ok_or_else(|| Failure::new(ErrorCode::NotFound, "the topic was deleted"))?;
    let found = found
        .map_err(|failure| failure.during(&format!("read partition {} of {}", partition.partition, partition.topic)))?;
    let extent = records::extent_of(&metadata, read.group, &found);
    Ok((found, extent.ok_or_else(|| Failure::new(ErrorCode::UnsupportedVersion, "a node is too old for queries"))?))
}

pub(super) async fn extent(context: &Context, retry: Retry, group: GroupId) -> Result<Extent> {
    Ok(retry.run(context, Failure::is_transient, || ask(context, at_end(group))).await?.1)
}

/// In the order of `groups`.
pub(super) fn extents(
    context: &Context,
    retry: Retry,
    groups: Vec<GroupId>,
) -> impl futures::Stream<Item = (GroupId, Result<Extent>)> + Unpin {
    futures::stream::iter(groups)
        .map(move |group| async move { (group, extent(context, retry, group).await) })
        .buffered(EXTENTS_AT_ONCE)
}

pub(super) async fn offset_at(context: &Context, group: GroupId, time_ms: i64) -> Result<i64> {
    let read = ReadPartition { since: Some(time_ms), ..at_end(group) };
    let (found, extent) = PATIENT.run(context, Failure::is_transient, || ask(context, read)).await?;
    Ok(found.begin.unwrap_or(extent.start))
}

pub(super) struct Read {
    pub batches: Vec<Bytes>,
    pub next: i64,
    pub extent: Extent,
}

/// `offset` is below an end that a leader has told, so the read makes progress or fails.
pub(super) async fn read(context: &Context, group: GroupId, offset: i64, bytes_max: u32) -> Result<Read> {
    let attempt = || async {
        let (found, extent) = ask(context, ReadPartition { offset, bytes_max, ..at_end(group) }).await?;
        let mut read = Read { batches: Vec::new(), next: extent.start, extent };
        for batch in found.batches {
            let header = BatchHeader::parse(&batch)?;
            read.next = header.last_offset() + 1;
            if !header.is_control() && !found.aborted.iter().flatten().any(|aborted| aborted.includes(&header)) {
                read.batches.push(batch);
            }
        }
        if read.next > offset {
            Ok(read)
        } else {
            Err(Failure::new(
                ErrorCode::LeaderChanged,
                format!("the new leader of a partition has not reached offset {offset}"),
            ))
        }
    };
    PATIENT.run(context, Failure::is_transient, attempt).await
}
