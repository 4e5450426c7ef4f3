//! After a recovery or a revival, a partition may lack records that groups have read. If new records took their offsets, those
//! groups would pass over them in silence. So the leader first covers these offsets with empty batches, as compaction leaves them.

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Now};
use multiraft::Proposal;
use stream::restored::without_gaps;
use wire::EntryKind;

use crate::RequestError;
use crate::errors::error;
use crate::replicas::Replicas;

pub(super) fn not_yet_skipped() -> RequestError {
    error(ErrorCode::Busy, "the partition first skips the offsets of lost records")
}

impl Replicas {
    /// Proposes the empty batches if it can, and returns whether they have yet to be applied.
    pub fn skip_lost_offsets(&mut self, group: GroupId, now: Now) -> bool {
        let Some(to) = self.metadata.partitions.get(&group).and_then(|it| it.resumes_at) else { return false };
        let Some(partition) = self.partition(group).map(|it| &it.state) else { return false };
        let from = if planted(Plant::LostOffsetsReused) { to } else { partition.next_offset() };
        // A link and a restore bring the offsets with their records.
        let assigns_offsets = !self.is_mirror(group) && !self.metadata.is_restoring(group);
        let Some(term) = partition.leading().filter(|_| assigns_offsets && from < to) else { return false };
        let batches = without_gaps(&[], from, to).expect("there is no batch that could be out of order");
        for batch in partition.stage_restored(&batches).unwrap_or_default() {
            if self.propose(Proposal { group, term, kind: EntryKind::Batch, data: batch.data.clone() }, now).is_err() {
                break;
            }
            self.partition_state(group).expect("it leads").staged(&batch);
        }
        true
    }
}
