//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// How long a node may take to report the state that it has in memory.
pub const STATE_ANSWER_WITHIN: Millis = Millis(1_000);
/// How often new commits are copied to `__consumer_offsets`.
pub const OFFSETS_TOPIC_INTERVAL: Millis = Millis(1_000);
/// Bytes of one value or batch in `__consumer_offsets`. The record of a larger group lists only the members that fit.
pub const OFFSETS_TOPIC_RECORD_BYTES_MAX: usize = 1_000_000;
/// Pieces of all consoles that wait to be passed to their VMs' queues. Further ones are dropped.
pub const CONSOLES_WAITING_MAX: usize = 4_096;
/// Pieces of one VM's console that wait for its topic; further lines are dropped with a warning.
pub const CONSOLE_WAITING_MAX: usize = 1_024;
/// Bytes of one VM's console that wait for its topic.
pub const CONSOLE_WAITING_BYTES_MAX: usize = 4 << 20;

/// Standard output of one VM of a job with `--each`.
pub const EACH_OUTPUT_BYTES_MAX: usize = 4 << 20;
/// Results, which are the lines of that output.
pub const EACH_RESULTS_MAX: usize = 20_000;
/// Size of one such result.
pub const EACH_RESULT_BYTES_MAX: usize = 1_000_000;
/// Standard error of that VM that goes to the job's log.
pub const EACH_LOG_BYTES_MAX: usize = 64 << 10;
/// VMs of one node whose figures `muster.history` keeps; the oldest ones count.
pub const HISTORY_VMS_MAX: usize = 200;

/// Groups whose replicas the balancer moves at once.
pub const BALANCE_MOVES_MAX: usize = 32;
/// Moves of replicas in one plan. The next plans have the rest.
pub const BALANCE_PLAN_MOVES_MAX: usize = 1_024;
/// Records in one object of a tiered topic. A last batch can exceed it.
pub const TIER_OBJECT_BYTES_MAX: u64 = 16 << 20;
/// Memory of a node for the objects that it is uploading.
pub const TIER_UPLOAD_BYTES_MAX: u64 = 32 << 20;
/// Memory of a node for the records that it has read from the store.
pub const TIER_CACHE_BYTES_MAX: u64 = 32 << 20;
