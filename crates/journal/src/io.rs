//! Disk operations complete in any order, and may find the disk full. This module remembers the purpose of each one,
//! and retries those that wait for space.

use std::collections::{BTreeMap, VecDeque};

use base::Mono;
use base::simulation::{Mark, Plant, mark, planted};

use crate::api::{DiskDone, DiskError, DiskOp, DiskOpKind, FileId, JournalError, OpId, Output};
use crate::limits::DISK_FULL_RETRY;

/// What an operation is for, and so who is told of its completion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// A step of recovery.
    Recovery(crate::recovery::DiskRequest),
    /// The frame with this number is written.
    Frame(u64),
    /// A spare gets the name of the next segment.
    SegmentRename,
    /// The next segment gets its header and states.
    SegmentOpen,
    /// A file of the log is removed.
    SegmentRemove,
    /// A segment gets its hard link.
    SegmentLink(u64),
    /// A segment loses the hard link that a failed attempt may have left.
    SegmentUnlink(u64),
    /// A pinned WAL segment loses the name `wal-N`.
    SegmentRetire(u64),
    /// The witness is made or written.
    Witness,
    /// A new spare is made.
    SpareCreate(u64),
    /// A segment becomes a spare.
    SpareRecycle(u64),
    /// A step of the checkpoint file with this number in the queue.
    CheckpointFile(u64),
    /// The next step of the duplicator.
    Duplicate,
    RemoveFile(FileId),
    /// A stretch of a segment for a read of entries.
    Entries(crate::reader::Stretch),
    /// A part of a checkpoint.
    CheckpointPart(Box<crate::reader::Part>),
    /// A piece of this segment is read for the verifier.
    Frames(u64),
    Uncache,
}

impl Purpose {
    /// Whether a failure is reported as damage, and does not stop the journal.
    fn may_fail(&self, error: &DiskError) -> bool {
        match self {
            Purpose::Entries(stretch) => stretch.may_fail,
            Purpose::CheckpointPart(part) => part.may_fail,
            Purpose::Recovery(crate::recovery::DiskRequest::Checkpoint) => matches!(error, DiskError::BadSector(_)),
            Purpose::Frames(_) | Purpose::Uncache | Purpose::Duplicate => true,
            _ => false,
        }
    }
}

#[derive(Debug)]
struct PendingOp {
    kind: DiskOpKind,
    purpose: Purpose,
    /// The disk was full for it before.
    starved: bool,
}

/// Operations and outputs.
#[derive(Debug, Default)]
pub(crate) struct Io {
    next: u64,
    in_flight: BTreeMap<OpId, PendingOp>,
    waiting: Vec<PendingOp>,
    retry_at: Option<Mono>,
    full: bool,
    outputs: VecDeque<Output>,
    pub(crate) now: Mono,
}

impl Io {
    pub(crate) fn issue(&mut self, kind: DiskOpKind, purpose: Purpose) {
        self.launch(PendingOp { kind, purpose, starved: false });
    }

    fn launch(&mut self, op: PendingOp) {
        self.next += 1;
        let id = OpId(self.next);
        self.outputs.push_back(Output::Disk(DiskOp { id, kind: op.kind.clone() }));
        self.in_flight.insert(id, op);
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Takes a completion. `None`: the operation waits for space.
    ///
    /// # Errors
    /// The operation has failed, not for lack of space, and the journal cannot do without it.
    ///
    /// # Panics
    /// If no such operation is under way: its owner no longer knows what the disk did, so nothing may be believed.
    pub(crate) fn settle(
        &mut self,
        id: OpId,
        result: Result<DiskDone, DiskError>,
    ) -> Result<Option<(Purpose, DiskDone)>, JournalError> {
        let op = self.in_flight.remove(&id);
        let mut op = op.unwrap_or_else(|| panic!("{id:?} is not under way: completed twice, or never issued"));
        let failed = |reason: String| JournalError::Disk { operation: op.kind.to_string(), reason };
        match result {
            Ok(done) if answers(&op.kind, &done) => {
                self.show_full();
                Ok(Some((op.purpose, done)))
            }
            Ok(_) => Err(failed("the disk answered another kind of operation".into())),
            Err(DiskError::Io(_))
                if planted(Plant::WriteErrorsIgnored) && matches!(op.kind, DiskOpKind::Write { .. }) =>
            {
                Ok(Some((op.purpose, DiskDone::Done)))
            }
            Err(error) if op.purpose.may_fail(&error) => Ok(Some((op.purpose, DiskDone::Data(bytes::Bytes::new())))),
            Err(DiskError::Io(reason) | DiskError::Exhausted(reason) | DiskError::BadSector(reason)) => {
                Err(failed(reason))
            }
            Err(DiskError::Full) => {
                mark(Mark::OperationWaitedForSpace);
                op.starved = true;
                self.waiting.push(op);
                self.retry_at.get_or_insert(self.now.plus(DISK_FULL_RETRY));
                self.show_full();
                Ok(None)
            }
        }
    }

    /// Tries again what waits for space, if it is time.
    pub(crate) fn retry(&mut self) {
        if self.retry_at.is_none_or(|at| at > self.now) {
            return;
        }
        self.retry_at = None;
        for op in std::mem::take(&mut self.waiting) {
            self.launch(op);
        }
    }

    /// Gives up an operation that waits for space; `false` if it does not wait.
    pub(crate) fn cancel_waiting(&mut self, purpose: &Purpose) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|op| op.purpose != *purpose);
        self.show_full();
        self.waiting.len() < before
    }

    fn show_full(&mut self) {
        let full = !self.waiting.is_empty() || self.in_flight.values().any(|op| op.starved);
        if full != self.full {
            self.full = full;
            self.outputs.push_back(Output::DiskFull(full));
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    pub(crate) fn lacks_space_for(&self, purpose: &Purpose) -> bool {
        self.starved().any(|starved| starved == purpose)
    }

    pub(crate) fn under_way(&self) -> impl Iterator<Item = &Purpose> {
        self.in_flight.values().map(|op| &op.purpose)
    }

    /// The purposes of the operations that have found the disk full.
    pub(crate) fn starved(&self) -> impl Iterator<Item = &Purpose> {
        self.waiting.iter().chain(self.in_flight.values()).filter(|op| op.starved).map(|op| &op.purpose)
    }

    /// Whether nothing is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.waiting.is_empty()
    }

    /// Stops everything: completions that still come are of no interest.
    pub(crate) fn fail(&mut self, error: JournalError) {
        self.in_flight.clear();
        self.waiting.clear();
        self.retry_at = None;
        self.outputs.retain(|output| !matches!(output, Output::Disk(_)));
        self.outputs.push_back(Output::Fatal(error));
    }
}

fn answers(kind: &DiskOpKind, done: &DiskDone) -> bool {
    match kind {
        DiskOpKind::List => matches!(done, DiskDone::Listed(_)),
        DiskOpKind::Read { .. } => matches!(done, DiskDone::Data(_)),
        DiskOpKind::ReadRecords { .. } => matches!(done, DiskDone::Records { .. }),
        _ => matches!(done, DiskDone::Done),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(io: &mut Io) -> OpId {
        let file = FileId::Spare(1);
        io.issue(DiskOpKind::Create { file, len: 4096 }, Purpose::SpareCreate(1));
        match io.poll() {
            Some(Output::Disk(op)) => op.id,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_full_disk_is_shown_once_and_tried_again_until_there_is_space() {
        let mut io = Io::default();
        let first = create(&mut io);
        assert_eq!(io.settle(first, Err(DiskError::Full)), Ok(None));
        assert_eq!(io.poll(), Some(Output::DiskFull(true)));
        io.now = Mono(199_000_000);
        io.retry();
        assert_eq!(io.poll(), None, "too early");
        io.now = Mono(200_000_000);
        io.retry();
        let Some(Output::Disk(op)) = io.poll() else { panic!("not tried again") };
        assert_eq!(io.settle(op.id, Err(DiskError::Full)), Ok(None));
        assert_eq!(io.poll(), None, "shown already");
        io.now = Mono(400_000_000);
        io.retry();
        let Some(Output::Disk(op)) = io.poll() else { panic!("not tried again") };
        assert_eq!(io.settle(op.id, Ok(DiskDone::Done)), Ok(Some((Purpose::SpareCreate(1), DiskDone::Done))));
        assert_eq!(io.poll(), Some(Output::DiskFull(false)));
    }

    #[test]
    fn other_failures_name_the_operation() {
        let mut io = Io::default();
        let op = create(&mut io);
        let error = io.settle(op, Err(DiskError::Io("bad sector".into()))).expect_err("fatal");
        assert!(error.to_string().contains("creating spare-"), "{error}");
        let op = create(&mut io);
        assert!(io.settle(op, Ok(DiskDone::Listed(Vec::new()))).is_err());
    }

    #[test]
    #[should_panic(expected = "not under way")]
    fn a_completion_of_nothing_is_a_programmers_error() {
        let _ = Io::default().settle(OpId(9), Ok(DiskDone::Done));
    }
}
