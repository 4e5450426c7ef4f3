//! Reads indexed records slowly, once in each process. Nothing else reads them back after they were written, so damage
//! could otherwise stay unnoticed until the other replicas are gone too.

use std::collections::BTreeSet;

use base::{GroupId, Mono};
use stream::{BatchHeader, Seek};
use wire::{Entry, EntryKind};

use super::Replicas;
use super::journal_io::ReadFor;
use crate::limits::{SCRUB_PAUSE, SCRUB_PIECE_BYTES};

#[derive(Default)]
pub(super) struct Scrubber {
    /// The partitions that may have records which it has not read.
    pub waiting: BTreeSet<GroupId>,
    /// The partition and the token of its last read.
    last: Option<(GroupId, u64)>,
    not_before: Mono,
}

impl Replicas {
    /// Reads the next piece if it is due. The partitions take turns.
    pub(super) fn drive_scrubber(&mut self, now: Mono) {
        let Scrubber { waiting, last, not_before } = &self.scrubber;
        if now < *not_before || last.is_some_and(|(_, token)| self.reads.is_under_way(token)) {
            return;
        }
        let after = last.and_then(|(last, _)| waiting.range(GroupId(last.0 + 1)..).next());
        let Some(group) = after.or(waiting.first()).copied() else { return };
        let Some(range) = self.next_unscrubbed(group) else {
            self.scrubber.waiting.remove(&group);
            return;
        };
        let token = self.reads.begin(ReadFor::Scrubber(group));
        self.scrubber.last = Some((group, token));
        self.scrubber.not_before = now.plus(SCRUB_PAUSE);
        self.archive.read(token, range);
    }

    fn next_unscrubbed(&mut self, group: GroupId) -> Option<archive::Range> {
        let replica = self.groups.get_mut(&group).filter(|replica| !replica.damaged)?;
        let from = replica.scrubbed_below.max(replica.start_offset());
        let is_next = |it: &&archive::Segment| it.kept.is_some() && it.next_offset > from.max(it.base_offset);
        let segment = self.archive.segments(group).iter().find(is_next)?;
        // If the read fails, the scrubber goes on with the next segment.
        replica.scrubbed_below = segment.next_offset;
        let seek = Some(Seek::Offset(from.max(segment.base_offset)));
        Some(archive::Range { group, low: segment.first, high: segment.last, seek, bytes_max: SCRUB_PIECE_BYTES })
    }

    pub(super) fn scrubbed(&mut self, group: GroupId, sound: &[Entry]) {
        let last =
            sound.iter().rfind(|entry| entry.kind == EntryKind::Batch).map(|entry| BatchHeader::read(&entry.data));
        if let (Some(replica), Some(Ok(header))) = (self.groups.get_mut(&group), last) {
            replica.scrubbed_below = header.last_offset() + 1;
        }
    }
}
