//! Clusters that are too large for a full mesh.

use base::simulation::Plant;
use sim::plants::hunt;
use sim::{Mistake, SimConfig, replay_command, run, sweep};

#[test]
fn thirty_nodes_form_idle_cheaply_and_recover() {
    let outcome = run(&SimConfig { nodes: 30, scale: true, ..SimConfig::new(1) });
    assert!(outcome.violation.is_none(), "{}{:?}", outcome.trace, outcome.violation);
}

#[test]
#[ignore = "part of the sim suite"]
fn a_full_mesh_of_thirty_nodes_collapses() {
    let hunt = hunt(&SimConfig::with_mistake(Mistake::Code(Plant::FullMeshAtAnySize), 1), 1, 1);
    assert!(hunt.has_succeeded(), "{hunt}");
}

fn survives_every_fault(first_seed: u64, seeds: u64) {
    let cfg = SimConfig { nodes: 12, seconds: 8, clients: Some(4), ..SimConfig::new(first_seed) };
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    if let Some((seed, violation)) = sweep(&cfg, seeds, jobs, false).failed.first_key_value() {
        panic!("seed {seed}: {violation}\nreplay: {}", replay_command(&SimConfig { seed: *seed, ..cfg }));
    }
}

#[test]
fn a_few_clusters_of_twelve_survive_every_fault() {
    survives_every_fault(1, 2);
}

#[test]
#[ignore = "part of the sim suite"]
fn many_clusters_of_twelve_survive_every_fault() {
    survives_every_fault(3, 60);
}
