//! What a node is asked about its processes, what it answers, and how they are ranked.

use std::cmp::{Ordering, Reverse};

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// An answer stays below the size of a message between nodes, however long its texts are.
const ANSWER_BYTES_MAX: usize = base::limits::SERVICE_MESSAGE_BYTES_MAX / 2;

/// Asks a node to watch its processes for a while.
#[derive(Clone, Default, Encode, Decode)]
pub struct GetActivity {
    /// With 0 there are no rates.
    #[n(0)]
    pub window_ms: u64,
    #[n(1)]
    pub kind: Option<ProcessKind>,
    /// A part of the name.
    #[n(2)]
    pub name: Option<String>,
    /// None: by node, kind and name.
    #[n(3)]
    pub by: Option<Rank>,
    #[n(4)]
    pub limit: u32,
}

impl HostCall for GetActivity {
    const SERVICE: &'static str = "process.activity";
    const IS_QUESTION: bool = true;
    type Answer = Activity;
}

/// The processes of one node.
#[derive(Encode, Decode)]
pub struct Activity {
    #[n(0)]
    pub load: NodeLoad,
    #[n(1)]
    pub processes: Vec<Process>,
    /// How many match.
    #[n(2)]
    pub total: u64,
}

/// The load of a whole node.
#[derive(Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct NodeLoad {
    #[n(0)]
    pub node: String,
    #[n(1)]
    pub uptime_ms: u64,
    /// Of the node's own process, without its VMs; 100 is one core.
    #[n(2)]
    pub cpu_percent: f64,
    /// Resident memory, without its VMs.
    #[n(3)]
    pub memory_bytes: u64,
    /// From Kafka clients and other nodes.
    #[n(4)]
    pub bytes_in_per_second: u64,
    /// To them.
    #[n(5)]
    pub bytes_out_per_second: u64,
    /// Requests that its core has not answered, and events that it has not seen yet.
    #[n(6)]
    pub queue: u64,
    /// Of its tasks, since it started.
    #[n(7)]
    pub restarts: u64,
    #[n(8)]
    pub replicas: u64,
    /// Of Kafka clients.
    #[n(9)]
    pub connections: u64,
}

#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode, Serialize, Deserialize, JsonSchema,
)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum ProcessKind {
    #[n(0)]
    Thread,
    #[n(1)]
    #[default]
    Task,
    #[n(2)]
    Replica,
    #[n(3)]
    Vm,
    #[n(4)]
    Peer,
    #[n(5)]
    Connection,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum Rank {
    #[n(0)]
    #[default]
    Load,
    #[n(1)]
    Cpu,
    #[n(2)]
    Memory,
    #[n(3)]
    Traffic,
    #[n(4)]
    Queue,
    #[n(5)]
    Restarts,
    #[n(6)]
    Name,
}

/// Something that runs in a node. Figures that its kind does not have are null.
#[derive(Clone, Default, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    #[n(0)]
    pub node: String,
    #[n(1)]
    pub kind: ProcessKind,
    #[n(2)]
    pub name: String,
    /// Of a replica its role in Raft, of a VM its phase.
    #[n(3)]
    pub state: String,
    /// 100 is one core. Of a task, the share of the time for which it occupied a thread.
    #[n(4)]
    pub cpu_percent: Option<f64>,
    #[n(5)]
    pub memory_bytes: Option<u64>,
    /// Received; of a replica, committed records.
    #[n(6)]
    pub bytes_in_per_second: Option<u64>,
    #[n(7)]
    pub bytes_out_per_second: Option<u64>,
    /// What waits for it: events, log entries, messages or requests.
    #[n(8)]
    pub queue: Option<u64>,
    /// Starts after the first; of a peer, reconnections.
    #[n(9)]
    pub restarts: Option<u64>,
    /// Why it ended or failed last.
    #[n(10)]
    pub cause: Option<String>,
    /// Since it last started or connected; of a VM, since its phase changed.
    #[n(11)]
    pub age_ms: Option<u64>,
    #[n(12)]
    pub detail: Option<String>,
}

impl Process {
    fn cpu(&self) -> u64 {
        (self.cpu_percent.unwrap_or(0.0) * 10.0) as u64
    }

    fn traffic(&self) -> u64 {
        self.bytes_in_per_second.unwrap_or(0).saturating_add(self.bytes_out_per_second.unwrap_or(0))
    }

    /// A percent of a core, 100 kB/s and ten things in a queue weigh the same.
    fn load(&self) -> u64 {
        let (cpu, queue) = (self.cpu().saturating_mul(10_000), self.queue.unwrap_or(0).saturating_mul(10_000));
        cpu.saturating_add(queue).saturating_add(self.traffic())
    }

    fn weight(&self, by: Rank) -> u64 {
        match by {
            Rank::Load => self.load(),
            Rank::Cpu => self.cpu(),
            Rank::Memory => self.memory_bytes.unwrap_or(0),
            Rank::Traffic => self.traffic(),
            Rank::Queue => self.queue.unwrap_or(0),
            Rank::Restarts => self.restarts.unwrap_or(0),
            Rank::Name => 0,
        }
    }
}

impl GetActivity {
    /// The answer of a node that has these processes.
    #[must_use]
    pub fn answer(&self, load: NodeLoad, mut processes: Vec<Process>) -> Activity {
        let part = self.name.as_deref().unwrap_or_default().to_lowercase();
        processes.retain(|it| self.kind.is_none_or(|kind| kind == it.kind) && it.name.to_lowercase().contains(&part));
        let (total, mut bytes) = (processes.len() as u64, 0);
        self.rank(&mut processes);
        processes.retain(|process| {
            bytes += wire::encode(process).len();
            bytes <= ANSWER_BYTES_MAX
        });
        Activity { load, processes, total }
    }

    /// Keeps the first `limit`, in order.
    pub fn rank(&self, processes: &mut Vec<Process>) {
        let place = |a: &Process, b: &Process| by_path(&a.node, &b.node).then(a.kind.cmp(&b.kind));
        // Comparing names is slow, so those that are too light for the list go first.
        if let Some(by) = self.by.filter(|_| processes.len() > self.limit as usize) {
            let mut weights: Vec<_> = processes.iter().map(|it| Reverse(it.weight(by))).collect();
            let Reverse(least) = *weights.select_nth_unstable((self.limit as usize).saturating_sub(1)).1;
            processes.retain(|it| it.weight(by) >= least);
        }
        let order = |a: &Process, b: &Process| match self.by {
            None => place(a, b).then_with(|| by_path(&a.name, &b.name)),
            Some(by) => Reverse(a.weight(by))
                .cmp(&Reverse(b.weight(by)))
                .then_with(|| by_path(&a.name, &b.name))
                .then_with(|| place(a, b)),
        };
        // Idle processes all weigh the same, so many may be left.
        if processes.len() > self.limit as usize {
            processes.select_nth_unstable_by(self.limit as usize, order);
            processes.truncate(self.limit as usize);
        }
        processes.sort_by(order);
    }
}

/// Part by part, with `orders/2` before `orders/10`.
fn by_path(a: &str, b: &str) -> Ordering {
    fn key(part: &str) -> (&str, usize, &str) {
        (part.trim_end_matches(|c: char| c.is_ascii_digit()), part.len(), part)
    }
    a.split('/').map(key).cmp(b.split('/').map(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(request: GetActivity, expect: &str, total: u64) {
        let process = |kind, name: &str| Process { kind, name: name.into(), ..Process::default() };
        let all = vec![
            Process { queue: Some(3), ..process(ProcessKind::Replica, "orders/10") },
            Process { bytes_in_per_second: Some(900_000), ..process(ProcessKind::Replica, "orders/2") },
            Process { cpu_percent: Some(2.0), restarts: Some(1), ..process(ProcessKind::Vm, "Orders") },
            process(ProcessKind::Task, "webhooks"),
        ];
        let answer = request.answer(NodeLoad::default(), all);
        let names: Vec<&str> = answer.processes.iter().map(|it| it.name.as_str()).collect();
        assert_eq!((names.join(" ").as_str(), answer.total), (expect, total));
    }

    #[test]
    fn processes_are_filtered_ranked_and_cut() {
        let by = |by, limit| GetActivity { by, limit, ..GetActivity::default() };
        check(by(None, 9), "webhooks orders/2 orders/10 Orders", 4);
        check(by(Some(Rank::Load), 3), "orders/2 Orders orders/10", 4);
        check(by(Some(Rank::Queue), 1), "orders/10", 4);
        check(by(Some(Rank::Restarts), 1), "Orders", 4);
        check(GetActivity { name: Some("ORD".into()), ..by(Some(Rank::Name), 9) }, "Orders orders/2 orders/10", 3);
        check(GetActivity { kind: Some(ProcessKind::Task), ..by(None, 9) }, "webhooks", 1);
    }

    #[test]
    fn long_texts_do_not_outgrow_a_message() {
        let all = vec![Process { cause: Some("x".repeat(1_024)), ..Process::default() }; 5_000];
        let answer = GetActivity { limit: 5_000, ..GetActivity::default() }.answer(NodeLoad::default(), all);
        assert!(wire::encode(&answer).len() < base::limits::SERVICE_MESSAGE_BYTES_MAX);
        assert!(answer.total == 5_000 && answer.processes.len() > 1_000);
    }
}
