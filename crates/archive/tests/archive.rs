//! The archive on a disk in memory.

#[path = "archive/mend.rs"]
mod mend;
#[path = "archive/pinned.rs"]
mod pinned;
#[path = "../../journal/tests/support/mod.rs"]
mod support;

use archive::{Archive, ArchiveFile, Output, Range};
use base::{GroupId, ReplicaId, SplitMix64};
use bytes::Bytes;
use journal::{DiskOpKind, FileId};
use stream::{BatchHeader, Record, Seek};
use support::FakeDisk;
use wire::{Entry, EntryKind};

const GROUP: GroupId = GroupId(7);
const REPLICA: ReplicaId = ReplicaId(3);

fn state() -> Bytes {
    Bytes::from_static(b"the partition before the first entry")
}

#[derive(Default)]
struct Host {
    archive: Archive,
    disk: FakeDisk,
    /// Operations that are not carried out yet, unless `holds` is off.
    held: Vec<journal::DiskOp>,
    holds: bool,
}

impl Host {
    /// Carries out all that is asked; gives back the rest of what is said.
    fn run(&mut self) -> Vec<Output> {
        let mut said = Vec::new();
        while let Some(output) = self.archive.poll() {
            match output {
                Output::Disk(op) if self.holds => self.held.push(op),
                Output::Disk(op) => {
                    let result = self.disk.run(&op.kind, &mut SplitMix64::new(1));
                    self.archive.complete(op.id, result);
                }
                output => said.push(output),
            }
        }
        said
    }

    /// Writes an archive file, piece by piece.
    fn store(&mut self, pieces: &[&[Entry]]) -> ArchiveFile {
        let first = pieces[0][0].index;
        self.archive.begin(GROUP, REPLICA, (first, offset_of(&pieces[0][0])), state());
        for (at, piece) in pieces.iter().enumerate() {
            assert_eq!(self.run(), [Output::Written(GROUP)]);
            self.archive.add(GROUP, piece, at + 1 == pieces.len());
        }
        match self.run().as_slice() {
            [Output::Stored(GROUP, archive_file)] => archive_file.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn read(&mut self, (low, high): (u64, u64), seek: Option<Seek>, bytes_max: usize) -> Result<Vec<Entry>, String> {
        self.archive.read(5, Range { group: GROUP, low, high, seek, bytes_max });
        match self.run().pop() {
            Some(Output::Read { token: 5, entries, .. }) => Ok(entries),
            Some(Output::Unreadable { reason, .. }) => Err(reason),
            Some(Output::Deleted { token: 5, .. }) => Err("deleted".into()),
            other => panic!("{other:?}"),
        }
    }

    /// What the partition was before the archive file that begins with `first`.
    fn read_state(&mut self, first: u64) -> Result<Bytes, String> {
        self.archive.read_state(6, GROUP, first);
        match self.run().pop() {
            Some(Output::State { token: 6, state }) => Ok(state),
            Some(Output::Unreadable { reason, .. } | Output::StateDamaged { reason, .. }) => Err(reason),
            other => panic!("{other:?}"),
        }
    }

    /// The next process, whose partition has these archive files.
    fn restart(self, archive_files: Vec<ArchiveFile>) -> (Host, Result<(), String>) {
        let mut host = Host { disk: self.disk, ..Host::default() };
        let files: Vec<_> = host
            .disk
            .names()
            .into_iter()
            .map(|file| (file, host.disk.content(file).map_or(0, <[u8]>::len) as u64))
            .collect();
        host.archive.start(files, |group, replica| (group, replica) == (GROUP, REPLICA));
        let adopted =
            host.archive.adopt(GROUP, REPLICA, archive_files).pop().map_or(Ok(()), |absent| Err(absent.reason));
        host.run();
        (host, adopted)
    }
}

/// Index 2 is empty; entry `index` has two records, at offsets `2 * (index - 3)` on, with the time `10 * index`.
fn entry(index: u64) -> Entry {
    if index == 2 {
        return Entry { index, term: 1, kind: EntryKind::Noop, data: bytes::Bytes::new() };
    }
    let value = vec![index as u8; 20_000];
    let record = Record { timestamp: 10 * index as i64, value: Some(value.into()), ..Record::default() };
    let batch = stream::encode_batch(&[record.clone(), record], None).expect("it is small");
    let data = stream::batch::patch(&batch, 2 * (index as i64 - 3), 1).expect("it is one");
    Entry { index, term: 1 + index / 10, kind: EntryKind::Batch, data }
}

fn entries(low: u64, high: u64) -> Vec<Entry> {
    (low..=high).map(entry).collect()
}

fn offset_of(entry: &Entry) -> i64 {
    BatchHeader::read(&entry.data).map_or(0, |header| header.base_offset)
}

/// Two archive files: entries 2 to 12 in two pieces, and 13 to 20.
fn archived() -> (Host, Vec<ArchiveFile>) {
    let mut host = Host::default();
    let first = host.store(&[&entries(2, 5), &entries(6, 12)]);
    let second = host.store(&[&entries(13, 20)]);
    (host, vec![first, second])
}

#[test]
fn entries_come_back_by_index_offset_and_time() {
    let (host, archive_files) = archived();
    let shown: Vec<_> =
        archive_files.iter().map(|it| (it.first, it.last, it.base_offset, it.next_offset, it.max_timestamp)).collect();
    assert_eq!(shown, [(2, 12, 0, 20, 120), (13, 20, 20, 36, 200)]);
    let (mut host, adopted) = host.restart(archive_files);
    assert_eq!(adopted, Ok(()));
    for low in 2..=20 {
        let last = if low <= 12 { 12 } else { 20 };
        assert_eq!(host.read((low, 20), None, usize::MAX / 2), Ok(entries(low, last)), "from {low}");
        assert_eq!(host.read((low, 20), None, 1), Ok(entries(low, low)), "one comes in any case");
    }
    for offset in 0..36 {
        let index = 3 + offset as u64 / 2;
        assert_eq!(host.read((2, 20), Some(Seek::Offset(offset)), 1), Ok(entries(index, index)), "offset {offset}");
    }
    for time in 0..=200 {
        let index = (time as u64).div_ceil(10).max(3);
        assert_eq!(host.read((2, 20), Some(Seek::Timestamp(time, 0)), 1), Ok(entries(index, index)), "time {time}");
    }
    // From an offset on, records with an earlier one are not looked at, whatever their time is.
    assert_eq!(host.read((2, 20), Some(Seek::Timestamp(0, 30)), 1), Ok(entries(18, 18)));
    assert_eq!(host.read((2, 20), Some(Seek::Timestamp(201, 0)), 1), Err("deleted".into()));
}

#[test]
fn a_time_that_only_a_deleted_record_has_is_sought_in_the_next_segment_and_is_no_damage() {
    let mut host = Host::default();
    let early = |index: u64| {
        let record = Record { timestamp: if index == 3 { 500 } else { 10 * index as i64 }, ..Record::default() };
        let batch = stream::encode_batch(&[record], None).expect("it is small");
        let data = stream::batch::patch(&batch, index as i64 - 3, 1).expect("it is one");
        Entry { index, term: 1, kind: EntryKind::Batch, data }
    };
    let all: Vec<_> = (3..=20).map(early).collect();
    host.store(&[&all[..10]]);
    host.store(&[&all[10..]]);
    // The first record, from an hour ahead, is deleted.
    let mut read = |time| host.read((3, 20), Some(Seek::Timestamp(time, 1)), 1);
    assert_eq!(read(100), Ok(vec![all[7].clone()]));
    assert_eq!(read(150), Ok(vec![all[12].clone()]));
    assert_eq!(read(300), Ok(vec![]));
}

#[test]
fn a_partition_that_begins_later_has_the_state_from_before_it() {
    let (mut host, archive_files) = archived();
    host.archive.remove_before(GROUP, 12);
    assert_eq!(host.run(), []);
    assert_eq!(host.read((2, 20), None, 1), Ok(entries(2, 2)), "entry 12 is still wanted, and with it its segment");
    host.archive.remove_before(GROUP, 13);
    host.run();
    assert_eq!(host.disk.names(), [FileId::Archive { group: GROUP, replica: REPLICA, first: 13 }]);
    for seek in [None, Some(Seek::Offset(19))] {
        assert_eq!(host.read((12, 20), seek, 1), Err("deleted".into()), "{seek:?}");
    }
    assert_eq!(host.read((13, 20), Some(Seek::Timestamp(0, 0)), 1), Ok(entries(13, 13)));
    assert_eq!(host.read_state(13), Ok(state()));
    assert_eq!(host.read_state(2), Err("no archive file begins with entry 2".into()));
    let file = FileId::Archive { group: GROUP, replica: REPLICA, first: 13 };
    host.disk.edit(file, |content| *content.last_mut().expect("it ends with the state") ^= 1);
    let (mut host, _) = host.restart(vec![archive_files[1].clone()]);
    assert_eq!(host.read_state(13), Err("the state at the end of archive-7-3-13 is damaged".into()));
}

#[test]
fn any_flipped_bit_is_noticed_when_it_is_read() {
    let (host, archive_files) = archived();
    let file = FileId::Archive { group: GROUP, replica: REPLICA, first: 13 };
    let length = host.disk.content(file).expect("it is there").len();
    // The head is for people and tools: what it says stands in the checksums of all records.
    for at in (64..length).step_by(997) {
        let mut disk = host.disk.clone();
        disk.edit(file, |content| content[at] ^= 1 << (at % 8));
        let (mut damaged, _) = Host { disk, ..Host::default() }.restart(archive_files.clone());
        // What comes before it is good.
        let mut next = 13;
        let reason = loop {
            match damaged.read((next, 20), None, usize::MAX / 2) {
                Ok(read) => {
                    let last = next + read.len() as u64 - 1;
                    assert_eq!(read, entries(next, last), "a flip at {at}");
                    assert!(last < 20, "a flip at {at} is not noticed");
                    next = last + 1;
                }
                Err(reason) => break reason,
            }
        };
        assert!(reason.contains("archive-7-3-13 is damaged at byte"), "{reason}");
    }
}

#[test]
fn only_what_a_checkpoint_names_outlives_a_restart() {
    let (mut host, archive_files) = archived();
    host.archive.begin(GROUP, REPLICA, (21, 36), state());
    assert_eq!(host.run(), [Output::Written(GROUP)]);
    let (host, adopted) = host.restart(vec![archive_files[0].clone()]);
    assert_eq!(
        (adopted, host.disk.names()),
        (Ok(()), vec![FileId::Archive { group: GROUP, replica: REPLICA, first: 2 }])
    );
    let (_, adopted) = host.restart(archive_files);
    assert_eq!(adopted, Err("archive-7-3-13 is missing".into()));
}

#[test]
fn a_full_disk_gets_its_space_back() {
    let (mut host, _) = archived();
    let used: usize = host.disk.names().iter().map(|file| host.disk.content(*file).map_or(0, <[u8]>::len)).sum();
    host.disk.space = Some(used + 100_000);
    host.archive.begin(GROUP, REPLICA, (21, 36), state());
    assert_eq!(host.run(), [Output::Written(GROUP)]);
    host.archive.add(GROUP, &entries(21, 30), true);
    assert_eq!(host.run(), [Output::NoRoom(GROUP)]);
    assert_eq!((host.disk.names().len(), host.archive.can_begin(GROUP, REPLICA, 21)), (2, true));
    assert_eq!(host.read((13, 20), None, 1), Ok(entries(13, 13)), "what is there can be read");
}

#[test]
fn a_group_is_gone_when_its_last_file_is_and_not_while_one_is_read() {
    let (mut host, _) = archived();
    host.archive.begin(GROUP, REPLICA, (21, 36), state());
    host.run();
    host.holds = true;
    host.archive.read(5, Range { group: GROUP, low: 2, high: 2, seek: None, bytes_max: 1 });
    host.archive.remove(GROUP);
    assert_eq!(host.run(), []);
    let removes = |op: &journal::DiskOp| matches!(op.kind, DiskOpKind::Remove { .. });
    assert_eq!(host.held.iter().filter(|op| removes(op)).count(), 1, "one at a time");
    host.holds = false;
    let mut said = Vec::new();
    for op in std::mem::take(&mut host.held).into_iter().rev() {
        let result = host.disk.run(&op.kind, &mut SplitMix64::new(1));
        host.archive.complete(op.id, result);
        said.extend(host.run());
    }
    assert_eq!(said.last(), Some(&Output::Removed(GROUP)), "{said:?}");
    assert!(host.disk.names().is_empty());
}
