//! Transactional producers, consumers of committed records and consumer groups, with every fault.

use sim::{FaultSet, SimConfig, Workload, run};

use crate::sweeps::check;

fn config(seed: u64) -> SimConfig {
    SimConfig { seconds: 10, clients: Some(2), ..SimConfig::new(seed) }.with([Workload::Transactions])
}

#[test]
#[ignore = "part of the sim suite"]
fn transactions_and_groups_survive_every_fault() {
    let mut stats = check(&config(40_000), 40);
    for nodes in [1, 5] {
        stats.add(&check(&SimConfig { nodes, ..config(41_000) }, 5));
    }
    println!("{stats}");
    for (what, least) in [
        ("commits by the first protocol", 500),
        ("commits by the second protocol", 500),
        ("aborts", 500),
        ("producers fenced", 100),
        ("transactions abandoned", 100),
        ("aborted batches skipped", 1_000),
        ("classic assignments", 100),
        ("KIP-848 assignments", 100),
        ("members removed", 10),
        ("plain offsets", 1_000),
        ("offsets in transactions", 300),
        ("offsets fetched", 1_000),
        ("logs of coordinators cut", 50),
    ] {
        assert!(stats.applications.get(what) >= Some(&least), "fewer than {least} {what}:\n{stats}");
    }
}

#[test]
fn coordinators_of_a_healthy_cluster_keep_their_leaders() {
    let stats = check(&SimConfig { faults: FaultSet::none(), ..config(42_000) }, 2);
    assert!(stats.max_term <= 2, "terms grew:\n{stats}");
}

#[test]
fn applications_run_the_same_for_the_same_seed() {
    let trace = || run(&SimConfig { seconds: 3, faults: FaultSet::none(), trace: true, ..config(7) }).trace;
    let (one, again) = (trace(), trace());
    assert!(one.contains("ProduceInTransaction"), "nobody wrote in a transaction");
    assert!(one == again, "the traces differ: {:?}", one.lines().zip(again.lines()).find(|(a, b)| a != b));
}
