//! Finds out where the nodes listen, so that guests can be kept from there.
//!
//! The table of members is not enough: it lacks the schema registry's port, and a listener on 0.0.0.0 has addresses that
//! nobody advertises. So each node is asked too. The answers are kept in a file, because a daemon that has just started
//! has an old table and may not reach everybody, and must not open what its predecessor had closed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use base::NodeId;
use futures::future::join_all;
use guestnet::protocol::{self, Guard};
use metadata::{Metadata, NodeRecord};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::addresses::local_addresses;
use crate::handle::NodeHandle;
use crate::vms::host::VmHost;
use workers::Services;

const SERVICE: &str = "network.listeners";
const FILE: &str = "node-ports";
/// For a node's answer, and for resolving a name that it advertises.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// After a change of the members, the pause between rounds doubles from the one to the other.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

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
        Survey { handle: host.handle.clone(), services: host.services.clone(), file, ports: host.ports.clone() }
    }

    pub async fn run(self, results: watch::Sender<Option<Guard>>) {
        let stored = tokio::fs::read(&self.file).await.unwrap_or_default();
        let mut known: BTreeMap<NodeId, Guard> = wire::decode(&stored).unwrap_or_default();
        let (mut view, mut pause) = (self.handle.metadata.clone(), PAUSE_MIN);
        loop {
            let (metadata, before) = (self.handle.metadata(), known.clone());
            for (node, found, complete) in join_all(metadata.nodes.values().map(|node| self.examine(node))).await {
                if complete {
                    known.remove(&node);
                }
                known.entry(node).or_default().extend(&found);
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
            // A node that starts gets a new session, and may listen elsewhere.
            let members =
                |metadata: &Metadata| (metadata.nodes.clone(), metadata.sessions.get_max().map(|(id, _)| *id));
            let (nodes, session) = members(&metadata);
            drop(metadata);
            let changed = view.wait_for(|metadata| {
                let now = members(metadata);
                !now.0.ptr_eq(&nodes) || now.1 != session
            });
            pause = match timeout(pause, changed).await {
                Ok(Ok(_)) => PAUSE_MIN,
                Ok(Err(_)) => return,
                Err(_) => PAUSE_MAX.min(pause * 2),
            };
        }
    }

    /// What a node says and what it advertises, and whether all of that could be found out.
    async fn examine(&self, record: &NodeRecord) -> (NodeId, Guard, bool) {
        let (node, address) = (record.member.node, &record.member.address);
        let ask = async { protocol::read::<Guard>(&mut self.services.open(node, SERVICE).await?).await };
        let advertised: Vec<&String> = address.direct.iter().chain([&address.kafka, &address.api]).collect();
        let resolve = advertised.iter().map(|text| timeout(ANSWER_WITHIN, tokio::net::lookup_host((*text).clone())));
        let resolve = join_all(resolve);
        let (answer, resolved) = tokio::join!(timeout(ANSWER_WITHIN, ask), resolve);
        let complete = matches!(answer, Ok(Ok(_))) && resolved.iter().all(|found| matches!(found, Ok(Ok(_))));
        let mut guard = answer.ok().and_then(Result::ok).unwrap_or_default();
        guard.ports.extend(advertised.iter().filter_map(|text| text.rsplit_once(':')?.1.parse::<u16>().ok()));
        for found in resolved.into_iter().flatten().flatten().flatten() {
            if let IpAddr::V4(address) = found.ip().to_canonical() {
                guard.addresses.insert(address);
            }
        }
        (node, guard, complete)
    }

    /// Not synced: no guest outlives a power cut.
    async fn store(&self, known: &BTreeMap<NodeId, Guard>) -> io::Result<()> {
        let fresh = self.file.with_extension("new");
        tokio::fs::write(&fresh, wire::encode(known)).await?;
        tokio::fs::rename(&fresh, &self.file).await
    }
}
