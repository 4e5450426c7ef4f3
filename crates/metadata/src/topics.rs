//! Topics and where their partitions live.

use std::collections::BTreeMap;

use auth::limits::{AUDIT_RETENTION, AUDIT_RETENTION_BYTES};
use base::limits::{ELASTIC_REPLICATION_FACTOR, TOPIC_NAME_BYTES_MAX, TOPIC_PARTITIONS_MAX};
use base::{ClusterVersion, ErrorCode, GroupId, NodeId, TopicId};
use serde_json::json;
use stream::topic::{self, RETENTION_BYTES, RETENTION_MS, TopicError};

use crate::apply::{Applied, Context, Refusal, invalid, not_found, refuse};
use crate::beam::SAMPLES_TOPIC_PREFIX;
use crate::limits::{SAMPLE_RETENTION, SAMPLE_RETENTION_BYTES};
use crate::{
    AUDIT_TOPIC, CommandResult, CoordinatorKind, EVENTS_TOPIC, Metadata, PartitionRecord, ReplicaRecord, TopicRecord,
};

/// Events are kept for 30 days, ...
const EVENTS_MS: i64 = 30 * 24 * 3_600_000;
/// ... unless there are very many.
const EVENTS_BYTES: i64 = 256 << 20;
const CONSOLE_BYTES: i64 = 64 << 20;
const HISTORY_MS: i64 = 7 * 24 * 3_600_000;
const HISTORY_BYTES: i64 = 512 << 20;
/// Readers of `__consumer_offsets` begin at its start, so it is compacted early.
const OFFSETS_CONFIG: [(&str, &str); 2] = [(topic::CLEANUP_POLICY, "compact"), ("segment.bytes", "4194304")];

/// The topic that holds the console of a VM.
#[must_use]
pub fn console_topic(vm: &str) -> String {
    format!("vm.{vm}.console")
}

/// A topic that only muster makes and writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnTopic<'a> {
    Events,
    Audit,
    Console {
        vm: &'a str,
    },
    Samples {
        cluster: &'a str,
    },
    /// Only [`Metadata::own_topic`] returns this, because users can have a topic of the same name.
    Offsets,
    /// The same holds for this one.
    History,
}

impl OwnTopic<'_> {
    /// Which of them has that name.
    #[must_use]
    pub fn of(name: &str) -> Option<OwnTopic<'_>> {
        if name == EVENTS_TOPIC {
            return Some(OwnTopic::Events);
        }
        if name == AUDIT_TOPIC {
            return Some(OwnTopic::Audit);
        }
        if let Some(cluster) = name.strip_prefix(SAMPLES_TOPIC_PREFIX) {
            return Some(OwnTopic::Samples { cluster });
        }
        let vm = name.strip_prefix("vm.")?.strip_suffix(".console")?;
        (!vm.is_empty()).then_some(OwnTopic::Console { vm })
    }

    /// How much of it is kept: of a console the last output, however old.
    pub(crate) fn bounds(self) -> Vec<(String, String)> {
        let (ms, bytes) = match self {
            OwnTopic::Offsets => return OFFSETS_CONFIG.map(|(key, value)| (key.into(), value.into())).into(),
            OwnTopic::History => (HISTORY_MS, HISTORY_BYTES),
            OwnTopic::Events => (EVENTS_MS, EVENTS_BYTES),
            OwnTopic::Audit => (AUDIT_RETENTION.0 as i64, AUDIT_RETENTION_BYTES as i64),
            OwnTopic::Console { .. } => (-1, CONSOLE_BYTES),
            OwnTopic::Samples { .. } => (SAMPLE_RETENTION.0 as i64, SAMPLE_RETENTION_BYTES as i64),
        };
        vec![(RETENTION_MS.to_owned(), ms.to_string()), (RETENTION_BYTES.to_owned(), bytes.to_string())]
    }
}

/// Whether clients may make and write topics of that name: `muster.events`, `muster.audit`, `muster.beam.*` and
/// `vm.*.console` are muster's own, so that what is read there is what happened, and what a guest printed.
///
/// # Errors
/// With a sentence that says whose it is.
pub fn free_topic_name(name: &str) -> Result<(), Refusal> {
    refuse_own(name, OwnTopic::of(name))
}

pub(crate) fn refuse_own(name: &str, own: Option<OwnTopic<'_>>) -> Result<(), Refusal> {
    let what = match own {
        None => return Ok(()),
        Some(OwnTopic::Offsets) => "the offsets of consumer groups".to_owned(),
        Some(OwnTopic::History) => "the history of the nodes' figures".to_owned(),
        Some(OwnTopic::Events) => "the cluster's events".to_owned(),
        Some(OwnTopic::Audit) => "the audit trail".to_owned(),
        Some(OwnTopic::Console { vm }) => format!("the console of a VM named {vm}"),
        Some(OwnTopic::Samples { cluster }) => format!("the samples of an Erlang cluster named {cluster}"),
    };
    Err(invalid(format!("the topic name {name} is kept for {what}: only muster makes and writes it")))
}

fn suits_own_topics(key: &str) -> bool {
    [RETENTION_MS, RETENTION_BYTES].contains(&key) || topic::is_throttle(key) || topic::is_for_queries(key)
}

/// Whether a topic may get these settings; `None` is the default. Asked before a change is proposed, never while one is
/// applied: what is accepted differs between releases.
///
/// # Errors
/// The first one that it may not get.
pub fn check_topic_changes(topic: &str, changes: &[(String, Option<String>)]) -> Result<(), TopicError> {
    for (key, value) in changes {
        match value {
            Some(value) => topic::check_config(key, value)?,
            None => drop(topic::find(key)?),
        }

        if OwnTopic::of(topic).is_some() && !suits_own_topics(key) {
            return Err(TopicError::ConfigFixed { topic: topic.to_owned() });
        }
    }
    Ok(())
}

/// The refusal in the words of the first release, because it becomes part of the replicated state. Users mostly see those of
/// [`TopicError`]: topics are checked before they are proposed.
fn as_released(broken: &TopicError) -> String {
    match broken {
        TopicError::NameEmpty => "a topic name may not be empty".to_owned(),
        TopicError::NameDots => "topic names may not be '.' or '..'".to_owned(),
        TopicError::NameTooLong { bytes } => {
            format!("the topic name has {bytes} characters, at most {TOPIC_NAME_BYTES_MAX} are allowed")
        }
        TopicError::NameCharacter { name, character } => format!(
            "topic name '{name}' has the character '{character}': only letters, digits, '.', '_' and '-' are allowed"
        ),
        TopicError::Partitions { partitions } => {
            format!("{partitions} partitions: a topic has 1 to {TOPIC_PARTITIONS_MAX}")
        }
        TopicError::ReplicationFactor { factor, nodes } => {
            format!("replication factor {factor} is larger than the number of nodes, {nodes}")
        }
        other => other.to_string(),
    }
}

impl TopicRecord {
    /// Whether it can grow to so many partitions.
    ///
    /// # Errors
    /// With a sentence that says why not.
    pub fn check_growth(&self, partitions: u32) -> Result<(), Refusal> {
        let (name, has) = (&self.name, self.partitions.len());
        if partitions as usize <= has || partitions > TOPIC_PARTITIONS_MAX {
            return Err(invalid(format!(
                "the partition count of {name} is {has}, and can only be raised, up to {TOPIC_PARTITIONS_MAX}"
            )));
        }
        Ok(())
    }
}

impl Metadata {
    /// Whether this very topic exists, and not only another one of its name.
    #[must_use]
    pub fn has_topic(&self, name: &str, id: base::TopicId) -> bool {
        self.topics.get(name).is_some_and(|topic| topic.topic_id == id)
    }

    /// Whether a new topic may have that name beside those that exist. Asked before a topic is proposed, never while one is
    /// applied: what earlier releases let in stays.
    ///
    /// # Errors
    /// Names the topic that it collides with.
    pub fn check_collision(&self, name: &str) -> Result<(), TopicError> {
        if self.topics.contains_key(name) {
            return Ok(());
        }
        topic::check_collision(name, self.topics.keys().map(String::as_str))
    }

    pub(crate) fn create_topic(
        &mut self,
        context: Context,
        name: &str,
        topic_id: TopicId,
        partitions: u32,
        replication_factor: Option<u16>,
        config: &[(String, String)],
    ) -> Applied {
        let nodes = self.staying().count();
        let asked = replication_factor.map_or(-1, i64::from);
        let refusal = |broken: TopicError| invalid(as_released(&broken));
        topic::check_name(name).map_err(refusal)?;
        let partitions = topic::check_partitions(i64::from(partitions)).map_err(refusal)?;
        let factor = topic::check_replication_factor(asked, nodes).map_err(refusal)?;
        let factor = factor.map_or(ELASTIC_REPLICATION_FACTOR.min(nodes), usize::from);
        if self.topics.contains_key(name) {
            return refuse(ErrorCode::AlreadyExists, format!("topic {name} exists already"));
        }
        let groups: Vec<_> =
            (0..partitions).map(|partition| self.create_partition(context, (name, None), partition, factor)).collect();
        let own = OwnTopic::of(name).filter(|_| self.cluster_version >= ClusterVersion::V3);
        let record = TopicRecord {
            name: name.to_owned(),
            topic_id,
            partitions: groups.clone(),
            replication_factor,
            config: own.map_or_else(|| config.to_vec(), OwnTopic::bounds),
            created: context.now,
            lost_positions: None,
        };
        self.topics.insert(name.to_owned(), record);
        let event = json!({ "event": "topic.created", "topic": name, "partitions": partitions });
        self.publish(context, name, event);
        Ok(CommandResult::TopicCreated { topic_id, groups })
    }

    /// Creates one of muster's own topics. An existing topic of that name is kept, and the command succeeds either way.
    pub(crate) fn ensure_own_topic(&mut self, context: Context, name: &str, partitions: u32) {
        let _ = self.create_topic(context, name, self.derived_topic_id(context.index), partitions, None, &[]);
    }

    pub(crate) fn grow_topic(
        &mut self,
        context: Context,
        name: &str,
        partitions: u32,
        replication_factor: Option<u16>,
    ) -> Applied {
        self.check_unlinked(name)?;
        self.add_partitions(context, name, partitions, replication_factor)
    }

    pub(crate) fn add_partitions(
        &mut self,
        context: Context,
        name: &str,
        partitions: u32,
        replication_factor: Option<u16>,
    ) -> Applied {
        // With another factor it is a later topic of that name.
        let Some(mut topic) = self.topics.get(name).filter(|it| it.replication_factor == replication_factor).cloned()
        else {
            return refuse(ErrorCode::NotFound, format!("topic {name} was deleted"));
        };
        self.check_writable(name)?;
        topic.check_growth(partitions)?;
        let factor = replication_factor.map_or(ELASTIC_REPLICATION_FACTOR, usize::from).min(self.staying().count());
        for partition in (0..partitions).skip(topic.partitions.len()) {
            topic.partitions.push(self.create_partition(context, (name, None), partition, factor));
        }
        self.topics.insert(name.to_owned(), topic);
        self.publish(context, name, json!({ "event": "topic.grown", "topic": name, "partitions": partitions }));
        Ok(CommandResult::Done)
    }

    /// From version 3 on records are deleted. Those of topics that exist by then are kept, as they were until then.
    pub(crate) fn bound_topics(&mut self) {
        for (name, mut topic) in self.topics.clone() {
            match self.own_topic(&topic.name) {
                Some(own) => topic.config = own.bounds(),
                None if topic.config.iter().any(|(key, _)| key == RETENTION_MS) => {}
                None => topic.config.push((RETENTION_MS.to_owned(), "-1".to_owned())),
            }
            self.topics.insert(name, topic);
        }
    }

    pub(crate) fn configure_topic(
        &mut self,
        context: Context,
        name: &str,
        changes: &[(String, Option<String>)],
        replace: bool,
    ) -> Applied {
        let own = self.own_topic(name);
        if own == Some(OwnTopic::Offsets) && !changes.iter().all(|(key, _)| topic::is_throttle(key)) {
            return refuse(ErrorCode::InvalidArgument, format!("muster writes {name}: only throttles can be changed"));
        }

        if own == Some(OwnTopic::History) && !changes.iter().all(|(key, _)| suits_own_topics(key)) {
            return refuse(
                ErrorCode::InvalidArgument,
                format!("muster writes {name}: only retention and throttles can be changed"),
            );
        }
        let defaults: BTreeMap<_, _> = own.map(OwnTopic::bounds).into_iter().flatten().collect();
        // Otherwise a short retention would be a way to delete the trail.
        let shortens = |(key, value): &&(String, Option<String>)| {
            let number = |text: Option<&String>| text?.trim().parse::<i64>().ok();
            number(value.as_ref()).zip(number(defaults.get(key))).is_some_and(|(new, min)| (0..min).contains(&new))
        };
        if let (Some(OwnTopic::Audit), Some((key, _))) = (own, changes.iter().find(shortens)) {
            return refuse(ErrorCode::InvalidArgument, format!("{key} of {name} must be at least {}", defaults[key]));
        }
        self.check_tiering_changes(name, changes, replace)?;
        let topic = self.topics.get_mut(name).ok_or_else(|| not_found(format!("there is no topic {name}")))?;
        let was_tiered = topic.is_tiered();
        let before: BTreeMap<_, _> = std::mem::take(&mut topic.config).into_iter().collect();
        let mut after = if replace { defaults.clone() } else { before.clone() };
        for (key, value) in changes {
            match value.as_ref().or(defaults.get(key)) {
                Some(value) => after.insert(key.clone(), value.clone()),
                None => after.remove(key),
            };
        }
        topic.config = after.clone().into_iter().collect();
        if topic.is_tiered() != was_tiered {
            self.on_tiering_switched(context, name, !was_tiered);
        }
        let keys = before.keys().chain(after.keys());
        let changed: BTreeMap<_, _> =
            keys.filter(|key| before.get(*key) != after.get(*key)).map(|key| (key, after.get(key))).collect();
        if !changed.is_empty() {
            self.publish(context, name, json!({ "event": "topic.configured", "topic": name, "config": changed }));
        }
        Ok(CommandResult::Done)
    }

    pub(crate) fn delete_topic(&mut self, context: Context, name: &str) -> Applied {
        let kept = match self.own_topic(name) {
            Some(OwnTopic::Events | OwnTopic::Audit) => Some(format!("{name} is built in and cannot be deleted")),
            Some(OwnTopic::Console { vm }) if self.vm_names.contains_key(vm) => {
                Some(format!("{name} is the console of VM {vm}: it can be deleted once the VM is"))
            }
            Some(OwnTopic::Console { vm }) if self.jobs.contains_key(vm) => {
                Some(format!("{name} is the log of job {vm}, and is deleted with it"))
            }
            Some(OwnTopic::Samples { cluster }) => {
                Some(format!("{name} is in use: run `muster beam detach {cluster}` first"))
            }
            // Of a VM that is gone, the console stays until somebody deletes it.
            Some(OwnTopic::Console { .. } | OwnTopic::Offsets | OwnTopic::History) | None => None,
        };
        if let Some(reason) = kept {
            return refuse(ErrorCode::FailedPrecondition, reason);
        }
        let topic = self.topics.remove(name).ok_or_else(|| not_found(format!("there is no topic {name}")))?;
        for group in &topic.partitions {
            self.partitions.remove(group);
        }
        self.unlink_topic(name);
        self.delete_objects_of(&topic);
        self.publish(context, name, json!({ "event": "topic.deleted", "topic": name }));
        Ok(CommandResult::Done)
    }

    pub(crate) fn create_partition(
        &mut self,
        context: Context,
        (topic, coordinates): (&str, Option<CoordinatorKind>),
        partition: u32,
        factor: usize,
    ) -> GroupId {
        // The topic may be tiered later.
        let need = crate::Need { mib: 0, uses_store: self.tiers.store.is_some() };
        let nodes = self.place_partition(factor, GroupId(self.next.group + 1), context.silent, need);
        self.create_group((topic, coordinates), partition, nodes)
    }

    pub(crate) fn create_group(
        &mut self,
        (topic, coordinates): (&str, Option<CoordinatorKind>),
        partition: u32,
        nodes: Vec<NodeId>,
    ) -> GroupId {
        self.next.group += 1;
        let group = match topic.starts_with(crate::volumes::GROUP_PREFIX) {
            true => GroupId::of_volume(self.next.group),
            false => GroupId(self.next.group),
        };
        let replicas: Vec<_> = nodes
            .into_iter()
            .map(|node| ReplicaRecord { replica: self.next_replica(), node, voter: true, retired: false })
            .collect();
        let record = PartitionRecord {
            group,
            topic: topic.to_owned(),
            partition,
            born: replicas.iter().map(|r| r.replica).collect(),
            replicas,
            epoch_base: 0,
            revival: None,
            resumes_at: None,
            coordinates,
            assignment: None,
        };
        self.partitions.insert(group, record);
        group
    }
}
