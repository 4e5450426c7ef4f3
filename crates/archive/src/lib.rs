//! Stores the older entries of each partition in files of their own. All groups of a core share one WAL, which can be
//! reused only when those entries have left it.
//!
//! An [`ArchiveFile`] holds consecutive committed entries of one partition, and never changes. The partition's
//! checkpoint lists its files. A file that no checkpoint names is left over from an attempt, and is removed at the next
//! start. Entries leave the WAL only once a checkpoint that names their file is durable.
//!
//! An *indexed* file holds only an index and a state. Its entries stay where they were written, in *pinned* WAL
//! segments, which several partitions may share.
//!
//! Like the journal, it does no I/O: calls put work in, [`Archive::poll`] gives [`Output`]s, among them disk operations. Their
//! numbers begin at [`FIRST_OP`], so that both can share the disk's threads and one channel of completions.
//!
//! Each partition writes one archive file at a time, in pieces, each of which is synced: the WAL's own writes come in between.
//! Besides, each partition may have a draft of compacted files under way ([`Archive::begin_draft`]).

mod archive_file;
mod bookmark;
mod draft;
#[doc(hidden)]
pub mod fuzzing;
mod mend;
mod outline;
mod pinned;
mod read;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use bytes::Bytes;
use journal::{DiskDone, DiskError, DiskOp, DiskOpKind, Extent, FileId, OpId};
use wire::Entry;

pub use archive_file::{ArchiveFile, FORMAT, Share};
use archive_file::{Builder, parse_state, seed};
pub use bookmark::Bookmark;
pub use draft::Cuts;
use draft::Draft;
pub use mend::Flaw;
pub use outline::Outline;
use read::{Damage, Reading, Reads};
pub use read::{LostRecords, Range};

/// Operations of the journal have lower numbers.
pub const FIRST_OP: u64 = 1 << 63;

/// What the archive asks for or reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Carry this out and hand its completion to [`Archive::complete`].
    Disk(DiskOp),
    /// The archive file is written so far, and can take the next piece.
    Written(GroupId),
    /// The archive file is complete and durable.
    Stored(GroupId, ArchiveFile),
    /// The disk is full: the archive file under way was given up.
    NoRoom(GroupId),
    /// The draft of a group is durable, or was given up: see [`Archive::draft_is_durable`].
    Drafted(GroupId),
    /// Answer to [`Archive::read`]: consecutive entries of one archive file, at least one.
    /// Unless they are `verified`, a batch among them may be damaged.
    Read { token: u64, entries: Vec<Entry>, verified: bool },
    /// A pinned WAL segment goes back to the WAL: see [`journal::Journal::free_pinned`].
    Unused(u64),
    /// A pinned WAL segment cannot be trimmed.
    IndexDamaged { group: GroupId, first: u64, reason: String },
    /// Answer to [`Archive::mend_entry`] and [`Archive::mend_index`].
    Mended { token: u64, group: GroupId, result: Result<(), String> },
    /// A mending waits for [`journal::Journal::renew_files`].
    RenewalWanted,
    /// Answer to [`Archive::read_state`].
    State { token: u64, state: Bytes },
    /// The other answer: the state in the file that begins with entry `first` cannot be read.
    StateDamaged { token: u64, group: GroupId, first: u64, reason: String },
    /// A read has asked for entries that are deleted.
    Deleted { token: u64, low: u64 },
    /// All files of a group are gone.
    Removed(GroupId),
    /// A read gave nothing: the archive file is damaged, or the disk failed.
    Unreadable { token: u64, group: GroupId, reason: String, lost: Option<LostRecords>, flaw: Option<Flaw> },
    /// The disk failed.
    Failed(String),
}

#[derive(Debug)]
pub(crate) enum Purpose {
    /// A step of the archive file that is being written.
    Write(GroupId),
    /// A step of a draft.
    Draft(GroupId, FileId),
    Remove(FileId),
    /// A step of trimming a pinned WAL segment.
    Trim,
    Mend(Box<mend::Mending>, mend::Step),
    Bookmark,
    Uncache,
    Read(Box<Reading>),
    ReadState {
        token: u64,
        file: FileId,
        seed: u32,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Creating,
    /// Ready for the next piece.
    Open,
    Writing,
    /// Its last piece is being written.
    Ending,
    Renaming,
}

#[derive(Debug)]
struct Writing {
    group: GroupId,
    replica: ReplicaId,
    builder: Builder,
    step: Step,
    /// The file was abandoned, and is removed when the disk is done with it.
    abandoned: bool,
}

impl Writing {
    fn temporary(&self) -> FileId {
        FileId::ArchiveTemporary { group: self.group, replica: self.replica, first: self.builder.archive_file.first }
    }
}

/// The archive files of one replica.
#[derive(Debug)]
struct ReplicaFiles {
    replica: ReplicaId,
    files: Vec<ArchiveFile>,
}

/// The archive of one node, without I/O.
#[derive(Debug, Default)]
pub struct Archive {
    replicas: BTreeMap<GroupId, ReplicaFiles>,
    /// The files that were there at the start, and that no replica has adopted yet.
    found: BTreeMap<FileId, u64>,
    writing: BTreeMap<GroupId, Writing>,
    pinned: pinned::PinnedSegments,
    drafts: BTreeMap<GroupId, Draft>,
    /// The highest number that a compacted file has.
    last_number: u64,
    /// Files that drafts have replaced, and that a checkpoint still names.
    replaced: BTreeMap<GroupId, Vec<FileId>>,
    reads: Reads,
    /// Files to be removed once nobody reads them; `true` while that is under way.
    doomed: BTreeMap<FileId, bool>,
    /// Groups whose end is to be reported when the last of their files is gone.
    removing: BTreeSet<GroupId>,
    postponed: Vec<(Box<mend::Mending>, mend::Next)>,
    bookmark: Bookmark,
    bookmark_file: bookmark::BookmarkFile,
    next_op: u64,
    in_flight: BTreeMap<OpId, Purpose>,
    outputs: VecDeque<Output>,
}

fn file(group: GroupId, replica: ReplicaId, first: u64) -> FileId {
    FileId::Archive { group, replica, first }
}

fn group_of(file: FileId) -> Option<GroupId> {
    match file {
        FileId::Archive { group, .. } | FileId::ArchiveTemporary { group, .. } | FileId::Compacted { group, .. } => {
            Some(group)
        }
        _ => None,
    }
}

/// The files of one group, found without visiting the others.
fn files_of<T>(files: &BTreeMap<FileId, T>, group: GroupId) -> impl Iterator<Item = FileId> {
    let replica = ReplicaId(0);
    let kinds = move |group| {
        [
            FileId::Archive { group, replica, first: 0 },
            FileId::ArchiveTemporary { group, replica, first: 0 },
            FileId::Compacted { group, replica, number: 0 },
        ]
    };
    let ranges = kinds(group).into_iter().zip(kinds(GroupId(group.0 + 1)));
    ranges.flat_map(|(from, to)| files.range(from..to)).map(|(file, _)| *file)
}

/// An archive file that is missing or cut short, or whose pinned segments are.
#[derive(Debug)]
pub struct Absent {
    pub reason: String,
    pub lost: LostRecords,
    pub flaw: Option<Flaw>,
}

impl Archive {
    /// Goes on with the files that are there, each with its size. Those of replicas that do not exist are removed.
    pub fn start(
        &mut self,
        files: impl IntoIterator<Item = (FileId, u64)>,
        exists: impl Fn(GroupId, ReplicaId) -> bool,
    ) {
        for (file, bytes) in files {
            if let FileId::Compacted { number, .. } = file {
                self.last_number = self.last_number.max(number);
            }
            match file {
                FileId::Archive { group, replica, .. } | FileId::Compacted { group, replica, .. }
                    if exists(group, replica) =>
                {
                    self.found.insert(file, bytes);
                }
                FileId::Bookmark(_) => self.load_bookmark(),
                FileId::Pinned(_) => drop(self.found.insert(file, bytes)),
                FileId::Archive { .. } | FileId::ArchiveTemporary { .. } | FileId::Compacted { .. } => {
                    self.doomed.insert(file, false);
                }
                _ => {}
            }
        }
        self.advance();
    }

    /// A replica has these archive files, in order, as its checkpoint says. Its other files are removed.
    /// Returns what is wrong with those that are missing or cut short: reading them fails.
    pub fn adopt(&mut self, group: GroupId, replica: ReplicaId, files: Vec<ArchiveFile>) -> Vec<Absent> {
        let mut damaged = Vec::new();
        for archive_file in &files {
            let name = archive_file.file(group, replica);
            let own = (name, self.found.remove(&name), archive_file.bytes);
            let pinned = archive_file.shares().iter().map(|share| {
                let file = FileId::Pinned(share.segment);
                (file, self.found.get(&file).copied(), share.end)
            });
            let problem = pinned.chain([own]).find_map(|(file, found, needed)| match found {
                Some(bytes) if bytes >= needed => None,
                Some(bytes) => Some((file, format!("{} has {bytes} bytes instead of {needed}", file.name()))),
                None => Some((file, format!("{} is missing", file.name()))),
            });
            damaged.extend(problem.map(|(file, reason)| Absent {
                reason,
                lost: LostRecords::all_of(archive_file),
                flaw: Flaw::of_own_file(archive_file).filter(|_| file == name),
            }));
            self.pinned.claim(group, replica, archive_file);
        }
        self.doom_found(group);
        self.replicas.insert(group, ReplicaFiles { replica, files });
        self.advance();
        damaged
    }

    /// Nobody needs the files of a group that were found at the start and not adopted.
    fn doom_found(&mut self, group: GroupId) {
        self.pinned.unloaded.remove(&group);
        for file in files_of(&self.found, group).collect::<Vec<_>>() {
            self.found.remove(&file);
            self.doomed.insert(file, false);
        }
    }

    /// The archive files of a group.
    #[must_use]
    pub fn files(&self, group: GroupId) -> &[ArchiveFile] {
        self.replicas.get(&group).map_or(&[], |stored| &stored.files)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.replicas.values().all(|stored| stored.files.is_empty())
    }

    /// Bytes of all archive files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.replicas.values().flat_map(|stored| &stored.files).map(ArchiveFile::stored_bytes).sum()
    }

    /// Begins an archive file whose first entry is `first`. Before it, the partition's next record has `offset`, and
    /// the partition is as `state` says. Wait for [`Output::Written`].
    ///
    /// # Panics
    /// If that is not possible now ([`Archive::can_begin`]).
    pub fn begin(&mut self, group: GroupId, replica: ReplicaId, (first, offset): (u64, i64), state: Bytes) {
        assert!(self.can_begin(group, replica, first), "another archive file is in the way");
        let builder = Builder::new(group, replica, (first, offset), state);
        let writing = Writing { group, replica, builder, step: Step::Creating, abandoned: false };
        self.issue(DiskOpKind::Create { file: writing.temporary(), len: 0 }, Purpose::Write(group));
        self.writing.insert(group, writing);
    }

    /// Like [`Archive::begin`], for an indexed file of the entries at these extents. Their WAL segments must be pinned,
    /// and not yet retired.
    pub fn begin_indexed(
        &mut self,
        group: GroupId,
        replica: ReplicaId,
        begins: (u64, i64),
        state: Bytes,
        extents: Vec<Extent>,
    ) {
        self.begin(group, replica, begins, state);
        let begun = self.writing.remove(&group).expect("it was just begun");
        self.writing.insert(group, Writing { builder: begun.builder.indexed(extents), ..begun });
    }

    /// Adds the next entries to an indexed file. Wait for [`Output::Stored`] after the last one, otherwise for
    /// [`Output::Written`].
    pub fn add_outlines(&mut self, group: GroupId, outlines: &[Outline]) {
        let builder = &mut self.writing.get_mut(&group).expect("an archive file was begun").builder;
        if outlines.iter().any(|outline| builder.add_outline(outline)) {
            self.add(group, &[], true);
        } else {
            self.outputs.push_back(Output::Written(group));
        }
    }

    /// Whether an archive file that begins with `first` can be begun: the group is writing none, and what an earlier
    /// attempt left behind is gone.
    #[must_use]
    pub fn can_begin(&self, group: GroupId, replica: ReplicaId, first: u64) -> bool {
        let temporary = FileId::ArchiveTemporary { group, replica, first };
        let left = self.doomed.contains_key(&temporary) || self.doomed.contains_key(&file(group, replica, first));
        !self.writing.contains_key(&group) && !left
    }

    /// Bytes of the archive file under way.
    #[must_use]
    pub fn written(&self, group: GroupId) -> u64 {
        self.writing.get(&group).map_or(0, |writing| writing.builder.archive_file.bytes)
    }

    /// Adds the next entries. With `last` the archive file is complete: wait for [`Output::Stored`], otherwise for
    /// [`Output::Written`].
    ///
    /// # Panics
    /// If the piece before it is still being written, or no archive file is.
    pub fn add(&mut self, group: GroupId, entries: &[Entry], last: bool) {
        let writing = self.writing.get_mut(&group).expect("an archive file was begun");
        assert!(writing.step == Step::Open, "a piece is under way");
        assert!(
            entries.first().is_none_or(|first| first.index > writing.builder.archive_file.last),
            "the entries of an archive file ascend"
        );
        let (at, data) = writing.builder.add(entries, last);
        writing.step = if last { Step::Ending } else { Step::Writing };
        let sync = !planted(Plant::ArchiveNotSynced);
        let write = DiskOpKind::Write { file: writing.temporary(), offset: at, data, sync };
        self.issue(write, Purpose::Write(group));
    }

    /// Gives up the archive file under way.
    pub fn abandon(&mut self, group: GroupId) {
        let Some(writing) = self.writing.get_mut(&group) else { return };
        writing.abandoned = true;
        if writing.step == Step::Open {
            self.give_up(group);
        }
    }

    fn give_up(&mut self, group: GroupId) {
        if let Some(writing) = self.writing.remove(&group) {
            self.doomed.insert(writing.temporary(), false);
        }
        self.advance();
    }

    /// Reads entries that lie in an archive file: those from the first one wanted on, at least one.
    pub fn read(&mut self, token: u64, range: Range) {
        let stored = self.replicas.get(&range.group);
        match stored.and_then(|stored| Reading::plan(token, range, stored.replica, &stored.files)) {
            Some(reading) => self.go_on_reading(reading),
            None => self.outputs.push_back(Output::Deleted { token, low: range.low }),
        }
    }

    /// If a file begins with entry `first`, makes the next reads of it go to the disk.
    pub fn uncache(&mut self, group: GroupId, first: u64) {
        let Some(found) = self.files(group).iter().find(|found| found.first == first).cloned() else { return };
        let file = found.file(group, self.replicas[&group].replica);
        self.reads.forget(file);
        self.uncache_file(file);
        found.shares().iter().for_each(|share| self.uncache_file(FileId::Pinned(share.segment)));
    }

    /// The same for any file of the directory.
    pub fn uncache_file(&mut self, file: FileId) {
        self.issue(DiskOpKind::Uncache { file }, Purpose::Uncache);
    }

    fn go_on_reading(&mut self, mut reading: Reading) {
        let read = self.reads.next(&mut reading);
        self.issue(read, Purpose::Read(Box::new(reading)));
    }

    /// Reads what the partition was before the archive file that begins with `first`.
    pub fn read_state(&mut self, token: u64, group: GroupId, first: u64) {
        let stored = self.replicas.get(&group);
        let found = stored.and_then(|stored| {
            let archive_file = stored.files.iter().find(|archive_file| archive_file.first == first)?;
            Some((file(group, stored.replica, first), seed(group, stored.replica, first), archive_file))
        });
        let Some((file, seed, archive_file)) = found else {
            let reason = format!("no archive file begins with entry {first}");
            return self.outputs.push_back(Output::Unreadable { token, group, reason, lost: None, flaw: None });
        };
        let (offset, len) = (archive_file.state_at, (archive_file.bytes - archive_file.state_at) as usize);
        self.reads.hold(file);
        self.issue(DiskOpKind::Read { file, offset, len }, Purpose::ReadState { token, file, seed });
    }

    /// Removes the archive files of a group that end before `first`. No checkpoint may name them any more.
    pub fn remove_before(&mut self, group: GroupId, first: u64) {
        let Some(stored) = self.replicas.get_mut(&group) else { return };
        let removed = stored.files.partition_point(|archive_file| archive_file.last < first);
        let files = stored.files.drain(..removed).map(|archive_file| (archive_file.file(group, stored.replica), false));
        self.doomed.extend(files);
        self.advance();
    }

    /// Removes all archive files of a group. Wait for [`Output::Removed`].
    pub fn remove(&mut self, group: GroupId) {
        self.abandon(group);
        self.abandon_draft(group);
        self.remove_replaced(group);
        if let Some(stored) = self.replicas.remove(&group) {
            let files = stored.files.iter().map(|archive_file| (archive_file.file(group, stored.replica), false));
            self.doomed.extend(files);
        }
        self.doom_found(group);
        self.resume_mendings();
        self.removing.insert(group);
        self.report_removed(group);
        self.advance();
    }

    /// The next output, if any.
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Takes a completion.
    ///
    /// # Panics
    /// If no such operation is under way.
    pub fn complete(&mut self, op: OpId, result: Result<DiskDone, DiskError>) {
        let purpose = self.in_flight.remove(&op).unwrap_or_else(|| panic!("{op:?} is not under way"));
        match (purpose, result) {
            (Purpose::Draft(group, file), result) => self.draft_step_done(group, file, result.err()),
            (Purpose::Mend(mending, step), result) => self.mend_step_done(mending, step, result),
            (Purpose::Bookmark, result) => self.bookmark_step_done(result),
            (Purpose::Uncache, _) => {}
            (Purpose::Trim, result) => self.trim_step_done(result),
            (Purpose::Write(group), Ok(_)) => self.step_done(group),
            (Purpose::Write(group), Err(DiskError::Full)) => {
                self.give_up(group);
                self.outputs.push_back(Output::NoRoom(group));
            }
            (Purpose::Remove(file), Ok(_)) => {
                self.doomed.remove(&file);
                self.pinned.release(file);
                if let Some(group) = group_of(file) {
                    self.report_removed(group);
                }
                self.advance();
            }
            (Purpose::Read(reading), Ok(DiskDone::Data(data))) => self.was_read(*reading, &data),
            (Purpose::Read(mut reading), Ok(DiskDone::Records { data, verified })) => {
                reading.verified &= verified;
                self.was_read(*reading, &data);
            }
            (Purpose::ReadState { token, file, seed }, result) => {
                self.reads.release(file);
                let state = match &result {
                    Ok(DiskDone::Data(data)) => parse_state(seed, data),
                    _ => None,
                };
                let FileId::Archive { group, first, .. } = file else { unreachable!("no other file has a state") };
                let reason = format!("the state at the end of {} is damaged", file.name());
                self.outputs.push_back(match state {
                    Some(state) => Output::State { token, state },
                    None => Output::StateDamaged { token, group, first, reason },
                });
                self.advance();
            }
            (Purpose::Read(reading), result) => {
                self.reads.release(reading.file);
                self.advance();
                let reason = result.map_or_else(|error| error.to_string(), |_| "the disk returned no data".into());
                let lost = Some(LostRecords::all_of(&reading.archive_file));
                let group = reading.range.group;
                let flaw = Flaw::of_own_file(&reading.archive_file).filter(|_| reading.lacks_index());
                self.outputs.push_back(Output::Unreadable { token: reading.token, group, reason, lost, flaw });
            }
            (Purpose::Write(_) | Purpose::Remove(_), Err(error)) => {
                self.outputs.push_back(Output::Failed(error.to_string()));
            }
        }
    }

    fn step_done(&mut self, group: GroupId) {
        let writing = self.writing.get_mut(&group).expect("a step belongs to an archive file under way");
        if writing.abandoned && writing.step != Step::Renaming {
            return self.give_up(group);
        }
        let replica = writing.replica;
        match writing.step {
            Step::Creating | Step::Writing => {
                writing.step = Step::Open;
                self.outputs.push_back(Output::Written(group));
            }
            Step::Ending => {
                writing.step = Step::Renaming;
                let to = file(group, replica, writing.builder.archive_file.first);
                let rename = DiskOpKind::Rename { from: writing.temporary(), to };
                self.issue(rename, Purpose::Write(group));
            }
            Step::Renaming => {
                let (archive_file, abandoned) = (writing.builder.archive_file.clone(), writing.abandoned);
                self.writing.remove(&group);
                if abandoned {
                    self.doomed.insert(file(group, replica, archive_file.first), false);
                    return self.advance();
                }
                let stored = self.replicas.entry(group).or_insert(ReplicaFiles { replica, files: Vec::new() });
                stored.files.push(archive_file.clone());
                self.pinned.claim(group, replica, &archive_file);
                self.outputs.push_back(Output::Stored(group, archive_file));
            }
            Step::Open => unreachable!("nothing is under way"),
        }
    }

    fn was_read(&mut self, mut reading: Reading, data: &Bytes) {
        match self.reads.take(&mut reading, data) {
            // A search by time goes on in the next file, because the record with this file's greatest timestamp may be
            // deleted.
            Ok(Some(entries)) if entries.is_empty() => {
                self.advance();
                let range = Range { low: reading.archive_file.last + 1, ..reading.range };
                let stored = self.replicas.get(&range.group);
                match stored.and_then(|it| Reading::plan(reading.token, range, it.replica, &it.files)) {
                    Some(next) => self.go_on_reading(next),
                    None => self.outputs.push_back(Output::Read {
                        token: reading.token,
                        entries,
                        verified: reading.verified,
                    }),
                }
            }
            Ok(Some(entries)) => {
                self.outputs.push_back(Output::Read { token: reading.token, entries, verified: reading.verified });
                self.advance();
            }
            Ok(None) => self.go_on_reading(reading),
            Err(Damage { file, at, reason, lost, flaw }) => {
                self.advance();
                let reason = format!("{} is damaged at byte {at}: {reason}", file.name());
                let (token, group) = (reading.token, reading.range.group);
                self.outputs.push_back(Output::Unreadable { token, group, reason, lost: Some(lost), flaw });
            }
        }
    }

    fn issue(&mut self, kind: DiskOpKind, purpose: Purpose) {
        let id = OpId(FIRST_OP + self.next_op);
        self.next_op += 1;
        self.in_flight.insert(id, purpose);
        self.outputs.push_back(Output::Disk(DiskOp { id, kind }));
    }

    /// Removes one doomed file that nobody reads. One at a time: a deleted topic may have thousands, and each removal keeps
    /// the disk from the WAL's writes for a while.
    fn advance(&mut self) {
        if !self.doomed.values().any(|under_way| *under_way) {
            let next = self.doomed.keys().find(|file| !self.reads.is_read(**file)).copied();
            if let Some(file) = next {
                self.doomed.insert(file, true);
                self.reads.forget(file);
                self.issue(DiskOpKind::Remove { file }, Purpose::Remove(file));
            }
        }
    }

    /// Reports the end of a group if the last of its files is gone.
    fn report_removed(&mut self, group: GroupId) {
        let left = self.writing.contains_key(&group) || files_of(&self.doomed, group).next().is_some();
        if !left && self.removing.remove(&group) {
            self.outputs.push_back(Output::Removed(group));
        }
    }
}
