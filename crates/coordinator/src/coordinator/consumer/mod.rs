//! Groups of the newer protocol (KIP-848): members send heartbeats, and the coordinator alone assigns the partitions.
//!
//! ```text
//!  heartbeat --> members: who is it, what does it want?  --+
//!  heartbeat --> ...                                     --+--> topics, target: who is to have what?
//!                                                          +--> reconcile: what may each one have by now? --> one entry
//! ```
//!
//! Nobody has to wait for others: each member goes from its current assignment to its target by itself, first giving up, then
//! getting. All of that is written, so the next leader knows who may still own what. Heartbeats that came while the group was
//! being written are decided together and written as one entry: otherwise a large group could not keep up with its log.

mod classic;
mod describe;
mod draft;
mod members;
mod migration;
mod reconcile;
mod sessions;
mod target;
mod topics;

use std::mem;

use base::Mono;

use super::group::Group;
use super::{Coordinator, Proposal, Ticket, View, set_timer};
use crate::limits::GROUP_WRITE_RETRY;
use crate::{ConsumerGroup, ConsumerHeartbeat, GroupError, GroupsCommand, GroupsReply};
pub(super) use describe::{described, emptied, listed};
pub(super) use draft::Draft;
pub(super) use members::check_commit;
use sessions::Sessions;
use topics::SeenTopics;

/// What the leader knows of a group besides what is written.
#[derive(Debug)]
pub(super) struct LiveConsumers {
    pub sessions: Sessions,
    pub topics: SeenTopics,
    /// When the coordinator has noted to look at this group again.
    armed: Option<Mono>,
}

impl LiveConsumers {
    pub fn begin(group: &ConsumerGroup, view: &View<'_>) -> LiveConsumers {
        let sessions = Sessions::begin(group, view.settings.consumer_session_timeout, view.now.mono);
        LiveConsumers { sessions, topics: SeenTopics::default(), armed: None }
    }
}

impl Coordinator {
    pub(super) fn consumer_heartbeat(&mut self, view: &View<'_>, ticket: Ticket, heartbeat: ConsumerHeartbeat) {
        let result = members::check(&heartbeat).and_then(|()| {
            let is_full = self.is_full(view);
            let new_id = heartbeat.member_id.is_empty().then(|| self.member_ids.next(&heartbeat.client_id));
            let (draft, live) = match self.draft(view, &heartbeat.group_id, heartbeat.member_epoch == 0) {
                // The member may come from the source of a link. Clients join again after this error, and end after the other.
                Err(GroupError::GroupIdNotFound) if heartbeat.member_epoch > 0 => Err(GroupError::UnknownMemberId),
                found => found,
            }?;
            draft.heartbeat(live, view.now, ticket, heartbeat, new_id, is_full)
        });
        if let Err(error) = result {
            self.refuse_by_draft(ticket, error);
        }
    }

    /// A refusal may follow from a change that the log has not taken yet, such as the member's own removal. It waits for that.
    fn refuse_by_draft(&mut self, ticket: Ticket, error: GroupError) {
        match self.draft.as_mut().filter(|draft| draft.changed) {
            Some(draft) => draft.replies.push((ticket, GroupsReply::Refused(error))),
            None => self.answers.refuse(ticket, error),
        }
    }

    /// What is being decided about a group. `create`: if it is new, or a classic one, it becomes one of this kind.
    fn draft(
        &mut self,
        view: &View<'_>,
        name: &str,
        create: bool,
    ) -> Result<(&mut Draft, &mut LiveConsumers), GroupError> {
        if self.draft.as_ref().is_some_and(|draft| draft.name != name) {
            self.write_draft(view);
        }
        if self.draft.is_none() {
            self.draft = Some(match (self.groups.get(name), view.groups.consumer_group(name)) {
                (Some(classic), _) if create => migration::upgraded(name, classic, view)?,
                (None, Some(group)) => Draft::of(name, group.clone()),
                (None, None) if create => {
                    // Generations and epochs go on, so that nobody from before is taken for a member.
                    let epoch = view.groups.group(name).map_or(0, |classic| classic.generation);
                    Draft::of(name, ConsumerGroup::new(epoch))
                }
                _ => return Err(GroupError::GroupIdNotFound),
            });
        }
        let draft = self.draft.as_mut().ok_or(GroupError::GroupIdNotFound)?;
        let begin = || LiveConsumers::begin(&draft.group, view);
        let live = self.consumers.entry(name.to_owned()).or_insert_with(begin);
        live.sessions.timeout = view.settings.consumer_session_timeout;
        Ok((draft, live))
    }

    /// Answers those who asked, as soon as what they are told is in the log.
    pub(super) fn write_draft(&mut self, view: &View<'_>) {
        let Some(mut draft) = self.draft.take() else { return };
        let group = draft.name.clone();
        let downgraded = if draft.changed { draft.downgrade(view) } else { None };
        if let Some(live) = self.consumers.get_mut(&group) {
            draft.answer(live, view);
        }
        let replies = mem::take(&mut draft.replies);
        if draft.changed {
            self.hold(&group);
            self.settle(&group);
            let command = match downgraded {
                Some(record) => GroupsCommand::Put { group: group.clone(), record },
                None => GroupsCommand::Change { group: group.clone(), changes: draft.into_changes() },
            };
            self.propose(command, Proposal::Change { group: group.clone(), replies });
        } else {
            self.send_all(replies);
            self.forget_consumers_if_none(view, &group);
        }
        self.arm(&group);
    }

    fn send_all(&mut self, replies: Vec<(Ticket, GroupsReply)>) {
        for (ticket, reply) in replies {
            self.answers.send(ticket, reply);
        }
    }

    /// What was decided is in the tables.
    pub(super) fn changed(&mut self, view: &View<'_>, name: &str, replies: Vec<(Ticket, GroupsReply)>) {
        self.send_all(replies);
        self.forget_consumers_if_none(view, name);
        self.arm(name);
        // It may have been moved, one way or the other.
        self.forget_classic(name);
        if let Some(record) = view.groups.group(name) {
            self.groups.insert(name.to_owned(), Group::restored(Some(record), view.now.mono));
            self.settle(name);
        }
    }

    fn forget_classic(&mut self, name: &str) {
        let Some(mut group) = self.groups.remove(name) else { return };
        self.bytes -= group.bytes;
        set_timer(&mut self.timers, name, &mut group.wake_at, None);
        for member in group.members.values_mut() {
            let error = if member.new { GroupError::UnknownMemberId } else { GroupError::RebalanceInProgress };
            for ticket in [member.joining.take(), member.syncing.take()].into_iter().flatten() {
                self.answers.refuse(ticket, error.clone());
            }
        }
    }

    /// The log takes no more for now. The group is as if nothing had been tried.
    pub(super) fn not_changed(&mut self, view: &View<'_>, name: &str, replies: Vec<(Ticket, GroupsReply)>) {
        for (ticket, _) in replies {
            self.answers.refuse(ticket, GroupError::Busy);
        }
        if let Some(live) = self.consumers.get_mut(name) {
            live.topics = SeenTopics::default();
            live.sessions.retry(view.now.mono.plus(GROUP_WRITE_RETRY));
        }
        self.forget_consumers_if_none(view, name);
        self.arm(name);
        self.settle(name);
    }

    /// A group without members of this kind may become a classic one, whose timer this state would take for its own.
    fn forget_consumers_if_none(&mut self, view: &View<'_>, name: &str) {
        if view.groups.consumer_group(name).is_none_or(|group| group.members().is_empty()) {
            self.forget_consumers(name);
        }
    }

    pub(super) fn forget_consumers(&mut self, name: &str) {
        let Some(mut live) = self.consumers.remove(name) else { return };
        set_timer(&mut self.timers, name, &mut live.armed, None);
    }

    /// Notes when to look at a group again.
    pub(super) fn arm(&mut self, name: &str) {
        let Some(live) = self.consumers.get_mut(name) else { return };
        set_timer(&mut self.timers, name, &mut live.armed, live.sessions.due());
    }

    /// Members that are heard of no more, or do not give up what they have to, are removed. What they had is free.
    pub(super) fn tick_consumers(&mut self, view: &View<'_>, name: &str) {
        let Some(live) = self.consumers.get_mut(name) else { return };
        live.armed = None;
        // What is on its way into the log comes first. Then the group is noted again.
        if self.held.contains_key(name) {
            return;
        }
        let Ok((draft, live)) = self.draft(view, name, false) else { return self.forget_consumers(name) };
        let gone = live.sessions.ended(&draft.group, view.now.mono);
        draft.remove_all(&gone, view.now);
        self.write_draft(view);
    }
}
