//! The store of tiered topics. The list of a partition's objects is in the partition's own log.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, GroupId};
use minicbor::{Decode, Encode};
use stream::tier::ObjectName;
use stream::topic::{self, CLEANUP_POLICY, Compaction, DELETE_ON_DISABLE, REMOTE_STORAGE};

use crate::apply::{Applied, Context, Refusal, invalid, refuse};
use crate::{CommandResult, Metadata, TopicRecord};

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TierStore {
    /// A directory, or `s3://BUCKET/PREFIX`.
    #[n(0)]
    pub location: String,
    /// The store has this number in a file, so that a node notices an empty mount point or another bucket.
    #[n(1)]
    pub id: u64,
    #[n(2)]
    pub endpoint: Option<String>,
    #[n(3)]
    pub region: Option<String>,
    #[n(4)]
    pub virtual_host: bool,
    /// This secret holds `ID:KEY` or `ID:KEY:TOKEN`.
    #[n(5)]
    pub keys_secret: Option<String>,
    #[n(6)]
    pub passphrase_secret: Option<String>,
}

impl TierStore {
    #[must_use]
    pub fn is_at_place_of(&self, other: &TierStore) -> bool {
        (&self.location, &self.endpoint) == (&other.location, &other.endpoint)
    }

    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.keys_secret.iter().chain(&self.passphrase_secret).map(String::as_str)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Tiers {
    #[n(0)]
    pub store: Option<TierStore>,
    /// These topics may still have objects. Each has the index at which its tiering was turned off.
    #[n(1)]
    pub disabled: BTreeMap<String, u64>,
    /// The partitions of deleted topics, and whether their objects are removed. They stay listed while a late upload can arrive.
    #[n(2)]
    pub deleted: BTreeMap<GroupId, bool>,
    /// It is `Some(true)` while no partition has listed an object in this store. Since cluster version 6.
    #[n(3)]
    pub is_unused: Option<bool>,
    /// A copy of the store's file with its id and its wrapped key. Since cluster version 6.
    #[n(4)]
    pub id_file: Option<String>,
    /// While this is set, the cluster runs on old copies of its data directories, and changes nothing in the store. Since cluster
    /// version 6.
    #[n(5)]
    pub newer_object: Option<NewerObject>,
}

/// An object from a future that its partition has not had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct NewerObject {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub name: ObjectName,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum TierChange {
    #[n(0)]
    Configure(#[n(0)] Box<TierStore>),
    #[n(1)]
    Remove {
        /// Objects that are still to be deleted stay in the store.
        #[n(0)]
        force: bool,
    },
    /// An entry of [`Tiers::disabled`] has no objects left.
    #[n(2)]
    Emptied(#[n(0)] String, #[n(1)] u64),
    /// The objects of these deleted partitions are removed.
    #[n(3)]
    Purged(#[n(0)] Vec<GroupId>),
    /// Their late uploads are removed too.
    #[n(4)]
    Forget(#[n(0)] Vec<GroupId>),
    /// A partition is about to list its first object in the store with this id. Since cluster version 6.
    #[n(5)]
    Use(#[n(0)] u64),
    /// Sets [`Tiers::id_file`], if the store still has this id. Since cluster version 6.
    #[n(6)]
    KeepIdFile(#[n(0)] u64, #[n(1)] String),
    /// Sets [`Tiers::newer_object`]. Since cluster version 6.
    #[n(7)]
    NoteNewer(#[n(0)] Option<NewerObject>),
}

impl TopicRecord {
    #[must_use]
    pub fn is_tiered(&self) -> bool {
        topic::is_set(&self.config, REMOTE_STORAGE)
    }
}

impl Metadata {
    /// The topics that may have objects.
    pub fn topics_in_store(&self) -> impl Iterator<Item = &TopicRecord> {
        let visible = self.topics.values().filter(|it| it.is_tiered() || self.tiers.disabled.contains_key(&it.name));
        visible.chain(self.staged_in_store())
    }

    /// A restore uploads while it fills its topics, because they may be larger than the disks.
    fn staged_in_store(&self) -> impl Iterator<Item = &TopicRecord> {
        let uploads = self.cluster_version >= ClusterVersion::V6 && self.tiers.store.is_some();
        self.restoring().filter(|_| uploads).into_iter().flat_map(|it| &it.topics).filter(|it| it.is_tiered())
    }

    /// The topic whose settings decide about a partition's objects.
    #[must_use]
    pub fn tiering_topic(&self, group: GroupId) -> Option<&TopicRecord> {
        let visible = self.topics.get(&self.partitions.get(&group)?.topic);
        visible.or_else(|| self.staged_in_store().find(|topic| topic.partitions.contains(&group)))
    }

    /// Whether a store with another id can take the place of the present one.
    #[must_use]
    pub fn is_store_replaceable(&self) -> bool {
        self.tiers.is_unused == Some(true) || self.check_store_unused(false).is_ok()
    }

    pub(crate) fn delete_staged_objects(&mut self, topic: &TopicRecord) {
        if topic.is_tiered() && self.tiers.store.is_some() && self.cluster_version >= ClusterVersion::V6 {
            Arc::make_mut(&mut self.tiers).deleted.extend(topic.partitions.iter().map(|group| (*group, false)));
        }
    }

    /// Checks the settings of a new topic against the rules of tiering.
    ///
    /// # Errors
    /// The first rule that they break.
    pub fn check_tiering(&self, config: &[(String, String)]) -> Result<(), Refusal> {
        self.check_transition(false, config)
    }

    /// Checks changes of a topic's settings against the rules of tiering.
    ///
    /// # Errors
    /// The first rule that they break.
    pub fn check_tiering_changes(
        &self,
        name: &str,
        changes: &[(String, Option<String>)],
        replace: bool,
    ) -> Result<(), Refusal> {
        let Some(topic) = self.topics.get(name) else { return Ok(()) };
        let kept = topic.config.iter().filter(|(key, _)| !replace && changes.iter().all(|(changed, _)| changed != key));
        let new = changes.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        self.check_transition(topic.is_tiered(), &Vec::from_iter(kept.cloned().chain(new)))
    }

    fn check_transition(&self, was_tiered: bool, config: &[(String, String)]) -> Result<(), Refusal> {
        let default_policy =
            self.cluster_settings.iter().find(|(key, _)| topic::key_of_default(key) == Some(CLEANUP_POLICY));
        match (was_tiered, topic::is_set(config, REMOTE_STORAGE)) {
            (false, true) if self.tiers.store.is_none() => {
                Err(invalid(format!("{REMOTE_STORAGE} needs a store: run `muster tier configure` first")))
            }
            (_, true) if is_compacted(config, default_policy.map(|(_, value)| value)) => Err(invalid(format!(
                "a compacted topic cannot be tiered: {REMOTE_STORAGE} needs {CLEANUP_POLICY}=delete"
            ))),
            (true, false) if !topic::is_set(config, DELETE_ON_DISABLE) => Err(invalid(format!(
                "turning {REMOTE_STORAGE} off deletes the records that are only in the store: confirm that with \
                 {DELETE_ON_DISABLE}=true, or just stop uploads with remote.log.copy.disable=true"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_default_policy(&self, policy: Option<&String>) -> Result<(), Refusal> {
        let Some(topic) = self.topics.values().find(|it| it.is_tiered() && is_compacted(&it.config, policy)) else {
            return Ok(());
        };
        Err(invalid(format!(
            "the tiered topic {} cannot be compacted: set its {CLEANUP_POLICY} to delete first",
            topic.name
        )))
    }

    pub(crate) fn on_tiering_switched(&mut self, context: Context, name: &str, is_on: bool) {
        let disabled = &mut Arc::make_mut(&mut self.tiers).disabled;
        if is_on {
            disabled.remove(name);
        } else {
            disabled.insert(name.to_owned(), context.index);
        }
    }

    pub(crate) fn delete_objects_of(&mut self, topic: &TopicRecord) {
        if topic.is_tiered() || self.tiers.disabled.contains_key(&topic.name) {
            let tiers = Arc::make_mut(&mut self.tiers);
            tiers.disabled.remove(&topic.name);
            tiers
                .deleted
                .extend(topic.partitions.iter().filter(|_| tiers.store.is_some()).map(|group| (*group, false)));
        }
    }

    /// Checks that the cluster can do without its store.
    ///
    /// # Errors
    /// If it has objects there.
    pub fn check_store_unused(&self, force: bool) -> Result<(), Refusal> {
        let Some(TierStore { location, .. }) = &self.tiers.store else { return Ok(()) };
        let reason = match self.topics_in_store().find(|it| it.is_tiered()) {
            Some(topic) => {
                format!("topic {} keeps records in {location}: delete it, or turn its {REMOTE_STORAGE} off", topic.name)
            }
            None if force
                || self.tiers.disabled.is_empty() && self.tiers.deleted.values().all(|is_purged| *is_purged) =>
            {
                return Ok(());
            }
            None => format!(
                "objects in {location} are still being deleted: wait some minutes, or leave them with `muster tier remove --force`"
            ),
        };
        refuse(ErrorCode::FailedPrecondition, reason)
    }

    pub(crate) fn change_tiers(&mut self, change: &TierChange) -> Applied {
        let mut tiers = Tiers::clone(&self.tiers);
        match change {
            TierChange::Configure(store) => {
                self.check_secrets(store.secrets())?;
                if tiers.store.replace(*store.clone()).is_none_or(|old| old.id != store.id) {
                    if tiers.is_unused != Some(true) || planted(Plant::UnusedStoreKept) {
                        self.check_store_unused(false)?;
                    }
                    // After a recovery, partitions may have objects of which this state knows nothing.
                    tiers.is_unused =
                        (self.cluster_version >= ClusterVersion::V6 && self.recovery.is_none()).then_some(true);
                    tiers.id_file = None;
                    tiers.newer_object = None;
                }
            }
            TierChange::Remove { force } => {
                self.check_store_unused(*force)?;
                // The partitions of disabled topics may still have to drop their lists.
                tiers = Tiers { disabled: tiers.disabled, ..Tiers::default() };
            }
            TierChange::Use(id) if tiers.store.as_ref().is_some_and(|store| store.id == *id) => tiers.is_unused = None,
            TierChange::Use(_) => return refuse(ErrorCode::Busy, "the store was replaced during an upload"),
            TierChange::KeepIdFile(id, text) if tiers.store.as_ref().is_some_and(|store| store.id == *id) => {
                tiers.id_file = Some(text.clone());
            }
            TierChange::KeepIdFile(..) => return refuse(ErrorCode::Busy, "the store was replaced"),
            TierChange::NoteNewer(object) => tiers.newer_object = object.filter(|_| tiers.store.is_some()),
            TierChange::Emptied(topic, index) => tiers.disabled.retain(|name, at| (name, &*at) != (topic, index)),
            TierChange::Purged(groups) => {
                groups.iter().for_each(|group| _ = tiers.deleted.entry(*group).and_modify(|it| *it = true))
            }
            TierChange::Forget(groups) => groups.iter().for_each(|group| _ = tiers.deleted.remove(group)),
        }
        self.tiers = Arc::new(tiers);
        Ok(CommandResult::Done)
    }
}

fn is_compacted(config: &[(String, String)], default_policy: Option<&String>) -> bool {
    let default = default_policy.map(|policy| (CLEANUP_POLICY.to_owned(), policy.clone()));
    Compaction::of(&Vec::from_iter(config.iter().cloned().chain(default))).is_some()
}
