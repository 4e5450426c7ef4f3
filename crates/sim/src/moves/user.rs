//! The user of the workload `moves`, who keeps VMs of every kind running, and moves them to and fro.

use base::NodeId;
use compute::{Disks, Policy, Restart, VmDesired, VmOptions, VmPhase, VmRecord, VmSpec, VolumeChange, VolumeMount};
use metadata::{Command, Metadata, MoveChange, OnceKey};

use crate::node::Order;
use crate::schedule::{End, Shot};
use crate::time::ms;
use crate::world::World;

/// A VM. Its local volume has the same name.
#[derive(Clone, Copy)]
struct Kind {
    name: &'static str,
    fails_over: bool,
    keeps_root: bool,
    has_volume: bool,
}

const LEASED: Kind = Kind { name: "", fails_over: true, keeps_root: false, has_volume: false };
const UNLEASED: Kind = Kind { fails_over: false, ..LEASED };

/// So many that some node has more than a drain moves at a time.
const KINDS: [Kind; 7] = [
    Kind { name: "leased-a", ..LEASED },
    Kind { name: "leased-b", ..LEASED },
    Kind { name: "leased-c", ..LEASED },
    Kind { name: "unleased", ..UNLEASED },
    Kind { name: "with-root", keeps_root: true, ..UNLEASED },
    Kind { name: "with-volume", has_volume: true, ..UNLEASED },
    Kind { name: "with-both", keeps_root: true, has_volume: true, ..UNLEASED },
];

fn spec(kind: Kind, state: &Metadata) -> VmSpec {
    let volumes = state.volumes.get(kind.name).map(|volume| VolumeMount {
        name: volume.name.clone(),
        id: volume.id,
        path: "/data".into(),
        read_only: false,
        nocopy: None,
    });
    let disks = Disks { keep_root: kind.keeps_root, volumes: Vec::from_iter(volumes), ..Disks::default() };
    let policy = Policy { failover: kind.fails_over, restart: Restart::Always, ..Policy::default() };
    let options = Some(Box::new(VmOptions { disks, policy, ..VmOptions::default() }));
    VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options }
}

impl World {
    pub(super) fn use_vms(&mut self, state: &Metadata) {
        let is_over = self.finale.began.is_some();
        if !is_over {
            self.drain_beside_an_absent_target();
            self.restart_the_only_target(state);
        }
        for kind in KINDS {
            let command = if self.is_doomed(kind, state) {
                // A node that leaves gets some time to move its guests live.
                removal(kind, state).filter(|_| is_over || self.random.chance(30_000))
            } else if is_over || self.random.chance(700_000) {
                None
            } else {
                self.wish_for(kind, state)
            };
            if let Some(command) = command {
                self.command_as_user(command);
            }
        }
    }

    fn drain_beside_an_absent_target(&mut self) {
        let is_absent = self.nodes.len() == 2 && self.nodes.iter().any(|it| it.core.is_none() && !it.retired);
        let now = self.queue.now;
        let is_due = self.moves.drain_at.take_if(|at| *at <= now).is_some();
        let may_drain = is_absent && self.moves.drain_at.is_none();
        if let Some(node) = self.meta_leader().filter(|_| may_drain && (is_due || self.random.chance(30_000))) {
            self.moves.spared = None;
            self.suffer(Shot::Drain { node, lasts: ms(2_000) });
        }
    }

    /// Of two nodes, one restarts, and the other is drained meanwhile. Strikes at moves rarely last long enough for that.
    fn restart_the_only_target(&mut self, state: &Metadata) {
        let lasts = ms(4_000);
        let is_quiet =
            self.nodes.len() == 2 && self.is_calm() && self.nodes.iter().all(|it| it.runs() && it.order.is_none());
        let has_time = self.queue.now >= self.moves.until && self.queue.now + lasts < ms(self.cfg.seconds * 1_000);
        let Some(node) = self.meta_leader().filter(|_| is_quiet && has_time) else { return };
        let is_there = |vm: &VmRecord| vm.phase == VmPhase::Running && vm.is_on(self.nodes[node].id());
        let has_guest = KINDS.iter().filter(|it| it.fails_over).filter_map(|it| state.vm(it.name)).any(is_there);
        if has_guest && self.random.chance(30_000) {
            // The cluster has noticed the silence by then.
            self.moves.drain_at = Some(self.queue.now + ms(2_000));
            self.moves.spared = None;
            self.moves.until = self.queue.now + lasts;
            self.crash(1 - node, End { killed: true, back_in: lasts, again: 0 });
        }
    }

    /// Whether its disks are on a node that is gone, or that cannot leave because of them.
    fn is_doomed(&self, kind: Kind, state: &Metadata) -> bool {
        let root = state.vm(kind.name).and_then(|vm| vm.assignment).filter(|_| kind.keeps_root).map(|it| it.node);
        let volume = state.volumes.get(kind.name).map(|volume| volume.node);
        root.is_some_and(|node| self.leaves(node))
            || volume.is_some_and(|node| self.leaves(node) || self.machine_of(node).is_none())
    }

    fn leaves(&self, node: NodeId) -> bool {
        self.machine_of(node).is_some_and(|it| matches!(it.order, Some(Order::Leave { .. })))
    }

    fn wish_for(&mut self, kind: Kind, state: &Metadata) -> Option<Command> {
        let name = kind.name.to_owned();
        let members = Vec::from_iter(state.nodes.keys().copied());
        let node = self.pick(&members)?;
        match state.vm(&name) {
            None if kind.has_volume && !state.volumes.contains_key(&name) => {
                let change = VolumeChange::Create { node, size_mib: 16, owner: None, replicas: None };
                Some(Command::ChangeVolume { name, change })
            }
            None => Some(Command::CreateVm { name, spec: spec(kind, state) }),
            Some(vm) if vm.desired == VmDesired::Stopped || vm.phase == VmPhase::Failed => {
                Some(Command::StartVm { name })
            }
            Some(vm) if vm.phase == VmPhase::Running && self.random.chance(150_000) => Some(self.begin_move(vm, node)),
            Some(_) => None,
        }
    }

    /// The guest may be moving already, or be on `any` node.
    fn begin_move(&mut self, vm: &VmRecord, any: NodeId) -> Command {
        let back = vm.migration().map(|it| it.from).filter(|from| !vm.is_on(*from) && self.random.chance(500_000));
        let begin = Command::MoveVm { guest: vm.start_id(), change: MoveChange::Begin { to: back.unwrap_or(any) } };
        Command::Once { key: OnceKey(u128::from(self.random.next_u64()).to_le_bytes()), command: Box::new(begin) }
    }
}

/// The next step of deleting the VM and its volume, unless that has to wait.
fn removal(kind: Kind, state: &Metadata) -> Option<Command> {
    let name = kind.name.to_owned();
    if let Some(vm) = state.vm(&name) {
        return (vm.desired != VmDesired::Deleted).then_some(Command::DeleteVm { name });
    }
    let volume = state.volumes.get(&name)?;
    let is_deletable = volume.task.is_none() || state.volume_is_lost(volume);
    is_deletable.then_some(Command::ChangeVolume { name, change: VolumeChange::Delete })
}
