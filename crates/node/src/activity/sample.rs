//! Every process of this node at one moment, with its totals.

use std::time::Instant;

use base::{ErrorCode, GroupId, Millis, Now};
use engine::{ConsensusStats, GroupView, NodeStatus, Reply, Request, RequestError, Target};
use metadata::Metadata;
use operations::group_name;
use ports::{NodeLoad, Process, ProcessKind};
use runtime::{Clock, TaskSnapshot};
use rustix::time::{ClockId, clock_gettime};

use super::{Sources, threads};

const CORE_WITHIN: Millis = Millis(2_000);
const PEER_BYTES: [&str; 2] = ["muster_peer_bytes_received_total", "muster_peer_bytes_sent_total"];
const KAFKA_BYTES: [&str; 2] = ["muster_kafka_received_bytes_total", "muster_kafka_sent_bytes_total"];

/// What only grows. None where a kind of process does not count it.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub cpu_ns: Option<u64>,
    pub bytes_in: Option<u64>,
    pub bytes_out: Option<u64>,
}

type Row = (Process, Totals);

/// Without rates.
pub(super) struct Sample {
    pub at: Instant,
    pub load: NodeLoad,
    pub totals: Totals,
    pub processes: Vec<Row>,
}

impl Sample {
    pub async fn take(sources: &Sources) -> Result<Sample, RequestError> {
        let ask = |request| sources.handle.request_within(CORE_WITHIN, Target::Here, request);
        let failed = |message: String| RequestError { code: ErrorCode::Internal, message, leader: None };
        let answers = tokio::try_join!(ask(Request::Status), ask(Request::ConsensusStats { listed_max: 0 }))?;
        let (Reply::Status(status), Reply::ConsensusStats(stats)) = answers else {
            return Err(failed("the node's core sent an unexpected answer".into()));
        };
        let sources = sources.clone();
        let read = tokio::task::spawn_blocking(move || Sample::read(&sources, &status, &stats));
        read.await.map_err(|error| failed(format!("the node cannot measure itself: {error}")))
    }

    /// Blocks.
    fn read(sources: &Sources, status: &NodeStatus, stats: &ConsensusStats) -> Sample {
        let (at, now, metadata) = (Instant::now(), Clock.now(), sources.handle.metadata());
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let [bytes_in, bytes_out] = traffic(&sources.registry).map(Some);
        let totals =
            Totals { cpu_ns: Some(cpu.tv_sec as u64 * 1_000_000_000 + cpu.tv_nsec as u64), bytes_in, bytes_out };
        let (tasks, connections) = (sources.supervisor.list(), sources.connections.list());
        let arrivals = stats.arrivals.map_or(0, |it| it.control + it.bulk + it.disk + it.vms + it.requests);
        let load = NodeLoad {
            uptime_ms: stats.counted_ms,
            memory_bytes: crate::host::proc_bytes("self/status", "VmRSS").unwrap_or(0),
            // The request for these figures is one of them.
            queue: arrivals + stats.queues.requests.saturating_sub(1),
            restarts: tasks.iter().map(|task| task.run.saturating_sub(1)).sum(),
            replicas: status.groups.len() as u64,
            connections: connections.len() as u64,
            ..NodeLoad::default()
        };
        let mut processes = threads(load.queue, stats.queues.rounds);
        processes.extend(tasks.iter().map(|it| task(it, now)));
        processes.extend(connections.into_iter().map(|it| connection(it, now)));
        processes.extend(peers(sources, &metadata, now));
        processes.extend(vms(sources, &metadata, now));
        processes.extend(status.groups.iter().map(|view| replica(sources, &metadata, view)));
        Sample { at, load, totals, processes }
    }
}

/// The bytes received from and sent to Kafka clients and other nodes.
pub(crate) fn traffic(registry: &runtime::Registry) -> [u64; 2] {
    [0, 1].map(|way| registry.total(PEER_BYTES[way]) + registry.total(KAFKA_BYTES[way]))
}

fn process(kind: ProcessKind, name: &str, state: &str) -> Process {
    Process { kind, name: name.to_owned(), state: state.to_lowercase(), ..Process::default() }
}

fn cpu(ns: u64) -> Totals {
    Totals { cpu_ns: Some(ns), ..Totals::default() }
}

fn age_ms(then: base::Wall, now: Now) -> u64 {
    u64::try_from(now.wall.0.saturating_sub(then.0)).unwrap_or(0)
}

fn threads(core_queue: u64, unsynced_rounds: u64) -> Vec<Row> {
    let row = |(name, threads): (String, threads::Threads)| {
        let (queue, job) = match name.as_str() {
            "core" => (Some(core_queue), Some("consensus and all replicas")),
            "network" => (None, Some("connections to other nodes")),
            "muster" => (None, Some("tasks and the API")),
            "io" => (None, Some("Kafka clients, replication, and consensus for them")),
            "disk" => (None, Some("reads and files of the write-ahead log")),
            "rounds" => (Some(unsynced_rounds), Some("writes to the write-ahead log")),
            "archive" => (None, Some("older records")),
            _ => (None, None),
        };
        let count = (threads.count > 1).then(|| format!("{} threads", threads.count));
        let detail = count.into_iter().chain(job.map(str::to_owned)).reduce(|count, job| format!("{count}: {job}"));
        (Process { queue, detail, ..process(ProcessKind::Thread, &name, threads.state()) }, cpu(threads.cpu_ns))
    };
    threads::by_name().into_iter().map(row).collect()
}

fn task(task: &TaskSnapshot, now: Now) -> Row {
    let process = Process {
        restarts: Some(task.run.saturating_sub(1)),
        cause: task.history.last().map(|entry| entry.cause.to_string()),
        age_ms: Some(now.mono.since(task.started.mono).0),
        ..process(ProcessKind::Task, &task.name, &format!("{:?}", task.state))
    };
    (process, cpu(task.busy.as_nanos() as u64))
}

fn replica(sources: &Sources, metadata: &Metadata, view: &GroupView) -> Row {
    let leader = match view.leader {
        None => ", no leader".to_owned(),
        Some(leader) if leader == sources.handle.me() => String::new(),
        Some(leader) => format!(", led by {}", metadata.name_of(leader, &leader.to_string())),
    };
    let offset = view.high_watermark.map(|offset| format!(", offset {offset}")).unwrap_or_default();
    let process = Process {
        queue: Some(view.last_index.saturating_sub(view.applied)),
        detail: Some(format!("term {}{leader}{offset}", view.term)),
        ..process(ProcessKind::Replica, &group_name(metadata, view.group), &view.role)
    };
    let committed = || sources.handle.reader(view.group).map_or(0, |reader| reader.committed_bytes());
    (process, Totals { bytes_in: (view.group != GroupId::META).then(committed), ..Totals::default() })
}

fn vms(sources: &Sources, metadata: &Metadata, now: Now) -> Vec<Row> {
    let row = |vm: &compute::VmRecord| {
        let usage = sources.vmm.usage(vm.id);
        let cause = vm.exit().map(|exit| exit.reason.clone());
        let reason = Some(vm.reason.as_str()).filter(|reason| !reason.is_empty() && Some(*reason) != cause.as_deref());
        let facts = [Some(vm.spec.image.as_str()), vm.health(), reason].into_iter().flatten();
        let process = Process {
            memory_bytes: usage.map(|usage| usage.memory_bytes),
            restarts: Some(vm.incarnation.0.saturating_sub(1)),
            age_ms: Some(age_ms(vm.changed, now)),
            detail: Some(format!("image {}", facts.collect::<Vec<_>>().join(", "))),
            cause,
            ..process(ProcessKind::Vm, &vm.name, vm.phase.as_str())
        };
        (process, usage.map(|usage| cpu(usage.cpu_ms * 1_000_000)).unwrap_or_default())
    };
    metadata.vms.values().filter(|vm| vm.is_on(sources.handle.me())).map(row).collect()
}

fn peers(sources: &Sources, metadata: &Metadata, now: Now) -> Vec<Row> {
    let row = |peer: transport::PeerStatus| {
        let id = peer.node.to_string();
        let state = if peer.connected_since.is_some() { "connected" } else { "connecting" };
        let round_trip = peer.rtt.map(|rtt| format!("round trip {:.1} ms", rtt.as_secs_f64() * 1e3));
        let dropped = (peer.dropped > 0).then(|| format!("{} messages dropped", peer.dropped));
        let facts: Vec<String> = peer.addresses.into_iter().chain(round_trip).chain(dropped).collect();
        let process = Process {
            queue: Some(peer.queued_messages as u64),
            restarts: Some(peer.connects.saturating_sub(1)),
            cause: peer.last_error.filter(|_| peer.connects > 1 || peer.connected_since.is_none()),
            age_ms: peer.connected_since.map(|since| age_ms(since, now)),
            detail: Some(facts.join(", ")),
            ..process(ProcessKind::Peer, metadata.name_of(peer.node, &id), state)
        };
        (process, Totals { cpu_ns: None, bytes_in: Some(peer.bytes_in), bytes_out: Some(peer.bytes_out) })
    };
    sources.transport.peers().into_iter().map(row).collect()
}

fn connection(view: kafka::ConnectionView, now: Now) -> Row {
    let name = format!("{}@{}", view.client_id.unwrap_or_default(), view.peer);
    let facts =
        [view.user.map(|user| format!("user {user}")), view.last_request.map(|api| format!("last request {api}"))];
    let process = Process {
        queue: Some(view.under_way),
        age_ms: Some(now.mono.since(view.opened).0),
        detail: facts.into_iter().flatten().reduce(|user, request| format!("{user}, {request}")),
        ..process(ProcessKind::Connection, &name, if view.throttled { "throttled" } else { "connected" })
    };
    (process, Totals { cpu_ns: None, bytes_in: Some(view.bytes_in), bytes_out: Some(view.bytes_out) })
}
