//! Remembers all nodes of a cluster, and turns to another one when the usual node is down.
//!
//! Before its first call, a client asks its node for the addresses of all. That call also shows whether the node is alive,
//! before anything is sent that must not be done twice. Another node is used only if it has the same cluster id.

use std::sync::Arc;

use base::{ErrorCode, Millis};
use operations::outputs::Addresses;
use parking_lot::Mutex;
use rpc::{Idempotency, OpError, Spec};
use serde::{Deserialize, Serialize};

use super::route::{Channel, Route, resolve};
use super::{Client, random_key};
use crate::login::store;
use crate::requests::NodeAddresses;

const FILE: &str = "nodes.json";
const CLUSTERS_MAX: usize = 32;
/// A node that is off costs the time of a connection attempt.
const TRIED_MAX: usize = 5;
/// These operations mean the asked node, or a directory on it.
const ABOUT_THE_NODE: &[&str] = &["backup.", "node.can-restart", "node.end-turn", "node.take-turn"];

#[derive(Default)]
pub(super) struct Failover(Mutex<Choice>);

#[derive(Clone, Default)]
enum Choice {
    #[default]
    Undecided,
    Usual,
    Other(Arc<Client>),
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Remembered {
    /// The address that the user's commands go to.
    address: String,
    #[serde(flatten)]
    nodes: Addresses,
}

impl Client {
    /// The same, which may go on with another node of the cluster.
    pub(crate) fn with_failover(self, is_allowed: bool) -> Client {
        let is_possible = self.unusable.is_none() && !matches!(self.route.channel, Channel::SocketFile(_));
        Client { failover: (is_allowed && is_possible).then(Failover::default), ..self }
    }

    /// Makes a call, and repeats it on another node if that is harmless. `call` gets the Idempotency-Key, if it needs one.
    pub(super) fn on_some_node<T>(
        &self,
        spec: &Spec,
        call: impl Fn(&Client, Option<&str>) -> Result<T, OpError>,
    ) -> Result<T, OpError> {
        let key = (spec.idempotency == Idempotency::Keyed && !spec.streams).then(random_key).transpose()?;
        let is_about_the_node = ABOUT_THE_NODE.iter().any(|name| spec.name.starts_with(name));
        let Some(Failover(choice)) = self.failover.as_ref().filter(|_| !is_about_the_node) else {
            return call(self, key.as_deref());
        };
        let known = choice.lock().clone();
        let first = if matches!(known, Choice::Undecided) { self.choose()? } else { known };
        *choice.lock() = first.clone();
        let outcome = call(self.node(&first), key.as_deref());
        if !outcome.as_ref().is_err_and(is_down) || !self.has_other_nodes() {
            return outcome;
        }
        let Ok(next) = self.choose() else { return outcome };
        *choice.lock() = next.clone();
        if spec.idempotency != Idempotency::Read || self.node(&next).route.address == self.node(&first).route.address {
            return outcome;
        }
        call(self.node(&next), None)
    }

    pub(crate) fn has_other_nodes(&self) -> bool {
        self.failover.is_some() && self.remembered().is_some_and(|nodes| nodes.apis.len() > 1)
    }

    /// Asks this client's node for all nodes, and stores them if that is possible.
    pub(crate) fn remember_nodes(&self) -> Result<(), OpError> {
        let probe = probe(self.route.clone());
        let nodes = probe.request(&NodeAddresses {})?;
        self.idle.lock().append(&mut probe.idle.lock());
        self.remember(nodes);
        Ok(())
    }

    fn node<'a>(&'a self, choice: &'a Choice) -> &'a Client {
        if let Choice::Other(other) = choice { other } else { self }
    }

    pub(crate) fn finds_other_node(&self) -> bool {
        self.other_node().is_some()
    }

    fn choose(&self) -> Result<Choice, OpError> {
        let Some(error) = self.remember_nodes().err().filter(is_down) else { return Ok(Choice::Usual) };
        match self.other_node() {
            Some(other) => {
                crate::terminal::complain(&format!(
                    "note: {} does not answer; asking {}",
                    self.route.address, other.route.address
                ));
                Ok(Choice::Other(Arc::new(other)))
            }
            // A node that is only slow gets all the time of the call.
            None if error.code == ErrorCode::DeadlineExceeded => Ok(Choice::Usual),
            None => Err(error),
        }
    }

    fn other_node(&self) -> Option<Client> {
        let known = self.remembered()?;
        known.apis.iter().filter_map(|address| self.route_to(address)).take(TRIED_MAX).find_map(|route| {
            let other = probe(route);
            self.remember(other.request(&NodeAddresses {}).ok().filter(|nodes| nodes.cluster == known.cluster)?);
            Some(Client { deadline: self.deadline, stream_limit: self.stream_limit, ..other })
        })
    }

    /// A token goes to a remembered address only over TLS, or over the Unix socket of a node.
    fn route_to(&self, address: &str) -> Option<Route> {
        // A loopback address that a remote node has named would lead to this machine.
        if address == self.route.address || is_loopback(address) && !is_loopback(&self.route.address) {
            return None;
        }
        if matches!(self.route.channel, Channel::Tls(_)) {
            return Some(Route { address: address.to_owned(), ..self.route.clone() });
        }
        let has_socket = || resolve(address).into_iter().any(|target| frontends::socket::connect(target).is_some());
        Route::find(address)
            .ok()
            .filter(|route| route.authorization.is_none() || matches!(route.channel, Channel::Tls(_)) || has_socket())
    }

    fn remembered(&self) -> Option<Addresses> {
        load().into_iter().find(|it| it.address == self.route.address).map(|it| it.nodes)
    }

    fn remember(&self, nodes: Addresses) {
        // A node that has just started knows no members yet, and a single one is not worth a file.
        if nodes.apis.is_empty() || self.remembered().map_or(nodes.apis.len() == 1, |known| known == nodes) {
            return;
        }
        let Some(directory) = store::directory() else { return };
        // With a read-only home, commands work without this.
        let _ = store::lock(&directory).and_then(|_lock| {
            let mut all = load();
            all.retain(|it| it.address != self.route.address);
            all.insert(0, Remembered { address: self.route.address.clone(), nodes });
            all.truncate(CLUSTERS_MAX);
            store::write(&directory.join(FILE), &all)
        });
    }
}

fn probe(route: Route) -> Client {
    Client::along(route).with_deadline(Some(Millis(1_000)))
}

/// A damaged file counts as empty, and is overwritten.
fn load() -> Vec<Remembered> {
    let bytes = store::directory().and_then(|directory| textfiles::files::read_small(directory.join(FILE)).ok());
    bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

fn is_down(error: &OpError) -> bool {
    matches!(error.code, ErrorCode::Unreachable | ErrorCode::ShuttingDown | ErrorCode::DeadlineExceeded)
}

fn is_loopback(address: &str) -> bool {
    resolve(address).iter().any(|it| it.ip().is_loopback() || it.ip().is_unspecified())
}
