//! The entries of a volume's log: an encoded command, followed by the blocks that it writes.

use std::ops::Range;

use bytes::Bytes;
use minicbor::{Decode, Encode};

/// Names one connection to a volume. A later one is greater, and fences all before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Attachment {
    /// The index in `__meta` at which a start of a VM got the volume. Epochs will not do, because volumes pass between VMs.
    #[n(0)]
    pub revision: u64,
    /// The incarnation of the process that serves that start.
    #[n(1)]
    pub process: u64,
    #[n(2)]
    pub connection: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    #[n(0)]
    Noop,
    /// Readers fence an earlier writer, but not each other.
    #[n(1)]
    Attach {
        #[n(0)]
        by: Attachment,
        #[n(1)]
        writes: bool,
    },
    /// Without data, the blocks become a hole. An attachment numbers its writes from 0.
    #[n(2)]
    Write {
        #[n(0)]
        by: Attachment,
        #[n(1)]
        sequence: u64,
        #[n(2)]
        blocks: Range<u64>,
    },
    /// The volume has at least so many blocks.
    #[n(3)]
    Grow(#[n(0)] u64),
    /// The first content is complete. A replica without this entry is of no use to a recovery.
    #[n(4)]
    Seal,
}

impl Command {
    #[must_use]
    pub fn to_entry(&self, data: &[u8]) -> Bytes {
        [&wire::encode(self), data].concat().into()
    }

    /// Returns the command and its data; `None` if the entry is malformed.
    #[must_use]
    pub fn from_entry(entry: &Bytes) -> Option<(Command, Bytes)> {
        let mut decoder = minicbor::Decoder::new(entry.strip_prefix(&[base::version::ENVELOPE_FORMAT])?);
        Some((decoder.decode().ok()?, entry.slice(1 + decoder.position()..)))
    }
}
