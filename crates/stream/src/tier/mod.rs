//! The records of a partition that are in a store (docs/contribute/design/tiers.md).
//!
//! ```text
//!  deleted | only in the store | in both | only on the disks |
//!        start            local start   end            high watermark
//! ```

mod expiry;
mod piece;
#[cfg(test)]
mod tests;

use base::Wall;
use base::simulation::{Plant, planted};
use minicbor::{Decode, Encode};

pub use self::expiry::Expiry;
pub use self::piece::{Block, ObjectName, Piece};

/// The replicated list of a partition's objects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Tier {
    /// It grows with each accepted command, and only an object with this number can be added next.
    #[n(0)]
    pub revision: u64,
    /// The last index of the cluster's state by which a leader has relied on the store. It is `None` while tiering is off.
    #[n(1)]
    pub since: Option<u64>,
    /// The records below this offset are deleted.
    #[n(2)]
    pub start: i64,
    /// Objects and pages in the order of their offsets, without gaps.
    #[n(3)]
    pub pieces: Vec<Piece>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum TierCommand {
    /// Turns tiering on, with the value of [`Tier::since`].
    #[n(0)]
    Begin(#[n(0)] u64),
    /// Adds an object, or a page in the place of the last pieces.
    #[n(1)]
    Add(#[n(0)] Piece),
    /// Deletes the local copies below this offset, as far as they are uploaded, and raises [`Tier::since`].
    #[n(2)]
    Offload(#[n(0)] i64, #[n(1)] u64),
    /// Turns tiering off, and deletes the records that are only in the store.
    #[n(3)]
    End,
    /// Since cluster version 6.
    #[n(4)]
    Rewind(#[n(0)] Rewind),
}

/// Takes the records from an offset on off the list, because the store has lost some of them. They must be on the disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Rewind {
    /// Only the list of this revision is changed.
    #[n(0)]
    pub revision: u64,
    #[n(1)]
    pub offset: i64,
    /// If the offset lies within a piece, this one has that piece's earlier records.
    #[n(2)]
    pub remainder: Option<Piece>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum TierRequest {
    #[n(0)]
    Status,
    /// The next status tells whether the piece was accepted.
    #[n(1)]
    Add(#[n(0)] Box<Piece>),
    /// The objects below this offset have just been seen, so their local copies may go. Only the leader's own node asks this.
    #[n(2)]
    Offload(#[n(0)] i64),
    /// Since cluster version 6.
    #[n(3)]
    Rewind(#[n(0)] Box<Rewind>),
    /// Commits an entry that changes nothing, so the next status has all that any leader committed before. Only the leader's own
    /// node asks this.
    #[n(4)]
    Confirm,
}

/// The records of a tiered partition that are on its disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct LocalRecords {
    #[n(0)]
    pub start: i64,
    /// The records below this offset are listed, and beyond their local retention.
    #[n(1)]
    pub expendable_below: i64,
}

/// A partition as its leader sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TierStatus {
    #[n(0)]
    pub tier: Tier,
    #[n(1)]
    pub term: u64,
    /// Only the records below it can be uploaded.
    #[n(2)]
    pub last_stable_offset: i64,
    /// An estimate of how much can be uploaded now.
    #[n(3)]
    pub pending_bytes: u64,
    /// At least so much is only on the disks.
    #[n(4)]
    pub unlisted_bytes_min: u64,
    /// The time, if other nodes confirm it.
    #[n(5)]
    pub now: Option<Wall>,
    /// Release 0.4.0 does not tell this.
    #[n(6)]
    pub local: Option<LocalRecords>,
}

impl TierStatus {
    /// Whether an unlisted object comes from a future that this partition has not had. Then its node runs on an old copy of a
    /// data directory, and the object belongs to the original. The status must be newer than the object.
    #[must_use]
    pub fn is_outrun_by(&self, object: &ObjectName, recovery: u64) -> bool {
        object.recovery == recovery && (object.revision > self.tier.revision || object.next > self.last_stable_offset)
    }
}

impl Tier {
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.since.is_some()
    }

    /// The offset at which the next upload begins.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.pieces.last().map_or(self.start, |last| last.next)
    }

    /// An estimate of the retained batches' size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let retained = |it: &Piece| {
            u128::from(it.bytes) * u128::from(it.next.abs_diff(it.base.max(self.start)))
                / u128::from(it.next.abs_diff(it.base).max(1))
        };
        self.pieces.iter().map(|piece| retained(piece) as u64).sum()
    }

    /// The last pieces, if so many are of one level. A page is then due in their place.
    #[must_use]
    pub fn full_page(&self, pieces: usize) -> Option<&[Piece]> {
        self.pieces.chunk_by(|one, next| one.level == next.level).next_back().filter(|run| run.len() >= pieces)
    }

    /// Whether an object that this list lacks can be in no later list either. The caller leads in `term`, or once did.
    #[must_use]
    pub fn rules_out(&self, object: &ObjectName, term: u64, recovery: u64) -> bool {
        let is_deleted = object.next <= self.start;
        // An object from before a recovery may be the only copy of records that the survivor lacked.
        if object.recovery != recovery {
            return is_deleted;
        }
        object.revision < self.revision || object.revision == self.revision && (object.term < term || is_deleted)
    }

    pub(crate) fn delete_below(&mut self, offset: i64) {
        self.start = self.start.max(offset);
        self.pieces.retain(|piece| piece.next > offset);
    }

    /// Returns the offset below which the local copies may go.
    pub(crate) fn apply(&mut self, command: TierCommand, local_start: i64) -> i64 {
        let revision = self.revision + 1;
        match command {
            TierCommand::Begin(since) if !self.is_on() => {
                *self = Tier { revision, since: Some(since), start: local_start, pieces: Vec::new() }
            }
            TierCommand::End => *self = Tier { revision, since: None, start: self.end(), pieces: Vec::new() },
            TierCommand::Add(piece) if self.accepts(&piece) || planted(Plant::TierTakesStaleUpload) => {
                self.revision = revision;
                self.pieces.retain(|earlier| earlier.next <= piece.base);
                self.pieces.push(piece);
            }
            TierCommand::Offload(offset, since) if self.is_on() => {
                self.since = self.since.max(Some(since));
                return self.uploaded_of(offset);
            }
            TierCommand::Rewind(rewind) if self.can_rewind(&rewind, local_start) => {
                self.revision = revision;
                self.pieces.retain(|piece| piece.next <= rewind.offset);
                self.pieces.extend(rewind.remainder.filter(|piece| piece.next > self.start));
            }
            TierCommand::Begin(_) | TierCommand::Add(_) | TierCommand::Offload(..) | TierCommand::Rewind(_) => {}
        }
        self.assert_covers(local_start);
        local_start
    }

    /// Of the records below `offset`, those below the result are uploaded.
    #[must_use]
    pub fn uploaded_of(&self, offset: i64) -> i64 {
        if planted(Plant::TierOffloadsEarly) { offset } else { offset.min(self.end()) }
    }

    /// A gap in the list, or between it and the disks, would lose records without a trace.
    fn assert_covers(&self, local_start: i64) {
        if planted(Plant::TierTakesStaleUpload) || planted(Plant::TierOffloadsEarly) || !self.is_on() {
            return;
        }
        assert!(self.pieces.windows(2).all(|pair| pair[0].next == pair[1].base), "the list has a gap: {self:?}");
        assert!(self.end() >= local_start, "offsets {} to {local_start} are nowhere", self.end());
    }

    fn can_rewind(&self, rewind: &Rewind, local_start: i64) -> bool {
        let Some(cut) = self.pieces.iter().find(|piece| piece.next > rewind.offset) else { return false };
        let keeps_earlier_records = match rewind.remainder {
            Some(remainder) => (remainder.base, remainder.next) == (cut.base, rewind.offset),
            None => rewind.offset <= cut.base.max(self.start),
        };
        rewind.revision == self.revision && rewind.offset >= local_start && keeps_earlier_records
    }

    fn accepts(&self, piece: &Piece) -> bool {
        // Records may have been deleted during the upload.
        let continues = piece.base <= self.start || self.pieces.iter().any(|earlier| earlier.next == piece.base);
        self.is_on()
            && piece.object.revision == self.revision
            && continues
            && piece.next >= self.end().max(self.start + 1)
    }
}
