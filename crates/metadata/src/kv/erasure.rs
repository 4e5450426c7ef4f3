//! The values of deleted keys leave the history. Only watchers of those keys are told that they have missed something.

use std::collections::BTreeSet;

use super::{KeyChanged, KvStore};
use crate::CommandResult;
use crate::apply::Applied;

impl KvStore {
    /// The places in the history of values whose key was deleted afterwards, by revision `through`.
    fn deleted_values(&self, through: u64) -> impl Iterator<Item = (u64, u32)> {
        let mut deleted = BTreeSet::new();
        self.history.range(..=(through, u32::MAX)).rev().filter_map(move |(place, change)| match &change.what {
            KeyChanged::Put(record) => (!record.value.is_empty() && deleted.contains(&change.key)).then_some(*place),
            KeyChanged::Deleted | KeyChanged::Expired => {
                deleted.insert(&change.key);
                None
            }
            KeyChanged::Erased => None,
        })
    }

    /// Whether the history has a value whose key was deleted by revision `through`.
    #[must_use]
    pub fn has_deleted_values(&self, through: u64) -> bool {
        self.deleted_values(through).next().is_some()
    }

    pub(crate) fn erase_deleted_values(&mut self, through: u64) -> Applied {
        for place in self.deleted_values(through).collect::<Vec<_>>() {
            let change = &mut self.history[&place];
            self.history_bytes -= change.bytes();
            change.what = KeyChanged::Erased;
            self.history_bytes += change.bytes();
        }
        Ok(CommandResult::Done)
    }
}
