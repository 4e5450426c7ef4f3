//! Decodes requests and encodes their replies.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{ALLOCATION, BLOCK_BYTES, Export, PAYLOAD_BYTES_MAX, Violation};

const REQUEST_MAGIC: u32 = 0x2560_9513;
const SIMPLE_REPLY_MAGIC: u32 = 0x6744_6698;
const STRUCTURED_REPLY_MAGIC: u32 = 0x668e_33ef;
const HEAD_BYTES: usize = 28;

const CMD_READ: u16 = 0;
const CMD_WRITE: u16 = 1;
const CMD_DISC: u16 = 2;
const CMD_FLUSH: u16 = 3;
const CMD_TRIM: u16 = 4;
const CMD_WRITE_ZEROES: u16 = 6;
const CMD_BLOCK_STATUS: u16 = 7;

const REPLY_FLAG_DONE: u16 = 1;
const REPLY_OFFSET_DATA: u16 = 1;
const REPLY_BLOCK_STATUS: u16 = 5;
const REPLY_ERROR: u16 = 1 << 15 | 1;
const STATE_HOLE_AND_ZERO: u32 = 3;

/// A connection after its handshake.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub(crate) export: Export,
    pub(crate) is_structured: bool,
    pub(crate) has_allocation: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    pub cookie: u64,
    pub command: Command,
}

/// Ranges count blocks, and are never empty.
#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    Read(Range<u64>),
    Write(Range<u64>, Bytes),
    /// A trim, or a write of zeros.
    Zero(Range<u64>),
    BlockStatus(Range<u64>),
    Flush,
    Disconnect,
    /// The request is to be answered with this error.
    Refused(Errno),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errno {
    NotPermitted = 1,
    Io = 5,
    Invalid = 22,
    NoSpace = 28,
}

impl Session {
    /// Takes the next request from `input`. If that is incomplete, it makes room for the rest.
    ///
    /// # Errors
    /// The start of the next request cannot be known.
    pub fn decode(&self, input: &mut BytesMut) -> Result<Option<Request>, Violation> {
        let Some(mut head) = input.get(..HEAD_BYTES) else { return Ok(None) };
        // Every write is durable when it is answered, and every reply has one chunk. So no flag changes anything.
        let magic = head.get_u32();
        let _flags = head.get_u16();
        let kind = head.get_u16();
        let cookie = head.get_u64();
        let offset = head.get_u64();
        let length = head.get_u32();
        let payload = if kind == CMD_WRITE { length } else { 0 };
        if magic != REQUEST_MAGIC || payload > PAYLOAD_BYTES_MAX {
            return Err(Violation("a malformed request, or a write of more than 1 MiB"));
        }
        let total = HEAD_BYTES + payload as usize;
        if input.len() < total {
            input.reserve(total - input.len());
            return Ok(None);
        }
        let data = input.split_to(total).freeze().slice(HEAD_BYTES..);
        let end = offset.saturating_add(length.into());
        let block = u64::from(BLOCK_BYTES);
        let blocks = offset / block..end / block;
        let command = match kind {
            CMD_DISC => Command::Disconnect,
            CMD_FLUSH => Command::Flush,
            CMD_WRITE | CMD_TRIM | CMD_WRITE_ZEROES if self.export.is_read_only => {
                Command::Refused(Errno::NotPermitted)
            }
            CMD_WRITE | CMD_WRITE_ZEROES if end > self.export.bytes => Command::Refused(Errno::NoSpace),
            // QEMU passes on the unaligned ends of a trim, which is only advice.
            CMD_TRIM if end <= self.export.bytes => {
                let whole = offset.div_ceil(block)..blocks.end;
                if whole.is_empty() { Command::Flush } else { Command::Zero(whole) }
            }
            _ if length == 0 || end > self.export.bytes || !(offset | end).is_multiple_of(block) => {
                Command::Refused(Errno::Invalid)
            }
            CMD_READ if length <= PAYLOAD_BYTES_MAX => Command::Read(blocks),
            CMD_WRITE => Command::Write(blocks, data),
            CMD_WRITE_ZEROES => Command::Zero(blocks),
            CMD_BLOCK_STATUS if self.has_allocation => Command::BlockStatus(blocks),
            _ => Command::Refused(Errno::Invalid),
        };
        Ok(Some(Request { cookie, command }))
    }

    #[must_use]
    pub fn success(&self, cookie: u64) -> Vec<u8> {
        simple(cookie, 0)
    }

    #[must_use]
    pub fn failure(&self, cookie: u64, errno: Errno) -> Vec<u8> {
        if !self.is_structured {
            return simple(cookie, errno as u32);
        }
        let mut reply = structured(cookie, REPLY_ERROR, 6);
        reply.put_u32(errno as u32);
        reply.put_u16(0);
        reply
    }

    /// The bytes that precede the data of a read.
    #[must_use]
    pub fn data_head(&self, cookie: u64, blocks: &Range<u64>) -> Vec<u8> {
        if !self.is_structured {
            return simple(cookie, 0);
        }
        let mut reply = structured(cookie, REPLY_OFFSET_DATA, 8 + (blocks.end - blocks.start) as u32 * BLOCK_BYTES);
        reply.put_u64(blocks.start * u64::from(BLOCK_BYTES));
        reply
    }

    /// Describes the first `count` blocks of those that were asked about.
    #[must_use]
    pub fn block_status(&self, cookie: u64, count: u64, is_hole: bool) -> Vec<u8> {
        let mut reply = structured(cookie, REPLY_BLOCK_STATUS, 12);
        reply.put_u32(ALLOCATION);
        reply.put_u32(count as u32 * BLOCK_BYTES);
        reply.put_u32(if is_hole { STATE_HOLE_AND_ZERO } else { 0 });
        reply
    }
}

fn simple(cookie: u64, error: u32) -> Vec<u8> {
    [&SIMPLE_REPLY_MAGIC.to_be_bytes()[..], &error.to_be_bytes(), &cookie.to_be_bytes()].concat()
}

fn structured(cookie: u64, kind: u16, length: u32) -> Vec<u8> {
    let mut reply = Vec::with_capacity(32);
    reply.put_u32(STRUCTURED_REPLY_MAGIC);
    reply.put_u16(REPLY_FLAG_DONE);
    reply.put_u16(kind);
    reply.put_u64(cookie);
    reply.put_u32(length);
    reply
}
