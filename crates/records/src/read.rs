//! Reads a partition through its leader.

use base::{GroupId, Mono, hash64};
use bytes::Bytes;
use engine::{PartitionBatches, ReadPartition, Reply, Request, Target};
use metadata::Metadata;
use ports::{Core, failure, unexpected};
use query_protocol::parts::Extent;
use rpc::OpError;
use stream::record::decode_batch;
use stream::{BatchError, BatchHeader, Record};

pub async fn read_partition(core: &dyn Core, deadline: Mono, read: ReadPartition) -> Result<PartitionBatches, OpError> {
    let asked = core.request(Target::Leader(read.group), deadline, Request::ReadPartition(read));
    match asked.await.map_err(failure)? {
        Reply::PartitionBatches(read) => Ok(read),
        _ => Err(unexpected()),
    }
}

/// The records of one batch of `read` with their offsets: none if it ends a transaction or belongs to an aborted one.
///
/// # Errors
/// The batch is damaged, or too large once uncompressed.
pub fn visible_records(
    read: &PartitionBatches,
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Vec<(i64, Record)>, BatchError> {
    if is_hidden(read, header) { Ok(Vec::new()) } else { decode_batch(batch) }
}

/// Whether a batch of `read` ends a transaction or belongs to an aborted one.
#[must_use]
pub fn is_hidden(read: &PartitionBatches, header: &BatchHeader) -> bool {
    header.is_control() || read.aborted.iter().flatten().any(|aborted| aborted.includes(header))
}

/// `None` if the partition is gone, or its leader is too old to tell.
#[must_use]
pub fn extent_of(metadata: &Metadata, group: GroupId, read: &PartitionBatches) -> Option<Extent> {
    let stability = read.stability?;
    let partition = metadata.partitions.get(&group)?;
    let topic_id = u128::from_be_bytes(metadata.topics.get(&partition.topic)?.topic_id.0);
    // A revived partition has new records at the offsets of lost ones.
    let history = u64::from(partition.epoch_base) | u64::from(partition.revivals()) << 32;
    Some(Extent {
        start: read.log_start_offset,
        end: stability.last_stable_offset,
        compacted_below: stability.compacted_below,
        compacted_bytes: stability.compacted_bytes,
        lineage: hash64(&[topic_id as u64, (topic_id >> 64) as u64, history]),
    })
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, ReplicaId, Wall};
    use metadata::{EVENTS_TOPIC, Revival};

    use super::*;

    #[test]
    fn what_was_derived_from_records_does_not_outlast_a_revival() {
        let mut metadata = Metadata::bootstrap(ClusterId([1; 16]), Default::default(), Wall(0));
        let group = metadata.topics[EVENTS_TOPIC].partitions[0];
        let read = PartitionBatches { stability: Some(stream::Stability::default()), ..PartitionBatches::default() };
        let before = extent_of(&metadata, group, &read).unwrap().lineage;
        metadata.partitions[&group].revival =
            Some(Revival { survivor: ReplicaId(1), last_old: ReplicaId(3), count: 1 });
        assert_ne!(extent_of(&metadata, group, &read).unwrap().lineage, before);
    }
}
