//! Moves the local volumes off a node. Those that share a user move together or not at all, and only to where they and their VMs fit.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, Wall};
use compute::{Demand, Host, Placement, VolumeDemand, place};
use compute::{VmDesired, VolumeChange, VolumeRecord};
use futures::future::{join, join_all};
use metadata::{Command, CommandEnvelope, CommandResult, Metadata};
use ports::{Ports, VolumeFiles, VolumeSpace};
use rpc::{Call, OpError, human};

use crate::common::{command, fan_out_deadline, latest};

/// A copy fails when less than this is left.
const MARGIN_BYTES: u64 = 64 << 20;

/// The bytes that targets have free, and that volumes take with their snapshots. An unknown size blocks no move.
#[derive(Default)]
pub(super) struct Space {
    pub free: BTreeMap<NodeId, u64>,
    pub used: BTreeMap<u64, u64>,
}

impl Space {
    async fn measure(call: &Call<Ports>, metadata: &Metadata, node: NodeId, targets: &[NodeId]) -> Space {
        let hosts = &call.context.hosts;
        let deadline = fan_out_deadline(call);
        let free = targets
            .iter()
            .map(|&target| async move { Some((target, hosts.call(target, deadline, VolumeSpace).await.ok()?)) });
        let used = Vec::from_iter(metadata.volumes_on(node).map(|volume| {
            let ask = VolumeFiles { volume: volume.id, snapshots: volume.snapshots.iter().map(|it| it.id).collect() };
            async move {
                let id = ask.volume;
                let files = hosts.call(node, deadline, ask).await.ok()?;
                Some((id, files.iter().filter_map(|file| file.used_bytes).sum()))
            }
        }));
        let (free, used) = join(join_all(free), join_all(used)).await;
        Space { free: free.into_iter().flatten().collect(), used: used.into_iter().flatten().collect() }
    }

    fn left_after(
        &self,
        metadata: &Metadata,
        volumes: &[&VolumeRecord],
        target: NodeId,
    ) -> Result<Option<u64>, String> {
        let needed = volumes.iter().filter_map(|it| self.used.get(&it.id)).sum::<u64>();
        match self.free.get(&target) {
            Some(free) if *free < needed + MARGIN_BYTES => Err(format!(
                "the move needs {}, and {} has {} free; free some space there",
                human::mebibytes((needed + MARGIN_BYTES) >> 20),
                metadata.member_name(target),
                human::mebibytes(free >> 20)
            )),
            free => Ok(free.map(|free| free - needed)),
        }
    }
}

/// Returns why some volumes stay.
pub(crate) async fn begin(call: &Call<Ports>, node: NodeId) -> Result<Vec<String>, OpError> {
    let metadata = latest(call).await?;
    let targets = super::create::rank_nodes(call, &metadata).await;
    let space = Space::measure(call, &metadata, node, &targets).await;
    let (moves, refusals) = plan(&metadata, node, &targets, space);
    for order in moves {
        command(call, order).await?;
    }
    Ok(refusals)
}

pub(super) fn plan(
    metadata: &Metadata,
    node: NodeId,
    targets: &[NodeId],
    mut space: Space,
) -> (Vec<Command>, Vec<String>) {
    let mut moves = Vec::new();
    let mut refusals = Vec::new();
    let mut seen = BTreeSet::new();
    let mut hosts = metadata.vm_hosts(None, |_| true);
    let live = crate::moves::moving_live(metadata, node, |it| it == node || targets.contains(&it));
    for volume in metadata.volumes_on(node).filter(|it| !it.is_converting() && !it.is_leftover()) {
        // A guest that moves live takes its volumes along.
        if seen.contains(&volume.id) || metadata.volume_users(volume.id).any(|(vm, _)| live.contains(&vm.id)) {
            continue;
        }
        let (here, away): (Vec<_>, Vec<_>) =
            metadata.volumes_tied_to(volume).into_iter().partition(|it| it.worker() == node);
        seen.extend(here.iter().map(|it| it.id));
        let mut outcome = Err("no node that could take it answers".to_owned());
        let mut targets = targets.to_vec();
        targets.sort_by_cached_key(|target| misfits(metadata, &here, *target, &hosts));
        for target in targets.iter().filter(|target| away.iter().all(|it| it.worker() == **target)) {
            outcome = outcome.or_else(|_| {
                let left = space.left_after(metadata, &here, *target)?;
                let orders = try_target(metadata, &here, *target, &mut hosts)?;
                space.free.extend(left.map(|bytes| (*target, bytes)));
                Ok(orders)
            });
        }
        match outcome {
            Ok(orders) => moves.extend(orders),
            Err(reason) => refusals.extend(here.iter().map(|it| format!("volume {} stays: {reason}", it.name))),
        }
    }
    (moves, refusals)
}

/// How many of their VMs, apps and jobs could not start on that node, whether they run now or not.
fn misfits(metadata: &Metadata, volumes: &[&VolumeRecord], node: NodeId, hosts: &[Host]) -> usize {
    let demands = volumes.iter().flat_map(|it| metadata.volume_claims(it.id)).map(|(_, spec, _)| Demand {
        spec,
        volumes: VolumeDemand { local_on: Some(node), ..VolumeDemand::default() },
        root_on: None,
        avoid: None,
        failed_on: Vec::new(),
        image_on: Vec::new(),
    });
    demands.filter(|demand| matches!(place(demand, hosts), Placement::Nowhere { .. })).count()
}

/// If they can move there, their VMs are added to `hosts`.
fn try_target(
    metadata: &Metadata,
    volumes: &[&VolumeRecord],
    node: NodeId,
    hosts: &mut Vec<Host>,
) -> Result<Vec<Command>, String> {
    let change = VolumeChange::Convert { replicas: 1, node };
    let orders: Vec<_> =
        volumes.iter().map(|it| Command::ChangeVolume { name: it.name.clone(), change: change.clone() }).collect();
    for order in &orders {
        let envelope = CommandEnvelope::new(None, Wall::default(), order.clone());
        if let CommandResult::Refused { message, .. } = metadata.clone().apply(metadata.applied + 1, &envelope) {
            return Err(message);
        }
    }
    let users: BTreeMap<_, _> =
        volumes.iter().flat_map(|it| metadata.volume_users(it.id)).map(|(vm, _)| (vm.id, vm)).collect();
    let mut filled = hosts.clone();
    for vm in users.into_values().filter(|vm| vm.desired == VmDesired::Running) {
        let volumes = VolumeDemand { local_on: Some(node), ..VolumeDemand::default() };
        if let Placement::Nowhere { .. } = place(&Demand { volumes, ..metadata.vm_demand(vm, &vm.spec) }, &filled) {
            return Err(format!("VM {} fits on no other node", vm.name));
        }
        filled.iter_mut().filter(|host| host.node == node).for_each(|host| host.add(&vm.name, &vm.spec));
    }
    *hosts = filled;
    Ok(orders)
}
