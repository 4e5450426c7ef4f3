//! What is asked of the node that reaches a store, and what it answers. Both travel as JSON.

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// A backup saves a volume from a snapshot with this name. One that is found while no backup runs is deleted.
pub const BACKUP_SNAPSHOT: &str = "muster-backup";

/// A [`BackupRequest`], answered with [`BackupStep`]s until one is done. Ending the stream cancels the work.
#[derive(Encode, Decode)]
pub struct RunBackup(#[n(0)] pub String);

impl HostCall for RunBackup {
    const SERVICE: &'static str = "backup.run";
    type Answer = String;
}

/// Not `Debug`, because of the credentials.
#[derive(Serialize, Deserialize)]
pub struct BackupRequest {
    pub access: StoreAccess,
    pub action: BackupAction,
}

/// A store, and what opens it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreAccess {
    /// An absolute path on a node, or `s3://BUCKET/PREFIX`. By default the store of the schedule, with its credentials.
    #[schemars(length(min = 1, max = 1_024))]
    pub store: Option<String>,
    /// The node that reaches the store, by name or id. By default the one that takes the call.
    pub node: Option<String>,
    /// The passphrase of an encrypted store.
    #[schemars(length(max = 1_024))]
    pub passphrase: Option<String>,
    /// The URL of an S3 service other than Amazon's.
    #[schemars(length(max = 1_024))]
    pub endpoint: Option<String>,
    /// The bucket's region; by default us-east-1.
    #[schemars(length(max = 64))]
    pub region: Option<String>,
    /// The id of the access key for S3.
    #[schemars(length(max = 256))]
    pub access_key_id: Option<String>,
    /// The secret of that key.
    #[schemars(length(max = 1_024))]
    pub secret_access_key: Option<String>,
    /// The session token of a temporary key.
    #[schemars(length(max = 16_384))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Address the bucket as BUCKET.HOST, not as HOST/BUCKET.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub virtual_host: bool,
}

/// What is to be done with a store.
#[derive(Clone, Serialize, Deserialize)]
pub enum BackupAction {
    /// Sets it up, and checks that backups can be written to it.
    Prepare {
        unencrypted_secrets: bool,
    },
    Create(BackupOptions),
    List,
    /// `None`: the newest.
    Verify(Option<String>),
    Restore(RestoreOptions),
    Delete(String),
}

/// How a backup is made.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct BackupOptions {
    pub keep: Option<u32>,
    pub keep_for_ms: Option<u64>,
    pub full: bool,
    pub without_volumes: bool,
    pub unencrypted_secrets: bool,
}

/// What is restored.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoreOptions {
    /// `None`: the newest.
    pub backup: Option<String>,
    pub what: Restored,
    pub new_name: Option<String>,
    pub without_groups: bool,
}

/// By its name in the backup.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restored {
    Cluster,
    Topic(String),
    Volume(String),
    Vm(String),
    App(String),
    Job(String),
}

/// Progress, or the result.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupStep {
    /// True in the last item.
    pub done: bool,
    /// What is being done; in the last item, what was done.
    pub step: String,
    /// Data that has been read so far.
    pub done_bytes: u64,
    /// All that is to be read, if that is known.
    pub total_bytes: Option<u64>,
    /// In the last item: the backup.
    pub backup: Option<BackupView>,
    /// In the last item: what was left out, or remains to be done.
    pub notes: Vec<String>,
    /// The answer to a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub listed: Vec<BackupView>,
}

/// A backup.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    /// The time in UTC at which it began.
    pub name: String,
    /// That time in milliseconds since 1970.
    pub created_ms: i64,
    /// The id of the cluster that it is from.
    pub cluster: String,
    /// The release of muster that made it.
    pub release: String,
    pub scheduled: bool,
    pub encrypted: bool,
    pub topics: u64,
    pub vms: u64,
    pub volumes: u64,
    pub images: u64,
    /// Of all its data, uncompressed.
    pub size_bytes: u64,
    /// What it added to the store.
    pub added_bytes: u64,
    /// Why it cannot be used. The other fields are then empty.
    pub problem: Option<String>,
    /// False if the cluster could not read some records. Null if release 0.2.0 made it and may have left some out.
    pub complete: Option<bool>,
}
