//! Roll-outs whose old replicas are slow, broken or out of reach. The test plays the leader and the node.

use auth::Role;
use base::{ClusterId, Millis, Mono, NodeId, VersionRange, VmEpoch, VmId, Wall};
use compute::app::rollout::{ObservedReplica, Step, Timers, plan};
use compute::app::scaling::{Scaled, Scaling};
use compute::app::{AppSpec, Replica, Tls};
use compute::{VmPhase, VmRecord, VmReport, VmReportEvent, VmSpec, VolumeMount};
use metadata::acme::{Acme, AcmeChange, Certificate};
use metadata::{AppChange, Command, CommandEnvelope, CommandResult, Metadata};
use wire::Member;

const NODE: NodeId = NodeId(1);
const OLD: VmId = VmId(2);

struct World {
    state: Metadata,
    timers: Timers,
    now: Mono,
    reachable: bool,
    displaced: bool,
}

impl World {
    /// The app has one ready replica.
    fn new() -> World {
        let member = Member { versions: VersionRange::BINARY, ..Member::default() };
        let state = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
        let mut world = World { state, timers: Timers::default(), now: Mono(0), reachable: true, displaced: false };
        world.deploy(0, 1);
        assert_eq!(world.steps(), [Step::Add]);
        world.apply(Command::AssignVm { vm: OLD, node: NODE, epoch: VmEpoch(1), placement: String::new() });
        world.report(VmReportEvent::Started);
        world.report(VmReportEvent::Ready);
        world.check(None);
        assert_eq!(world.steps(), [Step::Complete]);
        world
    }

    fn apply(&mut self, command: Command) {
        let result = self.state.apply(self.state.applied + 1, &CommandEnvelope::new(None, Wall(0), command));
        assert!(!matches!(result, CommandResult::Refused { .. }), "{result:?}");
    }

    fn change(&mut self, change: AppChange) {
        self.apply(Command::ChangeApp { name: "db".into(), change });
    }

    fn deploy(&mut self, after: u64, count: u32) {
        let vm =
            VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(Box::default()) };
        let spec = Box::new(AppSpec { stop_first: after > 0, ready_timeout_ms: 20_000, ..AppSpec::new(vm) });
        self.change(AppChange::Deploy { after, spec, count });
    }

    fn report(&mut self, event: VmReportEvent) {
        let start = self.state.vms[&OLD].start_id();
        self.apply(Command::ReportVm {
            node: NODE,
            report: VmReport { vm: OLD, epoch: start.epoch, incarnation: start.incarnation, event },
        });
    }

    fn check(&mut self, problem: Option<String>) {
        self.change(AppChange::Checked { start: self.state.vms[&OLD].start_id(), problem });
    }

    /// Takes the steps of the next 17 seconds.
    fn steps(&mut self) -> Vec<Step> {
        let mut taken = Vec::new();
        for _ in 0..17 {
            self.now = self.now.plus(Millis(1_000));
            let app = &self.state.apps["db"];
            let replicas: Vec<_> = self
                .state
                .app_replicas(app)
                .map(|(replica, vm)| ObservedReplica {
                    replica,
                    vm,
                    reachable: self.reachable,
                    displaced: self.displaced && vm.id == OLD,
                })
                .collect();
            let steps = plan(app, &replicas, || None, &mut self.timers, self.now);
            taken.extend(steps.clone());
            self.change(AppChange::Advance { version: app.version, steps });
        }
        taken
    }
}

#[test]
fn a_writer_ends_first_and_its_time_does_not_count() {
    let mut world = World::new();
    let mount = VolumeMount { name: "data".into(), id: 1, path: "/data".into(), read_only: false, nocopy: None };
    world.state.vms[&OLD].spec.options.as_mut().unwrap().disks.volumes.push(mount);
    world.deploy(1, 2);
    assert_eq!(world.steps(), [Step::Retire(OLD)]);
    assert_eq!(world.steps(), [Step::Stop(OLD)]);
    world.report(VmReportEvent::Stopped);
    assert_eq!(world.steps(), [Step::Remove(OLD)]);
    world.report(VmReportEvent::Removed);
    assert_eq!(world.steps(), [Step::Add, Step::Add]);
}

#[test]
fn a_replica_that_cannot_end_fails_the_rollout() {
    let mut world = World::new();
    world.reachable = false;
    world.deploy(1, 1);
    assert_eq!(world.steps(), [Step::Retire(OLD)]);
    assert!(matches!(&world.steps()[0], Step::Fail(failure) if failure.reason.contains("its node is down")));
}

#[test]
fn a_rollout_without_room_completes_only_once_the_old_replicas_are_gone() {
    let world = World::new();
    let mut app = world.state.apps["db"].clone();
    let (replica, vm) = world.state.app_replicas(&world.state.apps["db"]).next().unwrap();
    let revision = app.revisions.values_mut().next().unwrap();
    revision.spec.scaling = Some(Box::new(Scaling { replicas_max: Some(3), ..Scaling::default() }));
    app.scaled = Some(Scaled { count: 3, reason: String::new() });
    app.stable = Some(0);
    let ready = ObservedReplica { replica, vm, reachable: true, displaced: false };
    let mut unplaced = VmRecord { phase: VmPhase::Pending, reason: "no memory".into(), ..vm.clone() };
    unplaced.incarnation.0 = 0;
    let old = Replica { revision: 0, ..replica.clone() };
    let replicas = [ready, ObservedReplica { vm: &unplaced, ..ready }, ObservedReplica { replica: &old, ..ready }];
    let completes = |replicas| {
        let mut timers = Timers::default();
        [0, 5_000]
            .iter()
            .any(|ms| plan(&app, replicas, || None, &mut timers, Mono(0).plus(Millis(*ms))) == [Step::Complete])
    };
    assert!(completes(&replicas[..2]) && !completes(&replicas));
}

#[test]
fn only_a_ready_replica_holds_up_a_drain() {
    let mut world = World::new();
    world.displaced = true;
    assert_eq!(world.steps(), [Step::Add]);
    world.check(Some("it is broken".into()));
    assert_eq!(world.steps(), [Step::Retire(OLD)]);
}

#[test]
fn the_last_replica_serves_until_it_is_stopped() {
    let mut world = World::new();
    let retired = |world: &World| -> Vec<bool> {
        world.state.endpoints(&world.state.apps["db"], |_| Some(80)).iter().map(|it| it.is_retired).collect()
    };
    world.deploy(1, 1);
    assert_eq!((world.steps(), retired(&world)), (vec![Step::Retire(OLD)], vec![true]));
    assert_eq!((world.steps()[0].clone(), retired(&world)), (Step::Stop(OLD), vec![]));
}

#[test]
fn only_a_restart_or_new_hosts_end_the_pause_after_a_failed_order() {
    let mut world = World::new();
    let mut spec = AppSpec { tls: Some(Tls::Acme), ..world.state.apps["db"].spec().clone() };
    let mut is_paused_after = |change: fn(&mut AppSpec)| {
        change(&mut spec);
        let failed = AcmeChange::Failed { host: "a.test".into(), reason: "no DNS".into(), retry_after_ms: None };
        world.state.apply(
            world.state.applied + 1,
            &CommandEnvelope::new(None, Wall(0), Command::ChangeAcme { change: failed }),
        );
        world.change(AppChange::Deploy {
            after: world.state.apps["db"].target,
            spec: Box::new(spec.clone()),
            count: 1,
        });
        world.state.acme.due("a.test", "", 0, None) > Wall(0)
    };
    assert!(!is_paused_after(|spec| spec.routes.push("a.test".parse().unwrap())));
    assert!(is_paused_after(|spec| spec.vm.cpus = 2));
    assert!(!is_paused_after(|spec| spec.routes.push("b.test".parse().unwrap())));
    assert!(!is_paused_after(|_| {}));
}

#[test]
fn a_replica_and_its_console_belong_to_their_app() {
    let world = World::new();
    let (owners, vm) = (world.state.vm_owners(), &world.state.vms[&OLD].name);
    assert_eq!([owners.of(vm), owners.of("db-999")], ["db", "db-999"]);
    assert_eq!(owners.topic_right(Role::Viewer, &metadata::console_topic(vm)), (Role::Viewer, "db"));
}

#[test]
fn an_authority_can_bring_a_renewal_forward_but_not_put_it_off() {
    let mut acme = Acme::default();
    let (valid_from, expires) = (Wall(0), Wall(900));
    let certificate =
        Certificate { chain: String::new(), key: Default::default(), valid_from, expires, directory: String::new() };
    acme.hosts.entry("a.test".into()).or_default().certificate = Some(certificate);
    let due = [None, Some(Wall(10)), Some(Wall(800))].map(|advised| acme.due("a.test", "", 0, advised));
    assert_eq!(due, [Wall(600), Wall(10), Wall(600)]);
}
