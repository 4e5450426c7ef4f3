//! Releases a volume's log once its image is synced.
//!
//! A checkpoint keeps no entries behind it, because freeing those later would need a further entry, and so a majority. Instead,
//! a leader puts the checkpoint off while a follower that answers still needs them.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, GroupId, Millis, Mono};
use journal::Checkpoint;
use minicbor::{Decode, Encode};
use wire::SnapshotMeta;

use crate::node::directory::Peers;
use crate::replicas::Replicas;

/// A leader waits for a follower until its log fills so many segments, or for so many checks of retention.
const HELD_SEGMENTS_MAX: u64 = 3;
const HELD_CHECKS_MAX: u64 = 6;

/// The content of a volume's checkpoint.
#[derive(Default, Encode, Decode)]
pub(crate) struct Saved {
    #[n(0)]
    pub state: volume::State,
    /// See [`crate::replicas::Group::basis`].
    #[n(1)]
    pub basis: u64,
    /// Every image that has this checkpoint has noted a [sync point](volume::image::SyncPoint) for it. Since cluster version 6.
    #[n(2)]
    pub has_sync_point: Option<bool>,
}

/// A moment in the life of a log.
#[derive(Clone, Copy)]
struct Point {
    logged_bytes: u64,
    at: Mono,
}

pub(in crate::replicas) struct Checkpoints {
    pub is_requested: bool,
    pub is_writing: bool,
    syncing: Option<Checkpoint>,
    synced: Option<Checkpoint>,
    last_sync: Point,
    last_release: Point,
}

impl Checkpoints {
    pub fn new(now: Mono) -> Checkpoints {
        let start = Point { logged_bytes: 0, at: now };
        Checkpoints {
            is_requested: false,
            is_writing: false,
            syncing: None,
            synced: None,
            last_sync: start,
            last_release: start,
        }
    }

    pub fn on_synced(&mut self) {
        self.synced = self.syncing.take();
    }
}

impl Replicas {
    pub(in crate::replicas) fn drive_volume_checkpoints(&mut self, group: GroupId, peers: &Peers, now: Mono) {
        if self.groups[&group].running() && !self.pulls.is_replacing(group) {
            self.sync_if_due(group, now);
            self.release_if_due(group, peers, now);
        }
    }

    fn sync_if_due(&mut self, id: GroupId, now: Mono) {
        let is_in_the_way =
            self.journal.large_logs().first() == Some(&id) && (self.journal.is_long() || self.journal.is_renewing());
        let group = &self.groups[&id];
        let Some(volume) = group.as_volume().filter(|it| it.checkpoints.syncing.is_none()) else { return };
        let is_requested = volume.checkpoints.is_requested || is_in_the_way;
        let last = volume.checkpoints.last_sync;
        let logged_bytes = volume.replica.logged_bytes();
        let unsynced = logged_bytes - last.logged_bytes;
        let is_due = is_requested
            || unsynced >= self.config.segment_bytes / 2
            || now.since(last.at) >= self.config.retention_check;
        if !is_due || unsynced == 0 {
            return;
        }
        let meta =
            SnapshotMeta { index: group.applied, term: group.applied_term, membership: group.membership.clone() };
        let has_sync_point = (self.metadata.cluster_version >= ClusterVersion::V6).then_some(true);
        let saved = wire::encode(&Saved { state: volume.replica.state().clone(), basis: group.basis, has_sync_point });
        let whole = Checkpoint::install(id, group.replica, meta, saved, None);
        let checkpoint = Checkpoint { install: false, keep_from: group.applied + 1, ..whole };
        self.with_volume(id, |it| {
            it.checkpoints.synced =
                planted(Plant::LogReleasedBeforeSync).then(|| checkpoint.clone()).or(it.checkpoints.synced.take());
            it.checkpoints.syncing = Some(checkpoint);
            it.checkpoints.last_sync = Point { logged_bytes, at: now };
            it.checkpoints.is_requested = is_requested;
            it.replica.sync();
        });
    }

    fn release_if_due(&mut self, group: GroupId, peers: &Peers, now: Mono) {
        let Some(own) = self.groups[&group].as_volume().map(|it| &it.checkpoints).filter(|it| !it.is_writing) else {
            return;
        };
        let Some(index) = own.synced.as_ref().map(|it| it.meta.index) else { return };
        let can_wait = !own.is_requested
            && own.last_sync.logged_bytes - own.last_release.logged_bytes
                < HELD_SEGMENTS_MAX * self.config.segment_bytes
            && now.since(own.last_release.at) < Millis(HELD_CHECKS_MAX * self.config.retention_check.0);
        if can_wait && self.replicated_through(group, peers, now).is_some_and(|through| through < index) {
            return;
        }
        let is_new = self.journal.checkpoint_of(group).is_some_and(|durable| durable.index < index);
        let Some(own) = self.volume_mut(group).map(|it| &mut it.checkpoints) else { return };
        own.is_requested = false;
        own.is_writing = is_new;
        own.last_release = Point { at: now, ..own.last_sync };
        if let Some(checkpoint) = own.synced.take().filter(|_| is_new) {
            self.journal.checkpoint(checkpoint);
        }
    }
}
