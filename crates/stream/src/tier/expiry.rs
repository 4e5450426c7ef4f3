//! Decides which objects retention deletes. It goes by the sizes in the list, so that every leader decides alike.

use super::{Piece, TierStatus};
use crate::topic::Retention;

pub struct Expiry {
    /// The records below this offset may be deleted.
    pub start: i64,
    left_bytes: u64,
    bytes_max: Option<u64>,
    oldest_date: Option<i64>,
}

impl Expiry {
    #[must_use]
    pub fn new(status: &TierStatus, retention: &Retention) -> Expiry {
        Expiry {
            start: status.tier.start,
            left_bytes: status.tier.pieces.iter().map(|it| it.bytes).sum::<u64>() + status.unlisted_bytes_min,
            bytes_max: retention.bytes,
            oldest_date: status.now.zip(retention.ms).map(|(now, ms)| now.0.saturating_sub_unsigned(ms)),
        }
    }

    /// Passes the expired pieces of a list. Returns a page whose list may have more of them.
    pub fn pass(&mut self, pieces: &[Piece]) -> Option<Piece> {
        for piece in pieces {
            let is_over = |bytes: u64| self.bytes_max.is_some_and(|max| self.left_bytes.saturating_sub(bytes) >= max);
            if piece.next > self.start
                && !is_over(piece.bytes)
                && self.oldest_date.is_none_or(|date| piece.date >= date)
            {
                return (piece.is_page() && (is_over(0) || self.oldest_date.is_some())).then_some(*piece);
            }
            self.left_bytes = self.left_bytes.saturating_sub(piece.bytes);
            self.start = self.start.max(piece.next);
        }
        None
    }
}
