//! A group rests after a move, so that changing loads do not move it again and again.

use std::collections::BTreeMap;

use base::{GroupId, Mono, NodeId};
use metadata::moves::Move;

#[derive(Clone, Default)]
pub(super) struct Rests {
    replicas: BTreeMap<GroupId, (Move, Mono)>,
    leaders: BTreeMap<GroupId, Mono>,
}

impl Rests {
    pub fn note(&mut self, group: GroupId, moved: &Move, until: Mono) {
        if moved.arrivals().next().is_some() {
            self.replicas.insert(group, (moved.clone(), until));
        } else {
            self.leaders.insert(group, until);
        }
    }

    /// The move was given up.
    pub fn forget(&mut self, group: GroupId) {
        self.replicas.remove(&group);
    }

    pub fn expire(&mut self, now: Mono) {
        self.replicas.retain(|_, (_, until)| now < *until);
        self.leaders.retain(|_, until| now < *until);
    }

    pub fn keeps_replicas(&self, group: GroupId) -> bool {
        self.replicas.contains_key(&group)
    }

    pub fn keeps_leader(&self, group: GroupId) -> bool {
        self.leaders.contains_key(&group)
    }

    /// The sizes of the replicas that are leaving or have just left. Their disks may not show the free space yet.
    pub fn departures(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.replicas.values().flat_map(|(moved, _)| moved.departures().map(|node| (node, moved.bytes)))
    }
}
