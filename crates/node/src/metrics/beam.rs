//! The latest sample of each attachment in `/metrics`. Only its holder has these series, so sums count each node once.

use std::sync::Arc;

use base::Wall;
use beam::{NodeSample, Sample, Status};
use runtime::{Exposition, Kind};

use workers::LatestSample;

/// Name, help and value.
type Series = (&'static str, &'static str, fn(&NodeSample) -> f64);

const OF_NODES: &[Series] = &[
    ("muster_beam_uptime_seconds", "Time since an Erlang node started.", |it| it.uptime_ms as f64 / 1e3),
    ("muster_beam_peers", "Visible nodes that an Erlang node is connected to.", |it| it.sees.len() as f64),
    ("muster_beam_run_queue", "Erlang processes and ports that wait for a scheduler.", |it| it.run_queue as f64),
    ("muster_beam_reductions_total", "Work done by an Erlang node.", |it| it.reductions as f64),
    ("muster_beam_processes", "Processes of an Erlang node.", |it| it.processes.used as f64),
    ("muster_beam_processes_limit", "Processes that an Erlang node can have.", |it| it.processes.limit as f64),
    ("muster_beam_ports", "Ports of an Erlang node.", |it| it.ports.used as f64),
    ("muster_beam_ports_limit", "Ports that an Erlang node can have.", |it| it.ports.limit as f64),
    ("muster_beam_atoms", "Atoms of an Erlang node.", |it| it.atoms.used as f64),
    ("muster_beam_atoms_limit", "Atoms that an Erlang node can have.", |it| it.atoms.limit as f64),
    ("muster_beam_ets_tables", "ETS tables of an Erlang node.", |it| it.ets_tables as f64),
    ("muster_beam_longest_queue", "Messages in the longest queue of an Erlang node.", |it| {
        it.queues.first().map_or(0.0, |queue| queue.length as f64)
    }),
];

/// Every series, for the reference.
pub(super) fn write_example(out: &mut Exposition) {
    let sample = Arc::new(Sample { nodes: vec![NodeSample::default()], ..Sample::default() });
    write(out, &[LatestSample { cluster: String::new(), time: Wall(0), sample }]);
}

pub(super) fn write(out: &mut Exposition, clusters: &[LatestSample]) {
    if clusters.is_empty() {
        return;
    }
    let statuses: Vec<_> = clusters.iter().map(|it| (&it.cluster, Status::of(&it.sample))).collect();
    out.family("muster_beam_sample_timestamp_seconds", Kind::Gauge, "When an Erlang cluster was last sampled.")
        .samples_by("cluster", clusters.iter().map(|it| (&it.cluster, it.time.0 as f64 / 1e3)));
    out.family("muster_beam_problems", Kind::Gauge, "Problems that `muster beam status` lists.")
        .samples_by("cluster", statuses.iter().map(|(cluster, status)| (cluster, status.problems.len() as f64)));
    out.family("muster_beam_groups", Kind::Gauge, "Groups of connected Erlang nodes; more than 1 is a split brain.")
        .samples_by("cluster", statuses.iter().map(|(cluster, status)| (cluster, status.groups.len() as f64)));
    let mut family = out.family("muster_beam_node_up", Kind::Gauge, "1 if an Erlang node answered the last sample.");
    for LatestSample { cluster, sample, .. } in clusters {
        for (node, answers) in ports::known_nodes(sample) {
            family.sample(&[("cluster", cluster), ("node", &node)], f64::from(u8::from(answers)));
        }
    }
    let nodes = || clusters.iter().flat_map(|it| it.sample.nodes.iter().map(|node| (&it.cluster, node)));
    for (name, help, value) in OF_NODES {
        let mut family = out.family(name, if name.ends_with("_total") { Kind::Counter } else { Kind::Gauge }, help);
        for (cluster, node) in nodes() {
            family.sample(&[("cluster", cluster), ("node", &node.node)], value(node));
        }
    }
    let help = "Memory of an Erlang node, by kind: processes, binary, ets, atom, code or other.";
    let mut family = out.family("muster_beam_memory_bytes", Kind::Gauge, help);
    for (cluster, NodeSample { node, memory, .. }) in nodes() {
        let kinds = [
            ("processes", memory.processes_bytes),
            ("binary", memory.binary_bytes),
            ("ets", memory.ets_bytes),
            ("atom", memory.atom_bytes),
            ("code", memory.code_bytes),
        ];
        let other = kinds.iter().fold(memory.total_bytes, |rest, (_, bytes)| rest.saturating_sub(*bytes));
        for (kind, bytes) in kinds.into_iter().chain([("other", other)]) {
            family.sample(&[("cluster", cluster), ("node", node), ("kind", kind)], bytes as f64);
        }
    }
}
