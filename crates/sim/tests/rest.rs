//! Groups at rest, between two nodes whose messages take no time.

use base::limits::{HEARTBEAT_INTERVAL, REQUEST_DEADLINE_DEFAULT, TICK};
use base::{EndpointId, GroupId, Incarnation, NodeId, ReplicaId, RequestId, TopicId, VersionRange, Wall};
use engine::{Acks, Event, Formation, Produce, Reply, Request, Target};
use metadata::{Command, CommandResult, token_hash};
use multiraft::Role;
use sim::disk::VirtualDisk;
use sim::records::{self, Producer};
use wire::{JoinAccepted, Member, NodeAddress};

use crate::common::{CLUSTER, LoneNode, config};

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

fn member(node: NodeId) -> Member {
    let address = NodeAddress { endpoint: EndpointId([node.0 as u8; 32]), ..NodeAddress::default() };
    Member { node, name: format!("node-{node}"), address, versions: VersionRange::BINARY, ..Member::default() }
}

struct Pair([LoneNode; 2]);

impl Pair {
    fn form() -> Pair {
        let mut founder = LoneNode::run(config(member(NODES[0]), Formation::Bootstrap, 1), VirtualDisk::new(1));
        founder.pass(1_000);
        let secret = [9; 32];
        founder.command(1, Command::CreateToken { secret_hash: token_hash(&secret), expires: Wall(1 << 20), uses: 1 });
        founder.command(2, Command::AdmitNode { token_id: 1, secret, member: member(NODES[1]) });
        let Some((_, Ok(Reply::Command { result: CommandResult::NodeAdmitted { meta_replica, .. }, .. }))) =
            founder.replies.pop()
        else {
            panic!("it was not admitted");
        };
        let accepted = Formation::Join(Box::new(JoinAccepted {
            cluster: CLUSTER,
            cluster_incarnation: Incarnation(1),
            node: NODES[1],
            meta_replica,
            members: NODES.map(member).to_vec(),
            meta_replicas: vec![ReplicaId(1), meta_replica],
            recovery: None,
        }));
        let mut pair = Pair([founder, LoneNode::run(config(member(NODES[1]), accepted, 1), VirtualDisk::new(2))]);
        for (at, other) in [(0, NODES[1]), (1, NODES[0])] {
            pair.0[at].tell(Event::PeerUp { node: other, incarnation: Incarnation(1) });
        }
        pair.pass(100);
        pair
    }

    fn pass(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.0.iter_mut().for_each(|node| node.pass(TICK.0));
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        while let Some(at) = self.0.iter().position(|node| !node.sends.is_empty()) {
            for (_, _, messages) in std::mem::take(&mut self.0[at].sends) {
                self.0[1 - at].tell(Event::Peer { from: NODES[at], messages });
            }
        }
    }

    fn produce(&mut self, id: u64, group: GroupId) {
        let batches = vec![records::encode(&[id], 0, Producer::NONE)];
        let request = Request::Produce(Produce { group, acks: Acks::All, batches });
        let deadline = self.0[0].now.mono.plus(REQUEST_DEADLINE_DEFAULT);
        self.0[0].tell(Event::Request { id: RequestId(id), deadline, target: Target::Leader(group), request });
        self.deliver();
        let reply = self.0[0].replies.last();
        assert!(matches!(reply, Some((answered, Ok(_))) if answered.0 == id), "{id}: {reply:?}");
    }
}

#[test]
fn a_rest_is_no_gap_between_heartbeats_however_short_it_is() {
    let mut pair = Pair::form();
    let (name, topic_id, replication_factor) = ("calm".to_owned(), TopicId([3; 16]), Some(2));
    let create = Command::CreateTopic { name, topic_id, partitions: 1, replication_factor, config: Vec::new() };
    pair.0[0].command(3, create);
    pair.pass(100);
    let group = pair.0[0].core.metadata().topics.get("calm").expect("it was created").partitions[0];
    // It is woken at each tick from before its rest until after its first heartbeat at rest, wherever gossip falls.
    for (id, ticks) in (10..).zip((40..130).flat_map(|ticks| [ticks; 3])) {
        pair.produce(id, group);
        pair.pass(ticks);
    }
    let leader = pair.0.iter().find(|node| node.core.raft_status(group).is_some_and(|it| it.role == Role::Leader));
    let gaps = leader.expect("it is led").core.consensus_stats(0).heartbeats_sent;
    assert_eq!(gaps.max_us(), Some(HEARTBEAT_INTERVAL.0 * 1_000));
    assert!(gaps.count() > 1_000, "{}", gaps.count());
}
