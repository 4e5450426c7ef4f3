//! The replicas of volumes, as their nodes report them.

use std::collections::{BTreeMap, BTreeSet};

use alerts::{ReplicaState, Sighting, VolumeProblem};
use base::{GroupId, NodeId};
use compute::VolumeRecord;
use metadata::{Metadata, ReplicaRecord};
use ports::{Ports, node_name};
use rpc::Call;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{ask_heard_among, leaders, statuses};
use crate::silent_nodes::SilentNodes;

/// One copy of a replicated volume.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct VolumeCopy {
    node: String,
    /// `ready`, `starting`, `catching-up`, `rebuilding`, `failing`, `leaving` or `unreachable`.
    state: String,
    /// It serves the guest.
    leader: bool,
    /// The progress of a catch-up or rebuild.
    percent: Option<u8>,
    /// Why it is failing.
    reason: String,
    /// The bytes that it has fetched because the log no longer had them, since its node started.
    fetched_bytes: u64,
    /// The damaged blocks that it has replaced, since its node started.
    repaired_blocks: u64,
    /// The folder with its files, in its node's data directory.
    folder: String,
}

/// The current reports of the nodes that store some volumes.
#[derive(Default)]
pub(super) struct Reports {
    /// Among the nodes of local volumes.
    pub silent: SilentNodes,
    replicas: BTreeMap<NodeId, BTreeMap<GroupId, volume::Status>>,
    leaders: BTreeMap<GroupId, NodeId>,
}

/// The nodes with files of a volume or of its snapshots.
pub(super) fn holders<'a>(metadata: &'a Metadata, volume: &'a VolumeRecord) -> impl Iterator<Item = NodeId> + 'a {
    let records = volume.groups().filter_map(|group| metadata.partitions.get(&group));
    records.flat_map(|record| &record.replicas).map(|replica| replica.node).chain(volume.local_node())
}

pub(super) fn records<'a>(metadata: &'a Metadata, volume: &VolumeRecord) -> &'a [ReplicaRecord] {
    volume.group().and_then(|group| metadata.partitions.get(&group)).map_or(&[], |record| &record.replicas)
}

impl Reports {
    pub async fn collect(call: &Call<Ports>, metadata: &Metadata, volumes: Vec<&VolumeRecord>) -> Reports {
        let local = volumes.iter().filter_map(|volume| volume.local_node()).collect();
        let nodes: BTreeSet<_> =
            volumes.iter().filter(|it| it.replication.is_some()).flat_map(|it| holders(metadata, it)).collect();
        let nodes: Vec<_> = nodes.iter().filter_map(|node| metadata.nodes.get(node).cloned()).collect();
        let ask = async { if nodes.is_empty() { Vec::new() } else { ask_heard_among(call, nodes).await } };
        let (silent, asked) = futures::join!(SilentNodes::among(call, local), ask);
        let of_node =
            |node: &engine::NodeStatus| node.volumes().map(|(view, status)| (view.group, status.clone())).collect();
        Reports {
            silent,
            replicas: statuses(&asked).map(|status| (status.node, of_node(status))).collect(),
            leaders: leaders(&asked).into_iter().map(|(group, (node, _))| (group, node)).collect(),
        }
    }

    fn sight(&self, node: NodeId, group: GroupId) -> Sighting<'_> {
        self.replicas
            .get(&node)
            .map_or(Sighting::Silent, |all| all.get(&group).map_or(Sighting::Starting, Sighting::Running))
    }

    pub fn problem(&self, metadata: &Metadata, volume: &VolumeRecord) -> Option<(VolumeProblem, String)> {
        VolumeProblem::of(metadata, volume, |node, group| self.sight(node, group))
    }

    pub fn leader(&self, volume: &VolumeRecord) -> Option<NodeId> {
        self.leaders.get(&volume.group()?).copied()
    }

    pub fn copies(&self, metadata: &Metadata, volume: &VolumeRecord) -> Vec<VolumeCopy> {
        let Some(group) = volume.group() else { return Vec::new() };
        let copy = |replica: &ReplicaRecord| {
            let sighting = self.sight(replica.node, group);
            let status =
                if let Sighting::Running(status) = sighting { status.clone() } else { volume::Status::default() };
            VolumeCopy {
                node: node_name(metadata, replica.node),
                state: ReplicaState::of(replica, sighting).as_str().into(),
                leader: self.leader(volume) == Some(replica.node),
                percent: status.catch_up_percent,
                reason: status.trouble.map(|it| it.to_string()).unwrap_or_default(),
                fetched_bytes: status.fetched_bytes,
                repaired_blocks: status.repaired_blocks,
                folder: format!("volumes/replica-{}", group.serial()),
            }
        };
        let mut copies: Vec<_> = records(metadata, volume).iter().map(copy).collect();
        copies.sort_by(|one, other| one.node.cmp(&other.node));
        copies
    }
}
