//! Which nodes a development cluster has and where they listen; kept in its data directory, because peers remember
//! each other's addresses.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use node::{API_PORT, KAFKA_PORT, PEER_PORT};
use serde::{Deserialize, Serialize};

use super::ports::{Bind, bind_tcp, bind_udp, spare_addresses};

/// Nodes, if nothing else is said.
const NODES_DEFAULT: usize = 3;

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodePlace {
    pub name: String,
    pub kafka: SocketAddr,
    pub api: SocketAddr,
    pub peer: SocketAddr,
}

/// All of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub nodes: Vec<NodePlace>,
}

/// Where the first node is to listen; port 0 means any that is free.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FirstNode {
    pub kafka: Option<SocketAddr>,
    pub api: Option<SocketAddr>,
    pub peer: Option<SocketAddr>,
    pub when_taken: WhenTaken,
}

/// Decides whether the first node fails or moves if another program has one of its default ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WhenTaken {
    /// It says so and ends, because commands without `--api` would otherwise reach that other program.
    #[default]
    Fail,
    Move,
}

/// Sockets on the ports that were chosen, by node. The second node starts when the first one is ready, which may take
/// seconds: another cluster that looks for free ports meanwhile must not find these.
#[derive(Debug, Default)]
pub(crate) struct HeldPorts {
    sockets: BTreeMap<String, Vec<OwnedFd>>,
    /// The nodes connect to each other at other addresses than when they ran last: they must be told.
    pub peers_moved: bool,
}

impl HeldPorts {
    /// The node starts now, and binds its ports itself: for that moment they are free.
    pub(crate) fn release(&mut self, name: &str) {
        self.sockets.remove(name);
    }
}

/// One of the addresses of each node.
struct Listener {
    of: fn(&mut NodePlace) -> &mut SocketAddr,
    told: fn(&FirstNode) -> Option<SocketAddr>,
    /// The first node's port.
    default: u16,
    /// From one node's port to the next one's.
    step: u16,
    bind: Bind,
}

const LISTENERS: [Listener; 3] = [
    Listener { of: |node| &mut node.kafka, told: |first| first.kafka, default: KAFKA_PORT, step: 1, bind: bind_tcp },
    Listener { of: |node| &mut node.api, told: |first| first.api, default: API_PORT, step: 10, bind: bind_tcp },
    Listener { of: |node| &mut node.peer, told: |first| first.peer, default: PEER_PORT, step: 10, bind: bind_udp },
];

impl Layout {
    /// The layout kept in `dir`, grown to `nodes` nodes, and kept again; with it the ports of those that are new or moved.
    pub(crate) fn open(dir: &Path, nodes: Option<usize>, first: FirstNode) -> anyhow::Result<(Layout, HeldPorts)> {
        let file = dir.join("dev.json");
        let mut layout = match textfiles::files::read_small(&file) {
            Ok(bytes) => serde_json::from_slice::<Layout>(&bytes)
                .with_context(|| format!("{} is damaged: delete {} to start over", file.display(), dir.display()))?,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Layout::default(),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
        };
        let known = layout.nodes.len();
        let nodes = nodes.unwrap_or(if known == 0 { NODES_DEFAULT } else { known });
        if nodes < known {
            bail!(
                "{} has a cluster of {known} nodes: start it with --nodes {known}, or choose another --data-dir",
                dir.display()
            );
        }
        let mut held = HeldPorts::default();
        let of_first = layout.ports_of_first(&first);
        for listener in &LISTENERS {
            layout.place(listener, nodes, &first, &of_first, &mut held)?;
        }
        let bytes = serde_json::to_vec_pretty(&layout)?;
        let fresh: PathBuf = dir.join("dev.json.new");
        let write = || {
            let mut layout = File::create(&fresh)?;
            layout.write_all(&bytes)?;
            // A power cut must not leave an empty file: without it the cluster's data is of no use.
            layout.sync_all()?;
            std::fs::rename(&fresh, &file)?;
            File::open(dir)?.sync_all()
        };
        write().with_context(|| format!("cannot write {}", file.display()))?;
        Ok((layout, held))
    }

    /// The node that forms the cluster, and that commands go to.
    pub(crate) fn first(&self) -> &NodePlace {
        self.nodes.first().expect("a cluster has at least one node")
    }

    /// The ports that the first node is to have: no other node takes one of them.
    fn ports_of_first(&mut self, first: &FirstNode) -> Vec<u16> {
        let port = |listener: &Listener| match (self.nodes.first_mut(), (listener.told)(first)) {
            (_, Some(told)) if told.port() != 0 => told.port(),
            (Some(node), _) => (listener.of)(node).port(),
            (None, Some(_)) => 0,
            (None, None) => listener.default,
        };
        LISTENERS.iter().map(port).collect()
    }

    /// Gives one address to each of so many nodes: to the first what was told, to the others the ports that follow. Nodes that
    /// have one keep it unless the first moves.
    fn place(
        &mut self,
        listener: &Listener,
        nodes: usize,
        first_node: &FirstNode,
        of_first: &[u16],
        held: &mut HeldPorts,
    ) -> anyhow::Result<()> {
        let told = (listener.told)(first_node);
        let may_move = told.is_none() && first_node.when_taken == WhenTaken::Move;
        let any = told.is_some_and(|address| address.port() == 0);
        let default = SocketAddr::from((Ipv4Addr::LOCALHOST, listener.default));
        let mut first = told.unwrap_or(default);
        let mut moved = false;
        for index in 0..nodes {
            if self.nodes.len() == index {
                let unset = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                let name = format!("node{}", index + 1);
                self.nodes.push(NodePlace { name, kafka: unset, api: unset, peer: unset });
            }
            let now = *(listener.of)(&mut self.nodes[index]);
            if now.port() != 0 && index == 0 {
                moved = told.is_some_and(|told| told.port() != 0 && told != now);
                first = if moved { first } else { now };
            }
            if now.port() != 0 && !moved {
                continue;
            }
            let step = u16::try_from(index).context("too many nodes")? * listener.step;
            // Whoever wants any port for the first node wants no fixed ones for the others either.
            let port = if any { 0 } else { first.port().checked_add(step).unwrap_or(0) };
            let wanted = SocketAddr::new(first.ip(), port);
            // The first node's ports are where people look for it: it takes them or says why it cannot.
            let (address, socket) = if index == 0 && port != 0 && !may_move {
                (wanted, None)
            } else {
                let reserved = if index == 0 && port != 0 { &[] } else { of_first };
                self.choose(wanted, reserved, listener.bind).map(|(address, socket)| (address, Some(socket)))?
            };
            *(listener.of)(&mut self.nodes[index]) = address;
            held.sockets.entry(self.nodes[index].name.clone()).or_default().extend(socket);
        }
        held.peers_moved |= moved && listener.default == PEER_PORT;
        Ok(())
    }

    /// This address if it is free and not `reserved`, or another port.
    fn choose(&self, wanted: SocketAddr, reserved: &[u16], bind: Bind) -> anyhow::Result<(SocketAddr, OwnedFd)> {
        let is_unused = |address: &SocketAddr| {
            let mut all = self.nodes.iter().flat_map(|node| [node.kafka, node.api, node.peer]);
            address.port() != 0 && !reserved.contains(&address.port()) && all.all(|it| it.port() != address.port())
        };
        let mut tries = std::iter::once(wanted).chain(spare_addresses(wanted.ip())).filter(is_unused);
        let free = tries.find_map(|address| Some((address, bind(address).ok()?)));
        free.with_context(|| format!("no port is free on {}", wanted.ip()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn any() -> FirstNode {
        let any = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        FirstNode { kafka: any, api: any, peer: any, when_taken: WhenTaken::Fail }
    }

    #[test]
    fn a_second_start_finds_the_same_nodes_and_may_add_some() {
        let dir = tempfile::tempdir().unwrap();
        let (first, _) = Layout::open(dir.path(), Some(2), any()).unwrap();
        assert_eq!(first.nodes.len(), 2);
        assert_eq!(Layout::open(dir.path(), None, any()).unwrap().0, first);
        let (more, _) = Layout::open(dir.path(), Some(3), any()).unwrap();
        assert_eq!(more.nodes[..2], first.nodes[..]);
        assert_eq!(more.nodes.len(), 3);
        let fewer = Layout::open(dir.path(), Some(2), any()).unwrap_err().to_string();
        assert!(fewer.contains("has a cluster of 3 nodes: start it with --nodes 3"), "{fewer}");
    }

    #[test]
    fn ports_are_never_given_out_twice() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, _) = Layout::open(dir.path(), Some(8), any()).unwrap();
        let tcp: Vec<u16> = layout.nodes.iter().flat_map(|node| [node.kafka.port(), node.api.port()]).collect();
        let unique: std::collections::BTreeSet<_> = tcp.iter().collect();
        assert_eq!(unique.len(), tcp.len(), "{layout:?}");
        assert!(tcp.iter().all(|port| (1..32_768).contains(port)), "outgoing connections could take one of {tcp:?}");
    }

    #[test]
    fn chosen_ports_are_held_until_their_node_starts() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut held) = Layout::open(dir.path(), Some(2), any()).unwrap();
        let free =
            |node: &NodePlace| (bind_tcp(node.kafka).is_ok(), bind_tcp(node.api).is_ok(), bind_udp(node.peer).is_ok());
        held.release("node1");
        assert_eq!(free(&layout.nodes[0]), (true, true, true));
        assert_eq!(free(&layout.nodes[1]), (false, false, false));
        let (again, held) = Layout::open(dir.path(), None, any()).unwrap();
        assert_eq!(again, layout);
        assert!(held.sockets.is_empty() && !held.peers_moved, "known nodes have their ports already");
    }

    /// Ports that are free now, far enough apart for three nodes to follow.
    fn first(port: u16) -> FirstNode {
        let at = |port| Some(SocketAddr::from((Ipv4Addr::new(127, 0, 0, 2), port)));
        FirstNode { kafka: at(port), api: at(port + 100), peer: at(port + 200), when_taken: WhenTaken::Fail }
    }

    #[test]
    fn the_other_nodes_follow_the_first() {
        let ports = |layout: &Layout| -> Vec<[u16; 3]> {
            assert!(layout.nodes.iter().all(|node| node.api.ip() == Ipv4Addr::new(127, 0, 0, 2)), "{layout:?}");
            layout.nodes.iter().map(|node| [node.kafka.port(), node.api.port(), node.peer.port()]).collect()
        };
        let dir = tempfile::tempdir().unwrap();
        let (layout, held) = Layout::open(dir.path(), Some(2), first(21_000)).unwrap();
        assert_eq!(ports(&layout), [[21_000, 21_100, 21_200], [21_001, 21_110, 21_210]]);
        drop(held);
        let (layout, held) = Layout::open(dir.path(), Some(3), FirstNode { peer: None, ..first(21_300) }).unwrap();
        assert_eq!(ports(&layout), [[21_300, 21_400, 21_200], [21_301, 21_410, 21_210], [21_302, 21_420, 21_220]]);
        assert!(!held.peers_moved);
        drop(held);
        let (layout, held) = Layout::open(dir.path(), None, first(21_300)).unwrap();
        assert_eq!(ports(&layout)[2], [21_302, 21_420, 21_520]);
        assert!(held.peers_moved);
    }

    #[test]
    fn the_other_nodes_take_no_port_of_the_first() {
        let dir = tempfile::tempdir().unwrap();
        let at = |port| Some(SocketAddr::from((Ipv4Addr::new(127, 0, 0, 2), port)));
        let in_a_row = FirstNode { kafka: at(21_600), api: at(21_601), peer: at(21_602), when_taken: WhenTaken::Fail };
        let (layout, _) = Layout::open(dir.path(), Some(3), in_a_row).unwrap();
        let of = |node: &NodePlace| [node.kafka.port(), node.api.port(), node.peer.port()];
        assert_eq!(of(&layout.nodes[0]), [21_600, 21_601, 21_602]);
        let others: Vec<u16> = layout.nodes[1..].iter().flat_map(of).collect();
        assert!(others.iter().all(|port| !(21_600..=21_602).contains(port)), "{layout:?}");
    }

    #[test]
    fn a_damaged_layout_is_named() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("dev.json"), "{").unwrap();
        let error = Layout::open(dir.path(), None, any()).unwrap_err().to_string();
        assert!(error.contains("dev.json is damaged"), "{error}");
    }
}
