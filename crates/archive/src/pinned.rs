//! Decides when a pinned WAL segment goes back to the WAL.
//!
//! Several partitions have entries in one WAL segment, and delete them at different times. So this module tracks the
//! share of each indexed file, and frees the WAL segment when the last share is gone.
//!
//! An indexed file owns its share until its own file is removed, which waits for its readers and for a durable checkpoint
//! without it. Nothing is freed or trimmed while a checkpoint that was there at the start has not been loaded.

mod trim;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Millis, Mono, ReplicaId};
use journal::FileId;

use crate::archive_file::seed;
use crate::{Archive, ArchiveFile, Output, Share};

/// An indexed file.
#[derive(Debug)]
struct Owner {
    seed: u32,
    /// The offset and length of the index in its file.
    index: (u64, usize),
    shares: Vec<Share>,
}

#[derive(Debug, Default)]
struct PinnedSegment {
    /// The bytes that each indexed file has in it.
    shares: BTreeMap<FileId, u64>,
    /// Its size, once the WAL is done with it.
    retired: Option<u64>,
    awaits_trim: bool,
}

#[derive(Debug, Default)]
pub(crate) struct PinnedSegments {
    files: BTreeMap<u64, PinnedSegment>,
    owners: BTreeMap<FileId, Owner>,
    /// The groups whose checkpoints may name pinned WAL segments, and have not been loaded.
    pub unloaded: BTreeSet<GroupId>,
    /// The files that were retired or have lost a share since they were last looked at.
    changed: BTreeSet<u64>,
    /// The files that may hold bytes without an owner, and since when.
    untrimmed: VecDeque<(Mono, u64)>,
    trim: Option<trim::Trim>,
    /// The last trim has to be repeated, which must not happen at once.
    failed: bool,
}

impl PinnedSegments {
    pub(crate) fn claim(&mut self, group: GroupId, replica: ReplicaId, archive_file: &ArchiveFile) {
        let Some(shares) = archive_file.shares.clone() else { return };
        let file = archive_file.file(group, replica);
        for share in &shares {
            self.files.entry(share.segment).or_default().shares.insert(file, share.bytes);
        }
        self.owners.insert(
            file,
            Owner { seed: seed(group, replica, archive_file.first), index: archive_file.index_range(), shares },
        );
    }

    pub(crate) fn is_retired(&self, segment: u64) -> bool {
        self.files.get(&segment).is_some_and(|file| file.retired.is_some())
    }

    pub(crate) fn look_again(&mut self, shares: &[Share]) {
        self.changed.extend(shares.iter().map(|share| share.segment));
    }

    /// A file of the archive is gone.
    pub(crate) fn release(&mut self, file: FileId) {
        for share in self.owners.remove(&file).into_iter().flat_map(|owner| owner.shares) {
            self.files.entry(share.segment).or_default().shares.remove(&file);
            self.changed.insert(share.segment);
        }
    }
}

impl Archive {
    /// Pinned WAL segments stay as they are until each of these groups is adopted or removed.
    pub fn await_groups(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        self.pinned.unloaded.extend(groups);
    }

    /// The WAL is done with a pinned WAL segment of that size.
    pub fn retired(&mut self, segment: u64, bytes: u64) {
        self.pinned.files.entry(segment).or_default().retired = Some(bytes);
        self.pinned.changed.insert(segment);
        self.resume_mendings();
    }

    /// Gives back the pinned WAL segments that nobody owns, and trims those that changed `delay` ago. Until then the
    /// rest of their entries often expires too. With `urgent`, it does not wait for that.
    pub fn tend_pinned(&mut self, now: Mono, delay: Millis, urgent: bool) {
        if !self.pinned.unloaded.is_empty() && !planted(Plant::KeptFreedBeforeLoaded) {
            return;
        }
        for segment in std::mem::take(&mut self.pinned.changed) {
            self.check_pinned(segment, now);
        }
        while self.pinned.trim.is_none()
            && let Some(&(since, segment)) = self.pinned.untrimmed.front()
            && (now.since(since) >= delay || urgent && !self.pinned.failed)
        {
            self.pinned.untrimmed.pop_front();
            self.begin_trim(segment);
        }
    }

    fn check_pinned(&mut self, segment: u64, now: Mono) {
        // The WAL may move entries, and retire their WAL segment, while their index is being written.
        let mut claimed = self.writing.values().flat_map(|writing| writing.builder.archive_file.shares());
        if claimed.any(|share| share.segment == segment)
            || self.pinned.trim.as_ref().is_some_and(|it| it.segment == segment)
        {
            self.pinned.changed.insert(segment);
            return;
        }
        let Some(file) = self.pinned.files.get_mut(&segment).filter(|file| file.retired.is_some()) else { return };
        if file.shares.is_empty() {
            mark(Mark::KeptSegmentFreed);
            self.pinned.files.remove(&segment);
            self.outputs.push_back(Output::Unused(segment));
        } else if !std::mem::replace(&mut file.awaits_trim, true) {
            self.pinned.untrimmed.push_back((now, segment));
        }
    }
}
