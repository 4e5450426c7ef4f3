//! What is announced, as facts change and time passes.

use std::collections::BTreeMap;

use base::{ClusterVersion, GroupId, Millis, Mono, NodeId, ReplicaId, Wall};
use compute::app::{AppRecord, AppSpec, Revision, Tls};
use metadata::moves::Move;
use metadata::{
    AlertChange, Assignment, AuthorityRecord, Command, CommandEnvelope, Metadata, NodeLifecycle, NodeRecord,
    PartitionRecord,
};
use ports::{HealthReport, ServedCertificate};
use rpc::human;
use serde_json::Value;
use wire::Member;

use super::*;

const DELAY: Millis = Millis(30_000);
const NODE: NodeId = NodeId(2);
const DAY_MS: i64 = 86_400_000;
const NOTHING: [&str; 0] = [];

/// The leader of a cluster with the one member `node2`.
struct Leader {
    metadata: Metadata,
    watch: AlertWatch,
    now: Mono,
    day: i64,
}

impl Leader {
    fn new() -> Leader {
        let mut metadata = Metadata::default();
        metadata.cluster_version = ClusterVersion::V3;
        let member = Member { node: NODE, name: "node2".into(), ..Member::default() };
        let lifecycle = NodeLifecycle::Active;
        let record =
            NodeRecord { member, meta_replica: ReplicaId(2), joined: Wall(-DAY_MS), lifecycle, successor: None };
        metadata.nodes.insert(NODE, record);
        Leader { metadata, watch: AlertWatch::new(DELAY), now: Mono(0), day: 0 }
    }

    /// The events of so many seconds in which the node gives this answer.
    fn watch_for(&mut self, seconds: u64, report: Option<&HealthReport>) -> Vec<String> {
        for _ in 0..seconds {
            self.now = self.now.plus(Millis(1_000));
            let silent = report.is_none().then_some(NODE).into_iter().collect();
            let reports = report.map(|report| (NODE, report.clone())).into_iter().collect();
            let facts = Facts { metadata: &self.metadata, now: Wall(self.day * DAY_MS), silent, reports };
            for change in self.watch.judge(&facts, self.now) {
                // As when the answer to a proposal is lost.
                self.apply(change.clone());
                self.apply(change);
            }
        }
        let events = std::mem::take(&mut self.metadata.outbox);
        let events = events.values().map(|event| serde_json::from_str::<Value>(&event.json).unwrap());
        events.map(|event| ["event", "alert", "severity"].map(|field| human::text(&event[field])).join(" ")).collect()
    }

    fn apply(&mut self, change: AlertChange) {
        let envelope = CommandEnvelope::new(None, Wall(0), Command::ChangeAlert { change });
        self.metadata.apply(self.metadata.applied + 1, &envelope);
    }

    fn hand_over(&mut self) {
        self.watch = AlertWatch::new(DELAY);
    }
}

fn disk(percent: u64) -> HealthReport {
    HealthReport { disk_used_bytes: percent << 30, disk_free_bytes: (100 - percent) << 30, ..HealthReport::default() }
}

#[test]
fn short_absences_alert_nobody() {
    let mut leader = Leader::new();
    for _ in 0..3 {
        assert_eq!(leader.watch_for(29, None), NOTHING);
        assert_eq!(leader.watch_for(1, Some(&disk(1))), NOTHING);
    }
}

#[test]
fn an_alert_is_announced_once_by_any_leader() {
    let mut leader = Leader::new();
    assert_eq!(leader.watch_for(100, None), ["alert.raised node_unreachable critical"]);
    leader.hand_over();
    assert_eq!(leader.watch_for(100, None), NOTHING);
    assert_eq!(leader.watch_for(29, Some(&disk(1))), NOTHING);
    assert_eq!(leader.watch_for(1, None), NOTHING);
    leader.hand_over();
    assert_eq!(leader.watch_for(100, Some(&disk(1))), ["alert.cleared node_unreachable critical"]);
}

#[test]
fn a_drained_node_warns_and_a_removed_one_clears() {
    let mut leader = Leader::new();
    leader.metadata.nodes[&NODE].lifecycle = NodeLifecycle::Draining;
    assert_eq!(leader.watch_for(40, None), ["alert.raised node_unreachable warning"]);
    leader.metadata.nodes[&NODE].lifecycle = NodeLifecycle::Removing;
    assert_eq!(leader.watch_for(40, None), ["alert.cleared node_unreachable warning"]);
}

#[test]
fn a_disk_near_the_threshold_does_not_flap() {
    let mut leader = Leader::new();
    assert_eq!(leader.watch_for(40, Some(&disk(89))), NOTHING);
    assert_eq!(leader.watch_for(40, Some(&disk(90))), ["alert.raised disk_filling warning"]);
    assert_eq!(leader.watch_for(40, Some(&disk(85))), NOTHING);
    let full = HealthReport { disk_full: true, ..disk(100) };
    assert_eq!(leader.watch_for(40, Some(&full)), ["alert.raised disk_filling critical"]);
    assert_eq!(leader.watch_for(40, Some(&disk(95))), NOTHING);
    assert_eq!(leader.watch_for(40, Some(&full)), NOTHING);
    assert_eq!(leader.watch_for(40, Some(&disk(84))), ["alert.cleared disk_filling critical"]);
}

#[test]
fn silence_does_not_clear_what_a_node_reported() {
    let mut leader = Leader::new();
    assert_eq!(leader.watch_for(40, Some(&disk(95))), ["alert.raised disk_filling warning"]);
    assert_eq!(leader.watch_for(100, None), ["alert.raised node_unreachable critical"]);
    leader.metadata.nodes.remove(&NODE);
    let cleared = ["alert.cleared disk_filling warning", "alert.cleared node_unreachable critical"];
    assert_eq!(leader.watch_for(40, None), cleared);
}

#[test]
fn a_certificate_warns_and_then_is_critical() {
    let served = |file: Option<&str>| {
        let (file, fingerprint, names) = (file.map(str::to_owned), String::new(), Vec::new());
        let certificate =
            ServedCertificate { file, fingerprint, names, valid_from: Wall(0), expires: Wall(90 * DAY_MS) };
        HealthReport { certificate: Some(certificate), ..disk(1) }
    };
    let (mut leader, own) = (Leader::new(), served(Some("own.pem")));
    leader.day = 60;
    assert_eq!(leader.watch_for(40, Some(&own)), NOTHING);
    leader.day = 70;
    assert_eq!(leader.watch_for(40, Some(&served(None))), NOTHING);
    assert_eq!(leader.watch_for(40, Some(&own)), ["alert.raised certificate_expiring warning"]);
    leader.day = 91;
    assert_eq!(leader.watch_for(40, Some(&own)), ["alert.raised certificate_expiring critical"]);
}

#[test]
fn the_authority_warns_in_its_last_month() {
    let (mut leader, created) = (Leader::new(), Wall(20_000 * DAY_MS));
    let certificate = tls::Authority::generate(created).unwrap().certificate;
    let last_day = tls::Description::of(&certificate).unwrap().expires.0 / DAY_MS;
    leader.metadata.authorities = vec![AuthorityRecord { certificate, key: Default::default(), created }];
    leader.day = last_day - 31;
    assert_eq!(leader.watch_for(40, Some(&disk(1))), NOTHING);
    leader.day = last_day - 29;
    assert_eq!(leader.watch_for(40, Some(&disk(1))), ["alert.raised authority_expiring warning"]);
}

#[test]
fn failed_and_overdue_backups_alert_until_one_succeeds() {
    let mut leader = Leader::new();
    let schedule = metadata::BackupSchedule { every: Millis(DAY_MS as u64), ..Default::default() };
    let failed =
        metadata::Backups { schedule: Some(schedule), failed: Some(("full".into(), Wall(0))), ..Default::default() };
    leader.metadata.backups = failed.clone().into();
    assert_eq!(leader.watch_for(40, Some(&disk(1))), ["alert.raised backup_failed warning"]);
    leader.day = 1;
    assert_eq!(leader.watch_for(40, Some(&disk(1))), ["alert.raised backup_overdue critical"]);
    leader.metadata.backups =
        metadata::Backups { succeeded: Some(("1".into(), Wall(DAY_MS))), failed: None, ..failed }.into();
    let cleared = ["alert.cleared backup_failed warning", "alert.cleared backup_overdue critical"];
    assert_eq!(leader.watch_for(40, Some(&disk(1))), cleared);
}

#[test]
fn a_wrong_clock_alerts_until_it_is_set() {
    let mut leader = Leader::new();
    let showing = |time| HealthReport { system_time: Some(Wall(time)), ..disk(1) };
    for wrong in [DAY_MS, -DAY_MS] {
        assert_eq!(leader.watch_for(40, Some(&showing(wrong))), ["alert.raised clock_skew warning"]);
        assert_eq!(leader.watch_for(40, Some(&showing(4_000))), ["alert.cleared clock_skew warning"]);
    }
}

#[test]
fn a_vm_alerts_while_it_should_run_and_does_not() {
    use compute::VmPhase::{Booting, Failed, Pending, Restarting, Running, Stopped};
    let mut leader = Leader::new();
    let spec = compute::VmSpec { image: "builtin".into(), cpus: 1, memory_mib: 128, node: None, options: None };
    leader.metadata.apply(1, &CommandEnvelope::new(None, Wall(0), Command::CreateVm { name: "web".into(), spec }));
    let id = leader.metadata.vm_names["web"];
    for (phase, restarts, minutes, alerts) in [
        (Pending, 0, 0, 0),
        (Pending, 0, 1, 1),
        (Failed, 0, 0, 1),
        (Booting, 0, 9, 0),
        (Booting, 0, 10, 1),
        (Restarting, 2, 0, 0),
        (Restarting, 3, 0, 1),
        (Running, 3, 0, 1),
        (Running, 3, 1, 0),
        (Stopped, 3, 99, 0),
    ] {
        leader.metadata.vms[&id].phase = phase;
        leader.metadata.vms[&id].restarts = restarts;
        let facts = Facts {
            metadata: &leader.metadata,
            now: Wall(minutes * 60_000),
            silent: Vec::new(),
            reports: BTreeMap::new(),
        };
        assert_eq!(facts.alerts().len(), alerts, "{phase:?} for {minutes} minutes, after {restarts} restarts");
    }
}

#[test]
fn the_problems_of_an_erlang_cluster_alert_until_a_sample_has_none() {
    let mut leader = Leader::new();
    let settings = metadata::BeamSettings {
        seeds: Vec::new(),
        cookie: Default::default(),
        epmd_port: 1,
        port: None,
        tls: None,
        own_name: None,
        interval_ms: 1,
    };
    let nodes = |answers| [("a@host".to_owned(), answers)].into();
    let shop =
        metadata::Attachment { settings, attached: Wall(0), holder: NODE, epoch: 1, nodes: nodes(true), reported: 0 };
    leader.metadata.attachments.insert("shop".into(), shop);
    let sampled =
        |count| HealthReport { beam_problems: [("shop".into(), vec!["slow".into(); count])].into(), ..disk(1) };
    assert_eq!(leader.watch_for(40, Some(&sampled(1))), ["alert.raised beam_problem warning"]);
    assert_eq!(leader.watch_for(40, Some(&disk(1))), NOTHING);
    assert_eq!(leader.watch_for(40, Some(&sampled(0))), ["alert.cleared beam_problem warning"]);
    leader.metadata.attachments["shop"].nodes = nodes(false);
    assert_eq!(leader.watch_for(40, Some(&sampled(1))), ["alert.raised beam_problem critical"]);
}

/// Creates the VM `web`, which runs.
fn with_vm(leader: &mut Leader, options: compute::VmOptions) -> base::VmId {
    let spec = compute::VmSpec { image: "builtin".into(), cpus: 1, memory_mib: 128, node: None, options: None };
    leader.metadata.apply(1, &CommandEnvelope::new(None, Wall(0), Command::CreateVm { name: "web".into(), spec }));
    let id = leader.metadata.vm_names["web"];
    leader.metadata.vms[&id].spec.options = Some(Box::new(options));
    leader.metadata.vms[&id].phase = compute::VmPhase::Running;
    leader.metadata.outbox.clear();
    id
}

#[test]
fn a_vm_that_never_gets_healthy_alerts_across_its_restarts() {
    let mut leader = Leader::new();
    let id = with_vm(&mut leader, compute::VmOptions::default());
    let exit =
        compute::service::Exit { code: Some(1), reason: "unhealthy: the health check exited with code 1".into() };
    leader.metadata.vms[&id].restarts = 1;
    leader.metadata.vms[&id].service.get_or_insert_default().exit = Some(exit);
    leader.day = 1;
    assert_eq!(leader.watch_for(40, Some(&disk(1))), ["alert.raised vm_down warning"]);
    leader.metadata.vms[&id].service.get_or_insert_default().healthy = Some(true);
    assert_eq!(leader.watch_for(40, Some(&disk(1))), ["alert.cleared vm_down warning"]);
}

#[test]
fn a_vm_with_an_owner_alerts_unless_a_client_is_attached() {
    for (attached, alerts) in [(false, 1), (true, 0)] {
        let mut leader = Leader::new();
        let mut options = compute::VmOptions::default();
        options.policy.owner = Some(7);
        options.program.attached = attached;
        let id = with_vm(&mut leader, options);
        leader.metadata.vms[&id].phase = compute::VmPhase::Failed;
        assert_eq!(leader.watch_for(40, Some(&disk(1))).len(), alerts);
    }
}

#[test]
fn a_node_has_time_to_join() {
    let mut leader = Leader::new();
    leader.metadata.nodes[&NODE].joined = Wall(0);
    assert_eq!(leader.watch_for(100, None), NOTHING);
    leader.day = 1;
    assert_eq!(leader.watch_for(100, None), ["alert.raised node_unreachable critical"]);
}

#[test]
fn an_apps_own_certificate_warns_before_it_expires() {
    let mut leader = Leader::new();
    let vm = compute::VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
    let spec = AppSpec { tls: Some(Tls::Secret("own".into())), ..AppSpec::new(vm) };
    let mut app = AppRecord { name: "shop".into(), ..AppRecord::default() };
    app.revisions.insert(app.target, Revision { spec, created: Wall(0), succeeded: true, failure: None });
    leader.metadata.apps.insert("shop".into(), app);
    let report =
        HealthReport { expiring_secrets: [("own".to_owned(), (Wall(0), Wall(90 * DAY_MS)))].into(), ..disk(1) };
    for (day, severity) in [(89, "warning"), (91, "critical")] {
        leader.day = day;
        assert_eq!(leader.watch_for(100, Some(&report)), [format!("alert.raised certificate_expiring {severity}")]);
    }
}

#[test]
fn a_move_stalls_by_its_size_and_the_rate() {
    let mut leader = Leader::new();
    // At the default rate of 32 MiB/s this takes 100 s, so it may take 1,000 s.
    let begun = Move { from: vec![NodeId(1)], to: vec![NODE], bytes: 3_200 << 20 };
    let moving_for = |seconds: i64| PartitionRecord {
        group: GroupId(7),
        topic: "orders".into(),
        partition: 3,
        born: Vec::new(),
        replicas: Vec::new(),
        epoch_base: 0,
        revival: None,
        resumes_at: None,
        coordinates: None,
        assignment: Some(Assignment {
            nodes: begun.to.clone(),
            previous: None,
            was_automatic: true,
            balancing: Some(Box::new((begun.clone(), Wall(-1_000 * seconds)))),
        }),
    };
    let watch = |leader: &mut Leader, partition: PartitionRecord| {
        leader.metadata.partitions.insert(partition.group, partition);
        let events = leader.watch_for(40, Some(&disk(1)));
        Vec::from_iter(events.into_iter().filter(|it| it.contains("balance")))
    };
    assert_eq!(watch(&mut leader, moving_for(1_000)), NOTHING);
    assert_eq!(watch(&mut leader, moving_for(1_001)), ["alert.raised balance_stalled warning"]);
    assert!(leader.metadata.alerts.values().any(|it| it.alert.summary.contains("the move of orders/3")));
    let ended = PartitionRecord { assignment: None, ..moving_for(1_001) };
    assert_eq!(watch(&mut leader, ended), ["alert.cleared balance_stalled warning"]);

    leader.metadata.cluster_settings.insert("balance.rate.bytes".into(), (16 << 20).to_string());
    assert_eq!(watch(&mut leader, moving_for(1_400)), NOTHING);
    assert_eq!(watch(&mut leader, moving_for(1_401)), ["alert.raised balance_stalled warning"]);
}

#[test]
fn a_full_volume_warns_until_it_has_room_again() {
    let mut leader = Leader::new();
    let filled = |percent| HealthReport { filled_volumes: Some([("data".to_owned(), percent)].into()), ..disk(1) };
    assert_eq!(leader.watch_for(100, Some(&filled(94))), NOTHING);
    assert_eq!(leader.watch_for(100, Some(&filled(95))), ["alert.raised volume_full warning"]);
    assert_eq!(leader.watch_for(100, Some(&filled(90))), NOTHING);
    assert_eq!(leader.watch_for(100, Some(&disk(1))), ["alert.cleared volume_full warning"]);
}
