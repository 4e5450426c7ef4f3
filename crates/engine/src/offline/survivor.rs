//! What is left of a cluster on one node.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, NodeId, VersionRange};
use bytes::Bytes;
use journal::RecoveredGroup;
use metadata::{CommandEnvelope, Metadata, PartitionRecord};
use stream::{BatchHeader, Partition};
use wire::{Entry, EntryKind, Membership, MembershipChange, SnapshotMeta};

use super::OfflineError;
use super::salvage::UNKNOWN_REPLICA;
use super::sync_journal::{Journals, SyncJournal};
use crate::controllers::outbox::{other_producers, producer_id};
use crate::errors::EntryError;
use crate::replicas::{SavedVolume, partition_from};

/// How far a replica's log goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct LogEnd {
    /// Of the last entry. The survivor with the highest (term, index) of the last entry knows most.
    pub last_term: u64,
    pub last_index: u64,
    /// Known to be committed; what lies beyond may be, too.
    pub commit: u64,
    /// The latest term heard of.
    pub term: u64,
}

impl LogEnd {
    fn of(group: &RecoveredGroup) -> LogEnd {
        LogEnd {
            last_term: group.term_runs.last().map_or(group.checkpoint.term, |(_, term)| *term),
            last_index: group.last_index,
            commit: group.hard_state.commit,
            term: group.hard_state.term,
        }
    }
}

/// A replica of a partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Remains {
    pub end: LogEnd,
    /// Of the first record that can be read.
    pub first_offset: i64,
    /// Offset after the last record.
    pub next_offset: i64,
    /// Whether it votes, so that it has what a majority acknowledged, or most of it.
    pub voter: bool,
    pub membership: Membership,
    /// Before the first entry of its log.
    pub begins: SnapshotMeta,
    /// Offset of the first record there: it may be deleted.
    pub log_offset: i64,
    /// The partition at that point; empty at its birth.
    pub(super) origin: Bytes,
}

/// What one node holds of its cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Survivor {
    pub node: NodeId,
    /// The state at the end of its log.
    pub metadata: Metadata,
    /// Of `__meta`.
    pub meta: LogEnd,
    /// Of `__meta`.
    pub membership: Membership,
    /// The partitions and volumes of which it has a replica. The caller removes each volume whose image is ahead of its log.
    pub partitions: BTreeMap<GroupId, Remains>,
    /// The last event of the outbox in its replica of the topic of events.
    pub published: u64,
    /// See [`metadata::Survival`].
    pub read_beyond: BTreeMap<GroupId, i64>,
    /// It has only its checkpoints and its archive.
    pub has_lost_wal: bool,
    /// How many of its replicas are newer than its state, which therefore cannot name their topics.
    pub unnamed: usize,
}

impl Survivor {
    /// The partitions that it brings along.
    #[must_use]
    pub fn kept(&self) -> BTreeSet<GroupId> {
        self.partitions.keys().copied().collect()
    }

    /// What a recovery from it takes away, as far as it knows.
    #[must_use]
    pub fn losses(&self) -> metadata::Losses {
        self.metadata.losses(self.node, &self.kept())
    }
}

pub(super) fn read(node: NodeId, journals: &mut Journals<'_>) -> Result<Survivor, OfflineError> {
    let groups: BTreeMap<GroupId, RecoveredGroup> =
        journals.groups().into_iter().map(|group| (group.group, group)).collect();
    let found = groups.get(&GroupId::META).filter(|meta| meta.checkpoint_bytes > 0).ok_or(OfflineError::NeverFormed)?;
    let (metadata, membership) = read_meta(found, journals.of(GroupId::META))?;
    if !metadata.nodes.contains_key(&node) {
        return Err(OfflineError::NoMember(node));
    }
    let mut survivor = Survivor {
        node,
        meta: LogEnd::of(found),
        membership,
        partitions: BTreeMap::new(),
        published: 0,
        read_beyond: BTreeMap::new(),
        has_lost_wal: journals.has_lost_wal(),
        unnamed: groups.keys().filter(|group| group.serial() > metadata.groups_given_out()).count(),
        metadata,
    };
    let mut furthest = BTreeMap::new();
    for record in survivor.metadata.partitions.clone().values() {
        // Under another id it is what the group had removed before.
        let mine = |replica: &&metadata::ReplicaRecord| replica.node == node;
        let Some(found) = groups.get(&record.group) else { continue };
        if record
            .replicas
            .iter()
            .find(mine)
            .is_none_or(|mine| ![mine.replica, UNKNOWN_REPLICA].contains(&found.replica))
        {
            continue;
        }
        if record.group.is_volume() {
            survivor
                .partitions
                .extend(read_volume(found, journals.of(record.group))?.map(|remains| (record.group, remains)));
            continue;
        }
        let mut published = 0;
        let others = other_producers(&survivor.metadata, record.group);
        let outbox = others.map(|it| [it.former, vec![producer_id(&survivor.metadata)]].concat()).unwrap_or_default();
        let (remains, partition) = read_partition(record, found, journals.of(record.group), |header| {
            if outbox.contains(&header.producer_id) {
                let last = i64::from(header.base_sequence) + i64::from(header.last_offset_delta);
                published = published.max(u64::try_from(last).unwrap_or(0) + 1);
            }
        })?;
        survivor.published = survivor.published.max(published);
        survivor.partitions.insert(record.group, remains);
        for (group, offset) in survivor.metadata.furthest(partition.positions()) {
            furthest.entry(group).and_modify(|it: &mut i64| *it = offset.max(*it)).or_insert(offset);
        }
    }
    let end = |group: &GroupId| survivor.partitions.get(group).map_or(0, |remains| remains.next_offset);
    survivor.read_beyond = furthest.into_iter().filter(|(group, offset)| *offset > end(group)).collect();
    Ok(survivor)
}

/// All entries of a log behind its checkpoint, in order.
pub(super) fn each_entry(
    found: &RecoveredGroup,
    journal: &mut SyncJournal<'_>,
    mut take: impl FnMut(&Entry) -> Result<(), EntryError>,
) -> Result<(), OfflineError> {
    let mut next = found.checkpoint.index + 1;
    while next <= found.last_index {
        for entry in journal.read(found.group, next, found.last_index)? {
            if let Err(why) = take(&entry) {
                let place = journal.file_of(found.group, entry.index).map(|file| format!(" in {}", file.name()));
                let reason = format!("entry {}{}: {why}", entry.index, place.unwrap_or_default());
                return Err(OfflineError::group(found.group, reason));
            }
            next = entry.index + 1;
        }
    }
    Ok(())
}

/// A change of members that does not fit changes nothing, as it did not when it was committed.
fn change_members(membership: &mut Membership, entry: &Entry) -> Result<(), EntryError> {
    let change: MembershipChange = wire::decode(&entry.data)?;
    if let Some(after) = multiraft::changed(membership, &change) {
        *membership = after;
    }
    Ok(())
}

pub(super) fn read_meta(
    found: &RecoveredGroup,
    journal: &mut SyncJournal<'_>,
) -> Result<(Metadata, Membership), OfflineError> {
    let state = journal.read_checkpoint(GroupId::META, found.checkpoint_bytes)?;
    let mut metadata = Metadata::decode(&state)?;
    let mut membership = found.checkpoint.membership.clone();
    each_entry(found, journal, |entry| {
        match entry.kind {
            EntryKind::Command => {
                let envelope: CommandEnvelope = wire::decode(&entry.data)?;
                metadata.apply(entry.index, &envelope);
                return Ok(());
            }
            EntryKind::Membership => change_members(&mut membership, entry)?,
            EntryKind::Noop => {}
            EntryKind::Batch => return Err(EntryError::BatchInMeta),
        }
        metadata.skip(entry.index);
        Ok(())
    })?;
    match VersionRange::BINARY.objection(metadata.cluster_version) {
        None => Ok((metadata, membership)),
        Some(reason) => Err(OfflineError::Newer(reason)),
    }
}

/// `None` if the replica never had the volume's whole first content, or lacks the log that repairs torn blocks.
fn read_volume(found: &RecoveredGroup, journal: &mut SyncJournal<'_>) -> Result<Option<Remains>, OfflineError> {
    if journal.has_lost_wal {
        return Ok(None);
    }
    let origin = Bytes::from(journal.read_checkpoint(found.group, found.checkpoint_bytes)?);
    let saved = if origin.is_empty() { Ok(SavedVolume::default()) } else { wire::decode(&origin) };
    let mut state = saved.map_err(|why| OfflineError::group(found.group, why))?.state;
    let mut membership = found.checkpoint.membership.clone();
    each_entry(found, journal, |entry| {
        match entry.kind {
            EntryKind::Membership => change_members(&mut membership, entry)?,
            EntryKind::Command => drop(state.apply(entry.index, &entry.data)),
            EntryKind::Noop | EntryKind::Batch => {}
        }
        Ok(())
    })?;
    let voter = membership.voters.contains(&found.replica) || membership.voters_outgoing.contains(&found.replica);
    let end = LogEnd::of(found);
    let begins = found.checkpoint.clone();
    Ok(state.is_sealed.then_some(Remains {
        end,
        first_offset: 0,
        next_offset: 0,
        voter,
        membership,
        begins,
        log_offset: 0,
        origin,
    }))
}

pub(super) fn read_partition(
    record: &PartitionRecord,
    found: &RecoveredGroup,
    journal: &mut SyncJournal<'_>,
    mut seen: impl FnMut(&BatchHeader),
) -> Result<(Remains, Partition), OfflineError> {
    if found.checkpoint_bytes > 0 || found.first_index != found.checkpoint.index + 1 {
        return Err(OfflineError::group(found.group, "the beginning of its log is missing"));
    }
    let mut membership = found.checkpoint.membership.clone();
    let origin = journal.origin(found.group);
    let mut partition = match origin.is_empty() {
        true => Partition::new(record.epoch_base),
        false => partition_from(&origin).map_err(|why| OfflineError::group(found.group, why))?,
    };
    let log_offset = partition.next_offset();
    journal.read_compacted(found.group, |entries, _| {
        let read = entries.iter().try_for_each(|entry| BatchHeader::parse(&entry.data).map(|header| seen(&header)));
        read.map_err(|error| OfflineError::group(found.group, error))
    })?;
    each_entry(found, journal, |entry| {
        if entry.kind == EntryKind::Membership {
            change_members(&mut membership, entry)?;
        }
        if let Some(damaged) = crate::replicas::DamagedBatch::of(entry) {
            return Err(damaged.error());
        }
        partition.apply(entry.index, entry.term, entry.kind, &entry.data)?;
        if entry.kind == EntryKind::Batch {
            seen(&BatchHeader::parse(&entry.data)?);
        }
        Ok(())
    })?;
    let voter = membership.voters.contains(&found.replica) || membership.voters_outgoing.contains(&found.replica);
    let end = LogEnd::of(found);
    let begins = found.checkpoint.clone();
    let (first_offset, next_offset) = (partition.log_start_offset(), partition.next_offset());
    Ok((Remains { end, first_offset, next_offset, voter, membership, begins, log_offset, origin }, partition))
}
