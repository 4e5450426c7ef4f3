//! The parts of the upkeep decide from this read-only view of the replicas and their storage.

use std::borrow::Cow;
use std::collections::BTreeMap;

use archive::{Archive, Cuts};
use base::GroupId;
use journal::Journal;
use metadata::Metadata;
use stream::topic::Retention;

use crate::CoreConfig;
use crate::replicas::Group;
use crate::replicas::partition::PartitionReplica;
use crate::replicas::pulls::Pulls;

pub(crate) struct Context<'a> {
    pub journal: &'a Journal,
    pub archive: &'a Archive,
    pub config: &'a CoreConfig,
    pub metadata: &'a Metadata,
    pub groups: &'a BTreeMap<GroupId, Group>,
    pub pulls: &'a Pulls,
}

impl<'a> Context<'a> {
    pub fn partition(&self, id: GroupId) -> Option<(&'a Group, &'a PartitionReplica)> {
        let group = self.groups.get(&id)?;
        Some((group, group.as_partition()?))
    }

    /// The same, if the replica has been replayed and its entries in the WAL can be read.
    pub fn archivable(&self, id: GroupId) -> Option<(&'a Group, &'a PartitionReplica)> {
        self.partition(id).filter(|(group, it)| {
            group.running() && it.health.is_wal_sound() && (it.lost_in_wal.is_empty() || self.has_no_records(id))
        })
    }

    /// A coordinator's partition has no records, so its state is all that it needs.
    pub fn has_no_records(&self, id: GroupId) -> bool {
        self.metadata.partitions.get(&id).is_some_and(|it| it.coordinates.is_some())
    }

    /// The settings of a partition's topic.
    pub fn settings(&self, id: GroupId) -> Cow<'a, [(String, String)]> {
        self.metadata.partition_config(id).unwrap_or_default()
    }

    /// Where the compacted files of a partition end, so that retention can delete them one by one.
    pub fn cuts(&self, id: GroupId) -> Cuts {
        let retention = Retention::of(&self.settings(id));
        let most = self.config.segment_bytes;
        let bytes = retention.segment_bytes.filter(|_| retention.bytes.is_some()).unwrap_or(most);
        Cuts { bytes: bytes.clamp(most / 64, most), time: retention.ms.map(|ms| ms / 8) }
    }
}
