//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;
use base::limits::{KV_VALUE_BYTES_MAX, REPLICAS_BUILDING_MAX};

// ---- Consensus ----

/// A node that handed its leaderships away takes none for this long; by then it has stopped, or did not mean to.
pub const STEP_DOWN_HOLD: Millis = Millis(5_000);
/// Requests for votes kept for replicas that are not born or recovered yet, one per group.
pub const EARLY_VOTES_MAX: usize = 1_024;

// ---- Journal ----

/// When producers are so many segments ahead of the archiver, their acknowledgements are delayed, ...
pub const ARCHIVE_BACKLOG_SEGMENTS_MAX: u64 = 2;
/// ... each by this long at most.
pub const PRODUCE_DELAY_MAX: Millis = Millis(500);
/// Many groups take longer to archive, so producers may be one more segment ahead for so many of them.
pub const ARCHIVE_BACKLOG_GROUPS_PER_SEGMENT: u64 = 64;
/// The archiver's jobs that run at once. No further one begins while their reads may take so many bytes together.
pub const ARCHIVER_JOBS_MAX: usize = 32;
pub const ARCHIVER_BYTES_MAX: u64 = 12 << 20;
/// Producers count as busy for this long after they have written ...
pub const PRODUCERS_BUSY_FOR: Millis = Millis(500);
/// ... this part of a segment.
pub const PRODUCERS_BUSY_SHARE: u64 = 32;
/// Beside busy producers, the archiver's jobs halve with each such part of a segment that the backlog may still grow by.
pub const ARCHIVER_HALVING_SHARE: u64 = 4;
/// Waiting entries take memory, so beyond the length of a busy log, it lets only one more segment wait for so many groups.
pub const ARCHIVER_GROUPS_PER_SEGMENT: u64 = 512;
/// Even a small archive file costs several syncs and inodes, so a busy log gives each partition time to gather this part of a segment.
pub const ARCHIVE_GROUP_SHARE: u64 = 8;
/// The scrubber reads so many bytes at once.
pub const SCRUB_PIECE_BYTES: usize = 1 << 20;
/// It reads so many pieces between two checks of retention (10 s).
pub const SCRUB_PIECES_PER_CHECK: u64 = 40;
/// It rests for so many checks after it has read everything.
pub const SCRUB_REST_CHECKS: std::ops::Range<u64> = 6..360;
/// Bytes that compaction reads at once, ...
pub const COMPACTION_PIECE_BYTES: u64 = 1 << 20;
/// ... and per millisecond, at most. It writes no more than it reads.
pub const COMPACTION_BYTES_PER_MS: u64 = 64_000;
/// How long a leader puts off compaction for a follower that is within reach and gets no further.
pub const COMPACTION_HOLD_MAX: Millis = Millis(600_000);
/// Rounds of compaction whose times a replica remembers for `delete.retention.ms`. With more, tombstones stay up to twice as long.
pub const TOMBSTONE_HORIZONS_MAX: usize = 32;

// ---- Requests ----

/// Requests of one other node that must not be carried out twice, remembered by their ids. More than one node has under
/// way at a time.
pub const FORWARDS_REMEMBERED_MAX: usize = 20_000;
/// Read points that one engine has asked of Raft and that are not known; above it reads answer "busy".
pub const READ_POINTS_MAX: usize = 16_384;
/// Quorum rounds for read points under way at once, and what a node that does not lead asks of the leader for its own; whoever
/// asks meanwhile shares the next one.
pub const READ_ROUNDS_MAX: usize = 2;
/// Reads of the log and of checkpoints under way in one engine for consumers and other nodes, each of which takes up to
/// [`base::limits::LOG_READ_BYTES_MAX`]; above it consumers are told "busy", and nodes ask again. A group's own reads are one at a time.
pub const LOG_READS_FOR_OTHERS_MAX: usize = 256;
/// Bytes of one command.
pub const COMMAND_BYTES_MAX: usize = KV_VALUE_BYTES_MAX + (64 << 10);

// ---- Wire ----

/// Between a node's gossip messages (who leads what).
pub const GOSSIP_INTERVAL: Millis = Millis(150);
/// The same in a large cluster, where it goes only to the node's partners.
pub const PARTNER_GOSSIP_INTERVAL: Millis = Millis(300);
/// Changed leaders in one answer of a voter. The next answer has the rest.
pub const NEWS_LEADERS_MAX: usize = 8_192;
/// The same for one answer to each node, together. After a power cut, all nodes ask for everything at once.
pub const NEWS_FAN_OUT_LEADERS_MAX: usize = 1 << 20;
/// Groups whose leader a node asks for by name in one request.
pub const NEWS_MISSING_MAX: usize = 256;
/// In a large cluster, a node that lacks members is sent their table when it has applied nothing for this long.
pub const MEMBERS_TOLD_AFTER: Millis = Millis(2_000);
/// A node is taken to have space on its disk when it has said so for this long: leadership moves there from a full one, and
/// must not wander between disks on the brink.
pub const DISK_SPACE_TRUSTED_AFTER: Millis = Millis(3_000);
/// A node without a leader that is told that its cluster was recovered without it goes on for this long.
pub const SUPERSEDED_AFTER: Millis = Millis(30_000);
/// A process that is told for this long that another one of its node is there ends. Longer than connections outlive their
/// process.
pub const DUPLICATE_AFTER: Millis = Millis(5_000);
/// Leaders named in one gossip message, if each has its turn in time so; ...
pub const GOSSIP_LEADERS: usize = 1_024;
/// ... and at most. Four messages must name all that a node leads, or groups that do nothing send heartbeats all the same.
pub const GOSSIP_LEADERS_MAX: usize = 4_096;

// ---- Kafka and streams ----

/// All partitions of an engine together keep recent entries in memory, up to this part of a segment of the log.
pub const CACHE_SHARE: u64 = 2;
/// That cache shrinks as an engine's groups go from the first of these numbers to the second, ...
pub const CACHE_SHRINKS_AMONG: std::ops::Range<u64> = 2_000..8_000;
/// ... down to this part of its size.
pub const CACHE_SHRUNK_SHARE: u64 = 8;
/// Idempotent producers that wrote nothing for this long are forgotten, up to a day later (Kafka's
/// `producer.id.expiration.ms`).
pub const PRODUCER_IDLE_MAX: Millis = Millis(24 * 3_600_000);

// ---- Transactions ----

/// How long the leader of a partition waits for the word of a transaction's coordinator before a producer has to try again.
pub const TRANSACTION_VERIFY_WAIT: Millis = Millis(10_000);

// ---- Cluster ----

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
/// Reassignments begin only while fewer are being made: they may be throttled, and must leave room for repairs.
pub const REPLICAS_MOVING_MAX: usize = REPLICAS_BUILDING_MAX / 2;
/// Messages that a replication throttle holds back for one replica. Raft sends far fewer before it waits.
pub const THROTTLED_MESSAGES_MAX: usize = 64;
/// Replicas that one leader reports as out of sync.
pub const LAGGING_REPLICAS_MAX: usize = 16_384;
/// Nodes that vote on the cluster's state. The others follow it.
pub const META_VOTERS_MAX: usize = 5;
/// The same of terms, so that no leader epoch that a client saw comes again. Epochs have 31 bits.
pub const RECOVERY_TERMS_SKIPPED: u32 = 100_000;
/// Checks of retention (10 s each) from a deletion to the sweep that takes its bytes out of the log's files.
pub const ERASURE_DELAY_CHECKS: u64 = 6;
/// Further checks over which the nodes of a large cluster spread their sweeps. A restart begins the delay again, and the ten
/// minutes that the manual promises leave no room for more.
pub const ERASURE_TURNS: u64 = 10;
/// Such checks between the beginnings of two sweeps, at least. A sweep replaces all files of the log.
pub const ERASURE_PAUSE_CHECKS: u64 = 30;
/// How long watchers can still read the values of a deleted key, at least. They are erased within twice this time.
pub const DELETED_VALUES_KEPT: Millis = Millis(60_000);
/// How often the history of keys is searched for them.
pub const DELETED_VALUES_CHECK: Millis = Millis(10_000);
