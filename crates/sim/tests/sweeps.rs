//! Runs many seeds for the tests of a workload.

use sim::{SimConfig, Stats, commit, replay_command, sweep};

/// Fails with the command that replays the first seed with a violation.
pub fn check(cfg: &SimConfig, seeds: u64) -> Stats {
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let sweep = sweep(cfg, seeds, jobs, false);
    if let Some((seed, violation)) = sweep.failed.first_key_value() {
        let replay = replay_command(&SimConfig { seed: *seed, ..cfg.clone() });
        panic!("seed {seed} at commit {}: {violation}\nreplay: {replay}", commit());
    }
    sweep.stats
}
