//! Checks a tiered partition against its committed batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stream::Update;
use stream::tier::{Piece, Tier};

pub const READABLE: &str = "every retained record of a tiered topic can be read";
pub const RETAINED: &str = "a tiered topic keeps what its retention asks for";
pub const NO_ORPHANS: &str = "the store ends up with only the listed objects";
pub const OWN_OBJECTS: &str = "a cluster deletes only its own objects";
pub const LAST_COPY: &str = "local records go only while the store has them";
pub const NAMED: &str = "an alert names what is wrong with a store";
pub const REPLACEABLE: &str = "a store without objects can be replaced";
pub const TOPIC: &str = "tiered";
pub const RETENTION_BYTES: usize = 60_000;

#[derive(Default)]
pub struct TieredLog {
    pub batches: BTreeMap<i64, Bytes>,
    /// The greatest first offsets that a leader has shown.
    pub start: i64,
    pub local_start: i64,
    /// A client has asked to delete the records below this offset.
    pub asked: i64,
    /// The newest list that any replica has shown.
    pub list: Arc<Tier>,
    /// The store has lost these listed pieces.
    pub lost: Vec<Piece>,
    pub has_had_losses: bool,
}

impl TieredLog {
    /// # Errors
    /// The invariant that the update breaks, and how.
    pub fn published(&mut self, update: &Update) -> Result<(), (&'static str, String)> {
        self.batches.extend(update.committed.iter().map(|batch| (batch.base_offset, batch.data.clone())));
        if let Some(list) = update.tier.as_ref().filter(|list| list.revision >= self.list.revision) {
            self.list = list.clone();
            self.lost.retain(|lost| list.start < lost.next && lost.next <= list.end());
            if let Some(lost) = self.lost.iter().find(|lost| lost.base.max(list.start) < update.log_start_offset) {
                return Err((
                    LAST_COPY,
                    format!("the disks begin at {}, and {} is lost", update.log_start_offset, lost.object),
                ));
            }
        }
        // A new replica lacks the list until it has caught up.
        if update.leader_epoch.is_none() {
            return Ok(());
        }
        let local_start = update.log_start_offset;
        let (start, end) = update.tier.as_ref().map_or((local_start, local_start), |tier| (tier.start, tier.end()));
        if end < local_start {
            return Err((READABLE, format!("offsets {end} to {local_start} are nowhere")));
        }
        let left = || self.batches.range(start..).map(|(_, batch)| batch.len()).sum::<usize>();
        if start > self.start.max(self.asked) && left() < RETENTION_BYTES {
            return Err((RETAINED, format!("only {} bytes are left from offset {start} on", left())));
        }
        (self.start, self.local_start) = (self.start.max(start), self.local_start.max(local_start));
        Ok(())
    }
}
