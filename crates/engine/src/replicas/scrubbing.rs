//! The scrubber only chooses what to read. This module reads those pieces past the page cache, and reports each outcome.

use base::{ClusterVersion, GroupId, Millis, Mono};
use journal::{CheckpointPart, ReadError, Verified};
use stream::BatchHeader;
use wire::{Entry, EntryKind};

use super::Replicas;
use super::reads::ReadFor;
use super::upkeep::{Piece, Scrubbed, ScrubberEffect, ScrubberInput};
use crate::limits::SCRUB_PIECE_BYTES;

impl Replicas {
    pub(super) fn drive_scrubber(&mut self, check: Millis, now: Mono) {
        let group = self.upkeep.scrubber.group();
        let is_repairing = self.upkeep.rewriter.is_rewriting(group)
            || self.partition(group).is_some_and(|it| it.health.is_repairing());
        let (upkeep, cx) = self.split();
        for effect in upkeep.scrubber.drive(&cx, &ScrubberInput { now, check, is_repairing }) {
            match effect {
                ScrubberEffect::Read(group, piece) => self.scrub(group, piece),
                ScrubberEffect::Save(bookmark) => {
                    if self.metadata.cluster_version >= ClusterVersion::V5 && self.archive.bookmark() != bookmark {
                        self.archive.save_bookmark(bookmark);
                    }
                }
            }
        }
    }

    fn scrub(&mut self, group: GroupId, piece: Piece) {
        let mut token = || self.reads.begin(ReadFor::Scrubber(group));
        match piece {
            Piece::Checkpoint { offset } => {
                if let Some(file) = self.journal.checkpoint_file(group).filter(|_| offset == 0) {
                    self.archive.uncache_file(file);
                }
                self.journal.probe_checkpoint(token(), group, offset, SCRUB_PIECE_BYTES);
            }
            Piece::State { first } => self.archive.read_state(token(), group, first),
            Piece::Entries { low, high } => {
                let token = token();
                self.archive.uncache(group, low);
                self.read_entries(token, group, (low, high), None, SCRUB_PIECE_BYTES);
            }
            Piece::Frames => self.journal.verify_frames(),
        }
    }

    pub(super) fn scrubbed(&mut self, outcome: Scrubbed) {
        let (upkeep, cx) = self.split();
        upkeep.scrubber.on_read(&cx, outcome);
    }

    pub(super) fn on_checkpoint_scrubbed(&mut self, part: Option<CheckpointPart>) {
        let next = part.and_then(|part| Some(part.offset + part.data.len() as u64).filter(|next| *next < part.total));
        self.scrubbed(next.map_or(Scrubbed::Finished, Scrubbed::ContinueAt));
    }

    pub(super) fn on_frames_scrubbed(&mut self, verified: &Verified) {
        if let Verified::Damaged(error) = verified {
            self.warn(format!("the log has to be rewritten, which begins once all its entries can be read: {error}"));
            self.upkeep.sweep.request_at_once();
        }
        self.scrubbed(if *verified == Verified::Partly { Scrubbed::ContinueAt(0) } else { Scrubbed::Finished });
    }

    pub(super) fn on_entries_scrubbed(&mut self, group: GroupId, result: Result<Vec<Entry>, ReadError>) {
        let sound = result.unwrap_or_default();
        // Records that a failing disk has withheld for a while are not lost after all.
        let batches = sound.iter().filter(|entry| entry.kind == EntryKind::Batch);
        if let Some(partition) = self.partition_mut(group) {
            partition.lost_in_wal.retain(|index| sound.iter().all(|entry| entry.index != *index));
            for header in batches.filter_map(|entry| BatchHeader::read(&entry.data).ok()) {
                partition.lost.retain(|_, lost| {
                    if (header.base_offset..=header.last_offset()).contains(&lost.first) {
                        lost.first = header.last_offset() + 1;
                    }
                    lost.first < lost.next
                });
            }
        }
        self.scrubbed(sound.last().map_or(Scrubbed::Unreadable(None), |last| Scrubbed::ContinueAt(last.index + 1)));
    }
}
