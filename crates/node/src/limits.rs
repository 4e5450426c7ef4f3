//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Largest heartbeat interval that a node can be told: some must leave before a group rests.
pub const HEARTBEAT_INTERVAL_MAX: Millis = Millis(500);
/// Largest least election timeout that a node can be told: a leadership that does not get to its next leader is given up
/// after this long, before it is handed on again. None is below [`base::limits::ELECTION_TIMEOUT_MIN`],
/// on which groups at rest rely, whose heartbeats are the gossip's.
pub const ELECTION_TIMEOUT_TOLD_MAX: Millis = Millis(5_000);
/// So many heartbeats fit into the least election timeout, or a lost one or two would end a leadership.
pub const HEARTBEATS_PER_ELECTION_MIN: u64 = 4;
/// Kept free in the data directory for the few bytes that a node must write to start on a full disk. XFS creates no
/// file with less than about 256 KiB free.
pub const DATA_DIR_RESERVE_BYTES: usize = 1 << 20;
/// Groups by themselves in one node's `GET /metrics`, those without a leader and those with the highest terms first; the
/// rest are in the totals.
pub const METRICS_GROUPS_MAX: u32 = 2_000;
/// Pairs of a consumer group and a topic in one node's `GET /metrics`, those with the largest lag first.
pub const METRICS_LAGS_MAX: usize = 2_000;
/// How often the cluster record notes where a growing log ends.
pub const LOG_END_INTERVAL: Millis = Millis(5_000);
/// Topics, volumes, images and VMs of one node whose sizes are metrics, of each kind; the largest count.
pub const METRICS_OBJECTS_MAX: usize = 1_000;
/// How long a start waits for the disk to finish the writes of a killed process. Linux gives a command to a disk 30 s.
pub const LATE_WRITE_WAIT: Millis = Millis(60_000);
/// The requests of one NBD connection that run at once, and their bytes. Further ones wait in its socket.
pub const NBD_REQUESTS_MAX: usize = 64;
pub const NBD_BYTES_MAX: u64 = 4 << 20;
/// How long the service waits for its address or its data disk, before it ends and is started again.
pub const HOST_WAIT: Millis = Millis(30_000);
