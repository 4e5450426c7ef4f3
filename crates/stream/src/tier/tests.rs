use super::*;
use crate::topic::Retention;

/// Each offset stands for a byte and a millisecond.
fn object(revision: u64, base: i64, next: i64) -> Piece {
    let object = ObjectName { base, next, revision, term: 2, ..ObjectName::default() };
    Piece { object, level: 1, next, bytes: next.abs_diff(base), date: next, ..Piece::at(base) }
}

fn with_objects(count: i64) -> Tier {
    let mut tier = Tier::default();
    tier.apply(TierCommand::Begin(1), 0);
    for number in 0..count {
        tier.apply(TierCommand::Add(object(tier.revision, 10 * number, 10 * number + 10)), 0);
        while let Some(page) = tier.full_page(64).and_then(Piece::of_list) {
            tier.apply(
                TierCommand::Add(Piece { object: ObjectName { revision: tier.revision, ..page.object }, ..page }),
                0,
            );
        }
    }
    tier
}

#[test]
fn only_an_object_that_continues_the_list_is_added() {
    let mut tier = with_objects(2);
    for wrong in [object(2, 20, 30), object(3, 21, 30), object(3, 15, 30), object(3, 0, 10)] {
        tier.apply(TierCommand::Add(wrong), 0);
        assert_eq!(tier, with_objects(2), "{wrong:?}");
    }
    assert_eq!(tier.apply(TierCommand::Offload(99, 1), 0), 20);
    tier.delete_below(25);
    tier.apply(TierCommand::Add(object(3, 20, 30)), 25);
    assert_eq!((tier.start, tier.end(), tier.bytes()), (25, 30, 5));
}

#[test]
fn only_records_that_are_on_the_disks_are_taken_off_the_list() {
    let cut = |offset| Some(object(2, 10, 20).cut_at(offset));
    for (revision, offset, remainder, local_start, end) in [
        (4, 10, None, 10, 10),
        (4, 15, cut(15), 15, 15),
        (3, 10, None, 10, 30),
        (4, 10, None, 11, 30),
        (4, 15, None, 15, 30),
        (4, 15, cut(14), 15, 30),
    ] {
        let mut tier = with_objects(3);
        let rewind = Rewind { revision, offset, remainder };
        assert_eq!(tier.apply(TierCommand::Rewind(rewind), local_start), local_start);
        assert_eq!(tier.end(), end, "{rewind:?}");
    }
}

#[test]
fn a_later_revision_or_offset_shows_an_old_copy() {
    let status = TierStatus { tier: with_objects(2), last_stable_offset: 30, ..TierStatus::default() };
    let objects = [object(3, 20, 30), object(4, 20, 30), object(3, 20, 31)];
    assert_eq!(objects.map(|piece| status.is_outrun_by(&piece.object, 0)), [false, true, true]);
    assert!(!status.is_outrun_by(&objects[1].object, 7), "a recovery leaves them alone");
}

#[test]
fn the_list_of_many_objects_stays_small() {
    let tier = with_objects(64 * 64 * 64 - 1);
    assert_eq!(tier.bytes(), tier.end() as u64);
    assert!(wire::encode(&tier).len() < 16 << 10);
}

#[test]
fn a_former_leader_rules_out_no_object_of_its_successors() {
    let mut tier = with_objects(2);
    let next = object(3, 20, 30).object;
    assert_eq!(ObjectName::parse(&next.to_string()), Some(next));
    assert_eq!([1, 2, 3].map(|term| tier.rules_out(&next, term, 0)), [false, false, true]);
    assert!(!tier.rules_out(&next, 3, 7), "it is from before a recovery");
    tier.apply(TierCommand::End, 0);
    assert!(tier.rules_out(&next, 2, 0) && !tier.rules_out(&object(5, 0, 10).object, 2, 0));
}

#[test]
fn retention_descends_into_a_page_and_deletes_only_once() {
    let objects = Vec::from_iter((0..64).map(|number| object(0, 10 * number, 10 * number + 10)));
    for (ms, bytes, start) in [(None, Some(600), 50), (Some(975), None, 20)] {
        let mut status = TierStatus { tier: with_objects(65), now: Some(Wall(1_000)), ..TierStatus::default() };
        for _ in 0..2 {
            let mut expiry = Expiry::new(&status, &Retention { ms, bytes, ..Retention::of(&[]) });
            assert_eq!(expiry.pass(&status.tier.pieces), Some(status.tier.pieces[0]));
            assert_eq!((expiry.pass(&objects), expiry.start), (None, start));
            status.tier.delete_below(start);
        }
    }
}
