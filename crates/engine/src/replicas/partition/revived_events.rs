//! After a revival, the outbox publishes under a new producer id. The partition of the events may have some of its batches under
//! a former one, whose acknowledgement the outbox never got.

use bytes::Bytes;
use stream::{BatchHeader, Partition, StageError};

/// Treats a batch that one of the `former` producers has written as a repeat. Their own late batches are refused, because the
/// current producer writes those too.
pub(super) fn check(partition: &Partition, former: &[i64], batches: &[Bytes]) -> Result<(), StageError> {
    let [batch] = batches else { return Ok(()) };
    // Only a leader has applied all batches of earlier terms.
    if former.is_empty() || partition.leading().is_none() {
        return Ok(());
    }
    let header = BatchHeader::read(batch)?;
    let original = former.iter().find_map(|&producer_id| partition.original_of(&BatchHeader { producer_id, ..header }));
    match original {
        Some((base_offset, last_offset)) => Err(StageError::Duplicate { base_offset, last_offset }),
        None if former.contains(&header.producer_id) => {
            let BatchHeader { producer_id, producer_epoch: epoch, .. } = header;
            Err(StageError::StaleProducerEpoch { producer_id, epoch, current: epoch.saturating_add(1) })
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use base::Wall;
    use stream::{ProducerStamp, Record, encode_batch};
    use wire::EntryKind;

    use super::*;

    fn batch(id: i64, base_sequence: i32) -> [Bytes; 1] {
        let stamp = ProducerStamp { id, epoch: 0, base_sequence };
        [encode_batch(&[Record::default()], Some(stamp)).expect("it is small")]
    }

    #[test]
    fn what_a_former_producer_wrote_is_not_written_again() {
        let mut partition = Partition::new(0);
        partition.lead(1);
        for sequence in 0..3 {
            let staged = partition.stage(&batch(1, sequence), Wall(0)).expect("it is the next").remove(0);
            partition.staged(&staged);
            partition.apply(sequence as u64 + 1, 1, EntryKind::Batch, &staged.data).expect("it is staged");
        }
        let checked = |id, sequence| check(&partition, &[1, 2], &batch(id, sequence));
        assert_eq!(checked(3, 1), Err(StageError::Duplicate { base_offset: 1, last_offset: 1 }));
        assert_eq!(checked(3, 3), Ok(()));
        assert_eq!(checked(3, 9), Ok(()), "the survivor may lack events");
        assert!(matches!(checked(1, 3), Err(StageError::StaleProducerEpoch { .. })));
    }
}
