//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

// ---- Kafka and streams ----

/// Producers of which a partition, or a group coordinator, remembers the last transaction that ended. Messages that would have to
/// overtake the ends of so many others' transactions to do harm are not expected.
pub const TRANSACTIONS_ENDED_KEPT: usize = 50_000;

// ---- Consumer groups ----

/// Length of a consumer group's id.
pub const GROUP_ID_BYTES_MAX: usize = 1_024;
/// What the members of one consumer group say of themselves (their subscriptions, for every protocol that they support), and
/// their assignments. Also the offsets of one commit: each of them becomes one entry of the log.
pub const GROUP_BYTES_MAX: usize = 8 << 20;
/// Groups and committed offsets of one coordinator, of which a cluster has several. Above it no more members and no more
/// partitions are taken.
pub const COORDINATOR_BYTES_MAX: usize = 64 << 20;
/// Requests that wait in one coordinator: for other members, or for the log. Above it requests answer "busy".
pub const COORDINATOR_REQUESTS_MAX: usize = 16_384;
/// A new member that waits for the others for this long is taken for gone (Kafka's number).
pub const GROUP_NEW_MEMBER_TIMEOUT: Millis = Millis(5 * 60_000);
/// When the log takes no more, a group whose last member has left is written after this time.
pub const GROUP_WRITE_RETRY: Millis = Millis(1_000);
/// Memory of a compiled pattern for topics. Enough for the names of a hundred topics.
pub const TOPIC_PATTERN_BYTES_MAX: usize = 256 << 10;
/// Different patterns for topics in one group: whenever topics change, all are matched with all names.
pub const GROUP_PATTERNS_MAX: usize = 64;
/// When topics change all the time, each group of the newer protocol looks at them this often.
pub const CONSUMER_TOPICS_PAUSE: Millis = Millis(1_000);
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
/// Partitions that one transaction can write to.
pub const TRANSACTION_PARTITIONS_MAX: usize = 100_000;
/// When the log takes no more, the end of a transaction is written after this time.
pub const TRANSACTION_RETRY: Millis = Millis(1_000);
/// How often a coordinator looks for expired ones (Kafka's `transaction.remove.expired.transaction.cleanup.interval.ms`).
pub const TRANSACTIONAL_IDS_CHECK: Millis = Millis(3_600_000);
/// Transactional ids that one step of this looks at, ...
pub const TRANSACTIONAL_IDS_CHECK_STEP: usize = 1_024;
/// ... and the time between its steps.
pub const TRANSACTIONAL_IDS_CHECK_PAUSE: Millis = Millis(50);

/// Members of a share group.
pub const SHARE_MEMBERS_MAX: usize = 1_000;
/// Topics that one member of a share group subscribes to.
pub const SHARE_TOPICS_MAX: usize = 100;
/// Partitions that one share group reads.
pub const SHARE_PARTITIONS_MAX: usize = 10_000;
/// Requests that wait for current tables. Further ones are told to try again.
pub const GATE_HELD_MAX: usize = 1_000;
/// They are told so too after this time.
pub const GATE_WAIT_MAX: Millis = Millis(2_000);
/// A new leader brings its tables up to date after this time, unless a request has needed that earlier.
pub const TABLES_CHECK: Millis = Millis(OFFSETS_CHECK.0 / 2);
/// Dead records of one partition that wait for current tables before they are dropped. With more, it delivers no new ones.
pub const SHARE_UNDROPPED_MAX: i64 = 10_000;
/// Size of the share groups of one coordinator, above which it takes no new members or partitions.
pub const SHARE_GROUPS_BYTES_MAX: usize = 32 << 20;
