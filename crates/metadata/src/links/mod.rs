//! Links, which copy the topics of another cluster (docs/contribute/design/links.md).

mod records;

use std::collections::BTreeSet;

use base::{ClusterVersion, ErrorCode, GroupId, hash64};
use serde_json::json;

pub use self::records::{LinkChange, LinkLogin, LinkPhase, LinkRecord, LinkSpec, LinkStep, LinkedTopic, TopicCopy};
use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::limits::LINKS_MAX;
use crate::{CommandResult, Metadata};

impl Metadata {
    /// The name of the link that writes the topic.
    #[must_use]
    pub fn link_of(&self, topic: &str) -> Option<&str> {
        if self.links.is_empty() {
            return None;
        }
        self.links.iter().find(|(_, link)| link.topics.contains_key(topic)).map(|(name, _)| name.as_str())
    }

    #[must_use]
    pub fn is_linked(&self, group: GroupId) -> bool {
        !self.links.is_empty() && self.partitions.get(&group).is_some_and(|it| self.link_of(&it.topic).is_some())
    }

    /// Whether clients may change the topic's records and partitions.
    ///
    /// # Errors
    /// If a link writes it.
    pub fn check_unlinked(&self, topic: &str) -> Result<(), Refusal> {
        let Some(link) = self.link_of(topic) else { return Ok(()) };
        refuse(
            ErrorCode::FailedPrecondition,
            format!("topic {topic} is a read-only copy until `muster link promote {link}`"),
        )
    }

    /// A link owns the settings that affect records. Compaction, for example, would delete some that are never fetched again.
    pub(crate) fn check_not_copied(
        &self,
        topic: &str,
        changes: &[(String, Option<String>)],
        replace: bool,
    ) -> Result<(), Refusal> {
        let is_copied = |key| stream::topic::find(key).is_ok_and(|setting| setting.effect().is_some());
        if replace || changes.iter().any(|(key, _)| is_copied(key)) { self.check_unlinked(topic) } else { Ok(()) }
    }

    /// The partitions of a link's topics.
    pub fn mirrors<'a>(&'a self, link: &'a LinkRecord) -> impl Iterator<Item = GroupId> + 'a {
        link.topics.keys().filter_map(|name| self.topics.get(name)).flat_map(|topic| topic.partitions.iter().copied())
    }

    #[must_use]
    pub fn mirrors_digest(&self, link: &LinkRecord) -> u64 {
        self.mirrors(link).fold(0, |digest, group| hash64(&[digest, group.0]))
    }

    pub(crate) fn unlink_topic(&mut self, topic: &str) {
        if let Some(link) = self.link_of(topic).map(str::to_owned) {
            self.links[&link].topics.remove(topic);
            // The topic may be copied anew, and is not new at the source for that.
            self.links[&link].has_listed = None;
        }
    }

    pub(crate) fn change_link(&mut self, context: Context, name: &str, change: &LinkChange) -> Applied {
        let unfit = |reason: &str| refuse(ErrorCode::FailedPrecondition, format!("link {name} {reason}"));
        match (change, self.links.get(name)) {
            (LinkChange::Create(..), Some(_)) => {
                return refuse(ErrorCode::AlreadyExists, format!("there is a link {name} already"));
            }
            (LinkChange::Create(..), None) if self.links.len() >= LINKS_MAX => {
                return unfit(&format!("cannot be created: a cluster has at most {LINKS_MAX} links"));
            }
            (LinkChange::Create(spec, source), None) => {
                self.check_secrets(spec.secrets())?;
                let link = LinkRecord {
                    revision: context.index,
                    spec: *spec.clone(),
                    source: source.clone(),
                    ..LinkRecord::default()
                };
                self.links.insert(name.to_owned(), link);
                self.avoid_schema_ids_of_source(name);
                self.publish(context, name, json!({ "event": "link.created", "link": name }));
            }
            (_, None) => return Err(not_found(format!("there is no link {name:?}"))),
            (LinkChange::Update(..), Some(link)) if !link.phase.copies() => {
                return unfit("is promoted, and copies nothing");
            }
            (LinkChange::Update(_, source), Some(link)) if *source != link.source => {
                return unfit(&format!("follows the cluster {}, but these brokers belong to {source}", link.source));
            }
            (LinkChange::Update(spec, _), Some(link)) => {
                let had_registry = link.spec.registry.is_some();
                self.check_secrets(spec.secrets())?;
                self.links[name].spec = *spec.clone();
                if !had_registry {
                    self.avoid_schema_ids_of_source(name);
                }
                self.links[name].revision = context.index;
                self.links[name].has_listed = None;
            }
            (LinkChange::Promote { .. }, Some(link)) if !link.phase.copies() => {}
            (LinkChange::Promote { force: true }, Some(_)) => self.begin_promoting(context, name),
            (LinkChange::Promote { force: false }, Some(_)) => self.links[name].phase = LinkPhase::Draining,
            (LinkChange::Delete, Some(link)) if !link.topics.is_empty() => {
                return unfit(&format!(
                    "still has topics: run `muster link promote {name}` first, with `--force` to give the copy up"
                ));
            }
            (LinkChange::Delete, Some(_)) => _ = self.links.remove(name),
            (LinkChange::Step(revision, _), Some(link)) if *revision != link.revision => {
                return refuse(ErrorCode::StaleEpoch, format!("link {name} has changed"));
            }
            (LinkChange::Step(_, step), Some(_)) => return self.step_link(context, name, step),
        }
        Ok(CommandResult::Done)
    }

    /// The source goes on giving out schema ids, which records bring here: through this link, another one, or a producer that
    /// fails over. So the ids that this cluster gives out begin far beyond them.
    fn avoid_schema_ids_of_source(&mut self, link: &str) {
        if self.links[link].spec.registry.is_some() && self.cluster_version >= ClusterVersion::V6 {
            self.schemas.skip_ids();
        }
    }

    fn begin_promoting(&mut self, context: Context, name: &str) {
        self.avoid_schema_ids_of_source(name);
        let link = &mut self.links[name];
        link.phase = LinkPhase::Promoting;
        link.revision = context.index;
        link.obstacles.clear();
        link.refusals.clear();
    }

    fn step_link(&mut self, context: Context, name: &str, step: &LinkStep) -> Applied {
        let link = &self.links[name];
        match step {
            LinkStep::Topic(copy) => return self.copy_topic(context, name, copy),
            LinkStep::AddAcls(acls) => {
                self.create_acls(acls)?;
                self.links[name].acls.extend(acls.iter().cloned());
            }
            LinkStep::RemoveAcls(acls) => {
                self.delete_acls(acls)?;
                self.links[name].acls.retain(|acl| !acls.contains(acl));
            }
            LinkStep::Stop(group, reason) => {
                let (_, partition, linked) = self.linked_topic(name, *group)?;
                linked.stopped.get_or_insert(format!("in partition {partition}, {reason}"));
            }
            LinkStep::Missed(group, from, to) => {
                let names_earlier = self.cluster_version >= ClusterVersion::V6;
                let (topic, partition, linked) = self.linked_topic(name, *group)?;
                let last = to.saturating_sub(1);
                let reason = format!(
                    "the source deleted offsets {from} to {last} of {topic}/{partition} before they were copied"
                );
                let more = if linked.missed.is_some() && names_earlier {
                    "; the events link.missed name earlier losses"
                } else {
                    ""
                };
                linked.missed = Some(format!("{reason}{more}"));
                self.links[name].missed_at = Some(context.now);
                self.publish(
                    context,
                    name,
                    json!({ "event": "link.missed", "link": name, "topic": topic, "reason": reason }),
                );
            }
            LinkStep::Listed => self.links[name].has_listed = Some(true),
            LinkStep::Obstacles(obstacles) => self.links[name].obstacles.clone_from(obstacles),
            LinkStep::Refuse(reasons) if link.phase == LinkPhase::Draining => {
                self.links[name].phase = LinkPhase::Following;
                self.links[name].refusals.clone_from(reasons);
            }
            LinkStep::Drained(digest)
                if link.phase == LinkPhase::Draining
                    && *digest == self.mirrors_digest(link)
                    && link.topics.values().all(|it| it.stopped.is_none()) =>
            {
                self.begin_promoting(context, name);
            }
            LinkStep::Promoted if link.phase == LinkPhase::Promoting => {
                for topic in Vec::from_iter(link.topics.keys().filter_map(|name| self.topics.get(name)).cloned()) {
                    let lost = self.lost_positions_of_copy(&topic, topic.created, context.now);
                    self.topics[&topic.name].lost_positions = lost;
                }
                let link = &mut self.links[name];
                link.phase = LinkPhase::Promoted;
                link.topics.clear();
                link.obstacles.clear();
                link.acls = BTreeSet::new();
                self.publish(context, name, json!({ "event": "link.promoted", "link": name }));
            }
            LinkStep::Refuse(_) | LinkStep::Drained(_) | LinkStep::Promoted => {}
        }
        Ok(CommandResult::Done)
    }

    /// Returns the name of the partition's topic and the partition's number as well.
    fn linked_topic(&mut self, link: &str, group: GroupId) -> Result<(String, u32, &mut LinkedTopic), Refusal> {
        let found = self
            .partitions
            .get(&group)
            .and_then(|it| Some((it.topic.clone(), it.partition, self.links[link].topics.get_mut(&it.topic)?)));
        found.ok_or_else(|| not_found(format!("link {link} has no group {group}")))
    }

    fn copy_topic(&mut self, context: Context, link: &str, copy: &TopicCopy) -> Applied {
        let TopicCopy { ref name, source_id, partitions, replication_factor, epoch_base, ref settings, .. } = *copy;
        let had = self.topics.get(name).map_or(0, |topic| topic.partitions.len());
        let knows_births = self.cluster_version >= ClusterVersion::V6;
        if self.links[link].topics.get(name).is_some_and(|it| it.source_id == source_id) {
            // Settings that are refused must not leave partitions without their epochs.
            if knows_births {
                self.configure_topic(context, name, settings, false)?;
            }
            if partitions as usize > had {
                self.add_partitions(context, name, partitions, replication_factor)?;
                if knows_births && let Some(linked) = self.links[link].topics.get_mut(name) {
                    linked.older_partitions.get_or_insert(had as u32);
                }
            }
            if !knows_births {
                self.configure_topic(context, name, settings, false)?;
            }
        } else {
            let config = Vec::from_iter(settings.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
            self.create_topic(
                context,
                name,
                self.derived_topic_id(context.index),
                partitions,
                replication_factor,
                &config,
            )?;
            let older_partitions = self.links[link].has_listed.map(|_| 0);
            let linked = LinkedTopic { source_id, stopped: None, missed: None, older_partitions };
            self.links[link].topics.insert(name.clone(), linked);
        }
        for group in &self.topics[name].partitions[had..] {
            self.partitions[group].epoch_base = epoch_base;
        }
        if let Some(lost) = copy.lost_positions.clone() {
            let topic = &mut self.topics[name];
            topic.lost_positions = Some(lost.and(topic.lost_positions.as_ref()));
        }
        Ok(CommandResult::Done)
    }
}
