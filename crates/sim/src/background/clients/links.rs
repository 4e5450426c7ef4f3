//! Uses a source, links it, promotes the link, and compares the two sides. This repeats until the run ends.

use std::collections::BTreeMap;

use base::GroupId;
use coordinator::{GroupsReply, GroupsRequest};
use engine::{Acks, Produce, ReadPartition, Reply, Request};
use futures::future::join;
use metadata::links::{LinkChange, LinkPhase};
use metadata::{Command, CoordinatorKind};
use stream::mirror::MirrorRequest;
use stream::{BatchHeader, Record};

use super::Client;
use crate::background::twins::source::{GROUP, Kafka, Log, TOPIC, marker};
use crate::check::background::links::{FINAL, POSITIONS, PROGRESS, SAME_OFFSETS};

const LINK: &str = "old";
const PRODUCERS: [i64; 2] = [1, 2];

fn change(change: LinkChange) -> Command {
    Command::ChangeLink { name: LINK.into(), change }
}

pub async fn run(client: Client) {
    while !client.is_closing() && client.await_version(base::ClusterVersion::V5).await {
        client.with(|outside| outside.source = Kafka { logs: vec![Log::default(), Log::default()], has_members: true });
        client
            .reach(|state| state.links.is_empty().then(|| change(LinkChange::Create(Box::default(), String::new()))))
            .await;
        client.with(|outside| outside.awaited.insert(PROGRESS, "the link hangs".into()));
        join(use_source(&client), intrude(&client)).await;
        let force = client.chance(30);
        if force {
            client.reach(|state| state.links[LINK].phase.copies().then(|| change(LinkChange::Promote { force }))).await;
        } else {
            if client.chance(40) {
                truncate(&client).await;
            }
            join(stop_clients(&client), promote(&client)).await;
        }
        client
            .eventually(PROGRESS, |outside| {
                Some(&outside.state.links[LINK])
                    .filter(|it| it.phase != LinkPhase::Promoted)
                    .map(|it| format!("{it:?}"))
            })
            .await;
        let groups = partitions(&client);
        let counts = client.with(|outside| (groups.len(), outside.source.logs.len()));
        require(&client, SAME_OFFSETS, force || counts.0 == counts.1, format!("the partition counts are {counts:?}"));
        for (number, group) in groups.into_iter().enumerate() {
            compare(&client, number, group, force).await;
        }
        client.count(if force { "links promoted by force" } else { "links promoted" });
        client.reach(|state| state.links.contains_key(LINK).then(|| change(LinkChange::Delete))).await;
        client
            .reach(|state| state.topics.contains_key(TOPIC).then(|| Command::DeleteTopic { name: TOPIC.into() }))
            .await;
    }
}

fn require(client: &Client, invariant: &'static str, holds: bool, detail: String) {
    client.with(|outside| outside.check(invariant, if holds { Ok(()) } else { Err(detail) }));
}

fn partitions(client: &Client) -> Vec<GroupId> {
    client.state().topics.get(TOPIC).map(|topic| topic.partitions.clone()).unwrap_or_default()
}

async fn use_source(client: &Client) {
    for _ in 0..100 + client.below(300) {
        client.pause(0, 30).await;
        let [action, place, size] = [200, 12, 4].map(|bound| client.below(bound) as usize);
        let producer = PRODUCERS[client.below(2) as usize];
        client.with(|outside| {
            let logs = &mut outside.source.logs;
            let count = logs.len();
            let log = &mut logs[place % count];
            match action {
                0 if count < 4 => logs.push(Log::default()),
                1..4 => log.elect(),
                4..6 => log.start = log.start.max(log.stable() - size as i64),
                6..16 => log.compact(size),
                16..50 => log.position = log.end,
                50..90 => log.end_transaction(producer, size < 2),
                _ => log.write(1 + size as i64, (action < 140).then_some(producer)),
            }
        });
    }
}

/// Tries what a client of a node with outdated tables could.
async fn intrude(client: &Client) {
    client.pause(1_000, 2_000).await;
    let Some(&group) = partitions(client).last() else { return };
    let batches = Vec::from_iter(stream::encode_batch(&[Record::default()], None));
    for request in [
        Request::Produce(Produce { group, acks: Acks::All, batches }),
        Request::EndTransaction { group, marker: marker(9, false) },
    ] {
        let reply = client.ask(group, request).await;
        require(
            client,
            SAME_OFFSETS,
            !matches!(reply, Some(Reply::Produced { .. })),
            format!("a mirror has answered {reply:?}"),
        );
    }
}

/// The source loses a record that is probably copied, and writes others in its place.
async fn truncate(client: &Client) {
    client.with(|outside| {
        let log = &mut outside.source.logs[0];
        PRODUCERS.into_iter().for_each(|producer| log.end_transaction(producer, true));
        log.write(1, None);
    });
    client.pause(0, 1_500).await;
    client.with(|outside| {
        let log = &mut outside.source.logs[0];
        log.elect_uncleanly();
        log.write(1, None);
        log.write(1, None);
    });
}

/// The producers have stopped, but their transactions and the group end only while the promotion is tried.
async fn stop_clients(client: &Client) {
    client.pause(0, 3_000).await;
    client.with(|outside| {
        outside.source.logs.iter_mut().for_each(|log| log.position = log.stable());
        outside.source.has_members = false;
    });
    client.pause(0, 3_000).await;
    for producer in PRODUCERS {
        client.with(|outside| outside.source.logs.iter_mut().for_each(|log| log.end_transaction(producer, true)));
    }
}

async fn promote(client: &Client) {
    loop {
        let link = client.state().links[LINK].clone();
        if !link.phase.copies() {
            return;
        }
        client.with(|outside| outside.awaited.insert(PROGRESS, format!("{link:?}")));
        if let Some(reason) = link.stops().next() {
            require(client, PROGRESS, reason.contains("in partition 0, the source has lost"), reason);
            client.count("truncations noticed by links");
            client.command(Command::DeleteTopic { name: TOPIC.into() }).await;
        } else if link.phase == LinkPhase::Following {
            client.command(change(LinkChange::Promote { force: false })).await;
        }
        client.pause(100, 200).await;
    }
}

async fn insist(client: &Client, group: GroupId, request: Request) -> Reply {
    loop {
        if let Some(reply) = client.ask(group, request.clone()).await {
            return reply;
        }
        client.pause(50, 200).await;
    }
}

async fn compare(client: &Client, number: usize, group: GroupId, force: bool) {
    let mut copy = BTreeMap::new();
    let mut read =
        ReadPartition { group, offset: 0, bytes_max: 1 << 20, since: None, wait_ms: None, read_committed: None };
    // This record is behind all others, so a read that lacks it comes from a former leader.
    let last = Vec::from_iter(stream::encode_batch(&[Record::default()], None));
    insist(client, group, Request::Produce(Produce { group, acks: Acks::All, batches: last.clone() })).await;
    let end = loop {
        let Reply::PartitionBatches(found) = insist(client, group, Request::ReadPartition(read)).await else {
            continue;
        };
        for batch in &found.batches {
            copy.extend(
                stream::record::decode_batch(batch)
                    .expect("the log is sound")
                    .into_iter()
                    .map(|(offset, it)| (offset, it.value)),
            );
            read.offset = BatchHeader::parse(batch).expect("the log is sound").last_offset() + 1;
        }
        if let Some((offset, _)) = copy.iter().find(|(_, value)| value.is_none()) {
            break *offset;
        }
    };
    let late = MirrorRequest::Append(Vec::from_iter(stream::batch::patch(&last[0], read.offset, 0)));
    require(
        client,
        FINAL,
        client.ask(group, Request::Mirror { group, request: late }).await.is_none(),
        format!("group {group} took a late copy"),
    );
    let (wrong, position_there) = client.with(|outside| {
        let log = &outside.source.logs[number];
        let differs = |offset: &i64| match copy.get(offset).and_then(Option::as_ref) {
            None => log.keeps(*offset) && log.committed.contains_key(offset),
            value => value != log.committed.get(offset),
        };
        ((0..if force { end } else { end.max(log.end) }).find(differs), log.position)
    });
    require(
        client,
        SAME_OFFSETS,
        wrong.is_none(),
        format!("partition {number} ends at {end}, and differs at {wrong:?}"),
    );
    let mut position = position_here(client, number).await;
    // A former coordinator may answer for a moment.
    for _ in 0..50 {
        if !force && position != Some(position_there) {
            client.pause(100, 200).await;
            position = position_here(client, number).await;
        }
    }
    let is_right = if force { position <= Some(end.min(position_there)) } else { position == Some(position_there) };
    require(
        client,
        POSITIONS,
        is_right,
        format!("partition {number} ends at {end}, and has the position {position:?} for {position_there}"),
    );
}

async fn position_here(client: &Client, number: usize) -> Option<i64> {
    let group = client.state().coordinator(CoordinatorKind::ConsumerGroups, GROUP)?;
    let request = GroupsRequest::Offsets { group: GROUP.into(), topics: None };
    let Reply::Groups(GroupsReply::Offsets(topics)) = insist(client, group, Request::Groups { group, request }).await
    else {
        return None;
    };
    let topic = topics.get(TOPIC).filter(|it| it.topic_id == client.state().topics[TOPIC].topic_id)?;
    Some(topic.partitions.get(&(number as i32))?.offset)
}
