//! Writes the data that backups save: records, the offset of a consumer group, and a volume.

use base::TopicId;
use compute::VolumeChange;
use coordinator::{Commit, CommittedOffset, GroupsReply, GroupsRequest, Member, TopicCommit};
use engine::{Acks, Produce, Reply, Request};
use metadata::{Command, CoordinatorKind, Metadata};
use stream::topic::RETENTION_MS;

use super::Client;
use super::backups::RESTORED;
use crate::background::twins::SparseFile;
use crate::records::{self, Producer};

pub const TOPIC: &str = "orders";
pub const GROUP: &str = "archivist";
pub const VOLUME: &str = "data";
const TOPIC_ID: TopicId = TopicId([0x0d; 16]);

fn missing(state: &Metadata) -> Option<Command> {
    let kind = CoordinatorKind::ConsumerGroups;
    if !state.coordinators.contains_key(&kind) {
        return Some(Command::CreateCoordinators { kind, partitions: 1 });
    }
    (!state.topics.contains_key(TOPIC)).then(|| Command::CreateTopic {
        name: TOPIC.into(),
        topic_id: TOPIC_ID,
        partitions: 1,
        replication_factor: None,
        config: vec![(RETENTION_MS.into(), "-1".into())],
    })
}

pub async fn write_records(client: Client) {
    client.reach(missing).await;
    let group = client.state().topics[TOPIC].partitions[0];
    let mut value = 0;
    while !client.is_closing() {
        let mut batches = Vec::new();
        for _ in 0..=client.below(3) {
            batches.push(records::encode(&[value, value + 1], 0, Producer::NONE));
            value += 2;
        }
        let produced = client.ask(group, Request::Produce(Produce { group, acks: Acks::All, batches })).await;
        if let Some(Reply::Produced { base_offset, .. }) = produced
            && client.chance(10)
        {
            commit_offset(&client, base_offset).await;
        }
        client.pause(0, 10).await;
    }
}

async fn commit_offset(client: &Client, offset: i64) {
    let Some(group) = client.state().coordinator(CoordinatorKind::ConsumerGroups, GROUP) else { return };
    let committed = CommittedOffset { offset, leader_epoch: -1, metadata: String::new(), committed: 0, expires: None };
    let topics = vec![TopicCommit { topic: TOPIC.into(), topic_id: TOPIC_ID, partitions: [(0, committed)].into() }];
    let member = Member { group: GROUP.into(), generation: -1, ..Member::default() };
    let request = Request::Groups { group, request: GroupsRequest::Commit(Commit { member, topics }) };
    if client.ask(group, request).await == Some(Reply::Groups(GroupsReply::Done)) {
        client.lock().backups.group_offset = offset;
        client.count("offsets of the pipeline");
    }
}

/// Keeps a volume on a node that stays, and writes as a guest does, directly into the host's file.
pub async fn write_volume(client: Client) {
    while !client.is_closing() {
        let state = client.state();
        // A node with volumes cannot leave.
        let departing = client.with(|outside| outside.departing.clone());
        let mut own = state.volumes.values().filter(|it| it.name == VOLUME || it.name.starts_with(RESTORED));
        if let Some(volume) = own.find(|it| departing.contains(&it.node) || state.volume_is_lost(it)) {
            client.command(Command::ChangeVolume { name: volume.name.clone(), change: VolumeChange::Delete }).await;
        } else if let Some(volume) = state.volumes.get(VOLUME) {
            client.with(|outside| {
                let number = outside.backups.volume_writes + 1;
                let file = outside.host(volume.node).volumes.get_mut(&(volume.id, None));
                if let Some(file) = file.filter(|_| volume.succeeded.is_some()) {
                    *file = SparseFile::numbered(number, file.length);
                    outside.backups.volume_writes = number;
                    outside.counts.push("writes to a local volume");
                }
            });
        } else if let Some(node) = client.some_member() {
            let change = VolumeChange::Create { node, size_mib: 16, owner: None, replicas: None };
            client.command(Command::ChangeVolume { name: VOLUME.into(), change }).await;
        }
        client.pause(5, 50).await;
    }
}
