//! Live migration: whatever dies at whichever step of a move, one guest goes on with its newest data.

use sim::{Fault, FaultSet, SimConfig, Workload};

use crate::failover::check;

fn config(seed: u64) -> SimConfig {
    SimConfig { seconds: 24, clients: Some(0), ..SimConfig::new(seed) }.with([Workload::Moves])
}

#[test]
fn each_strike_alone_is_survived_in_time() {
    let cfg = SimConfig { faults: FaultSet([Fault::Drift].into()), ..config(68_000) };
    let reached = [
        ("guests moved", 100),
        ("moves back begun", 30),
        ("moves of drains", 5),
        ("moves aborted", 10),
        ("halted guests resumed", 2),
        ("local volumes moved", 20),
        ("guests that outlived a target", 2),
    ];
    check(&cfg, 12, &reached);
}

#[test]
fn no_guest_runs_twice_with_every_fault() {
    check(&config(68_100), 8, &[("guests moved", 20), ("moves aborted", 5)]);
    check(&SimConfig { nodes: 5, ..config(68_200) }, 3, &[("guests moved", 5)]);
}
