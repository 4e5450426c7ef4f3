//! The encodings of apps, jobs, certificates, templates and live moves.

use base::{ClusterVersion, NodeId, StartId, VmEpoch, VmId, VmIncarnation, Wall};
use compute::app::rollout::Step;
use compute::app::{AppSpec, RolloutFailure, Tls};
use compute::job::{Each, JobSpec, Missed, Overlap, Schedule, Tick};
use compute::migration::{Migration, MigrationReport, Mobility, Stage};
use compute::service::Service;
use compute::{Conventions, Extent, ImageRef};
use metadata::{
    AppChange, BackupChange, Command, ImageChange, ImageRecord, JobChange, MoveChange, OnceKey, RestorePart,
    RunRequest, RunSelection,
};

use crate::fixtures::{Fixtures, variant_name};
use crate::story::version_4::{acme_changes, template, vm_spec};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");
const V4: ClusterVersion = ClusterVersion::V4;
const GUEST: StartId = StartId { vm: VmId(5), epoch: VmEpoch(6), incarnation: VmIncarnation(7) };

fn app_of_a_project() -> AppSpec {
    let config = compute::ImageConfig { volumes: Some(vec!["/data".into()]), ..Default::default() };
    let image = compute::ImageRef { digest: "digest".into(), kind: compute::ImageKind::Container, bytes: 1, config };
    let mut vm = vm_spec();
    let options = vm.options.get_or_insert_default();
    options.disks.folders = Some(vec![compute::FolderMount { name: "conf".into(), image, path: "/conf".into() }]);
    options.disks.volumes = vec![compute::VolumeMount {
        name: "data".into(),
        id: 2,
        path: "/data".into(),
        read_only: false,
        nocopy: Some(true),
    }];
    options.program.extra_hosts = Some(vec![("db".into(), [192, 0, 2, 1].into())]);
    let scaling = compute::app::scaling::Scaling {
        sleep_after_ms: Some(3),
        replicas_max: Some(4),
        target_requests: Some(5),
        target_cpu: Some(6),
        target_lag: Some(7),
        group: Some("group".into()),
        topics: vec!["topic".into()],
    };
    let route = compute::app::Route { host: "*.a.test".into(), path: String::new(), redirect: Some("a.test".into()) };
    AppSpec { scaling: Some(Box::new(scaling)), routes: vec![route], ..AppSpec::new(vm) }
}

#[test]
fn apps() {
    let spec = AppSpec {
        ready_port: Some(81),
        ready_path: Some("/ready".into()),
        stop_first: true,
        routes: vec!["shop.test/api".parse().unwrap()],
        http_port: Some(80),
        tls: Some(Tls::Secret("certificate".into())),
        after: vec!["db".into()],
        project: Some("shop".into()),
        aliases: vec!["web".into()],
        ..AppSpec::new(vm_spec())
    };
    let failure = RolloutFailure { reason: "why".into(), replica: Some("web-5".into()) };
    let vm = GUEST.vm;
    let steps = [Step::Add, Step::Retire(vm), Step::Stop(vm), Step::Remove(vm), Step::Complete, Step::Fail(failure)];
    let changes = [
        AppChange::Deploy { after: 1, spec: Box::new(spec), count: 2 },
        AppChange::Scale(3),
        AppChange::Delete,
        AppChange::Advance { version: 4, steps: steps.to_vec() },
        AppChange::Checked { start: GUEST, problem: Some("why".into()) },
        AppChange::Drained(GUEST),
        AppChange::Autoscale { version: 4, scaled: compute::app::scaling::Scaled { count: 2, reason: "why".into() } },
        AppChange::Wake("why".into()),
        AppChange::Maintain(Some("page".into())),
    ];
    let mut fixtures = Fixtures::of(CRATE, "apps");
    fixtures.each(|change| Command::ChangeApp { name: "app".into(), change: change.clone() }.since(), &changes);
    fixtures.all_covered(&steps);
    let of_a_project = app_of_a_project();
    fixtures.value(of_a_project.since(), "of-a-project", &of_a_project);
    let limits = compute::app::TrafficLimits {
        body_bytes_max: Some(1),
        response_timeout_ms: Some(2),
        upload_timeout_ms: Some(3),
        replica_wait_ms: Some(4),
    };
    let limited = AppSpec { limits: Some(limits), expected_port: Some(5), ..AppSpec::new(vm_spec()) };
    fixtures.value(limited.since(), "with-limits", &limited);
    fixtures.value(ClusterVersion::V5, "proven-app", &RestorePart::ProvenApp("shop".into()));
    fixtures.each(|_| V4, &acme_changes());
    fixtures.finish();
}

#[test]
fn jobs() {
    let each = Each {
        topic: "in".into(),
        output: Some("out".into()),
        dead_letters: Some("dead".into()),
        batch: 8,
        json: true,
    };
    let spec = JobSpec {
        timeout_ms: Some(9),
        priority: -1,
        after: vec!["first".into()],
        schedule: Some(Schedule { cron: "0 3 * * *".into(), timezone: "UTC".into(), missed: Missed::All }),
        overlap: Some(Overlap::Replace),
        each: Some(each),
        ..JobSpec::new(vm_spec())
    };
    let run = RunRequest { env: vec!["A=1".into()], count: Some(2), parallel: Some(1), ..RunRequest::default() };
    let changes = [
        JobChange::Put { version: Some(1), spec: Box::new(spec) },
        JobChange::Pause(true),
        JobChange::Delete,
        JobChange::Run(run),
        JobChange::Cancel(RunSelection::Before(2)),
        JobChange::Tick { version: 1, tick: Tick { due: Some(Wall(2)), run: Some(Wall(3)), next: Wall(4) } },
        JobChange::Start { version: 1, run: 2, index: 3, node: NodeId(4), placement: "why".into(), settings_bytes: 5 },
        JobChange::EndPause { run: 2, index: 3 },
        JobChange::TimeOut(GUEST.vm),
        JobChange::Abandon(2),
        JobChange::Finish { guest: GUEST, code: 3, reason: "why".into() },
        JobChange::Missed { partition: 1, first: 2, end: 3 },
    ];
    let mut fixtures = Fixtures::of(CRATE, "jobs");
    fixtures.each(|change| Command::ChangeJob { name: "job".into(), change: change.clone() }.since(), &changes);
    let missed = compute::job::MissedRecords { count: 1, at: Wall(2), ends: [(3, 4)].into() };
    fixtures.value(ClusterVersion::V5, "missed-records", &missed);
    fixtures.finish();
}

#[test]
fn templates() {
    let mut fixtures = Fixtures::of(CRATE, "templates");
    fixtures.value(template().since(), "template", &template());
    fixtures.value(with_cpu_features().since(), "with-cpu-features", &with_cpu_features());
    let mut closed = template();
    closed.config.template.as_mut().expect("it is a template").had_egress_rules = Some(true);
    fixtures.value(closed.since(), "had-egress-rules", &closed);
    let mut with_model = template();
    with_model.config.template.as_mut().expect("it is a template").cpu_model = Some("Haswell".into());
    fixtures.value(with_model.since(), "with-cpu-model", &with_model);
    let mut padded = template();
    padded.config.template.as_mut().expect("it is a template").memory_padding = Some(8_192);
    fixtures.value(padded.since(), "with-memory-padding", &padded);
    fixtures.finish();
}

#[test]
fn migrations() {
    let mut fixtures = Fixtures::of(CRATE, "migrations");
    let reason = || "why".to_owned();
    let changes = [MoveChange::Begin { to: NodeId(2) }, MoveChange::Abort { id: 8, reason: reason() }];
    fixtures.each(|change| Command::MoveVm { guest: GUEST, change: change.clone() }.since(), &changes);
    let pause_ms = Some(43);
    let reports = [
        MigrationReport::Received,
        MigrationReport::Arrived { pause_ms },
        MigrationReport::Failed { reason: reason() },
    ];
    fixtures.each(|_| ClusterVersion::V5, &reports);
    let stages = [Stage::Copying, Stage::Committed, Stage::Arrived { pause_ms }, Stage::Aborted { reason: reason() }];
    for stage in &stages {
        let migration = Migration {
            id: 8,
            guest: GUEST,
            from: NodeId(1),
            to: NodeId(2),
            stage: stage.clone(),
            began: Wall(3),
            changed: Wall(4),
            failed_on: vec![NodeId(9)],
        };
        let mobility = Some(Mobility { cpu_model: Some("Haswell".into()), qemu: None });
        let service = Service { mobility, migration: Some(Box::new(migration)), ..Service::default() };
        fixtures.value(ClusterVersion::V5, &format!("Service{}", variant_name(stage)), &service);
    }
    fixtures.all_covered(&stages);
    fixtures.finish();
}

fn with_cpu_features() -> ImageRef {
    let mut image = template();
    image.config.template.as_mut().expect("it is a template").cpu_features =
        Some(Extent { offset: 130 << 20, bytes: 9 });
    image
}

/// An older node would drop the field, and its state would then differ from the others'.
#[test]
fn every_command_with_cpu_features_needs_version_5() {
    let name = || "name".to_owned();
    let mut vm = vm_spec();
    vm.options.as_mut().unwrap().image = Some(with_cpu_features());
    vm.options.as_mut().unwrap().conventions = Some(Conventions::Docker);
    let app = Box::new(AppSpec::new(vm.clone()));
    let job = Box::new(JobSpec::new(vm.clone()));
    let record =
        Box::new(ImageRecord { image: with_cpu_features(), source: name(), fingerprint: None, imported: Wall(6) });
    let restore = |part| Command::ChangeBackups { change: BackupChange::Stage(1, part) };
    let commands = [
        Command::ChangeImages { change: ImageChange::Put { name: name(), record: record.clone(), node: NodeId(1) } },
        Command::CreateVm { name: name(), spec: vm.clone() },
        Command::UpdateVm { vm: GUEST.vm, revision: 0, spec: vm.clone(), stay_on: None },
        Command::ChangeApp { name: name(), change: AppChange::Deploy { after: 0, spec: app.clone(), count: 1 } },
        Command::ChangeJob { name: name(), change: JobChange::Put { version: None, spec: job.clone() } },
        restore(RestorePart::Image(Box::new(with_cpu_features()))),
        restore(RestorePart::ImageName(name(), record)),
        restore(RestorePart::Vm(name(), vm)),
        restore(RestorePart::App(name(), app)),
        restore(RestorePart::Job(name(), job)),
    ];
    for command in commands {
        let keyed = Command::Once { key: OnceKey([4; 16]), command: Box::new(command.clone()) };
        for command in [command.clone().sent_by(Some(GUEST)), keyed, command] {
            assert_eq!(command.since(), ClusterVersion::V5, "{command:?}");
        }
    }
}
