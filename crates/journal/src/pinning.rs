//! Copying entries to the archive writes them a second time. With these calls, the archiver pins their WAL segment
//! instead.

use std::collections::BTreeMap;

use base::GroupId;

use crate::io::Purpose;
use crate::{Extent, Journal, Occupancy};

impl Journal {
    /// Whether the hard link that [`Journal::pin`] asks for is durable.
    #[must_use]
    pub fn is_pinned(&self, segment: u64) -> bool {
        self.running().is_some_and(|running| running.pool.is_pinned(segment))
    }

    /// The place of a durable entry.
    #[must_use]
    pub fn extent(&self, group: GroupId, index: u64) -> Option<Extent> {
        let table = &self.running()?.table;
        Some(table.layout.extent(group, table.get(group)?.log.place(index)?))
    }

    /// The segment of a durable entry, and the group's last durable entry in it.
    #[must_use]
    pub fn segment_of(&self, group: GroupId, index: u64) -> Option<(u64, u64)> {
        let running = self.running()?;
        let log = &running.table.get(group)?.log;
        let segment = log.place(index)?.segment;
        // Entries that are still being written may replace those at the end of the durable log.
        let end = log.beyond_segment(segment).min(running.views.get(group)?.first_undurable());
        (index < end).then(|| (segment, end - 1))
    }

    /// How the groups share a segment.
    #[must_use]
    pub fn occupancy(&self, segment: u64) -> Option<&BTreeMap<GroupId, Occupancy>> {
        self.running()?.table.layout.of(segment)
    }

    /// How often padding or the log's own records lie between the entries of a segment.
    #[must_use]
    pub fn gaps(&self, segment: u64) -> u64 {
        self.running().map_or(0, |running| running.table.layout.gaps(segment))
    }

    /// Whether a segment will never be written again, not even after a crash.
    #[must_use]
    pub fn is_sealed(&self, segment: u64) -> bool {
        self.running().is_some_and(|running| segment < running.writer.durable_end().segment)
    }

    /// Pins a sealed WAL segment with the hard link [`crate::FileId::Pinned`]. Returns whether the link is durable. The
    /// caller asks again until it is.
    pub fn pin(&mut self, segment: u64) -> bool {
        assert!(self.is_sealed(segment), "segment {segment} may still change");
        let mut pinned = false;
        self.run(|running, io| pinned = running.pool.pin(segment, io));
        pinned
    }

    /// Whether a hard link is being created or removed.
    #[must_use]
    pub fn is_linking(&self) -> bool {
        self.io.under_way().any(|purpose| matches!(purpose, Purpose::SegmentLink(_)))
    }

    /// Whether the disk is too full even for the hard link of a segment.
    #[must_use]
    pub fn link_failed_on_full_disk(&self) -> bool {
        self.io.starved().any(|purpose| matches!(purpose, Purpose::SegmentLink(_)))
    }

    /// Takes back a retired segment that no durable checkpoint names, and that nobody reads.
    pub fn free_pinned(&mut self, segment: u64) {
        self.run(|running, io| running.pool.free_pinned(segment, io));
    }
}
