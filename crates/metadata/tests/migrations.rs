//! Live migration, command by command. The test plays the user, the planner and both hosts.

use base::{ClusterId, EndpointId, ErrorCode, NodeId, VersionRange, VmEpoch, Wall};
use compute::migration::{DRAIN_ATTEMPTS_MAX, MigrationReport, Stage};
use compute::{
    PublishedPort, VmOptions, VmPhase, VmRecord, VmReport, VmReportEvent, VmSpec, VolumeChange, VolumeMount,
};
use metadata::cluster_settings::{CPU_MODEL, DRAIN_LIVE};
use metadata::{Command, CommandEnvelope, CommandResult, DrainFate, Metadata, MoveChange, token_hash};
use wire::{Capabilities, Member, NodeAddress};

const SOURCE: NodeId = NodeId(1);
const TARGET: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const VM: &str = "db";

struct Cluster {
    state: Metadata,
}

fn member(node: NodeId) -> Member {
    let capabilities = Capabilities {
        memory_mib: 2_048,
        hypervisors: vec!["qemu 8.1.0 (kvm)".into()],
        accelerator: "kvm".into(),
        processor: Some("EPYC".into()),
        ..Capabilities::default()
    };
    let address = NodeAddress { endpoint: EndpointId([node.0 as u8; 32]), ..NodeAddress::default() };
    let name = format!("node{node}");
    Member { node, name, address, capabilities, versions: VersionRange::BINARY, ..Member::default() }
}

fn spec(memory_mib: u64, change: impl FnOnce(&mut VmOptions)) -> VmSpec {
    let mut options = Box::<VmOptions>::default();
    change(&mut options);
    VmSpec { cpus: 1, memory_mib, image: "minimal".into(), node: None, options: Some(options) }
}

fn plain() -> VmSpec {
    spec(128, |_| {})
}

fn failed() -> MigrationReport {
    MigrationReport::Failed { reason: "the stream broke".into() }
}

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster { state: Metadata::bootstrap(ClusterId([1; 16]), member(SOURCE), Wall(0)) };
        cluster.apply(Command::CreateToken { secret_hash: token_hash(&[8; 32]), expires: Wall(1_000), uses: 2 });
        for node in [TARGET, THIRD] {
            cluster.apply(Command::AdmitNode { token_id: 1, secret: [8; 32], member: member(node) });
        }
        cluster
    }

    /// The VM runs on the source.
    fn with_vm(spec: VmSpec) -> Cluster {
        let mut cluster = Cluster::new();
        cluster.run(VM, SOURCE, spec);
        cluster
    }

    /// The VM runs on the source, with the volume `data`.
    fn with_volume(replicas: Option<u8>, read_only: bool) -> Cluster {
        let mut cluster = Cluster::new();
        let create = VolumeChange::Create { node: SOURCE, size_mib: 16, owner: None, replicas: None };
        let convert = replicas.map(|replicas| VolumeChange::Convert { replicas, node: SOURCE });
        for change in [create].into_iter().chain(convert) {
            let drafts = matches!(change, VolumeChange::Convert { .. });
            cluster.apply(Command::ChangeVolume { name: "data".into(), change });
            if drafts {
                let task = cluster.state.applied;
                let step = compute::VolumeStep::Draft(SOURCE);
                cluster.apply(Command::AdvanceVolumeTask { name: "data".into(), task, step });
            }
            cluster.finish_volume_tasks();
        }
        let id = cluster.state.volumes["data"].id;
        let mount = VolumeMount { name: "data".into(), id, path: "/data".into(), read_only, nocopy: None };
        cluster.run(VM, SOURCE, spec(128, |options| options.disks.volumes.push(mount)));
        cluster
    }

    /// Every state must survive a snapshot, and no command may add more than it says.
    fn send(&mut self, command: Command) -> CommandResult {
        let envelope = CommandEnvelope::new(None, Wall(1), command);
        let bytes_max = self.state.encode().len() as u64 + envelope.command.growth_max(wire::encode(&envelope).len());
        let result = self.state.apply(self.state.applied + 1, &envelope);
        let snapshot = self.state.encode();
        assert!(snapshot.len() as u64 <= bytes_max, "{envelope:?} adds too much");
        assert!(
            Metadata::decode(&snapshot).expect("a snapshot decodes") == self.state,
            "the snapshot differs after {envelope:?}"
        );
        result
    }

    #[track_caller]
    fn apply(&mut self, command: Command) {
        let result = self.send(command);
        assert!(!matches!(result, CommandResult::Refused { .. }), "{result:?}");
    }

    #[track_caller]
    fn assert_refused(&mut self, command: Command, expected: ErrorCode, words: &str) {
        let before = self.state.clone();
        let result = self.send(command);
        let fits =
            matches!(&result, CommandResult::Refused { code, message } if *code == expected && message.contains(words));
        assert!(fits, "expected {expected} with {words:?}, got {result:?}");
        assert!(before.vms == self.state.vms && before.volumes == self.state.volumes, "a refusal has left a trace");
    }

    #[track_caller]
    fn assert_cannot_move(&mut self, to: NodeId, words: &str) {
        self.assert_refused(self.move_to(to), ErrorCode::FailedPrecondition, words);
    }

    fn run(&mut self, name: &str, node: NodeId, spec: VmSpec) {
        self.apply(Command::CreateVm { name: name.into(), spec });
        let vm = self.state.vm_names[name];
        self.apply(Command::AssignVm { vm, node, epoch: VmEpoch(1), placement: String::new() });
        self.apply(report(&self.state.vms[&vm], node, VmReportEvent::Ready));
    }

    fn change_node(&mut self, node: NodeId, change: impl FnOnce(&mut Member)) {
        let mut member = self.state.nodes[&node].member.clone();
        change(&mut member);
        self.apply(Command::UpdateNode { member });
    }

    fn configure(&mut self, key: &str, value: &str) {
        self.apply(Command::ConfigureCluster { changes: vec![(key.into(), Some(value.into()))] });
    }

    fn finish_volume_tasks(&mut self) {
        for volume in self.state.volumes.clone().values() {
            if let Some(task) = &volume.task {
                self.apply(Command::FinishVolumeTask { name: volume.name.clone(), task: task.id, failure: None });
            }
        }
    }

    fn vm(&self) -> &VmRecord {
        self.state.vm(VM).expect("the VM exists")
    }

    fn stage(&self) -> &Stage {
        &self.vm().last_migration().expect("it has moved").stage
    }

    fn move_to(&self, to: NodeId) -> Command {
        Command::MoveVm { guest: self.vm().start_id(), change: MoveChange::Begin { to } }
    }

    #[track_caller]
    fn begin(&mut self, to: NodeId) -> u64 {
        self.apply(self.move_to(to));
        self.state.applied
    }

    fn said(&self, node: NodeId, id: u64, event: MigrationReport) -> Command {
        report(self.vm(), node, VmReportEvent::Migration(id, event))
    }

    #[track_caller]
    fn complete_move(&mut self, to: NodeId) -> u64 {
        let id = self.begin(to);
        self.apply(self.said(to, id, MigrationReport::Received));
        self.apply(self.said(to, id, MigrationReport::Arrived { pause_ms: Some(43) }));
        id
    }

    fn update(&self, spec: VmSpec, stay_on: NodeId) -> Command {
        Command::UpdateVm { vm: self.vm().id, revision: self.vm().revision(), spec, stay_on: Some(stay_on) }
    }

    fn used_mib(&self) -> Vec<u64> {
        self.state.vm_hosts(None, |_| true).iter().map(|host| host.used_mib).collect()
    }

    /// The nodes that have to delete their files of a volume.
    fn discarded_on(&self) -> Vec<NodeId> {
        self.state.volumes.values().filter(|it| it.is_leftover()).map(|it| it.node).collect()
    }

    fn drain_plan(&self) -> Vec<DrainFate> {
        let mut hosts = self.state.vm_hosts(None, |_| true);
        self.state.drain_plan(SOURCE, &mut hosts).into_iter().map(|(_, fate)| fate).collect()
    }
}

fn report(vm: &VmRecord, node: NodeId, event: VmReportEvent) -> Command {
    Command::ReportVm { node, report: VmReport { vm: vm.id, epoch: vm.epoch, incarnation: vm.incarnation, event } }
}

#[test]
fn a_guest_moves_there_and_back_and_keeps_its_start() {
    let mut cluster = Cluster::with_vm(plain());
    let guest = cluster.vm().start_id();
    let id = cluster.begin(TARGET);
    assert!(cluster.vm().is_on(SOURCE));
    assert_eq!(cluster.used_mib(), [128, 128, 0]);
    for other in [SOURCE, THIRD] {
        cluster.assert_refused(cluster.said(other, id, MigrationReport::Received), ErrorCode::StaleEpoch, "is over");
    }
    cluster.assert_refused(cluster.said(THIRD, id, failed()), ErrorCode::StaleEpoch, "is over");
    cluster.apply(cluster.said(TARGET, id, MigrationReport::Received));
    assert!(cluster.vm().is_on(TARGET));
    assert_eq!(cluster.used_mib(), [0, 128, 0]);
    let exited = report(cluster.vm(), SOURCE, VmReportEvent::Exited { reason: "removed".into() });
    cluster.assert_refused(exited, ErrorCode::StaleEpoch, "from node 1");
    cluster.apply(cluster.said(TARGET, id, MigrationReport::Arrived { pause_ms: Some(43) }));
    assert_eq!(*cluster.stage(), Stage::Arrived { pause_ms: Some(43) });

    cluster.complete_move(SOURCE);
    cluster.assert_refused(cluster.said(TARGET, id, MigrationReport::Received), ErrorCode::StaleEpoch, "is over");
    assert!(cluster.vm().is_on(SOURCE));
    assert_eq!((cluster.vm().start_id(), cluster.vm().phase), (guest, VmPhase::Running));
}

#[test]
fn the_first_decision_stands() {
    let aborts: [fn(&Cluster, u64) -> Command; 3] = [
        |cluster, id| cluster.said(SOURCE, id, failed()),
        |cluster, id| cluster.said(TARGET, id, failed()),
        |cluster, id| Command::MoveVm {
            guest: cluster.vm().start_id(),
            change: MoveChange::Abort { id, reason: "cancelled".into() },
        },
    ];
    for abort in aborts {
        let mut cluster = Cluster::with_vm(plain());
        let id = cluster.begin(TARGET);
        cluster.apply(abort(&cluster, id));
        cluster.assert_refused(cluster.said(TARGET, id, MigrationReport::Received), ErrorCode::StaleEpoch, "is over");
        assert_eq!((cluster.vm().phase, cluster.used_mib()), (VmPhase::Running, vec![128, 0, 0]));

        let next = cluster.begin(TARGET);
        cluster.assert_refused(abort(&cluster, id), ErrorCode::StaleEpoch, "is over");
        cluster.apply(cluster.said(TARGET, next, MigrationReport::Received));
        cluster.assert_refused(abort(&cluster, next), ErrorCode::StaleEpoch, "is over");
    }
}

#[test]
fn a_target_needs_the_memory_the_port_and_the_label() {
    let mut cluster = Cluster::with_vm(spec(1_024, |_| {}));
    cluster.run("other", TARGET, spec(1_024, |_| {}));
    cluster.assert_cannot_move(TARGET, "MiB needed");

    let port: PublishedPort = "5432:5432".parse().unwrap();
    let published = spec(128, |options| options.network.publish.push(port));
    let mut cluster = Cluster::with_vm(published.clone());
    cluster.run("other", TARGET, published);
    cluster.assert_cannot_move(TARGET, "port 5432 is published by VM other");
    cluster.begin(THIRD);
    let other = cluster.state.vm("other").unwrap().start_id();
    let follow = Command::MoveVm { guest: other, change: MoveChange::Begin { to: THIRD } };
    cluster.assert_refused(follow, ErrorCode::FailedPrecondition, "port 5432 is published by VM db");

    let mut cluster =
        Cluster::with_vm(spec(128, |options| options.policy.labels = [("disk".into(), "ssd".into())].into()));
    cluster.assert_cannot_move(TARGET, "lacks the label disk=ssd");
    cluster.change_node(TARGET, |member| member.labels = [("disk".into(), "ssd".into())].into());
    cluster.begin(TARGET);
}

#[test]
fn a_target_must_be_another_active_node() {
    let mut cluster = Cluster::with_vm(plain());
    cluster.assert_cannot_move(SOURCE, "it runs on node1 already");
    cluster.assert_cannot_move(NodeId(9), "VM db cannot move");
    cluster.apply(Command::DrainNode { node: TARGET, drain: true });
    cluster.assert_cannot_move(TARGET, "node2: draining");
}

#[test]
fn a_target_must_be_able_to_continue_the_guest() {
    let assert_refuses = |words, change: fn(&mut Capabilities)| {
        let mut cluster = Cluster::with_vm(plain());
        cluster.change_node(TARGET, |member| change(&mut member.capabilities));
        cluster.assert_cannot_move(TARGET, words);
    };
    assert_refuses("has QEMU 7.2", |it| it.hypervisors = vec!["qemu 7.2.22 (kvm)".into()]);
    assert_refuses("runs guests with tcg", |it| it.accelerator = "tcg".into());
    assert_refuses("has the processor Xeon", |it| it.processor = Some("Xeon".into()));
    assert_refuses("cannot run VMs", |it| it.hypervisors.clear());
}

#[test]
fn a_processor_model_counts_from_the_next_start_on() {
    let mut cluster = Cluster::with_vm(plain());
    cluster.change_node(TARGET, |member| member.capabilities.processor = Some("Xeon".into()));
    cluster.configure(CPU_MODEL, "Haswell");
    cluster.assert_cannot_move(TARGET, CPU_MODEL);
    cluster.apply(Command::RestartVm { name: VM.into() });
    cluster.apply(report(cluster.vm(), SOURCE, VmReportEvent::Stopped));
    cluster.apply(report(cluster.vm(), SOURCE, VmReportEvent::Ready));
    cluster.begin(TARGET);
}

#[test]
fn only_a_running_guest_that_is_free_to_go_moves() {
    Cluster::with_vm(VmSpec { node: Some(SOURCE), ..plain() }).assert_cannot_move(TARGET, "pinned");
    Cluster::with_vm(VmSpec { options: None, ..plain() }).assert_cannot_move(TARGET, "before cluster version 3");

    let mut cluster = Cluster::with_vm(plain());
    let outdated = cluster.move_to(TARGET);
    cluster.apply(Command::RestartVm { name: VM.into() });
    cluster.assert_cannot_move(TARGET, "not running");
    cluster.apply(report(cluster.vm(), SOURCE, VmReportEvent::Stopped));
    cluster.apply(report(cluster.vm(), SOURCE, VmReportEvent::Ready));
    cluster.assert_refused(outdated, ErrorCode::FailedPrecondition, "restarted meanwhile");
}

#[test]
fn a_second_move_waits_until_the_guest_has_arrived() {
    let mut cluster = Cluster::with_vm(plain());
    let id = cluster.begin(TARGET);
    cluster.assert_cannot_move(THIRD, "moving already");
    cluster.apply(cluster.said(TARGET, id, MigrationReport::Received));
    cluster.assert_cannot_move(THIRD, "moving already");
    cluster.apply(cluster.said(TARGET, id, MigrationReport::Arrived { pause_ms: None }));
    cluster.begin(THIRD);
}

#[test]
fn a_change_in_the_middle_aborts_the_move() {
    let assert_aborts = |reason: &str, change: fn(&Cluster) -> Command| {
        let mut cluster = Cluster::with_volume(None, false);
        let id = cluster.begin(TARGET);
        cluster.apply(change(&cluster));
        assert_eq!(*cluster.stage(), Stage::Aborted { reason: reason.into() });
        cluster.assert_refused(cluster.said(TARGET, id, MigrationReport::Received), ErrorCode::StaleEpoch, "is over");
        assert_eq!(cluster.used_mib(), [128, 0, 0]);
        assert_eq!((cluster.state.volumes["data"].node, cluster.discarded_on()), (SOURCE, vec![TARGET]));
    };
    assert_aborts("the VM was stopped", |_| Command::StopVm { name: VM.into() });
    assert_aborts("the VM was stopped", |_| Command::RestartVm { name: VM.into() });
    assert_aborts("the VM was deleted", |_| Command::DeleteVm { name: VM.into() });
    assert_aborts("the VM's settings were updated", |cluster| cluster.update(cluster.vm().spec.clone(), SOURCE));
    assert_aborts("the VM's settings were updated", |cluster| cluster.update(plain(), SOURCE));
    assert_aborts("the guest has ended", |cluster| {
        report(cluster.vm(), SOURCE, VmReportEvent::Exited { reason: "killed".into() })
    });
    assert_aborts("node node2 is draining", |_| Command::DrainNode { node: TARGET, drain: true });
    assert_aborts("node node2 is lost", |_| Command::NodeLost { node: TARGET, lost: true });
}

#[test]
fn an_update_that_a_move_overtakes_keeps_the_root_disk() {
    let with_root = |memory_mib| spec(memory_mib, |options| options.disks.keep_root = true);
    let mut cluster = Cluster::with_vm(with_root(128));
    let overtaken = cluster.update(with_root(256), SOURCE);
    cluster.complete_move(TARGET);
    cluster.assert_refused(overtaken, ErrorCode::FailedPrecondition, "has moved meanwhile");
    cluster.apply(cluster.update(with_root(256), TARGET));
    cluster.apply(report(cluster.vm(), TARGET, VmReportEvent::Stopped));
    assert!(cluster.vm().is_on(TARGET));
}

#[test]
fn a_local_volume_follows_the_decision() {
    let mut cluster = Cluster::with_volume(None, false);
    let id = cluster.begin(TARGET);
    assert_eq!((cluster.state.volumes["data"].node, cluster.discarded_on()), (SOURCE, vec![]));
    cluster.apply(cluster.said(SOURCE, id, failed()));
    assert_eq!((cluster.state.volumes["data"].node, cluster.discarded_on()), (SOURCE, vec![TARGET]));
    cluster.assert_cannot_move(TARGET, "node2 is removing its old copy of volume data");
    cluster.finish_volume_tasks();

    cluster.complete_move(TARGET);
    assert_eq!((cluster.state.volumes["data"].node, cluster.discarded_on()), (TARGET, vec![SOURCE]));
    cluster.assert_cannot_move(SOURCE, "node1 is removing its old copy of volume data");
    cluster.finish_volume_tasks();
    assert_eq!(cluster.state.volumes.len(), 1);
}

#[test]
fn a_replicated_volume_is_granted_anew_by_the_commit() {
    let mut cluster = Cluster::with_volume(Some(3), false);
    let grant = cluster.vm().volume_grants()[0];
    let id = cluster.begin(TARGET);
    cluster.apply(cluster.said(SOURCE, id, failed()));
    assert_eq!(cluster.vm().volume_grants(), [grant]);
    let before = cluster.discarded_on();
    let revision = cluster.complete_move(TARGET);
    assert_eq!(cluster.vm().volume_grants(), [compute::VolumeGrant { revision, ..grant }]);
    assert_eq!(cluster.discarded_on(), before);
}

#[test]
fn a_move_and_a_task_of_its_volume_exclude_each_other() {
    let mut cluster = Cluster::with_volume(None, false);
    let grow = Command::ChangeVolume { name: "data".into(), change: VolumeChange::Grow(32) };
    let change = VolumeChange::Clone { source: "data".into(), snapshot: None };
    let clone = Command::ChangeVolume { name: "copy".into(), change };
    for (task, words) in [(&grow, "volume data is busy (growing)"), (&clone, "volume data is being cloned")] {
        cluster.apply(task.clone());
        cluster.assert_cannot_move(TARGET, words);
        cluster.finish_volume_tasks();
    }
    cluster.apply(Command::ChangeVolume { name: "copy".into(), change: VolumeChange::Delete });
    cluster.finish_volume_tasks();
    cluster.begin(TARGET);
    for task in [grow, clone] {
        cluster.assert_refused(task, ErrorCode::FailedPrecondition, "VM db is moving");
    }
}

#[test]
fn a_shared_local_volume_stays_even_if_shared_late() {
    let mut cluster = Cluster::with_volume(None, true);
    let id = cluster.begin(TARGET);
    cluster.run("reader", SOURCE, cluster.vm().spec.clone());
    cluster.apply(cluster.said(TARGET, id, MigrationReport::Received));
    assert_eq!(*cluster.stage(), Stage::Aborted { reason: "it shares the local volume data with reader".into() });
    assert_eq!(cluster.state.volumes["data"].node, SOURCE);
    cluster.assert_cannot_move(THIRD, "it shares the local volume data with reader");
}

#[test]
fn a_drain_plans_each_guest_with_the_room_that_is_left() {
    let mut cluster = Cluster::with_vm(spec(1_024, |_| {}));
    for name in ["second", "third"] {
        cluster.run(name, SOURCE, spec(1_024, |_| {}));
    }
    cluster.run("pinned", SOURCE, VmSpec { node: Some(SOURCE), ..plain() });
    let plan = cluster.drain_plan();
    assert_eq!(plan[..2], [DrainFate::Moves(TARGET), DrainFate::Moves(THIRD)]);
    assert!(matches!(&plan[2], DrainFate::Unmovable(why) if why.contains("MiB needed")), "{plan:?}");
    assert_eq!(plan[3], DrainFate::Unmovable("it is pinned to its node".into()));

    cluster.begin(TARGET);
    assert_eq!(cluster.drain_plan()[..2], [DrainFate::Moving(TARGET), DrainFate::Moves(THIRD)]);
    cluster.configure(DRAIN_LIVE, "false");
    let off = DrainFate::Unmovable(format!("{DRAIN_LIVE} is false"));
    assert_eq!(cluster.drain_plan()[..2], [DrainFate::Moving(TARGET), off]);
}

#[test]
fn a_drain_waits_for_a_busy_volume() {
    let mut cluster = Cluster::with_volume(None, false);
    cluster.apply(Command::ChangeVolume { name: "data".into(), change: VolumeChange::Grow(32) });
    assert_eq!(cluster.drain_plan(), [DrainFate::Waits("volume data is busy (growing)".into())]);
}

#[test]
fn a_drain_follows_its_plan_after_a_failed_move() {
    let mut cluster = Cluster::with_vm(plain());
    let id = cluster.begin(TARGET);
    cluster.apply(cluster.said(TARGET, id, failed()));
    let planned = cluster.drain_plan();
    cluster.apply(Command::DrainNode { node: SOURCE, drain: true });
    assert_eq!([planned, cluster.drain_plan()], [[DrainFate::Moves(TARGET)], [DrainFate::Moves(TARGET)]]);
}

#[test]
fn a_drain_tries_other_targets_and_then_gives_up() {
    let mut cluster = Cluster::with_vm(plain());
    let drain = |drain| Command::DrainNode { node: SOURCE, drain };
    cluster.apply(drain(true));
    for to in [TARGET, THIRD].into_iter().cycle().take(DRAIN_ATTEMPTS_MAX) {
        assert_eq!(cluster.drain_plan(), [DrainFate::Moves(to)]);
        let id = cluster.begin(to);
        cluster.apply(cluster.said(to, id, failed()));
    }
    let reason = format!("{DRAIN_ATTEMPTS_MAX} moves have failed, the last because the stream broke");
    assert_eq!(cluster.drain_plan(), [DrainFate::Unmovable(reason)]);

    cluster.apply(drain(false));
    cluster.apply(drain(true));
    assert_eq!(cluster.drain_plan(), [DrainFate::Moves(TARGET)], "a new drain has all attempts");
    cluster.begin(TARGET);
    cluster.apply(drain(false));
    assert_eq!(*cluster.stage(), Stage::Aborted { reason: "node node1 is active".into() });
}

/// The reference takes its examples of events from the story.
#[test]
fn a_move_publishes_its_begin_and_its_end() {
    let state = crate::story::version_4::with_version_5(&crate::story::tell(|_, _, _| {}));
    let events = state.outbox.values().map(|it| serde_json::from_str::<serde_json::Value>(&it.json).unwrap());
    let names: Vec<_> = events.filter(|it| it.get("target").is_some()).map(|it| it["event"].clone()).collect();
    assert_eq!(names, ["vm.moving", "vm.move_aborted", "vm.moving", "vm.moved"]);
}
