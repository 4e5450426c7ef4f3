//! A bounded map whose entries expire. It needs no timer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// When it is full, the entry that expires first makes room.
pub(crate) struct Expiring<K, V> {
    entries: BTreeMap<K, (Duration, V)>,
    order: BTreeSet<(Duration, K)>,
    capacity: usize,
}

impl<K: Ord + Copy, V> Expiring<K, V> {
    pub fn new(capacity: usize) -> Self {
        Expiring { entries: BTreeMap::new(), order: BTreeSet::new(), capacity }
    }

    pub fn insert(&mut self, key: K, value: V, until: Duration) {
        self.remove(&key, until);
        if self.entries.len() >= self.capacity
            && let Some((_, first)) = self.order.pop_first()
        {
            self.entries.remove(&first);
        }
        self.entries.insert(key, (until, value));
        self.order.insert((until, key));
    }

    pub fn get(&self, key: &K, now: Duration) -> Option<&V> {
        self.entries.get(key).filter(|(until, _)| now < *until).map(|(_, value)| value)
    }

    /// All entries with the times at which they expire, also those that have.
    pub fn iter(&self) -> impl Iterator<Item = (&K, Duration, &V)> {
        self.entries.iter().map(|(key, (until, value))| (key, *until, value))
    }

    /// The same, beginning with the entry that expires last.
    pub fn newest_first(&self) -> impl Iterator<Item = (&K, Duration, &V)> {
        self.order.iter().rev().map(|(until, key)| (key, *until, &self.entries[key].1))
    }

    /// Returns the value unless it had expired.
    pub fn remove(&mut self, key: &K, now: Duration) -> Option<V> {
        let (until, value) = self.entries.remove(key)?;
        self.order.remove(&(until, *key));
        (now < until).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_that_expires_first_makes_room() {
        let mut map = Expiring::new(2);
        for (key, until) in [('a', 1), ('b', 2), ('a', 3), ('c', 4)] {
            map.insert(key, (), Duration::from_secs(until));
        }
        let at = |now| ['a', 'b', 'c'].map(|key| map.get(&key, Duration::from_secs(now)).is_some());
        assert_eq!((at(0), at(3)), ([true, false, true], [false, false, true]));
    }
}
