//! A compacted topic with tombstones and transactions, with every fault.

use base::simulation::Mark;
use sim::{Fault, FaultSet, SimConfig, Stats, Workload, commit, recover_in_the_middle};

use crate::sweeps::check;

fn config(seed: u64) -> SimConfig {
    SimConfig { seconds: 8, clients: Some(1), ..SimConfig::new(seed) }.with([Workload::Compaction])
}

#[test]
#[ignore = "part of the sim suite"]
fn the_last_record_of_each_key_survives_every_fault() {
    let mut stats = Stats::default();
    for (nodes, seeds) in [(3, 40), (1, 5), (5, 5)] {
        stats.add(&check(&SimConfig { nodes, ..config(50_000) }, seeds));
    }
    for mark in
        [Mark::PartitionCompacted, Mark::CompactionKeysFull, Mark::TombstoneRemoved, Mark::CompactedRecordsPulled]
    {
        assert!(stats.marks.get(&mark) >= Some(&10), "{mark:?} hardly happened:\n{stats}");
    }
}

#[test]
#[ignore = "part of the sim suite"]
fn compaction_resumes_once_the_clocks_of_two_nodes_are_set() {
    let cfg = SimConfig { nodes: 2, faults: FaultSet([Fault::WallJump, Fault::Crash].into()), ..config(1) };
    let stats = check(&cfg, 8);
    assert!(stats.faults.contains_key("disputed-clocks"), "the clocks always agreed:\n{stats}");
}

#[test]
fn a_survivor_keeps_its_compacted_records() {
    for seed in 51_000..51_008 {
        if let Err(violation) = recover_in_the_middle(&SimConfig { seconds: 5, ..config(seed) }) {
            panic!("seed {seed} at commit {}: {violation}", commit());
        }
    }
}
