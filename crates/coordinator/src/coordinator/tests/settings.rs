//! A running coordinator follows the cluster's settings.

use super::consumers::reader;
use super::*;

#[test]
fn session_bounds_and_the_first_delay_can_be_set() {
    let mut world = World::new();
    world.settings.session_timeout_min = Millis(20_000);
    world.settings.session_timeout_max = Millis(3_600_000);
    world.settings.initial_delay = Millis(0);
    let short = world.join(consumer("ann"));
    assert_eq!(world.error(short), GroupError::InvalidSessionTimeout);
    let long = world.join(Join { session_timeout_ms: 3_600_000, ..consumer("ann") });
    world.pass(Millis(1));
    assert_eq!(world.joined(long).generation, 1);
}

#[test]
fn sessions_of_the_newer_protocol_can_be_set() {
    let mut world = World::new();
    let mut ann = reader("ann");
    assert_eq!(world.beat(&mut ann), Ok(()));
    world.settings.consumer_session_timeout = Millis(120_000);
    world.settings.consumer_heartbeat_interval = Millis(30_000);
    assert_eq!(world.told(&ann.next_heartbeat()).heartbeat_interval_ms, 30_000);
    world.pass(Millis(119_000));
    assert_eq!(world.beat(&mut ann), Ok(()));
    world.pass(Millis(121_000));
    assert_eq!(world.beat(&mut ann), Err(GroupError::UnknownMemberId));
}

#[test]
fn offsets_are_kept_for_as_long_as_is_set() {
    const DAY_MS: u64 = 24 * 3_600_000;
    let mut world = World::new();
    world.settings.offsets_retention = Millis(30 * DAY_MS);
    world.commit(&nobody(), "orders", 7).expect("committed");
    world.pass(Millis(29 * DAY_MS));
    assert_eq!(world.offset("orders"), Some(7));
    world.pass(Millis(2 * DAY_MS));
    assert_eq!(world.offset("orders"), None);
}
