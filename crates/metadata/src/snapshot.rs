//! The state as bytes, for checkpoints. Numbered fields; a table that a newer version adds is optional.
//!
//! A reader that left out what it does not know would from then on differ from the others without a sign of it. So the
//! state says at which cluster version it is, which a reader must be able to; and what was read, encoded again, must give
//! the same bytes. A newer node therefore encodes the state of an older version as that version does: what a version adds
//! is encoded as nothing (`None`) as long as it is empty.

use base::simulation::{Plant, planted};
use base::{ClusterId, ClusterVersion, GroupId, Incarnation, NodeId, RecoveryId, SessionId, VersionRange, VmId};
use bytes::Bytes;
use compute::VmRecord;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

use crate::schemas::StoreSnapshot;
use crate::state::NextIds;
use crate::{
    Access, BrokerSettings, CoordinatorKind, DepartedNode, KvStore, Metadata, NodeRecord, OnceKey, OnceRecord,
    OnceTable, OutboxEvent, PartitionRecord, SessionRecord, TokenRecord, TopicRecord,
};

/// A checkpoint that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("the state of __meta cannot be read: {0}")]
    Unreadable(#[from] wire::WireError),
    /// Written at a version that this binary does not know.
    #[error(
        "the cluster's state is at cluster version {version}, and this node supports {}: upgrade muster on this \
         node. No data is lost",
        VersionRange::BINARY
    )]
    Newer { version: ClusterVersion },
    /// It holds something that this binary would have dropped.
    #[error(
        "the cluster's state holds more than this muster knows of cluster version {version}: upgrade muster on \
         this node. No data is lost"
    )]
    UnknownContent { version: ClusterVersion },
}

/// About the bytes of all that is no key, in a small cluster.
const OTHER_TABLES: usize = 64 << 10;

/// What every version reads of the state.
#[derive(Encode, Decode)]
struct SnapshotVersion {
    #[n(23)]
    cluster_version: ClusterVersion,
}

#[derive(Encode, Decode)]
struct Snapshot {
    #[n(0)]
    cluster: ClusterId,
    #[n(1)]
    cluster_incarnation: Incarnation,
    #[n(2)]
    applied: u64,
    #[n(3)]
    next: NextIds,
    #[n(4)]
    nodes: BTreeMap<NodeId, NodeRecord>,
    #[n(48)]
    alerts: Option<BTreeMap<crate::AlertKey, crate::AlertRecord>>,
    #[n(33)]
    broker_settings: Option<BTreeMap<Option<NodeId>, BrokerSettings>>,
    #[n(66)]
    cluster_settings: Option<BTreeMap<String, String>>,
    #[n(70)]
    group_settings: Option<BTreeMap<String, BTreeMap<String, String>>>,
    #[n(34)]
    offsets_topic_id: Option<base::TopicId>,
    #[n(71)]
    history_topic_id: Option<base::TopicId>,
    #[n(53)]
    authorities: Option<Vec<crate::AuthorityRecord>>,
    #[n(5)]
    topics: BTreeMap<String, TopicRecord>,
    #[n(6)]
    partitions: BTreeMap<GroupId, PartitionRecord>,
    #[n(7)]
    vms: BTreeMap<VmId, VmRecord>,
    #[n(68)]
    acme: Option<crate::acme::Acme>,
    #[n(67)]
    apps: Option<BTreeMap<String, compute::app::AppRecord>>,
    #[n(69)]
    jobs: Option<BTreeMap<String, compute::job::JobRecord>>,
    #[n(8)]
    tokens: BTreeMap<u64, TokenRecord>,
    #[n(50)]
    access_mode: Option<(auth::AccessMode, auth::TokenHash)>,
    #[n(51)]
    users: Option<BTreeMap<String, crate::UserRecord>>,
    #[n(52)]
    access_tokens: Option<BTreeMap<auth::TokenHash, crate::AccessToken>>,
    #[n(9)]
    sessions: BTreeMap<SessionId, SessionRecord>,
    #[n(55)]
    sso: Option<crate::Sso>,
    #[n(49)]
    audit_started: Option<bool>,
    #[n(10)]
    outbox: BTreeMap<u64, OutboxEvent>,
    #[n(11)]
    outbox_next: u64,
    #[n(12)]
    outbox_dropped: u64,
    #[n(13)]
    #[cbor(default)]
    departed: BTreeMap<NodeId, DepartedNode>,
    #[n(14)]
    kv: Option<KvStore>,
    #[n(15)]
    once: Option<BTreeMap<OnceKey, OnceRecord>>,
    /// 1 if it is not there.
    #[n(20)]
    outbox_first: Option<u64>,
    #[n(23)]
    cluster_version: ClusterVersion,
    #[n(24)]
    version_hold: Option<ClusterVersion>,
    #[n(25)]
    recovery: Option<RecoveryId>,
    #[n(26)]
    coordinators: Option<BTreeMap<CoordinatorKind, Vec<GroupId>>>,
    #[n(57)]
    cluster_keys: Option<BTreeMap<u32, crate::ClusterKey>>,
    #[n(58)]
    secrets: Option<BTreeMap<String, crate::SecretRecord>>,
    #[n(59)]
    webhooks: Option<BTreeMap<String, crate::WebhookRecord>>,
    #[n(72)]
    links: Option<BTreeMap<String, crate::links::LinkRecord>>,
    #[n(73)]
    tiers: Option<crate::tiers::Tiers>,
    #[n(75)]
    conditions: Option<BTreeMap<NodeId, crate::NodeCondition>>,
    #[n(76)]
    setbacks: Option<u32>,
    #[n(74)]
    predates_balancing: Option<bool>,
    #[n(40)]
    images: Option<BTreeMap<String, crate::ImageRecord>>,
    #[n(41)]
    image_copies: Option<BTreeMap<String, BTreeSet<NodeId>>>,
    #[n(56)]
    attachments: Option<BTreeMap<String, crate::Attachment>>,
    #[n(44)]
    volumes: Option<BTreeMap<String, compute::VolumeRecord>>,
    #[n(54)]
    acls: Option<Vec<auth::acl::Acl>>,
    #[n(30)]
    quotas: Option<BTreeMap<crate::QuotaEntity, crate::Quotas>>,
    #[n(64)]
    backups: Option<crate::Backups>,
    #[n(65)]
    revision_base: Option<u64>,
    #[n(37)]
    schemas: Option<StoreSnapshot>,
}

fn table<K: Ord + Clone, V: Clone>(map: &imbl::OrdMap<K, V>) -> BTreeMap<K, V> {
    map.iter().map(|(k, v)| (k.clone(), v.clone())).collect()
}

/// A table that a later version added. It is not encoded while it is empty.
fn optional_table<K: Ord + Clone, V: Clone>(map: &imbl::OrdMap<K, V>) -> Option<BTreeMap<K, V>> {
    (!map.is_empty()).then(|| table(map))
}

impl Metadata {
    /// The whole state as bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        // No `..`: a new table must not compile until it is stored.
        let Metadata {
            cluster,
            cluster_incarnation,
            recovery,
            applied,
            revision_base,
            backups,
            nodes,
            alerts,
            broker_settings,
            cluster_settings,
            group_settings,
            offsets_topic_id,
            history_topic_id,
            authorities,
            attachments,
            topics,
            partitions,
            coordinators,
            cluster_keys,
            secrets,
            webhooks,
            links,
            tiers,
            conditions,
            setbacks,
            predates_balancing,
            apps,
            jobs,
            acme,
            vms,
            vm_names: _, // Derived from `vms`.
            access: Access { mode: access_mode, decoy_seed, users, tokens: access_tokens },
            tokens,
            acls,
            quotas,
            images,
            image_copies,
            sessions,
            outbox,
            audit_started,
            sso,
            outbox_next,
            outbox_dropped,
            outbox_first,
            departed,
            volumes,
            kv,
            schemas,
            once: OnceTable { records: once, order: _ },
            cluster_version,
            version_hold,
            next,
            replica_index: _,
        } = self;
        let about = kv.encoded_about();
        let kv = if planted(Plant::HistoryNotInSnapshot) { kv.without_history() } else { kv.clone() };
        let snapshot = Snapshot {
            cluster: *cluster,
            cluster_incarnation: *cluster_incarnation,
            applied: *applied,
            revision_base: Some(*revision_base).filter(|base| *base > 0),
            backups: Some(crate::Backups::clone(backups)).filter(|it| *it != crate::Backups::default()),
            next: *next,
            nodes: table(nodes),
            alerts: optional_table(alerts),
            broker_settings: optional_table(broker_settings),
            cluster_settings: optional_table(cluster_settings),
            offsets_topic_id: *offsets_topic_id,
            history_topic_id: *history_topic_id,
            authorities: (!authorities.is_empty()).then(|| authorities.clone()),
            attachments: optional_table(attachments),
            topics: table(topics),
            partitions: table(partitions),
            cluster_keys: optional_table(cluster_keys),
            secrets: optional_table(secrets),
            webhooks: optional_table(webhooks),
            links: optional_table(links),
            setbacks: Some(*setbacks).filter(|count| *count > 0),
            conditions: (!conditions.is_empty()).then(|| conditions.clone().into_iter().collect()),
            tiers: Some(crate::tiers::Tiers::clone(tiers)).filter(|it| *it != Default::default()),
            predates_balancing: predates_balancing.then_some(true),
            vms: table(vms),
            acme: Some(crate::acme::Acme::clone(acme)).filter(|it| *it != Default::default()),
            apps: optional_table(apps),
            group_settings: optional_table(group_settings),
            jobs: optional_table(jobs),
            access_mode: decoy_seed.map(|seed| (*access_mode, seed)),
            users: optional_table(users),
            access_tokens: optional_table(access_tokens),
            tokens: table(tokens),
            acls: (acls.count() > 0).then(|| acls.iter().cloned().collect()),
            quotas: optional_table(quotas),
            images: optional_table(images),
            image_copies: optional_table(image_copies),
            sessions: if planted(Plant::SnapshotMissesSessions) { BTreeMap::new() } else { table(sessions) },
            volumes: optional_table(volumes),
            outbox: table(outbox),
            sso: sso.as_deref().cloned(),
            audit_started: audit_started.then_some(true),
            outbox_next: *outbox_next,
            outbox_dropped: *outbox_dropped,
            departed: table(departed),
            schemas: schemas.snapshot(),
            once: optional_table(once),
            kv: Some(kv).filter(|kv| *kv != KvStore::default()),
            cluster_version: *cluster_version,
            version_hold: *version_hold,
            outbox_first: (*outbox_first != 1).then_some(*outbox_first),
            recovery: *recovery,
            coordinators: optional_table(coordinators),
        };
        wire::encode_of_size(&snapshot, about + about / 16 + OTHER_TABLES)
    }

    /// The state that `bytes` hold.
    ///
    /// # Errors
    /// If they were not written by [`Metadata::encode`] of this or an older version, or hold anything that this version
    /// does not know.
    pub fn decode(bytes: &[u8]) -> Result<Metadata, SnapshotError> {
        let SnapshotVersion { cluster_version: version } = wire::decode(bytes)?;
        if version > ClusterVersion::NEWEST {
            return Err(SnapshotError::Newer { version });
        }
        let snapshot: Snapshot = wire::decode(bytes)?;
        if !wire::is_encoding_of(bytes, &snapshot) {
            return Err(SnapshotError::UnknownContent { version });
        }
        Ok(Metadata::from(snapshot))
    }
}

impl From<Snapshot> for Metadata {
    fn from(snapshot: Snapshot) -> Metadata {
        // No `..`: a stored table must not compile until it is loaded.
        let Snapshot {
            cluster,
            cluster_incarnation,
            applied,
            next,
            nodes,
            alerts,
            broker_settings,
            cluster_settings,
            group_settings,
            offsets_topic_id,
            history_topic_id,
            authorities,
            topics,
            partitions,
            vms,
            tokens,
            access_mode,
            users,
            access_tokens,
            sessions,
            sso,
            audit_started,
            outbox,
            outbox_next,
            outbox_dropped,
            departed,
            kv,
            once,
            outbox_first,
            cluster_version,
            version_hold,
            recovery,
            coordinators,
            cluster_keys,
            secrets,
            webhooks,
            links,
            tiers,
            conditions,
            setbacks,
            predates_balancing,
            images,
            image_copies,
            attachments,
            volumes,
            acls,
            quotas,
            backups,
            revision_base,
            schemas,
            apps,
            jobs,
            acme,
        } = snapshot;
        let mut once_table = OnceTable::default();
        for (key, record) in once.into_iter().flatten() {
            once_table.insert(key, record);
        }
        Metadata {
            once: once_table,
            cluster,
            cluster_incarnation,
            applied,
            revision_base: revision_base.unwrap_or(0),
            backups: backups.unwrap_or_default().into(),
            vm_names: vms.values().map(|vm| (vm.name.clone(), vm.id)).collect(),
            nodes: nodes.into_iter().collect(),
            alerts: alerts.into_iter().flatten().collect(),
            broker_settings: broker_settings.into_iter().flatten().collect(),
            cluster_settings: cluster_settings.into_iter().flatten().collect(),
            offsets_topic_id,
            history_topic_id,
            authorities: authorities.unwrap_or_default(),
            attachments: attachments.into_iter().flatten().collect(),
            topics: topics.into_iter().collect(),
            partitions: partitions.into_iter().collect(),
            cluster_keys: cluster_keys.into_iter().flatten().collect(),
            secrets: secrets.into_iter().flatten().collect(),
            webhooks: webhooks.into_iter().flatten().collect(),
            links: links.into_iter().flatten().collect(),
            setbacks: setbacks.unwrap_or(0),
            conditions: conditions.into_iter().flatten().collect(),
            tiers: tiers.unwrap_or_default().into(),
            predates_balancing: predates_balancing.unwrap_or(false),
            vms: vms.into_iter().collect(),
            acme: acme.unwrap_or_default().into(),
            apps: apps.into_iter().flatten().collect(),
            group_settings: group_settings.into_iter().flatten().collect(),
            jobs: jobs.into_iter().flatten().collect(),
            access: Access {
                mode: access_mode.map(|(mode, _)| mode).unwrap_or_default(),
                decoy_seed: access_mode.map(|(_, seed)| seed),
                users: users.into_iter().flatten().collect(),
                tokens: access_tokens.into_iter().flatten().collect(),
            },
            tokens: tokens.into_iter().collect(),
            acls: acls.into_iter().flatten().collect(),
            quotas: quotas.into_iter().flatten().collect(),
            images: images.into_iter().flatten().collect(),
            image_copies: image_copies.into_iter().flatten().collect(),
            sessions: sessions.into_iter().collect(),
            volumes: volumes.into_iter().flatten().collect(),
            outbox: outbox.into_iter().collect(),
            sso: sso.map(Into::into),
            audit_started: audit_started.unwrap_or(false),
            outbox_next,
            outbox_dropped,
            departed: departed.into_iter().collect(),
            kv: kv.unwrap_or_default(),
            schemas: schemas.map(Into::into).unwrap_or_default(),
            outbox_first: outbox_first.unwrap_or(1),
            next,
            cluster_version,
            version_hold,
            recovery,
            coordinators: coordinators.into_iter().flatten().collect(),
            replica_index: crate::ReplicaIndex::default(),
        }
    }
}
