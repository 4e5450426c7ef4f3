//! The names and addresses that exist only inside guests. They lie in the reserved block 240.0.0.0/4, so they hide no real
//! network, and they follow from ids, so nothing is allocated or reused.

use std::net::Ipv4Addr;
use std::ops::Range;

use base::{NodeId, VmId};

pub const API_HOST: &str = "api.muster";
/// The API answers on HTTP's port, and on its usual one.
pub const API_PORTS: [u16; 2] = [80, 7400];
pub const KAFKA_HOST: &str = "kafka.muster";
pub const KAFKA_PORT: u16 = 9092;
/// Stands for the node that runs the guest. No member has this id.
pub const OWN_NODE: NodeId = NodeId(0);

const VMS: Range<u32> = 240 << 24..248 << 24;
const APPS: Range<u32> = 248 << 24..252 << 24;
const NODES: Range<u32> = 252 << 24..255 << 24;

fn address_in(block: Range<u32>, id: u64) -> Option<Ipv4Addr> {
    block.start.checked_add(id.try_into().ok()?).filter(|bits| block.contains(bits)).map(Ipv4Addr::from)
}

fn id_in(block: Range<u32>, address: Ipv4Addr) -> Option<u64> {
    block.contains(&address.to_bits()).then(|| u64::from(address.to_bits() - block.start))
}

/// Whether the address means something only inside guests.
#[must_use]
pub fn is_internal(address: Ipv4Addr) -> bool {
    address.to_bits() >= VMS.start
}

#[must_use]
pub fn address_of(vm: VmId) -> Option<Ipv4Addr> {
    address_in(VMS, vm.0)
}

#[must_use]
pub fn vm_at(address: Ipv4Addr) -> Option<VmId> {
    id_in(VMS, address).map(VmId)
}

#[must_use]
pub fn node_at(address: Ipv4Addr) -> Option<NodeId> {
    id_in(NODES, address).map(NodeId)
}

/// The address that leads to the ready replicas of the app with this id.
#[must_use]
pub fn app_address(id: u64) -> Option<Ipv4Addr> {
    address_in(APPS, id)
}

#[must_use]
pub fn app_at(address: Ipv4Addr) -> Option<u64> {
    id_in(APPS, address)
}

/// The name under which a broker is advertised to guests.
#[must_use]
pub fn broker_host(node: NodeId) -> String {
    format!("node-{node}.{KAFKA_HOST}")
}

/// The address of [`API_HOST`], [`KAFKA_HOST`] or a [`broker_host`].
#[must_use]
pub fn resolve_cluster_host(name: &str) -> Option<Ipv4Addr> {
    let node = match name {
        API_HOST | KAFKA_HOST => OWN_NODE,
        _ => name.strip_prefix("node-")?.strip_suffix(KAFKA_HOST)?.strip_suffix('.')?.parse().ok()?,
    };
    address_in(NODES, node.0)
}

/// The variables that tell a program where its cluster is.
#[must_use]
pub fn cluster_environment() -> Vec<String> {
    let api = format!("http://{API_HOST}:{}", API_PORTS[1]);
    vec![
        format!("KAFKA_BOOTSTRAP_SERVERS={KAFKA_HOST}:{KAFKA_PORT}"),
        format!("MUSTER_API={api}"),
        format!("SCHEMA_REGISTRY_URL={api}/schema-registry"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_nodes_and_never_to_vms() {
        let address = resolve_cluster_host(&broker_host(NodeId(300))).unwrap();
        assert_eq!((node_at(address), vm_at(address)), (Some(NodeId(300)), None));
        assert_eq!(resolve_cluster_host(API_HOST).and_then(node_at), Some(OWN_NODE));
        for name in ["web.muster", "node-.kafka.muster", "node-1kafka.muster", "node-99999999999.kafka.muster"] {
            assert_eq!(resolve_cluster_host(name), None, "{name}");
        }
        assert_eq!(address_of(VmId(258)), Some(Ipv4Addr::new(240, 0, 1, 2)));
        assert_eq!(address_of(VmId(12 << 24)), None);
    }
}
