//! Reads indexed records slowly, once in each process. Nothing else reads them back after they were written, so damage
//! could otherwise stay unnoticed until the other replicas are gone too.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Mono};
use stream::{BatchHeader, Seek};
use wire::{Entry, EntryKind};

use super::Context;
use crate::limits::{SCRUB_PAUSE, SCRUB_PIECE_BYTES};
use crate::replicas::journal_io::ReadFor;
use crate::replicas::partition::Health;

#[derive(Default)]
pub(crate) struct Scrubber {
    /// The partitions that may have records which it has not read.
    waiting: BTreeSet<GroupId>,
    /// The partition and the token of its last read.
    last: Option<(GroupId, u64)>,
    not_before: Mono,
    /// The indexed records below these offsets have been verified.
    scrubbed_below: BTreeMap<GroupId, i64>,
}

impl Scrubber {
    pub fn on_archived(&mut self, group: GroupId, files: &[archive::Segment]) {
        self.waiting.extend(files.iter().any(|file| file.kept.is_some()).then_some(group));
    }

    pub fn forget(&mut self, group: GroupId) {
        self.scrubbed_below.remove(&group);
    }

    /// Reads the next piece if it is due. The partitions take turns.
    pub fn drive(&mut self, cx: &mut Context<'_>, now: Mono) {
        let Scrubber { waiting, last, not_before, .. } = &*self;
        if now < *not_before || last.is_some_and(|(_, token)| cx.reads.is_under_way(token)) {
            return;
        }
        let after = last.and_then(|(last, _)| waiting.range(GroupId(last.0 + 1)..).next());
        let Some(group) = after.or(waiting.first()).copied() else { return };
        let Some(range) = self.next_unscrubbed(cx, group) else {
            self.waiting.remove(&group);
            return;
        };
        let token = cx.reads.begin(ReadFor::Scrubber(group));
        self.last = Some((group, token));
        self.not_before = now.plus(SCRUB_PAUSE);
        cx.archive.read(token, range);
    }

    fn next_unscrubbed(&mut self, cx: &Context<'_>, group: GroupId) -> Option<archive::Range> {
        let (_, replica) = cx.partition(group).filter(|(_, it)| it.health == Health::Sound)?;
        let below = self.scrubbed_below.entry(group).or_default();
        let from = (*below).max(replica.start_offset());
        let is_next = |it: &&archive::Segment| it.kept.is_some() && it.next_offset > from.max(it.base_offset);
        let segment = cx.archive.segments(group).iter().find(is_next)?;
        // If the read fails, the scrubber goes on with the next segment.
        *below = segment.next_offset;
        let seek = Some(Seek::Offset(from.max(segment.base_offset)));
        Some(archive::Range { group, low: segment.first, high: segment.last, seek, bytes_max: SCRUB_PIECE_BYTES })
    }

    pub fn on_read(&mut self, group: GroupId, sound: &[Entry]) {
        let last =
            sound.iter().rfind(|entry| entry.kind == EntryKind::Batch).map(|entry| BatchHeader::read(&entry.data));
        if let (Some(below), Some(Ok(header))) = (self.scrubbed_below.get_mut(&group), last) {
            *below = header.last_offset() + 1;
        }
    }
}
