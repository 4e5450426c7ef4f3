//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// Size of a batch from which compaction has taken records. It can grow, if its producer compressed better.
pub const REWRITTEN_BATCH_BYTES_MAX: usize = 16 << 20;
/// Batches of one idempotent producer that a partition remembers, to recognize retries (Kafka's number).
pub const PRODUCER_BATCHES_KEPT: usize = 5;
/// Transactions that are open in one partition. Producers that begin further ones are told to try again later.
pub const PARTITION_TRANSACTIONS_MAX: usize = 10_000;
/// Batches in one fetch from one partition.
pub const FETCH_BATCHES_MAX: usize = 1_024;
/// Length of a topic's list of throttled replicas: the longest string of Kafka's protocol.
pub const THROTTLED_REPLICAS_BYTES_MAX: usize = i16::MAX as usize;
/// Uncompressed bytes of one record batch that muster's own readers take, such as `muster topic consume`.
pub const BATCH_READ_BYTES_MAX: u64 = 64 << 20;
