//! A link's requests to the leader of a mirror. The partition's own log decides whether the link or producers may write, because
//! this node's copy of the cluster's state may be behind.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, GroupId, Now};
use multiraft::ProposeError;
use stream::PartitionCommand;
use stream::mirror::{MirrorRequest, MirrorState, MirrorStatus};

use crate::errors::{error, too_many_writes};
use crate::origin::Origin;
use crate::replicas::Replicas;
use crate::replicas::group::{Awaited, Waiter};
use crate::{Acks, Reply, RequestError};

pub(super) fn read_only() -> RequestError {
    error(ErrorCode::FailedPrecondition, "the topic is a read-only copy until its link is promoted")
}

impl Replicas {
    /// Whether only a link may change the partition.
    pub fn is_mirror(&self, group: GroupId) -> bool {
        match self.partition(group).and_then(|partition| partition.state.mirror()) {
            Some(MirrorState::Promoted) => false,
            Some(MirrorState::Following(_)) if !self.metadata.partitions.contains_key(&group) => true,
            // After a recovery, the survivor's replica may lack a promotion that the cluster's state has.
            _ => self.metadata.is_linked(group),
        }
    }

    pub fn ask_mirror(
        &mut self,
        origin: Origin,
        group: GroupId,
        request: MirrorRequest,
        now: Now,
    ) -> Result<(), RequestError> {
        let refusal = |refused| match refused {
            ProposeError::Busy => too_many_writes(group),
            _ => error(ErrorCode::NotLeader, "another node leads the partition"),
        };
        let is_mirror = self.is_mirror(group);
        let led = self
            .partition(group)
            .filter(|_| self.is_active(group))
            .and_then(|it| Some((&it.state, it.state.leading()?)));
        let (partition, term) = led.ok_or_else(|| refusal(ProposeError::NotLeader))?;
        let promotes = request == MirrorRequest::Set(MirrorState::Promoted);
        if !promotes && (!is_mirror || partition.is_promoting()) && !planted(Plant::MirroredAfterPromotion) {
            return Err(error(ErrorCode::FailedPrecondition, "the partition is no longer linked"));
        }
        let command = match request {
            MirrorRequest::Status => {
                let mark = if let Some(MirrorState::Following(mark)) = partition.mirror() { Some(mark) } else { None };
                let status = MirrorStatus { start: partition.log_start_offset(), end: partition.next_offset(), mark };
                self.answer(origin, Ok(Reply::Mirror(status)));
                return Ok(());
            }
            MirrorRequest::Append(batches) => {
                let staged = partition
                    .stage_restored(&batches)
                    .map_err(|it| error(it.code().unwrap_or(ErrorCode::Internal), it.to_string()))?;
                return self.propose_staged(origin, (group, term), Acks::All, &staged, now).map_err(refusal);
            }
            MirrorRequest::StartAt(offset) => PartitionCommand::StartAt(offset),
            _ if promotes && self.metadata.cluster_version >= ClusterVersion::V6 => PartitionCommand::Promote,
            MirrorRequest::Set(state) => PartitionCommand::Mirror(state),
        };
        let index = self.propose_command(group, &command, now).map_err(refusal)?;
        let replica = self.groups.get_mut(&group).expect("it has taken the command");
        replica.waiters.insert(index, Waiter { term, what: Awaited::Applied(origin) });
        if let Some(partition) = replica.partition().filter(|_| promotes) {
            partition.promotion_proposed();
        }
        Ok(())
    }
}
