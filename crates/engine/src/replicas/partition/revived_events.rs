//! After a revival, the outbox publishes under a new producer id. The partition of the events may have some of its batches under
//! a former one, whose acknowledgement the outbox never got.

use bytes::Bytes;
use stream::{BatchHeader, Partition, StageError};

use crate::controllers::outbox::OtherProducers;

/// Treats a batch that a former producer has written as a repeat. Late batches of former producers are refused, because the
/// current one writes those too.
pub(super) fn check(partition: &mut Partition, others: &OtherProducers, batches: &[Bytes]) -> Result<(), StageError> {
    // Only a leader has applied all batches of earlier terms.
    let ([batch], Some(_)) = (batches, partition.leading()) else { return Ok(()) };
    let header = BatchHeader::read(batch)?;
    let BatchHeader { producer_id, producer_epoch: epoch, .. } = header;
    if producer_id == others.next {
        return Err(StageError::NotLeading);
    }
    others.former.iter().try_for_each(|former| partition.check_unwritten_as(*former, &header))?;
    if others.former.contains(&producer_id) {
        return Err(StageError::StaleProducerEpoch { producer_id, epoch, current: epoch.saturating_add(1) });
    }
    Ok(())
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
        partition.expect_retry(&batch(3, 1), Wall(0));
        let others = OtherProducers { former: vec![1, 2], next: 4 };
        let mut checked = |id, sequence| check(&mut partition, &others, &batch(id, sequence));
        assert_eq!(checked(3, 1), Err(StageError::Duplicate { base_offset: 1, last_offset: 1 }));
        assert_eq!(checked(3, 3), Ok(()));
        assert_eq!(checked(3, 9), Ok(()), "the survivor may lack events");
        assert!(matches!(checked(1, 3), Err(StageError::StaleProducerEpoch { .. })));
        assert_eq!(checked(4, 1), Err(StageError::NotLeading), "this node has yet to learn of a revival");
        assert!(partition.stage(&batch(3, 3), Wall(0)).is_ok(), "the repeat is still expected");
    }
}
