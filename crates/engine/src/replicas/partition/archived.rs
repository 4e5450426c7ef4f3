//! Entries that have left the WAL are not replayed at a start. So a partition's checkpoint has the state that they
//! produced, and lists the archive files that hold them.
//!
//! ```text
//!  deleted   compacted            archive                        log
//!          | file      | origin | file    | file    | archived | entries ...
//! ```

mod amendments;

use archive::Outline;
use base::simulation::{Plant, planted};
use bytes::Bytes;
use journal::RecoveredGroup;
use minicbor::{Decode, Encode};
use stream::{Partition, PartitionSnapshot};
use wire::{Entry, EntryKind, MembershipChange, SnapshotMeta, WireError};

use super::compacted::Compacted;
use crate::errors::EntryError;

/// A partition at one index: all that a replica needs to begin there.
#[derive(Clone, Debug, Encode, Decode)]
struct Snapshot {
    #[n(0)]
    meta: SnapshotMeta,
    #[n(1)]
    partition: PartitionSnapshot,
    /// See [`crate::replicas::Group::basis`].
    #[n(2)]
    basis: u64,
    /// If it stands on compacted records, which the replica needs as well.
    #[n(3)]
    compacted: Option<Compacted>,
}

/// The partition's state before its oldest retained entry.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Origin {
    #[n(0)]
    pub meta: SnapshotMeta,
    /// Offset of the first record that is retained.
    #[n(1)]
    pub offset: i64,
    /// The partition at that index, for replicas that begin there. Empty at the partition's birth.
    #[n(2)]
    #[cbor(with = "wire::blob")]
    pub state: Bytes,
    /// As in that state.
    #[n(3)]
    pub compacted: Option<Compacted>,
}

impl Snapshot {
    /// Offset of the first record that a replica has which begins here.
    fn first_offset(&self) -> i64 {
        self.compacted.as_ref().map_or(self.partition.next_offset(), |compacted| compacted.first_offset)
    }

    /// `state` is what it was read from.
    fn origin(&self, state: Bytes) -> Origin {
        Origin { meta: self.meta.clone(), offset: self.first_offset(), state, compacted: self.compacted.clone() }
    }
}

/// What a partition's checkpoint holds.
#[derive(Clone, Debug, Encode, Decode)]
struct PartitionCheckpoint {
    /// As of the last entry that has left the log.
    #[n(0)]
    last: Snapshot,
    #[n(1)]
    origin: Origin,
    /// Terms of the archived entries: (first index, term) of each run.
    #[n(2)]
    terms: Vec<(u64, u64)>,
    #[n(3)]
    files: Vec<archive::ArchiveFile>,
}

/// A partition as of the last entry that has left its log.
#[derive(Clone, Debug)]
pub(crate) struct Archived {
    pub origin: Origin,
    /// Index, term and members as of that entry.
    pub meta: SnapshotMeta,
    /// The first entry and the number of each term in the archive.
    pub terms: Vec<(u64, u64)>,
    pub basis: u64,
    pub partition: Partition,
    /// The blocks of the amendments in the checkpoint's file.
    amended_blocks: usize,
}

impl Archived {
    /// Nothing has left it yet.
    pub fn nothing(birth: &SnapshotMeta, epoch_base: u32) -> Archived {
        let origin = Origin { meta: birth.clone(), offset: 0, state: Bytes::new(), compacted: None };
        let partition = Partition::new(epoch_base);
        Archived { origin, meta: birth.clone(), terms: Vec::new(), basis: 0, partition, amended_blocks: 0 }
    }

    /// The partition in a [`Self::snapshot`], if that can be read.
    pub fn at(state: Bytes) -> Option<Archived> {
        Some(Archived::read(&checkpoint_from(&state, &[]).ok()?).ok()?.0)
    }

    /// Takes the next entry.
    pub fn apply(&mut self, entry: &Entry) -> Result<(), EntryError> {
        if entry.kind == EntryKind::Membership {
            let change: MembershipChange = wire::decode(&entry.data)?;
            self.basis = self.basis.max(change.basis);
            if let Some(after) = multiraft::changed(&self.meta.membership, &change)
                && !planted(Plant::ArchiveForgetsMembers)
            {
                self.meta.membership = after;
            }
        }
        self.partition.apply(entry.index, entry.term, entry.kind, &entry.data)?;
        self.applied(entry.index, entry.term);
        Ok(())
    }

    /// The same by its outline.
    pub fn apply_outline(&mut self, outline: &Outline) -> Result<(), EntryError> {
        match *outline {
            Outline::Whole(ref entry) => self.apply(entry)?,
            Outline::Records { index, term, header } => {
                self.partition.apply_header(index, term, header)?;
                self.applied(index, term);
            }
        }
        Ok(())
    }

    fn applied(&mut self, index: u64, term: u64) {
        (self.meta.index, self.meta.term) = (index, term);
        if !self.terms.last().is_some_and(|(_, last)| *last == term || planted(Plant::ArchiveForgetsTerms)) {
            self.terms.push((index, term));
        }
    }

    /// The term of an entry in the archive, unless it is compacted.
    pub fn term(&self, index: u64) -> Option<u64> {
        let (_, term) = self.terms.iter().rfind(|(first, _)| *first <= index)?;
        (self.origin.meta.index + 1..=self.meta.index).contains(&index).then_some(*term)
    }

    /// The partition at this point, for replicas that begin with it.
    pub fn snapshot(&self) -> Bytes {
        wire::encode(&self.as_snapshot())
    }

    fn as_snapshot(&self) -> Snapshot {
        Snapshot { meta: self.meta.clone(), partition: self.partition.snapshot(), basis: self.basis, compacted: None }
    }

    /// What came before `state` is deleted.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn begin_with(&mut self, state: Bytes) -> Result<(), WireError> {
        self.origin = wire::decode::<Snapshot>(&state)?.origin(state);
        let first = self.origin.meta.index + 1;
        let whole = self.terms.partition_point(|(from, _)| *from <= first).saturating_sub(1);
        self.terms.drain(..whole);
        match self.terms.first_mut() {
            Some(run) if first <= self.meta.index => run.0 = run.0.max(first),
            _ => self.terms.clear(),
        }
        Ok(())
    }

    /// What came before `state` is compacted.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn begin_behind(&mut self, state: &[u8], compacted: Compacted) -> Result<(), WireError> {
        self.partition.forget_aborted_below(compacted.expired_below);
        self.begin_with(with_compacted(state, compacted)?)
    }

    /// The compacted records below `offset` are deleted.
    ///
    /// # Errors
    /// If the state behind them cannot be read.
    pub fn delete_compacted_below(&mut self, offset: i64) -> Result<(), WireError> {
        let Origin { state, compacted: Some(compacted), .. } = self.origin.clone() else { return Ok(()) };
        self.begin_behind(&state, Compacted { first_offset: compacted.first_offset.max(offset), ..compacted })
    }

    /// Encodes this state as a checkpoint that lists the retained archive files.
    pub fn checkpoint(&mut self, files: Vec<archive::ArchiveFile>) -> Bytes {
        self.amended_blocks = 0;
        wire::encode(&self.with_files(files))
    }

    fn with_files(&self, files: Vec<archive::ArchiveFile>) -> PartitionCheckpoint {
        PartitionCheckpoint { last: self.as_snapshot(), origin: self.origin.clone(), terms: self.terms.clone(), files }
    }

    /// Reads a checkpoint.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(checkpoint: &Bytes) -> Result<(Archived, Vec<archive::ArchiveFile>), WireError> {
        Archived::read_remains(checkpoint, |_| true)
    }

    /// The same without the WAL, which alone knows whether the last amendment has counted. It is left out unless its files exist.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read_remains(
        checkpoint: &[u8],
        exists: impl Fn(&archive::ArchiveFile) -> bool,
    ) -> Result<(Archived, Vec<archive::ArchiveFile>), WireError> {
        let (PartitionCheckpoint { last, origin, terms, files }, amended_blocks) =
            amendments::read(checkpoint, exists)?;
        let partition = Partition::restore(last.partition, origin.offset);
        Ok((Archived { origin, meta: last.meta, terms, basis: last.basis, partition, amended_blocks }, files))
    }

    /// The log with its archived part.
    pub fn join(&self, recovered: &RecoveredGroup) -> RecoveredGroup {
        let same = |run: &&(u64, u64)| self.terms.last().is_some_and(|(_, term)| *term == run.1);
        let skipped = usize::from(recovered.term_runs.first().as_ref().is_some_and(same));
        RecoveredGroup {
            first_index: self.origin.meta.index + 1,
            term_runs: self.terms.iter().chain(recovered.term_runs.iter().skip(skipped)).copied().collect(),
            ..recovered.clone()
        }
    }
}

/// A partition's `state` that stands on compacted records.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn with_compacted(state: &[u8], compacted: Compacted) -> Result<Bytes, WireError> {
    let snapshot = wire::decode::<Snapshot>(state)?;
    let mut partition = Partition::restore(snapshot.partition, compacted.first_offset);
    partition.forget_aborted_below(compacted.expired_below);
    Ok(wire::encode(&Snapshot { partition: partition.snapshot(), compacted: Some(compacted), ..snapshot }))
}

/// The compacted records that a partition's `state` stands on.
pub(crate) fn compacted_in(state: &[u8]) -> Option<Compacted> {
    wire::decode::<Snapshot>(state).ok()?.compacted
}

/// The checkpoint of a replica that begins with a partition's `state`, and has these compacted files.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn checkpoint_from(state: &Bytes, files: &[archive::ArchiveFile]) -> Result<Bytes, WireError> {
    let last = wire::decode::<Snapshot>(state)?;
    let origin = last.origin(state.clone());
    Ok(wire::encode(&PartitionCheckpoint { last, origin, terms: Vec::new(), files: files.to_vec() }))
}

/// The partition in a `state`.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn partition_from(state: &Bytes) -> Result<Partition, WireError> {
    let snapshot = wire::decode::<Snapshot>(state)?;
    let offset = snapshot.first_offset();
    Ok(Partition::restore(snapshot.partition, offset))
}
