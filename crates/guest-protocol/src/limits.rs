//! The bounds of commands in guests. docs/reference/virtual-machines.md states them for users.

/// Commands in one guest at a time.
pub const COMMANDS_MAX: usize = 64;
/// Unanswered calls to one guest: input and output of every command, and some to spare.
pub const CALLS_MAX: usize = 4 * COMMANDS_MAX;
/// Bytes of one stream in one call.
pub const CHUNK_BYTES_MAX: usize = 128 << 10;
/// Bytes of one stream that the agent keeps until they are acknowledged.
pub const WINDOW_BYTES_MAX: usize = 256 << 10;
/// Bytes of a service's output in one answer. The host has room for them even if each is a line.
pub const LOG_CHUNK_BYTES_MAX: usize = 4 << 10;
/// Bytes of each stream that are returned if a command's output is collected into one answer.
pub const COLLECTED_BYTES_MAX: usize = 1 << 20;
/// How long a call may wait for news.
pub const WAIT_MS_MAX: u64 = 20_000;
/// A command that nobody asked about for this many pings is killed: ten minutes in which the host was there.
pub const ABANDONED_AFTER_PINGS: u32 = 60;
