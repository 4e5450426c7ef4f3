//! Pinning a WAL segment pays only if each partition's entries lie together in it. This module records how the groups
//! share each segment, so that the archiver can choose between pinning and copying.

use std::collections::BTreeMap;

use base::GroupId;
use base::simulation::{Plant, planted};

use crate::index::Place;

/// All entries that one group has written into a segment, including those that have left its log since.
#[derive(Debug, Default)]
pub struct Occupancy {
    /// The bytes of their records.
    pub bytes: u64,
    /// The offsets at which its runs begin. A run has consecutive entries, and no other entry between them.
    runs: Vec<u32>,
}

impl Occupancy {
    /// The average bytes of a run.
    #[must_use]
    pub fn run_bytes(&self) -> u64 {
        self.bytes / self.runs.len().max(1) as u64
    }
}

/// The place of one or more records in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    pub segment: u64,
    pub offset: u32,
    pub bytes: u32,
    /// Only padding and the log's own records lie between the group's previous entry and these.
    pub continues: bool,
}

impl Extent {
    /// Its bytes in the file.
    #[must_use]
    pub fn range(&self) -> std::ops::Range<u64> {
        u64::from(self.offset)..u64::from(self.offset) + u64::from(self.bytes)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Layout {
    segments: BTreeMap<u64, BTreeMap<GroupId, Occupancy>>,
    /// The segment, group and index with which the last run would go on.
    next: Option<(u64, GroupId, u64)>,
    /// How often something else lies between two entries of each segment, and where the last entry ends.
    gaps: BTreeMap<u64, u64>,
    end: usize,
}

impl Layout {
    /// Takes the next entry in the order of the files.
    pub(crate) fn add(&mut self, group: GroupId, index: u64, place: Place) {
        let occupancy = self.segments.entry(place.segment).or_default().entry(group).or_default();
        occupancy.bytes += place.record_bytes() as u64;
        if self.next.replace((place.segment, group, index + 1)) != Some((place.segment, group, index)) {
            occupancy.runs.push(place.offset);
        }
        if std::mem::replace(&mut self.end, place.offset as usize + place.record_bytes()) != place.offset as usize {
            *self.gaps.entry(place.segment).or_default() += 1;
        }
    }

    pub(crate) fn forget_below(&mut self, segment: u64) {
        self.segments = self.segments.split_off(&segment);
        self.gaps = self.gaps.split_off(&segment);
    }

    pub(crate) fn gaps(&self, segment: u64) -> u64 {
        self.gaps.get(&segment).copied().unwrap_or(0)
    }

    pub(crate) fn of(&self, segment: u64) -> Option<&BTreeMap<GroupId, Occupancy>> {
        self.segments.get(&segment)
    }

    pub(crate) fn extent(&self, group: GroupId, place: Place) -> Extent {
        let occupancy = self.of(place.segment).and_then(|groups| groups.get(&group));
        let continues = occupancy.is_some_and(|it| it.runs.binary_search(&place.offset).is_err())
            || planted(Plant::RunsSpanOtherGroups);
        Extent { segment: place.segment, offset: place.offset, bytes: place.record_bytes() as u32, continues }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_ends_at_another_group_a_replaced_entry_and_the_end_of_the_segment() {
        let mut layout = Layout::default();
        let written = [(1, 7, 1), (1, 7, 2), (1, 8, 3), (1, 7, 3), (1, 7, 3), (1, 7, 4), (2, 7, 5)];
        let add = |((segment, group, index), offset)| {
            let place = Place { segment, offset, bytes: 1 };
            layout.add(GroupId(group), index, place);
            layout.extent(GroupId(group), place).continues
        };
        let continued: Vec<_> = written.into_iter().zip((0..).step_by(100)).map(add).collect();
        assert_eq!(continued, [false, true, false, false, false, true, false]);
    }
}
