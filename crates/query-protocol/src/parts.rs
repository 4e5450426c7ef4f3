//! Decides which derived files are true, which of them a query reads, and which to build next.
//!
//! A part holds the committed records of a range of offsets, as columns or as a text index. It never changes.

use std::cmp::Reverse;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The name of a part's directory begins with this while it is written.
pub const DRAFT: &str = "draft";
/// Changes with the layout or meaning of a part's files. Parts of another format are stale.
const FORMAT: u64 = 1;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Kind {
    Columns,
    Index,
}

impl Kind {
    pub const ALL: [Kind; 2] = [Kind::Columns, Kind::Index];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Kind::Columns => "columns",
            Kind::Index => "index",
        }
    }
}

/// The committed records of a partition, as its leader has them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Extent {
    pub start: i64,
    /// The last stable offset.
    pub end: i64,
    pub compacted_below: i64,
    pub compacted_bytes: u64,
    /// Differs between topics, and after a recovery, which may give out offsets again.
    pub lineage: u64,
}

impl Extent {
    /// Whether records from `offset` on may have been deleted or compacted since `earlier`.
    #[must_use]
    pub fn has_changed(&self, earlier: &Extent, offset: i64) -> bool {
        self.start > offset || self.stamp(offset) != earlier.stamp(offset)
    }

    /// A number that changes whenever records from `offset` on may have changed.
    #[must_use]
    pub fn stamp(&self, offset: i64) -> u64 {
        let (below, bytes) =
            if offset < self.compacted_below { (self.compacted_below, self.compacted_bytes) } else { (0, 0) };
        base::hash64(&[FORMAT, self.lineage, below.unsigned_abs(), bytes])
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Part {
    pub kind: Kind,
    pub start: i64,
    pub end: i64,
    /// [`Extent::stamp`] of `start` while it was built.
    pub stamp: u64,
    /// The part has reached the size limit, and is not merged with others.
    pub is_full: bool,
}

impl Part {
    /// The path of its directory, below that of all parts.
    #[must_use]
    pub fn path(&self, group: u64) -> String {
        let Part { kind, start, end, stamp, is_full } = self;
        format!("{group}-{}-{start}-{end}-{stamp:x}-{}", kind.name(), u8::from(*is_full))
    }

    /// Reads a [`path`](Self::path), and returns the group too.
    #[must_use]
    pub fn parse(path: &str) -> Option<(u64, Part)> {
        let [group, kind, start, end, stamp, is_full] = path.split('-').collect::<Vec<_>>()[..] else { return None };
        let part = Part {
            kind: Kind::ALL.into_iter().find(|it| it.name() == kind)?,
            start: start.parse().ok()?,
            end: end.parse().ok()?,
            stamp: u64::from_str_radix(stamp, 16).ok()?,
            is_full: is_full.parse::<u8>().ok()? == 1,
        };
        Some((group.parse().ok()?, part))
    }
}

/// Offsets that are read from one part, or else from the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    pub offsets: Range<i64>,
    pub part: Option<Part>,
}

impl Piece {
    /// Whether it has all records of a part.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.part.is_some_and(|part| self.offsets == (part.start..part.end))
    }

    #[must_use]
    pub fn length(&self) -> u64 {
        self.offsets.end.abs_diff(self.offsets.start)
    }
}

/// Divides the extent into pieces, in order, without a gap or an overlap.
#[must_use]
pub fn cover(extent: &Extent, parts: &[Part], kind: Kind) -> Vec<Piece> {
    let mut true_parts: Vec<_> =
        parts.iter().filter(|part| part.kind == kind && part.stamp == extent.stamp(part.start)).collect();
    true_parts.sort_by_key(|part| (part.start, Reverse(part.end), !part.is_full));
    let mut pieces = Vec::new();
    let mut next = extent.start;
    let mut extend_to = |end: i64, part| {
        let offsets = next..end.min(extent.end);
        if !offsets.is_empty() {
            next = offsets.end;
            pieces.push(Piece { offsets, part });
        }
    };
    for part in true_parts {
        extend_to(part.start, None);
        extend_to(part.end, Some(*part));
    }
    extend_to(extent.end, None);
    pieces
}

/// The offsets of the next part: the oldest gap, and the parts before it that are not much larger.
///
/// Each small part is therefore more than twice as large as the next, and a partition has few of them.
#[must_use]
pub fn next_build(pieces: &[Piece]) -> Option<Range<i64>> {
    // The gap at the end never closes under load, so it must not keep the others waiting.
    let gap = pieces.iter().position(|piece| piece.part.is_none())?;
    let mut offsets = pieces[gap].offsets.clone();
    for before in pieces[..gap].iter().rev() {
        if before.part.is_some_and(|part| part.is_full) || before.length() > 2 * offsets.end.abs_diff(offsets.start) {
            break;
        }
        offsets.start = before.offsets.start;
    }
    Some(offsets)
}

#[cfg(test)]
mod tests {
    use base::SplitMix64;

    use super::*;

    fn part(extent: &Extent, offsets: Range<i64>) -> Part {
        Part {
            kind: Kind::Columns,
            start: offsets.start,
            end: offsets.end,
            stamp: extent.stamp(offsets.start),
            is_full: false,
        }
    }

    #[test]
    fn any_parts_give_each_offset_once() {
        let mut random = SplitMix64::new(44);
        let mut range = || {
            let start = random.below(40) as i64;
            start..start + random.below(30) as i64
        };
        for count in (0..8).cycle().take(2_000) {
            let Range { start, end } = range();
            let extent = Extent { start, end, ..Extent::default() };
            let parts: Vec<_> = (0..count).map(|_| part(&extent, range())).collect();
            let pieces = cover(&extent, &parts, Kind::Columns);
            assert!(pieces.iter().flat_map(|piece| piece.offsets.clone()).eq(start..end), "{pieces:?}");
            for piece in pieces {
                let holds = |part: &Part, offset| (part.start..part.end).contains(&offset);
                for offset in piece.offsets {
                    assert!(
                        piece.part.map_or_else(|| !parts.iter().any(|it| holds(it, offset)), |it| holds(&it, offset))
                    );
                }
            }
        }
    }

    #[test]
    fn compaction_and_recovery_make_parts_stale() {
        let before = Extent { end: 30, compacted_below: 10, compacted_bytes: 500, ..Extent::default() };
        let parts = [0..10, 10..20, 20..30].map(|offsets| part(&before, offsets));
        let used = |extent| cover(&extent, &parts, Kind::Columns).iter().filter_map(|it| it.part).collect::<Vec<_>>();
        assert_eq!(used(before), parts);
        assert_eq!(used(Extent { compacted_bytes: 400, ..before }), parts[1..]);
        assert_eq!(used(Extent { compacted_below: 11, ..before }), parts[2..]);
        assert_eq!(used(Extent { lineage: 1, ..before }), []);
        assert_eq!(Part::parse(&parts[1].path(7)), Some((7, parts[1])));
    }

    #[test]
    fn a_trickle_leaves_few_parts_and_is_rewritten_few_times() {
        let mut extent = Extent::default();
        let mut parts = Vec::new();
        let mut written = 0;
        for step in (1..=1_000).rev() {
            extent.end += step;
            let offsets = next_build(&cover(&extent, &parts, Kind::Columns)).unwrap();
            written += offsets.end - offsets.start;
            parts.push(part(&extent, offsets));
            parts = cover(&extent, &parts, Kind::Columns).iter().map(|piece| piece.part.unwrap()).collect();
            assert!(parts.len() <= 19, "{parts:?}");
        }
        assert!(written < 10 * extent.end, "{written}");
    }
}
