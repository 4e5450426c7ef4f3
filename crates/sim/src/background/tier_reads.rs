//! The driver's part of a read of records that have left the disks. The node's workers fetch them from the store.

use std::sync::Arc;

use base::{ErrorCode, GroupId};
use engine::{Event, PartitionBatches, Reply, RequestError};
use futures::FutureExt;
use stream::Seek;
use stream::tier::{Block, Tier};
use workers::ports::Node;

use crate::queue::NodeIx;
use crate::world::World;

pub struct TierRead {
    pub group: GroupId,
    pub tier: Arc<Tier>,
    pub offset: i64,
    pub bytes_max: usize,
    /// The answer, without its records. It has a stability if only committed ones are read.
    pub empty: PartitionBatches,
}

/// A read that the store has answered.
pub struct TierAnswer {
    node: NodeIx,
    boot: u64,
    ticket: u64,
    read: TierRead,
    block: Result<Block, RequestError>,
}

impl World {
    pub fn read_tier(&mut self, node: NodeIx, ticket: u64, read: TierRead) {
        // Workers end with the last client, and the request then runs into its deadline.
        let Some(process) = self.background.processes.get(&node) else { return };
        let (tiers, outside, boot) = (process.handle.tiers.clone(), self.background.outside.clone(), process.boot);
        let task = async move {
            let block = tiers.read(read.group, &read.tier, Seek::Offset(read.offset), read.bytes_max).await;
            outside.lock().tier_answers.push(TierAnswer { node, boot, ticket, read, block: block.map_err(Into::into) });
        };
        process.handle.port.spawn(task.boxed());
    }

    pub(super) fn answer_from_tier(&mut self, TierAnswer { node, boot, ticket, read, block }: TierAnswer) {
        if self.nodes[node].boot != boot {
            return;
        }
        let tier = self.consumers.reader(node, read.group).and_then(|reader| reader.tier());
        let outcome = match block {
            Ok(Block { batches, aborted }) => {
                *self.stats.background.entry("reads from the tier").or_default() += 1;
                let aborted = read.empty.stability.is_some().then_some(aborted);
                Ok(Reply::PartitionBatches(PartitionBatches { batches, aborted, ..read.empty }))
            }
            Err(error) if tier.is_some_and(|tier| tier.start <= read.offset) => Err(error),
            Err(error) => Err(RequestError { code: ErrorCode::OffsetOutOfRange, ..error }),
        };
        self.tell(node, Event::Answered { ticket, outcome });
    }
}
