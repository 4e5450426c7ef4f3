//! What a journal holds of each replica, read to its end and checked as if a node started with it.

use std::collections::BTreeMap;

use base::{GroupId, ReplicaId};
use journal::RecoveredGroup;
use metadata::Metadata;
use wire::Entry;

use super::survivor::{each_entry, read_meta, read_partition};
use super::sync_journal::Journals;
use super::{Hands, OfflineError};

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub found: RecoveredGroup,
    /// Bytes of its entries behind the checkpoint.
    pub entry_bytes: u64,
    /// The bytes of its records in each kept segment, by the segment's number.
    pub kept_bytes: BTreeMap<u64, u64>,
    /// Offsets of the first record and after the last one; `None` for `__meta`, and if the cluster's state does not know the
    /// group.
    pub offsets: Option<(i64, i64)>,
    /// Why its log is of no use from somewhere on.
    pub problem: Option<String>,
}

/// All replicas of a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    pub replicas: Vec<Replica>,
    /// The partition of each group that the cluster's state knows.
    pub partitions: BTreeMap<GroupId, (String, u32)>,
}

/// Reads everything; nothing is changed if `hands` carry out nothing but lists and reads.
///
/// # Errors
/// If a node could not start with the journal.
pub fn contents(segment_bytes: u64, hands: Vec<Hands<'_>>) -> Result<Contents, OfflineError> {
    let mut journals = Journals::open(segment_bytes, hands)?;
    let groups = journals.groups();
    let (state, meta_problem) = match groups.iter().find(|found| found.group == GroupId::META) {
        Some(found) if found.checkpoint_bytes > 0 => match read_meta(found, journals.of(GroupId::META)) {
            Ok((state, _)) => (Some(state), None),
            Err(error) => (None, Some(error.to_string())),
        },
        _ => (None, None),
    };
    let mut replicas = Vec::new();
    for found in groups {
        let (journal, mut entry_bytes) = (journals.of(found.group), 0);
        let record = state.as_ref().and_then(|state| state.partitions.get(&found.group));
        let read = match record.filter(|_| !found.group.is_volume()) {
            Some(record) => read_partition(record, &found, journal, |batch| entry_bytes += batch.bytes as u64)
                .map(|(remains, _)| Some((remains.first_offset, remains.next_offset))),
            None => each_entry(&found, journal, |entry| {
                entry_bytes += entry.data.len() as u64;
                Ok(())
            })
            .map(|()| None),
        };
        let (offsets, problem) = match read {
            Ok(offsets) => (offsets, meta_problem.clone().filter(|_| found.group == GroupId::META)),
            Err(error) => (None, Some(error.to_string())),
        };
        let mut kept_bytes = BTreeMap::new();
        for share in journal.archive_files(found.group).iter().flat_map(archive::ArchiveFile::shares) {
            *kept_bytes.entry(share.segment).or_default() += share.bytes;
        }
        replicas.push(Replica { found, entry_bytes, kept_bytes, offsets, problem });
    }
    Ok(Contents { replicas, partitions: state.as_ref().map(known).unwrap_or_default() })
}

/// Hands over the entries that are in the archive, of all groups or of one, each with its replica and the segment it is in.
///
/// # Errors
/// If a node could not start with the journal, or the archive is damaged.
pub fn archived_entries(
    segment_bytes: u64,
    hands: Vec<Hands<'_>>,
    of: Option<GroupId>,
    mut take: impl FnMut((GroupId, ReplicaId), &archive::ArchiveFile, Entry),
) -> Result<(), OfflineError> {
    let mut journals = Journals::open(segment_bytes, hands)?;
    let groups: Vec<_> = journals.groups().iter().map(|found| (found.group, found.replica)).collect();
    for (group, replica) in groups.into_iter().filter(|(group, _)| of.is_none_or(|of| of == *group)) {
        let journal = journals.of(group);
        for segment in journal.archive_files(group) {
            let mut next = segment.first;
            while next <= segment.last {
                for entry in journal.read(group, next, segment.last)? {
                    next = entry.index + 1;
                    take((group, replica), &segment, entry);
                }
            }
        }
    }
    Ok(())
}

/// Which partition each group is that the cluster's state knows; without reading any of them.
///
/// # Errors
/// If the state cannot be read.
pub fn partitions(segment_bytes: u64, hands: Vec<Hands<'_>>) -> Result<BTreeMap<GroupId, (String, u32)>, OfflineError> {
    let mut journals = Journals::open(segment_bytes, hands)?;
    let Some(found) = journals.groups().into_iter().find(|found| found.group == GroupId::META) else {
        return Ok(BTreeMap::new());
    };
    read_meta(&found, journals.of(GroupId::META)).map(|(state, _)| known(&state))
}

fn known(state: &Metadata) -> BTreeMap<GroupId, (String, u32)> {
    state.partitions.values().map(|record| (record.group, (record.topic.clone(), record.partition))).collect()
}
