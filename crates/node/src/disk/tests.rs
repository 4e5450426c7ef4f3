use base::{GroupId, ReplicaId, SplitMix64};
use bytes::Bytes;
use journal::{DiskDone, DiskOpKind, FileId, segment_check};

use super::direct::BLOCK;
use super::files::{Files, PIECE_BYTES};

/// Runs a test with direct I/O, and as on a file system that refuses it.
fn both_ways(test: impl Fn(&Files)) {
    for direct_from in [0, u64::MAX] {
        let dir = tempfile::tempdir().unwrap();
        let mut files = Files::of(dir.path());
        files.direct_from = direct_from.into();
        test(&files);
    }
}

fn random(len: usize) -> Bytes {
    let mut random = SplitMix64::new(len as u64);
    let pattern: Vec<_> = (0..4_099).map(|_| random.next_u64() as u8).collect();
    Bytes::from(pattern.repeat(len / BLOCK + 1)).slice(..len)
}

fn read_records(files: &Files, file: FileId, offset: usize, len: usize) -> Bytes {
    let check = segment_check(1, std::iter::once(0..len).collect());
    match files.carry_out(&DiskOpKind::ReadRecords { file, offset: offset as u64, len, check }) {
        Ok(DiskDone::Records { data, .. }) => data,
        other => panic!("{other:?}"),
    }
}

#[test]
fn appends_of_any_length_are_read_back() {
    both_ways(|files| {
        for file in [FileId::Wal(1), FileId::ArchiveTemporary { group: GroupId(1), replica: ReplicaId(1), first: 1 }] {
            files.create(file, 0, true).unwrap();
            let mut expected = Vec::new();
            for len in [BLOCK, 3 << 20, PIECE_BYTES + 1, 7, PIECE_BYTES + BLOCK - 8, 2 * PIECE_BYTES + BLOCK - 1] {
                let (bytes, offset) = (random(len), expected.len());
                let parts = [bytes.slice(..3), Bytes::new(), bytes.slice(3..len / 2), bytes.slice(len / 2..)];
                files.write(file, offset as u64, &parts, true).unwrap();
                expected.extend_from_slice(&bytes);
                assert!(std::fs::read(files.path(file)).unwrap() == expected, "after {len} bytes");
                assert!(read_records(files, file, offset + 1, len + 2 * BLOCK) == bytes.slice(1..), "{len} bytes");
            }
        }
    });
}

#[test]
fn a_kept_segment_outlives_its_first_name_and_loses_only_its_holes() {
    both_ways(|files| {
        for (segment, keep) in (1..).zip([Files::link, Files::copy]) {
            let (log, kept, bytes) = (FileId::Wal(segment), FileId::Pinned(segment), random(6 << 20));
            files.create(log, 6 << 20, false).unwrap();
            files.write(log, 0, std::slice::from_ref(&bytes), true).unwrap();
            keep(files, log, kept).unwrap();
            files.remove(log).unwrap();
            let holes = [5_000..5_001, 9_000..4_200_001, 5_000_001..5_600_003];
            files.punch(kept, &holes[..2]).unwrap();
            files.write_zeros(kept, holes[2].clone()).unwrap();
            let mut expected = bytes.to_vec();
            holes.iter().for_each(|hole| expected[hole.start as usize..hole.end as usize].fill(0));
            assert!(read_records(files, kept, 0, 6 << 20) == expected);
            files.remove(kept).unwrap();
            assert_eq!(files.list().unwrap(), []);
        }
    });
}

#[test]
fn removing_a_file_leaves_an_operators_link_to_it_whole() {
    both_ways(|files| {
        let (file, copy) = (FileId::Pinned(1), files.dir.join("copy"));
        files.create(file, 8 << 20, false).unwrap();
        std::fs::hard_link(files.path(file), &copy).unwrap();
        files.remove(file).unwrap();
        assert_eq!(copy.metadata().unwrap().len(), 8 << 20);
    });
}

/// The sync of the directory can find the disk full after the name has changed.
#[test]
fn a_rename_can_be_repeated() {
    both_ways(|files| {
        files.create(FileId::Pinned(1), 4_096, true).unwrap();
        (0..2).for_each(|_| files.rename(FileId::Pinned(1), FileId::Spare(1)).unwrap());
        assert_eq!(files.list().unwrap(), [(FileId::Spare(1), 4_096)]);
        assert!(files.rename(FileId::Pinned(1), FileId::Spare(2)).is_err());
    });
}

#[test]
fn a_scattered_read_brings_only_its_spans_whether_cached_or_not() {
    both_ways(|files| {
        files.create(FileId::Wal(2), 0, true).unwrap();
        files.write(FileId::Wal(2), 0, &[random(BLOCK)], true).unwrap();
        // The first segment is sealed now.
        for file in [FileId::Pinned(1), FileId::Wal(1)] {
            let bytes = random(1 << 20);
            files.create(file, 0, true).unwrap();
            files.write(file, 0, std::slice::from_ref(&bytes), true).unwrap();
            files.carry_out(&DiskOpKind::Uncache { file }).unwrap();
            let check = segment_check(1, vec![0..10, 10..5_000, 6_000..6_001, 900_000..920_000, 1_500_000..1_500_100]);
            let expected = check.run(bytes.slice(7..));
            let read = DiskOpKind::ReadRecords { file, offset: 7, len: 1_500_100, check };
            assert!((0..2).all(|_| files.carry_out(&read).unwrap() == expected));
        }
    });
}
