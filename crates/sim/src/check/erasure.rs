//! A trimmed segment holds no command of `__meta`, which may be a secret that has been deleted since.

use base::GroupId;
use bytes::Bytes;
use journal::{segment_check, take_entry};

/// The places of the group and of the index in the head of a record.
const GROUP_AT: usize = 16;
const INDEX_AT: usize = 24;

/// The index of an entry of `__meta` in the file of that segment. It is looked for at every byte, because the frames have holes.
pub fn entry_of_meta(file: &Bytes, segment: u64) -> Option<u64> {
    let format = segment_check(segment, Vec::new()).format;
    let is_head = |head: &[u8]| head[format.kind_at] != 0 && head[GROUP_AT..INDEX_AT] == GroupId::META.0.to_le_bytes();
    file.windows(format.head_bytes).enumerate().filter(|(_, head)| is_head(head)).find_map(|(at, head)| {
        let index = u64::from_le_bytes(*head[INDEX_AT..].first_chunk()?);
        take_entry(&mut file.slice(at..), segment, (GroupId::META, index), false).map(|entry| entry.index)
    })
}
