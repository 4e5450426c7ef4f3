//! Nodes that the lab starts and connects itself.

mod node;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use parking_lot::Mutex;
use rpc::OpError;
use rustix::process::Signal;

use self::node::Node;
use crate::directory::Private;
use crate::lab::Shared;
use crate::limits::RETRY_PAUSE;
use crate::network::rules::{Link, unknown_node, without_host};

/// The nodes share one machine, so idle schedulers must not spin.
const FLAGS: &str = "+sbwt none +sbwtdcpu none +sbwtdio none";

/// The nodes to start. They are called `a@127.0.0.1`, `b@127.0.0.1` and so on.
#[derive(Clone, Debug)]
pub struct ClusterPlan {
    pub size: u8,
    /// How many of them, counted from the last, run Elixir.
    pub elixir: u8,
    pub code_paths: Vec<PathBuf>,
    pub applications: Vec<String>,
    /// More flags for `erl`.
    pub flags: Vec<String>,
    /// How long the nodes may take to see each other.
    pub timeout: Duration,
}

pub(crate) struct Cluster {
    plan: ClusterPlan,
    lab: Arc<Shared>,
    script: PathBuf,
    nodes: Mutex<BTreeMap<String, Arc<Node>>>,
}

impl ClusterPlan {
    fn names(&self) -> impl Iterator<Item = String> {
        ('a'..='z').take(self.size.into()).map(String::from)
    }
}

impl Cluster {
    /// Starts the processes, and does not wait for them.
    pub fn start(plan: ClusterPlan, lab: Arc<Shared>, private: &Private) -> Result<Cluster, OpError> {
        let cluster =
            Cluster { plan, lab, script: private.write("node.script", node::SCRIPT)?, nodes: Mutex::default() };
        cluster.plan.names().try_for_each(|name| cluster.start_node(&name))?;
        Ok(cluster)
    }

    fn start_node(&self, name: &str) -> Result<(), OpError> {
        let plan = &self.plan;
        let is_elixir = plan.names().skip(plan.size.saturating_sub(plan.elixir).into()).any(|other| other == name);
        let (program, arguments) = match is_elixir {
            true => {
                ("elixir", ["--no-halt", "-e", r#":ok = :file.eval(System.get_env("MUSTER_BEAM_SCRIPT"))"#, "--name"])
            }
            false => ("erl", ["-noshell", "-eval", r#"ok = file:eval(os:getenv("MUSTER_BEAM_SCRIPT"))"#, "-name"]),
        };
        let mut command = Command::new(program);
        for path in &plan.code_paths {
            command.arg("-pa").arg(path);
        }
        command.args(arguments).arg(node::full_name(name)).envs(&self.lab.environment.variables);
        let inherited = std::env::var("ERL_FLAGS").unwrap_or_default();
        command.env("ERL_FLAGS", format!("{FLAGS} {inherited} {}", plan.flags.join(" ")));
        command.env("ERL_CRASH_DUMP", self.lab.directory.0.join(format!("{name}.dump")));
        command.env("MUSTER_BEAM_SCRIPT", &self.script).env("MUSTER_BEAM_APPS", plan.applications.join(" "));
        let node = Node::start(name, command, &self.lab.children, &self.lab.directory)?;
        self.nodes.lock().insert(name.to_owned(), Arc::new(node));
        Ok(())
    }

    /// Returns when each running node has had an answer from every other one that the rules let it reach.
    pub async fn connect(&self) -> Result<(), OpError> {
        let nodes: Vec<_> = self.nodes.lock().values().filter(|node| node.process.is_running()).cloned().collect();
        let mut problem = String::new();
        let connected = tokio::time::timeout(self.plan.timeout, async {
            for node in &nodes {
                problem = format!("node {} does not answer", node.name);
                node.ping(&[]).await?;
            }
            for node in &nodes {
                problem = format!("node {} is still connecting", node.name);
                while let Some(missing) = node.ping(&self.reachable(node, &nodes)).await? {
                    problem = format!("node {} cannot connect to {}", node.name, rpc::human::one_line(&missing));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
            Ok(())
        });
        connected.await.unwrap_or_else(|_| {
            let error = OpError::new(ErrorCode::DeadlineExceeded, format!("after {:?}, {problem}", self.plan.timeout));
            Err(error.hint(format!("see the logs in {:?}, or start with a longer --timeout", self.lab.directory.0)))
        })
    }

    fn reachable<'a>(&self, from: &Node, nodes: &'a [Arc<Node>]) -> Vec<&'a str> {
        let rules = self.lab.network.rules();
        let running = nodes.iter().filter(|node| node.process.is_running()).map(|node| node.name.as_str());
        running.filter(|name| *name != from.name && matches!(rules.link(&from.name, name), Link::Open(_))).collect()
    }

    /// Returns when the node is gone.
    pub async fn kill(&self, name: &str) -> Result<(), OpError> {
        let node = self.nodes.lock().get(without_host(name)).cloned();
        let node = node.ok_or_else(|| unknown_node(name, self.nodes.lock().keys()))?;
        self.lab.network.log(format!("{} killed", node.name));
        node.process.signal(Signal::KILL);
        node.process.ended().await;
        Ok(())
    }

    pub async fn restart(&self, name: &str) -> Result<(), OpError> {
        self.kill(name).await?;
        // Another request may have been faster.
        if self.pid(without_host(name)).is_none() {
            self.start_node(without_host(name))?;
        }
        self.connect().await
    }

    pub fn pid(&self, name: &str) -> Option<i32> {
        let node = self.nodes.lock().get(name)?.clone();
        node.process.is_running().then(|| node.process.pid.as_raw_nonzero().get())
    }
}
