//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Time in which a new connection has to log in, once logins are enforced.
pub const KAFKA_LOGIN_TIMEOUT: Millis = Millis(30_000);
/// Connections that have yet to log in. One more closes the oldest of the host that has the most.
pub const KAFKA_PENDING_LOGINS_MAX: usize = 4_096;
/// Size of a request before the login, and of a SASL message.
pub const KAFKA_LOGIN_BYTES_MAX: usize = 20 << 10;
/// Delay before a failed login is answered.
pub const KAFKA_LOGIN_FAILURE_DELAY: Millis = Millis(100);
/// Refused resources of one request that are logged and audited.
pub const KAFKA_REQUEST_REFUSALS_MAX: usize = 32;
/// Time within which the same refusal is logged only once.
pub const KAFKA_REFUSAL_LOG_WINDOW: Millis = Millis(10_000);
/// Different refusals that are logged in that time.
pub const KAFKA_LOGGED_REFUSALS_MAX: usize = 200;

// ---- Kafka and streams ----

/// Memory for requests that each connection has of its own, so that heartbeats and commits never wait for other clients.
pub const KAFKA_CONNECTION_OWN_BYTES: usize = 16 << 10;
/// While that memory is short, a client in the middle of a request or response must move this many bytes per second.
pub const KAFKA_PROGRESS_BYTES_MIN: usize = 64 << 10;
/// Memory that the responses to fetches usually share. One gets ...
pub const FETCHES_USUAL_BYTES: usize = 32 << 20;
/// ... this part of what the others leave, ...
pub const FETCH_SHARE: usize = 4;
/// ... but at least this much, and room for its topics' largest batch besides.
pub const FETCH_SHARE_BYTES_MIN: usize = 1 << 20;
/// Reads of the disk that one fetch has under way.
pub const FETCH_READS_MAX: usize = 16;
/// Rates of clients that a node measures separately. Further clients share a quota.
pub const QUOTA_METERS_MAX: usize = 65_536;
/// The longest pause that a quota imposes after one request.
pub const QUOTA_DELAY_MAX: Millis = Millis(30_000);
/// Partitions in one page of DescribeTopicPartitions, as in Kafka.
pub const KAFKA_DESCRIBED_PARTITIONS_MAX: usize = 2_000;
/// A Kafka connection is closed if the client reads nothing of its answer for this time.
pub const KAFKA_WRITE_TIMEOUT: Millis = Millis(60_000);
/// Batches that look-ups by time go through at once, on one node.
pub const TIME_LOOKUPS_MAX: usize = 2;
/// How long a new idempotent producer waits for a node that has just started and cannot give out ids yet.
pub const PRODUCER_ID_WAIT: Millis = Millis(1_000);
/// How long a request that made a topic waits for its partitions to have leaders.
pub const TOPIC_READY_WAIT: Millis = Millis(3_000);

// ---- Consumer groups ----

/// How long a consumer that looks for its coordinator waits for one that is being made or elected.
pub const COORDINATOR_WAIT: Millis = Millis(3_000);
/// A member waits for so much longer than the group has time to rebalance.
pub const GROUP_JOIN_SLACK: Millis = Millis(10_000);

// ---- Cluster ----

/// Elections or reassignments of one request that are started at once.
pub const PARTITION_CHANGES_MAX: usize = 64;
/// How long a client waits for a preferred replica to take over.
pub const PREFERRED_ELECTION_WAIT: Millis = Millis(10_000);
/// Refused records that one produce response names (KIP-467). Each has a message, which is larger than a small record.
pub const RECORD_ERRORS_MAX: usize = 1_000;
