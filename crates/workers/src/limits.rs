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
