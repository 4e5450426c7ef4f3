//! The rows of a table that concern this node. Searching the whole table after each change would cost every node as much
//! as the cluster is large, so only the rows that differ are visited.

use std::collections::BTreeMap;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

#[derive(Debug)]
pub(crate) struct Subset<K: Ord, V> {
    /// The whole table, as it was last.
    table: OrdMap<K, V>,
    rows: BTreeMap<K, V>,
}

/// The difference between two versions of a table.
pub(crate) struct Changes<K> {
    pub concern_subset: bool,
    /// The keys that are gone from the whole table.
    pub deleted: Vec<K>,
}

impl<K: Ord, V> Default for Subset<K, V> {
    fn default() -> Self {
        Subset { table: OrdMap::new(), rows: BTreeMap::new() }
    }
}

impl<K: Ord + Copy, V: Clone + PartialEq> Subset<K, V> {
    /// `belongs` has to be the same condition in every call.
    pub fn follow(&mut self, table: &OrdMap<K, V>, belongs: impl Fn(&V) -> bool) -> Changes<K> {
        let mut changes = Changes { concern_subset: false, deleted: Vec::new() };
        if self.table.ptr_eq(table) {
            return changes;
        }
        for change in std::mem::replace(&mut self.table, table.clone()).diff(table) {
            changes.concern_subset |= match change {
                DiffItem::Add(key, row) | DiffItem::Update { new: (key, row), .. } if belongs(row) => {
                    self.rows.insert(*key, row.clone());
                    true
                }
                DiffItem::Add(key, _) | DiffItem::Update { new: (key, _), .. } => self.rows.remove(key).is_some(),
                DiffItem::Remove(key, _) => {
                    changes.deleted.push(*key);
                    self.rows.remove(key).is_some()
                }
            };
        }
        changes
    }

    pub fn contains(&self, key: &K) -> bool {
        self.rows.contains_key(key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.rows.values()
    }
}

#[cfg(test)]
mod tests {
    use base::SplitMix64;

    use super::*;

    #[test]
    fn a_subset_has_the_rows_that_a_search_finds() {
        let mut random = SplitMix64::new(1);
        let mut table = OrdMap::new();
        let mut subset = Subset::default();
        let belongs = |row: &u64| row.is_multiple_of(3);
        for _ in 0..300 {
            let before = table.clone();
            for _ in 0..random.below(20) {
                let key = random.below(1_000);
                let _ = if random.chance(300_000) { table.remove(&key) } else { table.insert(key, random.below(9)) };
            }
            let changes = subset.follow(&table, belongs);
            assert!(subset.values().eq(table.values().filter(|row| belongs(row))));
            assert!(changes.deleted.iter().eq(before.keys().filter(|key| !table.contains_key(*key))));
        }
    }
}
