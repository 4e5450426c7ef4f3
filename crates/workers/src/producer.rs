//! An idempotent producer for the topics that only nodes write. The partition recognises a batch that is sent again.

use base::hash64;
use base::limits::PRODUCER_ID_RESERVED_MAX;
use stream::ProducerStamp;

use crate::Context;

const ID_MIN: u64 = PRODUCER_ID_RESERVED_MAX as u64 + 1;

pub(crate) struct Producer {
    seed: u64,
    next_sequence: u32,
}

impl Producer {
    /// `subject` tells apart the producers that one process has in one partition.
    pub fn new(context: &Context, subject: &[u64]) -> Producer {
        Producer { seed: hash64(&[hash64(subject), context.me().0, context.node.incarnation().0]), next_sequence: 0 }
    }

    /// The stamp of the next batch.
    pub fn stamp(&self) -> ProducerStamp {
        let id = self.seed % (i64::MAX as u64 - ID_MIN) + ID_MIN;
        ProducerStamp { id: id as i64, epoch: 0, base_sequence: self.next_sequence as i32 }
    }

    /// Kafka's sequences wrap from 2^31 - 1 to 0.
    pub fn acknowledged(&mut self, records: usize) {
        self.next_sequence = (self.next_sequence + records as u32) % (1 << 31);
    }

    /// Continues under a new id, for which the partition expects no earlier sequence.
    pub fn restart(&mut self) {
        *self = Producer { seed: self.seed.wrapping_add(1), next_sequence: 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_wrap_and_ids_are_never_reserved() {
        let mut producer = Producer { seed: u64::MAX, next_sequence: i32::MAX as u32 - 1 };
        producer.acknowledged(3);
        assert_eq!(producer.stamp().base_sequence, 1);
        assert!(producer.stamp().id > PRODUCER_ID_RESERVED_MAX);
        producer.restart();
        assert_eq!(producer.stamp().base_sequence, 0);
        assert_eq!(producer.stamp().id, PRODUCER_ID_RESERVED_MAX + 1);
    }
}
