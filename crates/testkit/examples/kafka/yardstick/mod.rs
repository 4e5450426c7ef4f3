//! The yardstick: a broker that does only what every broker that syncs must do. It checks one checksum, assigns offsets, and
//! writes all requests that have arrived in one durable write before it answers. It serves only the benchmark's clients, and has no
//! consumer groups, elections, recovery, deduplication or TLS.
//!
//! Each node is this program, started again with [`WORD`]. The first node leads every partition.

mod admin;
mod batch;
mod connection;
mod fetch;
mod follow;
mod followers;
mod frames;
mod produce;
mod space;
mod topic;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use rustix::process::{Signal, set_parent_process_death_signal};
use testkit::{Process, wait_until};

use produce::Writer;
use topic::Topic;

/// The first argument of a node. Its folder and its followers' addresses come next.
pub const WORD: &str = "--yardstick-node";
const START_LIMIT: Duration = Duration::from_secs(60);

/// Running nodes.
pub struct Yardstick {
    pub leader: SocketAddr,
    pub processes: Vec<Process>,
    pub folders: Vec<PathBuf>,
}

impl Yardstick {
    pub fn start(folder: &Path, nodes: usize) -> anyhow::Result<Yardstick> {
        let folders: Vec<_> = (1..=nodes).map(|number| folder.join(format!("yardstick{number}"))).collect();
        let followers = folders[1..].iter().map(|folder| start_node(folder, &[]));
        let (mut processes, addresses): (Vec<_>, Vec<_>) = followers.collect::<anyhow::Result<_>>()?;
        let (process, leader) = start_node(&folders[0], &addresses)?;
        processes.push(process);
        Ok(Yardstick { leader, processes, folders })
    }
}

fn start_node(folder: &Path, followers: &[SocketAddr]) -> anyhow::Result<(Process, SocketAddr)> {
    std::fs::create_dir(folder)?;
    // This path stays valid if a build replaces the program during a run.
    let mut command = Command::new("/proc/self/exe");
    command.arg(WORD).arg(folder).args(followers.iter().map(SocketAddr::to_string));
    let mut process = Process::start(&mut command, "yardstick", folder)?;
    let address = wait_until(START_LIMIT, "the yardstick prints its address", || {
        process.ensure_running()?;
        Ok(process.output().trim().parse()?)
    })?;
    Ok((process, address))
}

/// The state that the connections of one node share.
struct Broker {
    address: SocketAddr,
    folder: PathBuf,
    topics: Mutex<BTreeMap<String, Arc<Topic>>>,
    /// Every change holds this lock, so all nodes see the changes in the same order.
    writer: Mutex<Writer>,
}

impl Broker {
    fn topic(&self, name: &str) -> anyhow::Result<Arc<Topic>> {
        self.topics.lock().get(name).cloned().with_context(|| format!("there is no topic {name}"))
    }
}

/// Runs one node until it is killed.
pub fn serve(mut arguments: impl Iterator<Item = String>) -> anyhow::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_name(c"yardstick")?;
    let folder = PathBuf::from(arguments.next().context("a node needs a folder")?);
    let writer = Writer::new(&folder, followers::Followers::connect(arguments)?)?.into();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let broker = Arc::new(Broker { address: listener.local_addr()?, folder, topics: Mutex::default(), writer });
    println!("{}", broker.address);
    loop {
        let (socket, broker) = (listener.accept()?.0, broker.clone());
        std::thread::spawn(move || connection::serve(&broker, &socket).inspect_err(|error| eprintln!("{error:#}")));
    }
}
