//! Replicas of this node whose records are damaged on its disk, while others have them. The cluster is told, so that each is
//! removed and built anew from the others, under another id.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, GroupId, Millis, Mono, ReplicaId};
use metadata::Command;

use crate::origin::Internal;
use crate::view::{Action, View};
use crate::{Request, Target};

/// When the cluster did not take it, it is told again.
const AGAIN: Millis = Millis(5_000);

/// See the module.
#[derive(Default)]
pub(crate) struct Damage {
    found: BTreeMap<GroupId, Found>,
}

struct Found {
    replica: ReplicaId,
    /// Not before then.
    tell_at: Option<Mono>,
}

impl Damage {
    /// A replica cannot read what it has written.
    pub fn found(&mut self, group: GroupId, replica: ReplicaId) {
        self.found.entry(group).or_insert(Found { replica, tell_at: None });
    }

    /// Tells the cluster of what it does not know yet.
    pub fn drive(&mut self, view: &View<'_>) -> Vec<Action> {
        let is_here =
            |group: &GroupId, found: &Found| view.groups.get(group).is_some_and(|it| it.replica == found.replica);
        self.found.retain(|group, found| is_here(group, found));
        // A worker has a volume's replica replaced, once it has seen another one.
        if view.metadata.cluster_version >= ClusterVersion::V6 && !planted(Plant::FailedReplicaRetiredUnseen) {
            self.found.retain(|group, _| !group.is_volume());
        }
        let mut actions = Vec::new();
        for (group, found) in &mut self.found {
            let (group, replica) = (*group, found.replica);
            let records = view.metadata.partitions.get(&group).into_iter().flat_map(|partition| &partition.replicas);
            let known = records.into_iter().any(|it| it.replica == replica && it.retired);
            if known || found.tell_at.is_some_and(|at| view.now.mono < at) {
                continue;
            }
            found.tell_at = Some(view.now.mono.plus(AGAIN));
            let request = Request::Command(Command::ReplaceReplica { group, replica });
            actions.push(Action::Ask(Internal::DamageTold, Target::Leader(GroupId::META), request));
        }
        actions
    }
}
