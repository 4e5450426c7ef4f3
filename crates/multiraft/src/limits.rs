//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// Bytes of entries in one append message.
pub const RAFT_MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Append messages under way to one replica.
pub const RAFT_INFLIGHT_MAX: usize = 64;
/// ... and to one that is a learner of a partition: it is being made, and gets the partition's log from the first entry on.
/// With [`RAFT_MESSAGE_BYTES_MAX`] in each and [`base::limits::REPLICAS_BUILDING_MAX`] of them, 256 MiB at most are under way to all that
/// are being made, in the whole cluster, even if all of them are made on one node whose disk is slow; what counts as lost
/// is sent again. Fewer would leave a learner too far behind a busy partition to become a voter: one message holds what a
/// turn of the leader's core brought, and is acknowledged some turns later.
pub const RAFT_LEARNER_INFLIGHT_MAX: usize = 4;
/// ... and to a learner of `__meta` in a large cluster. Entries that come meanwhile share the next message.
pub const RAFT_META_LEARNER_INFLIGHT_MAX: usize = 1;
/// Entries in one append message to each of those, together. Their answers may all come in one turn of the leader's core.
pub const RAFT_FAN_OUT_ENTRIES_MAX: u64 = 65_536;
/// Bytes proposed and not yet committed in one group; above it proposals answer "busy".
pub const RAFT_UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Bytes of applied entries that `__meta` keeps in memory for followers that lag a little. A partition keeps
/// [`base::limits::PARTITION_TAIL_BYTES`].
pub const RAFT_RESIDENT_BYTES_MAX: usize = 1 << 20;
