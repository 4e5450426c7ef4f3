//! The leader's part in tiered storage: it follows the topic's settings, lists uploaded objects, and deletes local copies.

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Now};
use multiraft::ProposeError;
use stream::PartitionCommand;
use stream::tier::{TierCommand, TierRequest, TierStatus};
use stream::topic::{Retention, Tiering};

use super::retention::{Age, first_retained, needs_date};
use crate::errors::{error, too_many_writes};
use crate::origin::Origin;
use crate::replicas::Replicas;
use crate::replicas::group::{Awaited, Waiter};
use crate::{Reply, RequestError, TierView};

impl Replicas {
    pub(super) fn drive_tiers(&mut self, now: Now) {
        let led = self.groups.iter().filter(|(_, it)| it.active).map(|(group, _)| *group);
        let due = led
            .flat_map(|group| self.due_for_tier(group, now).into_iter().flatten().map(move |command| (group, command)));
        for (group, command) in due.collect::<Vec<_>>() {
            // A refused command is due again the next time.
            let _ = self.propose_command(group, &command, now);
        }
    }

    fn due_for_tier(&self, group: GroupId, now: Now) -> Option<Vec<PartitionCommand>> {
        let replica = self.partition(group)?;
        let tier = replica.state.tier()?;
        let Some(Tiering { local, .. }) = Tiering::of(&self.metadata.partition_config(group)?) else {
            return Some(Vec::from_iter(self.switch_for_tier(group)));
        };
        let local = Retention { ms: local.ms.filter(|_| self.clocks.confirms(now)), ..local };
        let files = self.archive.files(group);
        let age = Age::for_offload(now.wall);
        let start = first_retained(replica, &local, age, files).map(|start| tier.uploaded_of(start));
        let offload = start
            .filter(|start| *start > replica.start_offset())
            .map(|start| TierCommand::Offload(start, self.metadata.applied));
        let date = needs_date(replica, &local, age, files).then_some(PartitionCommand::Date(now.wall.0));
        Some(offload.map(PartitionCommand::Tier).into_iter().chain(date).collect())
    }

    /// This node's copy of the settings may be old, so tiering ends only by a change that is newer than `Tier::since`.
    fn switch_for_tier(&self, group: GroupId) -> Option<PartitionCommand> {
        let topic = self.metadata.topics.get(&self.metadata.partitions.get(&group)?.topic)?;
        let command = match self.partition(group)?.state.tier() {
            None => topic.is_tiered().then_some(TierCommand::Begin(self.metadata.applied)),
            Some(tier) => {
                let is_disabled = self.metadata.tiers.disabled.get(&topic.name).copied() > tier.since;
                (is_disabled
                    || !topic.is_tiered() && tier.pieces.is_empty() && Some(self.metadata.applied) > tier.since)
                    .then_some(TierCommand::End)
            }
        };
        command.map(PartitionCommand::Tier)
    }

    pub fn ask_tier(
        &mut self,
        origin: Origin,
        group: GroupId,
        request: TierRequest,
        now: Now,
    ) -> Result<(), RequestError> {
        let not_leader = || error(ErrorCode::NotLeader, "another node leads the partition");
        let status = self.tier_status(group, now).ok_or_else(not_leader)?;
        match request {
            TierRequest::Status => {
                if let Some(switch) = self.switch_for_tier(group) {
                    // The worker asks again.
                    let _ = self.propose_command(group, &switch, now);
                }
                self.answer(origin, Ok(Reply::Tier(Box::new(status))));
            }
            // A later leader may have deleted the object as an orphan.
            TierRequest::Add(piece) if piece.object.term != status.term => {
                return Err(error(ErrorCode::LeaderChanged, "the leader has changed during the upload"));
            }
            TierRequest::Add(piece) => {
                let proposed = self.propose_command(group, &PartitionCommand::Tier(TierCommand::Add(*piece)), now);
                let index = proposed
                    .map_err(|it| if it == ProposeError::Busy { too_many_writes(group) } else { not_leader() })?;
                let replica = self.groups.get_mut(&group).expect("it has taken the command");
                replica.waiters.insert(index, Waiter { term: status.term, what: Awaited::Applied(origin) });
            }
        }
        Ok(())
    }

    fn tier_status(&self, group: GroupId, now: Now) -> Option<TierStatus> {
        let replica = self.partition(group).filter(|_| self.is_active(group))?;
        let tier = replica.state.tier_or_default();
        let last_stable_offset = replica.state.last_stable_offset();
        let unlisted = replica
            .stored(self.archive.files(group))
            .filter(|span| span.base_offset >= tier.end() || planted(Plant::TierCountsBytesTwice));
        Some(TierStatus {
            term: replica.state.leading()?,
            last_stable_offset,
            pending_bytes: self
                .bytes_from(group, tier.end())?
                .saturating_sub(self.bytes_from(group, last_stable_offset)?),
            unlisted_bytes_min: unlisted.map(|span| span.bytes).sum(),
            now: self.clocks.confirms(now).then_some(now.wall),
            tier,
        })
    }

    pub fn tier_view(&self, group: GroupId) -> Option<TierView> {
        let replica = self.partition(group)?;
        let tier = replica.state.tier()?;
        Some(TierView {
            local_start_offset: replica.start_offset(),
            end_offset: tier.end(),
            bytes: tier.bytes(),
            pending_bytes: self.bytes_from(group, tier.end())?,
        })
    }
}
