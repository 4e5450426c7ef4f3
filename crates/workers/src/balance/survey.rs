//! The sizes and the traffic of all groups, from the counters of their replicas.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono, NodeId};
use minicbor::{Decode, Encode};
use ports::HostCall;

/// Each measurement counts for this part of a rate, so that a burst moves nothing.
const SMOOTHING: f64 = 0.2;

/// The traffic counts since the replica was opened.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
pub struct ReplicaCounters {
    #[n(0)]
    pub bytes: u64,
    #[n(1)]
    pub written_bytes: u64,
    #[n(2)]
    pub read_bytes: u64,
}

#[derive(Clone, Copy, Encode, Decode)]
pub(super) struct GetCounters;

impl HostCall for GetCounters {
    const SERVICE: &'static str = "balance.counters";
    const IS_QUESTION: bool = true;
    type Answer = NodeCounters;
}

#[derive(Clone, Default, Encode, Decode)]
pub(super) struct NodeCounters {
    #[n(0)]
    pub disk_used_bytes: u64,
    #[n(1)]
    pub disk_free_bytes: u64,
    #[n(2)]
    pub replicas: BTreeMap<GroupId, ReplicaCounters>,
}

/// The rates are in bytes per second.
#[derive(Clone, Copy, Default)]
pub(super) struct GroupLoad {
    pub bytes: u64,
    pub written: f64,
    pub read: f64,
    /// The greater of `written` and its last measurement. A new leader has had no time to smooth.
    pub written_peak: f64,
}

#[derive(Clone, Default)]
pub(super) struct Survey {
    /// The nodes that have answered.
    pub nodes: BTreeMap<NodeId, NodeCounters>,
    pub groups: BTreeMap<GroupId, GroupLoad>,
    /// The counters from which the next rates are measured.
    base: Option<(Mono, BTreeMap<NodeId, NodeCounters>)>,
}

impl Survey {
    pub fn load(&self, group: GroupId) -> GroupLoad {
        self.groups.get(&group).copied().unwrap_or_default()
    }

    pub fn bytes_on(&self, node: NodeId, group: GroupId) -> u64 {
        self.nodes.get(&node).and_then(|it| it.replicas.get(&group)).map_or(0, |it| it.bytes)
    }

    /// The rates change at most once in each `window`.
    pub fn update(&mut self, nodes: BTreeMap<NodeId, NodeCounters>, now: Mono, window: Millis) {
        let mut groups = BTreeMap::new();
        for (group, counters) in nodes.values().flat_map(|it| &it.replicas) {
            let load = groups.entry(*group).or_insert(GroupLoad { bytes: 0, ..self.load(*group) });
            load.bytes = load.bytes.max(counters.bytes);
        }
        if let Some((then, before)) = self.base.take_if(|(then, _)| now.since(*then) >= window) {
            let per_second = |bytes: u64| bytes as f64 * 1e3 / now.since(then).0 as f64;
            let smooth = |rate: &mut f64, bytes| *rate += SMOOTHING * (per_second(bytes) - *rate);
            for (group, (written, read)) in growth(&before, &nodes) {
                let load = groups.entry(group).or_default();
                smooth(&mut load.written, written);
                smooth(&mut load.read, read);
                load.written_peak = load.written.max(per_second(written));
            }
        }
        self.base.get_or_insert_with(|| (now, nodes.clone()));
        (self.nodes, self.groups) = (nodes, groups);
    }
}

/// The bytes that were written to each group, and read from it.
fn growth(
    before: &BTreeMap<NodeId, NodeCounters>,
    after: &BTreeMap<NodeId, NodeCounters>,
) -> BTreeMap<GroupId, (u64, u64)> {
    let mut all = BTreeMap::new();
    for (node, counters) in after {
        for (group, new) in &counters.replicas {
            let old = before.get(node).and_then(|it| it.replicas.get(group));
            let Some(old) = old.filter(|old| old.written_bytes <= new.written_bytes) else { continue };
            let (written, read) = all.entry(*group).or_insert((u64::MAX, 0));
            // A replica that catches up or replays its log writes more than the clients do.
            *written = (new.written_bytes - old.written_bytes).min(*written);
            *read += new.read_bytes.saturating_sub(old.read_bytes);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_encoded_as_released_nodes_expect() {
        let replicas = [(GroupId(3), ReplicaCounters { bytes: 4, written_bytes: 5, read_bytes: 6 })].into();
        let counters = NodeCounters { disk_used_bytes: 1, disk_free_bytes: 2, replicas };
        assert_eq!(wire::encode(&counters)[..], [1, 0x83, 1, 2, 0xa1, 3, 0x83, 4, 5, 6]);
    }
}
