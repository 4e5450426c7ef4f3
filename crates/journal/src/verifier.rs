//! Reads the frames of the WAL as the next start will, while the node still runs.
//!
//! Only recovery reads votes, frame heads and replaced entries, and it refuses to start if one is damaged. A running journal
//! has in memory all that they say, so it can still replace the segment.

use crate::api::{DiskOpKind, FileId, Verified, corrupt};
use crate::framing::BLOCK_BYTES;
use crate::scan::{FrameScan, Scanned};
use crate::segment::Header;

/// One pass over the segments.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub segment: u64,
    /// The segment and offset up to which the WAL was durable when the pass began.
    end: (u64, u64),
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// `previous` has the offset and the LSN at which the frames of the previous segment ended.
    Header {
        previous: Option<(u64, u64)>,
    },
    Frames {
        scan: FrameScan,
        lsn: u64,
    },
}

impl Verifier {
    pub(crate) fn new(end: (u64, u64)) -> Verifier {
        Verifier { segment: 0, end, step: Step::Header { previous: None } }
    }

    /// The next read, in a segment from `oldest` on. `None` if the WAL has left all segments of this pass.
    pub(crate) fn next_read(&mut self, oldest: u64) -> Option<DiskOpKind> {
        if self.segment < oldest {
            *self = Verifier { segment: oldest, ..Verifier::new(self.end) };
        }
        let (offset, len) = match &self.step {
            Step::Header { .. } => (0, BLOCK_BYTES as usize),
            Step::Frames { scan, .. } => scan.wanted(),
        };
        (self.segment <= self.end.0).then_some(DiskOpKind::Read { file: FileId::Wal(self.segment), offset, len })
    }

    pub(crate) fn on_read(&mut self, data: &[u8]) -> Verified {
        let is_last = self.segment == self.end.0;
        match &mut self.step {
            Step::Header { previous } => {
                let Ok(Some(header)) = Header::decode(data, self.segment) else { return damaged(self.segment, 0) };
                if let Some((offset, _)) = previous.filter(|(_, lsn)| *lsn < header.first_lsn) {
                    return damaged(self.segment - 1, offset);
                }
                let scan = FrameScan::new(self.segment, if is_last { self.end.1 } else { header.bytes });
                self.step = Step::Frames { scan, lsn: header.first_lsn };
            }
            Step::Frames { scan, .. } if data.len() < scan.wanted().1 => return damaged(self.segment, scan.wanted().0),
            Step::Frames { scan, lsn } => {
                scan.feed(data);
                loop {
                    // Damage within a batch does not keep the node from starting.
                    scan.retry_as_durable();
                    match scan.next(*lsn) {
                        Scanned::More => return Verified::Partly,
                        Scanned::Frame { head, .. } => *lsn = head.last_lsn + 1,
                        Scanned::End if !is_last => break,
                        Scanned::End if scan.offset() == self.end.1 => return Verified::Wholly,
                        Scanned::End => return damaged(self.segment, scan.offset()),
                    }
                }
                self.step = Step::Header { previous: Some((scan.offset(), *lsn)) };
                self.segment += 1;
            }
        }
        Verified::Partly
    }
}

fn damaged(segment: u64, offset: u64) -> Verified {
    Verified::Damaged(corrupt(FileId::Wal(segment), offset, "a write cannot be read back"))
}
