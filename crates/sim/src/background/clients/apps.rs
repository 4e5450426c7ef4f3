//! Updates and scales an app and drains nodes, while clients connect to its replicas.

use base::{Millis, NodeId};
use compute::app::{AppRecord, AppSpec, Route, Tls};
use compute::{Policy, Restart, VmOptions, VmSpec};
use futures::FutureExt;
use metadata::balancing::{Choice, NotConnected, ReplicaSearch};
use metadata::cluster_settings::DRAIN_LIVE;
use metadata::{AppChange, Command, Metadata, NodeLifecycle};
use ports::Core;
use workers::ports::Node;

use super::Client;
use crate::background::process::ProcessHandle;
use crate::check::background::apps::{BROKEN_PATH, CERTIFIED, CONVERGES, ready};

const NAME: &str = "shop";
const PATIENCE: Millis = Millis(1_500);

fn command(change: AppChange) -> Command {
    Command::ChangeApp { name: NAME.into(), change }
}

fn revision(state: &Metadata, path: &str, stop_first: bool) -> Command {
    let policy = Policy { failover: true, restart: Restart::Always, ..Policy::default() };
    let options = Some(Box::new(VmOptions { policy, ..VmOptions::default() }));
    let vm = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options };
    let spec = AppSpec {
        routes: vec![Route { host: NAME.into(), path: String::new(), redirect: None }],
        tls: Some(Tls::Acme),
        ready_path: Some(path.into()),
        ready_timeout_ms: 4_000,
        drain_timeout_ms: 3_000,
        stop_first,
        ..AppSpec::new(vm)
    };
    let app = state.apps.get(NAME);
    command(AppChange::Deploy {
        after: app.map_or(0, AppRecord::last_revision),
        spec: Box::new(spec),
        count: app.map_or(2, |app| app.count),
    })
}

/// In half of the runs, drains replace replicas instead of moving them live.
pub async fn deploy(client: Client, seed: u64) {
    client.reach(|state| (!state.apps.contains_key(NAME)).then(|| revision(state, "/", false))).await;
    while !client.with(|outside| outside.calm) {
        client.pause(500, 6_000).await;
        let state = client.state();
        let app = &state.apps[NAME];
        if app.failed.is_some() && app.stable.is_some() {
            client.count("revisions rolled back");
        }
        let next = match client.below(6) {
            0 => command(AppChange::Scale(1 + client.below(5) as u32)),
            1 => {
                if seed % 8 < 4 && state.cluster_setting(DRAIN_LIVE) != Some(false) {
                    let changes = vec![(DRAIN_LIVE.into(), Some("false".into()))];
                    client.command(Command::ConfigureCluster { changes }).await;
                }
                drain_a_node(&client).await;
                continue;
            }
            2 | 3 if app.stable.is_some() => revision(&state, BROKEN_PATH, client.chance(30)),
            _ => revision(&state, "/", client.chance(30)),
        };
        client.command(next).await;
    }
    while !client.is_closing() {
        client.pause(100, 200).await;
    }
    client.eventually(CONVERGES, |outside| unsettled(&outside.state)).await;
    client.count("apps settled");
    let certificate = |state: &Metadata| state.acme.hosts.get(NAME)?.certificate.clone();
    let old = certificate(&client.state());
    client
        .eventually(CERTIFIED, |outside| {
            (certificate(&outside.state) == old).then(|| format!("{:?}", outside.state.acme))
        })
        .await;
    client.reach(|state| state.apps.get(NAME).filter(|app| !app.deleting).map(|_| command(AppChange::Delete))).await;
    client
        .eventually(CONVERGES, |outside| {
            let state = &outside.state;
            let left = state
                .apps
                .keys()
                .chain(state.vm_names.keys())
                .chain(state.topics.keys())
                .find(|name| name.contains(NAME))?;
            Some(format!("{left} outlasts the deletion"))
        })
        .await;
}

fn unsettled(state: &Metadata) -> Option<String> {
    let app = &state.apps[NAME];
    let is_uniform =
        app.replicas.len() == app.count as usize && app.replicas.values().all(|it| it.revision == app.target);
    let is_settled = app.stable == Some(app.target) && is_uniform && ready(state, app) == app.count;
    (!is_settled).then(|| format!("{} of revision {} are wanted: {:?}", app.count, app.target, app.replicas))
}

pub(super) async fn drain_a_node(client: &Client) {
    let Some(node) = client.some_member() else { return };
    client.command(Command::DrainNode { node, drain: true }).await;
    client.count("nodes drained under an app");
    client.pause(1_000, 4_000).await;
    let is_draining =
        |state: &Metadata| state.nodes.get(&node).is_some_and(|it| it.lifecycle == NodeLifecycle::Draining);
    client.reach(|state| is_draining(state).then_some(Command::DrainNode { node, drain: false })).await;
}

/// Each client enters at some node, which sends it to a replica by its own tables.
pub async fn connect(client: Client) {
    while !client.is_closing() {
        client.pause(10, 100).await;
        let Some(entrance) = client.some_member().and_then(|node| process_of(&client, node)) else { continue };
        if entrance.port.metadata().apps.contains_key(NAME) {
            entrance.port.spawn(find_replica(Client(client.0.clone()), entrance.clone()).boxed());
        }
    }
}

fn process_of(client: &Client, node: NodeId) -> Option<ProcessHandle> {
    client.with(|outside| outside.processes.get(&node).cloned())
}

/// The connection lives in the process of the replica's node.
async fn find_replica(client: Client, entrance: ProcessHandle) {
    let mut search = ReplicaSearch::new(PATIENCE, client.below(u64::MAX));
    let mut waited = Millis(0);
    loop {
        let tables = entrance.port.metadata();
        let endpoints = tables.apps.get(NAME).map(|app| tables.endpoints(app, |_| Some(80))).unwrap_or_default();
        let endpoint = match search.next(waited, endpoints.into_iter().map(|endpoint| (endpoint, 0))) {
            Choice::Try(endpoint) => endpoint,
            Choice::Wait(pause) => {
                client.pause(pause.0, pause.0).await;
                waited.0 += pause.0;
                continue;
            }
            Choice::GiveUp(_) => return client.count("clients without a replica"),
        };
        let entered = process_of(&client, endpoint.node)
            .and_then(|host| Some((host.gates.enter(&*host.port, endpoint.guest)?, host)));
        let Some((place, host)) = entered else {
            search.missed(endpoint, NotConnected::Unavailable);
            continue;
        };
        client.count(if endpoint.is_retired { "connections to last replicas" } else { "connections to replicas" });
        let connection = client.with(|outside| outside.apps.connections.entry(endpoint.guest).or_default().clone());
        // Some connections are those of a pool.
        let longest_ms = if client.chance(3) { 4_000 } else { 600 };
        let held = async move {
            client.pause(1, longest_ms).await;
            drop((connection, place));
        };
        return host.port.spawn(held.boxed());
    }
}
