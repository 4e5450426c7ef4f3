//! A system that is measured, and what its processes use.

use std::net::SocketAddr;
use std::path::PathBuf;

use testkit::{Cluster, Kafka, Node, Process, cpu_time};

use crate::yardstick::Yardstick;

pub const YARDSTICK: &str = "yardstick";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Broker {
    Muster,
    Yardstick,
    Kafka,
    /// These are the processes of [`Broker::Kafka`], with topics that sync each write.
    SyncedKafka,
}

pub struct System<'a> {
    pub name: &'a str,
    pub broker: Broker,
    /// Where clients connect first.
    pub address: SocketAddr,
    pub processes: Vec<u32>,
    /// The data folder of each node.
    pub folders: Vec<PathBuf>,
}

impl<'a> System<'a> {
    pub fn muster(name: &'a str, cluster: &Cluster) -> System<'a> {
        let processes = cluster.nodes.iter().filter_map(Node::pid).collect();
        let folders = cluster.nodes.iter().map(|node| node.data_dir.clone()).collect();
        System { name, broker: Broker::Muster, address: cluster.nodes[0].kafka, processes, folders }
    }

    pub fn yardstick(yardstick: &Yardstick) -> System<'a> {
        let (processes, folders) = (yardstick.processes.iter().map(Process::pid).collect(), yardstick.folders.clone());
        System { name: YARDSTICK, broker: Broker::Yardstick, address: yardstick.leader, processes, folders }
    }

    pub fn kafka(name: &'a str, broker: Broker, kafka: &Kafka) -> System<'a> {
        let processes = kafka.processes.iter().map(Process::pid).collect();
        let folders = (0..kafka.processes.len()).map(|at| kafka.data_dir(at)).collect();
        System { name, broker, address: kafka.addresses[0], processes, folders }
    }

    pub fn cpu_seconds(&self) -> anyhow::Result<f64> {
        Ok(cpu_time(self.processes.iter().copied())?.as_secs_f64())
    }

    /// The CPU time so far of Java's compilers.
    pub fn compiler_seconds(&self) -> anyhow::Result<f64> {
        Ok(self.thread_seconds(|name| name.contains(" CompilerThre"))?.iter().sum())
    }

    /// The CPU time so far of each of muster's engines, always in the same order.
    pub fn engine_seconds(&self) -> anyhow::Result<Vec<f64>> {
        if self.thread_seconds(|name| name.trim() == "core-2")?.is_empty() {
            return Ok(Vec::new());
        }
        self.thread_seconds(|name| name.trim_end_matches(|it: char| !it.is_alphabetic()) == "core")
    }

    pub fn reset_peak_memory(&self) -> anyhow::Result<()> {
        self.processes.iter().copied().try_for_each(testkit::reset_peak_memory)
    }

    /// The most resident memory that a node has had since the last reset.
    pub fn peak_mib(&self) -> anyhow::Result<u64> {
        self.processes.iter().try_fold(0, |most, pid| Ok(testkit::peak_mib(*pid)?.max(most)))
    }

    fn thread_seconds(&self, wanted: fn(&str) -> bool) -> anyhow::Result<Vec<f64>> {
        let mut seconds = Vec::new();
        for pid in &self.processes {
            for thread in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
                // Other threads may end meanwhile.
                let read = |file| std::fs::read_to_string(thread.path().join(file)).unwrap_or_default();
                if wanted(&read("comm")) {
                    seconds.push(read("schedstat").split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9);
                }
            }
        }
        Ok(seconds)
    }
}
