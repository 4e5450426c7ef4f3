//! Others fill and free the disks of hosts, and an operator lives with it. Once all other users are done, the operator checks what
//! replicated volumes do on such hosts.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Millis, NodeId};
use compute::{Disks, VmOptions, VmPhase, VmSpec, VolumeChange, VolumeGrant, VolumeMount, VolumeRecord};
use engine::{Reply, Request, Target};
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{Either, join_all, select};
use metadata::{Command, Metadata, MoveChange, PartitionRecord};
use ports::Core;
use rpc::Clock;
use volume::Trouble;
use volume::limits::BLOCK_BYTES;
use workers::VolumeClient;
use workers::ports::Node;

use super::{Client, running_members};
use crate::Workload;
use crate::background::process::ProcessHandle;
use crate::background::twins::Room;
use crate::check::background::volumes::{
    CLEANABLE, FAILED_ONES_STAY, ROOM, SOUND_ONES_STAY, STAYS_PUT, TOGETHER, WRITTEN_OUT,
};
use crate::time::{Nanos, ms};

const NAME: &str = "crowded";
/// A host's shutdown ends a moment after its guest.
const SLACK: Nanos = ms(100);
/// A guest fills its hosts by writing this range, `FLOOD_BLOCKS` at a time. A full follower cannot take all of it.
const FLOOD_FROM: u64 = 64;
const FLOOD_TO: u64 = 256;
const FLOOD_BLOCKS: u64 = 2;

pub async fn run(client: Client) {
    let tiny = client.some_member().filter(|_| client.fault("tiny disks", 300));
    while !client.lock().calm {
        fill(&client, tiny, Room::Little);
        let room = [Room::Little, Room::Reserve, Room::None][client.below(3) as usize];
        let filled = client.some_member().filter(|_| client.fault("disks filled by others", 500));
        fill(&client, filled, room);
        for _ in 0..client.below(80) {
            if !client.lock().calm {
                client.pause(50, 50).await;
            }
        }
        fill(&client, filled.into_iter().chain(tiny), Room::Plenty);
    }
    client.await_all_but(&[Workload::Crowding]).await;
    let nodes = client.with(|outside| running_members(outside));
    // A node that has stopped for good is still a member, and keeps its replicas.
    if nodes.len() < 2 || nodes.len() < client.state().nodes.len() {
        return;
    }
    let mut operator = Operator { client: &client, nodes, writers: 0 };
    operator.free(operator.nodes.clone()).await;
    operator.avoid_a_full_node().await;
    let replicas = operator.nodes.len().min(3);
    let group = operator.create(replicas).await;
    // Later, the volume has more data than a simulated segment takes in one entry.
    operator.take_a_snapshot(group).await;
    operator.take_a_snapshot_without_room(group).await;
    operator.clean_up_on_full_hosts(group).await;
    operator.clean_up_beside_a_roomy_leader(group).await;
    if operator.nodes.len() > replicas {
        operator.leave_a_full_node(group).await;
    }
    if replicas == 3 {
        operator.reduce_beside_a_full_replica(group).await;
    }
    operator.start_vm().await;
    operator.move_a_stalled_guest(group).await;
    operator.shut_down_together(group).await;
    operator.delete_vm().await;
    operator.unmount_all(group).await;
    operator.delete().await;
    client.count("volumes on full hosts judged");
}

fn fill(client: &Client, nodes: impl IntoIterator<Item = NodeId>, room: Room) {
    client.with(|outside| nodes.into_iter().for_each(|node| outside.host(node).room = room));
}

fn record(state: &Metadata, group: GroupId) -> PartitionRecord {
    state.partitions[&group].clone()
}

struct Operator<'a> {
    client: &'a Client,
    nodes: Vec<NodeId>,
    writers: u64,
}

impl Operator<'_> {
    async fn create(&self, replicas: usize) -> GroupId {
        let change =
            VolumeChange::Create { node: self.nodes[0], size_mib: 16, owner: None, replicas: Some(replicas as u8) };
        let create = Command::ChangeVolume { name: NAME.into(), change };
        self.client.reach(|state| (!state.volumes.contains_key(NAME)).then(|| create.clone())).await;
        let group = |state: &Metadata| state.volumes[NAME].group();
        let missing = |state: &Metadata| group(state).is_none().then(|| format!("{:?}", state.volumes[NAME]));
        self.client.eventually(ROOM, |outside| missing(&outside.state)).await;
        group(&self.client.state()).expect("it was awaited")
    }

    async fn delete(&self) {
        let delete = Command::ChangeVolume { name: NAME.into(), change: VolumeChange::Delete };
        self.client.reach(|state| state.volumes.get(NAME).filter(|it| it.task.is_none()).map(|_| delete.clone())).await;
        let left = |state: &Metadata| state.volumes.get(NAME).map(|volume| format!("{volume:?} is not deleted"));
        self.client.eventually(ROOM, |outside| left(&outside.state)).await;
    }

    /// A new guest writes a block that no earlier one has, and reads it back if `reads`.
    async fn write(&mut self, group: GroupId, reads: bool) {
        self.writers += 1;
        let (grant, block) = (VolumeGrant { volume: 0, group, revision: self.writers, writes: true }, self.writers);
        let attempt = || {
            self.client.on_some_node(move |node| async move {
                let (volume, _) = VolumeClient::attach(&node.services.context, grant, 0).await?;
                volume.write(block..block + 1, vec![1; BLOCK_BYTES as usize].into()).await?;
                if reads { volume.read(block..block + 1).await.map(drop) } else { Ok(()) }
            })
        };
        while !matches!(attempt().await, Some(Ok(()))) {
            self.client.pause(20, 50).await;
        }
    }

    async fn await_settled(
        &self,
        group: GroupId,
        invariant: &'static str,
        is_right: impl Fn(&PartitionRecord) -> bool,
    ) {
        let unsettled = |state: &Metadata| {
            let record = record(state, group);
            let is_settled = record.replicas.iter().all(|it| it.voter && !it.retired) && is_right(&record);
            (!is_settled).then(|| format!("{record:?} with {:?}", state.conditions))
        };
        self.client.eventually(invariant, |outside| unsettled(&outside.state)).await;
    }

    async fn free(&self, nodes: Vec<NodeId>) {
        fill(self.client, nodes, Room::Plenty);
        let is_full = |it: &&metadata::NodeCondition| it.room_mib == Some(0) || !it.full_replicas.is_empty();
        let full =
            |state: &Metadata| state.conditions.values().find(is_full).map(|it| format!("a node stays at {it:?}"));
        self.client.eventually(ROOM, |outside| full(&outside.state)).await;
    }

    async fn avoid_a_full_node(&self) {
        let Some(&full) =
            self.nodes.get(self.client.below(self.nodes.len() as u64) as usize).filter(|_| self.nodes.len() > 2)
        else {
            return;
        };
        fill(self.client, [full], Room::None);
        let group = self.create((self.nodes.len() - 1).min(3)).await;
        let record = record(&self.client.state(), group);
        let verdict =
            record.replica_on(full).map_or(Ok(()), |_| Err(format!("node {full} is full, and gets {record:?}")));
        self.client.with(|outside| outside.check(ROOM, verdict));
        self.delete().await;
        self.free(vec![full]).await;
    }

    async fn clean_up_on_full_hosts(&mut self, group: GroupId) {
        fill(self.client, self.nodes.clone(), Room::Reserve);
        self.write_as_new_guest(group).await;
        self.free(self.nodes.clone()).await;
    }

    /// A guest writes until its followers take no more, and its successor has to get past those writes.
    async fn clean_up_beside_a_roomy_leader(&mut self, group: GroupId) {
        let roomy = record(&self.client.state(), group).nodes()[0];
        let others = Vec::from_iter(self.nodes.iter().copied().filter(|node| *node != roomy));
        self.writers += 1;
        let grant = VolumeGrant { volume: 0, group, revision: self.writers, writes: true };
        let outside = self.client.0.clone();
        let filled = others.clone();
        let flood = move |node: ProcessHandle| async move {
            let context = &node.services.context;
            let (volume, _) = VolumeClient::attach(context, grant, 0).await.ok()?;
            for first in (FLOOD_FROM..FLOOD_TO).step_by(FLOOD_BLOCKS as usize) {
                let data = vec![2; (FLOOD_BLOCKS * BLOCK_BYTES) as usize].into();
                let write = volume.write(first..first + FLOOD_BLOCKS, data).boxed();
                if let Either::Right(_) = select(write, outside.pause(1_000, 1_000).boxed()).await {
                    break;
                }
                // The writer's loan ends with a write that finds room.
                if first == FLOOD_FROM {
                    outside.pause(300, 300).await;
                    fill(&Client(outside.clone()), filled.clone(), Room::Reserve);
                }
            }
            Some(())
        };
        self.client.on_some_node(flood).await;
        self.client.await_advice("volume_stalled", NAME, "restart its VM", |state| state.waits_for_space(group)).await;
        self.write_as_new_guest(group).await;
        self.free(others).await;
    }

    async fn write_as_new_guest(&mut self, group: GroupId) {
        self.client.with(|outside| outside.awaited.insert(CLEANABLE, "a new guest cannot write".into()));
        self.write(group, true).await;
        self.client.with(|outside| outside.awaited.remove(CLEANABLE));
    }

    /// The files of all replicas are out of reach at once, so none of them can be spared.
    async fn unmount_all(&mut self, group: GroupId) {
        let client = self.client;
        let before = self.at_rest(group).await;
        self.client.with(|outside| self.nodes.iter().for_each(|node| outside.host(*node).unmounted = Some(group)));
        // The write makes the replicas notice. It never ends if the scrubber has been faster.
        select(self.write(group, false).boxed(), client.pause(1_000, 1_000).boxed()).await;
        client.pause(1_500, 1_500).await;
        let after = record(&self.client.state(), group);
        let is_kept = |it: &metadata::ReplicaRecord| after.replicas.contains(it);
        let verdict = before.replicas.iter().all(is_kept).then_some(()).ok_or(format!("{before:?} became {after:?}"));
        self.client.with(|outside| outside.check(FAILED_ONES_STAY, verdict));
        client.await_advice("volume_stalled", NAME, "work again", |_| true).await;
    }

    /// Returns the group's record once no replica is moving.
    async fn at_rest(&self, group: GroupId) -> PartitionRecord {
        let replicas = usize::from(self.client.state().volumes[NAME].next_replicas());
        self.await_settled(group, ROOM, |it| it.replicas.len() == replicas).await;
        record(&self.client.state(), group)
    }

    async fn take_a_snapshot(&self, group: GroupId) {
        let client = self.client;
        let nodes = |group| BTreeSet::from_iter(record(&client.state(), group).nodes());
        let change = |change| Command::ChangeVolume { name: NAME.into(), change };
        let before = BTreeSet::from_iter(self.at_rest(group).await.nodes());
        self.change_until(change(VolumeChange::Snapshot(NAME.into())), |volume| !volume.snapshots.is_empty()).await;
        let snapshot = nodes(client.state().volumes[NAME].snapshots[0].group.expect("the volume is replicated"));
        let is_together = snapshot == before || snapshot == nodes(group);
        let verdict =
            is_together.then_some(()).ok_or(format!("the volume is on {before:?}, and its snapshot on {snapshot:?}"));
        client.with(|outside| outside.check(TOGETHER, verdict));
        self.change_until(change(VolumeChange::DeleteSnapshot(NAME.into())), |volume| volume.snapshots.is_empty())
            .await;
    }

    async fn take_a_snapshot_without_room(&self, group: GroupId) {
        let client = self.client;
        self.at_rest(group).await;
        fill(client, self.nodes.clone(), Room::Little);
        client.command(Command::ChangeVolume { name: NAME.into(), change: VolumeChange::Snapshot(NAME.into()) }).await;
        self.await_task().await;
        let snapshot = client.state().volumes[NAME].snapshots.first().cloned();
        let verdict = snapshot.map_or(Ok(()), |snapshot| Err(format!("{snapshot:?} takes the last room of its nodes")));
        client.with(|outside| outside.check(ROOM, verdict));
        self.free(self.nodes.clone()).await;
    }

    async fn await_task(&self) {
        let busy = |state: &Metadata| state.volumes[NAME].task.as_ref().map(|task| format!("{task:?} does not end"));
        self.client.eventually(TOGETHER, |outside| busy(&outside.state)).await;
    }

    /// Repeats a command whenever the volume has no task, until that has left it as wanted.
    async fn change_until(&self, command: Command, is_done: impl Fn(&VolumeRecord) -> bool) {
        loop {
            self.await_task().await;
            if is_done(&self.client.state().volumes[NAME]) {
                return;
            }
            self.client.command(command.clone()).await;
            self.client.pause(20, 50).await;
        }
    }

    /// All nodes but that of the volume's first replica are full, so no replica can move away either.
    async fn move_a_stalled_guest(&mut self, group: GroupId) {
        let client = self.client;
        let holders = self.at_rest(group).await.nodes();
        let others = Vec::from_iter(self.nodes.iter().copied().filter(|node| *node != holders[0]));
        fill(client, others.clone(), Room::None);
        select(self.write(group, false).boxed(), client.pause(1_000, 1_000).boxed()).await;
        client.pause(1_000, 1_000).await;
        let state = client.state();
        let is_stalled = |state: &Metadata| holders[1..].iter().all(|node| state.is_replica_full(group, *node));
        if let Some(vm) = state.vm(NAME).filter(|_| is_stalled(&state))
            && let Some(&to) = self.nodes.iter().find(|node| !vm.is_on(**node))
        {
            client.command(Command::MoveVm { guest: vm.start_id(), change: MoveChange::Begin { to } }).await;
            let after = client.state();
            let begun = after.vm(NAME).and_then(|vm| vm.last_migration()).filter(|_| is_stalled(&after));
            let verdict = begun.map_or(Ok(()), |it| Err(format!("{it:?} begins while {holders:?} wait for space")));
            client.with(|outside| outside.check(STAYS_PUT, verdict));
            client.count("moves of stalled guests refused");
        }
        client.await_advice("volume_stalled", NAME, "free space", is_stalled).await;
        self.free(others).await;
        client.await_cleared("volume_stalled", NAME).await;
    }

    async fn leave_a_full_node(&mut self, group: GroupId) {
        let holders = self.at_rest(group).await.nodes();
        let full = holders[self.client.below(holders.len() as u64) as usize];
        fill(self.client, [full], Room::None);
        self.write(group, false).await;
        self.await_settled(group, ROOM, |it| it.replica_on(full).is_none() && it.replicas.len() == holders.len()).await;
        self.free(vec![full]).await;
    }

    async fn reduce_beside_a_full_replica(&mut self, group: GroupId) {
        let mut replicas = self.at_rest(group).await.replicas;
        replicas.sort_by_key(|it| it.replica);
        let full = replicas.remove(0).node;
        fill(self.client, [full], Room::None);
        self.write(group, false).await;
        while record(&self.client.state(), group).replica_on(full).is_some() && !self.is_full(full, group).await {
            self.client.pause(3, 3).await;
        }
        let reduce =
            Command::ChangeVolume { name: NAME.into(), change: VolumeChange::Convert { replicas: 2, node: full } };
        self.client.reach(|state| (state.volumes[NAME].next_replicas() != 2).then(|| reduce.clone())).await;
        self.client.with(|outside| outside.awaited.insert(SOUND_ONES_STAY, format!("node {full} keeps its replica")));
        let stays = |node| record(&self.client.state(), group).replica_on(node).is_some_and(|it| !it.retired);
        while stays(full) {
            // The balancer may exchange a sound replica for a new one at any time.
            let current = record(&self.client.state(), group).replicas;
            let is_new = |node| node != full && replicas.iter().all(|sound| sound.node != node);
            let successors = current.iter().filter(|it| it.voter && !it.retired && is_new(it.node)).count();
            let lost = replicas.iter().filter(|sound| !stays(sound.node)).nth(successors);
            let verdict = lost.map_or(Ok(()), |it| Err(format!("{it:?} goes before the full one on node {full}")));
            self.client.with(|outside| outside.check(SOUND_ONES_STAY, verdict));
            self.client.pause(3, 3).await;
        }
        self.await_settled(group, SOUND_ONES_STAY, |it| it.replicas.len() == 2).await;
        self.free(vec![full]).await;
    }

    async fn is_full(&self, node: NodeId, group: GroupId) -> bool {
        let port = self.client.lock().processes[&node].port.clone();
        let status = port.request(Target::Here, port.now().mono.plus(Millis(1_000)), Request::Status).await;
        let is_full = |(view, status): (&engine::GroupView, &volume::Status)| {
            view.group == group && status.trouble == Some(Trouble::Full)
        };
        matches!(status, Ok(Reply::Status(status)) if status.volumes().any(is_full))
    }

    async fn start_vm(&self) {
        let create = Command::CreateVm { name: NAME.into(), spec: spec(&self.client.state()) };
        self.client.reach(|state| state.vm(NAME).is_none().then(|| create.clone())).await;
        self.await_vm().await;
    }

    async fn await_vm(&self) {
        let stopped = |state: &Metadata| host(state).is_none().then(|| "its VM does not run".into());
        self.client.eventually(WRITTEN_OUT, |outside| stopped(&outside.state)).await;
    }

    /// All processes go through their shutdown, but stay. A majority of the replicas must not have ended it before the guest.
    async fn shut_down_together(&self, group: GroupId) {
        let client = self.client;
        self.await_vm().await;
        // All nodes learn of it.
        client.pause(500, 500).await;
        let host = host(&client.state());
        let before = record(&client.state(), group);
        let holders = before.nodes();
        let stop = |node: NodeId| async move {
            client.pause(0, 1_000).await;
            let (process, outside) = (client.lock().processes[&node].clone(), client.0.clone());
            let (ended, end) = oneshot::channel::<()>();
            let guests = async move { outside.pause(0, if Some(node) == host { 8_000 } else { 0 }).await };
            process.port.clone().spawn(async move { process.shutdown.run(guests).map(|()| drop(ended)).await }.boxed());
            let _ = end.await;
            (node, client.lock().now)
        };
        let ends = BTreeMap::from_iter(join_all(self.nodes.iter().copied().map(stop)).await);
        // The processes stay, so a replica may have moved away from one during its shutdown, and a new one may have come.
        let has_stayed = |it: &&metadata::ReplicaRecord| before.replicas.iter().any(|old| old.replica == it.replica);
        let later = Vec::from_iter(record(&client.state(), group).replicas.iter().filter(has_stayed).map(|it| it.node));
        let is_early = |node: &&NodeId| later.contains(node) && host.is_some_and(|it| ends[*node] + SLACK < ends[&it]);
        let verdict = (2 * holders.iter().filter(is_early).count() < holders.len())
            .then_some(())
            .ok_or(format!("{holders:?} serve {host:?}: {ends:?}"));
        client.with(|outside| outside.check(WRITTEN_OUT, verdict));
    }

    async fn delete_vm(&self) {
        let client = self.client;
        let delete = Command::DeleteVm { name: NAME.into() };
        client
            .reach(|state| {
                state.vm(NAME).filter(|vm| vm.desired != compute::VmDesired::Deleted).map(|_| delete.clone())
            })
            .await;
        client
            .eventually(WRITTEN_OUT, |outside| outside.state.vm(NAME).map(|vm| format!("{vm:?} is not deleted")))
            .await;
    }
}

fn host(state: &Metadata) -> Option<NodeId> {
    state.vm(NAME).filter(|vm| vm.phase == VmPhase::Running)?.assignment.map(|it| it.node)
}

fn spec(state: &Metadata) -> VmSpec {
    let mount = VolumeMount {
        name: NAME.into(),
        id: state.volumes[NAME].id,
        path: "/data".into(),
        read_only: false,
        nocopy: None,
    };
    let options = VmOptions { disks: Disks { volumes: vec![mount], ..Disks::default() }, ..VmOptions::default() };
    VmSpec {
        cpus: 1,
        memory_mib: base::limits::VM_MEMORY_MIB_MIN,
        image: "minimal".into(),
        node: None,
        options: Some(Box::new(options)),
    }
}
