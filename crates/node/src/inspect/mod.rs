//! `muster log inspect`: what stands in the journal of a node that does not run, and whether the node could start with it.
//! Nothing is changed.

mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::GroupId;
use base::limits::WAL_SEGMENT_BYTES;
use engine::Engines;
use engine::offline::{Contents, archived_entries, contents, partitions};
use journal::{DiskDone, DiskError, DiskOpKind, FileId, Found, SegmentSummary, read_segment};

pub use report::{FileReport, LogReport, RecordKind, RecordReport, ReplicaReport, SegmentReport, ShareReport};

use crate::data_dir::DataDir;
use crate::disk::Files;
use crate::error::NodeError;
use crate::journals::Journals;

/// A journal to look into.
pub struct LogInspection {
    path: PathBuf,
    journals: Journals,
    /// From the cluster record; none for a copy of a journal.
    log_ends: Vec<(u64, u64)>,
    found: Vec<Listed>,
    /// Of the data directory, so that no node starts meanwhile; a copy of a journal needs none.
    _lock: Option<DataDir>,
}

/// A file of one engine.
struct Listed {
    dir: PathBuf,
    file: FileId,
    bytes: u64,
}

impl LogInspection {
    /// Opens the journal in a data directory, or in a copy of its `journal` directory.
    ///
    /// # Errors
    /// If there is none, or a process runs on it.
    pub fn open(dir: &Path) -> Result<LogInspection, NodeError> {
        let dir = dir.canonicalize().map_err(NodeError::file("open", dir))?;
        let (path, lock) = if crate::Config::is_member(&dir) {
            let data = DataDir::open(&dir)?;
            (data.journal().to_path_buf(), Some(data))
        } else {
            let member = dir.parent().filter(|parent| crate::Config::is_member(parent));
            let lock = member.map(DataDir::open).transpose()?;
            (dir, lock)
        };
        let (journals, mut found) = (Journals::find(&path, Engines::ONE)?, Vec::new());
        for dir in journals.present().map(|engine| journals.dir(engine)) {
            let listed = Files::of(&dir).carry_out(&DiskOpKind::List).map_err(|error| unreadable(&dir, &error))?;
            if let DiskDone::Listed(mut files) = listed {
                files.sort();
                found.extend(files.into_iter().map(|(file, bytes)| Listed { dir: dir.clone(), file, bytes }));
            }
        }
        if found.is_empty() {
            return Err(NodeError::Config(format!(
                "{} holds no log. Name the data directory of a node, or a copy of the directory `journal` in it",
                path.display()
            )));
        }
        // A damaged record must not keep anybody from reading the log.
        let record = lock.as_ref().filter(|data| data.journal() == path).and_then(|data| data.load().ok().flatten());
        let log_ends = record.and_then(|record| record.log_ends).unwrap_or_default();
        Ok(LogInspection { path, journals, log_ends, found, _lock: lock })
    }

    /// Reads and checks everything. `progress` is told what is being read.
    ///
    /// # Errors
    /// If a file cannot be read. Damage is no error, but part of the report.
    pub fn report(&self, mut progress: impl FnMut(&str)) -> Result<LogReport, NodeError> {
        let mut files = Vec::new();
        for listed in &self.found {
            let file = self.name(&listed.dir, listed.file);
            progress(&file);
            let mut unreadable_at = Vec::new();
            let found = listed.read(|found| {
                if let Found::Gap { offset, .. } = found {
                    unreadable_at.push(offset);
                }
            })?;
            let segment = found.map(|found| SegmentReport {
                first_lsn: found.first_lsn,
                last_lsn: found.next_lsn - 1,
                used_bytes: found.end,
                unreadable_at,
            });
            files.push(FileReport { file, bytes: listed.bytes, segment, shares: Vec::new() });
        }
        progress("the entries of all replicas");
        let (replicas, problem) = match contents(WAL_SEGMENT_BYTES, self.journals.readers(&self.log_ends)) {
            Ok(contents) => {
                self.add_shares(&contents, &mut files);
                (report::replicas(&contents), None)
            }
            Err(error) => (Vec::new(), Some(error.to_string())),
        };
        let problem = problem.or_else(|| replicas.iter().find_map(ReplicaReport::named_problem));
        Ok(LogReport { journal: self.path.display().to_string(), sound: problem.is_none(), problem, files, replicas })
    }

    fn add_shares(&self, contents: &Contents, files: &mut [FileReport]) {
        let names = report::names(&contents.partitions);
        let mut shares: BTreeMap<_, _> = files.iter_mut().map(|it| (&it.file, &mut it.shares)).collect();
        for replica in &contents.replicas {
            let group = replica.found.group;
            let dir = self.journals.dir(self.journals.engines.of_group(group));
            for (&segment, &bytes) in &replica.kept_bytes {
                if let Some(shares) = shares.get_mut(&self.name(&dir, FileId::Pinned(segment))) {
                    shares.push(ShareReport { group: group.0, name: names.get(&group).cloned(), bytes });
                }
            }
        }
    }

    /// The names of the groups, as far as the cluster's state can be read.
    #[must_use]
    pub fn names(&self) -> BTreeMap<GroupId, String> {
        let known = partitions(WAL_SEGMENT_BYTES, self.journals.readers(&self.log_ends));
        report::names(&known.unwrap_or_default())
    }

    /// Hands over every record that can be read, of all groups or of one; those in the archive first.
    ///
    /// # Errors
    /// If a file cannot be read. The archive of a damaged log is left out, and the error says so at the end.
    pub fn records(
        &self,
        names: &BTreeMap<GroupId, String>,
        of: Option<GroupId>,
        mut take: impl FnMut(RecordReport),
    ) -> Result<(), NodeError> {
        let readers = self.journals.readers(&self.log_ends);
        let archive = archived_entries(WAL_SEGMENT_BYTES, readers, of, |(group, replica), segment, entry| {
            let dir = self.journals.dir(self.journals.engines.of_group(group));
            let file = self.name(&dir, segment.file(group, replica));
            take(report::archived(file, group, &entry, names));
        });
        for listed in &self.found {
            let file = self.name(&listed.dir, listed.file);
            listed.read(|found| match found {
                Found::Record(record) if of.is_none_or(|group| record.group == group) => {
                    take(report::record(file.clone(), record, names));
                }
                Found::Record(_) => {}
                Found::Gap { offset, from, to } => take(RecordReport {
                    file: file.clone(),
                    offset: Some(offset),
                    lsn: Some(from),
                    group: None,
                    name: None,
                    content: RecordKind::Missing { records: to - from },
                }),
            })?;
        }
        archive.map_err(|error| NodeError::Config(format!("the archive was not read: {error}")))
    }

    /// With its engine's directory, if there are several.
    fn name(&self, dir: &Path, file: FileId) -> String {
        dir.strip_prefix(&self.path).unwrap_or(dir).join(file.name()).display().to_string()
    }
}

impl Listed {
    /// Reads it if it is a segment of the log.
    fn read(&self, take: impl FnMut(Found)) -> Result<Option<SegmentSummary>, NodeError> {
        let (files, file) = (Files::of(&self.dir), self.file);
        let FileId::Wal(sequence) = file else { return Ok(None) };
        let read = |offset, len| match files.carry_out(&DiskOpKind::Read { file, offset, len })? {
            DiskDone::Data(data) => Ok(data),
            _ => Err(DiskError::Io("nothing was read".into())),
        };
        read_segment((sequence, self.bytes), read, take)
            .map_err(|error| unreadable(&self.dir.join(file.name()), &error))
    }
}

fn unreadable(path: &Path, error: &dyn std::error::Error) -> NodeError {
    NodeError::Config(format!("{} cannot be read: {error}", path.display()))
}
