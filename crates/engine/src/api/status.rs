//! The answer to a request for a node's status.

use std::collections::BTreeMap;

use archive::LostRecords;
use base::{ClusterVersion, GroupId, Incarnation, NodeId, ReplicaId, VersionRange};
use minicbor::{Decode, Encode};
use wire::RaftTiming;

/// One node's view of itself and of its peers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct NodeStatus {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub incarnation: Incarnation,
    /// Joined, recovered, and a leader of `__meta` is known.
    #[n(2)]
    pub ready: bool,
    /// If not ready: why.
    #[n(3)]
    pub reason: String,
    #[n(4)]
    pub meta_applied: u64,
    #[n(5)]
    pub groups: Vec<GroupView>,
    /// Milliseconds since each peer was heard of.
    #[n(6)]
    pub peers: BTreeMap<NodeId, u64>,
    #[n(7)]
    pub disk_full: bool,
    /// VMs that run on this node now.
    #[n(8)]
    pub vms_running: u32,
    /// The voters of `__meta`, as this node sees it; the old ones until a change of them is complete.
    #[n(9)]
    pub meta_voters: Vec<NodeId>,
    /// The learners of `__meta`, as this node sees it.
    #[n(10)]
    pub meta_learners: Vec<NodeId>,
    /// The cluster versions that the process can.
    #[n(24)]
    #[cbor(default)]
    pub versions: VersionRange,
    /// The active one, as this node has applied it.
    #[n(25)]
    #[cbor(default)]
    pub cluster_version: ClusterVersion,
    /// The release that runs.
    #[n(26)]
    #[cbor(default)]
    pub release: String,
    /// How fast its groups beat and elect. An older one does not say.
    #[n(27)]
    pub timing: Option<RaftTiming>,
    /// Why VMs run there without KVM, or not at all, and what to do about it.
    #[n(28)]
    pub without_kvm: Option<String>,
}

impl NodeStatus {
    /// Its replicas of volumes that have finished their replay, or cannot.
    pub fn volumes(&self) -> impl Iterator<Item = (&GroupView, &volume::Status)> {
        let all = self.groups.iter().filter_map(|view| Some((view, view.volume.as_deref()?)));
        all.filter(|(view, status)| {
            view.role != "recovering" && status.is_opening.is_none() || status.trouble.is_some()
        })
    }
}

/// One group as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct GroupView {
    #[n(0)]
    pub group: GroupId,
    #[n(1)]
    pub replica: ReplicaId,
    /// `leader`, `follower`, `candidate`, `learner`, `recovering`.
    #[n(2)]
    pub role: String,
    #[n(3)]
    pub term: u64,
    #[n(4)]
    pub leader: Option<NodeId>,
    #[n(5)]
    pub commit: u64,
    #[n(6)]
    pub applied: u64,
    #[n(7)]
    pub last_index: u64,
    /// Partitions: offset after the last committed record.
    #[n(8)]
    pub high_watermark: Option<i64>,
    /// Partitions: offset of the first record that is kept. Release 0.2.0 does not send it.
    #[n(10)]
    pub log_start_offset: Option<i64>,
    /// Records that are damaged here while there is no other replica.
    #[n(9)]
    pub lost: Option<Vec<LostRecords>>,
    /// Partitions: the size of the record batches that are kept. Release 0.2.0 does not send it.
    #[n(11)]
    pub bytes: Option<u64>,
    /// The first entry whose record in the WAL is damaged, so that the node could not start again.
    #[n(12)]
    pub lost_in_wal: Option<u64>,
    #[n(13)]
    pub volume: Option<Box<volume::Status>>,
    #[n(14)]
    pub tier: Option<Box<TierView>>,
    /// The leader of a coordinator tells which share groups have missed records.
    #[n(15)]
    pub missed_by_queues: Option<BTreeMap<String, coordinator::share::Missed>>,
    /// The term of its last entry, if the group has lost its majority with removed nodes, and could go on from this replica.
    #[n(16)]
    pub revivable_term: Option<u64>,
    /// While nodes are being removed, the leader of a coordinator tells how far its groups have read in partitions without a majority.
    #[n(17)]
    pub positions_in_lost: Option<BTreeMap<GroupId, i64>>,
}

/// The part of a tiered partition that is in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct TierView {
    #[n(0)]
    pub local_start_offset: i64,
    /// The records below this offset are uploaded.
    #[n(1)]
    pub end_offset: i64,
    #[n(2)]
    pub bytes: u64,
    /// The size of the records that are not uploaded.
    #[n(3)]
    pub pending_bytes: u64,
}

impl GroupView {
    /// Those of the records that a partition keeps.
    #[must_use]
    pub fn offsets(&self) -> Option<std::ops::Range<i64>> {
        Some(self.log_start_offset.unwrap_or(0)..self.high_watermark?)
    }
}
