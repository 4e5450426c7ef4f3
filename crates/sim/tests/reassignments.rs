//! Partitions are moved, added and throttled, with every fault.

use sim::{Fault, SimConfig, Workload};

use crate::sweeps::check;

#[test]
#[ignore = "part of the sim suite"]
fn moves_lose_nothing_and_come_to_an_end() {
    let every_fault =
        SimConfig { nodes: 5, seconds: 12, clients: Some(2), ..SimConfig::new(50_000) }.with([Workload::Reassignments]);
    let mut stats = check(&every_fault, 10);
    // Where no machine is lost for good, partitions also go down to one or two replicas.
    let mut few_replicas = SimConfig { seed: 51_000, nodes: 3, ..every_fault }.with([Workload::Compaction]);
    few_replicas.faults.0.retain(|fault| ![Fault::Destroy, Fault::Replace, Fault::BitRot].contains(fault));
    stats.add(&check(&few_replicas, 20));
    println!("{stats}");
    for (what, least) in [
        ("moves completed", 50),
        ("moves cancelled", 10),
        ("partitions added", 5),
        ("pulls throttled", 1),
        ("reports of lag", 10),
    ] {
        assert!(stats.applications.get(what) >= Some(&least), "fewer than {least} {what}:\n{stats}");
    }
}
