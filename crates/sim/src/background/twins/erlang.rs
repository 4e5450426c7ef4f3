//! An Erlang cluster of two nodes, which restart now and then. Firewalls keep some hosts from reaching it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use base::{ErrorCode, NodeId};
use beam::{NodeName, NodeSample, Sample, Silent, TraceOptions};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use ports::{BeamOutcome, BeamRequest};
use workers::ports::{Erlang, ErlangCluster};

use crate::background::outside::Shared;
use crate::check::background::holders;

const NODES: [&str; 2] = ["a@erlang", "b@erlang"];

#[derive(Default)]
pub struct ErlangNodes {
    pub restarts: u64,
    pub firewalled: BTreeSet<NodeId>,
    connections: Vec<Weak<Connection>>,
}

impl ErlangNodes {
    /// The node of each open connection.
    pub fn connected(&self) -> Vec<NodeId> {
        let open = self.connections.iter().filter_map(Weak::upgrade).filter(|it| !it.is_closed.load(Ordering::Relaxed));
        open.map(|connection| connection.node).collect()
    }
}

pub struct Distribution {
    pub node: NodeId,
    pub outside: Shared,
}

impl Erlang for Distribution {
    fn connect(&self, _: beam::Config, _: String) -> Arc<dyn ErlangCluster> {
        let connection =
            Arc::new(Connection { node: self.node, outside: self.outside.clone(), is_closed: false.into() });
        self.outside.lock().erlang.connections.push(Arc::downgrade(&connection));
        connection
    }
}

struct Connection {
    node: NodeId,
    outside: Shared,
    is_closed: AtomicBool,
}

impl Connection {
    fn reaches_nodes(&self) -> bool {
        !self.is_closed.load(Ordering::Relaxed) && !self.outside.lock().erlang.firewalled.contains(&self.node)
    }
}

#[async_trait]
impl ErlangCluster for Connection {
    fn remember(&self, _: Vec<NodeName>) {}

    fn continue_after(&self, _: &Sample) {}

    async fn sample(&self, _: Duration) -> Sample {
        self.outside.pause(1, 30).await;
        self.outside.count("samples taken");
        if !self.reaches_nodes() {
            let silent = NODES.map(|node| Silent { node: node.to_owned(), reason: "connection refused".to_owned() });
            return Sample { silent: silent.into(), ..Sample::default() };
        }
        let incarnation = self.outside.lock().erlang.restarts.to_string();
        let nodes = NODES.map(|node| NodeSample {
            node: node.to_owned(),
            incarnation: incarnation.clone(),
            sees: NODES.into_iter().filter(|peer| *peer != node).map(str::to_owned).collect(),
            ..NodeSample::default()
        });
        Sample { nodes: nodes.into(), ..Sample::default() }
    }

    /// Clients only send messages, each with the epoch that was current when they asked.
    async fn request(&self, request: BeamRequest, _: Duration) -> BeamOutcome {
        let BeamRequest::Send { message, .. } = request else { unreachable!("no simulated client asks for that") };
        self.outside.pause(1, 30).await;
        if !self.reaches_nodes() {
            return Err((ErrorCode::Unreachable, "no node answers".to_owned()));
        }
        self.outside.count("messages sent to Erlang nodes");
        self.outside.with(|outside| {
            let verdict = outside.holders.acted(self.node, message.parse().expect("it is an epoch"));
            outside.check(holders::ONE_HOLDER, verdict);
        });
        Ok("null".to_owned())
    }

    fn trace(&self, _: TraceOptions, _: Duration) -> BoxStream<'_, BeamOutcome> {
        stream::empty().boxed()
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}
