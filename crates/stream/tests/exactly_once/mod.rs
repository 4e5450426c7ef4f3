//! Producers of all kinds, the coordinator of their transactions, partitions and consumer groups together, in memory. Messages are
//! late, come twice or get lost; all leaders change; clocks jump. Whatever happens, consumers of committed records get each
//! transaction as a whole or not at all.

mod check;
mod client;
mod coordinators;
mod partition;
mod world;

use base::simulation::{Plant, with_plant};
use world::World;

/// Runs one seed, and says what is wrong in the end.
fn run(seed: u64) -> Result<usize, String> {
    let mut world = World::new(seed);
    world.run();
    check::check(&world).map_err(|wrong| format!("seed {seed}: {wrong}"))
}

#[test]
fn each_transaction_is_seen_as_a_whole_or_not_at_all() {
    let mut committed = 0;
    for seed in 0..300 {
        committed += run(seed).unwrap_or_else(|wrong| panic!("{wrong}"));
    }
    assert!(committed > 3_000, "only {committed} transactions were committed");
}

/// How many seeds it takes until the mistake shows.
#[track_caller]
fn is_found(plant: Plant, seeds: u64) {
    let wrong = (0..seeds).find_map(|seed| with_plant(plant, || run(seed)).err());
    println!("{}: {}", plant.name(), wrong.unwrap_or_else(|| panic!("{} is not found", plant.name())));
}

#[test]
fn a_late_write_that_opens_a_transaction_is_found() {
    is_found(Plant::LateWriteOpensTransaction, 300);
}

#[test]
fn a_repeated_marker_that_ends_the_next_transaction_is_found() {
    is_found(Plant::MarkersEndNextTransaction, 300);
}
