use super::source::Fetched;
use super::*;
use crate::{Record, batch, encode_batch, record};

/// Each batch has two records.
fn fetched(start: i64, bases: &[i64], end: i64) -> Fetched {
    let batch = encode_batch(&[Record::default(), Record::default()], None).unwrap();
    let records = bases.iter().flat_map(|base| batch::patch(&batch, *base, 0).unwrap()).collect();
    Fetched { start, stable: end, end, records, ..Fetched::default() }
}

fn cursor(end: i64) -> Cursor {
    let mark = Some(SourceMark { epoch: 1, current_at: Wall(0), batch_epoch: Some(0), first_start: Some(0) });
    Cursor::new(MirrorStatus { start: 0, end, mark }, 1, None, Wall(0)).unwrap()
}

fn take(cursor: &mut Cursor, fetched: &Fetched, time: i64) -> Result<Copied, MirrorError> {
    cursor.take(fetched, Wall(time)..Wall(time), Some(10_000))
}

#[test]
fn a_start_within_a_batch_is_followed_and_what_was_missed_is_named() {
    let mut cursor = cursor(2);
    take(&mut cursor, &Fetched { is_out_of_range: true, ..fetched(7, &[], 8) }, 0).unwrap();
    assert_eq!((cursor.end(), cursor.fetch_offset()), (2, 7));
    let copied = take(&mut cursor, &fetched(7, &[6], 8), 0).unwrap();
    let [MirrorRequest::Append(batches), MirrorRequest::StartAt(7)] = &copied.requests[..] else {
        panic!("{copied:?}")
    };
    assert!(batches.iter().flat_map(|it| record::decode_batch(it).unwrap()).map(|(offset, _)| offset).eq([6, 7]));
    assert_eq!(copied.missed, Some(2..7));
}

#[test]
fn only_a_late_mirror_that_meets_compaction_can_have_missed_tombstones() {
    assert_eq!(take(&mut cursor(2), &fetched(0, &[4], 6), 10_001).unwrap_err(), MirrorError::MissedTombstones);
    for (end, time) in [(2, 10_000), (4, 10_001), (0, 10_001)] {
        take(&mut cursor(end), &fetched(0, &[4], 6), time).unwrap();
    }
    let mut idle = cursor(2);
    take(&mut idle, &fetched(0, &[], 2), 50_000).unwrap();
    take(&mut idle, &fetched(0, &[4], 6), 51_000).unwrap();
}

#[test]
fn a_lagging_high_watermark_is_no_truncation() {
    take(&mut cursor(4), &fetched(0, &[], 2), 0).unwrap();
    for answer in [Fetched { is_out_of_range: true, ..fetched(0, &[], 3) }, fetched(0, &[3], 5)] {
        assert_eq!(take(&mut cursor(4), &answer, 0).unwrap_err(), MirrorError::Truncated { from: 3, end: 4 });
    }
}

#[test]
fn a_cut_batch_waits_and_a_damaged_one_is_refused() {
    let whole = fetched(0, &[0, 2], 4);
    let batch_bytes = whole.records.len() / 2;
    for at in 0..whole.records.len() {
        let mut cut = cursor(0);
        take(&mut cut, &Fetched { records: whole.records.slice(..at), ..whole.clone() }, 0).unwrap();
        assert_eq!(cut.end(), if at < batch_bytes { 0 } else { 2 });
        let mut damaged = whole.records.to_vec();
        damaged[at] ^= 0x80;
        let mut stopped = cursor(0);
        let outcome = take(&mut stopped, &Fetched { records: damaged.into(), ..whole.clone() }, 0);
        // The checksum does not cover offset, length and epoch.
        assert!(outcome.is_err() || stopped.end() == cut.end() || at % batch_bytes < 16, "{at}");
    }
}

#[test]
fn only_what_is_deleted_after_the_first_look_is_missed() {
    for first_start in [0, 5] {
        let mut cursor = Cursor::new(MirrorStatus::default(), 0, None, Wall(0)).unwrap();
        assert_eq!(take(&mut cursor, &fetched(first_start, &[], first_start), 0).unwrap().missed, None);
        assert_eq!(take(&mut cursor, &fetched(9, &[], 9), 0).unwrap().missed, Some(first_start..9));
    }
}

#[test]
fn nothing_is_copied_until_the_source_has_shown_the_last_records_again() {
    let expecting = |value: Option<&'static str>| {
        let mut cursor = cursor(4);
        cursor.expect_records(vec![(3, Record { value: value.map(Into::into), ..Record::default() })]);
        assert_eq!(cursor.fetch_offset(), 3);
        cursor
    };
    let grown = fetched(0, &[2, 4], 6);
    assert_eq!(take(&mut expecting(Some("lost")), &grown, 0).unwrap_err(), MirrorError::Diverged);
    let behind = take(&mut expecting(None), &fetched(0, &[], 3), 0).unwrap_err();
    assert_eq!(behind, MirrorError::Behind { stable: 3, end: 4 });

    let mut same = expecting(None);
    take(&mut same, &Fetched { records: grown.records.slice(..20), ..grown.clone() }, 0).unwrap();
    assert!(!same.is_confirmed(), "the batch was cut off");
    take(&mut same, &grown, 0).unwrap();
    assert_eq!((same.is_confirmed(), same.fetch_offset()), (true, 6));

    let mut deleted = expecting(Some("gone"));
    take(&mut deleted, &Fetched { is_out_of_range: true, ..fetched(4, &[], 6) }, 0).unwrap();
    assert_eq!((deleted.is_confirmed(), deleted.fetch_offset()), (true, 4));

    let mut unreadable = expecting(Some("gone"));
    let damaged = Fetched { is_damaged: true, ..Fetched::default() };
    take(&mut unreadable, &damaged, 0).unwrap();
    assert_eq!(take(&mut unreadable, &damaged, 0).unwrap_err(), MirrorError::Unreadable(4));
}

#[test]
fn the_last_records_that_compaction_has_left_are_compared() {
    // Each bit says whether the source still has that batch below the copy's last one, which begins at 12.
    for (kept, batches_per_answer) in (0..64).flat_map(|kept| [(kept, 1), (kept, 9)]) {
        let bases = Vec::from_iter((0..6).filter(|bit| kept >> bit & 1 == 1).map(|bit| 2 * bit).chain([14]));
        let mut cursor = cursor(14);
        cursor.expect_records(vec![(13, Record::default())]);
        for _ in 0..10 {
            let from = cursor.fetch_offset();
            let answer = Vec::from_iter(bases.iter().copied().filter(|base| base + 1 >= from).take(batches_per_answer));
            if !cursor.is_confirmed() && cursor.earlier_offset().is_none() {
                assert!(take(&mut cursor, &fetched(0, &answer, 16), 0).unwrap().requests.is_empty());
            }
        }
        let last_left = bases.iter().rev().nth(1).map(|base| base + 1);
        assert_eq!((cursor.earlier_offset(), cursor.is_confirmed()), (last_left, last_left.is_none()), "{bases:?}");
        if let Some(offset) = last_left {
            let here = Record { value: (batches_per_answer == 1).then(|| "lost".into()), ..Record::default() };
            let expected = if here.value.is_some() { Err(MirrorError::Diverged) } else { Ok(()) };
            assert_eq!(cursor.compare_earlier(&[(offset, here)]), expected, "{bases:?}");
        }
    }
}

#[test]
fn a_longer_log_without_the_copied_epoch_has_diverged() {
    let mirror = MirrorStatus {
        start: 0,
        end: 80,
        mark: Some(SourceMark { epoch: 2, batch_epoch: Some(1), ..SourceMark::default() }),
    };
    let open = |epoch| Cursor::new(mirror, 3, Some(source::EpochEnd { epoch, offset: 100 }), Wall(0)).err();
    assert_eq!([0, 1, 2].map(open), [Some(MirrorError::Diverged), None, None]);
}
