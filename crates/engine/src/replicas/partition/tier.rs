//! The leader's part in tiered storage: it follows the topic's settings, lists uploaded objects, and deletes local copies.

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Now};
use multiraft::ProposeError;
use stream::PartitionCommand;
use stream::tier::{LocalRecords, TierCommand, TierRequest, TierStatus};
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
        let due = led.filter_map(|group| Some((group, self.due_for_tier(group, now)?)));
        for (group, command) in due.collect::<Vec<_>>() {
            // A refused command is due again the next time.
            let _ = self.propose_command(group, &command, now);
        }
    }

    fn due_for_tier(&self, group: GroupId, now: Now) -> Option<PartitionCommand> {
        let replica = self.partition(group)?;
        replica.state.tier()?;
        let Some(local) = self.local_retention(group, now) else { return self.switch_for_tier(group) };
        needs_date(replica, &local, Age::for_offload(now.wall), self.archive.files(group))
            .then_some(PartitionCommand::Date(now.wall.0))
    }

    fn local_retention(&self, group: GroupId, now: Now) -> Option<Retention> {
        let Tiering { local, .. } = Tiering::of(&self.metadata.topic_config(self.metadata.tiering_topic(group)?))?;
        Some(Retention { ms: local.ms.filter(|_| self.clocks.confirms(now)), ..local })
    }

    fn local_records(&self, group: GroupId, now: Now) -> Option<LocalRecords> {
        let replica = self.partition(group)?;
        let (tier, start) = (replica.state.tier()?, replica.start_offset());
        let retained = self
            .local_retention(group, now)
            .and_then(|local| first_retained(replica, &local, Age::for_offload(now.wall), self.archive.files(group)));
        Some(LocalRecords { start, expendable_below: retained.map_or(start, |offset| tier.uploaded_of(offset)) })
    }

    /// This node's copy of the settings may be old, so tiering ends only by a change that is newer than `Tier::since`.
    fn switch_for_tier(&self, group: GroupId) -> Option<PartitionCommand> {
        let topic = self.metadata.tiering_topic(group)?;
        let command = match self.partition(group)?.state.tier() {
            None => topic.is_tiered().then_some(TierCommand::Begin(self.metadata.applied)),
            Some(tier) => {
                let disabled =
                    self.metadata.tiers.disabled.get(&topic.name).filter(|_| !self.metadata.is_restoring(group));
                let is_disabled = disabled.copied() > tier.since;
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
        let command = match request {
            TierRequest::Status => {
                if let Some(switch) = self.switch_for_tier(group) {
                    // The worker asks again.
                    let _ = self.propose_command(group, &switch, now);
                }
                self.answer(origin, Ok(Reply::Tier(Box::new(status))));
                return Ok(());
            }
            // A later leader may have deleted the object as an orphan.
            TierRequest::Add(piece) if piece.object.term != status.term => {
                return Err(error(ErrorCode::LeaderChanged, "the leader has changed during the upload"));
            }
            TierRequest::Add(piece) => TierCommand::Add(*piece),
            // The command would raise `Tier::since`, and so undo the change that has turned tiering off.
            TierRequest::Offload(_) if self.local_retention(group, now).is_none() => {
                return Err(error(ErrorCode::Busy, "the topic is no longer tiered"));
            }
            TierRequest::Offload(seen_below) => {
                // The settings may have changed while the worker looked at the objects.
                let expendable_below = status.local.map_or(0, |local| local.expendable_below);
                TierCommand::Offload(seen_below.min(expendable_below), self.metadata.applied)
            }
            TierRequest::Rewind(rewind) => TierCommand::Rewind(*rewind),
            // Every release can apply this command.
            TierRequest::Confirm => TierCommand::Offload(0, 0),
        };
        let proposed = self.propose_command(group, &PartitionCommand::Tier(command), now);
        let index =
            proposed.map_err(|it| if it == ProposeError::Busy { too_many_writes(group) } else { not_leader() })?;
        let replica = self.groups.get_mut(&group).expect("it has taken the command");
        replica.waiters.insert(index, Waiter { term: status.term, what: Awaited::Applied(origin) });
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
            local: self.local_records(group, now),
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
