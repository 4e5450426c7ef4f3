//! The invariants of links, which their client checks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::GroupId;
use metadata::Command;
use metadata::links::{LinkChange, LinkStep};
use stream::Update;

pub const SAME_OFFSETS: &str = "a link copies exactly the committed records, each at its offset";
pub const POSITIONS: &str = "a copied position skips no record";
pub const FINAL: &str = "nothing is mirrored after a promotion";
pub const PROGRESS: &str = "a link catches up and is promoted";
pub const NAMED: &str = "a link names the records that it has missed";
pub const CONFIRMED: &str = "records that a promoted topic confirms are in it";

/// What each mirror has ever had, and what its link has reported as missed.
#[derive(Default)]
pub struct Mirrors {
    copied: BTreeMap<GroupId, BTreeSet<i64>>,
    named: BTreeMap<GroupId, Vec<Range<i64>>>,
}

impl Mirrors {
    pub fn published(&mut self, group: GroupId, update: &Update) {
        let records = update.committed.iter().flat_map(|batch| stream::record::decode_batch(&batch.data)).flatten();
        self.copied.entry(group).or_default().extend(records.map(|(offset, _)| offset));
    }

    /// # Errors
    /// The command reports a record as missed that was copied.
    pub fn committed(&mut self, command: Option<&Command>) -> Result<(), String> {
        let Some(Command::ChangeLink { change: LinkChange::Step(_, LinkStep::Missed(group, from, to)), .. }) = command
        else {
            return Ok(());
        };
        self.named.entry(*group).or_default().push(*from..*to);
        match self.copied.get(group).and_then(|copied| copied.range(from..to).next()) {
            Some(offset) => {
                Err(format!("offsets {from} to {to} of group {group} count as missed, but it has had {offset}"))
            }
            None => Ok(()),
        }
    }

    #[must_use]
    pub fn has_copied(&self, group: GroupId, offset: i64) -> bool {
        self.copied.get(&group).is_some_and(|copied| copied.contains(&offset))
    }

    /// The first of the source's offsets that was neither copied nor named. Of a partition that is older than its link, those
    /// before the first copied one do not count.
    pub fn first_skipped(&self, group: GroupId, offsets: impl Iterator<Item = i64>, is_older: bool) -> Option<i64> {
        let is_named = |offset: &i64| self.named.get(&group).into_iter().flatten().any(|range| range.contains(offset));
        offsets
            .skip_while(|offset| is_older && !self.has_copied(group, *offset))
            .find(|offset| !self.has_copied(group, *offset) && !is_named(offset))
    }
}
