//! Indexed archive files, over WAL segments that a real journal has written.

use archive::{ArchiveFile, Outline, Output};
use base::{GroupId, Millis, Mono};
use journal::FileId;
use stream::Seek;

use crate::{GROUP, Host, REPLICA, entries, entry, offset_of, state, support};

const SEGMENT_BYTES: u64 = 512 << 10;
const SECRET: &[u8] = b"of another group";
const DELAY: Millis = Millis(60_000);

/// Entries 2 to 8 and 9 to 20, in the pinned WAL segments 1 and 2. Entries of another group lie between them, near and
/// far.
pub fn indexed() -> (Host, Vec<ArchiveFile>) {
    let mut log = support::Host::started(SEGMENT_BYTES);
    log.birth(GROUP.0, REPLICA.0);
    log.birth(8, 1);
    for (round, own) in (0..).zip(entries(2, 31).chunks(3)) {
        let other = support::entry(2 + round / 2, 1, &SECRET.repeat(if round == 2 { 2_000 } else { 1 }));
        let other = (round % 2 == 0).then(|| support::entries(8, vec![other]));
        log.append([support::entries(GROUP.0, own.to_vec())].into_iter().chain(other).collect());
        log.settle();
    }
    for segment in [1, 2] {
        assert!(!log.journal.pin(segment));
        log.settle();
        assert!(log.journal.pin(segment));
    }
    let mut host = Host { disk: log.disk, ..Host::default() };
    for (first, last) in [(2, 8), (9, 20)] {
        let extents = (first..=last).map(|index| log.journal.extent(GROUP, index).expect("it is durable")).collect();
        host.archive.begin_indexed(GROUP, REPLICA, (first, offset_of(&entry(first))), state(), extents);
        for entry in entries(first, last) {
            assert_eq!(host.run(), [Output::Written(GROUP)]);
            host.archive.add_outlines(GROUP, &[Outline::of(&entry)]);
        }
        assert!(matches!(&host.run()[..], [Output::Stored(GROUP, file)] if file.bytes < 1_000));
    }
    let archive_files = host.archive.files(GROUP).to_vec();
    assert_eq!(archive_files[1].shares().iter().map(|share| share.segment).collect::<Vec<_>>(), [1, 2]);
    (host, archive_files)
}

impl Host {
    pub fn retire(&mut self) {
        [1, 2].into_iter().for_each(|segment| self.archive.retired(segment, SEGMENT_BYTES));
    }

    /// Lets enough time pass for all trims.
    pub fn tend(&mut self) -> Vec<Output> {
        let turn = |turn| {
            self.archive.tend_pinned(Mono(0).plus(Millis(turn * DELAY.0)), DELAY, false);
            self.run()
        };
        (0..5).flat_map(turn).collect()
    }

    fn keeps(&self, bytes: &[u8]) -> bool {
        let mut files = [1, 2].into_iter().filter_map(|segment| self.disk.content(FileId::Pinned(segment)));
        files.any(|file| file.windows(bytes.len()).any(|found| found == bytes))
    }
}

#[test]
fn entries_come_back_by_index_offset_and_time_also_after_trimming() {
    let (host, archive_files) = indexed();
    let (mut host, adopted) = host.restart(archive_files);
    assert_eq!(adopted, Ok(()));
    for trimmed in [false, true] {
        assert_eq!(host.keeps(SECRET), !trimmed);
        for index in 3..=20 {
            let one = Ok(entries(index, index));
            assert!(host.read((index, 20), None, 4 << 20) == Ok(entries(index, if index <= 8 { 8 } else { 20 })));
            assert!(host.read((index, index), None, 4 << 20) == one);
            assert!(host.read((2, 20), Some(Seek::Offset(offset_of(&entry(index)) + 1)), 1) == one);
            assert!(host.read((2, 20), Some(Seek::Timestamp(10 * index as i64 - 1, 0)), 1) == one);
        }
        host.retire();
        assert_eq!(host.tend(), []);
    }
}

#[test]
fn deleted_entries_leave_a_shared_file_and_the_file_goes_with_its_last_owner() {
    let (mut host, _) = indexed();
    host.retire();
    assert_eq!(host.tend(), []);
    assert!(host.keeps(&[8; 64]));
    host.archive.remove_before(GROUP, 9);
    assert_eq!(host.tend(), []);
    assert!(!host.keeps(&[8; 64]) && host.read((9, 20), None, 4 << 20) == Ok(entries(9, 20)));
    host.archive.remove(GROUP);
    assert_eq!(host.tend(), [Output::Removed(GROUP), Output::Unused(1), Output::Unused(2)]);
}

#[test]
fn the_next_process_trims_only_what_has_changed() {
    let (mut host, archive_files) = indexed();
    host.retire();
    host.tend();
    host.disk.edit(FileId::Pinned(2), |file| file[4_096..][..SECRET.len()].copy_from_slice(SECRET));
    let (mut host, _) = host.restart(archive_files[1..].to_vec());
    host.retire();
    assert_eq!(host.tend(), []);
    assert!(!host.keeps(&[8; 64]) && host.keeps(SECRET));
}

#[test]
fn nothing_goes_while_a_checkpoint_is_not_loaded() {
    let (mut host, _) = indexed().0.restart(Vec::new());
    host.archive.await_groups([GroupId(8)]);
    host.retire();
    assert!(host.tend().is_empty() && host.keeps(SECRET));
    host.archive.adopt(GroupId(8), REPLICA, Vec::new());
    assert_eq!(host.tend(), [Output::Unused(1), Output::Unused(2)]);
}

#[test]
fn a_damaged_index_prevents_trimming() {
    let (mut host, archive_files) = indexed();
    host.disk.edit(archive_files[0].file(GROUP, REPLICA), |file| file[120] ^= 1);
    host.retire();
    assert!(matches!(host.tend()[..], [Output::IndexDamaged { group: GROUP, .. }]));
    assert!(host.keeps(&[8; 64]));
}

#[test]
fn a_damaged_or_short_or_missing_kept_segment_is_named() {
    let (mut host, archive_files) = indexed();
    let batch = entry(4).data;
    host.disk.edit(FileId::Pinned(1), |file| {
        let at = file.windows(64).position(|found| *found == batch[..64]).expect("it is there");
        file[at - 20] ^= 1;
    });
    assert!(host.read((2, 20), None, 4 << 20) == Ok(entries(2, 3)) && host.read((5, 5), None, 1) == Ok(entries(5, 5)));
    assert!(host.read((4, 20), None, 1).is_err_and(|why| why.starts_with(&FileId::Pinned(1).name())));
    host.disk.edit(FileId::Pinned(2), |file| file.truncate(9_000));
    let (mut host, adopted) = host.restart(archive_files.clone());
    assert!(adopted.is_err_and(|why| why.contains("2 has 9000 bytes")) && host.read((20, 20), None, 1).is_err());
    host.disk.delete(FileId::Pinned(2));
    assert_eq!(host.restart(archive_files).1, Err(format!("{} is missing", FileId::Pinned(2).name())));
}
