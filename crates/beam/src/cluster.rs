//! The nodes of one Erlang cluster, and the connections to them.
//!
//! Nothing runs in the background but the connections themselves. A request connects if it has to, and every answer names
//! the node's peers, which is how the cluster is discovered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::error::quoted;
use crate::events::listed;
use crate::limits::{FORGET_AFTER, NODES_MAX, SCANS_MAX, TRACES_MAX};
use crate::protocol::connection::Connection;
use crate::protocol::handshake::IfNameInUse;
use crate::protocol::{connect, time_until};
use crate::restarts::RestartCounts;
use crate::scripts::{Output, Running, Script, source};
use crate::stopped::Expectations;
use crate::term::Term;
use crate::{Config, Error, NodeName};

/// An Erlang cluster. Clones share the connections, which close when the last one is dropped.
///
/// Every request takes one timeout for all that it does. Dropping its future ends its work on the nodes.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    config: Config,
    members: Mutex<BTreeMap<NodeName, Known>>,
    expectations: Mutex<Expectations>,
    is_discovered: AtomicBool,
    traces: Arc<Semaphore>,
    closed: CancellationToken,
}

/// Dropping this closes the connection.
struct Known {
    member: Arc<Member>,
    /// When it last answered, or was seen by a node that did.
    seen: Instant,
}

struct Member {
    connection: tokio::sync::Mutex<Option<Arc<Connection>>>,
    scans: Semaphore,
    restarts: Mutex<RestartCounts>,
    forgotten: CancellationToken,
}

impl Drop for Known {
    fn drop(&mut self) {
        self.member.forgotten.cancel();
    }
}

pub(crate) type Answers = BTreeMap<NodeName, Result<Term, Error>>;

/// The deadline of a first step, which must leave time for the second even if a node is silent.
pub(crate) fn halfway_to(deadline: Instant) -> Instant {
    deadline - time_until(deadline) / 2
}

impl Cluster {
    /// Does not connect yet.
    #[must_use]
    pub fn new(config: Config) -> Self {
        let seeds: Vec<_> = config.seeds.iter().map(|seed| seed.node.clone()).collect();
        let cluster = Self(Arc::new(Shared {
            config,
            members: Mutex::default(),
            expectations: Mutex::default(),
            is_discovered: false.into(),
            traces: Arc::new(Semaphore::new(TRACES_MAX)),
            closed: CancellationToken::new(),
        }));
        cluster.remember(seeds);
        cluster
    }

    /// Adds nodes as if they had just been discovered.
    pub fn remember(&self, nodes: impl IntoIterator<Item = NodeName>) {
        let (mut members, seen) = (self.0.members.lock(), Instant::now());
        for node in nodes {
            if let Some(known) = members.get_mut(&node) {
                known.seen = seen;
            } else if members.len() < NODES_MAX {
                let forgotten = self.0.closed.child_token();
                let member = Arc::new(Member {
                    connection: None.into(),
                    restarts: Mutex::default(),
                    scans: Semaphore::new(SCANS_MAX),
                    forgotten,
                });
                members.insert(node, Known { member, seen });
            }
        }
    }

    /// Stops asking a node, until another node sees it again. Returns whether it was known.
    pub fn forget(&self, node: &NodeName) -> bool {
        self.0.members.lock().remove(node).is_some()
    }

    /// The seeds and the discovered nodes, by name.
    #[must_use]
    pub fn known(&self) -> Vec<NodeName> {
        self.0.members.lock().keys().cloned().collect()
    }

    /// Closes all connections for good, which ends all requests and traces.
    pub fn close(&self) {
        self.0.closed.cancel();
    }

    pub(crate) fn traces(&self) -> Arc<Semaphore> {
        self.0.traces.clone()
    }

    pub(crate) fn expectations(&self) -> MutexGuard<'_, Expectations> {
        self.0.expectations.lock()
    }

    pub(crate) fn with_restarts<T>(&self, node: &str, act: impl FnOnce(&mut RestartCounts) -> T) -> Option<T> {
        Some(act(&mut self.member(&node.parse().ok()?).ok()?.restarts.lock()))
    }

    /// Muster connects only to members, never to a host that a request merely names.
    fn member(&self, node: &NodeName) -> Result<Arc<Member>, Error> {
        let member = self.0.members.lock().get(node).map(|known| known.member.clone());
        member.ok_or_else(|| self.no_such_node(node.as_str()))
    }

    fn no_such_node(&self, name: &str) -> Error {
        Error::NotFound(format!("there is no node {}; the nodes are {}", quoted(name), listed(self.known())))
    }

    async fn connection(&self, node: &NodeName, deadline: Instant) -> Result<Arc<Connection>, Error> {
        let member = self.member(node)?;
        let slot = timeout_at(deadline, member.connection.lock()).await;
        let mut slot = slot.map_err(|_| Error::Silent { node: node.to_string() })?;
        if let Some(connection) = slot.as_ref().filter(|connection| connection.is_open()) {
            return Ok(connection.clone());
        }
        let connecting = connect(&self.0.config, node, IfNameInUse::Replace, deadline);
        match member.forgotten.run_until_cancelled(Box::pin(connecting)).await {
            Some(Ok(established)) => {
                Ok(slot.insert(Connection::start(established, member.forgotten.child_token())).clone())
            }
            Some(Err(cause)) => Err(Error::Connect { node: node.to_string(), cause }),
            None => Err(Error::Disconnected { node: node.to_string() }),
        }
    }

    pub(crate) async fn start(&self, node: &NodeName, script: &Script, deadline: Instant) -> Result<Running, Error> {
        match script.start(&self.connection(node, deadline).await?, deadline).await {
            // The connection was already dead. The script has not been sent, so it is safe to try again.
            Err(Error::Disconnected { .. }) => script.start(&self.connection(node, deadline).await?, deadline).await,
            started => started,
        }
    }

    pub(crate) async fn ask(&self, node: &NodeName, script: &Script, deadline: Instant) -> Result<Term, Error> {
        let member = self.member(node)?;
        let turn = if script.is_scan { timeout_at(deadline, member.scans.acquire()).await.map(Some) } else { Ok(None) };
        let _turn = turn.map_err(|_| Error::Busy(format!("{node}: earlier requests have not finished yet")))?;
        let mut running = self.start(node, script, deadline).await?;
        match timeout_at(deadline, running.next()).await {
            Ok(Output::Finished { result, peers }) => {
                self.remember(peers.into_iter().chain([node.clone()]));
                result
            }
            Ok(Output::Message(_)) => Err(Error::Unexpected { node: node.to_string(), reason: "a message".into() }),
            Err(_) => Err(Error::Timeout { node: node.to_string() }),
        }
    }

    /// Asks all nodes at once, including those that are discovered meanwhile.
    pub(crate) async fn ask_all(&self, script: &Script, deadline: Instant) -> Answers {
        let (mut asked, mut pending, mut answers) = (BTreeSet::new(), FuturesUnordered::new(), Answers::new());
        loop {
            for node in self.known() {
                if asked.insert(node.clone()) {
                    pending.push(async move { (self.ask(&node, script, deadline).await, node) });
                }
            }
            let Some((answer, node)) = pending.next().await else { break };
            answers.insert(node, answer);
        }
        // If no node answers, muster may be the one that is cut off, and needs every name to find its way back.
        if answers.values().any(Result::is_ok) {
            self.0.is_discovered.store(true, Ordering::Relaxed);
            self.forget_unseen(Instant::now());
        }
        answers
    }

    fn forget_unseen(&self, now: Instant) {
        let is_seed = |node: &NodeName| self.0.config.seeds.iter().any(|seed| seed.node == *node);
        self.0.members.lock().retain(|node, known| now < known.seen + FORGET_AFTER || is_seed(node));
    }

    /// Asks the node that a user has named, or all.
    pub(crate) async fn ask_some(
        &self,
        name: Option<&str>,
        script: &Script,
        deadline: Instant,
    ) -> Result<Answers, Error> {
        if name.is_none() {
            return Ok(self.ask_all(script, deadline).await);
        }
        let node = self.select_one(name, deadline).await?;
        let answer = self.ask(&node, script, deadline).await;
        Ok([(node, answer)].into())
    }

    /// The nodes with this name, in full or up to the `@`. All nodes without one. Never empty.
    pub(crate) async fn select(&self, name: Option<&str>, deadline: Instant) -> Result<Vec<NodeName>, Error> {
        let matches = |node: &NodeName| name.is_none_or(|name| name == node.as_str() || name == node.name());
        let is_certain = self.0.is_discovered.load(Ordering::Relaxed) || name.is_some_and(|name| name.contains('@'));
        if !is_certain || !self.known().iter().any(matches) {
            self.ask_all(&Script::new(source!("peers")), halfway_to(deadline)).await;
        }
        let nodes: Vec<_> = self.known().into_iter().filter(matches).collect();
        if nodes.is_empty() { Err(self.no_such_node(name.unwrap_or_default())) } else { Ok(nodes) }
    }

    pub(crate) async fn select_one(&self, name: Option<&str>, deadline: Instant) -> Result<NodeName, Error> {
        match self.select(name, deadline).await?.as_slice() {
            [node] => Ok(node.clone()),
            nodes => Err(Error::Invalid(format!("say which node you mean: {}", listed(nodes)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cookie;

    #[test]
    fn discovered_nodes_are_bounded_and_forgotten() {
        let cluster = Cluster::new(Config::new("m", vec!["seed@h".parse().unwrap()], Cookie::new("c").unwrap()));
        cluster.remember((0..2 * NODES_MAX).map(|number| format!("n{number}@h").parse().unwrap()));
        cluster.forget_unseen(Instant::now());
        assert_eq!(cluster.known().len(), NODES_MAX);
        cluster.forget_unseen(Instant::now() + FORGET_AFTER);
        assert_eq!(listed(cluster.known()), "seed@h");
    }
}
