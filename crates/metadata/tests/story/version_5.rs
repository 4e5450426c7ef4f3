//! What comes with cluster version 5: replicated volumes, tiers, links, balancing, live moves, and apps that sleep.
//!
//! `fixtures/v5/applied.txt` is the transcript of this story, so the story never changes.

use base::{ClusterId, ClusterVersion, NodeId, TopicId, VersionRange, VmEpoch, Wall};
use compute::app::AppSpec;
use compute::app::scaling::{Scaled, Scaling};
use compute::job::JobSpec;
use compute::{VmReportEvent, VmSpec, VolumeChange, VolumeMount, VolumeOwner, VolumeStep};
use metadata::links::{LinkChange, LinkSpec, LinkStep, TopicCopy};
use metadata::moves::Move;
use metadata::tiers::{TierChange, TierStore};
use metadata::{AppChange, Command, CommandResult, JobChange, Metadata, MoveChange, token_hash};
use wire::Member;

use super::version_4::{Story, move_a_vm, vm_spec};
use super::{BEGIN, SECRET};

const NODE: NodeId = NodeId(1);

/// Applies the story to a new cluster of four nodes; `heard` gets each command with its result, and the state after it.
pub fn tell(mut heard: impl FnMut(&Command, &CommandResult, &Metadata)) -> Metadata {
    let state = Metadata::bootstrap(ClusterId([1; 16]), member(1), Wall(BEGIN));
    let mut story = Story { state, heard: &mut heard };
    story.of_an_upgrade();
    story.of_a_replicated_volume();
    story.of_a_tier();
    story.of_a_link();
    story.of_balancing();
    story.of_an_app_that_sleeps();
    story.of_missed_records();
    story.of_moves();
    story.state
}

fn member(number: u8) -> Member {
    let versions = VersionRange { min: ClusterVersion::V1, max: ClusterVersion::V5 };
    Member { versions, ..super::member(number) }
}

fn setting(key: &str, value: &str) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_owned()))
}

impl Story<'_> {
    fn of_an_upgrade(&mut self) {
        self.state.cluster_version = ClusterVersion::V4;
        self.apply(Command::CreateToken { secret_hash: token_hash(&SECRET), expires: Wall(i64::MAX), uses: 3 });
        for number in 2..=4 {
            self.apply(Command::AdmitNode { token_id: 1, secret: SECRET, member: member(number) });
        }
        self.apply(Command::SetClusterVersion { version: ClusterVersion::V5 });
    }

    /// Returns the id of the change's task.
    fn change_volume(&mut self, name: &str, change: VolumeChange) -> u64 {
        self.apply(Command::ChangeVolume { name: name.into(), change });
        self.state.applied
    }

    /// Takes a task of the volume `data` through a draft.
    fn complete_task(&mut self, task: u64) {
        let advance = |step| Command::AdvanceVolumeTask { name: "data".into(), task, step };
        self.apply(advance(VolumeStep::Draft(self.state.volumes["data"].worker())));
        let draft = self.state.applied;
        self.apply(advance(VolumeStep::Adopt(draft + 1)));
        self.apply(advance(VolumeStep::Adopt(draft)));
    }

    /// The volume gets a snapshot and a guest, and ends as a local one. A second volume is a build cache.
    fn of_a_replicated_volume(&mut self) {
        let create = |replicas, owner| VolumeChange::Create { node: NODE, size_mib: 16, owner, replicas };
        self.change_volume("data", create(Some(5), None));
        let task = self.change_volume("data", create(Some(3), None));
        self.complete_task(task);
        let task = self.change_volume("data", VolumeChange::Snapshot("monday".into()));
        self.apply(Command::AdvanceVolumeTask { name: "data".into(), task, step: VolumeStep::Assign(NodeId(2)) });
        self.complete_task(task);

        self.apply(Command::CreateVm { name: "writer".into(), spec: self.spec_with_volume() });
        let vm = self.newest_guest().vm;
        self.apply(Command::AssignVm { vm, node: NodeId(3), epoch: VmEpoch(1), placement: String::new() });
        let task = self.change_volume("data", VolumeChange::Convert { replicas: 1, node: NodeId(2) });
        let guest = self.newest_guest();
        self.report_from(NodeId(3), guest, VmReportEvent::Stopped);
        self.complete_task(task);

        let owner = VolumeOwner { project: "shop".into(), is_cache: true };
        let task = self.change_volume("shop-build-cache", create(None, Some(owner)));
        self.apply(Command::FinishVolumeTask { name: "shop-build-cache".into(), task, failure: None });
    }

    fn spec_with_volume(&self) -> VmSpec {
        let id = self.state.volumes["data"].id;
        let mount = VolumeMount { name: "data".into(), id, path: "/data".into(), read_only: false, nocopy: Some(true) };
        let mut spec = vm_spec();
        spec.options.get_or_insert_default().disks.volumes = vec![mount];
        spec
    }

    fn create_topic(&mut self, name: &str, config: &[(&str, &str)]) {
        let topic_id = TopicId([self.state.applied as u8; 16]);
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.apply(Command::CreateTopic {
            name: name.into(),
            topic_id,
            partitions: 1,
            replication_factor: Some(3),
            config,
        });
    }

    /// One topic turns tiering off, and another is deleted.
    fn of_a_tier(&mut self) {
        let tiered = [("remote.storage.enable", "true")];
        let change = |change| Command::ChangeTiers { change };
        let configure =
            |id| TierChange::Configure(Box::new(TierStore { location: "/tier".into(), id, ..TierStore::default() }));
        self.create_topic("clicks", &tiered);
        self.apply(change(configure(7)));
        self.create_topic("clicks", &tiered);
        self.create_topic("views", &tiered);
        self.apply(change(configure(8)));

        let off = setting("remote.storage.enable", "false");
        for changes in [vec![off.clone()], vec![off, setting("remote.log.delete.on.disable", "true")]] {
            self.apply(Command::ConfigureTopic { name: "clicks".into(), changes, replace: false });
        }
        let disabled_at = self.state.applied;
        let groups = self.state.topics["views"].partitions.to_vec();
        self.apply(Command::DeleteTopic { name: "views".into() });
        self.apply(change(TierChange::Remove { force: false }));
        self.apply(change(TierChange::Emptied("clicks".into(), disabled_at)));
        self.apply(change(TierChange::Purged(groups.clone())));
        self.apply(change(TierChange::Forget(groups)));
        self.apply(change(TierChange::Remove { force: false }));
    }

    fn change_link(&mut self, change: LinkChange) {
        self.apply(Command::ChangeLink { name: "old".into(), change });
    }

    fn step_link(&mut self, step: LinkStep) {
        self.change_link(LinkChange::Step(self.state.links["old"].revision, step));
    }

    /// The first promotion is refused, and the second is forced because a partition has stopped.
    fn of_a_link(&mut self) {
        let spec = || Box::new(LinkSpec { brokers: vec!["old:9092".into()], ..LinkSpec::default() });
        self.change_link(LinkChange::Create(spec(), "source".into()));
        self.change_link(LinkChange::Update(spec(), "another".into()));
        self.change_link(LinkChange::Update(spec(), "source".into()));
        for partitions in [1, 2] {
            self.step_link(LinkStep::Topic(Box::new(TopicCopy {
                name: "orders".into(),
                source_id: TopicId([2; 16]),
                partitions,
                replication_factor: Some(3),
                epoch_base: 4,
                settings: vec![setting("retention.ms", "-1")],
                lost_positions: None,
            })));
        }
        let group = self.state.topics["orders"].partitions[0];
        self.step_link(LinkStep::Missed(group, 10, 20));
        self.step_link(LinkStep::Obstacles(vec!["the source does not answer".into()]));
        self.change_link(LinkChange::Step(0, LinkStep::Promoted));
        self.change_link(LinkChange::Delete);
        self.change_link(LinkChange::Promote { force: false });
        self.step_link(LinkStep::Refuse(vec!["producers still write".into()]));
        self.step_link(LinkStep::Stop(group, "the source has truncated its log".into()));
        self.change_link(LinkChange::Promote { force: false });
        self.step_link(LinkStep::Drained(self.state.mirrors_digest(&self.state.links["old"])));
        self.change_link(LinkChange::Promote { force: true });
        self.step_link(LinkStep::Promoted);
        self.change_link(LinkChange::Delete);
    }

    /// An upgraded cluster refuses the first move, because it does not balance until it is told to.
    fn of_balancing(&mut self) {
        let group = self.state.topics["clicks"].partitions[0];
        let from = self.state.partitions[&group].nodes();
        let spare = (1..=4).map(NodeId).find(|node| !from.contains(node)).expect("three of four nodes have a replica");
        let wanted = Some(Move { to: vec![from[0], from[1], spare], from, bytes: 1_000 });
        self.apply(Command::Balance { group, wanted: wanted.clone() });
        self.apply(Command::ConfigureCluster { changes: vec![setting("balance.enable", "true")] });
        for wanted in [wanted.clone(), None, wanted] {
            self.apply(Command::Balance { group, wanted });
        }
    }

    fn change_app(&mut self, change: AppChange) {
        self.apply(Command::ChangeApp { name: "cart".into(), change });
    }

    fn of_an_app_that_sleeps(&mut self) {
        let scaling = Scaling { sleep_after_ms: Some(60_000), ..Scaling::default() };
        let spec = AppSpec { scaling: Some(Box::new(scaling)), ..AppSpec::new(vm_spec()) };
        self.change_app(AppChange::Deploy { after: 0, spec: Box::new(spec), count: 1 });
        let version = self.state.apps["cart"].version;
        for _ in 0..2 {
            let scaled = Scaled { count: 0, reason: "it has had no client for a minute".into() };
            self.change_app(AppChange::Autoscale { version, scaled });
        }
        for _ in 0..2 {
            self.change_app(AppChange::Wake("a client has connected".into()));
        }
        self.change_app(AppChange::Maintain(Some("back soon".into())));
        self.change_app(AppChange::Maintain(None));
    }

    fn of_missed_records(&mut self) {
        self.change_job(JobChange::Put { version: None, spec: Box::new(JobSpec::new(vm_spec())) });
        self.change_job(JobChange::Missed { partition: 0, first: 2, end: 5 });
    }

    /// One move fails, one succeeds, one is cancelled, and the last is under way when the story ends.
    fn of_moves(&mut self) {
        move_a_vm(self, NODE, NodeId(2));
        let guest = self.newest_guest();
        self.state.nodes[&NodeId(4)].member.capabilities = self.state.nodes[&NodeId(2)].member.capabilities.clone();
        let begin = Command::MoveVm { guest, change: MoveChange::Begin { to: NodeId(4) } };
        self.apply(begin.clone());
        let abort = MoveChange::Abort { id: self.state.applied, reason: "it was cancelled".into() };
        self.apply(Command::MoveVm { guest, change: abort });
        self.apply(begin);
    }
}
