//! A whole development cluster: started, formed, watched, stopped.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use clap::ArgMatches;
use operations::outputs::{ClusterStatus, NodeView};
use rpc::human;

use super::child::NodeProcess;
use super::layout::{HeldPorts, Layout, NodePlace, WhenTaken};
use crate::client::Client;
use crate::client::route::Route;
use crate::requests::{GetClusterStatus, TokenCreate};
use crate::signals::Signals;
use crate::terminal;

/// How long the cluster may take to form.
const FORM_WAIT: Duration = Duration::from_secs(90);
/// How long nodes may take to stop by themselves, once their guests have ended.
const STOP_WAIT: Duration = Duration::from_secs(10);
/// Nodes give their guests ten minutes to write out their data.
const GUESTS_WAIT: Duration = Duration::from_secs(660);
/// Between looks at the cluster.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes of a development cluster; dropping it kills them.
pub(crate) struct Cluster {
    pub nodes: Vec<NodeProcess>,
    pub client: Client,
    /// Dropped after the nodes.
    _vms: Vms,
}

/// The VMs of a cluster, by the data directories of its nodes. Dropping it ends those that a killed node left running.
struct Vms(Vec<PathBuf>);

impl Drop for Vms {
    fn drop(&mut self) {
        for dir in &self.0 {
            if let Err(error) = node::end_abandoned_vms(dir) {
                terminal::complain(&format!("cannot check for VMs left running in {}: {error}", dir.display()));
            }
        }
    }
}

/// What a start needs.
pub(crate) struct Plan {
    /// Absolute.
    pub dir: PathBuf,
    pub layout: Layout,
    pub kernel: Option<PathBuf>,
    pub signals: Signals,
    /// Keeps other processes out of `dir`: their nodes would answer in place of this one's.
    _lock: File,
}

impl Plan {
    /// Creates the directory if need be, locks it, and chooses the nodes' ports.
    pub(crate) fn open(
        dir: &Path,
        nodes: Option<usize>,
        when_taken: WhenTaken,
        args: &ArgMatches,
        signals: Signals,
    ) -> anyhow::Result<(Plan, HeldPorts)> {
        let first = super::first_node(args, when_taken)?;
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create the directory {}", dir.display()))?;
        let dir = dir.canonicalize().with_context(|| format!("cannot open {}", dir.display()))?;
        let lock = node::lock_dir(&dir, "dev.lock")?;
        let (layout, held) = Layout::open(&dir, nodes, first)?;
        Ok((Plan { dir, layout, kernel: args.get_one("kernel").cloned(), signals, _lock: lock }, held))
    }
}

impl Cluster {
    /// Starts all nodes, each on the ports that were held for it, and waits until all are ready members. `None` if somebody
    /// wanted to stop meanwhile.
    pub(crate) fn start(plan: &Plan, mut held: HeldPorts) -> anyhow::Result<Option<Cluster>> {
        let first = plan.layout.first();
        let vms = Vms(plan.layout.nodes.iter().map(|place| plan.dir.join(&place.name)).collect());
        let mut cluster =
            Cluster { nodes: Vec::new(), client: Client::along(Route::anonymous(&first.api.to_string())), _vms: vms };
        let is_member = |place: &NodePlace| node::Config::is_member(&plan.dir.join(&place.name));
        // Members of before start at once, for one alone has no majority. A first start forms the cluster.
        let (members, strangers): (Vec<_>, Vec<_>) =
            plan.layout.nodes.iter().partition(|place| *place == first || is_member(place));
        let mut start = |place: &NodePlace, token: Option<&str>| {
            held.release(&place.name);
            let moved = held.peers_moved && is_member(place);
            let peers = plan.layout.nodes.iter().filter(|other| moved && other.name != place.name);
            let peers: Vec<_> = peers.map(|other| other.peer).collect();
            NodeProcess::start(&plan.dir, place, plan.kernel.as_deref(), token, &peers)
        };
        for place in &members {
            cluster.nodes.push(start(place, None)?);
        }
        let mut is_ready = cluster.wait_for(plan)?;
        if is_ready && !strangers.is_empty() {
            let create = TokenCreate { uses: strangers.len(), expires_in_minutes: 10 };
            let token = cluster.client.request(&create).map_err(|error| anyhow!("no join token: {error}"))?.token;
            for place in &strangers {
                cluster.nodes.push(start(place, Some(token.as_str()))?);
            }
            is_ready = cluster.wait_for(plan)?;
        }
        if !is_ready {
            cluster.stop(&plan.signals);
            return Ok(None);
        }
        Ok(Some(cluster))
    }

    /// Kills the process of a node. Its VMs keep running.
    pub(crate) fn kill(&mut self, name: &str) {
        self.nodes.retain(|node| node.place.name != name);
    }

    /// Starts it again and waits until all are ready; `false` if somebody wants to stop.
    pub(crate) fn restart(&mut self, plan: &Plan, place: &NodePlace) -> anyhow::Result<bool> {
        self.nodes.push(NodeProcess::start(&plan.dir, place, plan.kernel.as_deref(), None, &[])?);
        self.wait_for(plan)
    }

    /// Waits until as many members are ready as were started; `false` if somebody wants to stop.
    fn wait_for(&mut self, plan: &Plan) -> anyhow::Result<bool> {
        let wanted = self.nodes.len();
        let began = Instant::now();
        loop {
            if let Some(dead) = self.nodes.iter_mut().find_map(|node| node.ended().map(|status| node.obituary(status)))
            {
                bail!("{dead}");
            }
            let seen = match self.client.request(&GetClusterStatus {}) {
                Ok(answer) if ready(&answer) >= wanted => return Ok(true),
                Ok(answer) => states(&answer),
                Err(error) => error.message,
            };
            if began.elapsed() > FORM_WAIT {
                bail!(
                    "not all of the {wanted} nodes are ready after {} s: {seen}; their logs are in {}",
                    FORM_WAIT.as_secs(),
                    plan.dir.display()
                );
            }
            if plan.signals.came_within(LOOK_INTERVAL) {
                return Ok(false);
            }
        }
    }

    /// Tells of nodes that ended since the last look; they are not started again.
    pub(crate) fn bury(&mut self) {
        for mut node in std::mem::take(&mut self.nodes) {
            match node.ended() {
                Some(status) => {
                    let restart = node.restart_command();
                    terminal::complain(&format!("{}\n  start it again with: {restart}", node.obituary(status)));
                }
                None => self.nodes.push(node),
            }
        }
    }

    /// Stays until somebody wants to stop, telling of nodes that end.
    pub(crate) fn watch(&mut self, signals: &Signals) -> anyhow::Result<()> {
        while !signals.came_within(Duration::from_millis(200)) {
            self.bury();
            if self.nodes.is_empty() {
                bail!("all nodes have ended");
            }
        }
        Ok(())
    }

    /// Asks all nodes to stop, and kills those that do not within [`STOP_WAIT`] of the last guest's end, or at once on a signal
    /// that comes after this began. A guest needs the other nodes too, for its replicated volumes.
    pub(crate) fn stop(mut self, signals: &Signals) {
        signals.forget();
        self.nodes.iter().for_each(NodeProcess::ask_to_stop);
        let began = Instant::now();
        let mut guests_seen = began;
        let mut has_told = false;
        loop {
            self.nodes.retain_mut(|node| node.ended().is_none());
            if self.nodes.is_empty() {
                return;
            }
            if began.elapsed() < GUESTS_WAIT && self.nodes.iter().any(NodeProcess::has_guests) {
                guests_seen = Instant::now();
                if began.elapsed() > STOP_WAIT && !std::mem::replace(&mut has_told, true) {
                    terminal::complain("waiting for VMs to write out their data; Ctrl-C again kills the nodes");
                }
            }
            if guests_seen.elapsed() > STOP_WAIT || signals.came_within(LOOK_INTERVAL) {
                break;
            }
        }
        for node in &mut self.nodes {
            terminal::complain(&format!("{} did not stop in time and is killed", node.place.name));
            node.kill();
        }
    }
}

fn ready(status: &ClusterStatus) -> usize {
    status.nodes.iter().filter(|node| node.is_ready()).count()
}

fn states(status: &ClusterStatus) -> String {
    let state = |node: &NodeView| format!("{} {} {}", node.name, node.state, node.reason).trim_end().to_owned();
    human::one_line(&status.nodes.iter().map(state).collect::<Vec<_>>().join(", "))
}
