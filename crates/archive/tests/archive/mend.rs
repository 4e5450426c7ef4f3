//! Damage is mended in place.

use archive::{ArchiveFile, Cuts, Flaw, Output, Range};
use journal::FileId;

use crate::{GROUP, Host, REPLICA, archived, entries, entry, pinned};

impl Host {
    /// Reads the entries 3 to 20, and mends what is damaged. Returns how often it did.
    fn scrub(&mut self) -> usize {
        let (mut low, mut mended) = (3, 0);
        while low <= 20 {
            self.archive.read(1, Range { group: GROUP, low, high: 20, seek: None, bytes_max: 0 });
            match self.run().pop() {
                Some(Output::Read { entries, .. }) if entries == [entry(low)] => {
                    low += 1;
                    continue;
                }
                Some(Output::Read { verified: false, .. }) => self.archive.mend_entry(2, GROUP, entry(low)),
                Some(Output::Unreadable { flaw: Some(Flaw::Entry(index)), .. }) => {
                    self.archive.mend_entry(2, GROUP, entry(index))
                }
                Some(Output::Unreadable { flaw: Some(Flaw::Index(first)), .. }) => {
                    self.archive.mend_index(2, GROUP, first, vec![(2, 1), (10, 2), (20, 3)])
                }
                other => panic!("{other:?}"),
            }
            assert_eq!(self.run(), [Output::Mended { token: 2, group: GROUP, result: Ok(()) }]);
            mended += 1;
            assert!(mended < 20, "mending makes no progress");
        }
        mended
    }

    fn damaged(&self, archive_files: &[ArchiveFile], file: FileId, change: impl FnOnce(&mut Vec<u8>)) -> Host {
        let mut disk = self.disk.clone();
        disk.edit(file, change);
        Host { disk, ..Host::default() }.restart(archive_files.to_vec()).0
    }
}

#[test]
fn a_copied_file_gets_its_bytes_back() {
    let (host, archive_files) = archived();
    let ArchiveFile { index_at, state_at, .. } = archive_files[0];
    let file = archive_files[0].file(GROUP, REPLICA);
    for at in (64..160).step_by(3).chain((160..index_at).step_by(30_011)).chain((index_at..state_at).step_by(23)) {
        let mut damaged = host.damaged(&archive_files, file, |bytes| bytes[at as usize] ^= 1 << (at % 8));
        assert_eq!(damaged.scrub(), 1, "byte {at}");
        assert!(damaged.disk.content(file) == host.disk.content(file), "byte {at}");
    }
    let mut zeroed = host.damaged(&archive_files, file, |bytes| bytes[50_000..150_000].fill(0));
    assert!(zeroed.scrub() == 3 && zeroed.disk.content(file) == host.disk.content(file));
}

#[test]
fn pinned_records_and_their_index_are_mended_also_after_trimming() {
    let (mut host, archive_files) = pinned::indexed();
    for _ in 0..2 {
        assert!(host.damaged(&archive_files, FileId::Pinned(1), |bytes| bytes[70_000..300_000].fill(0)).scrub() >= 4);
        for archive_file in &archive_files {
            let index = archive_file.index_at as usize..archive_file.state_at as usize;
            let mut damaged =
                host.damaged(&archive_files, archive_file.file(GROUP, REPLICA), |bytes| bytes[index].fill(0));
            assert_eq!(damaged.scrub(), 1);
            damaged.retire();
            assert!(damaged.tend().is_empty() && damaged.scrub() == 0);
        }
        host.retire();
        host.tend();
    }
}

#[test]
fn no_checksum_changes_while_recovery_may_read_it() {
    let (host, archive_files) = pinned::indexed();
    let mut host = host.damaged(&archive_files, FileId::Pinned(1), |bytes| {
        let mut batch = entry(4).data.to_vec();
        let at = bytes.windows(64).position(|found| *found == batch[..64]).unwrap() - 44;
        batch[500] ^= 1;
        let moved =
            journal::restored_record(&bytes[at..], 1, GROUP, &wire::Entry { data: batch.into(), ..entry(4) }).unwrap();
        bytes[at..at + moved.len()].copy_from_slice(&moved);
    });
    host.archive.mend_entry(2, GROUP, entry(4));
    assert_eq!(host.run(), [Output::RenewalWanted]);
    host.retire();
    assert!(matches!(host.run()[..], [Output::Mended { result: Ok(()), .. }]) && host.scrub() == 0);
}

#[test]
fn a_compacted_file_takes_only_the_very_same_batch() {
    let mut host = Host::default();
    host.archive.begin_draft(GROUP, REPLICA, 0, Cuts { bytes: u64::MAX, time: None });
    host.archive.add_to_draft(GROUP, &entries(3, 20), true);
    host.run();
    host.archive.adopt_draft(GROUP, 20);
    let archive_files = host.archive.files(GROUP).to_vec();
    let file = archive_files[0].file(GROUP, REPLICA);
    for at in [68, 500, archive_files[0].index_at as usize + 40] {
        let mut damaged = host.damaged(&archive_files, file, |bytes| bytes[at] ^= 1);
        damaged.archive.mend_entry(2, GROUP, wire::Entry { index: 3, ..entry(4) });
        assert!(matches!(damaged.run()[..], [Output::Mended { result: Err(_), .. }]));
        assert!(damaged.scrub() == 1 && damaged.disk.content(file) == host.disk.content(file));
    }
}
