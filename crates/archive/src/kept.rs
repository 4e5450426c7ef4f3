//! The kept segments of the log: who has entries in each, and when it goes back to the log.
//!
//! An indexed segment owns its share until its own file is removed, which waits for its readers and for a durable checkpoint
//! without it. Nothing is freed or trimmed while a checkpoint that was there at the start has not been loaded.

mod trim;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, Millis, Mono, ReplicaId};
use journal::FileId;

use crate::segment::seed;
use crate::{Archive, Output, Segment, Share};

/// An indexed segment.
#[derive(Debug)]
struct Owner {
    seed: u32,
    /// The offset and length of the index in its file.
    index: (u64, usize),
    shares: Vec<Share>,
}

#[derive(Debug, Default)]
struct KeptFile {
    /// The bytes that each indexed segment has in it.
    shares: BTreeMap<FileId, u64>,
    /// Its size, once the log is done with it.
    retired: Option<u64>,
    awaits_trim: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Kept {
    files: BTreeMap<u64, KeptFile>,
    owners: BTreeMap<FileId, Owner>,
    /// The groups whose checkpoints may name kept segments, and have not been loaded.
    pub unloaded: BTreeSet<GroupId>,
    /// The files that were retired or have lost a share since they were last looked at.
    changed: BTreeSet<u64>,
    /// The files that may hold bytes without an owner, and since when.
    untrimmed: VecDeque<(Mono, u64)>,
    trim: Option<trim::Trim>,
    /// The last trim has to be repeated, which must not happen at once.
    failed: bool,
}

impl Kept {
    pub(crate) fn claim(&mut self, group: GroupId, replica: ReplicaId, segment: &Segment) {
        let Some(shares) = segment.kept.clone() else { return };
        let file = segment.file(group, replica);
        for share in &shares {
            self.files.entry(share.segment).or_default().shares.insert(file, share.bytes);
        }
        self.owners
            .insert(file, Owner { seed: seed(group, replica, segment.first), index: segment.index_range(), shares });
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
    /// Kept segments stay as they are until each of these groups is adopted or removed.
    pub fn await_groups(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        self.kept.unloaded.extend(groups);
    }

    /// The log is done with a kept segment of that size.
    pub fn retired(&mut self, segment: u64, bytes: u64) {
        self.kept.files.entry(segment).or_default().retired = Some(bytes);
        self.kept.changed.insert(segment);
        self.resume_mendings();
    }

    /// Gives back the kept segments that nobody owns, and trims those that changed `delay` ago. Until then the rest of
    /// their entries often expires too. With `urgent`, it does not wait for that.
    pub fn tend_kept(&mut self, now: Mono, delay: Millis, urgent: bool) {
        if !self.kept.unloaded.is_empty() && !planted(Plant::KeptFreedBeforeLoaded) {
            return;
        }
        for segment in std::mem::take(&mut self.kept.changed) {
            self.look_at_kept(segment, now);
        }
        while self.kept.trim.is_none()
            && let Some(&(since, segment)) = self.kept.untrimmed.front()
            && (now.since(since) >= delay || urgent && !self.kept.failed)
        {
            self.kept.untrimmed.pop_front();
            self.begin_trim(segment);
        }
    }

    fn look_at_kept(&mut self, segment: u64, now: Mono) {
        // The log may move entries, and retire their segment, while their index is being written.
        let mut claimed = self.writing.iter().flat_map(|writing| writing.builder.segment.shares());
        if claimed.any(|share| share.segment == segment)
            || self.kept.trim.as_ref().is_some_and(|it| it.segment == segment)
        {
            self.kept.changed.insert(segment);
            return;
        }
        let Some(file) = self.kept.files.get_mut(&segment).filter(|file| file.retired.is_some()) else { return };
        if file.shares.is_empty() {
            mark(Mark::KeptSegmentFreed);
            self.kept.files.remove(&segment);
            self.outputs.push_back(Output::Unused(segment));
        } else if !std::mem::replace(&mut file.awaits_trim, true) {
            self.kept.untrimmed.push_back((now, segment));
        }
    }
}
