//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Size of one schema with its metadata and rules. Protobuf counts both as text and compiled.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Length of a subject's name.
pub const SUBJECT_NAME_BYTES_MAX: usize = 500;
/// Versions of one subject, including soft-deleted ones.
pub const SUBJECT_VERSIONS_MAX: usize = 10_000;
/// Versions that one schema refers to, directly or indirectly.
pub const SCHEMA_REFERENCES_MAX: usize = 500;
/// Size of all schemas in one compatibility check, each with those that it refers to.
pub const SCHEMA_CHECK_BYTES_MAX: usize = 32 << 20;
/// Processor time to parse a schema, or to check its compatibility.
pub const SCHEMA_CHECK_TIME_MAX: Millis = Millis(5_000);
/// Memory to parse a schema, or to check its compatibility.
pub const SCHEMA_CHECK_MEMORY_BYTES_MAX: u64 = 512 << 20;
/// Requests with a schema that one node works on at once; further ones wait.
pub const SCHEMA_CHECKS_MAX: usize = 2;
/// Results of checks that one node remembers.
pub const SCHEMA_CHECKS_CACHED_BYTES_MAX: usize = 16 << 20;
/// Incompatibilities that one answer lists.
pub const SCHEMA_MESSAGES_MAX: usize = 20;
/// Characters of one such message, or of an error.
pub const SCHEMA_MESSAGE_CHARS_MAX: usize = 1_000;
/// How long a look-up of a schema by id waits for the leader, before the node answers from its own copy.
pub const SCHEMA_BY_ID_WAIT: Millis = Millis(1_000);
/// Schemas in one answer of `GET /schemas`; longer lists need `offset` and `limit`.
pub const SCHEMA_LIST_BYTES_MAX: usize = 32 << 20;
/// Size of a record's key or value as JSON, after decoding by its schema.
pub const DECODED_BYTES_MAX: usize = 4 << 20;
/// Size of all JSON that is decoded from up to 500 records at once.
pub const DECODED_TOTAL_BYTES_MAX: usize = 64 << 20;
/// Processor time to decode the same records, including parsing their schemas.
pub const DECODE_TIME_MAX: Millis = Millis(5_000);
