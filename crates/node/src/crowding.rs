//! Which of many nodes on one host have raised priorities.
//!
//! If all had them, they would starve their own listeners and replication, and never come to rest. If none had, the voters of
//! `__meta` would get no more than a learner's share, although every node calls them.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;

use base::NodeId;
use metadata::Metadata;
use runtime::Entitlement;
use wire::Member;

/// A host with more nodes than this for each core is crowded. It counts as having two cores at least.
const NODES_PER_CORE_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Crowding {
    is_crowded: bool,
    entitlement: Entitlement,
}

impl Crowding {
    pub fn count_members(&mut self, me: NodeId, members: &[Member]) {
        let sharing = sharing_a_host(me, members);
        // The number of cores is read from files, which a core's thread does only if it must.
        let cores = || std::thread::available_parallelism().map_or(1, NonZero::get);
        self.is_crowded = sharing > 2 * NODES_PER_CORE_MAX && sharing > cores() * NODES_PER_CORE_MAX;
    }

    /// Released nodes keep their priorities, so nothing changes before the cluster works as a large one. A joiner does not
    /// know that yet.
    pub fn follow_role(&mut self, me: NodeId, tables: &Metadata, is_voter: bool) {
        let applies = self.is_crowded && (tables.is_large() || !tables.nodes.contains_key(&me));
        let entitlement = match (applies, is_voter) {
            (false, _) => Entitlement::UnlessStarving,
            (true, true) => Entitlement::Always,
            (true, false) => Entitlement::Never,
        };
        if std::mem::replace(&mut self.entitlement, entitlement) != entitlement {
            runtime::set_entitlement(entitlement);
            if entitlement == Entitlement::Never {
                tracing::info!("many nodes share this host, so only the voters among them have raised priorities");
            }
        }
    }
}

/// The members that have just the IP addresses of this one, with itself. One common address may be that of a bridge.
fn sharing_a_host(me: NodeId, members: &[Member]) -> usize {
    let addresses = |member: &Member| -> Vec<IpAddr> {
        let sockets = member.address.direct.iter().filter_map(|text| text.parse::<SocketAddr>().ok());
        sockets.map(|socket| socket.ip()).collect()
    };
    let own = members.iter().find(|member| member.node == me).map(addresses).filter(|own| !own.is_empty());
    own.map_or(1, |own| members.iter().filter(|member| addresses(member) == own).count())
}

#[cfg(test)]
mod tests {
    use wire::NodeAddress;

    use super::*;

    #[test]
    fn nodes_share_a_host_if_all_their_addresses_differ_only_in_the_port() {
        let addresses: [&[&str]; 5] = [
            &["10.0.0.1:1", "172.17.0.1:1"],
            &["10.0.0.1:2", "172.17.0.1:2"],
            &["10.0.0.2:1", "172.17.0.1:1"],
            &[],
            &[],
        ];
        let member = |(node, direct): (u64, &[&str])| Member {
            node: NodeId(node),
            address: NodeAddress { direct: direct.iter().map(ToString::to_string).collect(), ..NodeAddress::default() },
            ..Member::default()
        };
        let members: Vec<_> = (1..).zip(addresses).map(member).collect();
        assert_eq!([1, 2, 3, 4, 9].map(|me| sharing_a_host(NodeId(me), &members)), [2, 2, 1, 1, 1]);
    }
}
