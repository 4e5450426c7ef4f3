//! Copies the topics' partition counts and settings, the ACLs and the schemas.

use std::collections::BTreeSet;

use auth::acl::{Acl, AclPermission, ResourceType};
use auth::limits::ACL_CHANGES_MAX;
use base::limits::ELASTIC_REPLICATION_FACTOR;
use metadata::Metadata;
use metadata::links::{LinkStep, TopicCopy};
use stream::mirror::source::{SourceCluster, SourceSetting, SourceTopic};
use stream::topic;

use super::{Link, obstacle};
use crate::Result;

/// Clients ignore leaders with lower epochs than they have seen, so those here are this far ahead of the source's.
const EPOCHS_AHEAD: u32 = 1_000_000;
const EPOCH_BASE_MAX: u32 = 2_000_000_000;
const TOPICS_PER_REQUEST: usize = 200;

impl Link {
    /// Returns the obstacles.
    pub(super) async fn copy_definitions(&self) -> Vec<String> {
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
        if let Err(error) = self.source.copy_schemas().await {
            obstacles.push(format!("schemas: {error}"));
        }
        obstacles
    }

    async fn copy_topics(&self, cluster: &SourceCluster) -> Result<Vec<String>> {
        let state = self.context.metadata();
        let link = self.current(&state);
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
        let settings = changed_settings(&state, name, settings, replicas)?;
        if settings.is_empty() && here.is_some_and(|topic| topic.partitions.len() >= original.partitions.len()) {
            return Ok(());
        }
        let partitions =
            topic::check_partitions(original.partitions.len() as i64).map_err(|error| obstacle(error.to_string()))?;
        let epoch = original.partitions.iter().map(|it| it.epoch.unsigned_abs()).max().unwrap_or(0);
        let epoch_base = (epoch + EPOCHS_AHEAD).min(EPOCH_BASE_MAX);
        let copy = TopicCopy {
            name: name.to_owned(),
            source_id: original.id,
            partitions,
            replication_factor,
            epoch_base,
            settings,
        };
        self.step(LinkStep::Topic(Box::new(copy))).await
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

/// A default of the source's brokers becomes the topic's own setting if the default here differs. Otherwise a shorter retention
/// would delete records right after the promotion.
fn changed_settings(
    state: &Metadata,
    name: &str,
    settings: &[SourceSetting],
    replicas: usize,
) -> Result<Vec<(String, Option<String>)>> {
    let own = state.topics.get(name).map(|topic| topic.config.as_slice()).unwrap_or_default();
    let mut changes = Vec::new();
    for SourceSetting { key, value, is_own } in settings {
        let Some(setting) = topic::find(key).ok().filter(|setting| setting.effect().is_some()) else { continue };
        topic::check_config(key, value).map_err(|error| obstacle(error.to_string()))?;
        let differs =
            value != state.topic_default(name, setting).unwrap_or(setting.default) && key != topic::SEGMENT_BYTES;
        let refuses_producers = topic::replicas_min(&[(key.clone(), value.clone())]) > replicas;
        let wanted = ((*is_own || differs) && !refuses_producers).then_some(value);
        if wanted != own.iter().find(|(own_key, _)| own_key == key).map(|(_, value)| value) {
            changes.push((key.clone(), wanted.cloned()));
        }
    }
    Ok(changes)
}
