//! The bounds of queries.

use base::Millis;

/// The text of a query.
pub const QUERY_BYTES_MAX: usize = 64 << 10;
/// Levels of parentheses and subqueries.
pub const QUERY_NESTING_MAX: usize = 50;
/// Operators in a row, as in `a or b or c`.
pub const QUERY_CHAIN_MAX: usize = 500;
/// How long a query may take, unless it asks for more.
pub const QUERY_TIME_DEFAULT: Millis = Millis(300_000);
/// The most that it may ask for, and the time of an export.
pub const QUERY_TIME_MAX: Millis = Millis(86_400_000);
/// The memory of one query, unless the node's `query_memory_mib` says otherwise.
pub const QUERY_MEMORY_BYTES_DEFAULT: u64 = 1 << 30;
/// Queries, ranked searches and exports that one node runs at once.
pub const QUERIES_RUNNING_MAX: usize = 4;
/// Waiting queries that a node tries at once, so that a pool's `select 1` need not wait for long ones.
pub const SHORT_QUERIES_RUNNING_MAX: usize = 2;
/// How long it tries one of those, which otherwise waits for its turn.
pub const SHORT_QUERY_TIME_MAX: Millis = Millis(3_000);
/// How long a further one waits for its turn.
pub const QUERY_WAIT_MAX: Millis = Millis(20_000);
/// One row of a result, as JSON.
pub const QUERY_ROW_BYTES_MAX: usize = 3 << 20;
/// Fields of a topic's JSON that become columns. As many again may be nested in them.
pub const QUERY_FIELDS_MAX: usize = 1_000;
/// Hits that `topic search` pages through, best first.
pub const RANKED_HITS_MAX: usize = 10_000;
/// Open connections to a node's PostgreSQL port.
pub const POSTGRES_CONNECTIONS_MAX: usize = 256;
/// Prepared statements of one such connection, and likewise its portals.
pub const POSTGRES_STATEMENTS_MAX: usize = 512;
/// Either half of a frame from the engine.
pub const FRAME_BYTES_MAX: usize = QUERY_ROW_BYTES_MAX + (512 << 10);
/// The time for one part of a topic's columns or text index.
pub const PART_BUILD_TIME_MAX: Millis = Millis(300_000);
/// With less free space, a node builds no columns or text indexes.
pub const PARTS_BUILT_FREE_BYTES_MIN: u64 = 2 << 30;
/// With less, it removes all of them, to leave the space to the log.
pub const PARTS_KEPT_FREE_BYTES_MIN: u64 = 512 << 20;
/// Records that the index may lack for a ranked `topic search`, which has to index them first.
pub const RANKED_UNINDEXED_MAX: u64 = 1_000_000;
/// A query whose caller reads nothing for this long is ended if another one waits for its turn.
pub const QUERY_STALL_MAX: Millis = Millis(10_000);
