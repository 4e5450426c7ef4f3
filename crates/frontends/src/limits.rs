//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;
use base::limits::{KV_VALUE_BYTES_MAX, LARGE_BATCH_BYTES_MAX};

/// Size of the body of an API request whose caller has not logged in.
pub const API_ANONYMOUS_BODY_BYTES_MAX: usize = 16 << 10;
/// Memory for larger bodies while they arrive at one listener; further ones wait.
pub const API_BODIES_BYTES_MAX: usize = 128 << 20;
/// JSON values in the body of an API request.
pub const API_JSON_VALUES_MAX: usize = 100_000;
/// Calls under way on all WebSockets of one listener.
pub const API_WEBSOCKET_CALLS_MAX: usize = 1_024;
/// Size of a message that a client sends on a WebSocket.
pub const API_WEBSOCKET_MESSAGE_BYTES_MAX: usize = 16 << 10;
/// Items that a stream sends on a WebSocket before it needs credit.
pub const API_WEBSOCKET_WINDOW: u64 = 32;
/// A WebSocket is closed if its client sends nothing, or reads nothing, for this long.
pub const API_WEBSOCKET_SILENCE_MAX: Millis = Millis(90_000);
/// Size of a report that `muster recover --others` reads.
pub const RECOVERY_REPORT_BYTES_MAX: u64 = 64 << 20;
// A compressed record may have 64 MiB. JSON can double that, and `--format` repeats it.
/// Size of an answer, or of one item of a stream, that the command line reads.
pub const ANSWER_BYTES_MAX: u64 = 320 << 20;

/// Bodies of the schema registry's requests and answers that one listener holds at once.
pub const SERVICE_BODIES_BYTES_MAX: usize = 256 << 20;
// Room for the largest value in JSON, and what belongs to it. The value may be text of which each character is escaped:
// a quote takes two bytes for one, one of two bytes such as ä takes six. Control characters, which take six for one,
// are meant to come in base64.
/// Size of the body of an API request.
pub const API_BODY_BYTES_MAX: usize = 3 * KV_VALUE_BYTES_MAX + (64 << 10);
/// Size of the body of an API request that writes records.
pub const API_RECORDS_BODY_BYTES_MAX: usize = 3 * LARGE_BATCH_BYTES_MAX;
/// Connections beyond these, each for one probe: whether a node is well is asked most when it has too much to do.
pub const API_CONNECTIONS_RESERVED: usize = 32;
/// Time that a client has to send the head of an API request.
pub const API_HEADER_TIMEOUT: Millis = Millis(10_000);
/// Time that a client has to send the body of an API request.
pub const API_BODY_TIMEOUT: Millis = Millis(30_000);
/// Size of the head of an API request: method, path and headers.
pub const API_HEAD_BYTES_MAX: usize = 64 << 10;
