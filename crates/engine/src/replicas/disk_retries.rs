//! Repeats disk operations whose errors may pass, before the journal or the archive hears of them.
//!
//! A read can fail because the process is out of descriptors, or because a controller resets. Neither means that data is
//! damaged. A lasting error is usually one bad sector, which must not cost the whole megabyte around it. The archive's read is then
//! repeated block by block, with zeros for the blocks that fail. Checksums then show exactly which records are damaged.
//!
//! A patch first reads its blocks. One that stays unreadable is replaced by zeros, which makes the disk replace its sector.
//!
//! A write that has failed is never repeated, except for lack of space: nobody knows what it has left on the disk.

use std::collections::BTreeMap;

use base::{Millis, Mono};
use journal::{BLOCK_BYTES, DiskDone, DiskError, DiskOp, DiskOpKind, OpId};

/// The pauses between the attempts of a read.
const PAUSES: [Millis; 3] = [Millis(50), Millis(200), Millis(800)];
/// The pause while descriptors, memory or space are lacking.
const SHORTAGE_PAUSE: Millis = Millis(200);
/// A read with more bad blocks fails as a whole. A disk may take seconds for each.
const BAD_BLOCKS_MAX: usize = 16;

type Outcome = Result<DiskDone, DiskError>;

enum Attempt {
    Whole { failures: usize },
    ByBlocks { data: Vec<u8>, bad_blocks: usize },
}

struct Watched {
    kind: DiskOpKind,
    attempt: Attempt,
}

#[derive(PartialEq, Eq, Debug)]
#[must_use]
pub(super) enum Completion {
    /// The operation's owner gets this.
    Final(Outcome),
    /// The disk has to carry this out, under the same id.
    Continue(DiskOpKind),
    Postponed,
}

#[derive(Default)]
pub(super) struct DiskRetries {
    watched: BTreeMap<OpId, Watched>,
    postponed: Vec<(Mono, DiskOp)>,
}

impl Watched {
    /// The read of the next block, and its length.
    fn next_block(&self) -> Option<(DiskOpKind, usize)> {
        let Attempt::ByBlocks { data, .. } = &self.attempt else { return None };
        let (DiskOpKind::Read { file, offset, len } | DiskOpKind::ReadRecords { file, offset, len, .. }) = self.kind
        else {
            return None;
        };
        let unread = match &self.kind {
            DiskOpKind::ReadRecords { check, .. } if check.is_scattered() => {
                let (span, place) = check.spans.iter().zip(check.places()).find(|(_, place)| place.end > data.len())?;
                span.start + data.len() - place.start..span.end
            }
            _ => data.len()..len,
        };
        let offset = offset + unread.start as u64;
        let len = unread.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize);
        (len > 0).then_some((DiskOpKind::Read { file, offset, len }, len))
    }

    fn current(&self) -> DiskOpKind {
        self.next_block().map_or_else(|| self.kind.clone(), |(read, _)| read)
    }

    fn on_block(&mut self, outcome: Outcome) -> Completion {
        let wanted = self.next_block().map_or(0, |(_, len)| len);
        let Attempt::ByBlocks { data, bad_blocks } = &mut self.attempt else { unreachable!("no block was read") };
        let before = data.len();
        match outcome {
            Ok(DiskDone::Data(block)) => data.extend_from_slice(&block),
            Err(DiskError::BadSector(_)) if *bad_blocks < BAD_BLOCKS_MAX => {
                *bad_blocks += 1;
                data.resize(before + wanted, 0);
            }
            other => return Completion::Final(other),
        }
        let is_at_end_of_file = data.len() < before + wanted;
        match (self.next_block().filter(|_| !is_at_end_of_file), &mut self.attempt, &self.kind) {
            (Some((read, _)), ..) => Completion::Continue(read),
            (None, Attempt::ByBlocks { data, .. }, DiskOpKind::ReadRecords { .. }) => {
                Completion::Final(Ok(DiskDone::Records { data: std::mem::take(data).into(), verified: false }))
            }
            (None, Attempt::ByBlocks { data, .. }, _) => {
                Completion::Final(Ok(DiskDone::Data(std::mem::take(data).into())))
            }
            (None, Attempt::Whole { .. }, _) => unreachable!("it was matched above"),
        }
    }
}

impl DiskRetries {
    /// Takes note of an operation that goes to the disk. The journal waits for space by itself.
    pub fn watch(&mut self, op: &DiskOp) {
        // Of the archive's new files, only an index that is made again begins with a length.
        let needs_space = matches!(
            op.kind,
            DiskOpKind::Remove { .. } | DiskOpKind::Patch { .. } | DiskOpKind::Create { len: 1.., .. }
        );
        if op.kind.only_reads() || needs_space && op.id.0 >= archive::FIRST_OP {
            self.watched.insert(op.id, Watched { kind: op.kind.clone(), attempt: Attempt::Whole { failures: 0 } });
        }
    }

    pub fn complete(&mut self, id: OpId, outcome: Outcome, now: Mono) -> Completion {
        let Some(mut watched) = self.watched.remove(&id) else { return Completion::Final(outcome) };
        // What is read from the WAL may be written again and its source recycled, which would make the zeros permanent.
        let may_have_zeros = id.0 >= archive::FIRST_OP && matches!(outcome, Err(DiskError::BadSector(_)));
        let has_read_failed = outcome.is_err() && watched.kind.only_reads()
            || may_have_zeros && matches!(watched.kind, DiskOpKind::Patch { .. });
        let mut postpone = |pause: Millis, kind: DiskOpKind| {
            self.postponed.push((now.plus(pause), DiskOp { id, kind }));
            Completion::Postponed
        };
        let completion = match watched.attempt {
            _ if matches!(outcome, Err(DiskError::Full | DiskError::Exhausted(_))) => {
                postpone(SHORTAGE_PAUSE, watched.current())
            }
            Attempt::ByBlocks { .. } => watched.on_block(outcome),
            Attempt::Whole { failures } if has_read_failed && failures < PAUSES.len() => {
                watched.attempt = Attempt::Whole { failures: failures + 1 };
                postpone(PAUSES[failures], watched.current())
            }
            Attempt::Whole { .. } if may_have_zeros => match &mut watched.kind {
                DiskOpKind::Read { .. } | DiskOpKind::ReadRecords { .. } => {
                    watched.attempt = Attempt::ByBlocks { data: Vec::new(), bad_blocks: 0 };
                    Completion::Continue(watched.current())
                }
                DiskOpKind::Patch { zeroes_bad_blocks, .. } if !*zeroes_bad_blocks => {
                    *zeroes_bad_blocks = true;
                    Completion::Continue(watched.current())
                }
                _ => Completion::Final(outcome),
            },
            Attempt::Whole { .. } => Completion::Final(outcome),
        };
        if !matches!(completion, Completion::Final(_)) {
            self.watched.insert(id, watched);
        }
        completion
    }

    /// The operations whose pause is over.
    pub fn take_due(&mut self, now: Mono) -> impl Iterator<Item = DiskOp> {
        self.postponed.extract_if(.., move |(due, _)| *due <= now).map(|(_, op)| op)
    }
}

#[cfg(test)]
mod tests {
    use journal::FileId;

    use super::*;

    const OF_ARCHIVE: OpId = OpId(archive::FIRST_OP);
    const READ: DiskOpKind = DiskOpKind::Read { file: FileId::Pinned(1), offset: 96, len: 100_000 };

    /// Runs an operation on a file of sevens. `fails` gets the number of the attempt and the bytes that it reads.
    fn run(id: OpId, mut kind: DiskOpKind, fails: impl Fn(u64, std::ops::Range<u64>) -> Option<DiskError>) -> Outcome {
        let mut retries = DiskRetries::default();
        retries.watch(&DiskOp { id, kind: kind.clone() });
        for attempt in 0..1_000 {
            let (offset, len) = if let DiskOpKind::Read { offset, len, .. } = kind { (offset, len) } else { (0, 0) };
            let outcome =
                fails(attempt, offset..offset + len as u64).map_or(Ok(DiskDone::Data(vec![7; len].into())), Err);
            kind = match retries.complete(id, outcome, Mono(0)) {
                Completion::Final(outcome) => return outcome,
                Completion::Continue(next) => next,
                Completion::Postponed => {
                    assert_eq!(retries.take_due(Mono(0)).count(), 0);
                    retries.take_due(Mono(u64::MAX)).next().expect("it waits").kind
                }
            };
        }
        panic!("it never ends");
    }

    fn eio() -> DiskError {
        DiskError::BadSector("input/output error".into())
    }

    #[test]
    fn passing_errors_are_not_reported() {
        let sound = run(OpId(1), READ, |_, _| None);
        assert_eq!(run(OpId(1), READ, |attempt, _| (attempt < 3).then(eio)), sound);
        assert_eq!(
            run(OpId(1), READ, |attempt, _| (attempt < 99).then(|| DiskError::Exhausted("EMFILE".into()))),
            sound
        );
        let remove = DiskOpKind::Remove { file: FileId::Pinned(1) };
        assert!(run(OF_ARCHIVE, remove.clone(), |attempt, _| (attempt < 99).then_some(DiskError::Full)).is_ok());
        assert_eq!(run(OF_ARCHIVE, remove, |attempt, _| (attempt == 0).then(eio)), Err(eio()));
    }

    #[test]
    fn a_patch_zeroes_only_a_block_that_stays_unreadable() {
        let patch = |zeroes_bad_blocks| DiskOpKind::Patch {
            file: FileId::Pinned(1),
            offset: 0,
            data: "x".into(),
            zeroes_bad_blocks,
        };
        let mut retries = DiskRetries::default();
        retries.watch(&DiskOp { id: OF_ARCHIVE, kind: patch(false) });
        let mut fail = || retries.complete(OF_ARCHIVE, Err(eio()), Mono(0));
        assert!(PAUSES.iter().all(|_| fail() == Completion::Postponed));
        assert_eq!([fail(), fail()], [Completion::Continue(patch(true)), Completion::Final(Err(eio()))]);
    }

    #[test]
    fn a_bad_sector_costs_one_block_of_the_archive() {
        let bad = |_, bytes: std::ops::Range<u64>| bytes.contains(&5_000).then(eio);
        let mut expected = vec![7; 100_000];
        expected[4_000..8_096].fill(0);
        assert!(run(OF_ARCHIVE, READ, bad) == Ok(DiskDone::Data(expected.into())));
        assert_eq!(run(OpId(1), READ, bad), Err(eio()));
        assert_eq!(run(OF_ARCHIVE, READ, |_, _| Some(eio())), Err(eio()));
        let missing = DiskError::Io("no such file".into());
        assert_eq!(run(OF_ARCHIVE, READ, |attempt, _| (attempt < 9).then(|| missing.clone())), Err(missing));
    }

    #[test]
    fn a_scattered_read_is_repeated_only_for_its_spans() {
        let file = journal::FileId::Pinned(1);
        let kind = DiskOpKind::ReadRecords {
            file,
            offset: 4_000,
            len: 90_010,
            check: journal::segment_check(1, vec![0..100, 90_000..90_010]),
        };
        let mut watched = Watched { kind, attempt: Attempt::ByBlocks { data: Vec::new(), bad_blocks: 0 } };
        let [.., last] = [(4_000, 96), (4_096, 4), (94_000, 10)].map(|(offset, len)| {
            assert_eq!(watched.current(), DiskOpKind::Read { file, offset, len });
            watched.on_block(Ok(DiskDone::Data(vec![1; len].into())))
        });
        assert_eq!(last, Completion::Final(Ok(DiskDone::Records { data: vec![1; 110].into(), verified: false })));
    }
}
