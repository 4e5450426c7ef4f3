//! What is told of a journal.

use std::collections::BTreeMap;

use base::GroupId;
use engine::offline::Contents;
use journal::{LogRecord, RecordContent};
use metadata::CommandEnvelope;
use serde::Serialize;
use stream::BatchHeader;
use wire::{Entry, EntryKind};

/// A journal as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogReport {
    pub journal: String,
    /// Whether a node can start with it.
    pub sound: bool,
    /// Why not.
    pub problem: Option<String>,
    pub files: Vec<FileReport>,
    /// Empty if no node can start with it.
    pub replicas: Vec<ReplicaReport>,
}

/// A file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FileReport {
    pub file: String,
    pub bytes: u64,
    /// Of a segment of the log; null for other files, and if it was never in use.
    pub segment: Option<SegmentReport>,
    /// The partitions that have records in a kept segment; empty for other files.
    pub shares: Vec<ShareReport>,
}

/// The records of one partition in a kept segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ShareReport {
    pub group: u64,
    /// Topic and partition; null if the cluster does not know the group any more.
    pub name: Option<String>,
    pub bytes: u64,
}

/// What a segment holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SegmentReport {
    /// Log sequence numbers.
    pub first_lsn: u64,
    pub last_lsn: u64,
    /// Bytes up to the end of the last sound frame.
    pub used_bytes: u64,
    /// Where something cannot be read, and sound frames follow.
    pub unreadable_at: Vec<u64>,
}

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicaReport {
    pub group: u64,
    /// `__meta`, or topic and partition; null if the cluster does not know the group any more.
    pub name: Option<String>,
    pub replica: u64,
    /// Of the entries in the log.
    pub first_index: u64,
    pub last_index: u64,
    pub entry_bytes: u64,
    /// Known here to be committed.
    pub committed: u64,
    pub checkpoint_index: u64,
    pub checkpoint_bytes: u64,
    /// Of a partition: the offset of its first record, ...
    pub first_offset: Option<i64>,
    /// ... and the one after its last.
    pub next_offset: Option<i64>,
    /// Why its log cannot be applied.
    pub problem: Option<String>,
}

impl ReplicaReport {
    pub(super) fn named_problem(&self) -> Option<String> {
        let problem = self.problem.as_ref()?;
        Some(self.name.as_ref().map_or_else(|| problem.clone(), |name| format!("{name}: {problem}")))
    }
}

/// One record of the log, or a place where some are missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecordReport {
    pub file: String,
    /// In the file, and the log sequence number; null in the archive.
    pub offset: Option<u64>,
    pub lsn: Option<u64>,
    pub group: Option<u64>,
    pub name: Option<String>,
    #[serde(flatten)]
    pub content: RecordKind,
}

/// What a record says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum RecordKind {
    /// The first entry of a leader's term.
    Noop {
        index: u64,
        term: u64,
    },
    /// A change of the group's members.
    Membership {
        index: u64,
        term: u64,
    },
    /// A change of the cluster's state. What it carries may be secret, so only its name is told.
    Command {
        index: u64,
        term: u64,
        command: String,
        bytes: usize,
    },
    /// Records of a topic.
    Batch {
        index: u64,
        term: u64,
        first_offset: i64,
        last_offset: i64,
        bytes: usize,
    },
    HardState {
        term: u64,
        vote: u64,
        committed: u64,
    },
    Checkpoint {
        index: u64,
        term: u64,
        bytes: u64,
    },
    /// A replica as of the beginning of the segment.
    Replica {
        replica: u64,
        first_index: u64,
        last_index: u64,
    },
    /// The replica was removed.
    Removed,
    /// A sound record with a content that this version cannot read.
    Unknown,
    /// So many records cannot be read.
    Missing {
        records: u64,
    },
}

/// The names of the groups that the cluster's state knows.
pub(super) fn names(partitions: &BTreeMap<GroupId, (String, u32)>) -> BTreeMap<GroupId, String> {
    let named = partitions.iter().map(|(group, (topic, partition))| (*group, format!("{topic}/{partition}")));
    named.chain([(GroupId::META, META.to_owned())]).collect()
}

/// The name of the group that holds the cluster's state.
const META: &str = "__meta";

pub(super) fn replicas(contents: &Contents) -> Vec<ReplicaReport> {
    let names = names(&contents.partitions);
    let replica = |it: &engine::offline::Replica| ReplicaReport {
        group: it.found.group.0,
        name: names.get(&it.found.group).cloned(),
        replica: it.found.replica.0,
        first_index: it.found.first_index,
        last_index: it.found.last_index,
        entry_bytes: it.entry_bytes,
        committed: it.found.hard_state.commit,
        checkpoint_index: it.found.checkpoint.index,
        checkpoint_bytes: it.found.checkpoint_bytes,
        first_offset: it.offsets.map(|(first, _)| first),
        next_offset: it.offsets.map(|(_, next)| next),
        problem: it.problem.clone(),
    };
    contents.replicas.iter().map(replica).collect()
}

pub(super) fn record(file: String, record: LogRecord, names: &BTreeMap<GroupId, String>) -> RecordReport {
    let LogRecord { offset, lsn, group, .. } = record;
    let content = match record.content {
        RecordContent::Entry { index, term, kind, data } => entry((index, term), kind, &data),
        RecordContent::HardState(state) => {
            RecordKind::HardState { term: state.term, vote: state.vote.0, committed: state.commit }
        }
        RecordContent::Checkpoint(at) => {
            RecordKind::Checkpoint { index: at.meta.index, term: at.meta.term, bytes: at.bytes }
        }
        RecordContent::Replica(state) => RecordKind::Replica {
            replica: state.replica.0,
            first_index: state.first_index,
            last_index: state.last_index,
        },
        RecordContent::Removed => RecordKind::Removed,
        RecordContent::Unknown => RecordKind::Unknown,
    };
    let name = names.get(&group).cloned();
    RecordReport { file, offset: Some(offset), lsn: Some(lsn), group: Some(group.0), name, content }
}

/// An entry in the archive.
pub(super) fn archived(file: String, group: GroupId, it: &Entry, names: &BTreeMap<GroupId, String>) -> RecordReport {
    let content = entry((it.index, it.term), it.kind, &it.data);
    let name = names.get(&group).cloned();
    RecordReport { file, offset: None, lsn: None, group: Some(group.0), name, content }
}

fn entry((index, term): (u64, u64), kind: EntryKind, data: &[u8]) -> RecordKind {
    let bytes = data.len();
    match kind {
        EntryKind::Noop => RecordKind::Noop { index, term },
        EntryKind::Membership => RecordKind::Membership { index, term },
        EntryKind::Command => match wire::decode::<CommandEnvelope>(data) {
            Ok(envelope) => RecordKind::Command { index, term, command: command(envelope.command.body()), bytes },
            Err(_) => wire::decode::<stream::PartitionCommand>(data)
                .map_or(RecordKind::Unknown, |it| RecordKind::Command { index, term, command: command(&it), bytes }),
        },
        EntryKind::Batch => match BatchHeader::parse(data) {
            Ok(header) => {
                let (first_offset, last_offset) = (header.base_offset, header.last_offset());
                RecordKind::Batch { index, term, first_offset, last_offset, bytes }
            }
            Err(_) => RecordKind::Unknown,
        },
    }
}

/// The name of a command.
fn command(command: &impl std::fmt::Debug) -> String {
    let text = format!("{command:?}");
    text.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default().to_owned()
}
