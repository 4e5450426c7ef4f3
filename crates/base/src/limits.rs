//! The bounds of muster, named. A queue, a batch or a loop without one is a defect. The crates for VMs keep those that
//! concern only them in a `limits.rs` of their own.
//!
//! docs/reference/limits.md shows those that users can meet, with the doc comments below as their descriptions.

use crate::Millis;

// ---- Consensus ----

/// One Raft tick.
pub const TICK: Millis = Millis(50);
/// Between heartbeats of a leader.
pub const HEARTBEAT_INTERVAL: Millis = Millis(150);
/// A heartbeat that comes this much later than the interval is counted as late.
pub const HEARTBEAT_LATE_AFTER: Millis = Millis(50);
/// Least election timeout; the greatest is twice this.
pub const ELECTION_TIMEOUT_MIN: Millis = Millis(1000);
/// Largest heartbeat interval that a node can be told: some must leave before a group rests.
pub const HEARTBEAT_INTERVAL_MAX: Millis = Millis(500);
/// Largest least election timeout that a node can be told: a leadership that does not get to its next leader is given up
/// after this long, before it is handed on again. None is below [`ELECTION_TIMEOUT_MIN`], on which groups at rest rely, whose
/// heartbeats are the gossip's.
pub const ELECTION_TIMEOUT_TOLD_MAX: Millis = Millis(5_000);
/// So many heartbeats fit into the least election timeout, or a lost one or two would end a leadership.
pub const HEARTBEATS_PER_ELECTION_MIN: u64 = 4;
/// A node that handed its leaderships away takes none for this long; by then it has stopped, or did not mean to.
pub const STEP_DOWN_HOLD: Millis = Millis(5_000);
/// Bytes of entries in one append message.
pub const RAFT_MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Append messages under way to one replica.
pub const RAFT_INFLIGHT_MAX: usize = 64;
/// ... and to one that is a learner of a partition: it is being made, and gets the partition's log from the first entry on.
/// With [`RAFT_MESSAGE_BYTES_MAX`] in each and [`REPLICAS_BUILDING_MAX`] of them, 256 MiB at most are under way to all that
/// are being made, in the whole cluster, even if all of them are made on one node whose disk is slow; what counts as lost
/// is sent again. Fewer would leave a learner too far behind a busy partition to become a voter: one message holds what a
/// turn of the leader's core brought, and is acknowledged some turns later.
pub const RAFT_LEARNER_INFLIGHT_MAX: usize = 4;
/// Bytes proposed and not yet committed in one group; above it proposals answer "busy".
pub const RAFT_UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Bytes of applied entries that one group keeps in memory for followers that lag a little.
pub const RAFT_RESIDENT_BYTES_MAX: usize = 1 << 20;
/// Bytes of committed entries that one flush of the core applies, over all groups. What is left comes with the next one, and
/// ticks and messages in between: a node that is far behind misses no heartbeat over it. ...
pub const APPLY_BYTES_MAX: u64 = 32 << 20;
/// ... Small entries take as long as larger ones, so each counts for this much at least: 4,096 of them are as many bytes.
pub const APPLY_ENTRY_BYTES_MIN: u64 = 8 << 10;
/// Requests for votes kept for replicas that are not born or recovered yet, one per group.
pub const EARLY_VOTES_MAX: usize = 1_024;
/// Bytes that one read of the log returns.
pub const LOG_READ_BYTES_MAX: usize = 4 << 20;

// ---- Journal ----

/// Size of one write-ahead log segment.
pub const WAL_SEGMENT_BYTES: u64 = 64 << 20;
/// How often a leader looks which records of its partitions are to be deleted.
pub const RETENTION_CHECK: Millis = Millis(10_000);
/// When the log has so many segments, old entries of large partitions move to the archive.
pub const ARCHIVE_AFTER_SEGMENTS: u64 = 4;
/// When producers are so many segments ahead of the archiver, their acknowledgements are delayed, ...
pub const ARCHIVE_BACKLOG_SEGMENTS_MAX: u64 = 2;
/// ... each by this long at most.
pub const PRODUCE_DELAY_MAX: Millis = Millis(500);
/// Different keys that one round of compaction takes in, at about 40 bytes of memory each. The rest waits for the next round.
pub const COMPACTION_KEYS_MAX: usize = 2_000_000;
/// Bytes that compaction reads at once, ...
pub const COMPACTION_PIECE_BYTES: u64 = 1 << 20;
/// ... and per millisecond, at most. It writes no more than it reads.
pub const COMPACTION_BYTES_PER_MS: u64 = 64_000;
/// How long a leader puts off compaction for a follower that is within reach and gets no further.
pub const COMPACTION_HOLD_MAX: Millis = Millis(600_000);
/// Rounds of compaction whose times a replica remembers for `delete.retention.ms`. With more, tombstones stay up to twice as long.
pub const TOMBSTONE_HORIZONS_MAX: usize = 32;
/// Size of a batch from which compaction has taken records. It can grow, if its producer compressed better.
pub const REWRITTEN_BATCH_BYTES_MAX: usize = 16 << 20;
/// Kept free in the data directory for the few bytes that a node must write to start on a full disk.
pub const DATA_DIR_RESERVE_BYTES: usize = 64 << 10;
/// Bytes in one commit round.
pub const ROUND_BYTES_MAX: usize = 4 << 20;
/// Commit rounds under way at once.
pub const ROUNDS_IN_FLIGHT_MAX: usize = 2;
/// A durable mark is written when the log was idle for this long.
pub const DURABLE_MARK_IDLE: Millis = Millis(100);
/// Recycled segments that a long log keeps; a short one keeps what it will grow by.
/// The archiver frees two at a time while one is waiting.
pub const WAL_SPARE_SEGMENTS_MAX: usize = 3;
/// Bytes that recovery reads at once.
pub const WAL_RECOVERY_READ_BYTES: usize = 1 << 20;
/// Records of other groups that one read of the log skips over rather than being split in two.
pub const WAL_READ_GAP_BYTES: u64 = 16 << 10;
/// Disk reads that one read of the log causes; a group that wrote little lies scattered among the others, and its
/// readers take what they get.
pub const WAL_READ_STRETCHES_MAX: usize = 64;
/// Between tries of an operation for which the disk was full.
pub const DISK_FULL_RETRY: Millis = Millis(200);
/// Bytes of a checkpoint file written at once, so that the log's small writes come in between.
pub const CHECKPOINT_WRITE_BYTES: usize = 4 << 20;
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
/// Requests of one other node that must not be carried out twice, remembered by their ids. More than one node has under
/// way at a time.
pub const FORWARDS_REMEMBERED_MAX: usize = 20_000;
/// Questions that one engine has asked of its driver and that are not answered; above it requests that need one answer
/// "busy".
pub const DRIVER_QUESTIONS_MAX: usize = 1_024;
/// Read points that one engine has asked of Raft and that are not known; above it reads answer "busy".
pub const READ_POINTS_MAX: usize = 16_384;
/// Quorum rounds for read points under way at once, and what a node that does not lead asks of the leader for its own; whoever
/// asks meanwhile shares the next one.
pub const READ_ROUNDS_MAX: usize = 2;
/// Reads of the log and of checkpoints under way in one engine for consumers and other nodes, each of which takes up to
/// [`LOG_READ_BYTES_MAX`]; above it consumers are told "busy", and nodes ask again. A group's own reads are one at a time.
pub const LOG_READS_FOR_OTHERS_MAX: usize = 256;
/// Results kept per session for retries.
pub const SESSION_RESULTS_MAX: usize = 1_024;
/// Sessions in the cluster.
pub const SESSIONS_MAX: usize = 4_096;
/// Deadline of a request that names none.
pub const REQUEST_DEADLINE_DEFAULT: Millis = Millis(30_000);
/// Longest deadline that a request may name.
pub const REQUEST_DEADLINE_MAX: Millis = Millis(600_000);
/// Events handed to the engine before one flush. What peers said by the control channel before a tick comes on top.
pub const EVENTS_PER_FLUSH_MAX: usize = 1_024;
/// Bytes of one command.
pub const COMMAND_BYTES_MAX: usize = KV_VALUE_BYTES_MAX + (64 << 10);

// ---- The key-value store ----

/// Length of a key.
pub const KV_KEY_BYTES_MAX: usize = 1_024;
/// Size of a value.
pub const KV_VALUE_BYTES_MAX: usize = 1 << 20;
/// Size of all keys and values together, with 128 bytes more for each: every node keeps them in memory.
pub const KV_BYTES_MAX: u64 = 256 << 20;
/// What a key is counted for besides its own and its value's bytes.
pub const KV_RECORD_BYTES: u64 = 128;
/// Changes of keys that are kept for watches that start at an earlier revision.
pub const KV_HISTORY_CHANGES_MAX: usize = 65_536;
/// Size of the changes that are kept for such watches.
pub const KV_HISTORY_BYTES_MAX: u64 = 32 << 20;
/// Keys that one call can delete, or that one lease can hold.
pub const KV_KEYS_AT_ONCE_MAX: usize = 10_000;
/// Keys in one answer; a longer list comes in several.
pub const KV_LIST_MAX: usize = 10_000;
/// Leases in the cluster.
pub const LEASES_MAX: usize = 65_536;
// A change of leaders takes up to two seconds, and then the time starts again.
/// Shortest time to live of a lease.
pub const LEASE_TTL_MIN: Millis = Millis(1_000);
/// Longest time to live of a lease.
pub const LEASE_TTL_MAX: Millis = Millis(7 * 24 * 3_600_000);

// ---- Schema registry ----

/// Size of one schema with its metadata and rules. Protobuf counts both as text and compiled.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Size of all schemas together, with 512 bytes more for each schema, subject and version.
pub const SCHEMA_REGISTRY_BYTES_MAX: u64 = 128 << 20;
/// What a schema, a subject with its name, or a version is counted for.
pub const SCHEMA_ENTRY_BYTES: u64 = 512;
/// Length of a subject's name.
pub const SUBJECT_NAME_BYTES_MAX: usize = 500;
/// Versions of one subject, including soft-deleted ones.
pub const SUBJECT_VERSIONS_MAX: usize = 10_000;
/// Versions that one schema refers to, directly or indirectly.
pub const SCHEMA_REFERENCES_MAX: usize = 500;
/// Size of all schemas in one compatibility check, each with those that it refers to.
pub const SCHEMA_CHECK_BYTES_MAX: usize = 32 << 20;
/// Processor time to parse a schema, or to check its compatibility.
pub const SCHEMA_CHECK_TIME_MAX: Millis = Millis(5_000);
/// Memory to parse a schema, or to check its compatibility.
pub const SCHEMA_CHECK_MEMORY_BYTES_MAX: u64 = 512 << 20;
/// Requests with a schema that one node works on at once; further ones wait.
pub const SCHEMA_CHECKS_MAX: usize = 2;
/// Results of checks that one node remembers.
pub const SCHEMA_CHECKS_CACHED_BYTES_MAX: usize = 16 << 20;
/// Incompatibilities that one answer lists.
pub const SCHEMA_MESSAGES_MAX: usize = 20;
/// Characters of one such message, or of an error.
pub const SCHEMA_MESSAGE_CHARS_MAX: usize = 1_000;
/// How long a look-up of a schema by id waits for the leader, before the node answers from its own copy.
pub const SCHEMA_BY_ID_WAIT: Millis = Millis(1_000);
/// Schemas in one answer of `GET /schemas`; longer lists need `offset` and `limit`.
pub const SCHEMA_LIST_BYTES_MAX: usize = 32 << 20;
/// Bodies of the schema registry's requests and answers that one listener holds at once.
pub const SERVICE_BODIES_BYTES_MAX: usize = 256 << 20;

// ---- Wire ----

/// One frame between peers.
pub const PEER_FRAME_BYTES_MAX: usize = 32 << 20;
/// Messages queued for one peer on one channel; above it bulk messages are dropped (Raft sends again).
pub const PEER_QUEUE_MAX: usize = 16_384;
/// One hello or join frame, before the other side is known.
pub const HELLO_FRAME_BYTES_MAX: usize = 64 << 10;
/// Bytes of messages queued for one peer on the bulk channel, over all its streams.
pub const PEER_BULK_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Bytes of messages queued for one peer on the control channel.
pub const PEER_CONTROL_QUEUE_BYTES_MAX: usize = 16 << 20;
/// Streams of one peer's bulk channel; a Raft group always takes the same one.
pub const PEER_BULK_STREAMS: usize = 4;
/// Byte streams that one node has open to another: images, commands in guests, guests' packets.
pub const PEER_STREAMS_MAX: u32 = 256;
/// One request to a service of a node, or its answer.
pub const SERVICE_MESSAGE_BYTES_MAX: usize = 4 << 20;
/// Frames received on one channel that wait for the engine.
pub const INBOX_FRAMES_MAX: usize = 1_024;
/// Bytes of frames received on one channel that wait for the engine.
pub const INBOX_BYTES_MAX: usize = 64 << 20;
/// QUIC handshakes and hellos of incoming connections under way at once.
pub const HANDSHAKES_MAX: usize = 256;
/// Endpoints that are no members and are connected at once, to join or to be refused.
pub const STRANGERS_MAX: usize = 32;
/// A hello that has not arrived after this long ends the connection.
pub const HELLO_DEADLINE: Millis = Millis(5_000);
/// How long a join may take to be decided.
pub const JOIN_DEADLINE: Millis = Millis(30_000);
/// The answer to a join, which names every member.
pub const JOIN_ANSWER_BYTES_MAX: usize = 4 << 20;
/// Between a node's gossip messages (who leads what).
pub const GOSSIP_INTERVAL: Millis = Millis(150);
/// A node is taken to have space on its disk when it has said so for this long: leadership moves there from a full one, and
/// must not wander between disks on the brink.
pub const DISK_SPACE_TRUSTED_AFTER: Millis = Millis(3_000);
/// A node without a leader that is told that its cluster was recovered without it goes on for this long.
pub const SUPERSEDED_AFTER: Millis = Millis(30_000);
/// A process that is told for this long that another one of its node is there ends. Longer than connections outlive their
/// process.
pub const DUPLICATE_AFTER: Millis = Millis(5_000);
/// A node not heard of for this long is shown as unreachable.
pub const NODE_UNREACHABLE_AFTER: Millis = Millis(1_500);
/// Leaders named in one gossip message, if each has its turn in time so; ...
pub const GOSSIP_LEADERS: usize = 1_024;
/// ... and at most. Four messages must name all that a node leads, or groups that do nothing send heartbeats all the same.
pub const GOSSIP_LEADERS_MAX: usize = 4_096;

// ---- What is measured ----

/// Groups by themselves in one node's `GET /metrics`, those without a leader and those with the highest terms first; the
/// rest are in the totals.
pub const METRICS_GROUPS_MAX: u32 = 2_000;
/// Groups by themselves in one node's answer to `cluster.consensus`, chosen likewise.
pub const CONSENSUS_GROUPS_LISTED_MAX: u32 = 64;

// ---- Kafka and streams ----

// There is no authentication yet; once there is, frames before it get a bound of their own.
/// Size of one Kafka request.
pub const KAFKA_FRAME_BYTES_MAX: usize = 100 << 20;
/// Size of one record batch, unless its topic sets `max.message.bytes`.
pub const RECORD_BATCH_BYTES_MAX: usize = 1_048_588;
/// Size of one record batch, whatever its topic sets.
pub const LARGE_BATCH_BYTES_MAX: usize = 16 << 20;
/// Producer ids from 0 up to this one are muster's own; clients may not write under them.
pub const PRODUCER_ID_RESERVED_MAX: i64 = 1_000;
/// Bytes of recent batches that one partition keeps in memory for consumers.
pub const PARTITION_TAIL_BYTES: usize = 1 << 20;
/// The same for all partitions of a node together, in segments of the log.
pub const CACHED_SEGMENTS_MAX: u64 = 2;
/// Records of one partition that are being written at the same time; clients are told to retry the rest.
pub const PARTITION_INFLIGHT_BYTES_MAX: usize = 32 << 20;
/// Batches of one idempotent producer that a partition remembers, to recognize retries (Kafka's number).
pub const PRODUCER_BATCHES_KEPT: usize = 5;
/// Idempotent producers that wrote nothing for this long are forgotten, up to a day later (Kafka's
/// `producer.id.expiration.ms`).
pub const PRODUCER_IDLE_MAX: Millis = Millis(24 * 3_600_000);
/// Idempotent producers that a partition remembers. Beyond that, it forgets the one that wrote longest ago.
pub const PARTITION_PRODUCERS_MAX: usize = 10_000;
/// Transactions that are open in one partition. Producers that begin further ones are told to try again later.
pub const PARTITION_TRANSACTIONS_MAX: usize = 10_000;
/// Producers of which a partition, or a group coordinator, remembers the last transaction that ended. Messages that would have to
/// overtake the ends of so many others' transactions to do harm are not expected.
pub const TRANSACTIONS_ENDED_KEPT: usize = 50_000;
/// How far a record's timestamp may lie in the future (Kafka's `message.timestamp.after.max.ms`).
pub const RECORD_TIMESTAMP_AHEAD_MAX: Millis = Millis(3_600_000);
/// Batches in one fetch from one partition.
pub const FETCH_BATCHES_MAX: usize = 1_024;
/// Partitions of one topic.
pub const TOPIC_PARTITIONS_MAX: u32 = 1_024;
/// Length of a topic name, as in Kafka.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Length of the value of a topic setting. Most are numbers.
pub const TOPIC_SETTING_BYTES_MAX: usize = 256;
/// Length of a topic's list of throttled replicas: the longest string of Kafka's protocol.
pub const THROTTLED_REPLICAS_BYTES_MAX: usize = i16::MAX as usize;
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
/// Memory for requests that each connection has of its own, so that heartbeats and commits never wait for other clients.
pub const KAFKA_CONNECTION_OWN_BYTES: usize = 16 << 10;
/// While that memory is short, a client in the middle of a request or response must move this many bytes per second.
pub const KAFKA_PROGRESS_BYTES_MIN: usize = 64 << 10;
/// Fetch sessions of one connection.
pub const FETCH_SESSIONS_MAX: usize = 4;
/// A fetch waits no longer for records.
pub const FETCH_WAIT_MAX: Millis = Millis(60_000);
/// Reads of the disk that one fetch has under way.
pub const FETCH_READS_MAX: usize = 16;
/// Users and client ids that have quotas of their own.
pub const QUOTAS_MAX: usize = 10_000;
/// Bytes of a user's name or client id in a quota.
pub const QUOTA_NAME_BYTES_MAX: usize = 255;
/// Rates of clients that a node measures separately. Further clients share a quota.
pub const QUOTA_METERS_MAX: usize = 65_536;
/// The longest pause that a quota imposes after one request.
pub const QUOTA_DELAY_MAX: Millis = Millis(30_000);
/// Requests that one Kafka connection can have in progress; further ones wait.
pub const KAFKA_PIPELINE_MAX: usize = 64;
/// Bytes of one Kafka connection's requests under way; above it nothing more is read until answers are gone. One request passes
/// however large. The journal takes no more at once, so further writes would only wait in memory.
pub const KAFKA_CONNECTION_BYTES_MAX: usize = ROUNDS_IN_FLIGHT_MAX * ROUND_BYTES_MAX;
/// Topics, partitions and other elements in one Kafka request.
pub const KAFKA_REQUEST_ELEMENTS_MAX: usize = 100_000;
/// Partitions in one page of DescribeTopicPartitions, as in Kafka.
pub const KAFKA_DESCRIBED_PARTITIONS_MAX: usize = 2_000;
/// An idle Kafka connection is closed after this time (Kafka's `connections.max.idle.ms`).
pub const KAFKA_IDLE_TIMEOUT: Millis = Millis(600_000);
/// A Kafka connection is closed if the client reads nothing of its answer for this time.
pub const KAFKA_WRITE_TIMEOUT: Millis = Millis(60_000);
/// Records in one answer to a fetch (Kafka's `fetch.max.bytes`).
pub const FETCH_BYTES_MAX: usize = 57_671_680;
/// Uncompressed bytes of one record batch that a look-up by time goes through.
pub const TIME_LOOKUP_BYTES_MAX: u64 = 64 << 20;
/// Uncompressed bytes of one record batch that muster's own readers take, such as `muster topic consume`.
pub const BATCH_READ_BYTES_MAX: u64 = 64 << 20;
/// Uncompressed bytes of one record batch that are checked when a producer sends it.
pub const RECORDS_CHECKED_BYTES_MAX: u64 = 64 << 20;
/// Batches that look-ups by time go through at once, on one node.
pub const TIME_LOOKUPS_MAX: usize = 2;
/// How long a new idempotent producer waits for a node that has just started and cannot give out ids yet.
pub const PRODUCER_ID_WAIT: Millis = Millis(1_000);
/// How long a request that made a topic waits for its partitions to have leaders.
pub const TOPIC_READY_WAIT: Millis = Millis(3_000);

// ---- Consumer groups ----

/// Partitions that share the coordination of all consumer groups. Made when the first consumer looks for its coordinator.
pub const COORDINATOR_PARTITIONS: u32 = 16;
/// How long a consumer that looks for its coordinator waits for one that is being made or elected.
pub const COORDINATOR_WAIT: Millis = Millis(3_000);
/// Members of consumer groups that wait on one node for the others of their groups: half of [`REQUESTS_PENDING_MAX`], so
/// that there is always room for other requests.
pub const GROUP_WAITS_MAX: usize = REQUESTS_PENDING_MAX / 2;
/// A member waits for so much longer than the group has time to rebalance.
pub const GROUP_JOIN_SLACK: Millis = Millis(10_000);
/// Length of what a consumer notes beside a committed offset (Kafka's `offset.metadata.max.bytes`).
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;
/// Length of a consumer group's id.
pub const GROUP_ID_BYTES_MAX: usize = 1_024;
/// Members of one consumer group, with those that are about to join it.
pub const GROUP_MEMBERS_MAX: usize = 1_000;
/// What the members of one consumer group say of themselves (their subscriptions, for every protocol that they support), and
/// their assignments. Also the offsets of one commit: each of them becomes one entry of the log.
pub const GROUP_BYTES_MAX: usize = 8 << 20;
/// Groups and committed offsets of one coordinator, of which a cluster has several. Above it no more members and no more
/// partitions are taken.
pub const COORDINATOR_BYTES_MAX: usize = 64 << 20;
/// Requests that wait in one coordinator: for other members, or for the log. Above it requests answer "busy".
pub const COORDINATOR_REQUESTS_MAX: usize = 16_384;
/// Shortest session timeout that a member may ask for (Kafka's `group.min.session.timeout.ms`).
pub const GROUP_SESSION_TIMEOUT_MIN: Millis = Millis(6_000);
/// Longest session timeout that a member may ask for (Kafka's `group.max.session.timeout.ms`).
pub const GROUP_SESSION_TIMEOUT_MAX: Millis = Millis(30 * 60_000);
/// A group without members waits so long for more of them after the first (Kafka's `group.initial.rebalance.delay.ms`).
pub const GROUP_INITIAL_DELAY: Millis = Millis(3_000);
/// A new member that waits for the others for this long is taken for gone (Kafka's number).
pub const GROUP_NEW_MEMBER_TIMEOUT: Millis = Millis(5 * 60_000);
/// When the log takes no more, a group whose last member has left is written after this time.
pub const GROUP_WRITE_RETRY: Millis = Millis(1_000);
/// Session of members of the newer protocol, who have no say in it (Kafka's `group.consumer.session.timeout.ms`).
pub const CONSUMER_SESSION_TIMEOUT: Millis = Millis(45_000);
/// How often they are to send heartbeats (Kafka's `group.consumer.heartbeat.interval.ms`).
pub const CONSUMER_HEARTBEAT_INTERVAL: Millis = Millis(5_000);
/// Memory of a compiled pattern for topics. Enough for the names of a hundred topics.
pub const TOPIC_PATTERN_BYTES_MAX: usize = 256 << 10;
/// Different patterns for topics in one group: whenever topics change, all are matched with all names.
pub const GROUP_PATTERNS_MAX: usize = 64;
/// When topics change all the time, each group of the newer protocol looks at them this often.
pub const CONSUMER_TOPICS_PAUSE: Millis = Millis(1_000);
/// Committed offsets are kept for this long after the last use (Kafka's `offsets.retention.minutes`).
pub const OFFSETS_RETENTION: Millis = Millis(7 * 24 * 3_600_000);
/// How often a coordinator looks for expired offsets (Kafka's `offsets.retention.check.interval.ms`).
pub const OFFSETS_CHECK: Millis = Millis(10 * 60_000);
/// Topics and groups that one step of this looks at, ...
pub const OFFSETS_CHECK_STEP: usize = 256;
/// ... and the time between its steps.
pub const OFFSETS_CHECK_PAUSE: Millis = Millis(50);
/// Offsets committed within this time are kept although their topic is unknown: this node may not have heard of it yet.
pub const OFFSETS_OF_UNKNOWN_TOPIC_KEPT: Millis = Millis(60_000);

// ---- Transactions ----

/// Length of a transactional id.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 1_024;
/// How long the leader of a partition waits for the word of a transaction's coordinator before a producer has to try again.
pub const TRANSACTION_VERIFY_WAIT: Millis = Millis(10_000);
/// Longest transaction timeout that a producer may ask for (Kafka's `transaction.max.timeout.ms`).
pub const TRANSACTION_TIMEOUT_MAX: Millis = Millis(15 * 60_000);
/// Partitions that one transaction can write to.
pub const TRANSACTION_PARTITIONS_MAX: usize = 100_000;
/// Partitions that have not confirmed the end of a transaction are told again after this time.
pub const TRANSACTION_MARKER_RETRY: Millis = Millis(1_000);
/// When the log takes no more, the end of a transaction is written after this time.
pub const TRANSACTION_RETRY: Millis = Millis(1_000);
/// Transactional ids are kept for this long after the last use (Kafka's `transactional.id.expiration.ms`).
pub const TRANSACTIONAL_ID_RETENTION: Millis = Millis(7 * 24 * 3_600_000);
/// How often a coordinator looks for expired ones (Kafka's `transaction.remove.expired.transaction.cleanup.interval.ms`).
pub const TRANSACTIONAL_IDS_CHECK: Millis = Millis(3_600_000);
/// Transactional ids that one step of this looks at, ...
pub const TRANSACTIONAL_IDS_CHECK_STEP: usize = 1_024;
/// ... and the time between its steps.
pub const TRANSACTIONAL_IDS_CHECK_PAUSE: Millis = Millis(50);

// ---- Cluster ----

/// Nodes in one cluster.
pub const NODES_MAX: usize = 512;
/// Former members that are remembered, so that they can be told what became of them.
pub const NODES_DEPARTED_MAX: usize = 1_024;
/// A member that was silent for this long is lost, by default: its replicas are made anew elsewhere.
pub const NODE_LOST_AFTER: Millis = Millis(10 * 60_000);
/// A leadership goes back to the partition's first replica when that one's node has been heard of for this long, and
/// whoever leads instead has led for as long: what has just changed may change again.
pub const PREFERRED_LEADER_AFTER: Millis = Millis(5_000);
/// The first of the two spans doubles, up to this, each time that the node was lost again soon after leaderships went
/// back to it, ...
pub const PREFERRED_LEADER_AFTER_MAX: Millis = Millis(5 * 60_000);
/// ... and is what it was once the node has been heard of for this long.
pub const PREFERRED_LEADER_STABLE_AFTER: Millis = Millis(10 * 60_000);
/// Leaderships that one node is giving back at once.
pub const LEADERSHIPS_RETURNING_MAX: usize = 16;
/// Replicas of partitions that are being made at once, in the whole cluster.
pub const REPLICAS_BUILDING_MAX: usize = 64;
/// Reassignments begin only while fewer are being made: they may be throttled, and must leave room for repairs.
pub const REPLICAS_MOVING_MAX: usize = REPLICAS_BUILDING_MAX / 2;
/// Messages that a replication throttle holds back for one replica. Raft sends far fewer before it waits.
pub const THROTTLED_MESSAGES_MAX: usize = 64;
/// A voter that lacks what was committed this long ago is out of sync (Kafka's `replica.lag.time.max.ms`).
pub const REPLICA_LAG_MAX: Millis = Millis(10_000);
/// Replicas that one leader reports as out of sync.
pub const LAGGING_REPLICAS_MAX: usize = 16_384;
/// Elections or reassignments of one request that are started at once.
pub const PARTITION_CHANGES_MAX: usize = 64;
/// How long a client waits for a preferred replica to take over.
pub const PREFERRED_ELECTION_WAIT: Millis = Millis(10_000);
/// Nodes that vote on the cluster's state. The others follow it.
pub const META_VOTERS_MAX: usize = 5;
/// A recovered cluster leaves out so many indexes of `__meta` and ids of every kind but nodes: whatever those that are gone
/// gave out, and the survivor never heard of, is not given out again.
pub const RECOVERY_IDS_SKIPPED: u64 = 1_000_000;
/// The same of ids of nodes, which people read and Kafka's clients keep in 31 bits.
pub const RECOVERY_NODES_SKIPPED: u64 = 1_000;
/// The same of terms, so that no leader epoch that a client saw comes again. Epochs have 31 bits.
pub const RECOVERY_TERMS_SKIPPED: u32 = 100_000;
/// The same of the leader epochs of a partition that is lost, of whose terms the survivor knows nothing.
pub const RECOVERY_EPOCHS_SKIPPED: u32 = 1_000_000;
/// Events that wait to be published; further ones are dropped.
pub const OUTBOX_EVENTS_MAX: usize = 65_536;
/// Events published and not yet trimmed: as many as a partition remembers of one producer, so that a new leader that
/// publishes them again is recognised.
pub const OUTBOX_WINDOW: usize = 5;
/// Join tokens that are valid at the same time.
pub const JOIN_TOKENS_MAX: usize = 1_024;
/// How long a join token is valid, unless it is created with another time.
pub const JOIN_TOKEN_TTL_DEFAULT: Millis = Millis(24 * 3_600_000);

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
/// One frame between host and guest agent.
pub const AGENT_FRAME_BYTES_MAX: usize = 1 << 20;
/// Length of a console line; longer ones are split into several records.
pub const CONSOLE_LINE_BYTES_MAX: usize = 16 << 10;
/// Pieces of one VM's console that wait for its topic; above it lines are lost, and told of in the log.
pub const CONSOLE_WAITING_MAX: usize = 1_024;
/// Bytes of one VM's console that wait for its topic; the same.
pub const CONSOLE_WAITING_BYTES_MAX: usize = 4 << 20;
/// Restarts of a VM that ends within a minute each time. After that it is `Failed`.
pub const VM_RESTARTS_MAX: u32 = 10;

// ---- Operations and interfaces ----

/// (principal, operation) pairs whose rates one node tracks at once.
pub const OPERATION_LIMITS_TRACKED_MAX: usize = 4_096;
/// So long after its deadline an operation may still say why it has no result.
pub const OPERATION_LAST_WORD: Millis = Millis(250);
/// Results that one node keeps for retries with the same Idempotency-Key.
pub const IDEMPOTENCY_RESULTS_MAX: usize = 1_024;
/// How long the result of a call with an `Idempotency-Key` is remembered.
pub const IDEMPOTENCY_KEPT: Millis = Millis(600_000);
/// Results of calls with an `Idempotency-Key` that the cluster remembers.
pub const ONCE_MAX: usize = 16_384;
/// Length of an `Idempotency-Key`.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
// Room for the largest value in JSON, and what belongs to it. The value may be text of which each character is escaped:
// a quote takes two bytes for one, one of two bytes such as ä takes six. Control characters, which take six for one,
// are meant to come in base64.
/// Size of the body of an API request.
pub const API_BODY_BYTES_MAX: usize = 3 * KV_VALUE_BYTES_MAX + (64 << 10);
/// Bytes of rows in one answer of a list; longer lists take several answers.
pub const API_LIST_BYTES_MAX: usize = 8 << 20;
/// API connections to one node.
pub const API_CONNECTIONS_MAX: usize = 1_024;
/// Connections beyond these, each for one probe: whether a node is well is asked most when it has too much to do.
pub const API_CONNECTIONS_RESERVED: usize = 32;
/// Calls to one node that may wait for hours, such as watches and waits for a lock.
pub const API_WAITS_MAX: u32 = 768;
/// Time that a client has to send the head of an API request.
pub const API_HEADER_TIMEOUT: Millis = Millis(10_000);
/// Time that a client has to send the body of an API request.
pub const API_BODY_TIMEOUT: Millis = Millis(30_000);
/// Size of the head of an API request: method, path and headers.
pub const API_HEAD_BYTES_MAX: usize = 64 << 10;
