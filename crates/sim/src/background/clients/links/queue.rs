//! The share group of a link's source, and a worker that has moved to this cluster too early.

use coordinator::GroupsReply;
use coordinator::share::{ShareCall, ShareHeartbeat, SharePartition, ShareReply};
use engine::{Reply, Request};
use metadata::CoordinatorKind;

use super::{Client, insist};
use crate::background::twins::source::{QUEUE, TOPIC};

async fn ask(client: &Client, call: ShareCall) -> Option<Reply> {
    let group = client.state().coordinator(CoordinatorKind::ConsumerGroups, QUEUE)?;
    Some(insist(client, group, Request::Groups { group, request: call.to(QUEUE) }).await)
}

async fn beat(client: &Client, epoch: i32) {
    let topics = Some(["another".into()].into());
    ask(client, ShareCall::Heartbeat(ShareHeartbeat { member: "early".into(), epoch, topics, ..Default::default() }))
        .await;
}

/// The group gets a member here, who reads another topic.
pub async fn join(client: &Client) {
    beat(client, 0).await;
    client.acted("groups active on both sides");
}

pub async fn leave(client: &Client) {
    beat(client, -1).await;
}

pub async fn start_here(client: &Client, number: usize) -> Option<i64> {
    let Reply::Groups(GroupsReply::Share(ShareReply::Described(group))) = ask(client, ShareCall::Describe).await?
    else {
        return None;
    };
    let topic_id = client.state().topics[TOPIC].topic_id;
    Some(group.partitions.get(&SharePartition { topic_id, index: number as i32 })?.start())
}
