//! The bounds of tool calls.

/// Tools that are listed. Several clients refuse more than 128, their own included.
pub const LISTED_MAX: usize = 100;
/// Tool calls under way at once. More are answered `busy`.
pub const CALLS_MAX: usize = 32;
/// The largest result of an operation that does not stream, and the largest item of one that does.
pub const RESULT_BYTES_MAX: usize = 2 << 20;
/// A stream is cut after the item that reaches this size in all.
pub const STREAM_BYTES_MAX: usize = 256 << 10;
/// Items of a stream, unless the call asks for another number.
pub const STREAM_ITEMS_DEFAULT: u64 = 100;
/// The most items that a call can ask for.
pub const STREAM_ITEMS_MAX: u64 = 10_000;
/// How long a stream that only reads is followed by default, in milliseconds.
pub const READ_WAIT_MS_DEFAULT: u64 = 10_000;
/// The same for a stream that reports on a change. Many clients give up after a minute.
pub const CHANGE_WAIT_MS_DEFAULT: u64 = 50_000;
/// The longest time that a call can ask for, in milliseconds.
pub const STREAM_WAIT_MS_MAX: u64 = 1_800_000;
