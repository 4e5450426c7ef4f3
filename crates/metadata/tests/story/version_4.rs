//! What comes with cluster version 4: settings, apps, jobs, certificates, templates and fenced commands.

use base::{ClusterVersion, NodeId, StartId, VmEpoch, VmId, VmIncarnation, Wall};
use compute::app::rollout::Step;
use compute::app::{AppSpec, RolloutFailure};
use compute::job::{JobSpec, Overlap, Tick};
use compute::{Extent, ImageConfig, ImageKind, ImageRef, Template, VmReport, VmReportEvent, VmSpec};
use metadata::acme::{AcmeChange, Certificate};
use metadata::{AppChange, Command, CommandEnvelope, CommandResult, ImageChange, ImageRecord, JobChange, Metadata};

use super::{BEGIN, beam, of_a_service};

const NODE: NodeId = NodeId(1);

pub(super) struct Story<'a> {
    pub state: Metadata,
    pub heard: &'a mut dyn FnMut(&Command, &CommandResult, &Metadata),
}

/// Applies the story of version 4; `heard` gets each command with its result, and the state after it.
pub fn tell(state: &Metadata, mut heard: impl FnMut(&Command, &CommandResult, &Metadata)) -> Metadata {
    let mut story = Story { state: state.clone(), heard: &mut heard };
    story.state.cluster_version = ClusterVersion::V4;
    story.of_settings();
    story.of_a_hanging_guest();
    story.of_an_app();
    story.of_a_job();
    story.of_a_suspended_vm();
    for change in acme_changes() {
        story.apply(Command::ChangeAcme { change });
    }
    story.apply(Command::CreateOffsetsTopic);
    story.apply(Command::CreateHistoryTopic);
    story.apply(Command::EraseDeletedValues { through: story.state.applied });
    let changes = vec![("share.auto.offset.reset".into(), Some("earliest".into()))];
    story.apply(Command::ConfigureGroup { group: "pool".into(), changes });
    story.state
}

/// The events that come with version 5.
pub fn with_version_5(state: &Metadata) -> Metadata {
    let mut story = Story { state: state.clone(), heard: &mut |_, _, _| {} };
    story.state.cluster_version = ClusterVersion::V5;
    story.change_job(JobChange::Put { version: None, spec: Box::new(JobSpec::new(vm_spec())) });
    story.change_job(JobChange::Missed { partition: 0, first: 2, end: 5 });
    let node = NodeId(1);
    story.state.nodes.insert(NodeId(99), story.state.nodes[&node].clone());
    for change in [
        compute::VolumeChange::Create { node, size_mib: 16, owner: None, replicas: None },
        compute::VolumeChange::Convert { replicas: 2, node },
    ] {
        story.apply(Command::ChangeVolume { name: "data".into(), change });
        story.apply(Command::FinishVolumeTask { name: "data".into(), task: story.state.applied, failure: None });
    }
    move_a_vm(&mut story, node, NodeId(99));
    story.state
}

/// The first move is aborted, and the second succeeds.
pub(super) fn move_a_vm(story: &mut Story<'_>, source: NodeId, target: NodeId) {
    use compute::migration::MigrationReport::{Arrived, Failed, Received};
    let capabilities = &mut story.state.nodes[&target].member.capabilities;
    capabilities.memory_mib = 4_096;
    capabilities.hypervisors = vec!["qemu 7.2.22".into()];
    story.apply(Command::CreateVm { name: "db".into(), spec: vm_spec() });
    let vm = story.state.vm_names["db"];
    story.apply(Command::AssignVm { vm, node: source, epoch: VmEpoch(1), placement: String::new() });
    let guest = story.state.vms[&vm].start_id();
    let report = |node, event| Command::ReportVm {
        node,
        report: VmReport { vm, epoch: guest.epoch, incarnation: guest.incarnation, event },
    };
    story.apply(report(source, VmReportEvent::Ready));
    for reports in [vec![Failed { reason: "the disk is full".into() }], vec![Received, Arrived { pause_ms: Some(43) }]]
    {
        story.apply(Command::MoveVm { guest, change: metadata::MoveChange::Begin { to: target } });
        let id = story.state.applied;
        reports.into_iter().for_each(|it| story.apply(report(target, VmReportEvent::Migration(id, it))));
    }
}

pub fn vm_spec() -> VmSpec {
    VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(Box::default()) }
}

pub fn template() -> ImageRef {
    let template = Template {
        cpus: 1,
        memory_mib: 128,
        platform: "QEMU 7.2 with kvm on a processor".into(),
        state: Extent { offset: 128 << 20, bytes: 5 },
        disks: vec![("root".into(), Extent { offset: 129 << 20, bytes: 512 })],
        ..Template::default()
    };
    let config = ImageConfig { template: Some(Box::new(template)), ..ImageConfig::default() };
    ImageRef { digest: format!("sha256:{}", "5".repeat(64)), kind: ImageKind::Template, bytes: 130 << 20, config }
}

pub fn acme_changes() -> [AcmeChange; 4] {
    let host = || "shop.test".to_owned();
    let directory = || "https://authority.test/directory".to_owned();
    let key = auth::Sealed { key: 1, bytes: vec![7; 4] };
    let certificate = Certificate {
        chain: "chain".into(),
        key: key.clone(),
        valid_from: Wall(5),
        expires: Wall(6),
        directory: directory(),
    };
    [
        AcmeChange::Account { directory: directory(), credentials: Some(key) },
        AcmeChange::Challenge { host: host(), answer: "token.key".into() },
        AcmeChange::Failed { host: host(), reason: "too many orders".into(), retry_after_ms: Some(60_000) },
        AcmeChange::Issued { host: host(), certificate },
    ]
}

impl Story<'_> {
    pub(super) fn apply(&mut self, command: Command) {
        let wall = Wall(BEGIN + 1_000 * self.state.applied as i64);
        let result = self.state.apply(self.state.applied + 1, &CommandEnvelope::new(None, wall, command.clone()));
        (self.heard)(&command, &result, &self.state);
    }

    fn report(&mut self, guest: StartId, event: VmReportEvent) {
        self.report_from(NODE, guest, event);
    }

    pub(super) fn report_from(&mut self, node: NodeId, guest: StartId, event: VmReportEvent) {
        let StartId { vm, epoch, incarnation } = guest;
        self.apply(Command::ReportVm { node, report: VmReport { vm, epoch, incarnation, event } });
    }

    pub(super) fn newest_guest(&self) -> StartId {
        self.state.vms.get_max().expect("a VM").1.start_id()
    }

    /// An Erlang application stops, and the cluster gets a setting.
    fn of_settings(&mut self) {
        let epoch = self.state.applied + 1;
        let [attach, ..] = beam::changes(epoch);
        self.apply(Command::ChangeBeam { name: "shop".into(), change: attach });
        self.apply(Command::ChangeBeam { name: "shop".into(), change: beam::of_applications(epoch) });
        self.apply(Command::ConfigureCluster { changes: vec![("log.retention.ms".into(), Some("-1".into()))] });
    }

    fn of_a_hanging_guest(&mut self) {
        for command in of_a_service() {
            self.apply(command);
        }
        self.apply(Command::StopVm { name: "idle".into() });
        let guest = StartId { vm: VmId(2), epoch: VmEpoch(1), incarnation: VmIncarnation(1) };
        self.report(guest, VmReportEvent::Exited { reason: compute::UNCLEAN_SHUTDOWN.into() });
    }

    /// The second revision is rolled back.
    fn of_an_app(&mut self) {
        let deploy = |after| AppChange::Deploy { after, spec: Box::new(AppSpec::new(vm_spec())), count: 2 };
        let take = |step| AppChange::Advance { version: 0, steps: vec![step] };
        let failure = RolloutFailure { reason: "replica cart-9 failed: exit code 1".into(), replica: None };
        let changes = [
            deploy(0),
            take(Step::Complete),
            deploy(1),
            take(Step::Fail(failure)),
            AppChange::Scale(3),
            AppChange::Delete,
        ];
        for mut change in changes {
            if let AppChange::Advance { version, .. } = &mut change {
                *version = self.state.apps["cart"].version;
            }
            self.apply(Command::ChangeApp { name: "cart".into(), change });
        }
    }

    pub(super) fn change_job(&mut self, change: JobChange) {
        self.apply(Command::ChangeJob { name: "tidy".into(), change });
    }

    /// One run succeeds, one is skipped, one fails after a retry, and one is cancelled.
    fn of_a_job(&mut self) {
        let spec = JobSpec { retries: 1, overlap: Some(Overlap::Skip), ..JobSpec::new(vm_spec()) };
        self.change_job(JobChange::Put { version: None, spec: Box::new(spec) });
        let version = self.state.applied;
        for _ in 0..3 {
            self.change_job(JobChange::Run(Default::default()));
        }
        self.change_job(JobChange::Tick { version, tick: Tick { due: None, run: Some(Wall(0)), next: Wall(1) } });
        for (run, code) in [(1, 0), (2, 3), (2, 3)] {
            self.change_job(JobChange::EndPause { run, index: 0 });
            let placement = String::new();
            self.change_job(JobChange::Start { version, run, index: 0, node: NODE, placement, settings_bytes: 512 });
            let guest = self.newest_guest();
            self.report(guest, VmReportEvent::Finished { code, reason: String::new() });
            self.report(guest, VmReportEvent::Removed);
        }
        self.change_job(JobChange::Delete);
    }

    /// The guest writes a key, is restarted, and is suspended. Its first start can then write no more.
    fn of_a_suspended_vm(&mut self) {
        self.apply(Command::CreateVm { name: "warm".into(), spec: vm_spec() });
        let vm = self.newest_guest().vm;
        self.apply(Command::AssignVm { vm, node: NODE, epoch: VmEpoch(1), placement: String::new() });
        let first = self.newest_guest();
        self.report(first, VmReportEvent::Ready);
        let write = Command::GrantLease { ttl_ms: 5_000 }.sent_by(Some(first));
        self.apply(write.clone());
        self.apply(Command::RestartVm { name: "warm".into() });
        self.report(first, VmReportEvent::Stopped);
        let second = self.newest_guest();
        self.report(second, VmReportEvent::Ready);
        self.apply(write);
        let name = format!("warm{}{vm}", compute::suspension::NAME_INFIX);
        let record = ImageRecord { image: template(), source: "VM warm".into(), fingerprint: None, imported: Wall(6) };
        let change = ImageChange::Put { name: name.clone(), record: Box::new(record), node: NODE };
        self.apply(Command::ChangeImages { change });
        self.apply(Command::SuspendVm { guest: second, image: name });
    }
}
