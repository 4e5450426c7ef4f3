//! The costs of many groups that write in turns.

use base::GroupId;
use journal::DiskOpKind;

use crate::behaviour::{checkpoint, run_of};
use crate::support::{Host, entries};

const SEGMENT: u64 = 1 << 20;
const GROUPS: u64 = 40;

/// Each group has the entries from 2 to `last`, and each round of them is a frame.
fn in_turns(last: u64) -> Host {
    let mut host = Host::started(SEGMENT);
    (1..=GROUPS).for_each(|group| host.birth(group, group));
    for index in 2..=last {
        host.append((1..=GROUPS).map(|group| entries(group, run_of(index, index, 1_000))).collect());
        host.settle();
    }
    host
}

#[test]
fn scattered_entries_take_one_read_for_each_segment() {
    let mut host = in_turns(30);
    assert_eq!(host.read(7, 2, 30).unwrap(), run_of(2, 30, 1_000));
    host.journal.read(0, GroupId(7), 2, 30, 1 << 20);
    host.collect();
    assert_eq!(host.pending.len(), 2);
}

#[test]
fn the_entries_of_a_group_lie_together_in_their_frame() {
    let mut host = in_turns(1);
    // The first write batch is written at once, and the others share the next frame.
    for index in 2..6 {
        host.append(vec![entries(1, run_of(index, index, 100)), entries(2, run_of(index, index, 100))]);
    }
    host.settle();
    assert_eq!(
        [2, 3, 4, 5].map(|index| host.journal.extent(GroupId(2), index).unwrap().continues),
        [false, false, true, true]
    );
    assert_eq!(host.journal.gaps(1), 2);
    assert_eq!(host.restart().0.read(2, 2, 5).unwrap(), run_of(2, 5, 100));
}

#[test]
fn small_checkpoints_are_written_together() {
    let mut host = in_turns(2);
    (1..=GROUPS).for_each(|group| host.journal.checkpoint(checkpoint(group, 2, b"state", false)));
    host.collect();
    let created = host.pending.iter().filter(|op| matches!(op.kind, DiskOpKind::Create { .. }));
    assert_eq!(created.count(), journal::limits::CHECKPOINT_FILES_MAX);
    host.settle();
    assert!(host.restart().1.iter().all(|group| group.checkpoint.index == 2));
}

#[test]
fn only_a_busy_log_with_room_may_grow() {
    let mut host = in_turns(100);
    host.tick(50);
    assert_eq!(host.journal.large_logs().len(), 39, "the last one can be moved");
    assert!(host.journal.may_grow(SEGMENT / 4) && !host.journal.may_grow(SEGMENT / 16));
    host.journal.set_free_bytes(10 * SEGMENT);
    assert!(!host.journal.may_grow(SEGMENT / 4));
    host.journal.set_free_bytes(u64::MAX);
    host.tick(journal::limits::WAL_BUSY_FOR.0);
    assert!(!host.journal.may_grow(SEGMENT / 4));
}

#[test]
fn a_log_with_very_many_entries_may_not_grow() {
    let mut host = in_turns(100);
    assert!(!host.journal.is_crowded() && host.journal.may_grow(SEGMENT / 4));
    let last = 100 + SEGMENT / journal::limits::WAL_SEGMENT_BYTES_PER_ENTRY;
    host.append(vec![entries(1, run_of(101, last, 1))]);
    host.settle();
    assert!(host.journal.is_crowded() && !host.journal.may_grow(SEGMENT / 4));
    host.journal.checkpoint(checkpoint(1, last, b"state", false));
    host.settle();
    assert!(!host.journal.is_crowded());
}
