//! Copies the topics' partition counts and settings, the ACLs and the schemas.

use std::collections::BTreeSet;

use auth::acl::{Acl, AclPermission, ResourceType, WILDCARD};
use auth::limits::ACL_CHANGES_MAX;
use base::limits::ELASTIC_REPLICATION_FACTOR;
use base::simulation::{Plant, planted};
use metadata::links::{LinkStep, TopicCopy};
use metadata::{LostPositions, Metadata, TopicRecord};
use stream::mirror::source::{SourceCluster, SourceSetting, SourceTopic};
use stream::topic;

use super::source::SourceSay;
use super::{Link, obstacle};
use crate::Result;

/// Clients ignore leaders with lower epochs than they have seen, so those here are this far ahead of the source's.
const EPOCHS_AHEAD: u32 = 1_000_000;
const EPOCH_BASE_MAX: u32 = 2_000_000_000;
const TOPICS_PER_REQUEST: usize = 200;
/// The key of the notes on schemas, which is the name of no topic.
const SCHEMA_NOTES: &str = "";
const NO_TOPIC_ID: &str = "the source has no id for it; set inter.broker.protocol.version there to 3.1 or later";
const NEEDS_UPGRADE: &str = "a recovery of the source has lost positions of groups, which would skip their backlog here; \
                             upgrade this cluster to cluster version 6";

impl Link {
    /// Returns the obstacles. During a promotion, nothing counts that was read before it `began`.
    pub(super) async fn copy_definitions(&self, began: Option<base::Mono>) -> Vec<String> {
        let cluster = match self.describe(None).await {
            Ok(cluster) => cluster,
            Err(failure) => return vec![failure.message],
        };
        let mut obstacles = Vec::new();
        // A topic's ACLs are here before its records.
        if !self.record.spec.without_acls
            && let Err(failure) = self.copy_acls(&cluster).await
        {
            obstacles.push(format!("ACLs: {failure}; `--without-acls` does without them"));
        }
        obstacles.extend(self.copy_topics(&cluster).await.unwrap_or_else(|failure| vec![failure.message]));
        match self.source.copy_schemas(&self.say_in_schemas(), began.map(|began| self.context.elapsed(began))).await {
            Ok(notes) => drop(self.notes.lock().insert(SCHEMA_NOTES.to_owned(), notes)),
            Err(error) => obstacles.push(format!("schemas: {error}")),
        }
        obstacles
    }

    fn say_in_schemas(&self) -> SourceSay {
        let state = self.context.metadata();
        let link = self.current(&state);
        let is_own = |name: &String| state.link_of(name).is_none() && !name.starts_with("muster.");
        if link.spec.topics.is_empty() && link.spec.excluded.is_empty() || !state.topics.keys().any(is_own) {
            return SourceSay::Everywhere;
        }
        SourceSay::Topics(link.topics.keys().cloned().collect())
    }

    async fn copy_topics(&self, cluster: &SourceCluster) -> Result<Vec<String>> {
        let state = self.context.metadata();
        let link = self.current(&state);
        self.notes.lock().retain(|name, _| name == SCHEMA_NOTES || link.topics.contains_key(name));
        let mut obstacles = Vec::new();
        for name in BTreeSet::from_iter(link.topics.keys().chain(link.spec.named_topics())) {
            if !cluster.topics.contains_key(name) {
                let remedy =
                    if link.topics.contains_key(name) { "delete it here too" } else { "take it out of `--topic`" };
                obstacles.push(format!("topic {name}: the source has deleted it, or hides it from the link's user; if it is not needed, {remedy}"));
            }
        }
        let selected = Vec::from_iter(
            cluster.topics.keys().filter(|name| link.spec.selects(name) || link.topics.contains_key(*name)).cloned(),
        );
        for names in selected.chunks(TOPICS_PER_REQUEST) {
            let mut settings = self.source.settings(names).await?;
            for name in names {
                let copied = async {
                    let settings =
                        settings.remove(name).ok_or_else(|| obstacle("the source does not tell its settings"))?;
                    let settings = settings.map_err(|error| obstacle(format!("DescribeConfigs fails: {error}")))?;
                    self.copy_topic(name, &cluster.topics[name], &settings).await
                };
                obstacles.extend(copied.await.err().map(|failure| format!("topic {name}: {failure}")));
            }
        }
        if link.has_listed.is_none() && state.cluster_version >= base::ClusterVersion::V6 {
            self.step(LinkStep::Listed).await?;
        }
        Ok(obstacles)
    }

    async fn copy_topic(&self, name: &str, original: &SourceTopic, settings: &[SourceSetting]) -> Result<()> {
        let state = self.context.metadata();
        let here = state.topics.get(name);
        if original.id == base::TopicId::default() {
            return Err(obstacle(NO_TOPIC_ID));
        }
        match self.current(&state).topics.get(name) {
            Some(linked) if linked.source_id != original.id => {
                return Err(obstacle("the source has recreated it; delete it here to copy the new one"));
            }
            None if here.is_some() => {
                return Err(obstacle("it exists here already; delete it, or leave it out with `--exclude`"));
            }
            _ => state.check_collision(name).map_err(|error| obstacle(error.to_string()))?,
        }
        let replication_factor = here.map_or(state.default_replication_factor(), |topic| topic.replication_factor);
        let replicas = replication_factor.map_or(ELASTIC_REPLICATION_FACTOR, usize::from).min(state.staying().count());
        let lost = news_of_lost_positions(here, settings)?;
        let (settings, notes) = super::unfit::adapted(settings);
        self.notes.lock().insert(name.to_owned(), notes.iter().map(|note| format!("topic {name}: {note}")).collect());
        let settings = changed_settings(&state, name, &settings, replicas);
        let (count_here, count_there) = (here.map_or(0, |topic| topic.partitions.len()), original.partitions.len());
        let is_whole = here.is_some() && count_here >= count_there;
        // The records are copied in any case, but only a forced promotion does without the rest.
        let (lost_positions, outcome) = match lost {
            Some(_) if state.cluster_version < base::ClusterVersion::V6 => (None, Err(obstacle(NEEDS_UPGRADE))),
            lost if count_here > count_there => (lost, Err(lost_partitions(count_here, count_there))),
            lost => (lost, Ok(())),
        };
        if is_whole && settings.is_empty() && lost_positions.is_none() {
            return outcome;
        }
        let partitions =
            topic::check_partitions(count_there.max(count_here) as i64).map_err(|error| obstacle(error.to_string()))?;
        let epoch = original.partitions.iter().map(|it| it.epoch.unsigned_abs()).max().unwrap_or(0);
        let epoch_base = (epoch + EPOCHS_AHEAD).min(EPOCH_BASE_MAX);
        let copy = TopicCopy {
            name: name.to_owned(),
            source_id: original.id,
            partitions,
            replication_factor,
            epoch_base,
            settings,
            lost_positions,
        };
        self.step(LinkStep::Topic(Box::new(copy))).await.and(outcome)
    }

    async fn copy_acls(&self, cluster: &SourceCluster) -> Result<()> {
        let Some(acls) = self.source.acls().await? else { return Ok(()) };
        let unfit = acls.iter().find_map(|acl| acl.as_ref().err().cloned());
        let mut wanted: BTreeSet<Acl> = acls.into_iter().flatten().collect();
        let state = self.context.metadata();
        let link = self.current(&state);
        let takes_all = link.spec.topics.is_empty() && link.spec.excluded.is_empty();
        let topics =
            Vec::from_iter(cluster.topics.keys().filter(|name| link.spec.selects(name)).chain(link.topics.keys()));
        let denies = |acl: &Acl| acl.permission == AclPermission::Deny;
        wanted.retain(|acl| {
            takes_all
                || denies(acl)
                || acl.resource_type != ResourceType::Topic
                || topics.iter().any(|name| acl.covers(name))
        });
        let here = BTreeSet::from_iter(state.acls.iter().cloned());
        // One that is here already, as after a drill or a restore, becomes the link's too. Otherwise it could not be revoked.
        // A denial may be the operator's own, and the source must not lift that.
        let is_adopted = |acl: &Acl| !denies(acl) && !link.acls.contains(acl);
        let mut added = Vec::from_iter(wanted.iter().filter(|acl| !here.contains(acl) || is_adopted(acl)).cloned());
        let mut removed = Vec::from_iter(link.acls.difference(&wanted).cloned());
        if !takes_all {
            let own = Vec::from_iter(state.topics.keys().filter(|name| state.link_of(name).is_none()));
            let is_local = is_of_moved_application(&here, &wanted, &topics, &own);
            added.retain(|acl| !is_local(acl));
            removed.retain(|acl| !is_local(acl));
        }
        // The unfit one may deny something, and without it the others would allow too much.
        added.retain(|acl| unfit.is_none() || denies(acl));
        // Those that deny come first, and go last.
        added.sort_by_key(|acl| acl.permission);
        removed.sort_by_key(|acl| acl.permission);
        for acls in added.chunks(ACL_CHANGES_MAX) {
            self.step(LinkStep::AddAcls(acls.to_vec())).await?;
        }
        for acls in removed.rchunks(ACL_CHANGES_MAX) {
            self.step(LinkStep::RemoveAcls(acls.to_vec())).await?;
        }
        unfit.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Tells the ACLs that concern only this cluster's `own` topics or their users, and none of the `linked` ones. The source has no
/// say in those: its operator may lock an application out there once it has moved here.
fn is_of_moved_application<'a>(
    here: &'a BTreeSet<Acl>,
    there: &'a BTreeSet<Acl>,
    linked: &'a [&String],
    own: &'a [&String],
) -> impl Fn(&Acl) -> bool + 'a {
    let covers = |acl: &Acl, topics: &[&String]| {
        acl.resource_type == ResourceType::Topic && topics.iter().any(|name| acl.covers(name))
    };
    let allows = |acl: &&Acl| acl.permission == AclPermission::Allow;
    let staying =
        BTreeSet::from_iter(here.union(there).filter(allows).filter(|acl| covers(acl, linked)).map(|acl| &acl.user));
    let moved = BTreeSet::from_iter(here.iter().filter(allows).filter(|acl| covers(acl, own)).map(|acl| &acl.user));
    let stays = move |user: &String| staying.contains(user) || staying.iter().any(|other| *other == WILDCARD);
    move |acl| match acl.resource_type {
        ResourceType::Topic => covers(acl, own) && !covers(acl, linked) && !stays(&acl.user),
        _ => moved.contains(&acl.user) && !stays(&acl.user),
    }
}

fn lost_partitions(here: usize, there: usize) -> crate::Failure {
    obstacle(format!(
        "the source has only {there} of its {here} partitions; if that lasts, save the records of the others, then delete it here \
         to copy it again"
    ))
}

/// Reads the source's mark for lost positions. Returns `None` if it has none, or if the topic here has the same already.
fn news_of_lost_positions(here: Option<&TopicRecord>, settings: &[SourceSetting]) -> Result<Option<LostPositions>> {
    let setting = settings.iter().find(|it| it.key == LostPositions::SETTING);
    let Some(setting) = setting.filter(|_| !planted(Plant::LinkForgetsLostPositions)) else { return Ok(None) };
    let unknown = || obstacle(format!("its {} has an unknown form; upgrade this cluster", setting.key));
    let known = here.and_then(|topic| topic.lost_positions.as_ref());
    let lost = LostPositions::parse(&setting.value).ok_or_else(unknown)?.and(known);
    Ok(Some(lost).filter(|lost| Some(lost) != known))
}

/// A default of the source's brokers becomes the topic's own setting if the default here differs. Otherwise a shorter retention
/// would delete records right after the promotion.
fn changed_settings(
    state: &Metadata,
    name: &str,
    settings: &[SourceSetting],
    replicas: usize,
) -> Vec<(String, Option<String>)> {
    let own = state.topics.get(name).map(|topic| topic.config.as_slice()).unwrap_or_default();
    let mut changes = Vec::new();
    for SourceSetting { key, value, is_own } in settings {
        let Some(setting) = topic::find(key).ok().filter(|setting| setting.effect().is_some()) else { continue };
        let differs =
            value != state.topic_default(name, setting).unwrap_or(setting.default) && key != topic::SEGMENT_BYTES;
        let refuses_producers = topic::replicas_min(&[(key.clone(), value.clone())]) > replicas;
        let wanted = ((*is_own || differs) && !refuses_producers).then_some(value);
        if wanted != own.iter().find(|(own_key, _)| own_key == key).map(|(_, value)| value) {
            changes.push((key.clone(), wanted.cloned()));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use auth::acl::{AclOperation, PatternType};

    use super::*;

    #[test]
    fn the_source_has_no_say_in_the_acls_of_an_application_that_has_moved() {
        use AclPermission::{Allow, Deny};
        use ResourceType::{Group, Topic};
        let acl = |user: &str, permission, resource_type, name: &str| Acl {
            user: user.into(),
            resource_type,
            name: name.into(),
            pattern_type: PatternType::Literal,
            operation: AclOperation::Read,
            permission,
            host: None,
        };
        let here = BTreeSet::from([acl("shop", Allow, Topic, "orders"), acl("admin", Allow, Topic, "*")]);
        let there = BTreeSet::from([acl("mail", Allow, Topic, "mails")]);
        let [mails, orders] = ["mails", "orders"].map(String::from);
        let linked = [&mails];
        let own = [&orders];
        let is_local = is_of_moved_application(&here, &there, &linked, &own);
        for (acl, expected) in [
            (acl("shop", Allow, Group, "shop"), true),
            (acl("shop", Deny, Topic, "orders"), true),
            (acl("shop", Deny, Topic, "mails"), false),
            (acl("mail", Allow, Group, "mail"), false),
            // The link has brought the permission that this one limits.
            (acl("admin", Deny, Topic, "orders"), false),
        ] {
            assert_eq!(is_local(&acl), expected, "{acl}");
        }
    }
}
