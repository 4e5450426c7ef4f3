//! The limits that several crates share. A queue, a batch or a loop without a named bound is a defect.
//!
//! A limit that one crate enforces stands in the `limits.rs` of that crate, because a change here rebuilds every crate.
//!
//! docs/reference/limits.md shows those that users can meet, with the doc comments below as their descriptions.

use crate::Millis;

// ---- Consensus ----

/// A clock that differs from those of a majority by more than this is wrong, and its node follows theirs.
pub const CLOCK_TOLERANCE: Millis = Millis(10_000);
/// One Raft tick.
pub const TICK: Millis = Millis(50);
/// Between heartbeats of a leader.
pub const HEARTBEAT_INTERVAL: Millis = Millis(150);
/// Least election timeout; the greatest is twice this.
pub const ELECTION_TIMEOUT_MIN: Millis = Millis(1000);
/// Bytes of committed entries that one flush of the core applies, over all groups. What is left comes with the next one, and
/// ticks and messages in between: a node that is far behind misses no heartbeat over it. ...
pub const APPLY_BYTES_MAX: u64 = 32 << 20;
/// ... Small entries take as long as larger ones, so each counts for this much at least: 4,096 of them are as many bytes.
pub const APPLY_ENTRY_BYTES_MIN: u64 = 8 << 10;
/// Bytes that one read of the log returns.
pub const LOG_READ_BYTES_MAX: usize = 4 << 20;

// ---- Journal ----

/// Size of one write-ahead log segment.
pub const WAL_SEGMENT_BYTES: u64 = 64 << 20;
/// How often a leader looks which records of its partitions are to be deleted.
pub const RETENTION_CHECK: Millis = Millis(10_000);
/// When the log has so many segments, old entries of large partitions move to the archive.
pub const ARCHIVE_AFTER_SEGMENTS: u64 = 4;
/// Different keys that one round of compaction takes in, at about 40 bytes of memory each. The rest waits for the next round.
pub const COMPACTION_KEYS_MAX: usize = 2_000_000;
/// Bytes in one commit round.
pub const ROUND_BYTES_MAX: usize = 4 << 20;
/// Commit rounds under way at once.
pub const ROUNDS_IN_FLIGHT_MAX: usize = 2;
/// A durable mark is written when the log was idle for this long.
pub const DURABLE_MARK_IDLE: Millis = Millis(100);
/// The metadata group's log is truncated behind a checkpoint after this many bytes of entries.
pub const META_CHECKPOINT_BYTES: u64 = 8 << 20;
/// ... or this many entries.
pub const META_CHECKPOINT_ENTRIES: u64 = 30_000;
/// Applied entries kept behind a checkpoint, so that a follower that lags a little needs no snapshot.
pub const META_CHECKPOINT_KEEP_ENTRIES: u64 = 1_000;
/// ... and bytes of them.
pub const META_CHECKPOINT_KEEP_BYTES: u64 = 32 << 20;
/// Bytes of a checkpoint sent in one message.
pub const CHECKPOINT_CHUNK_BYTES: usize = 512 << 10;
/// Size of the cluster's state: nodes, topics, VMs, keys. When it is three quarters full, nothing more can be created.
pub const CHECKPOINT_BYTES_MAX: u64 = 1 << 30;

// ---- Requests ----

/// Requests waiting in one engine for a leader or an answer; above it requests answer "busy".
pub const REQUESTS_PENDING_MAX: usize = 16_384;
/// Questions that one engine has asked of its driver and that are not answered; above it requests that need one answer
/// "busy".
pub const DRIVER_QUESTIONS_MAX: usize = 1_024;
/// Deadline of a request that names none.
pub const REQUEST_DEADLINE_DEFAULT: Millis = Millis(30_000);
/// Longest deadline that a request may name.
pub const REQUEST_DEADLINE_MAX: Millis = Millis(600_000);
/// Events handed to the engine before one flush. What peers said by the control channel before a tick comes on top.
pub const EVENTS_PER_FLUSH_MAX: usize = 1_024;

// ---- The key-value store ----

/// Size of a value.
pub const KV_VALUE_BYTES_MAX: usize = 1 << 20;
/// Size of the changes that are kept for such watches.
pub const KV_HISTORY_BYTES_MAX: u64 = 32 << 20;

// ---- Schema registry ----

/// What a schema, a subject with its name, or a version is counted for.
pub const SCHEMA_ENTRY_BYTES: u64 = 512;

// ---- Wire ----

/// One request to a service of a node, or its answer.
pub const SERVICE_MESSAGE_BYTES_MAX: usize = 4 << 20;
/// A node not heard of for this long is shown as unreachable.
pub const NODE_UNREACHABLE_AFTER: Millis = Millis(1_500);

// ---- Kafka and streams ----

// There is no authentication yet; once there is, frames before it get a bound of their own.
/// Size of one Kafka request.
pub const KAFKA_FRAME_BYTES_MAX: usize = 100 << 20;
/// Size of one record batch, unless its topic sets `max.message.bytes`.
pub const RECORD_BATCH_BYTES_MAX: usize = 1_048_588;
/// Size of one record batch, whatever its topic sets.
pub const LARGE_BATCH_BYTES_MAX: usize = 16 << 20;
/// Producer ids up to this one write the cluster's events. Other topics take them from clients, which bring them from Apache Kafka.
pub const PRODUCER_ID_RESERVED_MAX: i64 = 1_000;
/// Bytes of recent batches that one partition keeps in memory for consumers.
pub const PARTITION_TAIL_BYTES: usize = 32 << 20;
/// Records of one partition that are being written at the same time; clients are told to retry the rest.
pub const PARTITION_INFLIGHT_BYTES_MAX: usize = 32 << 20;
/// Idempotent producers that a partition remembers. Beyond that, it forgets the one that wrote longest ago.
pub const PARTITION_PRODUCERS_MAX: usize = 10_000;
/// How far a record's timestamp may lie in the future (Kafka's `message.timestamp.after.max.ms`).
pub const RECORD_TIMESTAMP_AHEAD_MAX: Millis = Millis(3_600_000);
/// Partitions of one topic.
pub const TOPIC_PARTITIONS_MAX: u32 = 1_024;
/// Length of a topic name, as in Kafka.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Length of the value of a topic setting. Most are numbers.
pub const TOPIC_SETTING_BYTES_MAX: usize = 256;
/// Replicas that a topic without an explicit factor aims for.
pub const ELASTIC_REPLICATION_FACTOR: usize = 3;
/// Kafka connections to one node. One host may have three quarters of them.
pub const KAFKA_CONNECTIONS_MAX: usize = 16_384;
/// File descriptors that Kafka connections leave to the rest of a node.
pub const KAFKA_SPARED_FILES: usize = 2_048;
/// Memory for the Kafka requests that a node is receiving or working on. One host may have half of what others leave.
pub const KAFKA_REQUESTS_BYTES_MAX: usize = 512 << 20;
/// The same for responses that clients have not read yet.
pub const KAFKA_RESPONSES_BYTES_MAX: usize = 256 << 20;
/// The same for fetch sessions.
pub const FETCH_SESSIONS_BYTES_MAX: usize = 64 << 20;
/// Fetch sessions of one connection.
pub const FETCH_SESSIONS_MAX: usize = 4;
/// A fetch waits no longer for records.
pub const FETCH_WAIT_MAX: Millis = Millis(60_000);
/// Users and client ids that have quotas of their own.
pub const QUOTAS_MAX: usize = 10_000;
/// Requests that one Kafka connection can have in progress; further ones wait.
pub const KAFKA_PIPELINE_MAX: usize = 64;
/// Bytes of one Kafka connection's requests under way; above it nothing more is read until answers are gone. One request passes
/// however large. The journal takes no more at once, so further writes would only wait in memory.
pub const KAFKA_CONNECTION_BYTES_MAX: usize = ROUNDS_IN_FLIGHT_MAX * ROUND_BYTES_MAX;
/// Topics, partitions and other elements in one Kafka request.
pub const KAFKA_REQUEST_ELEMENTS_MAX: usize = 100_000;
/// An idle Kafka connection is closed after this time (Kafka's `connections.max.idle.ms`).
pub const KAFKA_IDLE_TIMEOUT: Millis = Millis(600_000);
/// Records in one answer to a fetch (Kafka's `fetch.max.bytes`).
pub const FETCH_BYTES_MAX: usize = 57_671_680;
/// Uncompressed bytes of one record batch that a look-up by time goes through.
pub const TIME_LOOKUP_BYTES_MAX: u64 = 64 << 20;
/// Uncompressed bytes of one record batch that are checked when a producer sends it.
pub const RECORDS_CHECKED_BYTES_MAX: u64 = 64 << 20;

// ---- Consumer groups ----

/// Partitions that share the coordination of all consumer groups. Made when the first consumer looks for its coordinator.
pub const COORDINATOR_PARTITIONS: u32 = 16;
/// Members of consumer groups that wait on one node for the others of their groups: half of [`REQUESTS_PENDING_MAX`], so
/// that there is always room for other requests.
pub const GROUP_WAITS_MAX: usize = REQUESTS_PENDING_MAX / 2;
/// Length of what a consumer notes beside a committed offset (Kafka's `offset.metadata.max.bytes`).
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;
/// Members of one consumer group, with those that are about to join it.
pub const GROUP_MEMBERS_MAX: usize = 1_000;
/// Shortest session timeout that a member may ask for (Kafka's `group.min.session.timeout.ms`).
pub const GROUP_SESSION_TIMEOUT_MIN: Millis = Millis(6_000);
/// Longest session timeout that a member may ask for (Kafka's `group.max.session.timeout.ms`).
pub const GROUP_SESSION_TIMEOUT_MAX: Millis = Millis(30 * 60_000);
/// A group without members waits so long for more of them after the first (Kafka's `group.initial.rebalance.delay.ms`).
pub const GROUP_INITIAL_DELAY: Millis = Millis(3_000);
/// Session of members of the newer protocol, who have no say in it (Kafka's `group.consumer.session.timeout.ms`).
pub const CONSUMER_SESSION_TIMEOUT: Millis = Millis(45_000);
/// How often they are to send heartbeats (Kafka's `group.consumer.heartbeat.interval.ms`).
pub const CONSUMER_HEARTBEAT_INTERVAL: Millis = Millis(5_000);
/// Committed offsets are kept for this long after the last use (Kafka's `offsets.retention.minutes`).
pub const OFFSETS_RETENTION: Millis = Millis(7 * 24 * 3_600_000);

// ---- Transactions ----

/// Longest transaction timeout that a producer may ask for (Kafka's `transaction.max.timeout.ms`).
pub const TRANSACTION_TIMEOUT_MAX: Millis = Millis(15 * 60_000);
/// Partitions that have not confirmed the end of a transaction are told again after this time.
pub const TRANSACTION_MARKER_RETRY: Millis = Millis(1_000);
/// Transactional ids are kept for this long after the last use (Kafka's `transactional.id.expiration.ms`).
pub const TRANSACTIONAL_ID_RETENTION: Millis = Millis(7 * 24 * 3_600_000);

// ---- Cluster ----

/// Nodes in one cluster.
pub const NODES_MAX: usize = 512;
/// Nodes that are all connected to each other. In a larger cluster, a node is connected only to those that it works with.
pub const FULL_MESH_NODES_MAX: usize = 9;
/// In a larger cluster, the voters of the cluster's state and the other nodes hear from each other this often.
pub const LEARNER_CONTACT_INTERVAL: Millis = Millis(900);
/// A member that was silent for this long is lost, by default: its replicas are made anew elsewhere.
pub const NODE_LOST_AFTER: Millis = Millis(10 * 60_000);
/// Replicas of partitions that are being made at once, in the whole cluster.
pub const REPLICAS_BUILDING_MAX: usize = 64;
/// A voter that lacks what was committed this long ago is out of sync (Kafka's `replica.lag.time.max.ms`).
pub const REPLICA_LAG_MAX: Millis = Millis(10_000);
/// A recovered cluster leaves out so many indexes of `__meta` and ids of every kind but nodes: whatever those that are gone
/// gave out, and the survivor never heard of, is not given out again.
pub const RECOVERY_IDS_SKIPPED: u64 = 1_000_000;

// ---- VMs ----

/// Virtual machines in one cluster.
pub const VMS_MAX: usize = 10_000;
/// Length of a VM's name, which is also its host name.
pub const VM_NAME_BYTES_MAX: usize = 63;
/// Smallest memory of a VM.
pub const VM_MEMORY_MIB_MIN: u64 = 80;
/// Virtual CPUs of one VM.
pub const VM_CPUS_MAX: u32 = 256;
/// Virtual CPUs of one VM on a host without KVM: QEMU's emulation has no x2APIC.
pub const VM_CPUS_EMULATED_MAX: u32 = 255;
/// Length of a console line; longer ones are split into several records.
pub const CONSOLE_LINE_BYTES_MAX: usize = 16 << 10;

// ---- Operations and interfaces ----

/// How long the result of a call with an `Idempotency-Key` is remembered.
pub const IDEMPOTENCY_KEPT: Millis = Millis(600_000);
/// Length of an `Idempotency-Key`.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// API connections to one node.
pub const API_CONNECTIONS_MAX: usize = 1_024;
/// Calls to one node that may wait for hours, such as watches and waits for a lock.
pub const API_WAITS_MAX: u32 = 768;
