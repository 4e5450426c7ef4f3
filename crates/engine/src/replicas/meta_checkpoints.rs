//! The log of `__meta` would grow for ever without checkpoints. This module takes them as entries are applied, and
//! loads the latest one at a start.

use std::collections::VecDeque;

use base::limits::{META_CHECKPOINT_BYTES, META_CHECKPOINT_KEEP_BYTES};
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, Millis, Mono, Now};
use bytes::Bytes;
use journal::Checkpoint;
use metadata::Metadata;
use multiraft::ReplicaProgress;
use wire::SnapshotMeta;

use super::{News, Replicas};
use crate::node::directory::Peers;
use crate::work::UnreadableState;
use crate::{Effect, Work};

/// A node counts as pulling for so long after it has asked for a part. It would have asked again by then.
const PULLING: Millis = Millis(2_000);
/// The log may grow to so many times what makes a checkpoint due, while somebody needs the last one.
const OVERDUE: u64 = 4;
/// A single node spends at most this on the checkpoints that keep its archive salvageable.
const SALVAGE_BYTES_PER_MS: u64 = 100;

#[derive(Default)]
pub(crate) struct Checkpoints {
    /// So many bytes and entries were applied since the last checkpoint.
    bytes: u64,
    entries: u64,
    /// Sizes of the last entries applied, as many as are retained behind a checkpoint.
    recent: VecDeque<u64>,
    recent_bytes: u64,
    /// The last checkpoint has so many bytes.
    size: u64,
    /// The checkpoint whose state is being encoded, and the first entry that is retained behind it.
    encoding: Option<(SnapshotMeta, u64)>,
    /// The checkpoint that is being written.
    writing: Option<(SnapshotMeta, u64)>,
    /// The index and size of this node's checkpoint, while it is decoded at the start.
    loading: Option<(u64, u64)>,
    /// Another node last asked for a part of the checkpoint at this time.
    served: Option<Mono>,
    /// The state is being encoded only to know its size: nothing is written, and the last one stays.
    only_measured: bool,
    /// A checkpoint from another node, which is durable and being decoded: what it covers, and its bytes.
    installing: Option<(SnapshotMeta, u64)>,
    /// The last checkpoint or an entry is damaged, so the next one must not wait, and retains no entry.
    is_requested: bool,
    /// More than keys has changed since the last checkpoint.
    pub has_changed_objects: bool,
    /// See [`Replicas::is_due_for_salvage`].
    salvage_check_at: Mono,
}

impl Checkpoints {
    /// An entry was applied; `keep` of them stay behind a checkpoint, at most.
    pub fn count(&mut self, bytes: usize, keep: u64) {
        let bytes = bytes as u64;
        self.bytes += bytes;
        self.entries += 1;
        self.recent.push_back(bytes);
        self.recent_bytes += bytes;
        while self.recent.len() as u64 > keep || self.recent_bytes > META_CHECKPOINT_KEEP_BYTES {
            self.recent_bytes -= self.recent.pop_front().expect("an empty queue has no bytes");
        }
    }

    pub fn request(&mut self) {
        self.is_requested = self.encoding.is_none() && self.writing.is_none();
    }

    /// A checkpoint from another node takes the place of our own.
    pub fn superseded(&mut self) {
        mark_if(Mark::CheckpointSuperseded, || self.writing.is_some());
        (self.encoding, self.writing) = (None, None);
    }

    /// Whether a checkpoint from another node is about to be put into force.
    pub fn decodes(&self) -> bool {
        self.installing.is_some()
    }

    /// The work that decodes this node's own checkpoint at the start.
    pub fn decode_own(&mut self, index: u64, bytes: Bytes) -> Work {
        self.loading = Some((index, bytes.len() as u64));
        Work::Decode { index, bytes }
    }

    /// The same for a durable checkpoint from another node.
    pub fn decode_installed(&mut self, meta: SnapshotMeta, bytes: Bytes) -> Work {
        let index = meta.index;
        self.installing = Some((meta, bytes.len() as u64));
        Work::Decode { index, bytes }
    }

    /// The checkpoint that was being written at `index`, and the first entry that stays behind it.
    pub fn take_written(&mut self, index: u64) -> Option<(SnapshotMeta, u64)> {
        self.writing.take_if(|(meta, _)| meta.index == index)
    }

    /// Another node has asked for a part of the checkpoint.
    pub fn served(&mut self, now: Mono) {
        self.served = Some(now);
    }

    /// The first entry that is retained behind a checkpoint at `index`.
    fn keep_from(&self, index: u64) -> u64 {
        (index + 1).saturating_sub(self.recent.len() as u64).max(1)
    }
}

impl Replicas {
    /// Takes a checkpoint of `__meta` when its log has grown enough. State, index, term and membership are of one
    /// moment: the tables are cloned between two entries.
    pub fn drive_checkpoints(&mut self, peers: &Peers, now: Mono) {
        let is_due_for_salvage = self.is_due_for_salvage(now);
        let Checkpoints { bytes, entries, size, encoding, writing, is_requested, .. } = &self.checkpoints;
        // A large state is not written again for every small change to it.
        let enough = META_CHECKPOINT_BYTES.max(size / 2);
        let freeing =
            is_requested.then_some(self.metadata.applied + 1).or_else(|| self.keep_from_to_free_space(peers, now));
        let due = freeing.is_some()
            || is_due_for_salvage
            || *bytes >= enough
            || *entries >= self.config.checkpoint_entries && *bytes >= size / 64
            || self.budget.is_due(self.config.checkpoint_bytes_max, now);
        let busy = encoding.is_some() || writing.is_some() || self.installs(GroupId::META) || self.disk_full;
        if !due || busy {
            return;
        }
        let missing = self.lowest_missing(peers, now);
        // What somebody pulls is not replaced under its hands, and the log behind it stays: under load it would otherwise
        // begin anew each time, and never have a whole one.
        let held = !is_requested && *bytes < enough * OVERDUE && self.checkpoint_is_needed(missing, now);
        mark_if(Mark::CheckpointHeldBack, || held);
        if held && !self.budget.is_due(self.config.checkpoint_bytes_max, now) {
            return;
        }
        let Some(group) = self.groups.get(&GroupId::META).filter(|g| g.running()) else { return };
        if group.applied != self.metadata.applied {
            return;
        }
        mark_if(Mark::CheckpointWithRound, || !group.write_batches.is_empty());
        let index = group.applied + u64::from(planted(Plant::CheckpointIndexTooHigh));
        let meta = SnapshotMeta { index, term: group.applied_term, membership: group.membership.clone() };
        let keep_from = freeing.unwrap_or_else(|| self.checkpoints.keep_from(meta.index));
        self.checkpoints.encoding = Some((meta, keep_from));
        self.checkpoints.only_measured = held;
        if !held {
            self.checkpoints.is_requested = false;
            self.checkpoints.has_changed_objects = false;
            self.checkpoints.entries = 0;
            self.checkpoints.bytes = 0;
        }
        self.budget.encoding(now);
        let state = Box::new(self.metadata.clone());
        self.tell(News::Effect(Effect::Work(Work::Encode { index, state })));
    }

    /// If a single node loses its WAL, only the checkpoint says which topics its archive files belong to.
    fn is_due_for_salvage(&mut self, now: Mono) -> bool {
        let checkpoints = &mut self.checkpoints;
        if self.metadata.nodes.len() > 1 || !checkpoints.has_changed_objects || now < checkpoints.salvage_check_at {
            return false;
        }
        checkpoints.salvage_check_at =
            now.plus(self.config.retention_check.max(Millis(checkpoints.size / SALVAGE_BYTES_PER_MS)));
        let has_volumes = self.metadata.partitions.get_max().is_some_and(|(group, _)| group.is_volume());
        !self.archive.is_empty() || has_volumes || self.config.engines != crate::Engines::ONE
    }

    /// The first entry to be retained behind a checkpoint that is taken so that the log can give back space: of those
    /// that are usually retained, only what a reachable follower lacks. `None` if that frees nothing, or less than the
    /// checkpoint takes. A sweep of deleted data needs the checkpoint whatever it takes.
    fn keep_from_to_free_space(&self, peers: &Peers, now: Mono) -> Option<u64> {
        let swept =
            self.upkeep.sweep.meta_through().filter(|last| self.journal.first_index(GroupId::META) <= Some(*last));
        let needed = swept.map(|last| last + 1).or_else(|| self.journal.wants_checkpoint(GroupId::META))?;
        let is_worth =
            swept.is_some() || self.journal.is_renewing() || self.journal.log_bytes() >= self.checkpoints.size;
        let applied = self.metadata.applied;
        let (usual, next) = (self.checkpoints.keep_from(applied), applied + 1);
        let keep_from = self.lowest_missing(peers, now).map_or(next, |missing| missing.clamp(usual, next));
        (keep_from >= needed && is_worth && self.checkpoints.size <= self.config.checkpoint_bytes_max)
            .then_some(keep_from)
    }

    /// Whether a follower pulls the last checkpoint, or still needs the entries behind it.
    fn checkpoint_is_needed(&self, missing: Option<u64>, now: Mono) -> bool {
        let pulling = self.checkpoints.served.is_some_and(|at| now.since(at) < PULLING);
        let keep_from = self.checkpoints.keep_from(self.metadata.applied);
        pulling || missing.is_some_and(|missing| missing < keep_from)
    }

    /// The lowest entry that a reachable follower of this leader lacks.
    fn lowest_missing(&self, peers: &Peers, now: Mono) -> Option<u64> {
        let reachable = |of: &&ReplicaProgress| {
            peers.meta_node(&self.metadata, of.replica).is_some_and(|node| peers.reachable(node, now))
        };
        let status = self.raft.status(GroupId::META)?;
        status.progress.iter().filter(reachable).map(|of| of.matched + 1).min()
    }

    /// Writes the encoded tables as a checkpoint.
    pub(super) fn encoded(&mut self, index: u64, state: Bytes) {
        let Some((meta, keep_from)) = self.checkpoints.encoding.take_if(|(meta, _)| meta.index == index) else {
            mark(Mark::EncodedInVain);
            return; // One from a leader is being installed meanwhile.
        };
        let Some(group) = self.groups.get(&GroupId::META) else { return };
        let (size, max) = (state.len() as u64, self.config.checkpoint_bytes_max);
        self.checkpoints.size = size;
        self.budget.encoded(size);
        if std::mem::take(&mut self.checkpoints.only_measured) {
            return;
        }
        if size > max {
            // What makes it grow is refused long before. If it came about all the same, ending every node would not help:
            // without a checkpoint the log is retained, and what is deleted makes the state smaller.
            return self.warn(format!(
                "the cluster's state has {size} bytes, but a checkpoint holds at most {max}: no checkpoint is \
                 written, and the log keeps growing. Delete topics, VMs or keys"
            ));
        }
        let checkpoint = Checkpoint {
            group: GroupId::META,
            replica: group.replica,
            meta: meta.clone(),
            state,
            install: false,
            keep_from,
            hard_state: None,
        };
        self.checkpoints.writing = Some((meta, keep_from));
        self.journal.checkpoint(checkpoint);
    }

    /// Takes the tables from this node's own checkpoint at a start, or from a durable one that it has pulled.
    pub(super) fn decoded(&mut self, index: u64, state: Result<Box<Metadata>, UnreadableState>, now: Now) {
        if let Some((_, bytes)) = self.checkpoints.loading.take_if(|(of, _)| *of == index) {
            return self.checkpoint_loaded(bytes, state, now);
        }
        let Some((meta, bytes)) = self.checkpoints.installing.take_if(|(meta, _)| meta.index == index) else { return };
        let group = GroupId::META;
        let metadata = match state {
            Ok(metadata) => metadata,
            Err(error) => {
                return self.fatal(format!("the checkpoint of __meta from another node cannot be read: {error}"));
            }
        };
        if !self.replace_metadata(*metadata) {
            return;
        }
        mark(Mark::CheckpointInstalled);
        // The deletions that this replica has missed are not known. One that joins has nothing to erase.
        if self.groups.get(&group).is_some_and(|entry| entry.applied > 0) {
            self.upkeep.sweep.request();
        }
        self.checkpoints.size = bytes;
        self.budget.replaced(bytes);
        self.checkpoints.entries = 0;
        self.checkpoints.bytes = 0;
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.set_applied(&meta);
        }
        self.fail_replaced(group);
        self.raft.snapshot_installed(group, meta.index);
        self.tell(News::Effect(Effect::Formed));
        self.tell(News::MetaAdvanced);
    }

    /// Begins the replay behind this node's own checkpoint.
    fn checkpoint_loaded(&mut self, bytes: u64, state: Result<Box<Metadata>, UnreadableState>, now: Now) {
        match state {
            Ok(metadata) => {
                self.budget.replaced(bytes);
                if self.replace_metadata(*metadata) {
                    self.replay_next(GroupId::META, now);
                }
            }
            Err(error) => self.fatal(format!("the checkpoint of __meta cannot be read: {error}")),
        }
    }

    /// Replaces the tables, and returns whether this node can continue with them.
    pub(super) fn replace_metadata(&mut self, metadata: Metadata) -> bool {
        let cluster = self.config.cluster;
        if metadata.cluster != cluster {
            self.fatal(format!(
                "the journal belongs to cluster {}, but the data directory's cluster record names cluster {cluster}: the \
                 two come from different nodes",
                metadata.cluster
            ));
            return false;
        }
        if let Some(reason) = self.outdated(metadata.cluster_version) {
            self.fatal(reason);
            return false;
        }
        let members_before = self.metadata.nodes.clone();
        self.metadata.replace(metadata);
        self.tell(News::MetaReplaced { members_before });
        true
    }

    /// Returns the reason if this node does not support that cluster version.
    pub fn outdated(&self, active: base::ClusterVersion) -> Option<String> {
        let versions = self.config.me.versions;
        (!versions.contains(active)).then(|| {
            format!(
                "the cluster is at cluster version {active}, and this node supports {versions}: upgrade muster on \
                 this node, or raise its --cluster-version-max. No data is lost"
            )
        })
    }
}
