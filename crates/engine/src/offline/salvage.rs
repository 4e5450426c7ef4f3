//! Finds the replicas of a journal that has lost its WAL, by their checkpoint files.
//!
//! A checkpoint file gets its name only when it is complete, and after the archive files that it lists. So the newest one of each
//! group is a consistent state. Its checksum was in the WAL, and so were all later entries.

use std::collections::BTreeMap;

use base::{GroupId, ReplicaId};
use journal::{FileId, RecoveredGroup};
use wire::{HardState, SnapshotMeta};

/// Only the names of archive files tell a replica's id. A replica without any gets this one.
pub(super) const UNKNOWN_REPLICA: ReplicaId = ReplicaId(0);

/// Returns each replica with an empty log behind its checkpoint, or nothing if a WAL segment is left. Terms and members are
/// in the checkpoints.
pub(super) fn replicas_without_wal(files: &[(FileId, u64)]) -> Vec<RecoveredGroup> {
    let mut checkpoints: BTreeMap<GroupId, (u64, u64)> = BTreeMap::new();
    let mut replicas = BTreeMap::new();
    for (file, bytes) in files.iter().copied().collect::<BTreeMap<_, _>>() {
        match file {
            FileId::Wal(_) if bytes > 0 => return Vec::new(),
            FileId::Checkpoint { group, index } => _ = checkpoints.insert(group, (index, bytes)),
            FileId::Archive { group, replica, .. } | FileId::Compacted { group, replica, .. } => {
                let newest = replicas.entry(group).or_insert(replica);
                *newest = replica.max(*newest);
            }
            _ => {}
        }
    }
    let replica = |(group, (index, checkpoint_bytes))| RecoveredGroup {
        group,
        replica: replicas.get(&group).copied().unwrap_or(UNKNOWN_REPLICA),
        hard_state: HardState { commit: index, ..HardState::default() },
        checkpoint: SnapshotMeta { index, ..SnapshotMeta::default() },
        checkpoint_bytes,
        first_index: index + 1,
        last_index: index,
        term_runs: Vec::new(),
    };
    checkpoints.into_iter().map(replica).collect()
}
