//! The parts of the upkeep on one partition, with a journal on a disk in memory and without Raft.

use archive::{Archive, Bookmark, Output};
use base::{ClusterId, ReplicaId, TopicId, VersionRange, Wall};
use bytes::Bytes;
use metadata::{Metadata, TopicRecord};
use stream::{PartitionCommand, Record};
use wire::{EntryKind, Member};

use super::*;
use crate::replicas::partition::PartitionReplica;
use crate::replicas::pulls::Pulls;
use crate::replicas::reads::Reads;
use crate::replicas::{GroupStage, Machine, fake_disk};
use crate::{CoreConfig, Worked};

const ID: GroupId = GroupId(7);
const ONE_JOB: ArchiverInput = ArchiverInput { now: Mono(0), compacting: None, jobs_max: 1 };

struct Bench {
    wal: fake_disk::Host,
    archive: Archive,
    reads: Reads,
    config: CoreConfig,
    metadata: Metadata,
    groups: BTreeMap<GroupId, Group>,
    pulls: Pulls,
    /// The last checkpoint, with its amendments.
    checkpoint: Vec<u8>,
    amendments: usize,
}

impl Bench {
    /// A compacted partition whose entries 2 to 11 have one record each, all with the same key.
    fn new() -> Bench {
        let config = crate::requests::tests::core().config;
        let mut wal = fake_disk::Host::started(config.segment_bytes);
        wal.birth(ID.0, 1);
        wal.journal.use_format(base::version::SEGMENT_FORMAT);
        wal.journal.close_outdated_segment();
        let member = Member { versions: VersionRange::BINARY, ..Member::default() };
        let mut metadata = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
        let any = metadata.partitions.values().next().expect("the events have one").clone();
        metadata.partitions.insert(ID, metadata::PartitionRecord { group: ID, topic: "t".into(), ..any });
        let settings = [("cleanup.policy", "compact"), ("segment.bytes", "500")];
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: TopicId([2; 16]),
            partitions: vec![ID],
            replication_factor: None,
            config: settings.map(|(key, value)| (key.into(), value.into())).into(),
            created: Wall(0),
            lost_positions: None,
        };
        metadata.topics.insert("t".into(), topic);
        let groups = [(ID, replica(1))].into();
        let mut bench = Bench {
            wal,
            archive: Archive::default(),
            reads: Reads::default(),
            config,
            metadata,
            groups,
            pulls: Pulls::default(),
            checkpoint: Vec::new(),
            amendments: 0,
        };
        let record = Record { key: Some("key".into()), value: Some("value".into()), ..Record::default() };
        let batch = stream::encode_batch(&[record], None).unwrap();
        (0..10).for_each(|offset| bench.append(EntryKind::Batch, stream::batch::patch(&batch, offset, 1).unwrap()));
        bench
    }

    fn cx(&self) -> Context<'_> {
        let Bench { wal, archive, config, metadata, groups, pulls, .. } = self;
        Context { journal: &wal.journal, archive, config, metadata, groups, pulls }
    }

    fn partition(&mut self) -> &mut PartitionReplica {
        self.groups.get_mut(&ID).and_then(Group::as_partition_mut).unwrap()
    }

    fn store(&mut self, op: StorageOp) {
        match &op {
            StorageOp::Checkpoint(whole) => (self.checkpoint, self.amendments) = (whole.state.to_vec(), 0),
            StorageOp::AmendCheckpoint(amendment) => {
                self.checkpoint.resize(self.checkpoint.len().next_multiple_of(journal::BLOCK_BYTES as usize), 0);
                self.checkpoint.extend_from_slice(&amendment.state);
                self.amendments += 1;
            }
            _ => {}
        }
        op.carry_out(ID, &mut self.wal.journal, &mut self.archive, &mut self.reads);
    }

    fn carry_out(&mut self, effects: Vec<ArchiverEffect>) {
        for effect in effects {
            match effect {
                ArchiverEffect::Storage(_, op) => self.store(op),
                ArchiverEffect::Finished(_, archived) => self.on_archived(*archived),
                _ => {}
            }
        }
    }

    fn on_archived(&mut self, archived: Archived) {
        let files = self.archive.files(ID).to_vec();
        self.partition().on_archived(archived, &files);
    }

    fn add_partition(&mut self, id: GroupId, applied: u64) {
        let record = metadata::PartitionRecord { group: id, ..self.metadata.partitions[&ID].clone() };
        self.metadata.partitions.insert(id, record);
        self.groups.insert(id, replica(applied));
        self.wal.birth(id.0, 1);
    }

    fn append(&mut self, kind: EntryKind, data: Bytes) {
        self.append_to(ID, kind, data);
    }

    fn append_to(&mut self, id: GroupId, kind: EntryKind, data: Bytes) {
        let group = self.groups.get_mut(&id).unwrap();
        group.applied += 1;
        let entry = Entry { index: group.applied, term: 1, kind, data };
        let partition = group.as_partition_mut().unwrap();
        if let Some(batch) = partition.state.apply(entry.index, 1, kind, &entry.data).unwrap() {
            partition.on_committed(batch);
        }
        self.wal.append(vec![fake_disk::entries(id.0, vec![entry])]);
        self.wal.settle();
    }

    fn next_from_archive(&mut self) -> Option<Output> {
        loop {
            match self.archive.poll()? {
                Output::Disk(op) => self.archive.complete(op.id, self.wal.disk.run(&op.kind, &mut self.wal.random)),
                other => return Some(other),
            }
        }
    }

    /// Runs a job to its end, and returns the entries of each archive file.
    fn archive(&mut self, archiver: &mut Archiver, compacting: Option<GroupId>) -> Vec<(u64, u64)> {
        self.carry_out(archiver.drive(&self.cx(), &ArchiverInput { compacting, ..ONE_JOB }));
        while !archiver.archiving().is_empty() {
            self.wal.collect();
            self.wal.settle();
            let effects = match self.next_from_archive() {
                Some(Output::Written(group)) => archiver.on_piece_written(&self.cx(), group),
                Some(Output::Stored(group, _)) => archiver.on_file_durable(&self.cx(), group),
                Some(other) => panic!("{other:?}"),
                None => match self.wal.outputs.pop_front().expect("the job waits for something") {
                    journal::Output::Read { result, .. } => archiver.on_entries_read(&self.cx(), ID, result.unwrap()),
                    journal::Output::CheckpointDone { group, index } => archiver.on_checkpoint_durable(group, index),
                    _ => Vec::new(),
                },
            };
            self.carry_out(effects);
        }
        self.archive.files(ID).iter().map(|file| (file.first, file.last)).collect()
    }

    /// Drives the cleaner until it wants something other than work.
    fn clean(&mut self, cleaner: &mut Cleaner, input: &CleanerInput) -> Option<CleanerEffect> {
        (0..20).find_map(|_| {
            let effects = if let Some(Output::Read { token, entries, .. }) = self.next_from_archive()
                && let Some(ReadFor::Cleaner { pass, .. }) = self.reads.end(token)
                && let Some(CleanerEffect::Work(work)) = cleaner.on_piece_read(&self.cx(), pass, Some(entries)).pop()
                && let Worked::Cleaned { token, piece } = work.carry_out()
            {
                cleaner.on_piece_cleaned(&self.cx(), token, piece)
            } else {
                cleaner.drive(&self.cx(), input)
            };
            for effect in effects {
                let CleanerEffect::Storage(_, op) = effect else { return Some(effect) };
                self.store(op);
            }
            None
        })
    }
}

fn replica(applied: u64) -> Group {
    let machine = Machine::Partition(Box::new(PartitionReplica::new(0, Default::default())));
    Group { applied, ..Group::new(ReplicaId(1), machine, GroupStage::Running) }
}

fn requested() -> Archiver {
    let mut archiver = Archiver::default();
    archiver.request(ID);
    archiver
}

#[test]
fn deleted_entries_are_skipped_unless_a_pass_reads_them() {
    for (compacting, first) in [(None, 6), (Some(ID), 2)] {
        let mut bench = Bench::new();
        bench.append(EntryKind::Command, PartitionCommand::StartAt(4).encode());
        assert_eq!(bench.archive(&mut Archiver::default(), compacting), [], "the WAL is short");
        assert_eq!(bench.archive(&mut requested(), compacting), [(first, 12)]);
        assert_eq!(bench.wal.journal.first_index(ID), Some(13));
    }
}

#[test]
fn a_sweep_copies_nothing_and_survives_a_late_full_disk() {
    let mut bench = Bench::new();
    bench.append(EntryKind::Command, PartitionCommand::StartAt(4).encode());
    let mut archiver = Archiver::default();
    archiver.drop_deleted(vec![ID]);
    bench.carry_out(archiver.drive(&bench.cx(), &ONE_JOB));
    // This job has no file, so the error belongs to one that was stopped.
    archiver.on_disk_full(ID, Mono(0));
    assert!(archiver.is_dropping() && archiver.is_paused(Mono(0)));
    assert_eq!(bench.archive(&mut archiver, None), []);
    assert_eq!((bench.wal.journal.first_index(ID), archiver.is_dropping()), (Some(6), false));
}

#[test]
fn a_late_read_does_not_reach_the_next_job() {
    let mut bench = Bench::new();
    bench.append(EntryKind::Command, PartitionCommand::StartAt(4).encode());
    let mut archiver = Archiver::default();
    let jobs = [(); 2].map(|()| {
        archiver.stop(ID);
        archiver.request(ID);
        let Some(ArchiverEffect::Storage(ID, op)) = archiver.drive(&bench.cx(), &ONE_JOB).pop() else {
            panic!("it is idle")
        };
        let StorageOp::ReadWal { reader: ReadFor::Archiver { job, .. }, low: 2, high: 12 } = op else {
            panic!("it reads nothing")
        };
        job
    });
    assert_eq!(jobs.map(|job| archiver.partition_of(job)), [None, Some(ID)]);
}

#[test]
fn only_a_request_exceeds_the_allowed_jobs() {
    let mut bench = Bench::new();
    let large = [GroupId(8), GroupId(9), GroupId(10)];
    let data = vec![0; bench.config.segment_bytes as usize / 4];
    large.into_iter().for_each(|id| bench.add_partition(id, 5));
    for index in 2..=5 {
        bench.wal.append(large.map(|id| fake_disk::entries(id.0, vec![fake_disk::entry(index, 1, &data)])).into());
    }
    bench.wal.idle();
    let mut archiver = Archiver::default();
    for jobs_max in [1, 2] {
        archiver.drive(&bench.cx(), &ArchiverInput { jobs_max, ..ONE_JOB });
        assert_eq!(archiver.archiving().len(), jobs_max);
    }
    archiver.request(ID);
    archiver.drive(&bench.cx(), &ONE_JOB);
    assert_eq!(archiver.archiving(), [ID, large[1], large[2]]);
}

#[test]
fn retention_waits_for_an_allowed_job() {
    let mut bench = Bench::new();
    let record = Record { value: Some(vec![0; bench.config.segment_bytes as usize / 8].into()), ..Record::default() };
    let batch = stream::encode_batch(&[record], None).unwrap();
    let expired = [GroupId(8), GroupId(9)];
    let mut archiver = Archiver::default();
    for id in expired {
        bench.add_partition(id, 1);
        bench.append_to(id, EntryKind::Batch, stream::batch::patch(&batch, 0, 1).unwrap());
        bench.append_to(id, EntryKind::Command, PartitionCommand::StartAt(1).encode());
        archiver.on_records_deleted(id);
    }
    for jobs_max in [1, 2] {
        archiver.drive(&bench.cx(), &ArchiverInput { jobs_max, ..ONE_JOB });
        assert_eq!(archiver.archiving(), expired[..jobs_max]);
    }
}

fn ready() -> CleanerInput {
    CleanerInput {
        now: Now::default(),
        check: Millis(0),
        is_clock_confirmed: true,
        archiving: Vec::new(),
        is_archiver_paused: false,
        replicated_through: Some(11),
    }
}

#[test]
fn a_pass_waits_for_the_clock_the_archiver_and_the_followers() {
    let mut bench = Bench::new();
    let mut cleaner = Cleaner::default();
    assert!(bench.clean(&mut cleaner, &CleanerInput { is_clock_confirmed: false, ..ready() }).is_none());
    assert!(matches!(bench.clean(&mut cleaner, &ready()), Some(CleanerEffect::Archive(ID))));
    assert_eq!(bench.archive(&mut requested(), None), [(2, 11)]);
    let bytes = bench.archive.files(ID)[0].batch_bytes;
    assert!(bench.clean(&mut cleaner, &CleanerInput { replicated_through: Some(10), ..ready() }).is_none());
    assert!(bench.clean(&mut cleaner, &CleanerInput { archiving: vec![ID], ..ready() }).is_none());
    assert!(cleaner.on_piece_read(&bench.cx(), 99, None).is_empty(), "another pass's failure has ended this one");
    assert!(matches!(bench.clean(&mut cleaner, &ready()), Some(CleanerEffect::Finished { .. })));
    assert_eq!(bench.archive.files(ID)[0].batch_bytes, bytes / 10);
}

impl Bench {
    /// Archives one more entry in a file of its own.
    fn add_file(&mut self) {
        self.append(EntryKind::Noop, Bytes::new());
        self.archive(&mut requested(), None);
    }

    /// Makes the WAL long enough for a job, and checks that job's checkpoint. A requested one would be whole.
    fn fill_and_archive(&mut self) {
        let data = Bytes::from(vec![0; self.config.segment_bytes as usize / 4]);
        (0..12).for_each(|_| self.append(EntryKind::Noop, data.clone()));
        self.wal.idle();
        self.archive(&mut Archiver::default(), None);
        let (_, files) = Archived::read(&self.checkpoint.clone().into()).unwrap();
        assert_eq!(files, self.archive.files(ID));
    }

    /// Takes the next update for readers. Returns the number of files that stay, and the last index of each new file.
    fn announced(&mut self) -> (usize, Vec<u64>) {
        let change = self.partition().take_update().archived.expect("the archive has changed");
        (change.kept, change.added.iter().map(|range| range.last).collect())
    }
}

#[test]
fn readers_learn_only_of_new_files_unless_the_old_ones_are_replaced() {
    let mut bench = Bench::new();
    bench.add_file();
    assert_eq!(bench.announced(), (0, vec![12]));
    bench.add_file();
    assert_eq!(bench.announced(), (1, vec![13]));
    bench.add_file();
    bench.add_file();
    assert_eq!(bench.announced(), (2, vec![14, 15]));
    let archived = *bench.partition().archived.clone().unwrap();
    bench.partition().reset(archived.partition.clone());
    bench.on_archived(archived);
    assert_eq!(bench.announced(), (0, vec![12, 13, 14, 15]));
}

#[test]
fn a_compacted_partition_gets_a_whole_checkpoint_after_a_pass_and_amendments_then() {
    let mut bench = Bench::new();
    bench.archive(&mut requested(), None);
    let Some(CleanerEffect::Finished { archived, .. }) = bench.clean(&mut Cleaner::default(), &ready()) else {
        panic!("the pass has not finished")
    };
    bench.on_archived(*archived);
    let amendments = [(); 3].map(|()| {
        bench.fill_and_archive();
        bench.amendments
    });
    assert!(bench.archive.files(ID)[0].is_compacted());
    assert_eq!(amendments, [0, 1, 2]);
}

impl Bench {
    /// Entries 2 to 11 are in an archive file, and entry 12 is in the WAL.
    fn archived() -> Bench {
        let mut bench = Bench::new();
        bench.archive(&mut requested(), None);
        bench.append(EntryKind::Noop, Bytes::new());
        bench
    }

    /// The pieces of a scrubber's first tour. Five entries make a piece, and the `damaged` one is never repaired.
    fn tour(&mut self, damaged: Option<u64>) -> Vec<Piece> {
        let mut scrubber = Scrubber::default();
        let mut pieces = Vec::new();
        for second in 0..100 {
            let input =
                ScrubberInput { now: Mono(0).plus(Millis(second * 1_000)), check: Millis(5_000), is_repairing: true };
            let piece = match scrubber.drive(&self.cx(), &input).pop() {
                Some(ScrubberEffect::Read(_, piece)) => piece,
                Some(ScrubberEffect::Save(_)) => return pieces,
                None => continue,
            };
            let outcome = match piece {
                Piece::Entries { low, .. } if Some(low) == damaged => Scrubbed::Repairing(Some(Flaw::Entry(low))),
                Piece::Entries { low, .. } => Scrubbed::ContinueAt(low + 5),
                _ => Scrubbed::Finished,
            };
            scrubber.on_read(&self.cx(), outcome);
            pieces.push(piece);
            // The tour has to end although the partition grows.
            self.append(EntryKind::Noop, Bytes::new());
        }
        panic!("the tour does not end: {pieces:?}");
    }
}

const CHECKPOINT: Piece = Piece::Checkpoint { offset: 0 };
const STATE: Piece = Piece::State { first: 2 };

fn from(low: u64) -> Piece {
    Piece::Entries { low, high: 12 }
}

#[test]
fn a_tour_reads_everything_and_gets_past_damage() {
    assert_eq!(Bench::archived().tour(None), [CHECKPOINT, STATE, from(2), from(7), from(12), Piece::Frames]);
    assert_eq!(Bench::archived().tour(Some(7)), [CHECKPOINT, STATE, from(2), from(7), from(8), Piece::Frames]);
}

#[test]
fn a_tour_continues_at_the_bookmark() {
    let mut bench = Bench::archived();
    bench.archive.save_bookmark(Bookmark { group: ID, index: 9 });
    assert_eq!(bench.tour(None), [CHECKPOINT, from(9), Piece::Frames]);
}

#[test]
fn a_state_record_follows_from_the_previous_file() {
    let mut bench = Bench::archived();
    assert_eq!(bench.archive(&mut requested(), None), [(2, 11), (12, 12)]);
    let [base, stored] = [2, 12].map(|first| {
        bench.archive.read_state(0, ID, first);
        let Some(Output::State { state, .. }) = bench.next_from_archive() else { panic!("no state") };
        state
    });
    let Some(Rebuilt::Needs { rebuild, low, high }) = StateRebuild::begin(Archived::at(base).unwrap(), 12) else {
        panic!("it needs no entries")
    };
    bench.archive.read(0, archive::Range { group: ID, low, high, seek: None, bytes_max: 1 << 20 });
    let Some(Output::Read { entries, .. }) = bench.next_from_archive() else { panic!("no entries") };
    assert!(matches!(rebuild.on_entries(&entries), Some(Rebuilt::State(state)) if state == stored));
}
