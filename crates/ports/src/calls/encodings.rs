//! The calls that came with cluster version 5 or later, under the names of their services.

use base::{ClusterVersion, GroupId, NodeId, VmId, Wall};
use metadata::links::LinkSpec;
use metadata::moves::Move;
use metadata::tiers::TierStore;
use minicbor::{Decode, Encode};

use super::{
    AccessReport, AwaitEgress, BalanceReport, CertificateReport, CountRelays, GetBalance, GetHostReports, GetLinkLags,
    GetMoveProgress, GetTierReport, HealthReport, HostReports, LinkLag, MoveProgress, NodeShare, ProbeSource,
    ProbeTierStore, ProbedSource, TierReport,
};
use crate::HostCall;
use crate::fixtures::Fixtures;

const V5: ClusterVersion = ClusterVersion::V5;

fn check<C>(fixtures: &mut Fixtures, call: &C, answer: &C::Answer)
where
    C: HostCall + Encode<()> + for<'b> Decode<'b, ()>,
    C::Answer: Encode<()> + for<'b> Decode<'b, ()>,
{
    fixtures.encoding(V5, C::SERVICE, call);
    fixtures.encoding(V5, &format!("{}:answer", C::SERVICE), answer);
}

#[test]
fn calls_since_version_5() {
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "calls");
    let texts = |text: &str| vec![text.to_owned()];

    let wanted = Move { from: vec![NodeId(1)], to: vec![NodeId(2)], bytes: 3 };
    let share = NodeShare { replicas: 1, leaders: 2, bytes: 3, traffic: 4, disk_percent: Some(5) };
    let balance = BalanceReport {
        nodes: [(NodeId(1), share)].into(),
        moving: vec![(GroupId(4), wanted.clone(), 5)],
        planned: vec![(GroupId(6), wanted)],
        obstacles: texts("why"),
    };
    check(&mut fixtures, &GetBalance, &balance);

    let source = ProbedSource { cluster: "id".into(), topics: texts("a") };
    check(&mut fixtures, &ProbeSource(LinkSpec::default()), &source);
    let lag =
        LinkLag { measured: Wall(1), topics: [("a".into(), Some(2))].into(), unfinished: texts("why"), notes: None };
    check(&mut fixtures, &GetLinkLags, &[("old".into(), lag)].into());

    check(&mut fixtures, &ProbeTierStore { store: TierStore::default(), sets_up: true }, &1);
    let tier = TierReport {
        problem: Some("why".into()),
        losses: [(GroupId(1), "lost".into())].into(),
        uploaded_bytes: 2,
        downloaded_bytes: 3,
        deleted_objects: 4,
        pending_bytes: 5,
        newer_object: None,
    };
    check(&mut fixtures, &GetTierReport, &tier);

    let health = HealthReport {
        expiring_secrets: [("secret".into(), (Wall(1), Wall(2)))].into(),
        volumes: [(GroupId(3), volume::Status::default())].into(),
        tier: Some(tier),
        ..HealthReport::default()
    };
    let reports = HostReports {
        access: Some(AccessReport { exposed: texts("Kafka"), clients: Vec::new() }),
        certificate: Some(CertificateReport::default()),
        health: Some(health),
        load: None,
    };
    check(&mut fixtures, &GetHostReports, &reports);

    let progress =
        MoveProgress { step: "memory".into(), done_bytes: 1, total_bytes: 2, passes: 3, throttle_percent: 4 };
    fixtures.encoding(V5, GetMoveProgress::SERVICE, &GetMoveProgress { id: 1 });
    fixtures.encoding(V5, "move-progress", &progress);
    check(&mut fixtures, &CountRelays {}, &1);
    fixtures.encoding(V5, AwaitEgress::SERVICE, &AwaitEgress { vm: VmId(1), revision: 2 });

    let tier = Some(TierReport { newer_object: Some("path".into()), ..TierReport::default() });
    let missed_by_queues = Some([("group".into(), coordinator::share::Missed { count: 1, at: Wall(2) })].into());
    let health = HealthReport {
        tier,
        filled_volumes: Some([("data".into(), 99)].into()),
        missed_by_queues,
        ..HealthReport::default()
    };
    fixtures.encoding(ClusterVersion::V6, "health", &health);
    fixtures.finish();
}
