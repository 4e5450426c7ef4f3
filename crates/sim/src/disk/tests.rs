use super::*;

const FILE: FileId = FileId::Wal(1);

fn run(disk: &mut VirtualDisk, id: u64, kind: DiskOpKind) -> Result<DiskDone, DiskError> {
    disk.submit(DiskOp { id: OpId(id), kind }, 0).expect("no conflict");
    disk.complete(OpId(id)).expect("under way")
}

fn write(offset: u64, byte: u8, len: usize, sync: bool) -> DiskOpKind {
    DiskOpKind::Write { file: FILE, offset, data: vec![Bytes::from(vec![byte; len])], sync }
}

fn content(disk: &mut VirtualDisk, id: u64) -> Bytes {
    match run(disk, id, DiskOpKind::Read { file: FILE, offset: 0, len: 1 << 20 }) {
        Ok(DiskDone::Data(data)) => data,
        other => panic!("{other:?}"),
    }
}

#[test]
fn synced_bytes_survive_every_crash_and_unsynced_ones_only_some() {
    let mut fates = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let mut disk = VirtualDisk::new(seed);
        run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 4096 }).expect("created");
        run(&mut disk, 2, write(0, 1, 1000, true)).expect("written");
        run(&mut disk, 3, write(1000, 2, 2000, false)).expect("written");
        assert_eq!(content(&mut disk, 4)[1000..3000], [2; 2000], "visible before the crash");
        disk.crash();
        let after = content(&mut disk, 5);
        assert_eq!(after[..1000], [1; 1000], "durable");
        let kept = after[1000..3000].iter().filter(|byte| **byte == 2).count();
        fates.insert(match kept {
            0 => "lost",
            2000 => "kept",
            _ => "torn",
        });
    }
    assert_eq!(fates.into_iter().collect::<Vec<_>>(), ["kept", "lost", "torn"]);
}

#[test]
fn a_sync_that_was_under_way_may_be_kept_lost_or_torn() {
    let fates: std::collections::BTreeSet<usize> = (0..100)
        .map(|seed| {
            let mut disk = VirtualDisk::new(seed);
            run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 2048 }).expect("created");
            disk.submit(DiskOp { id: OpId(2), kind: write(0, 7, 2048, true) }, 0).expect("taken");
            disk.crash();
            assert!(disk.complete(OpId(2)).is_none(), "nothing is under way after a crash");
            content(&mut disk, 3).iter().filter(|byte| **byte == 7).count() / SECTOR
        })
        .collect();
    assert!(fates.len() >= 4, "all sectors, none, and some: {fates:?}");
}

#[test]
fn a_broken_disk_says_so_and_what_it_was_to_write_may_be_kept_lost_or_torn() {
    let fates: std::collections::BTreeSet<usize> = (0..100)
        .map(|seed| {
            let mut disk = VirtualDisk::new(seed);
            run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 2048 }).expect("created");
            disk.mood.broken = true;
            assert_eq!(run(&mut disk, 2, write(0, 7, 2048, true)), Err(DiskError::Io(BROKEN.into())));
            disk.crash();
            content(&mut disk, 3).iter().filter(|byte| **byte == 7).count() / SECTOR
        })
        .collect();
    assert!(fates.len() >= 4, "all sectors, none, and some: {fates:?}");
}

#[test]
fn an_older_unsynced_write_never_comes_back_over_a_synced_one() {
    for seed in 0..50 {
        let mut disk = VirtualDisk::new(seed);
        run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 1024 }).expect("created");
        run(&mut disk, 2, write(0, 1, 1024, false)).expect("written");
        run(&mut disk, 3, write(256, 2, 256, true)).expect("written");
        disk.crash();
        assert_eq!(content(&mut disk, 4)[256..512], [2; 256]);
    }
}

#[test]
fn a_lying_disk_loses_what_it_called_durable() {
    let lost = (0..50).any(|seed| {
        let mut disk = VirtualDisk::new(seed);
        disk.lies_about_sync = true;
        run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 1024 }).expect("created");
        run(&mut disk, 2, write(0, 1, 1024, true)).expect("written");
        disk.crash();
        content(&mut disk, 3)[..1024] != [1; 1024]
    });
    assert!(lost);
}

#[test]
fn dependent_operations_at_once_are_refused_and_independent_ones_are_not() {
    let mut disk = VirtualDisk::new(1);
    run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 4096 }).expect("created");
    let mut submit = |id, kind| disk.submit(DiskOp { id: OpId(id), kind }, 0);
    assert!(submit(2, write(0, 1, 512, true)).is_ok());
    assert!(submit(3, write(512, 1, 512, true)).is_ok(), "two rounds in flight");
    assert!(submit(4, write(1000, 1, 10, true)).is_err(), "overlaps");
    assert!(submit(5, DiskOpKind::Read { file: FILE, offset: 0, len: 10 }).is_err(), "reads what is being written");
    assert!(submit(6, DiskOpKind::Remove { file: FILE }).is_err());
    assert!(submit(7, DiskOpKind::Read { file: FILE, offset: 2048, len: 10 }).is_ok());
}

#[test]
fn a_bit_that_flipped_stays_until_it_is_written_over_or_flips_back() {
    let mut disk = VirtualDisk::new(1);
    run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 1024 }).expect("created");
    run(&mut disk, 2, write(0, 0x55, 1024, true)).expect("written");
    let bit = disk.some_bit(7).expect("there are bits");
    assert!(!disk.is_rotten() && disk.flip(&bit) && disk.is_rotten());
    let changed: Vec<_> = content(&mut disk, 3).iter().copied().filter(|byte| *byte != 0x55).collect();
    assert_eq!(changed, [0x55 ^ bit.mask]);
    assert!(!disk.flip(&bit), "what stands around it is another");
    disk.flip_back();
    assert!(!disk.is_rotten() && content(&mut disk, 4).iter().all(|byte| *byte == 0x55));

    assert!(disk.flip(&bit));
    run(&mut disk, 5, DiskOpKind::Rename { from: FILE, to: FileId::Spare(9) }).expect("renamed");
    assert!(!disk.is_rotten(), "nobody reads a spare");
    run(&mut disk, 6, DiskOpKind::Rename { from: FileId::Spare(9), to: FILE }).expect("renamed");
    assert!(disk.is_rotten(), "it came along");
    run(&mut disk, 7, write(0, 1, 1024, false)).expect("written");
    assert!(disk.is_rotten(), "not on the disk yet");
    run(&mut disk, 8, write(0, 1, 1024, true)).expect("written");
    assert!(!disk.is_rotten());
}

#[test]
fn of_two_bad_moods_the_worse_counts_and_it_is_quiet_a_second_after_the_last() {
    let (slow, full) = (DiskMood { slow: 5, ..DiskMood::default() }, DiskMood { full: true, ..DiskMood::default() });
    assert_eq!(slow.worse(full), DiskMood { slow: 5, full: true, ..DiskMood::default() });
    let mut disk = VirtualDisk::new(1);
    disk.set_mood(slow.worse(full), ms(5_000));
    disk.set_mood(full, ms(6_000));
    assert!(!disk.quiet(ms(9_000)));
    disk.set_mood(DiskMood::default(), ms(9_000));
    disk.set_mood(DiskMood::default(), ms(9_500));
    assert!(!disk.quiet(ms(9_999)) && disk.quiet(ms(10_000)));
}

#[test]
fn a_full_disk_takes_no_new_bytes_and_keeps_the_old_ones_writable() {
    let mut disk = VirtualDisk::new(1);
    run(&mut disk, 1, DiskOpKind::Create { file: FILE, len: 1024 }).expect("created");
    disk.mood.full = true;
    assert_eq!(run(&mut disk, 2, DiskOpKind::Create { file: FileId::Wal(2), len: 1 }), Err(DiskError::Full));
    assert_eq!(run(&mut disk, 3, write(1020, 1, 8, true)), Err(DiskError::Full));
    assert_eq!(run(&mut disk, 4, write(0, 1, 1024, true)), Ok(DiskDone::Done));
}
