//! Monitoring of consumer groups: their lag in `/metrics`, and the topic `__consumer_offsets`.
//!
//! Each node reports the groups that it coordinates, from a cheap clone of the coordinator's state.

pub(crate) mod lag;
pub(crate) mod offsets_topic;
mod records;

use std::collections::BTreeMap;

use base::{GroupId, Millis};
use coordinator::{Groups, GroupsReply, GroupsRequest};
use engine::{Reply, Request, Target};
use metadata::{CoordinatorKind, Metadata};

use crate::handle::NodeHandle;

/// How long a node may take to say what it has in memory.
const ANSWER_WITHIN: Millis = Millis(1_000);

/// The state of each coordinator that this node leads.
async fn coordinated(handle: &NodeHandle, metadata: &Metadata) -> BTreeMap<GroupId, Groups> {
    let all = metadata.coordinators.get(&CoordinatorKind::ConsumerGroups).into_iter().flatten().copied();
    let led = all.filter(|group| handle.leader(*group).and_then(|it| it.leader) == Some(handle.me()));
    let ask = |group| {
        let request = Request::Groups { group, request: GroupsRequest::State };
        (group, handle.request_within(ANSWER_WITHIN, Target::Here, request))
    };
    let mut states = BTreeMap::new();
    for (group, reply) in led.map(ask).collect::<Vec<_>>() {
        if let Ok(Reply::Groups(GroupsReply::State(state))) = reply.await {
            states.insert(group, *state);
        }
    }
    states
}
