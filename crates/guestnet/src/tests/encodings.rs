//! The messages that came with cluster version 5. A shim outlives its daemon, so the two may be of different releases.

use std::net::{Ipv4Addr, SocketAddrV4};

use base::{ClusterVersion, StartId, VmEpoch, VmId, VmIncarnation};
use compute::Protocol;

use crate::fixtures::Fixtures;
use crate::protocol::{Connect, DirectRequest, Egress, FromRelay, ToDaemon, ToRelay, ToShim, Tunnel};

const V5: ClusterVersion = ClusterVersion::V5;
const REPLICA: StartId = StartId { vm: VmId(5), epoch: VmEpoch(6), incarnation: VmIncarnation(7) };
const REMOTE: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), 80);

#[test]
fn messages_between_shim_and_daemon() {
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "shim");
    for (name, direct) in [("ConnectNew", DirectRequest::New), ("ConnectResume", DirectRequest::Resume(REPLICA))] {
        let connect = Connect {
            id: 1,
            incarnation: VmIncarnation(2),
            to: REMOTE,
            guest_port: 3,
            protocol: Protocol::Tcp,
            direct: Some(direct),
        };
        fixtures.value(V5, name, &ToDaemon::Connect(connect));
    }
    fixtures.value(V5, "EgressApplied", &ToDaemon::EgressApplied(1));
    fixtures.value(V5, "Egress", &ToShim::Egress(Egress { revision: 1, rules: Some(vec!["none".into()]) }));
    fixtures.value(V5, "Direct", &Tunnel::Direct(1, REPLICA));
    fixtures.value(V5, "Depart", &Tunnel::Depart);
    fixtures.value(V5, "Relay", &Tunnel::Relay(1));
    fixtures.finish();
}

#[test]
fn messages_of_a_relay() {
    let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "relays");
    let orders = [
        ToRelay::Halted(1),
        ToRelay::Release,
        ToRelay::Segment(*REMOTE.ip(), vec![1, 2]),
        ToRelay::Reset(REMOTE, 3),
        ToRelay::End,
    ];
    fixtures.each(|_| V5, &orders);
    let answers = [FromRelay::Legacy(vec![1]), FromRelay::Released, FromRelay::Frames(vec![2]), FromRelay::Ended];
    fixtures.each(|_| V5, &answers);
    fixtures.finish();
}
