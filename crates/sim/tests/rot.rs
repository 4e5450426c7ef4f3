//! Damage on all replicas at once.

use base::simulation::{Mark, Plant};
use sim::{Mistake, SimConfig, plants, sweep};

#[test]
fn nothing_with_a_sound_copy_is_lost() {
    let planted = SimConfig::with_mistake(Mistake::Code(Plant::RepairAtStartOfSlot), 1);
    let sound = sweep(&SimConfig { plant: None, ..planted.clone() }, 2, 1, false);
    assert!(sound.failed.is_empty(), "{:?}", sound.failed);
    assert!(sound.stats.marks[&Mark::DamageRepaired] >= 10, "{}", sound.stats);
    assert!(sound.stats.faults["rot-in-bookkeeping"] >= 10, "{}", sound.stats);
    let hunt = plants::hunt(&planted, 10, 1);
    assert!(hunt.found.is_some(), "{hunt}");
}
