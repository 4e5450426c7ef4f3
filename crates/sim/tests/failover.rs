//! VMs with leases: they fail over in time, and never run twice.

use sim::{Fault, FaultSet, SimConfig, Workload, commit, replay_command, sweep};

pub fn check(cfg: &SimConfig, seeds: u64, reached: &[(&str, u64)]) {
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let sweep = sweep(cfg, seeds, jobs, false);
    if let Some((seed, violation)) = sweep.failed.first_key_value() {
        let replay = replay_command(&SimConfig { seed: *seed, ..cfg.clone() });
        panic!("seed {seed} at commit {}: {violation}\nreplay: {replay}", commit());
    }
    for (what, least) in reached {
        assert!(sweep.stats.applications.get(what) >= Some(least), "fewer than {least} {what}:\n{}", sweep.stats);
    }
}

fn config(seed: u64) -> SimConfig {
    SimConfig { seconds: 24, clients: Some(0), ..SimConfig::new(seed) }.with([Workload::Failover])
}

#[test]
fn each_outage_alone_is_survived_in_time() {
    let cfg = SimConfig { faults: FaultSet([Fault::Drift].into()), ..config(60_000) };
    check(&cfg, 20, &[("failovers timed", 3), ("renewals racing an expiry", 1), ("running VMs fenced", 2)]);
}

#[test]
fn no_vm_runs_twice_with_every_fault() {
    check(
        &config(61_000),
        30,
        &[
            ("VM leases expired", 5),
            ("VMs updated", 10),
            ("console lines", 200),
            ("records of guests", 100),
            ("offsets of guests", 100),
            ("keys of guests", 100),
            ("writes of replaced guests", 100),
        ],
    );
    check(&SimConfig { nodes: 5, ..config(62_010) }, 10, &[("VM leases expired", 2)]);
}
