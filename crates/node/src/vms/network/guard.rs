//! Finds out where the nodes listen, so that guests can be kept from there.
//!
//! The table of members is not enough: it lacks the schema registry's port, and a listener on 0.0.0.0 has addresses that
//! nobody advertises. So each node is asked too. The answers are kept in a file, because a daemon that has just started
//! has an old table and may not reach everybody, and must not open what its predecessor had closed.
//! In a large cluster the leader of `__meta` asks for all, because every node would otherwise keep a connection to every other.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::{GroupId, NodeId, SessionId};
use futures::future::join_all;
use guestnet::protocol::{self, Guard};
use imbl::OrdMap;
use metadata::{Metadata, NodeRecord};
use tokio::io::AsyncWriteExt;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use crate::addresses::local_addresses;
use crate::handle::NodeHandle;
use crate::vms::host::VmHost;
use workers::Services;

const SERVICE: &str = "network.listeners";
/// The answers of all nodes.
const SERVICE_OF_ALL: &str = "network.listeners.all";
const FILE: &str = "node-ports";
/// For a node's answer, and for resolving a name that it advertises.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// After a change of the members, the pause between rounds doubles from the one to the other.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The leader gives the same answers again for this long, unless the members have changed.
const REUSED_FOR: Duration = Duration::from_secs(10);

/// By node. A node that has not answered is missing.
type Answers = BTreeMap<NodeId, Guard>;

/// The members, and their latest session: a node that starts gets a new one, and may listen elsewhere.
struct Members(OrdMap<NodeId, NodeRecord>, Option<SessionId>);

impl Members {
    fn of(tables: &Metadata) -> Members {
        Members(tables.nodes.clone(), tables.sessions.get_max().map(|(id, _)| *id))
    }

    fn are_those_of(&self, tables: &Metadata) -> bool {
        let Members(nodes, session) = Members::of(tables);
        self.0.ptr_eq(&nodes) && self.1 == session
    }
}

#[derive(Clone)]
pub(super) struct Survey {
    handle: NodeHandle,
    services: Services,
    file: PathBuf,
    ports: BTreeSet<u16>,
}

impl Survey {
    /// Answers the surveys of all nodes.
    pub fn serve(host: &VmHost<'_>) -> Survey {
        let ports = host.ports.clone();
        host.services.serve(SERVICE, move |_, mut stream| {
            let ports = ports.clone();
            async move {
                let routes = tokio::fs::read_to_string("/proc/self/net/fib_trie").await.unwrap_or_default();
                stream.write_all(&protocol::encode(&Guard { addresses: local_addresses(&routes), ports })).await?;
                stream.shutdown().await
            }
        });
        let file = host.config.data_dir.join(FILE);
        let survey =
            Survey { handle: host.handle.clone(), services: host.services.clone(), file, ports: host.ports.clone() };
        survey.serve_answers_of_all();
        survey
    }

    fn serve_answers_of_all(&self) {
        let survey = self.clone();
        let latest = Arc::new(Mutex::new(None::<(Members, Instant, Answers)>));
        self.services.serve(SERVICE_OF_ALL, move |_, mut stream| {
            let survey = survey.clone();
            let latest = latest.clone();
            async move {
                let arrived = Instant::now();
                let mut latest = latest.lock().await;
                let tables = survey.handle.metadata();
                let reusable = latest.take().filter(|(members, at, answers)| {
                    let life = if answers.len() == tables.nodes.len() { REUSED_FOR } else { PAUSE_MIN };
                    *at >= arrived || members.are_those_of(&tables) && at.elapsed() < life
                });
                let (_, _, answers) = latest.insert(match reusable {
                    Some(known) => known,
                    None => {
                        let began = Instant::now();
                        (Members::of(&tables), began, survey.ask_each(tables.nodes.keys().copied().collect()).await)
                    }
                });
                let answers = answers.clone();
                drop(latest);
                for answer in answers {
                    stream.write_all(&protocol::encode(&answer)).await?;
                }
                stream.shutdown().await
            }
        });
    }

    async fn ask_each(&self, nodes: Vec<NodeId>) -> Answers {
        let ask = async |node: NodeId| {
            let answer = async { protocol::read::<Guard>(&mut self.services.open(node, SERVICE).await?).await };
            Some((node, timeout(ANSWER_WITHIN, answer).await.ok()?.ok()?))
        };
        join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// A node that runs is asked directly if the leader has no answer from it. Its ports would stay open otherwise.
    async fn ask_all(&self, tables: &Metadata) -> Answers {
        let mut answers = if tables.is_large() { self.ask_leader().await } else { Answers::new() };
        let is_asked =
            |node: &NodeId| !answers.contains_key(node) && (!tables.is_large() || self.handle.views.is_up(*node));
        let rest = tables.nodes.keys().copied().filter(is_asked).collect();
        answers.extend(self.ask_each(rest).await);
        answers
    }

    async fn ask_leader(&self) -> Answers {
        let mut answers = Answers::new();
        let read = async {
            let leader = self.handle.leader(GroupId::META)?.leader?;
            let mut stream = self.services.open(leader, SERVICE_OF_ALL).await.ok()?;
            while let Ok((node, guard)) = protocol::read::<(NodeId, Guard)>(&mut stream).await {
                answers.insert(node, guard);
            }
            Some(())
        };
        // The leader may have to finish an earlier round first.
        let _ = timeout(3 * ANSWER_WITHIN, read).await;
        answers
    }

    pub async fn run(self, results: watch::Sender<Option<Guard>>) {
        let stored = tokio::fs::read(&self.file).await.unwrap_or_default();
        let mut known: BTreeMap<NodeId, Guard> = wire::decode(&stored).unwrap_or_default();
        let (mut view, mut pause) = (self.handle.metadata.clone(), PAUSE_MIN);
        loop {
            let (metadata, before) = (self.handle.metadata(), known.clone());
            let (mut answers, advertised) =
                tokio::join!(self.ask_all(&metadata), join_all(metadata.nodes.values().map(advertised)));
            for (node, (advertised, is_resolved)) in metadata.nodes.keys().zip(advertised) {
                let answer = answers.remove(node);
                if answer.is_some() && is_resolved {
                    known.remove(node);
                }
                let found = known.entry(*node).or_default();
                answer.iter().chain([&advertised]).for_each(|part| found.extend(part));
            }
            known.retain(|node, _| !metadata.departed.contains_key(node));
            let mut guard = Guard { ports: self.ports.clone(), ..Guard::default() };
            known.values().for_each(|node| guard.extend(node));
            results.send_if_modified(|last| last.replace(guard.clone()) != Some(guard));
            if known != before
                && let Err(error) = self.store(&known).await
            {
                tracing::warn!(%error, file = %self.file.display(), "cannot store which ports are closed to guests");
            }
            let members = Members::of(&metadata);
            let is_large = metadata.is_large();
            drop(metadata);
            if is_large {
                // When many nodes start, the leader would otherwise be asked by all of them for each.
                tokio::time::sleep(PAUSE_MIN).await;
            }
            let changed = view.wait_for(|metadata| !members.are_those_of(metadata));
            pause = match timeout(pause, changed).await {
                Ok(Ok(_)) => PAUSE_MIN,
                Ok(Err(_)) => return,
                Err(_) => PAUSE_MAX.min(pause * 2),
            };
        }
    }

    /// Not synced: no guest outlives a power cut.
    async fn store(&self, known: &BTreeMap<NodeId, Guard>) -> io::Result<()> {
        let fresh = self.file.with_extension("new");
        tokio::fs::write(&fresh, wire::encode(known)).await?;
        tokio::fs::rename(&fresh, &self.file).await
    }
}

/// The addresses and ports that a node advertises, and whether all its names could be resolved.
async fn advertised(record: &NodeRecord) -> (Guard, bool) {
    let address = &record.member.address;
    let texts: Vec<&String> = address.direct.iter().chain([&address.kafka, &address.api]).collect();
    let resolved =
        join_all(texts.iter().map(|text| timeout(ANSWER_WITHIN, tokio::net::lookup_host((*text).clone())))).await;
    let is_resolved = resolved.iter().all(|found| matches!(found, Ok(Ok(_))));
    let ports = texts.iter().filter_map(|text| text.rsplit_once(':')?.1.parse::<u16>().ok()).collect();
    let mut guard = Guard { ports, ..Guard::default() };
    for found in resolved.into_iter().flatten().flatten().flatten() {
        if let IpAddr::V4(address) = found.ip().to_canonical() {
            guard.addresses.insert(address);
        }
    }
    (guard, is_resolved)
}
