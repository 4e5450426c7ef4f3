//! The flags that describe one run.

use clap::Args;
use sim::{FaultSet, Mistake, Only, SimConfig, Workload};

#[derive(Args)]
pub struct WorldArgs {
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes in the cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=sim::NODES_MAX as i64))]
    nodes: u16,
    /// Engines of the first node; each further node has one fewer, in turns.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    engines: u8,
    /// Virtual seconds of load and faults, before the finale.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// `all`, `none`, or names joined by commas.
    #[arg(long, default_value = "all")]
    faults: FaultSet,
    /// Of the seed's faults, only those at these places: `none`, or numbers joined by commas.
    #[arg(long)]
    only: Option<Only>,
    /// Clients; two per node by default.
    #[arg(long)]
    clients: Option<usize>,
    /// What users do besides, joined by commas.
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<Workload>,
    #[command(flatten)]
    aliases: WorkloadAliases,
    /// Runs the life of a large cluster instead, as the command `scale` does.
    #[arg(long)]
    scale: bool,
    /// Bits flip in the records of all nodes at once, at different places.
    #[arg(long)]
    rot: bool,
    /// Plants a mistake (`muster-sim plants` names them).
    #[arg(long)]
    plant: Option<Mistake>,
}

/// Releases up to 0.4.0 have a flag for each workload.
#[derive(Args)]
struct WorkloadAliases {
    #[arg(long, hide = true)]
    compaction: bool,
    #[arg(long, hide = true)]
    locks: bool,
    #[arg(long, hide = true)]
    transactions: bool,
    #[arg(long, hide = true)]
    reassignments: bool,
    #[arg(long, hide = true)]
    failover: bool,
    #[arg(long, hide = true)]
    moves: bool,
    #[arg(long, hide = true)]
    apps: bool,
    #[arg(long, hide = true)]
    sleep: bool,
    #[arg(long, hide = true)]
    volumes: bool,
    #[arg(long, hide = true)]
    links: bool,
    #[arg(long, hide = true)]
    balance: bool,
    #[arg(long, hide = true)]
    tiers: bool,
    #[arg(long, hide = true)]
    batch: bool,
    #[arg(long, hide = true)]
    history: bool,
    #[arg(long, hide = true)]
    queries: bool,
    #[arg(long, hide = true)]
    background: bool,
}

impl WorkloadAliases {
    fn workloads(&self) -> Vec<Workload> {
        let flags = [
            (self.compaction, Workload::Compaction),
            (self.locks, Workload::Locks),
            (self.transactions, Workload::Transactions),
            (self.reassignments, Workload::Reassignments),
            (self.failover, Workload::Failover),
            (self.moves, Workload::Moves),
            (self.apps, Workload::Apps),
            (self.sleep, Workload::Sleep),
            (self.volumes, Workload::Volumes),
            (self.links, Workload::Links),
            (self.balance, Workload::Balance),
            (self.tiers, Workload::Tiers),
            (self.history, Workload::History),
            (self.queries, Workload::Queries),
            (self.batch, Workload::Jobs),
            (self.batch, Workload::Queue),
        ];
        let mut workloads =
            Vec::from_iter(flags.into_iter().filter_map(|(is_set, workload)| is_set.then_some(workload)));
        // Beside a flag for some background work, `--background` adds nothing.
        if self.background && !workloads.iter().any(|workload| workload.needs_workers()) {
            workloads.extend(Workload::BACKGROUND);
        }
        workloads
    }
}

impl WorldArgs {
    pub fn config(self, trace: bool) -> SimConfig {
        SimConfig {
            seed: self.seed,
            nodes: self.nodes.into(),
            engines: self.engines.into(),
            seconds: self.seconds,
            faults: self.faults,
            only: self.only.map(|only| only.0),
            clients: self.clients,
            workloads: self.workloads.into_iter().chain(self.aliases.workloads()).collect(),
            scale: self.scale,
            rot: self.rot,
            plant: self.plant,
            trace,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        world: WorldArgs,
    }

    fn workloads(flags: &str) -> String {
        Line::parse_from(["muster-sim"].into_iter().chain(flags.split(' '))).world.config(false).workloads.to_string()
    }

    #[test]
    fn released_flags_choose_the_same_workloads() {
        assert_eq!(workloads("--locks --compaction"), "compaction,locks");
        assert_eq!(workloads("--background --batch"), "jobs,queue");
        assert_eq!(workloads("--background --tiers --balance --transactions"), "transactions,balance,tiers");
        assert!(workloads("--background").starts_with("administrator,alerts,erlang,backups,"));
        assert_eq!(workloads("--workloads offsets,links"), "links,offsets,pipeline");
    }
}
