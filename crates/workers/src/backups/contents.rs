//! The contents of a backup's chunks. A change that older releases cannot read needs a new format of stores.

use std::collections::BTreeMap;
use std::ops::Range;

use backup::{Backup, ChunkId};
use base::ErrorCode;
use metadata::TopicRecord;
use minicbor::{Decode, Encode};

use crate::{Failure, Result};

#[derive(Default, Encode, Decode)]
pub(super) struct Contents {
    /// The parts of an encoded `Metadata`, whose sealed values are replaced by their plain text.
    #[n(0)]
    pub state: Vec<ChunkId>,
    #[n(1)]
    pub topics: BTreeMap<String, SavedTopic>,
    /// By name. Their records are in the state.
    #[n(2)]
    pub volumes: BTreeMap<String, SavedFile>,
    /// By digest.
    #[n(3)]
    pub images: BTreeMap<String, SavedFile>,
}

/// By group and partition: the offset, and the consumer's own text.
pub(super) type GroupOffsets = BTreeMap<String, BTreeMap<i32, (i64, String)>>;

#[derive(Encode, Decode)]
pub(super) struct SavedTopic {
    #[n(0)]
    pub record: TopicRecord,
    #[n(1)]
    pub partitions: Vec<SavedPartition>,
    #[n(2)]
    pub groups: GroupOffsets,
    /// Set if the topic was compacted. `record` does not show that if the policy was the cluster's default.
    #[n(3)]
    pub compacted: Option<bool>,
}

/// The committed records of the offsets `start..end`.
#[derive(Clone, Default, Encode, Decode)]
pub(super) struct SavedPartition {
    #[n(0)]
    pub start: i64,
    #[n(1)]
    pub end: i64,
    #[n(2)]
    pub segments: Vec<Segment>,
    /// `None` if release 0.2.0 saved it, which may have left out records. Only that release uses field 3.
    #[n(4)]
    pub coverage: Option<Coverage>,
}

/// Says how far a saved partition can be relied on.
#[derive(Clone, Default, Encode, Decode)]
pub(super) struct Coverage {
    /// No transaction was open below this offset. The next backup continues there.
    #[n(0)]
    pub stable_below: i64,
    /// Base offset and checksum of the last batch below it. The next backup recognises the log by them.
    #[n(1)]
    pub last_batch: Option<(i64, u32)>,
    /// The offsets that were damaged in the cluster.
    #[n(2)]
    pub lost: Vec<Range<i64>>,
}

impl Coverage {
    pub fn lose(&mut self, offsets: Range<i64>) {
        match self.lost.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.lost.push(offsets),
        }
    }
}

/// Record batches, one after the other, with their offsets and without their producers.
#[derive(Clone, Encode, Decode)]
pub(super) struct Segment {
    #[n(0)]
    pub chunk: ChunkId,
    /// The offset after its last batch.
    #[n(1)]
    pub next: i64,
    #[n(2)]
    pub bytes: u64,
}

/// A sparse file.
#[derive(Clone, Default, Encode, Decode)]
pub(super) struct SavedFile {
    #[n(0)]
    pub bytes: u64,
    /// The blocks with their offsets. The rest of the file is zeros.
    #[n(1)]
    pub blocks: Vec<(u64, ChunkId)>,
    /// The total size of the blocks.
    #[n(2)]
    pub data_bytes: u64,
}

impl Contents {
    pub fn of(backup: &Backup) -> Result<Contents> {
        let summary = &backup.summary;
        let newer = || {
            let backup::Summary { name, release, .. } = summary;
            let message = format!("backup {name} was made by a newer muster ({release}); upgrade muster");
            Failure::new(ErrorCode::UnsupportedVersion, message)
        };
        if summary.cluster_version > base::ClusterVersion::NEWEST.0.into() {
            return Err(newer());
        }
        wire::decode(&backup.contents).map_err(|_| newer())
    }

    /// The size of everything but the state.
    pub fn data_bytes(&self) -> u64 {
        let files = self.volumes.values().chain(self.images.values()).map(|file| file.data_bytes);
        self.topics.values().map(SavedTopic::bytes).chain(files).sum()
    }
}

impl SavedTopic {
    pub fn is_compacted(&self) -> bool {
        self.compacted == Some(true) || stream::topic::Compaction::of(&self.record.config).is_some()
    }

    pub fn bytes(&self) -> u64 {
        self.partitions.iter().flat_map(|partition| &partition.segments).map(|segment| segment.bytes).sum()
    }
}
