//! Three nodes of muster, or of Apache Kafka if `TEST_APACHE_KAFKA` is set.

use std::net::SocketAddr;

use anyhow::ensure;
use testkit::{Cluster, Folder, Kafka, Kcat, Node, Start, is_full, wait_until};

use super::client::java;
use super::{LIMIT, PARTITIONS};
use crate::support::{wait_caught_up, wait_tolerant, wait_voters};

const NODES: usize = 3;

pub enum Brokers {
    Muster(Cluster),
    Apache(Kafka),
}

impl Brokers {
    pub fn start(folder: &Folder, topics: &[&str]) -> anyhow::Result<Brokers> {
        if std::env::var_os("TEST_APACHE_KAFKA").is_some() {
            let kafka = Kafka::start_light(&java()?, folder, NODES, &[])?;
            topics.iter().try_for_each(|topic| kafka.create_topic(topic, PARTITIONS, &[]))?;
            return Ok(Brokers::Apache(kafka));
        }
        let cluster = Cluster::start(folder, NODES)?;
        wait_tolerant(&cluster.nodes[0])?;
        for topic in topics {
            cluster.nodes[0].cli_json(&["topic", "create", topic, "--partitions", &PARTITIONS.to_string()])?;
            cluster.nodes.iter().try_for_each(|node| wait_voters(node, topic, NODES))?;
        }
        Ok(Brokers::Muster(cluster))
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Brokers::Muster(cluster) => cluster.nodes.iter().map(|node| node.kafka).collect(),
            Brokers::Apache(kafka) => kafka.addresses.clone(),
        }
    }

    /// The value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        self.addresses().iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
    }

    /// Runs one of Kafka's tools, and returns the words that it prints with one space between them.
    pub fn tool(&self, name: &str, arguments: &str) -> anyhow::Result<String> {
        let printed = java()?.tool(name, self.addresses()[0], &arguments.split_whitespace().collect::<Vec<_>>())?;
        Ok(printed.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Runs a tool until it prints what is expected: the node that it asks may not know of a change yet.
    pub fn wait_printed(&self, name: &str, arguments: &str, expected: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        wait_until(LIMIT, &format!("{name} {arguments} prints what is expected"), || {
            let printed = self.tool(name, arguments)?;
            ensure!(expected(&printed), "{printed}");
            Ok(())
        })
    }

    pub fn compact_soon(&self, topic: &str) -> anyhow::Result<()> {
        let settings = "cleanup.policy=compact,max.compaction.lag.ms=100";
        self.tool("ConfigCommand", &format!("--alter --topic {topic} --add-config {settings}")).map(drop)
    }

    pub fn kcat(&self) -> Kcat {
        Kcat::at_any(&self.addresses()).with_limit(LIMIT)
    }

    /// For checks of muster's own commands.
    pub fn muster(&self) -> Option<&Node> {
        match self {
            Brokers::Muster(cluster) => cluster.running().next(),
            Brokers::Apache(_) => None,
        }
    }

    /// Kills each node in turn, and so each leader and each coordinator. It is started again once `meanwhile` has returned.
    /// Of Apache Kafka's nodes, the short form kills only the first.
    pub fn without_each_node(&mut self, mut meanwhile: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
        // Apache Kafka takes many seconds to return, and only shows that the test expects the right thing.
        let killed = if matches!(self, Brokers::Apache(_)) && !is_full() { 1 } else { NODES };
        for at in 0..killed {
            match self {
                Brokers::Muster(cluster) => cluster.nodes[at].kill()?,
                Brokers::Apache(kafka) => kafka.processes[at].kill()?,
            }
            meanwhile().map_err(|error| error.context(format!("without node {}", at + 1)))?;
            self.restart(at)?;
        }
        Ok(())
    }

    /// Returns when another node may fail.
    fn restart(&mut self, at: usize) -> anyhow::Result<()> {
        match self {
            Brokers::Muster(cluster) => {
                cluster.nodes[at].start(&Start::Up)?;
                cluster.wait_ready(LIMIT)?;
                wait_caught_up(cluster, &cluster.nodes[at].name)
            }
            Brokers::Apache(kafka) => {
                kafka.processes[at] = kafka.start_node(at)?;
                wait_until(LIMIT, "all replicas are in sync", || {
                    let arguments = ["--describe", "--under-replicated-partitions"];
                    let behind = java()?.tool("TopicCommand", kafka.addresses[at], &arguments)?;
                    ensure!(behind.trim().is_empty(), "{behind}");
                    Ok(())
                })
            }
        }
    }
}
