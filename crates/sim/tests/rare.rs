//! `make plants`: each mistake planted in the code is caught.

use sim::Mistake;
use sim::plants::{RARE, hunt_all, is_rare};

#[test]
#[ignore = "part of make plants"]
fn mistakes_in_the_code_are_caught() {
    let quick = |mistake| matches!(mistake, Mistake::Code(_)) && !is_rare(mistake);
    let (hunted, hidden) = hunt_all(100, quick);
    assert!(hidden.is_empty(), "not found in 100 seeds: {hidden:?}");
    assert_eq!(hunted + RARE.len(), base::simulation::Plant::ALL.len());
}

#[test]
#[ignore = "part of make plants"]
fn rare_mistakes_in_the_code_are_caught() {
    let (hunted, hidden) = hunt_all(2_000, is_rare);
    assert!(hidden.is_empty(), "not found in 2,000 seeds: {hidden:?}");
    assert_eq!(hunted, RARE.len());
}
