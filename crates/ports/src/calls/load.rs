//! A node's figures at one moment.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// A record of `muster.history`, where it is stored as JSON.
///
/// Counters are totals since the node's start, so any two readings of one start give the exact mean between them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode, Serialize, Deserialize)]
#[serde(default)]
pub struct Reading {
    /// Counts the node's starts.
    #[n(0)]
    pub incarnation: u64,
    #[n(1)]
    pub uptime_ms: u64,
    /// The time for which the host's cores were busy, as the mean of all cores.
    #[n(2)]
    pub busy_ms: u64,
    #[n(3)]
    pub memory_used_bytes: u64,
    #[n(4)]
    pub memory_total_bytes: u64,
    #[n(5)]
    pub disk_used_bytes: u64,
    #[n(6)]
    pub disk_free_bytes: u64,
    /// Records committed in partitions that the node led.
    #[n(7)]
    pub records: u64,
    /// From Kafka clients and other nodes.
    #[n(8)]
    pub received_bytes: u64,
    #[n(9)]
    pub sent_bytes: u64,
    /// The running VMs, by id.
    #[n(10)]
    pub vms: BTreeMap<u64, VmReading>,
}

/// Counters are totals since the start of the hypervisor with this `pid`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode, Serialize, Deserialize)]
#[serde(default)]
pub struct VmReading {
    #[n(0)]
    pub pid: u32,
    #[n(1)]
    pub cpu_ms: u64,
    #[n(2)]
    pub memory_bytes: u64,
    #[n(3)]
    pub read_bytes: u64,
    #[n(4)]
    pub written_bytes: u64,
}

impl Reading {
    /// The growth of a counter per second since `before`, or since the node's start if that was later.
    pub fn rate(&self, before: Option<&Reading>, counter: fn(&Reading) -> u64) -> f64 {
        let before = before.filter(|before| self.follows(before));
        let grown = counter(self).saturating_sub(before.map_or(0, counter));
        per_second(grown, self.uptime_ms - before.map_or(0, |before| before.uptime_ms))
    }

    /// The same for a VM, if one hypervisor ran it at both times.
    pub fn vm_rate(&self, before: Option<&Reading>, vm: u64, counter: fn(&VmReading) -> u64) -> Option<f64> {
        let before = before.filter(|before| self.follows(before))?;
        let now = self.vms.get(&vm)?;
        let then = before.vms.get(&vm).filter(|then| then.pid == now.pid)?;
        Some(per_second(counter(now).saturating_sub(counter(then)), self.uptime_ms - before.uptime_ms))
    }

    pub fn cpu_percent(&self, before: Option<&Reading>) -> f64 {
        (self.rate(before, |it| it.busy_ms).round() / 10.0).min(100.0)
    }

    pub fn vm_cpu_percent(&self, before: Option<&Reading>, vm: u64) -> Option<f64> {
        Some(self.vm_rate(before, vm, |it| it.cpu_ms)?.round() / 10.0)
    }

    fn follows(&self, before: &Reading) -> bool {
        self.incarnation == before.incarnation && self.uptime_ms > before.uptime_ms
    }
}

fn per_second(amount: u64, elapsed_ms: u64) -> f64 {
    (amount as f64 * 100_000.0 / elapsed_ms.max(1) as f64).round() / 100.0
}

/// Asks a node for its present [`Load`].
#[derive(Clone, Copy, Encode, Decode)]
pub struct GetLoad;

impl HostCall for GetLoad {
    const SERVICE: &'static str = "usage.load";
    const IS_QUESTION: bool = true;
    type Answer = Load;
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Load {
    #[n(0)]
    pub now: Reading,
    /// A reading from some seconds earlier, for rates.
    #[n(1)]
    pub before: Option<Reading>,
    /// Absent unless the disk fills steadily.
    #[n(2)]
    pub disk_full_in_ms: Option<u64>,
}

/// The use of a host by all its programs, including muster and its VMs.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeUsage {
    /// Over the last seconds; 100 means that all cores are busy.
    pub cpu_percent: f64,
    /// Without the caches that the kernel can give back.
    pub memory_used_bytes: u64,
    pub memory_total_bytes: u64,
    /// The part of the used memory that VMs have.
    pub vms_memory_bytes: u64,
    /// Of the file system with the data directory.
    pub disk_used_bytes: u64,
    pub disk_free_bytes: u64,
    /// As `df` counts: space that is reserved for root is neither used nor free.
    pub disk_percent: u64,
    /// The time until the disk is full at the rate of the last hour; null unless it fills steadily.
    pub disk_full_in_ms: Option<u64>,
}

impl Load {
    #[must_use]
    pub fn usage(&self) -> NodeUsage {
        let Reading { memory_used_bytes, memory_total_bytes, disk_used_bytes, disk_free_bytes, .. } = self.now;
        NodeUsage {
            cpu_percent: self.now.cpu_percent(self.before.as_ref()),
            memory_used_bytes,
            memory_total_bytes,
            vms_memory_bytes: self.now.vms.values().map(|vm| vm.memory_bytes).sum(),
            disk_used_bytes,
            disk_free_bytes,
            disk_percent: crate::disk_percent(disk_used_bytes, disk_free_bytes),
            disk_full_in_ms: self.disk_full_in_ms,
        }
    }
}
