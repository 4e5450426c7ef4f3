//! Damaged bytes must not crash the parser of archive files. This module opens that parser to the crate `fuzz`.

use base::{GroupId, ReplicaId};
use bytes::Bytes;
use wire::{Entry, EntryKind};

use crate::archive_file::{Builder, HEAD_BYTES, Parsed, RECORD_HEAD_BYTES, crc, parse, parse_index, parse_state, seed};

/// The records of a small archive file, and of an indexed one.
#[must_use]
pub fn examples() -> Vec<Vec<u8>> {
    let kinds = [EntryKind::Noop, EntryKind::Membership, EntryKind::Command, EntryKind::Batch];
    let entry = |(index, kind)| Entry { index, term: 1, kind, data: Bytes::from_static(b"payload") };
    let entries: Vec<Entry> = (1..).zip(kinds).map(entry).collect();
    let builder = || Builder::new(GroupId(1), ReplicaId(1), (1, 0), Bytes::from_static(b"state"));
    let mut indexed =
        builder().indexed(vec![journal::Extent { segment: 1, offset: 8_192, bytes: 51, continues: false }]);
    indexed.add_outline(&crate::Outline::of(&entries[0]));
    [builder().add(&entries, true), indexed.add(&[], true)]
        .map(|(_, parts)| parts.concat().split_off(HEAD_BYTES as usize))
        .into()
}

/// Whether these are an archive file's records once their checksums are corrected, which lets mutations reach the rest.
///
/// # Panics
/// If they are accepted with wrong checksums.
#[must_use]
pub fn read(input: &[u8]) -> bool {
    let seed = seed(GroupId(1), ReplicaId(1), 1);
    let mut corrected = input.to_vec();
    let mut rest = corrected.as_mut_slice();
    while let Some(length) = rest.first_chunk().copied().map(u32::from_le_bytes)
        && let Some((record, behind)) = rest.split_at_mut_checked(RECORD_HEAD_BYTES + length as usize)
    {
        let checksum = crc(seed, record, &record[RECORD_HEAD_BYTES..]);
        record[4..8].copy_from_slice(&checksum.to_le_bytes());
        rest = behind;
    }
    assert!(corrected == input || !is_whole(seed, Bytes::copy_from_slice(input)), "a wrong checksum passed");
    is_whole(seed, corrected.into())
}

fn is_whole(seed: u32, mut rest: Bytes) -> bool {
    loop {
        match parse(seed, &rest, false) {
            (taken, Parsed::Entry(_)) => rest = rest.slice(taken..),
            (taken, Parsed::Index) => {
                let slots = rest.get(..taken).and_then(|index| parse_index(seed, index));
                return slots.is_some() && parse_state(seed, &rest.slice(taken..)).is_some();
            }
            (_, Parsed::Short(_) | Parsed::Damaged) => return false,
        }
    }
}
