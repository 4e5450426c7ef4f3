//! Bounds on what muster accepts from Erlang nodes, and on what it makes them do.

use std::time::Duration;

/// Nodes of one Erlang cluster. Further ones are not discovered.
pub const NODES_MAX: usize = 256;
/// A discovered node is forgotten once it has not answered, and no other node has seen it, for this long.
pub const FORGET_AFTER: Duration = Duration::from_secs(15 * 60);
/// A connection on which nothing arrives for this long is closed. This is Erlang's default `net_ticktime`.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The longest deadline of a request. Longer ones are shortened.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// How long a process that muster has spawned waits for its script.
pub const SCRIPT_WAIT_MAX: Duration = Duration::from_secs(30);
/// Requests in progress on one node. Further ones wait.
pub const REQUESTS_MAX: usize = 32;
/// Requests for `top` or `tree` in progress on one node. Further ones wait.
pub const SCANS_MAX: usize = 2;
/// Frames that wait to be written to one node. The connection is closed if there are more.
pub const FRAMES_QUEUED_MAX: usize = 1024;

/// Bytes of a message from a node. Larger ones are skipped.
pub const FRAME_BYTES_MAX: usize = 4 << 20;
/// Bytes of an answer to a ping or another request of a node, which repeats parts of it. Larger ones are not sent.
pub const REPLY_BYTES_MAX: usize = 4096;
/// Bytes of a handshake message.
pub const HANDSHAKE_BYTES_MAX: usize = 2048;
/// Bytes of an answer from EPMD.
pub const EPMD_BYTES_MAX: u64 = 256 << 10;
/// Terms within one term.
pub const TERMS_MAX: usize = 250_000;
/// Nesting of a term.
pub const TERM_DEPTH_MAX: usize = 64;
/// Bytes of a term that a user writes, and of all arguments of a call.
pub const INPUT_BYTES_MAX: usize = 64 << 10;
/// Characters of an atom, and so of a node name or cookie. This is Erlang's limit.
pub const ATOM_CHARS_MAX: usize = 255;

/// Heap of a worker on a node, including the space for collecting its garbage. The node kills a worker that needs more.
pub const WORKER_HEAP_BYTES: usize = 128 << 20;
/// What a worker may use in addition for each process of the node.
pub const WORKER_HEAP_BYTES_PER_PROCESS: usize = 512;
/// The state, messages, dictionary and children of a process with more memory than this are not copied.
pub const COPIED_BYTES_MAX: usize = 16 << 20;
/// Characters shown of a state or a call's result.
pub const RESULT_CHARS_MAX: usize = 64_000;
/// Characters shown of a message, a dictionary entry or a traced call.
pub const ITEM_CHARS_MAX: usize = 2000;
/// Links, monitors, messages and dictionary entries shown of one process.
pub const ITEMS_MAX: usize = 100;
/// Processes listed by `top`.
pub const TOP_MAX: u32 = 1000;
/// Processes listed in the supervision trees of one node.
pub const TREE_ENTRIES_MAX: usize = 5000;
/// A supervisor with more messages in its queue is not asked for its children.
pub const SUPERVISOR_QUEUE_MAX: usize = 20;
/// Children listed of one supervisor.
pub const CHILDREN_MAX: usize = 500;

/// Registered names, supervised children and global names that a sample watches on one node, of each kind.
pub const WATCHED_MAX: usize = 1000;
/// A sample does not ask a supervisor with more memory than this for its children.
pub const WATCHED_SUPERVISOR_BYTES_MAX: usize = 256 << 10;
/// For how many samples a missing process is remembered, so that its return counts as a restart.
pub const MISSING_SAMPLES_MAX: u32 = 6;
/// Running applications that a sample lists for one node.
pub const APPLICATIONS_MAX: usize = 128;
/// Events about restarted processes for one node and sample, and as many about lost ones.
pub const RESTART_EVENTS_MAX: usize = 20;
/// Message queues in a sample of one node.
pub const QUEUES_SAMPLED: usize = 5;
/// Messages from which a queue that has grown in two successive samples is reported.
pub const QUEUE_GROWING: u64 = 100;
/// Messages from which a queue is a problem.
pub const QUEUE_LONG: u64 = 1000;
/// Percentage of a system limit from which it is nearly reached.
pub const LIMIT_PERCENT: u64 = 80;
/// Runnable processes per scheduler from which a node is overloaded.
pub const RUN_QUEUE_PER_SCHEDULER: u64 = 10;

/// Duration of a trace.
pub const TRACE_DURATION_MAX: Duration = Duration::from_secs(600);
/// Events of a trace.
pub const TRACE_EVENTS_MAX: u32 = 1000;
/// A node ends a trace if muster has not renewed it for this long.
pub const TRACE_LEASE: Duration = Duration::from_secs(10);
/// Traces of one Erlang cluster at a time.
pub const TRACES_MAX: usize = 4;
/// Size of a compiled module that is loaded.
pub const MODULE_BYTES_MAX: usize = 2 << 20;
