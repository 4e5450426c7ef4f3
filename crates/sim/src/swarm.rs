//! Draws a whole run from its seed: the cluster, a subset of all workloads, and a subset of all faults and operators' actions.
//!
//! Leaving things out matters as much as adding them, because one busy workload hides another's faults (Groce et al., "Swarm
//! testing", 2012). So most runs have a few workloads, and some have most.

use base::{SplitMix64, hash64};

use crate::config::{Fault, FaultSet, SimConfig};
use crate::workloads::Workload;

const NODES: [usize; 16] = [1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 6, 7];
const ENGINES: [usize; 5] = [1, 1, 1, 2, 3];
/// The chance of each workload, per million.
const DENSITIES: [u64; 6] = [60_000, 100_000, 100_000, 200_000, 200_000, 450_000];
const CLIENTS: [usize; 6] = [0, 0, 0, 1, 2, 4];
/// These keep users' data, so each is in a further third of the runs.
const FAVOURITES: [Workload; 5] =
    [Workload::Volumes, Workload::Crowding, Workload::Tiers, Workload::Links, Workload::Backups];
/// The chance of a calm run, per million. It has only the outages that its workloads bring, so checkers can judge how long
/// things take. It lasts longer, because such outages do.
const CALM: u64 = 100_000;
/// With more, a long run takes minutes.
const LONG_RUN_WORKLOADS_MAX: usize = 8;

fn pick<T: Copy>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

impl SimConfig {
    /// The run that the swarm makes of this seed.
    #[must_use]
    pub fn of_swarm(seed: u64) -> SimConfig {
        let random = &mut SplitMix64::new(hash64(&[seed, 61]));
        let density = pick(random, &DENSITIES);
        // Each workload has a draw of its own, so that a new one leaves the others of a seed as they were.
        let is_drawn = |workload: &Workload| {
            let name = workload.to_string().bytes().map(u64::from).chain([seed]).collect::<Vec<_>>();
            let mut random = SplitMix64::new(hash64(&name));
            random.chance(density) || FAVOURITES.contains(workload) && random.chance(330_000)
        };
        let run = SimConfig {
            nodes: pick(random, &NODES),
            engines: pick(random, &ENGINES),
            seconds: random.between(6, 24),
            clients: Some(pick(random, &CLIENTS)),
            faults: faults(random),
            workloads: Workload::all().filter(is_drawn).collect(),
            ..SimConfig::new(seed)
        };
        if !random.chance(CALM) {
            return run;
        }
        let longer = random.between(24, 60);
        let seconds = if run.workloads.iter().count() <= LONG_RUN_WORKLOADS_MAX { longer } else { run.seconds };
        SimConfig { faults: FaultSet([Fault::Drift].into()), seconds, clients: Some(0), ..run }
    }
}

/// All faults, of which the schedule draws about half, or a few that then come often.
fn faults(random: &mut SplitMix64) -> FaultSet {
    if random.chance(500_000) {
        return FaultSet::all();
    }
    FaultSet((0..random.between(1, 6)).map(|_| pick(random, &Fault::ALL).0).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use itertools::Itertools;

    use super::*;

    #[test]
    fn a_few_hundred_seeds_draw_every_size_and_every_pair() {
        let runs = Vec::from_iter((1..=300).map(SimConfig::of_swarm));
        assert_eq!(BTreeSet::from_iter(runs.iter().map(|run| run.nodes)), (1..=7).collect());
        for [one, other] in Workload::all().collect::<Vec<_>>().into_iter().array_combinations() {
            assert!(runs.iter().any(|run| run.has(one) && run.has(other)), "{one} never meets {other}");
        }
        assert!(runs.iter().any(|run| run.workloads.iter().count() == 1), "no workload ever runs alone");
    }
}
