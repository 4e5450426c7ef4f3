//! The objects that an audit expects in a folder, in 16 bytes each.
//!
//! A directory is listed in no order, so the list and the folder cannot be compared as two streams. Only a hash of each name is
//! kept. If two names have the same hash, an orphan stays or a loss is misjudged, but a listed object is never deleted.

use base::hash64;
use stream::tier::{ObjectName, Piece};

struct Expected {
    name_hash: u64,
    bytes: u32,
    is_found: bool,
}

#[derive(Default)]
pub(super) struct Inventory {
    objects: Vec<Expected>,
    is_sorted: bool,
}

fn name_hash(object: &ObjectName) -> u64 {
    let ObjectName { base, next, revision, term, recovery, attempt } = *object;
    hash64(&[base as u64, next as u64, revision, term, recovery, attempt])
}

impl Inventory {
    /// `piece` is the list with which an object ends.
    pub fn expect(&mut self, piece: &Piece) {
        let bytes = (piece.position + piece.length) as u32;
        self.objects.push(Expected { name_hash: name_hash(&piece.object), bytes, is_found: false });
        self.is_sorted = false;
    }

    /// Returns whether the object is expected. It counts as found only if it has the right size.
    pub fn check_off(&mut self, object: &ObjectName, bytes: u64) -> bool {
        self.sort();
        let Some(index) = self.index_of(object) else { return false };
        self.objects[index].is_found = u64::from(self.objects[index].bytes) == bytes;
        true
    }

    pub fn expects(&mut self, object: &ObjectName) -> bool {
        self.sort();
        self.index_of(object).is_some()
    }

    fn sort(&mut self) {
        if !self.is_sorted {
            self.objects.sort_unstable_by_key(|it| it.name_hash);
            self.is_sorted = true;
        }
    }

    pub fn is_complete(&self) -> bool {
        self.objects.iter().all(|it| it.is_found)
    }

    /// Whether an expected object has not been found.
    pub fn lacks(&self, object: &ObjectName) -> bool {
        self.index_of(object).is_none_or(|index| !self.objects[index].is_found)
    }

    fn index_of(&self, object: &ObjectName) -> Option<usize> {
        self.objects.binary_search_by_key(&name_hash(object), |it| it.name_hash).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The objects of 16 MiB that make up a TiB.
    const OBJECTS: i64 = 1 << 16;

    fn name(base: i64) -> ObjectName {
        ObjectName { base, next: base + 1, ..ObjectName::default() }
    }

    #[test]
    fn a_mebibyte_tells_what_a_tebibyte_lacks() {
        let mut inventory = Inventory::default();
        for base in 0..OBJECTS {
            inventory.expect(&Piece { object: name(base), position: 90, length: 10, ..Piece::at(base) });
        }
        assert!(inventory.objects.capacity() * size_of::<Expected>() <= 1 << 20);
        assert!(inventory.lacks(&name(5)), "the folder may be empty");

        assert!((2..OBJECTS).rev().all(|base| inventory.check_off(&name(base), 100)));
        assert!(inventory.check_off(&name(1), 99), "a truncated object is no orphan");
        assert!(!inventory.check_off(&ObjectName { attempt: 1, ..name(0) }, 100));
        assert_eq!(Vec::from_iter((0..OBJECTS).filter(|base| inventory.lacks(&name(*base)))), [0, 1]);
        assert!(!inventory.is_complete());
        assert!(inventory.check_off(&name(0), 100) && inventory.check_off(&name(1), 100));
        assert!(inventory.is_complete());
    }
}
