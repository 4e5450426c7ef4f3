//! Has this node's failed replicas of volumes rebuilt, each only after another one has just been seen to have all of it.
//!
//! Files that have failed may only be out of reach, as on a disk that was not mounted. If that has struck all replicas, they
//! stay, and work again after a restart.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Millis, NodeId};
use metadata::{Command, PartitionRecord, ReplicaRecord};

use crate::Services;
use crate::conditions::{Observation, ObservedReplica, observe};

/// A command that takes longer must not count on what was seen before it.
const COMMIT_WITHIN: Millis = Millis(1_000);

/// The groups whose replicas had failed at the last look. A common cause gets the time until the next one to show in the others.
#[derive(Default)]
pub(crate) struct FailedReplicas(BTreeSet<GroupId>);

impl FailedReplicas {
    pub async fn replace(&mut self, services: &Services, own: &Observation) {
        let failed = own.replicas.iter().filter(|(_, it)| it.has_failed).map(|(group, _)| *group);
        let earlier = std::mem::replace(&mut self.0, failed.collect());
        let context = &services.context;
        let state = context.metadata();
        for record in self.0.intersection(&earlier).filter_map(|group| state.partitions.get(group)) {
            let Some(replica) = record.replica_on(context.me()).filter(|it| !it.retired) else { continue };
            let seen = observe(services, record.nodes()).await;
            if is_dispensable(record, own.replicas[&record.group].applied, &seen) {
                // If the command fails, the next round decides again.
                let command = Command::ReplaceReplica { group: record.group, replica: replica.replica };
                let _ = context.commit(COMMIT_WITHIN, command).await;
            }
        }
    }
}

/// Whether a voter that stays has the volume up to this index, and needs no block of another. A full one has the rest in its log.
fn is_dispensable(record: &PartitionRecord, applied: u64, seen: &BTreeMap<NodeId, Observation>) -> bool {
    let observed = |replica: &ReplicaRecord| seen.get(&replica.node)?.replicas.get(&record.group);
    let has_all = |it: &ObservedReplica| (it.works || it.is_full) && !it.is_repairing && it.applied >= applied;
    record.replicas.iter().filter(|replica| replica.voter && !replica.retired).filter_map(observed).any(has_all)
}
