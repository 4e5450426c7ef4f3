//! One share group on its leader. It is ahead of the replicated state by its [`Changes`] and the commands under way.

use std::collections::{BTreeMap, BTreeSet};

use base::Mono;

use super::deliveries::{Allowance, Deliveries};
use super::{
    Exchange, Exchanged, Offer, Progress, ShareCommand, ShareGroup, ShareHeartbeat, ShareMember, SharePartition,
    ShareReply, ShareSettings,
};
use crate::limits::{GROUP_ID_BYTES_MAX, SHARE_MEMBERS_MAX, SHARE_PARTITIONS_MAX, SHARE_TOPICS_MAX};
use crate::{GroupError, GroupsReply, Ticket, Topics};

/// The state for a missing topic is kept this long, because a restore may be about to bring the topic.
const ORPHANS_KEPT: base::Millis = base::Millis(86_400_000);

/// The parts of a group that have to be written, and the answers that wait for that.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub existence: bool,
    pub members: BTreeSet<String>,
    pub partitions: BTreeSet<SharePartition>,
    pub answers: Vec<(Ticket, GroupsReply)>,
}

/// A request that waits for records.
#[derive(Debug)]
pub(super) struct Waiter {
    pub ticket: Ticket,
    pub member: String,
    pub offers: Vec<Offer>,
    pub until: Mono,
}

#[derive(Debug, Default)]
pub(super) struct LiveGroup {
    /// `None` if the group does not exist.
    pub epoch: Option<i32>,
    /// Each with the time of its last heartbeat.
    pub members: BTreeMap<String, (ShareMember, Mono)>,
    pub partitions: BTreeMap<SharePartition, Deliveries>,
    pub waiters: Vec<Waiter>,
    pub changes: Changes,
}

/// The circumstances of one step.
pub(super) struct Step<'a> {
    pub topics: &'a dyn Topics,
    pub settings: ShareSettings,
    pub now: Mono,
    pub wall: base::Wall,
    /// The coordinator has room for further members and partitions.
    pub may_grow: bool,
}

impl Step<'_> {
    /// A new place at offset `next`, in a topic of which the group knows so many partitions.
    pub fn start(&self, topic: &str, next: i64, partitions: Option<u32>) -> Deliveries {
        let topic_partitions = partitions.filter(|_| self.topics.cluster_version() >= base::ClusterVersion::V5);
        let progress = Progress { topic: topic.to_owned(), next, pending: Vec::new(), topic_partitions, missed: None };
        Deliveries::new(progress, self.now)
    }
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        !self.existence && self.members.is_empty() && self.partitions.is_empty()
    }

    pub fn merge(&mut self, Changes { existence, members, partitions, answers }: Changes) {
        self.existence |= existence;
        self.members.extend(members);
        self.partitions.extend(partitions);
        self.answers.extend(answers);
    }
}

fn check(heartbeat: &ShareHeartbeat) -> Result<(), GroupError> {
    let topics = heartbeat.topics.iter().flatten();
    let mut texts = [&heartbeat.member, &heartbeat.client_id].into_iter().chain(&heartbeat.rack).chain(topics.clone());
    let reason = match topics.count() {
        _ if heartbeat.member.is_empty() || heartbeat.epoch < -1 => "the member's id or epoch is wrong".to_owned(),
        _ if texts.any(|text| text.len() > GROUP_ID_BYTES_MAX) => {
            format!("a name has more than {GROUP_ID_BYTES_MAX} bytes")
        }
        0 if heartbeat.epoch == 0 => "a new member must name its topics".to_owned(),
        0..=SHARE_TOPICS_MAX => return Ok(()),
        _ => format!("a member reads at most {SHARE_TOPICS_MAX} topics"),
    };
    Err(GroupError::InvalidRequest { reason })
}

impl LiveGroup {
    /// Takes a group over. Its members' sessions begin again.
    pub fn new(group: ShareGroup, now: Mono) -> LiveGroup {
        LiveGroup {
            epoch: Some(group.epoch),
            members: group.members.into_iter().map(|(id, member)| (id, (member, now))).collect(),
            partitions: group
                .partitions
                .into_iter()
                .map(|(key, progress)| (key, Deliveries::new(progress, now)))
                .collect(),
            ..LiveGroup::default()
        }
    }

    pub fn command(&self, name: &str) -> ShareCommand {
        let members =
            self.changes.members.iter().map(|id| (id.clone(), self.members.get(id).map(|(member, _)| member.clone())));
        let partitions =
            self.changes.partitions.iter().map(|key| (*key, self.partitions.get(key).map(Deliveries::progress)));
        ShareCommand {
            group: name.to_owned(),
            epoch: self.epoch,
            members: members.collect(),
            partitions: partitions.collect(),
        }
    }

    pub fn heartbeat(&mut self, step: &Step<'_>, heartbeat: ShareHeartbeat) -> Result<ShareReply, GroupError> {
        check(&heartbeat)?;
        let ShareHeartbeat { member: id, epoch, client_id, client_host, rack, topics } = heartbeat;
        let known = self.members.get(&id).map(|(member, _)| member);
        match known {
            None if epoch != 0 => return Err(GroupError::UnknownMemberId),
            None if self.members.len() >= SHARE_MEMBERS_MAX || !step.may_grow => {
                return Err(GroupError::GroupMaxSizeReached);
            }
            Some(member) if epoch > member.epoch => return Err(GroupError::FencedMemberEpoch),
            Some(_) if epoch < 0 => {
                self.members.remove(&id);
                self.changes.members.insert(id);
                return Ok(ShareReply::Heartbeat { epoch, assigned: None });
            }
            _ => {}
        }
        let asks_for_all = topics.is_some();
        let mut member = ShareMember { client_id, client_host, ..known.cloned().unwrap_or_default() };
        member.rack = rack.or(member.rack);
        member.topics = topics.unwrap_or(member.topics);
        member.assigned = member.topics.iter().filter_map(|name| step.topics.topic(name)).collect();
        if self.members.get(&id).is_none_or(|(known, _)| *known != member) {
            self.start_added_partitions(step, &member.topics);
            member.epoch = self.epoch.unwrap_or(0).saturating_add(1);
            self.epoch = Some(member.epoch);
            self.changes.members.insert(id.clone());
        }
        let reply = ShareReply::Heartbeat {
            epoch: member.epoch,
            assigned: (asks_for_all || epoch != member.epoch).then(|| member.assigned.clone()),
        };
        self.members.insert(id, (member, step.now));
        Ok(reply)
    }

    /// Partitions that were added to a topic which the group already reads start at offset 0, whatever `share.auto.offset.reset`
    /// says. Producers may have written to them before any member has heard of them (KAFKA-20742).
    pub fn start_added_partitions<'t>(&mut self, step: &Step<'_>, topics: impl IntoIterator<Item = &'t String>) {
        for topic in topics {
            let Some((topic_id, count)) = step.topics.topic(topic) else { continue };
            let key = |index: u32| SharePartition { topic_id, index: index.cast_signed() };
            let assigned =
                self.members.values().filter_map(|(member, _)| member.assigned.get(&topic_id).copied()).max();
            let places = self.partitions.range(key(0)..key(count));
            let read = places.map(|(at, it)| it.topic_partitions.unwrap_or(0).max(at.index.cast_unsigned() + 1)).max();
            let Some(known) = assigned.max(read) else { continue };
            let room = SHARE_PARTITIONS_MAX.saturating_sub(self.partitions.len());
            for added in (known..count).take(room).map(key) {
                self.partitions.insert(added, step.start(topic, 0, None));
                self.changes.partitions.insert(added);
            }
        }
    }

    pub fn exchange(&mut self, step: &Step<'_>, exchange: &Exchange) -> Exchanged {
        let member = &exchange.member;
        let mut result = Exchanged::default();
        for (key, all) in &exchange.acknowledgements {
            let is_applied =
                self.partitions.get_mut(key).is_some_and(|it| it.acknowledge(member, all, &step.settings, step.now));
            if is_applied { &mut self.changes.partitions } else { &mut result.refused }.insert(*key);
        }
        for key in &exchange.released {
            if self.partitions.get_mut(key).is_some_and(|it| it.release(Some(member), &step.settings, step.now)) {
                self.changes.partitions.insert(*key);
            }
        }
        let mut allowance = Allowance::new(exchange.records_max);
        // Only members get records, so that a group without any can be reset.
        for offer in exchange.offers.iter().filter(|_| self.members.contains_key(member)) {
            if !self.partitions.contains_key(&offer.partition)
                && step.may_grow
                && self.partitions.len() < SHARE_PARTITIONS_MAX
            {
                if exchange.is_start_uncertain == Some(true) {
                    result.unplaced.get_or_insert_default().insert(offer.partition);
                    continue;
                }
                let assigned = self.members[member].0.assigned.get(&offer.partition.topic_id).copied();
                self.partitions.insert(offer.partition, step.start(&offer.topic, offer.initial, assigned));
                self.changes.partitions.insert(offer.partition);
            }
            let Some(deliveries) = self.partitions.get_mut(&offer.partition) else { continue };
            let wall = (step.topics.cluster_version() >= base::ClusterVersion::V6).then_some(step.wall);
            if deliveries.prune(offer.log_start, wall) {
                self.changes.partitions.insert(offer.partition);
            }
            let acquired = deliveries.acquire(member, offer, &mut allowance, &step.settings, step.now);

            if !acquired.is_empty() {
                result.acquired.insert(offer.partition, acquired);
            }
        }
        result
    }

    pub fn expire(&mut self, step: &Step<'_>) {
        let silent =
            self.members.extract_if(.., |_, (_, heard)| step.now.since(*heard) >= step.settings.session_timeout);
        self.changes.members.extend(silent.map(|(id, _)| id));
        let orphans = self.partitions.extract_if(.., |key, deliveries| {
            let is_gone = step.topics.is_informed()
                && step.topics.topic(&deliveries.topic).is_none_or(|(id, _)| id != key.topic_id);
            deliveries.orphaned = is_gone.then(|| deliveries.orphaned.unwrap_or(step.now));
            deliveries.orphaned.is_some_and(|since| step.now.since(since) >= ORPHANS_KEPT)
        });
        self.changes.partitions.extend(orphans.map(|(key, _)| key));
        for (key, deliveries) in &mut self.partitions {
            if deliveries.release(None, &step.settings, step.now) {
                self.changes.partitions.insert(*key);
            }
        }
    }

    /// Whether a partition that has just changed has dead records.
    pub fn has_new_dead(&self) -> bool {
        self.changes.partitions.iter().filter_map(|key| self.partitions.get(key)).any(Deliveries::has_dead)
    }

    pub fn has_dead(&self) -> bool {
        self.partitions.values().any(Deliveries::has_dead)
    }

    /// Finishes the records that were dead at `time`, without letters.
    pub fn drop_dead(&mut self, time: Mono, settings: &ShareSettings) {
        for (key, deliveries) in &mut self.partitions {
            if deliveries.drop_dead(time, settings) {
                self.changes.partitions.insert(*key);
            }
        }
    }

    /// Parks a request. It ends an earlier one of the same session, whose caller has given up.
    pub fn park(&mut self, waiter: Waiter) {
        let is_same = |earlier: &&mut Waiter| {
            earlier.member == waiter.member
                && earlier
                    .offers
                    .first()
                    .is_none_or(|first| waiter.offers.iter().any(|offer| offer.partition == first.partition))
        };
        for earlier in self.waiters.iter_mut().filter(is_same) {
            earlier.until = Mono(0);
        }
        self.waiters.push(waiter);
    }

    /// Removes the waiters whose time is up, or for which there are records in a changed partition.
    pub fn woken(&mut self, step: &Step<'_>) -> Vec<Ticket> {
        let (woken, waiting) = std::mem::take(&mut self.waiters).into_iter().partition::<Vec<_>, _>(|waiter| {
            let mut changed = waiter.offers.iter().filter(|offer| self.changes.partitions.contains(&offer.partition));
            waiter.until <= step.now || changed.any(|offer| self.has_available(step, &waiter.member, offer))
        });
        self.waiters = waiting;
        woken.into_iter().map(|waiter| waiter.ticket).collect()
    }

    pub fn has_available(&self, step: &Step<'_>, member: &str, offer: &Offer) -> bool {
        self.members.contains_key(member)
            && self.partitions.get(&offer.partition).is_some_and(|it| it.has_available(offer, &step.settings))
    }
}
