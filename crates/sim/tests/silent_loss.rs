//! Files that are lost and a clock that is days off destroy nothing, and would if the guards were missing.

use base::simulation::Plant;
use sim::{Mistake, SimConfig, plants, sweep};

fn is_survived_only_with_its_guard(plant: Plant, fault: &str) {
    let planted = SimConfig::with_mistake(Mistake::Code(plant), 1);
    let sound = sweep(&SimConfig { plant: None, ..planted.clone() }, 3, 1, false);
    assert!(sound.failed.is_empty(), "{:?}", sound.failed);
    assert!(sound.stats.faults.contains_key(fault), "{}", sound.stats);
    let hunt = plants::hunt(&planted, 30, 1);
    assert!(hunt.found.is_some(), "{hunt}");
}

#[test]
fn a_node_that_lost_a_file_of_its_log_takes_no_part() {
    is_survived_only_with_its_guard(Plant::LogEndNotChecked, "lost-file-noticed");
}

#[test]
fn a_clock_that_is_days_off_deletes_nothing() {
    is_survived_only_with_its_guard(Plant::OwnClockTrusted, "wrong-clock");
}
