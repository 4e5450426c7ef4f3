//! `muster dev`: a real cluster on one machine, each node a process of its own.

mod child;
mod cluster;
mod layout;
mod ports;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use clap::ArgMatches;
use serde_json::{Value, json};

pub(crate) use cluster::{Cluster, Plan};
use layout::{FirstNode, NodePlace};
pub(crate) use layout::{HeldPorts, WhenTaken};
pub(crate) use ports::free_tcp_address;

use crate::signals::Signals;
use crate::terminal::misuse;
use crate::{remote, terminal};

/// Starts the cluster, stays until Ctrl-C, stops it.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let began = Instant::now();
    let dir = args.get_one::<PathBuf>("data-dir").cloned().unwrap_or_else(|| "muster-dev".into());
    let nodes = args.get_one::<u16>("nodes").map(|nodes| usize::from(*nodes));
    let signals = Signals::catch()?;
    let (plan, held) = Plan::open(&dir, nodes, WhenTaken::Fail, args, signals)?;
    let format = remote::format(args);
    let starting = format!("starting {} nodes in {}", plan.layout.nodes.len(), plan.dir.display());
    terminal::tell(format, "starting", starting_fields(&plan), starting)?;
    let Some(mut cluster) = Cluster::start(&plan, held)? else { return Ok(()) };
    let (ready, seconds) = (cluster.nodes.len(), terminal::seconds_since(began));
    let text = format!("all {ready} nodes are ready after {seconds:.1} s\n\n{}", welcome(&plan));
    terminal::tell(format, "ready", ready_fields(&plan, seconds), text)?;
    let watched = cluster.watch(&plan.signals);
    terminal::tell(format, "stopping", Value::Null, "stopping")?;
    cluster.stop(&plan.signals);
    watched
}

/// Where the first node is to listen.
fn first_node(args: &ArgMatches, when_taken: WhenTaken) -> anyhow::Result<FirstNode> {
    let address = |flag: &str| -> anyhow::Result<Option<SocketAddr>> {
        let Some(text) = args.get_one::<String>(flag) else { return Ok(None) };
        let address = node::parse_listen(&format!("--{flag}"), text).map_err(misuse)?;
        if address.ip().is_unspecified() {
            let port = address.port();
            return Err(misuse(format!(
                "--{flag} {address}: name one address of this host, such as 127.0.0.1:{port}: clients and nodes are told one"
            )));
        }
        Ok(Some(address))
    };
    Ok(FirstNode {
        kafka: address("kafka-listen")?,
        api: address("api-listen")?,
        peer: address("peer-listen")?,
        when_taken,
    })
}

/// What is being started, for programs.
pub(crate) fn starting_fields(plan: &Plan) -> Value {
    json!({ "nodes": plan.layout.nodes.len(), "data_dir": plan.dir })
}

/// What listens where, for programs.
pub(crate) fn ready_fields(plan: &Plan, seconds: f64) -> Value {
    let fields =
        |node: &NodePlace| json!({ "name": node.name, "kafka": node.kafka, "api": node.api, "peers": [node.peer] });
    let nodes: Vec<Value> = plan.layout.nodes.iter().map(fields).collect();
    json!({ "seconds": seconds, "nodes": nodes })
}

/// What listens where, and what to try next.
fn welcome(plan: &Plan) -> String {
    let row =
        |node: &NodePlace| vec![node.name.clone(), node.kafka.to_string(), node.api.to_string(), node.peer.to_string()];
    let rows: Vec<Vec<String>> = plan.layout.nodes.iter().map(row).collect();
    let table = rpc::human::table(&["NODE", "KAFKA", "API", "PEERS"], &rows);
    let NodePlace { api, kafka, .. } = *plan.layout.first();
    let console = crate::console::url(api);
    let api = api_flag(api);
    format!(
        "{table}\n\nThe console is at {console}\n\n\
         Try next:\n  muster status{api}\n  muster vm create hello --wait{api}\n  \
         echo hello | kcat -b {kafka} -P -t greetings\n\nLogs are in {}. Ctrl-C stops everything.",
        plan.dir.join("*.log").display()
    )
}

/// ` --api ADDR`, unless that is where the command line looks anyway.
pub(crate) fn api_flag(api: std::net::SocketAddr) -> String {
    if api.to_string() == crate::remote::default_api() { String::new() } else { format!(" --api {api}") }
}
