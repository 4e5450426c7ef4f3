//! Visits an app that sleeps and scales, writes to its topic, stops it, and updates its folder.
//!
//! One thing happens at a time, so that no later client makes up for a wake that was lost.

use compute::app::scaling::Scaling;
use compute::app::{AppRecord, AppSpec};
use compute::{FolderMount, Policy, Restart, VmOptions, VmSpec};
use coordinator::{Commit, CommittedOffset, GroupsReply, GroupsRequest, Member, TopicCommit};
use engine::{Reply, Request};
use futures::future::{join, join_all};
use metadata::{AppChange, Command, CoordinatorKind, Metadata};

use super::{Client, images};
use crate::check::background::apps::ready;
use crate::check::background::sleep::{CONSUMED, FOLLOWS, SERVED, Visit};

/// Of the app, its topic and its group.
const NAME: &str = "sleeper";
/// An offset in this topic makes the group exist, as joining it would.
const OTHER_TOPIC: &str = "sleeper-joined";

fn command(change: AppChange) -> Command {
    Command::ChangeApp { name: NAME.into(), change }
}

fn revision(state: &Metadata) -> Command {
    let policy = Policy { failover: true, restart: Restart::Always, ..Policy::default() };
    let mut options = VmOptions { policy, ..VmOptions::default() };
    options.disks.folders = state
        .images
        .iter()
        .next()
        .map(|(name, it)| vec![FolderMount { name: name.clone(), image: it.image.clone(), path: "/etc".into() }]);
    let vm = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(Box::new(options)) };
    let scaling = Scaling {
        sleep_after_ms: Some(1_000),
        replicas_max: Some(3),
        target_requests: Some(2),
        group: Some(NAME.into()),
        topics: vec![NAME.into()],
        ..Scaling::default()
    };
    // A replica that has moved takes all of its drain timeout, and its node has to leave before the run ends.
    let spec =
        AppSpec { ready_port: Some(80), drain_timeout_ms: 5_000, scaling: Some(Box::new(scaling)), ..AppSpec::new(vm) };
    command(AppChange::Deploy {
        after: state.apps.get(NAME).map_or(0, AppRecord::last_revision),
        spec: Box::new(spec),
        count: 1,
    })
}

fn ready_replicas(state: &Metadata) -> u32 {
    state.apps.get(NAME).map_or(0, |app| ready(state, app))
}

pub async fn run(client: Client) {
    client.create_topic(NAME, 0x51).await;
    client.create_topic(OTHER_TOPIC, 0x52).await;
    client.reach(|state| (!state.apps.contains_key(NAME)).then(|| revision(state))).await;
    join(act(&client), consume(&client)).await;
}

async fn act(client: &Client) {
    let mut updates = 0;
    while !client.with(|outside| outside.calm) {
        if client.chance(70) {
            until_asleep(client).await;
        }
        client.pause(0, 4_000).await;
        match client.below(8) {
            0 => {
                updates += 1;
                images::import(client, updates).await;
                client.command(revision(&client.state())).await;
                client.reach(images::delete_name).await;
            }
            1 => stop_for_a_while(client).await,
            2 | 3 => write_record(client).await,
            _ => visit(client, 1, if client.chance(50) { 100 } else { 20_000 }).await,
        }
    }
    while !client.is_closing() {
        client.pause(100, 200).await;
    }
    join_all((0..8).map(|_| visit(client, 3, 0))).await;
    until_asleep(client).await;
    client.count("apps grown and put to sleep");
    client.reach(|state| state.apps.get(NAME).filter(|app| !app.deleting).map(|_| command(AppChange::Delete))).await;
}

async fn until_asleep(client: &Client) {
    client
        .eventually(FOLLOWS, |outside| {
            let app = &outside.state.apps[NAME];
            (app.wanted() > 0 || !app.replicas.is_empty()).then(|| format!("it is idle, but has {:?}", app.replicas))
        })
        .await;
}

/// Unlike a `Scale`, a `Deploy` that seemed lost cannot stop the app again later.
async fn stop_for_a_while(client: &Client) {
    let with_count = |state: &Metadata, count| {
        let app = &state.apps[NAME];
        command(AppChange::Deploy { after: app.last_revision(), spec: Box::new(app.spec().clone()), count })
    };
    client.reach(|state| (state.apps[NAME].count > 0).then(|| with_count(state, 0))).await;
    visit(client, 0, 5_000).await;
    client.reach(|state| (state.apps[NAME].count == 0).then(|| with_count(state, 1))).await;
}

/// A client enters at some node, waits for so many replicas, and stays for some time. It dies with that node.
async fn visit(client: &Client, replicas: u32, stay_ms: u64) {
    let visitor = Client(client.0.clone());
    client
        .on_some_node(|node| async move {
            let _counted = node.clients.enter(NAME);
            let _visit = visitor.with(|outside| {
                outside.visits.begin(Visit { node: node.id(), version: outside.state.apps[NAME].version })
            });
            if visitor.state().apps[NAME].is_asleep() {
                visitor.count("clients of sleeping apps");
            }
            visitor
                .eventually(SERVED, |outside| {
                    let waits =
                        ready_replicas(&outside.state) < replicas && outside.state.nodes.contains_key(&node.id());
                    waits.then(|| {
                        format!("a client waits for {replicas} replicas, after {:?}", outside.state.apps[NAME].scaled)
                    })
                })
                .await;
            visitor.pause(0, stay_ms).await;
        })
        .await;
    client.with(|outside| outside.awaited.remove(SERVED));
}

async fn write_record(client: &Client) {
    let Some(end) = client.append(NAME, vec!["work".into()]).await else { return };
    client.with(|outside| outside.awaited.insert(CONSUMED, format!("the records below {end} are not read")));
    while committed(client).await.flatten() < Some(end) {
        client.pause(200, 400).await;
    }
    client.with(|outside| outside.awaited.remove(CONSUMED));
    client.count("records consumed by sleeping apps");
}

/// The program of the replicas. Like librdkafka, it commits nothing before its first record.
async fn consume(client: &Client) {
    while client.state().apps.contains_key(NAME) {
        client.pause(300, 900).await;
        let state = client.state();
        if ready_replicas(&state) == 0 {
            continue;
        }
        let Some(start) = committed(client).await else { continue };
        if start.is_none() && state.apps[NAME].scaled.as_ref().is_some_and(|it| it.reason.starts_with("a record")) {
            client.with(|outside| {
                outside.check(CONSUMED, Err("without an offset, it begins behind the record that woke it".into()))
            });
        }
        if start.is_none() {
            commit(client, OTHER_TOPIC, 0).await;
        }
        let offset = client.read_all(NAME).await.len() as i64;
        if offset > start.unwrap_or(0) {
            commit(client, NAME, offset).await;
        }
    }
}

async fn commit(client: &Client, name: &str, offset: i64) {
    let committed = CommittedOffset {
        offset,
        leader_epoch: -1,
        metadata: String::new(),
        committed: 0,
        expires: Some(i64::MAX - 1),
    };
    let topic = TopicCommit {
        topic: name.into(),
        topic_id: client.state().topics[name].topic_id,
        partitions: [(0, committed)].into(),
    };
    let member = Member { group: NAME.into(), generation: -1, ..Member::default() };
    ask_coordinator(client, GroupsRequest::Commit(Commit { member, topics: vec![topic] })).await;
}

/// The outer `None` stands for no answer.
async fn committed(client: &Client) -> Option<Option<i64>> {
    let request = GroupsRequest::Offsets { group: NAME.into(), topics: None };
    let Reply::Groups(GroupsReply::Offsets(offsets)) = ask_coordinator(client, request).await? else { return None };
    Some(offsets.get(NAME).and_then(|topic| topic.partitions.get(&0)).map(|committed| committed.offset))
}

async fn ask_coordinator(client: &Client, request: GroupsRequest) -> Option<Reply> {
    let group = client.state().coordinator(CoordinatorKind::ConsumerGroups, NAME)?;
    client.ask(group, Request::Groups { group, request }).await
}
