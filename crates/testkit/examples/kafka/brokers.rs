//! The two systems, each as its users start it: nodes on loopback, their data on this machine's disk.

use std::net::SocketAddr;

use serde_json::json;
use testkit::{Cluster, Kafka, Node, Process};

/// Brokers of one kind.
pub trait Brokers {
    /// Where clients connect first.
    fn address(&self) -> SocketAddr;
    fn processes(&self) -> Vec<u32>;
    /// Makes a topic whose partitions all nodes have. `synced`: each write is on disk before it is acknowledged.
    fn create(&self, topic: &str, partitions: usize, synced: bool) -> anyhow::Result<()>;
    fn delete(&self, topic: &str) -> anyhow::Result<()>;
}

impl Brokers for Cluster {
    fn address(&self) -> SocketAddr {
        self.nodes[0].kafka
    }

    fn processes(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    fn create(&self, topic: &str, partitions: usize, _synced: bool) -> anyhow::Result<()> {
        let nodes = self.nodes.len();
        self.nodes[0]
            .api()
            .post("/v1/topics", &json!({ "name": topic, "partitions": partitions, "replication_factor": nodes }))?
            .ok()?;
        Ok(())
    }

    fn delete(&self, topic: &str) -> anyhow::Result<()> {
        self.nodes[0].api().delete(&format!("/v1/topics/{topic}"))?.ok().map(drop)
    }
}

impl Brokers for Kafka {
    fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    fn processes(&self) -> Vec<u32> {
        self.processes.iter().map(Process::pid).collect()
    }

    fn create(&self, topic: &str, partitions: usize, synced: bool) -> anyhow::Result<()> {
        self.create_topic(topic, partitions, if synced { &["--config", "flush.messages=1"] } else { &[] })
    }

    fn delete(&self, topic: &str) -> anyhow::Result<()> {
        self.delete_topic(topic)
    }
}
