//! Reads entries and parts of checkpoints.
//!
//! A group's entries lie among those of others, so one request may need several disk reads. Everything that comes from
//! the disk is verified, except for what a record batch's own checksum covers. A damaged record is not overwritten, because
//! its block also holds others. A sound copy stands in for it until its segment has left the WAL.

use std::collections::BTreeMap;

use base::{GroupId, limits};
use bytes::Bytes;
use crc32c::crc32c;
use wire::Entry;

use crate::api::{CheckpointPart, DamagedRecord, DiskOpKind, FileId, JournalError, Output, ReadError, corrupt};
use crate::check::RecordCheck;
use crate::framing::{BLOCK_BYTES, COPY_BYTES_MAX, segment_check, take_entry};
use crate::index::Place;
use crate::io::{Io, Purpose};
use crate::limits::{WAL_READ_GAP_BYTES, WAL_READ_PIECES_MAX, WAL_SCATTERED_PIECE_BYTES};
use crate::table::{Group, Table};
use crate::view::View;

/// One disk read that serves some entries of a job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stretch {
    job: u64,
    pub segment: u64,
    pub may_fail: bool,
    offset: u64,
    len: usize,
    /// (slot of the job, index, place).
    wanted: Vec<(usize, u64, Place)>,
    /// The parts of it that lie far apart, and their bytes.
    pieces: usize,
    piece_bytes: usize,
}

/// One disk read of a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    token: u64,
    group: GroupId,
    pub file: FileId,
    pub may_fail: bool,
    /// Where the read begins, at a chunk.
    from: u64,
    len: usize,
    /// What its chunks' checksums must be.
    chunks: Vec<u32>,
    /// What was asked for; `data` is filled in.
    part: CheckpointPart,
    want: usize,
}

/// Who gets what was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reads {
    /// A caller, with its token.
    Caller(u64),
    /// The same, but a damaged record only ends the read.
    Probe(u64),
    /// The journal itself, to move a log.
    Relocation,
}

#[derive(Debug)]
struct Job {
    by: Reads,
    group: GroupId,
    slots: Vec<Option<Entry>>,
    /// Disk reads under way.
    left: usize,
    /// All that they have brought so far was verified.
    verified: bool,
    /// The damaged record with the lowest index.
    damaged: Option<(u64, Place)>,
}

/// Reads under way.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    jobs: BTreeMap<u64, Job>,
    next: u64,
    /// Sound copies, by the segment and offset of their damaged records.
    substitutes: BTreeMap<(u64, u32), Entry>,
}

/// A range of a group's log to be read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    pub by: Reads,
    pub group: GroupId,
    pub low: u64,
    pub high: u64,
    pub bytes_max: usize,
}

impl Stretch {
    fn of(job: u64, slot: usize, index: u64, place: Place) -> Self {
        let (segment, offset, len) = (place.segment, u64::from(place.offset), place.record_bytes());
        Stretch {
            job,
            segment,
            may_fail: true,
            offset,
            len,
            wanted: vec![(slot, index, place)],
            pieces: 1,
            piece_bytes: len,
        }
    }

    fn check(&self) -> RecordCheck {
        segment_check(self.segment, self.wanted.iter().map(|(.., place)| self.span(*place)).collect())
    }

    pub(crate) fn issue(self, io: &mut Io) {
        let check = self.check();
        let read =
            DiskOpKind::ReadRecords { file: FileId::Wal(self.segment), offset: self.offset, len: self.len, check };
        io.issue(read, Purpose::Entries(self));
    }

    /// The bytes of the read that a record takes.
    fn span(&self, place: Place) -> std::ops::Range<usize> {
        let start = (u64::from(place.offset) - self.offset) as usize;
        start..start + place.record_bytes()
    }

    /// The bytes between its end and a place behind it in the same segment.
    fn gap_before(&self, place: Place) -> Option<u64> {
        u64::from(place.offset).checked_sub(self.offset + self.len as u64).filter(|_| place.segment == self.segment)
    }

    fn has_small_pieces(&self) -> bool {
        self.piece_bytes < self.pieces * WAL_SCATTERED_PIECE_BYTES
    }
}

impl Reader {
    /// Begins a read. Returns the segments it reads, which must stay until their stretches are done.
    pub(crate) fn read(&mut self, range: Range, view: Option<&View>, table: &Table, io: &mut Io) -> Vec<u64> {
        let answer = |result, io: &mut Io| {
            if let Reads::Caller(token) | Reads::Probe(token) = range.by {
                io.output(Output::Read { token, result, verified: false });
            }
        };
        let refuse = |error: ReadError, io: &mut Io| answer(Err(error), io);
        let Some(view) = view else {
            refuse(ReadError::Unknown, io);
            return Vec::new();
        };
        if range.low < view.first() {
            refuse(ReadError::Compacted(range.low), io);
            return Vec::new();
        }
        if range.low >= view.next() {
            refuse(ReadError::Beyond(range.low), io);
            return Vec::new();
        }
        let high = range.high.clamp(range.low, view.next() - 1);
        let (slots, stretches) = self.plan(Range { high, ..range }, view, table.get(range.group));
        if stretches.is_empty() {
            answer(Ok(slots.into_iter().flatten().collect()), io);
            return Vec::new();
        }
        self.jobs.insert(
            self.next,
            Job { by: range.by, group: range.group, slots, left: stretches.len(), verified: true, damaged: None },
        );
        self.next += 1;
        let segments = stretches.iter().map(|stretch| stretch.segment).collect();
        for stretch in stretches {
            Stretch { may_fail: !matches!(range.by, Reads::Caller(_)), ..stretch }.issue(io);
        }
        segments
    }

    fn plan(&self, range: Range, view: &View, group: Option<&Group>) -> (Vec<Option<Entry>>, Vec<Stretch>) {
        let (mut slots, mut stretches) = (Vec::new(), Vec::<Stretch>::new());
        // What is returned, and what is read for it: a group that wrote little lies scattered among the others.
        let (mut bytes, mut read) = (0usize, 0usize);
        let mut pieces_left =
            WAL_READ_PIECES_MAX.max(range.bytes_max.min(limits::LOG_READ_BYTES_MAX) / BLOCK_BYTES as usize);
        for index in range.low..=range.high {
            let (size, entry, place) = match view.in_memory(index) {
                Some(entry) => (entry.data.len(), Some(entry.clone()), None),
                None => {
                    let place = group.and_then(|group| group.log.place(index));
                    let place = place.expect("what is readable is in memory or indexed");
                    (place.bytes as usize, None, Some(place))
                }
            };
            bytes = bytes.saturating_add(size);
            if bytes.max(read) > range.bytes_max && !slots.is_empty() {
                break;
            }
            if let Some(place) = place {
                let slot = slots.len();
                let gap = stretches.last().and_then(|stretch| stretch.gap_before(place));
                let read_along = gap.filter(|gap| *gap <= WAL_READ_GAP_BYTES);
                let new_pieces = usize::from(read_along.is_none());
                let new_bytes = read_along.unwrap_or(0) as usize + place.record_bytes();
                let Some(left) = pieces_left.checked_sub(new_pieces) else { break };
                pieces_left = left;
                read += new_bytes;
                match stretches.last_mut().filter(|it| read_along.is_some() || gap.is_some() && it.has_small_pieces()) {
                    Some(stretch) => {
                        stretch.len = stretch.span(place).end;
                        stretch.wanted.push((slot, index, place));
                        stretch.pieces += new_pieces;
                        stretch.piece_bytes += new_bytes;
                    }
                    None => stretches.push(Stretch::of(self.next, slot, index, place)),
                }
            }
            slots.push(entry);
        }
        (slots, stretches)
    }

    pub(crate) fn substitute(&mut self, group: &Group, entry: Entry) {
        if let Some(place) = group.log.place(entry.index)
            && group.log.term_at(entry.index, place) == Some(entry.term)
        {
            self.substitutes.insert((place.segment, place.offset), entry);
        }
    }

    pub(crate) fn forget_substitutes_below(&mut self, segment: u64) {
        self.substitutes.retain(|(of, _), _| *of >= segment);
    }

    /// Divides a stretch that the disk could not read, so that a bad sector costs only the records around it.
    pub(crate) fn halve(&mut self, stretch: &Stretch) -> Option<[Stretch; 2]> {
        if !stretch.may_fail || stretch.wanted.len() < 2 || stretch.len as u64 <= BLOCK_BYTES {
            return None;
        }
        self.jobs.get_mut(&stretch.job).expect("a stretch belongs to a job").left += 1;
        let halves: [_; 2] = stretch.wanted.split_at(stretch.wanted.len() / 2).into();
        Some(halves.map(|wanted| {
            let start = stretch.span(wanted[0].2).start;
            let end = stretch.span(wanted[wanted.len() - 1].2).end;
            Stretch { offset: stretch.offset + start as u64, len: end - start, wanted: wanted.to_vec(), ..*stretch }
        }))
    }

    /// Takes what a stretch read. Returns entries that the journal itself asked for, once all are there.
    ///
    /// # Errors
    /// If it is not what was written.
    pub(crate) fn entries_done(
        &mut self,
        stretch: Stretch,
        data: &Bytes,
        verified: bool,
        table: &Table,
        io: &mut Io,
    ) -> Result<Option<Vec<Entry>>, JournalError> {
        let job = self.jobs.get_mut(&stretch.job).expect("a stretch belongs to a job");
        job.verified &= verified;
        let check = stretch.check();
        let has_other_bytes = !check.is_scattered();
        for (&(slot, index, place), span) in stretch.wanted.iter().zip(check.places()) {
            if let Some(sound) = self.substitutes.get(&(place.segment, place.offset)) {
                job.slots[slot] = Some(sound.clone());
                continue;
            }
            let mut span = data.slice_ref(data.get(span).unwrap_or_default());
            let Some(mut entry) = take_entry(&mut span, stretch.segment, (job.group, index), verified) else {
                job.damaged = job.damaged.filter(|(lowest, _)| *lowest < index).or(Some((index, place)));
                break;
            };
            // A small entry is copied, so that it does not hold the whole stretch in memory.
            if has_other_bytes && entry.data.len() <= COPY_BYTES_MAX {
                entry.data = Bytes::copy_from_slice(&entry.data);
            }
            job.slots[slot] = Some(entry);
        }
        job.left -= 1;
        if job.left > 0 {
            return Ok(None);
        }
        let job = self.jobs.remove(&stretch.job).expect("it was just there");
        let entries: Vec<_> = job.slots.into_iter().map_while(|entry| entry).collect();
        let damaged = job.damaged.map(|(index, place)| DamagedRecord {
            group: job.group,
            index,
            term: table.get(job.group).and_then(|group| group.log.term_at(index, place)),
            segment: place.segment,
            offset: place.offset.into(),
        });
        match (job.by, damaged) {
            (Reads::Caller(_), Some(record)) => return Err(record.into()),
            (Reads::Relocation, None) => return Ok(Some(entries)),
            (Reads::Relocation, Some(record)) => {
                io.output(Output::MoveBlocked(record));
                return Ok(Some(Vec::new()));
            }
            (Reads::Probe(token), Some(record)) if entries.is_empty() => {
                io.output(Output::Read { token, result: Err(ReadError::Record(record)), verified: false });
            }
            (Reads::Caller(token) | Reads::Probe(token), _) => {
                io.output(Output::Read { token, result: Ok(entries), verified: job.verified })
            }
        }
        Ok(None)
    }
}

/// Begins a read of a checkpoint; returns its file, which must stay until the read is done.
pub(crate) fn read_checkpoint(
    by: Reads,
    id: GroupId,
    (offset, len): (u64, usize),
    group: Option<&Group>,
    io: &mut Io,
) -> Option<FileId> {
    let (Reads::Caller(token) | Reads::Probe(token)) = by else { unreachable!("no checkpoint is relocated") };
    let Some(group) = group else {
        io.output(Output::CheckpointRead { token, result: Err(ReadError::Unknown) });
        return None;
    };
    let total = group.checkpoint_bytes;
    if offset > total {
        io.output(Output::CheckpointRead { token, result: Err(ReadError::Beyond(offset)) });
        return None;
    }
    let (meta, crc) = (group.checkpoint.clone(), group.checkpoint_crc);
    let part = CheckpointPart { meta, offset, data: Bytes::new(), total, crc };
    let want = len.min(limits::LOG_READ_BYTES_MAX).min(usize::try_from(total - offset).unwrap_or(usize::MAX));
    let file = match group.file(id) {
        Some(file) if want > 0 => file,
        _ => {
            io.output(Output::CheckpointRead { token, result: Ok(part) });
            return None;
        }
    };
    let chunk = limits::CHECKPOINT_CHUNK_BYTES as u64;
    let (first, last) = (offset / chunk, (offset + want as u64).div_ceil(chunk));
    let (from, to) = (first * chunk, (last * chunk).min(total));
    let chunks = group.checkpoint_chunks[first as usize..last as usize].to_vec();
    let read = Part {
        token,
        group: id,
        file,
        may_fail: by == Reads::Probe(token),
        from,
        len: (to - from) as usize,
        chunks,
        part,
        want,
    };
    io.issue(DiskOpKind::Read { file, offset: from, len: read.len }, Purpose::CheckpointPart(Box::new(read)));
    Some(file)
}

/// Takes what the read gave.
///
/// # Errors
/// If it is not what was written.
pub(crate) fn checkpoint_done(read: Part, data: &Bytes, io: &mut Io) -> Result<(), JournalError> {
    let mut sums = data.chunks(limits::CHECKPOINT_CHUNK_BYTES).map(crc32c);
    let bad = read.chunks.iter().position(|sum| sums.next() != Some(*sum));
    if let Some(at) = bad.or((data.len() != read.len).then_some(0)) {
        let offset = read.from + (at * limits::CHECKPOINT_CHUNK_BYTES) as u64;
        let error = corrupt(read.file, offset, format!("the checkpoint of group {} has changed on disk", read.group));
        if !read.may_fail {
            return Err(error);
        }
        io.output(Output::CheckpointRead { token: read.token, result: Err(ReadError::Damaged(error.to_string())) });
        return Ok(());
    }
    let at = (read.part.offset - read.from) as usize;
    let part = CheckpointPart { data: data.slice(at..at + read.want), ..read.part };
    io.output(Output::CheckpointRead { token: read.token, result: Ok(part) });
    Ok(())
}
