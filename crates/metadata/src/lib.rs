//! The replicated cluster state of `__meta`: one closed, versioned [`Command`] enum, and [`Metadata`], the tables it
//! changes. One module per subject; [`Metadata::apply`] only dispatches.
//!
//! Invariants: apply is deterministic (no clock, no randomness, no hash order: such values travel in the command or
//! follow from the index), never fails half way (a refusal changes nothing but the session's memory of it), and every
//! transition that people care about goes into the outbox in the same step.
//!
//! Results, reasons and events are part of the replicated state, and nodes of several releases apply the same log. So even
//! the texts that apply writes stay what they are until a new cluster version brings others; `tests/applied.rs` compares
//! them with those of the release. The same holds for the texts of `compute::lifecycle`.

mod access;
pub mod acme;
mod alerts;
mod apply;
mod apps;
mod assignment;
mod audit;
mod authorities;
mod backups;
mod beam;
mod broker_settings;
mod circles;
pub mod cluster_settings;
mod command;
mod conditions;
mod coordinators;
mod departures;
mod domains;
mod events;
mod group_settings;
mod guests;
mod history_topic;
mod images;
mod jobs;
mod kafka_access;
mod kv;
pub mod limits;
pub mod links;
mod lost_positions;
mod migrations;
pub mod moves;
mod nodes;
mod offsets_topic;
mod once;
mod outbox;
mod partitions;
mod placement;
mod properties;
mod quotas;
mod recovered;
mod replica_index;
mod revivals;
pub mod schemas;
mod secrets;
mod sessions;
mod snapshot;
mod sso;
mod state;
pub mod tiers;
mod tokens;
mod topics;
mod unclean_shutdowns;
mod version;
mod vm_hosts;
mod vm_references;
mod vms;
mod volumes;
mod webhooks;

pub use access::{Access, AccessChange, AccessToken, TokenHolder, UserChange, UserRecord, VmOwners};
pub use alerts::{Alert, AlertChange, AlertKey, AlertRecord, AlertSeverity};
pub use apply::Refusal;
pub use apps::{AppChange, Endpoint, balancing};
pub use assignment::{Assignment, AssignmentError, Reassignment};
pub use audit::AUDIT_TOPIC;
pub use authorities::{AuthorityChange, AuthorityRecord};
pub use backups::{
    BACKUP_STORE_PURPOSE, BackupChange, BackupJob, BackupJobKind, BackupOutcome, BackupSchedule, Backups, RestorePart,
    Restoring, SealedFor,
};
pub use beam::{Attachment, BeamChange, BeamEvent, BeamSettings, BeamTls, samples_topic};
pub use broker_settings::BrokerSettings;
pub use command::*;
pub use conditions::{Need, NodeCondition, Unfit};
pub use coordinators::CoordinatorKind;
pub use domains::{Domain, ZONE_LABEL, crowding, spread};
pub use events::{EVENTS, FIELDS};
pub use history_topic::HISTORY_TOPIC;
pub use images::{
    IMAGE_BUILT_IN, IMAGE_COPIES, IMAGES_MAX, ImageChange, ImageChores, ImageNameError, ImageRecord, valid_image_name,
};
pub use jobs::{Admission, JobChange, Prerequisite, RunRequest, RunSelection};
pub use kafka_access::KafkaRights;
pub use kv::{KeyChange, KeyChanged, KeyError, KeyRecord, KvStore, LeaseRecord, no_lease, valid_key};
pub use lost_positions::LostPositions;
pub use migrations::{DrainFate, MoveChange, MoveObstacle};
pub use offsets_topic::OFFSETS_TOPIC;
pub use once::{OnceKey, OnceRecord, OnceTable};
pub use partitions::ReplicaPlan;
pub use quotas::{QuotaEntity, QuotaKind, QuotaName, Quotas};
pub use recovered::{Losses, Survival};
pub use replica_index::ReplicaIndex;
pub use revivals::Revival;
pub use secrets::{ClusterKey, KeyCopies, SecretChange, SecretRecord, no_secret, secret_purpose};
pub use snapshot::SnapshotError;
pub use sso::{SSO_PREFIX, Sso, SsoChange, SsoSettings};
pub use state::*;
pub use tokens::token_hash;
pub use topics::{OwnTopic, check_topic_changes, console_topic, free_topic_name};
pub use version::CommandError;
pub use vms::{InvalidVm, valid_vm_name};
pub use webhooks::{WEBHOOK_URL_PURPOSE, WebhookChange, WebhookFormat, WebhookRecord, WebhookTarget, is_event_of};

/// The topic that every transition is published to.
pub const EVENTS_TOPIC: &str = "muster.events";
