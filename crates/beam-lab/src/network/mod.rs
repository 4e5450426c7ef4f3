//! The network between the nodes: an EPMD, a proxy in front of each node, and the rules that the proxies follow.

mod epmd;
mod listener;
mod messages;
mod owner;
mod proxy;
pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rpc::OpError;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;

pub(crate) use self::listener::{Listener, own_addresses};
use self::rules::{Rules, check_groups};
use crate::control::{Delay, NodeStatus, Partition};
use crate::limits::DELAY_MS_MAX;

pub(crate) struct Network {
    pub epmd_port: u16,
    addresses: Vec<IpAddr>,
    rules: watch::Sender<Rules>,
    state: Mutex<State>,
    log: File,
}

#[derive(Default)]
struct State {
    registered: BTreeMap<String, Registered>,
    /// Every node that has registered or connected. Rules may name one that is down at the moment.
    known: BTreeSet<String>,
    /// Caller and target of each open connection.
    connections: Vec<[String; 2]>,
    registrations: u32,
}

struct Registered {
    registration: messages::Registration,
    proxy_port: u16,
}

impl Network {
    /// Serves until the runtime ends. Port 0 is any free one.
    pub async fn start(addresses: Vec<IpAddr>, epmd_port: u16, log: File) -> io::Result<Arc<Network>> {
        let listener = Listener::bind(&addresses, epmd_port).await?;
        let rules = watch::Sender::default();
        let network = Arc::new(Network { epmd_port: listener.port, addresses, rules, state: Mutex::default(), log });
        let served = network.clone();
        tokio::spawn(listener.serve(move |stream| epmd::serve(served.clone(), stream)));
        Ok(network)
    }

    pub fn partition(&self, mut partition: Partition) -> Result<(), OpError> {
        partition.groups = check_groups(&partition.groups, &self.state.lock().known)?;
        self.log(&partition);
        self.rules.send_modify(|rules| rules.partition = Some(partition));
        Ok(())
    }

    pub fn delay(&self, mut delay: Delay) -> Result<(), OpError> {
        if delay.delay_ms > DELAY_MS_MAX {
            let message = format!("the longest delay is {}", rpc::human::duration(DELAY_MS_MAX));
            return Err(OpError::invalid_argument(message));
        }
        if !delay.groups.is_empty() {
            delay.groups = check_groups(&delay.groups, &self.state.lock().known)?;
        }
        self.log(&delay);
        self.rules.send_modify(|rules| rules.set_delay(&delay));
        Ok(())
    }

    pub fn heal(&self) {
        self.log("healed");
        self.rules.send_replace(Rules::default());
    }

    pub fn rules(&self) -> Rules {
        self.rules.borrow().clone()
    }

    /// The registered nodes.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let (state, rules) = (self.state.lock(), self.rules());
        // A proxy may not have got round to closing its connection yet.
        let open = state.connections.iter().filter(|[from, to]| rules.link(from, to) != rules::Link::Closed);
        let status = |name: &String| {
            let ends = open.clone().filter(|ends| ends.contains(name)).flatten();
            NodeStatus { name: name.clone(), pid: None, connected: ends.filter(|end| *end != name).cloned().collect() }
        };
        state.registered.keys().map(status).collect()
    }

    /// Appends to `network.log`. A full disk is no reason to cut the network.
    pub fn log(&self, event: impl Display) {
        let _ = (&self.log).write_all(format!("{:.3} {event}\n", jiff::Timestamp::now()).as_bytes());
    }
}

/// Reads a message with a length prefix of two bytes, and gives it without.
async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}
