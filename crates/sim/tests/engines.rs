//! Nodes with three, two and one engines in one cluster, with every fault.

use sim::{FaultSet, SimConfig, Workload, commit, recover_in_the_middle};

use crate::sweeps::check;

fn config(seed: u64) -> SimConfig {
    SimConfig { engines: 3, seconds: 8, ..SimConfig::new(seed) }
}

#[test]
#[ignore = "part of the sim suite"]
fn nothing_acknowledged_is_lost() {
    let stats = check(&config(70_000), 40);
    assert!(stats.records_acknowledged > 1_000 && stats.elections > 20, "hardly any load or fault:\n{stats}");
    check(&SimConfig { nodes: 1, ..config(71_000) }, 4);
    assert!(check(&SimConfig { faults: FaultSet::none(), ..config(72_000) }, 2).max_term <= 2, "terms grew");
}

#[test]
#[ignore = "part of the sim suite"]
fn transactions_span_engines() {
    let stats = check(&SimConfig { clients: Some(1), ..config(73_000) }.with([Workload::Transactions]), 10);
    assert!(stats.applications.get("offsets in transactions") >= Some(&30), "hardly any transaction:\n{stats}");
}

#[test]
#[ignore = "part of the sim suite"]
fn partitions_are_compacted_and_moved() {
    let cfg = SimConfig { nodes: 5, clients: Some(1), ..config(74_000) }
        .with([Workload::Compaction, Workload::Reassignments]);
    let stats = check(&cfg, 6);
    assert!(stats.applications.get("moves completed") >= Some(&5), "hardly any move:\n{stats}");
}

#[test]
fn a_survivor_keeps_the_partitions_of_all_its_engines() {
    for seed in 75_000..75_006 {
        if let Err(violation) = recover_in_the_middle(&SimConfig { seconds: 5, ..config(seed) }) {
            panic!("seed {seed} at commit {}: {violation}", commit());
        }
    }
}
