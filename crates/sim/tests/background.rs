//! All workers, with every fault.

use sim::{COMMANDS, FaultSet, SimConfig, Stats, Workload, commit, replay_command, run, sweep};

fn plain(seed: u64) -> SimConfig {
    SimConfig { seconds: 8, clients: Some(1), ..SimConfig::new(seed) }
}

fn config(seed: u64) -> SimConfig {
    plain(seed).with(Workload::BACKGROUND)
}

fn jobs() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

fn check(cfg: &SimConfig, seeds: u64) -> Stats {
    let sweep = sweep(cfg, seeds, jobs(), false);
    if let Some((seed, violation)) = sweep.failed.first_key_value() {
        let replay = replay_command(&SimConfig { seed: *seed, ..cfg.clone() });
        panic!("seed {seed} at commit {}: {violation}\nreplay: {replay}", commit());
    }
    sweep.stats
}

/// Fails unless the runs gave each checker something to judge.
fn assert_checkers_were_used(stats: &Stats) {
    for what in [
        "topics compared",
        "clusters compared",
        "offsets compared",
        "volumes compared",
        "events delivered",
        "alerts awaited",
        "images imported and copied",
        "image files removed",
        "audit entries compared",
        "console lines awaited",
        "published offsets compared",
        "runs with shared keys",
        "messages sent to Erlang nodes",
    ] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

fn with_apps(seed: u64) -> SimConfig {
    SimConfig { seconds: 30, clients: Some(0), ..plain(seed) }.with([Workload::Apps])
}

#[test]
fn apps_are_updated_and_drained_under_faults() {
    let stats = check(&with_apps(54_000), 6);
    for what in ["apps settled", "connections to replicas", "nodes drained under an app"] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

#[test]
fn apps_sleep_wake_and_scale_under_faults() {
    let stats = check(&SimConfig { seconds: 40, clients: Some(0), ..plain(64_000) }.with([Workload::Sleep]), 3);
    for what in ["clients of sleeping apps", "apps grown and put to sleep"] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

fn with_jobs(seed: u64) -> SimConfig {
    SimConfig { seconds: 20, clients: Some(0), ..plain(seed) }.with([Workload::Jobs, Workload::Queue])
}

#[test]
fn jobs_and_queues_survive_faults() {
    let stats = check(&with_jobs(56_000), 3);
    for what in ["ticks that succeeded", "results compared", "acknowledgements confirmed", "queues drained"] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

fn with_volumes(seed: u64) -> SimConfig {
    SimConfig { seconds: 20, clients: Some(0), ..plain(seed) }.with([Workload::Volumes])
}

#[test]
fn volumes_keep_their_blocks_under_faults() {
    let stats = check(&with_volumes(65_000), 8);
    for what in [
        "reads of volumes compared",
        "snapshots compared",
        "volumes restored",
        "volumes made local or moved",
        "blocks repaired",
    ] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

/// Without other faults, an election in any other group is a violation.
#[test]
fn a_stuck_full_or_rotten_image_causes_no_election_and_no_loss() {
    let stats = check(&SimConfig { faults: FaultSet::none(), ..with_volumes(65_100) }, 4).to_string();
    assert!(["stuck-image", "full-image", "rotten-image"].iter().all(|fault| stats.contains(fault)), "{stats}");
    assert!(!stats.contains("blocks lost"), "{stats}");
}

fn with_links(seed: u64) -> SimConfig {
    SimConfig { seconds: 30, clients: Some(0), ..plain(seed) }.with([Workload::Links])
}

#[test]
fn links_keep_offsets_and_positions_under_faults() {
    let stats = check(&with_links(67_000), 6);
    for what in ["links promoted", "links promoted by force", "truncations noticed by links"] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

fn with_balance_and_tiers(seed: u64) -> SimConfig {
    SimConfig { nodes: 5, seconds: 15, clients: Some(0), ..plain(seed) }.with([Workload::Balance, Workload::Tiers])
}

#[test]
fn balancing_ends_and_tiered_records_stay_readable_under_faults() {
    let stats = check(&with_balance_and_tiers(67_100), 2);
    for what in ["moves of the balancer", "balances awaited", "offloaded records compared", "late uploads"] {
        assert!(stats.background.contains_key(what), "no {what}:\n{stats}");
    }
}

fn with_history(seed: u64) -> SimConfig {
    SimConfig { clients: Some(0), ..plain(seed) }.with([Workload::History])
}

#[test]
fn the_history_goes_on_after_faults() {
    let stats = check(&with_history(58_000), 3);
    assert!(stats.background.contains_key("histories awaited"), "{stats}");
}

fn with_queries(seed: u64) -> SimConfig {
    SimConfig { seconds: 5, ..plain(seed) }.with([Workload::Compaction, Workload::Transactions, Workload::Queries])
}

#[test]
fn columns_follow_the_log() {
    let stats = check(&with_queries(60_000), 2);
    for what in ["columns compared", "compacted columns compared"] {
        assert!(stats.background.contains_key(what), "{stats}");
    }
}

#[test]
fn a_schedule_ignores_one_wrong_clock() {
    let faults = sim::FaultSet([sim::Fault::WrongClock, sim::Fault::Transfer].into());
    let stats = check(&SimConfig { seconds: 10, faults, ..with_jobs(4) }, 2);
    assert!(stats.to_string().contains("wrong-clock 2"), "{stats}");
}

#[test]
fn background_work_survives_faults() {
    assert_checkers_were_used(&check(&config(50_000), 4));
}

#[test]
#[ignore = "part of the sim suite"]
fn background_work_survives_every_fault_and_every_command_is_used() {
    let busy =
        SimConfig { seconds: 15, clients: None, ..config(51_000) }.with([Workload::Compaction, Workload::Transactions]);
    let mut stats = check(&busy, 30);
    stats.add(&check(&with_apps(55_000), 60));
    stats.add(&check(&with_jobs(57_000), 60));
    stats.add(&check(&with_links(1), 100));
    stats.add(&check(&with_balance_and_tiers(1), 40));
    stats.add(&check(&with_history(59_000), 30));
    stats.add(&check(&with_queries(61_000), 30));
    for nodes in [3, 5] {
        stats.add(&check(&SimConfig { nodes, ..with_volumes(66_000) }, 60));
    }
    for nodes in [1, 5] {
        stats.add(&check(&SimConfig { nodes, ..config(52_000) }, 10));
    }
    stats.add(&check(
        &SimConfig { nodes: 5, seconds: 30, ..SimConfig::new(53_000) }.with([Workload::Locks, Workload::Reassignments]),
        20,
    ));
    stats.add(&check(
        &SimConfig { seconds: 40, clients: Some(1), ..SimConfig::new(54_000) }.with([Workload::Failover]),
        10,
    ));
    stats.add(&check(
        &SimConfig { seconds: 40, clients: Some(1), ..SimConfig::new(68_300) }.with([Workload::Moves]),
        10,
    ));
    let burning = FaultSet([sim::Fault::Destroy].into());
    stats.add(&check(&SimConfig { nodes: 5, faults: burning, ..plain(1) }, 20));
    println!("{stats}");
    assert_checkers_were_used(&stats);
    for command in COMMANDS {
        assert!(stats.commands.contains_key(command), "no run commits {command}: have a client send it");
    }
}

#[test]
fn background_work_runs_the_same_for_the_same_seed() {
    let trace = || run(&SimConfig { seconds: 2, faults: FaultSet::none(), trace: true, ..config(7) }).trace;
    let one = trace();
    let again = trace();
    assert!(one.contains("ChangeBackups"), "nobody made a backup");
    assert!(one == again, "the traces differ: {:?}", one.lines().zip(again.lines()).find(|(a, b)| a != b));
}
