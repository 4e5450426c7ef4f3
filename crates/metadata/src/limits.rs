//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Secrets in a cluster.
pub const SECRETS_MAX: usize = 1_000;
/// Size of a secret.
pub const SECRET_BYTES_MAX: usize = 32 << 10;
/// Secrets of one VM.
pub const VM_SECRETS_MAX: usize = 16;
/// Links in a cluster.
pub const LINKS_MAX: usize = 16;

/// Webhooks in a cluster.
pub const WEBHOOKS_MAX: usize = 32;

/// Shortest interval between scheduled backups.
pub const BACKUP_EVERY_MIN: Millis = Millis(10_000);
/// A scheduled backup that failed is tried again after this long, or when the next one is due.
pub const BACKUP_RETRY: Millis = Millis(900_000);
/// Revisions of keys that a restored cluster skips.
pub const RESTORE_REVISIONS_SKIPPED: u64 = 10_000_000_000;

/// Attached Erlang clusters.
pub const ATTACHMENTS_MAX: usize = 64;
/// Size of each certificate or key file of an attachment.
pub const ATTACHMENT_PEM_BYTES_MAX: usize = 64 << 10;
/// Time between two samples of an Erlang cluster, by default.
pub const SAMPLE_INTERVAL_DEFAULT: Millis = Millis(10_000);
/// An Erlang node that takes longer to answer a sample counts as lost.
pub const SAMPLE_TIMEOUT: Millis = Millis(8_000);
/// How long samples are kept, by default.
pub const SAMPLE_RETENTION: Millis = Millis(7 * 24 * 3_600_000);
/// Size of the samples that are kept of one Erlang cluster, by default.
pub const SAMPLE_RETENTION_BYTES: u64 = 1 << 30;
/// Samples that wait in memory while they cannot be stored. Later ones are dropped.
pub const SAMPLES_WAITING_MAX: usize = 64;
/// Events about processes that one sample of an Erlang cluster publishes.
pub const SAMPLE_PROCESS_EVENTS_MAX: usize = 50;
/// Changes to one Erlang cluster that its holder remembers by their Idempotency-Key.
pub const BEAM_OUTCOMES_KEPT: usize = 256;

// ---- Requests ----

/// Results kept per session for retries.
pub const SESSION_RESULTS_MAX: usize = 1_024;
/// Sessions in the cluster.
pub const SESSIONS_MAX: usize = 4_096;

// ---- The key-value store ----

/// Length of a key.
pub const KV_KEY_BYTES_MAX: usize = 1_024;
/// Size of all keys and values together, with 128 bytes more for each: every node keeps them in memory.
pub const KV_BYTES_MAX: u64 = 256 << 20;
/// What a key is counted for besides its own and its value's bytes.
pub const KV_RECORD_BYTES: u64 = 128;
/// Changes of keys that are kept for watches that start at an earlier revision.
pub const KV_HISTORY_CHANGES_MAX: usize = 65_536;
/// Keys that one call can delete, or that one lease can hold.
pub const KV_KEYS_AT_ONCE_MAX: usize = 10_000;
/// Leases in the cluster.
pub const LEASES_MAX: usize = 65_536;
// A change of leaders takes up to two seconds, and then the time starts again.
/// Shortest time to live of a lease.
pub const LEASE_TTL_MIN: Millis = Millis(1_000);
/// Longest time to live of a lease.
pub const LEASE_TTL_MAX: Millis = Millis(7 * 24 * 3_600_000);

// ---- Schema registry ----

/// Size of all schemas together, with 512 bytes more for each schema, subject and version.
pub const SCHEMA_REGISTRY_BYTES_MAX: u64 = 128 << 20;

// ---- Kafka and streams ----

/// Share groups that have settings of their own.
pub const GROUPS_WITH_SETTINGS_MAX: usize = 1_000;
/// Bytes of a user's name or client id in a quota.
pub const QUOTA_NAME_BYTES_MAX: usize = 255;

// ---- Cluster ----

/// Former members that are remembered, so that they can be told what became of them.
pub const NODES_DEPARTED_MAX: usize = 1_024;
/// The same of ids of nodes, which people read and Kafka's clients keep in 31 bits.
pub const RECOVERY_NODES_SKIPPED: u64 = 1_000;
/// The same of the leader epochs of a partition that is lost, of whose terms the survivor knows nothing.
pub const RECOVERY_EPOCHS_SKIPPED: u32 = 1_000_000;
/// Events that wait to be published; further ones are dropped.
pub const OUTBOX_EVENTS_MAX: usize = 65_536;
/// Batches of events that are published and not yet trimmed. A partition remembers as many of one producer, so it recognises
/// those that a new leader publishes again.
pub const OUTBOX_WINDOW: usize = 5;
/// Events in one such batch. It is a power of two, so that Kafka's sequences wrap between two batches.
pub const OUTBOX_BATCH_EVENTS_MAX: usize = 64;
/// A larger event gets a batch of its own.
pub const OUTBOX_BATCHED_EVENT_BYTES_MAX: usize = 4 << 10;
/// Join tokens that are valid at the same time.
pub const JOIN_TOKENS_MAX: usize = 1_024;

// ---- Operations and interfaces ----

/// Results of calls with an `Idempotency-Key` that the cluster remembers.
pub const ONCE_MAX: usize = 16_384;
/// A new node has this long to fetch the cluster's state and start, before its silence is an alert.
pub const JOINING_WITHIN: base::Millis = base::Millis(120_000);
