//! Topics and partitions as pure state machines.
//!
//! - [`batch`]: Kafka's record batch v2 as opaque bytes behind a 61-byte header, which is read, checked and patched;
//!   records are encoded and decoded only for muster's own writers and for timestamp lookup.
//! - [`Partition`]: what one replica knows of a partition (next offset, producers) and, while it leads, what it has
//!   proposed and not yet seen applied. Offsets are assigned here and checked again when entries are applied.
//! - [`Reader`]: what may be served to consumers: it takes [`Update`]s and plans fetches and offset lookups.
//! - [`Cleaning`]: which records stay when a partition is compacted.
//! - [`topic`]: the rules for topic names, partition counts and topic configuration.
//!
//! ```text
//!  produce bytes --split/check--> Partition::stage --> (propose) --> Partition::staged
//!                                                          |
//!                   committed entry --> Partition::apply --+--> CommittedBatch --> Update --> Reader --> fetch
//! ```
//!
//! Invariants: batches of a partition are contiguous in offsets until they are compacted; an offset is never given out
//! twice; nothing above the high watermark is ever readable. This crate knows no sockets and no Kafka requests.

pub mod batch;
mod cleaning;
mod command;
mod compression;
pub mod export;
mod index;
mod leader;
pub mod limits;
pub mod marker;
pub mod mirror;
mod partition;
mod pending_retries;
mod producer;
mod reader;
pub mod record;
pub mod restored;
mod rewrite;
mod scan;
mod state;
pub mod tier;
pub mod topic;
mod transactions;
mod update;
mod verification;

pub use batch::{BatchError, BatchHeader, Compression};
pub use cleaning::{Cleaning, CleaningPlan};
pub use command::PartitionCommand;
#[doc(hidden)]
pub use compression::compress;
pub use leader::{StageError, Staged};
pub use partition::Partition;
pub use producer::ActiveProducer;
pub use reader::{FetchPlan, Isolation, ListOffset, ListQuery, Reader, Seek, Stability, UpdateError};
pub use record::{EncodeError, ProducerStamp, Record, encode_batch};
pub use scan::{check_keyed_records, check_records};
pub use state::{ApplyError, PartitionSnapshot};
pub use transactions::{AbortedTransaction, OpenTransaction, TransactionIndex};
pub use update::*;
