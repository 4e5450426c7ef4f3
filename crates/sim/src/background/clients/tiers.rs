//! Writes to a tiered topic, deletes from it, and compares what the store returns, while the store comes and goes.

use std::collections::BTreeSet;

use base::{ClusterId, ClusterVersion, ErrorCode, GroupId, Millis};
use engine::{Reply, Request};
use futures::future::join3;
use metadata::Command;
use metadata::tiers::{TierChange, TierStore};
use ports::{Hosts, ProbeTierStore};
use rpc::Clock;
use stream::tier::{ObjectName, Tier, TierRequest};
use stream::topic::{DELETE_ON_DISABLE, REMOTE_STORAGE};
use stream::{BatchHeader, Seek};
use workers::tier_folder;

use super::Client;
use crate::background::outside::Outside;
use crate::check::background::tiers::{NO_ORPHANS, OWN_OBJECTS, READABLE, RETENTION_BYTES, TOPIC};

pub async fn run(client: Client, cluster: ClusterId) {
    let client = &client;
    if !client.await_version(ClusterVersion::V5).await {
        return;
    }
    set_up_store(client).await;
    client.create_topic(TOPIC, 68).await;
    let group = client.state().topics[TOPIC].partitions[0];
    // A restored cluster and its original have groups with the same ids.
    let [folder, foreign] = [cluster, ClusterId([9; 16])].map(|it| tier_folder(it, group));
    client.with(|outside| outside.store.insert(format!("{foreign}/{}", ObjectName::default()), Vec::new()));
    switch(client, true).await;
    let read = async {
        while !client.is_closing() {
            compare(client, group).await;
            client.pause(0, 1_000).await;
        }
    };
    join3(write(client, group), read, disturb_store(client)).await;

    client.eventually(NO_ORPHANS, |outside| surplus(outside, group, &folder)).await;
    client.with(|outside| outside.awaited.insert(READABLE, "the store cannot be read".into()));
    while compare(client, group).await.is_none() {
        client.pause(50, 200).await;
    }
    client.with(|outside| outside.awaited.remove(READABLE));
    if client.chance(50) {
        client.with(|outside| outside.tiered.entry(group).or_default().asked = i64::MAX);
        switch(client, false).await;
        client.eventually(NO_ORPHANS, |outside| outside.state.tiers.disabled.keys().next().cloned()).await;
    }
    client.reach(|state| state.topics.contains_key(TOPIC).then(|| Command::DeleteTopic { name: TOPIC.into() })).await;
    client
        .eventually(NO_ORPHANS, |outside| outside.store.names_in(&folder).first().map(|name| format!("{name} is left")))
        .await;
    client.with(|outside| {
        outside.check(OWN_OBJECTS, outside.store.names_in(&foreign).first().map(drop).ok_or(foreign.clone()))
    });
}

async fn set_up_store(client: &Client) {
    while client.state().tiers.store.is_none() {
        let probe = ProbeTierStore { store: TierStore::default(), sets_up: true };
        let id = client.on_some_node(|node| async move {
            <dyn Hosts>::call(&node.services, node.id(), node.port.now().mono.plus(Millis(60_000)), probe).await
        });
        if let Some(Ok(id)) = id.await {
            client
                .command(Command::ChangeTiers {
                    change: TierChange::Configure(Box::new(TierStore { id, ..TierStore::default() })),
                })
                .await;
        }
    }
}

async fn switch(client: &Client, is_on: bool) {
    let settings = [
        (REMOTE_STORAGE, is_on.to_string()),
        (DELETE_ON_DISABLE, true.to_string()),
        ("retention.bytes", RETENTION_BYTES.to_string()),
        ("local.retention.bytes", (client.below(3) * 5_000).to_string()),
        ("segment.bytes", 2_500.to_string()),
        ("segment.ms", 500.to_string()),
    ];
    let changes = settings.map(|(key, value)| (key.to_owned(), Some(value))).into();
    let configure = Command::ConfigureTopic { name: TOPIC.into(), changes, replace: false };
    client.reach(|state| (state.topics[TOPIC].is_tiered() != is_on).then(|| configure.clone())).await;
}

async fn write(client: &Client, group: GroupId) {
    while !client.is_closing() {
        let values = (0..=client.below(3)).map(|_| "x".repeat(client.below(300) as usize)).collect();
        if let Some(end) = client.append(TOPIC, values).await
            && client.below(400) == 0
        {
            let offset = (end - client.below(40) as i64).max(0);
            client.with(|outside| _ = outside.tiered.entry(group).and_modify(|log| log.asked = log.asked.max(offset)));
            client.ask(group, Request::DeleteRecords { group, offset }).await;
        }
        client.pause(0, 20).await;
    }
}

async fn disturb_store(client: &Client) {
    loop {
        let (is_last, is_down) = (client.is_closing(), client.fault("outages of the store", 100));
        client.with(|outside| {
            outside.store.deliver_late();
            outside.store.is_down = is_down;
        });
        if is_last {
            return;
        }
        client.pause(0, 2_000).await;
    }
}

/// Each revision of the list has added at most one object.
fn surplus(outside: &Outside, group: GroupId, folder: &str) -> Option<String> {
    let log = outside.tiered.get(&group)?;
    let objects = Vec::from_iter(outside.store.names_in(folder).into_iter().filter_map(ObjectName::parse));
    let mut revisions = BTreeSet::new();
    if let Some(object) = objects.iter().find(|it| it.next <= log.start || !revisions.insert(it.revision)) {
        return Some(format!("{object} is left"));
    }
    let (last, _) = log.batches.range(log.start..).next_back()?;
    objects.iter().all(|it| it.next <= *last).then(|| format!("offset {last} is not uploaded"))
}

/// Reads all listed records on some node. It is `None` if that fails for a reason that passes.
async fn compare(client: &Client, group: GroupId) -> Option<()> {
    let Reply::Tier(status) = client.ask(group, Request::Tier { group, request: TierRequest::Status }).await? else {
        return None;
    };
    let (tier, bytes_max): (Tier, _) = (status.tier, client.below(2_000) as usize);
    let outside = client.0.clone();
    let read = client.on_some_node(|node| async move {
        let mut offset = tier.start;
        while offset < tier.end() {
            let read = node.tiers.read(group, &tier, Seek::Offset(offset), bytes_max).await;
            let mut outside = outside.lock();
            let log = &outside.tiered[&group];
            let base = *log.batches.range(..=offset).next_back()?.0;
            let is_committed = |batches: &[bytes::Bytes]| {
                batches.iter().eq(log.batches.range(base..).map(|(_, it)| it).take(batches.len().max(1)))
            };
            offset = match read {
                Ok(block) if is_committed(&block.batches) => {
                    BatchHeader::read(block.batches.last()?).ok()?.last_offset() + 1
                }
                Err(failure) if failure.code != ErrorCode::Corrupt => return None,
                Err(_) if offset < log.start => log.start,
                wrong => {
                    outside.check(READABLE, Err(format!("offset {offset} reads as {wrong:?}")));
                    return None;
                }
            };
            let is_offloaded = offset <= outside.tiered[&group].local_start;
            outside.counts.extend(is_offloaded.then_some("offloaded records compared"));
        }
        Some(())
    });
    read.await?
}
