//! Members that use the classic protocol in a group of the newer one, while the group is being moved.
//!
//! The coordinator assigns for them too, so none of them leads. They take the steps to their target with JoinGroup, in which
//! they say what they own, and SyncGroup, in which they are told what they have. Heartbeats tell them to join again.

use base::Now;

use super::LiveConsumers;
use super::draft::{Asked, Draft, Request};
use crate::coordinator::group::millis;
use crate::coordinator::{Coordinator, Ticket, View};
use crate::subscription::{self, CONSUMER, NamedPartitions};
use crate::{
    Assignment, ClassicMember, ConsumerGroup, ConsumerMember, GroupError, GroupsReply, GroupsRequest, Join, Leaving,
    Member, MemberMetadata, Sync, Synced,
};

impl Coordinator {
    /// Whether this is a request of the classic protocol about a group that has members of the newer one.
    pub fn is_for_consumers(&self, view: &View<'_>, request: &GroupsRequest) -> bool {
        let group = match request {
            GroupsRequest::Join(join) => &join.group,
            GroupsRequest::Sync(sync) => &sync.member.group,
            GroupsRequest::Heartbeat(member) => &member.group,
            GroupsRequest::Leave { group, .. } => group,
            _ => return false,
        };
        view.groups.consumer_group(group).is_some_and(|group| !group.members().is_empty())
    }

    pub fn classic_request(&mut self, view: &View<'_>, ticket: Ticket, request: GroupsRequest) {
        if let Err(error) = self.try_classic_request(view, ticket, request) {
            self.refuse_by_draft(ticket, error);
        }
    }

    fn try_classic_request(
        &mut self,
        view: &View<'_>,
        ticket: Ticket,
        request: GroupsRequest,
    ) -> Result<(), GroupError> {
        let (draft, reply) = match request {
            // The reply to a join depends on the other requests of this turn.
            GroupsRequest::Join(join) => return self.classic_join(view, ticket, join),
            GroupsRequest::Sync(sync) => {
                let (draft, live) = self.draft(view, &sync.member.group, false)?;
                let synced = draft.classic_sync(live, view, &sync)?;
                (draft, GroupsReply::Synced(synced))
            }
            GroupsRequest::Heartbeat(member) => {
                let (draft, live) = self.draft(view, &member.group, false)?;
                draft.classic_heartbeat(live, view.now, &member)?;
                (draft, GroupsReply::Done)
            }
            GroupsRequest::Leave { group, members } => {
                let (draft, _) = self.draft(view, &group, false)?;
                let left = draft.classic_leave(view.now, &members);
                (draft, left)
            }
            _ => return Err(GroupError::UnknownMemberId),
        };
        draft.replies.push((ticket, reply));
        Ok(())
    }

    fn classic_join(&mut self, view: &View<'_>, ticket: Ticket, join: Join) -> Result<(), GroupError> {
        Coordinator::check_join(&join, &view.settings)?;
        let is_full = self.is_full(view);
        let new_id = join.member.is_empty().then(|| self.member_ids.next(&join.client_id));
        let (draft, live) = self.draft(view, &join.group, false)?;
        if join.protocol_type != CONSUMER || !supports(&draft.group, &join) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        // All protocols come with the same subscription.
        let metadata = join.protocols.first().map(|protocol| protocol.metadata.clone()).unwrap_or_default();
        let said = subscription::subscription(&metadata).ok_or(GroupError::InconsistentGroupProtocol)?;
        let knows_its_id = new_id.is_none();
        let id = match new_id {
            Some(member) if join.needs_member_id && join.instance.is_none() => {
                return Err(GroupError::MemberIdRequired { member });
            }
            Some(new_id) => new_id,
            None => join.member.clone(),
        };
        let instance = join.instance.as_deref();
        if knows_its_id && instance.is_some() {
            draft.check_classic(&id, instance)?;
        }
        draft.join(&id, instance, true, is_full)?;
        let known = draft.group.member(&id).map(|member| &member.metadata);
        let metadata = MemberMetadata {
            instance_id: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            subscribed_topic_names: said.topics.iter().map(|name| (*name).to_owned()).collect(),
            classic: Some(ClassicMember { session_timeout_ms: join.session_timeout_ms, protocols: join.protocols }),
            ..MemberMetadata::default()
        };
        if known != Some(&metadata) {
            draft.describe(&id, metadata)?;
        }
        draft.heard_of(live, &id, view.now);
        let by = Request::Join { knows_its_id };
        draft.asked.push(Asked { ticket, member: id, owned: Some(by_id(&said.owned, view)), by });
        Ok(())
    }
}

impl Draft {
    fn classic_sync(&self, live: &mut LiveConsumers, view: &View<'_>, sync: &Sync) -> Result<Synced, GroupError> {
        let id = &sync.member.member;
        let member = self.check_generation(&sync.member)?;
        let protocol = member.metadata.classic.as_ref().and_then(|classic| classic.protocols.first());
        let protocol = protocol.map(|protocol| protocol.name.clone()).unwrap_or_default();
        let other_type = sync.protocol_type.as_ref().is_some_and(|named| named != CONSUMER);
        if other_type || sync.protocol.as_ref().is_some_and(|named| *named != protocol) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        if self.is_behind(member) {
            live.sessions.joins_by(id, view.now.mono.plus(millis(member.metadata.rebalance_timeout_ms)));
            return Err(GroupError::RebalanceInProgress);
        }
        live.sessions.heard_of(id, &member.metadata, view.now.mono);
        live.sessions.acts_by(id, None);
        let assignment = subscription::encode_assignment(&by_name(member, view));
        Ok(Synced { protocol_type: CONSUMER.to_owned(), protocol, assignment })
    }

    fn classic_heartbeat(&self, live: &mut LiveConsumers, now: Now, member: &Member) -> Result<(), GroupError> {
        let known = self.check_generation(member)?;
        live.sessions.heard_of(&member.member, &known.metadata, now.mono);
        let has_to_confirm = !known.current.pending_revocation.is_empty();
        if has_to_confirm || self.is_behind(known) || self.gets_more(known) {
            let by = now.mono.plus(millis(known.metadata.rebalance_timeout_ms));
            live.sessions.joins_by(&member.member, by);
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Of members of either protocol: so do admins remove them.
    fn classic_leave(&mut self, now: Now, members: &[Leaving]) -> GroupsReply {
        let mut gone = Vec::new();
        let mut leave = |Leaving { member, instance }: &Leaving| {
            let id = match instance.as_deref() {
                Some(instance) if member.is_empty() => self.instance(instance).ok_or(GroupError::UnknownMemberId)?,
                instance => self.check_classic(member, instance).map(|_| member.as_str())?,
            };
            gone.push(id.to_owned());
            Ok(())
        };
        let results = members.iter().map(|leaving| leave(leaving).err()).collect();
        self.remove_all(&gone, now);
        GroupsReply::Left(results)
    }

    /// Whether such a member is in the group, and no other one has taken its place.
    fn check_classic(&self, member: &str, instance: Option<&str>) -> Result<&ConsumerMember, GroupError> {
        if let Some(instance) = instance
            && self.instance(instance).ok_or(GroupError::UnknownMemberId)? != member
        {
            return Err(GroupError::FencedInstanceId);
        }
        self.group.member(member).ok_or(GroupError::UnknownMemberId)
    }

    fn check_generation(&self, member: &Member) -> Result<&ConsumerMember, GroupError> {
        let known = self.check_classic(&member.member, member.instance.as_deref())?;
        if known.metadata.classic.is_none() {
            return Err(GroupError::UnknownMemberId);
        }
        if known.current.member_epoch == member.generation { Ok(known) } else { Err(GroupError::IllegalGeneration) }
    }

    /// There is a newer assignment, and the member is free to take it.
    fn is_behind(&self, member: &ConsumerMember) -> bool {
        member.current.member_epoch < self.group.epoch && member.current.pending_revocation.is_empty()
    }

    /// What it has waited for is free.
    fn gets_more(&self, member: &ConsumerMember) -> bool {
        let missing = super::reconcile::without(&member.target, &member.current.assigned);
        let mut missing = missing.iter().flat_map(|(topic, it)| it.iter().map(|partition| (*topic, *partition)));
        member.current.assigned != member.target && missing.all(|(topic, it)| self.group.is_free(topic, it))
    }
}

/// Whether it has a protocol in common with all others of its kind: they are to be one group again if the last member of the
/// newer protocol leaves.
fn supports(group: &ConsumerGroup, join: &Join) -> bool {
    let is_itself = |id: &str, member: &ConsumerMember| {
        id == join.member || (join.instance.is_some() && member.metadata.instance_id == join.instance)
    };
    let others = group.members().iter().filter(|(id, member)| !is_itself(id, member));
    let others: Vec<&ClassicMember> = others.filter_map(|(_, member)| member.metadata.classic.as_ref()).collect();
    let has = |other: &ClassicMember, name: &str| other.protocols.iter().any(|protocol| protocol.name == name);
    join.protocols.iter().any(|protocol| others.iter().all(|other| has(other, &protocol.name)))
}

/// Of topics that exist.
pub fn by_id(partitions: &NamedPartitions<'_>, view: &View<'_>) -> Assignment {
    let known = partitions.iter().filter_map(|(name, it)| Some((view.topics.topic(name)?.0, it.clone())));
    known.filter(|(_, partitions)| !partitions.is_empty()).collect()
}

/// What the member has, in the words of its protocol.
pub fn by_name<'a>(member: &'a ConsumerMember, view: &View<'_>) -> NamedPartitions<'a> {
    let names = member.metadata.subscribed_topic_names.iter();
    let assigned = names.filter_map(|name| {
        let (topic, _) = view.topics.topic(name)?;
        Some((name.as_str(), member.current.assigned.get(&topic)?.clone()))
    });
    assigned.collect()
}
