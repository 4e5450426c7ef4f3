//! Writes to a tiered topic, deletes from it, and compares what the store returns, while the store comes, goes and loses
//! objects.

use std::collections::BTreeSet;

use base::{ClusterId, ClusterVersion, ErrorCode, GroupId, Millis, Wall};
use engine::{Acks, Produce, Reply, Request};
use futures::future::join4;
use metadata::tiers::{TierChange, TierStore};
use metadata::{Command, CommandEnvelope, Metadata, PartitionRecord};
use ports::{Hosts, ProbeTierStore};
use rpc::Clock;
use stream::tier::{ObjectName, Piece, Tier, TierRequest};
use stream::topic::{DELETE_ON_DISABLE, REMOTE_STORAGE};
use stream::{BatchHeader, Seek};
use workers::tier_folder;

use super::Client;
use crate::Workload;
use crate::background::outside::Outside;
use crate::background::twins::ID_FILE;
use crate::check::background::tiers::{NAMED, NO_ORPHANS, OWN_OBJECTS, READABLE, REPLACEABLE, RETENTION_BYTES, TOPIC};
use crate::records::{self, Producer};

pub async fn run(client: Client, cluster: ClusterId) {
    let client = &client;
    let notes_use = client.state().cluster_version >= ClusterVersion::V6;
    set_up_store(client).await;
    let cut_off = client.some_member().filter(|_| client.fault("nodes without the store", 300));
    client.with(|outside| cut_off.map(|node| outside.host(node).lacks_store = true));
    client.create_topic(TOPIC, 68).await;
    let group = client.state().topics[TOPIC].partitions[0];
    // A restored cluster and its original have groups with the same ids.
    let [folder, foreign] = [cluster, ClusterId([9; 16])].map(|it| tier_folder(it, group));
    client.with(|outside| outside.store.insert(format!("{foreign}/{}", ObjectName::default()), Vec::new()));
    client.with(|outside| outside.tiered.insert(group, Default::default()));
    switch(client, true).await;
    if notes_use {
        client.with(|outside| outside.check(REPLACEABLE, takes_another_store(&outside.state)));
    }
    let read = async {
        while !client.is_closing() {
            compare(client, group).await;
            client.pause(0, 1_000).await;
        }
    };
    join4(write(client, group), read, disturb_store(client), lose_objects(client, group, &folder)).await;

    client.eventually(NO_ORPHANS, |outside| surplus(outside, group, &folder)).await;
    await_readable(client, group).await;
    if client.chance(30) {
        meet_the_original(client, group, &folder).await;
    }
    let has_topic = client.state().topics.contains_key(TOPIC);
    if has_topic && client.chance(20) {
        back_up_without_an_object(client, group, &folder).await;
    }
    if has_topic && client.chance(20) {
        lose_the_id_file(client, group).await;
    }
    if has_topic && client.chance(50) {
        client.with(|outside| outside.tiered.entry(group).or_default().asked = i64::MAX);
        switch(client, false).await;
        client.eventually(NO_ORPHANS, |outside| outside.state.tiers.disabled.keys().next().cloned()).await;
    }
    delete_topic(client).await;
    client
        .eventually(NO_ORPHANS, |outside| outside.store.names_in(&folder).first().map(|name| format!("{name} is left")))
        .await;
    client.with(|outside| {
        outside.check(OWN_OBJECTS, outside.store.names_in(&foreign).first().map(drop).ok_or(foreign.clone()))
    });
}

async fn delete_topic(client: &Client) {
    client.reach(|state| state.topics.contains_key(TOPIC).then(|| Command::DeleteTopic { name: TOPIC.into() })).await;
}

async fn await_readable(client: &Client, group: GroupId) {
    client.with(|outside| outside.awaited.insert(READABLE, "the store cannot be read".into()));
    while compare(client, group).await.is_none() {
        client.pause(50, 200).await;
    }
    client.with(|outside| outside.awaited.remove(READABLE));
}

/// Does what `muster tier configure` does on the node that it asks. Returns the store's id.
async fn probe(client: &Client, store: TierStore) -> Option<u64> {
    let probe = ProbeTierStore { store, sets_up: true };
    let id = client.on_some_node(|node| async move {
        <dyn Hosts>::call(&node.services, node.id(), node.port.now().mono.plus(Millis(60_000)), probe).await
    });
    id.await?.ok()
}

/// A rule of the bucket expires its oldest file, and the operator does what the alert says.
async fn lose_the_id_file(client: &Client, group: GroupId) {
    client.await_all_but(&[Workload::Tiers, Workload::Crowding]).await;
    let state = client.state();
    let is_kept = state.tiers.id_file.is_some() && !state.is_store_replaceable();
    let Some(store) = state.tiers.store.clone().filter(|_| is_kept) else { return };
    // The tables keep the words with which an alert was raised, so that of an outage must be gone.
    // A node that has stopped for good keeps its alert.
    let outage = |outside: &Outside| {
        let runs = |name: &str| outside.processes.keys().any(|node| outside.state.member_name(*node) == name);
        outside.state.alerts.keys().find(|key| key.kind == "tier_failing" && runs(&key.subject)).cloned()
    };
    client.eventually(NAMED, |outside| outage(outside).map(|key| format!("{key:?} outlasts its cause"))).await;
    client.lock().store.remove(ID_FILE);
    client.acted("id files of stores lost");
    let is_named =
        |state: &Metadata| state.alerts.values().any(|it| it.alert.summary.contains("`muster tier configure`"));
    client.eventually(NAMED, |outside| (!is_named(&outside.state)).then(|| "no alert names the way on".into())).await;
    client.with(|outside| outside.awaited.insert(READABLE, "the store's id is not written back".into()));
    while probe(client, store.clone()).await.is_none() {
        client.pause(500, 1_000).await;
    }
    await_readable(client, group).await;
}

async fn set_up_store(client: &Client) {
    while client.state().tiers.store.is_none() {
        if let Some(id) = probe(client, TierStore::default()).await {
            client
                .command(Command::ChangeTiers {
                    change: TierChange::Configure(Box::new(TierStore { id, ..TierStore::default() })),
                })
                .await;
        }
    }
}

/// Tries the command on a copy of the tables, because the run has only one store.
fn takes_another_store(state: &Metadata) -> Result<(), String> {
    let old = state.tiers.store.clone().expect("it was set up");
    let new = TierStore { id: !old.id, ..old };
    let configure = Command::ChangeTiers { change: TierChange::Configure(Box::new(new.clone())) };
    let mut tables = state.clone();
    let result = tables.apply(state.applied + 1, &CommandEnvelope::new(None, Wall(0), configure));
    (tables.tiers.store == Some(new)).then_some(()).ok_or(format!("nothing is uploaded, and the answer is {result:?}"))
}

/// The store loses the only copy of some records. No other workload could be judged after that, so they end first.
async fn back_up_without_an_object(client: &Client, group: GroupId, folder: &str) {
    client.await_all_but(&[Workload::Tiers, Workload::Crowding]).await;
    let offloaded = client.with(|outside| {
        let log = outside.tiered.get(&group)?;
        log.list.pieces.iter().rfind(|piece| log.start < piece.next && piece.next <= log.local_start).copied()
    });
    let Some(piece) = offloaded else { return };
    let path = format!("{folder}/{}", piece.object);
    let Some(object) = client.lock().store.remove(&path) else { return };
    super::backups::save_what_is_left(client).await;
    client.count("backups without a lost object");

    let title = client.state().partitions[&group].title();
    change_store(client).await;
    client.await_advice("tier_object_lost", &title, "put the object back", |_| true).await;
    client.lock().store.insert(path, object);
    client.await_cleared("tier_object_lost", &title).await;
    await_readable(client, group).await;
}

async fn switch(client: &Client, is_on: bool) {
    let settings = [
        (REMOTE_STORAGE, is_on.to_string()),
        (DELETE_ON_DISABLE, true.to_string()),
        ("retention.bytes", RETENTION_BYTES.to_string()),
        ("local.retention.bytes", [0, 5_000, 10_000, 40_000][client.below(4) as usize].to_string()),
        ("segment.bytes", 2_500.to_string()),
        ("segment.ms", 500.to_string()),
    ];
    let changes = settings.map(|(key, value)| (key.to_owned(), Some(value))).into();
    let configure = Command::ConfigureTopic { name: TOPIC.into(), changes, replace: false };
    client.reach(|state| (state.topics[TOPIC].is_tiered() != is_on).then(|| configure.clone())).await;
}

async fn write(client: &Client, group: GroupId) {
    let mut values = 0..;
    while !client.is_closing() {
        let values = Vec::from_iter(values.by_ref().take(1 + client.below(30) as usize));
        let batches = vec![records::encode(&values, 0, Producer::NONE)];
        if let Some(Reply::Produced { base_offset, .. }) =
            client.ask(group, Request::Produce(Produce { group, acks: Acks::All, batches })).await
            && client.below(400) == 0
        {
            let offset = (base_offset - client.below(300) as i64).max(0);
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
            outside.hosts.values_mut().filter(|_| is_last).for_each(|host| host.lacks_store = false);
        });
        if is_last {
            return;
        }
        client.pause(0, 2_000).await;
    }
}

/// Deletes or alters objects whose records are on the disks. No node can know of a loss just after its look, so objects that were read stay.
async fn lose_objects(client: &Client, group: GroupId, folder: &str) {
    while !client.is_closing() {
        client.pause(50, 300).await;
        let unseen = client.with(|outside| {
            let log = outside.tiered.get(&group).filter(|_| outside.state.cluster_version >= ClusterVersion::V6)?;
            let is_unseen =
                |piece: &&Piece| piece.base >= log.local_start && !outside.store.has_shown(piece.base..piece.next);
            log.list.pieces.iter().find(is_unseen).copied()
        });
        if let Some(piece) = unseen
            && client.fault("objects lost", 50)
        {
            let is_altered = !piece.is_page() && client.fault("objects altered", 500);
            client.with(|outside| {
                let path = format!("{folder}/{}", piece.object);
                // The list at the object's end stays sound.
                if is_altered {
                    outside.store.alter(&path, piece.position as usize);
                } else {
                    outside.store.remove(&path);
                }
                let log = outside.tiered.entry(group).or_default();
                log.lost.push(piece);
                log.has_had_losses = true;
            });
        }
    }
}

/// The cluster turns out to be an old copy: the store has objects that the original has added since.
async fn meet_the_original(client: &Client, group: GroupId, folder: &str) {
    let paths = client.with(|outside| {
        let list = outside.tiered.entry(group).or_default().list.clone();
        // The copy was taken after all revivals of the partition.
        let recovery = outside.state.partitions[&group].revivals().into();
        let object = |later| ObjectName {
            recovery,
            base: list.start,
            next: list.end(),
            revision: list.revision + later,
            ..Default::default()
        };
        let paths = [0, 10].map(|later| format!("{folder}/{}", object(later)));
        paths.iter().for_each(|path| outside.store.insert(path.clone(), Vec::new()));
        paths
    });
    client.acted("old copies of a cluster started");
    let is_named = |outside: &Outside| outside.state.alerts.values().any(|it| it.alert.summary.contains("old copy"));
    change_store(client).await;
    let check_spared = |outside: &mut Outside| {
        let deleted = paths.iter().find(|path| !outside.store.contains(path));
        outside.check(OWN_OBJECTS, deleted.map_or(Ok(()), |path| Err(format!("{path} was the original's"))));
    };
    client
        .eventually(NAMED, |outside| {
            check_spared(outside);
            (!is_named(outside)).then(|| "no alert says that the cluster is a copy".to_owned())
        })
        .await;
    if client.state().cluster_version >= ClusterVersion::V6 && client.chance(40) {
        delete_topic(client).await;
        client.pause(1_000, 1_000).await;
        client.with(check_spared);
        client.acted("topics deleted on an old copy");
    }
    client.with(|outside| paths.iter().for_each(|path| drop(outside.store.remove(path))));
    client.eventually(NAMED, |outside| is_named(outside).then(|| "the alert outlasts its cause".to_owned())).await;
}

/// Gives the store other settings, after which its folders are audited.
async fn change_store(client: &Client) {
    let old = client.state().tiers.store.clone().expect("it was set up");
    let new = TierStore { virtual_host: !old.virtual_host, ..old };
    let configure = Command::ChangeTiers { change: TierChange::Configure(Box::new(new.clone())) };
    client.reach(|state| (state.tiers.store.as_ref() != Some(&new)).then(|| configure.clone())).await;
    client.acted("stores changed");
}

/// Each revision of the list has added at most one object. One from before a revival stays while its offsets are retained.
fn surplus(outside: &Outside, group: GroupId, folder: &str) -> Option<String> {
    let log = outside.tiered.get(&group)?;
    let objects = Vec::from_iter(outside.store.names_in(folder).into_iter().filter_map(ObjectName::parse));
    let revivals = u64::from(outside.state.partitions.get(&group).map_or(0, PartitionRecord::revivals));
    let mut revisions = BTreeSet::new();
    let mut is_second = |it: &ObjectName| it.recovery == revivals && !revisions.insert(it.revision);
    if let Some(object) = objects.iter().find(|it| it.next <= log.start || is_second(it)) {
        return Some(format!("{object} is left"));
    }
    let (last, _) = log.batches.range(log.start..).next_back()?;
    objects.iter().all(|it| it.next <= *last).then(|| format!("offset {last} is not uploaded"))
}

/// Reads all listed records on some node. It is `None` if that fails for a reason that passes.
pub(super) async fn compare(client: &Client, group: GroupId) -> Option<()> {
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
                // The records are on the disks, or have been uploaded again.
                Err(_) if log.has_had_losses && (offset >= log.local_start || log.list.revision > tier.revision) => {
                    return None;
                }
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
