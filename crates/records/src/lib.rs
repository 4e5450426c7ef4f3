//! Records as muster's own operations and workers read, write and show them.
//!
//! Invariant: a record has the same JSON form in the API and in the input of a job.

mod encoding;
mod partitioner;
mod read;
mod samples;
mod view;

pub use self::encoding::{Encoding, plain_text};
pub use self::partitioner::partition_of;
pub use self::read::{extent_of, is_hidden, read_partition, visible_records};
pub use self::samples::{sample_at, sample_of, sample_record};
pub use self::view::{Decoded, DecodedRecord, HeaderView, RecordView};
