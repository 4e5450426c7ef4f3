//! Roll-outs whose old replicas are slow, broken or out of reach. The test plays the leader and the node.

use base::{ClusterId, Millis, Mono, NodeId, VersionRange, VmEpoch, VmId, Wall};
use compute::app::AppSpec;
use compute::app::rollout::{ObservedReplica, Step, Timers, plan};
use compute::{VmReport, VmReportEvent, VmSpec, VolumeMount};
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
    let mount = VolumeMount { name: "data".into(), id: 1, path: "/data".into(), read_only: false };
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
fn only_a_ready_replica_holds_up_a_drain() {
    let mut world = World::new();
    world.displaced = true;
    assert_eq!(world.steps(), [Step::Add]);
    world.check(Some("it is broken".into()));
    assert_eq!(world.steps(), [Step::Retire(OLD)]);
}
