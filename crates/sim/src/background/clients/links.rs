//! Uses a source, links it, promotes the link, and compares the two sides. This repeats until the run ends.

mod producers;
mod queue;
mod source;

use std::collections::BTreeMap;

use base::GroupId;
use coordinator::{GroupsReply, GroupsRequest};
use engine::{Acks, Produce, ReadPartition, Reply, Request};
use futures::future::join;
use metadata::links::{LinkChange, LinkPhase};
use metadata::{Command, CoordinatorKind, LostPositions};
use stream::mirror::MirrorRequest;
use stream::{BatchHeader, Record};

use self::source::{go_back, slow_down, stop_clients, truncate, use_source};
use super::Client;
use crate::background::twins::source::{GROUP, Kafka, Log, QUEUE, TOPIC, marker};
use crate::check::background::links::{FINAL, NAMED, POSITIONS, PROGRESS, SAME_OFFSETS};

const LINK: &str = "old";

fn change(change: LinkChange) -> Command {
    Command::ChangeLink { name: LINK.into(), change }
}

pub async fn run(client: Client) {
    while !client.is_closing() {
        let lacks_coordinator = client.chance(15);
        client.with(|outside| {
            let restarts = outside.source.restarts;
            let logs = vec![Log::default(), Log::default()];
            outside.source = Kafka { logs, has_members: true, restarts, lacks_coordinator, ..Kafka::default() };
        });
        client
            .reach(|state| state.links.is_empty().then(|| change(LinkChange::Create(Box::default(), String::new()))))
            .await;
        client.with(|outside| outside.awaited.insert(PROGRESS, "the link hangs".into()));
        join(use_source(&client), intrude(&client)).await;
        let has_lost_positions = lose_positions(&client);
        let force = client.chance(30);
        if force {
            client.reach(|state| state.links[LINK].phase.copies().then(|| change(LinkChange::Promote { force }))).await;
        } else {
            match client.below(10) {
                _ if lacks_coordinator => client.acted("sources without a coordinator"),
                0..3 => truncate(&client).await,
                3..6 => go_back(&client).await,
                6..8 => queue::join(&client).await,
                8 if client.chance(30) => slow_down(&client),
                _ => {}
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
        if has_lost_positions && !force {
            // The doubt lasts at least as long as at the source. How much longer depends on the clock at the promotion.
            let state = client.state();
            let lasts = base::Millis(state.offsets_retention().0 - 1);
            let later = client.with(|outside| Some(outside.source.lost_positions.as_ref()?.at.plus(lasts)));
            let is_known = partitions(&client)
                .first()
                .zip(later)
                .is_some_and(|(it, later)| state.may_have_lost_position("lost", *it, later));
            require(&client, POSITIONS, is_known, "a group that the source has lost would skip its backlog".into());
        }
        let groups = partitions(&client);
        let counts = client.with(|outside| (groups.len(), outside.source.logs.len()));
        require(&client, SAME_OFFSETS, force || counts.0 == counts.1, format!("the partition counts are {counts:?}"));
        for (number, group) in groups.into_iter().enumerate() {
            compare(&client, number, group, force).await;
            producers::write_from_both_clusters(&client, group).await;
            client.count("linked partitions compared");
        }
        queue::leave(&client).await;
        client.acted(if force { "links promoted by force" } else { "links promoted" });
        client.reach(|state| state.links.contains_key(LINK).then(|| change(LinkChange::Delete))).await;
        client
            .reach(|state| state.topics.contains_key(TOPIC).then(|| Command::DeleteTopic { name: TOPIC.into() }))
            .await;
    }
    client.with(|outside| outside.awaited.remove(PROGRESS));
}

/// Now and then the source is a muster that has been recovered, which the link learns just before the promotion.
fn lose_positions(client: &Client) -> bool {
    let state = client.state();
    let topic =
        state.topics.get(TOPIC).filter(|_| state.cluster_version >= base::ClusterVersion::V6 && client.chance(30));
    let coordinators = (0..base::limits::COORDINATOR_PARTITIONS).collect();
    let lost = topic.map(|topic| LostPositions { at: topic.created, partitions: 2, coordinators });
    client.with(|outside| outside.source.lost_positions = lost);
    topic.is_some()
}

fn require(client: &Client, invariant: &'static str, holds: bool, detail: String) {
    client.with(|outside| outside.check(invariant, if holds { Ok(()) } else { Err(detail) }));
}

fn partitions(client: &Client) -> Vec<GroupId> {
    client.state().topics.get(TOPIC).map(|topic| topic.partitions.clone()).unwrap_or_default()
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

async fn promote(client: &Client) {
    loop {
        let link = client.state().links[LINK].clone();
        if !link.phase.copies() {
            return;
        }
        client.with(|outside| outside.awaited.insert(PROGRESS, format!("{link:?}")));
        if let Some(reason) = link.stops().next() {
            require(client, PROGRESS, reason.contains("in partition 0, the source has lost"), reason);
            client
                .await_advice("link_blocked", LINK, "link status", |state| state.links[LINK].stops().next().is_some())
                .await;
            client.count("truncations noticed by links");
            client.with(|outside| outside.source.logs.iter_mut().for_each(|log| log.is_followed_from_birth = false));
            client.command(Command::DeleteTopic { name: TOPIC.into() }).await;
        } else if link.phase == LinkPhase::Following {
            follow_advice(client, &link.refusals).await;
            client.command(change(LinkChange::Promote { force: false })).await;
        }
        client.pause(100, 200).await;
    }
}

/// Does what a refused promotion asks for, or its operator would conclude.
async fn follow_advice(client: &Client, refusals: &[String]) {
    if refusals.iter().any(|reason| reason.contains(QUEUE) && reason.contains("members here")) {
        queue::leave(client).await;
    }
    if refusals.iter().any(|reason| reason.contains("no coordinator")) {
        client.with(|outside| outside.source.lacks_coordinator = false);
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
    let mut read = ReadPartition::at(group, 0, 1 << 20);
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
    let wrong = client.with(|outside| {
        let log = &outside.source.logs[number];
        let differs = |offset: &i64| match copy.get(offset).and_then(Option::as_ref) {
            None => log.keeps(*offset) && log.committed.contains_key(offset),
            value => value != log.committed.get(offset),
        };
        (0..if force { end } else { end.max(log.end) }).find(differs)
    });
    require(
        client,
        SAME_OFFSETS,
        wrong.is_none(),
        format!("partition {number} ends at {end}, and differs at {wrong:?}"),
    );
    let skipped = client.with(|outside| {
        let log = &outside.source.logs[number];
        let offsets = log.committed.range(..end).map(|(offset, _)| *offset).filter(|it| !log.compacted.contains(it));
        outside.mirrors.first_skipped(group, offsets, !log.is_followed_from_birth)
    });
    require(client, NAMED, skipped.is_none(), format!("partition {number} has never had offset {skipped:?}"));
    compare_positions(client, number, end, force).await;
}

async fn compare_positions(client: &Client, number: usize, end: i64, force: bool) {
    let there = client.with(|outside| [outside.source.logs[number].position, outside.source.logs[number].queue_start]);
    let read = async || [position_here(client, number).await, queue::start_here(client, number).await];
    let mut here = read().await;
    // A former coordinator may answer for a moment.
    for _ in 0..50 {
        if !force && here != there.map(Some) {
            client.pause(100, 200).await;
            here = read().await;
        }
    }
    let is_right = here.into_iter().zip(there).all(|(here, there)| match force {
        true => here <= Some(end.min(there)),
        false => here == Some(there),
    });
    require(
        client,
        POSITIONS,
        is_right,
        format!("partition {number} ends at {end}, and has the positions {here:?} for {there:?}"),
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
