//! The witness: a small file that says how far the log has been durable. A log whose newest segment is missing, empty or an
//! older copy looks like a shorter log, and only another file can tell the difference.
//!
//! Its first block is synced for each segment, before that takes a frame. The second follows the frames once a tick, without a
//! sync. Both hold a segment's number, an LSN and a checksum. They may lag, but never claim more than is durable.

use base::Mono;
use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;

use crate::api::{DiskOpKind, FileId};
use crate::framing::BLOCK_BYTES;
use crate::io::{Io, Purpose};

pub(crate) const FILE_BYTES: u64 = 2 * BLOCK_BYTES;
/// The bytes of a block that its checksum covers.
const END_BYTES: usize = 16;

/// A point up to which the log has been durable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogEnd {
    pub segment: u64,
    pub lsn: u64,
}

impl LogEnd {
    /// The furthest point that the contents of [`FileId::WITNESS`] name. Damaged blocks name none.
    #[must_use]
    pub fn from_witness(file: &[u8]) -> LogEnd {
        let read = |block: &[u8]| {
            let (mut end, mut rest) = block.split_at_checked(END_BYTES)?;
            (rest.try_get_u32_le() == Ok(crc32c(end)))
                .then(|| LogEnd { segment: end.get_u64_le(), lsn: end.get_u64_le() })
        };
        file.chunks(BLOCK_BYTES as usize).filter_map(read).max().unwrap_or_default()
    }

    /// The contents of a witness that names this point.
    #[must_use]
    pub fn to_witness(self) -> Vec<u8> {
        let mut file = self.encode();
        file.resize(FILE_BYTES as usize, 0);
        file
    }

    fn encode(self) -> Vec<u8> {
        let mut block = Vec::new();
        block.put_u64_le(self.segment);
        block.put_u64_le(self.lsn);
        block.put_u32_le(crc32c(&block));
        block
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Creating,
    Idle,
    Writing(LogEnd),
}

/// Keeps the file up to date.
#[derive(Debug)]
pub(crate) struct Witness {
    step: Step,
    /// By this process.
    written: LogEnd,
    written_at: Option<Mono>,
}

impl Witness {
    pub(crate) fn begin(exists: bool, io: &mut Io) -> Witness {
        if !exists {
            io.issue(DiskOpKind::Create { file: FileId::WITNESS, len: FILE_BYTES }, Purpose::Witness);
        }
        Witness { step: if exists { Step::Idle } else { Step::Creating }, written: LogEnd::default(), written_at: None }
    }

    /// Whether `segment` may take frames. On a full disk it need not wait: only frames can make room.
    pub(crate) fn allows(&self, segment: u64, io: &Io) -> bool {
        self.written.segment >= segment || io.lacks_space_for(&Purpose::Witness)
    }

    pub(crate) fn follow(&mut self, end: LogEnd, io: &mut Io) {
        let sync = end.segment > self.written.segment;
        if self.step != Step::Idle || end == self.written || !sync && self.written_at == Some(io.now) {
            return;
        }
        self.step = Step::Writing(end);
        self.written_at = (!sync).then_some(io.now);
        let offset = if sync { 0 } else { BLOCK_BYTES };
        let data = vec![Bytes::from(end.encode())];
        io.issue(DiskOpKind::Write { file: FileId::WITNESS, offset, data, sync }, Purpose::Witness);
    }

    pub(crate) fn done(&mut self) {
        if let Step::Writing(end) = std::mem::replace(&mut self.step, Step::Idle) {
            self.written = end;
        }
    }
}
