//! Where the journals of a node's engines are.
//!
//! A single engine has its files directly in the journal's directory. Each of several has a directory `engine-N` there, with a
//! file `ENGINE` that reads "N of COUNT". The number is fixed when the journal is created, because it decides where each replica
//! is. The engine of volumes has the directory `volumes`, once it has run.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use engine::offline::Hands;
use engine::{EngineId, Engines};
use journal::{DiskDone, DiskError, DiskOpKind, FileId, LogEnd};

use crate::disk::Files;
use crate::error::NodeError;

const MARKER: &str = "ENGINE";

/// The journals in one directory.
#[derive(Clone, Debug)]
pub(crate) struct Journals {
    root: PathBuf,
    pub engines: Engines,
}

impl Journals {
    /// Those that are there, or `wanted` if there are none yet. Changes nothing.
    ///
    /// # Errors
    /// If one is missing. Its replicas must not start again without what they have promised.
    pub fn find(root: &Path, wanted: Engines) -> Result<Journals, NodeError> {
        let with = |engines| Journals { root: root.to_path_buf(), engines };
        let entries: Vec<_> = match std::fs::read_dir(root) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed.and_then(Iterator::collect).map_err(NodeError::file("read", root))?,
        };
        let marker = |engine| std::fs::read_to_string(subdirectory(root, engine).join(MARKER)).unwrap_or_default();
        if marker(EngineId::FIRST).is_empty() && !entries.iter().any(|entry| entry.path().is_file()) {
            return Ok(with(wanted));
        }
        // One with nothing but its marker is left of a creation that was interrupted.
        let is_used = |engine| std::fs::read_dir(subdirectory(root, engine)).is_ok_and(|files| files.count() > 1);
        if marker(EngineId::FIRST).is_empty() && !(0..Engines::MAX).map(EngineId).any(is_used) {
            return Ok(with(Engines::ONE));
        }
        let count = marker(EngineId::FIRST).trim().strip_prefix("1 of ").and_then(|count| count.parse().ok());
        let found = count.and_then(Engines::new).map(with).ok_or_else(|| lost(root, EngineId::FIRST))?;
        match found.engines.all().find(|engine| marker(*engine) != found.marker(*engine)) {
            Some(engine) => Err(lost(root, engine)),
            None => Ok(found),
        }
    }

    /// Creates the directories of several engines, unless they are there; durable on return. They count once the first has
    /// its marker.
    pub fn create(&self) -> Result<(), NodeError> {
        if self.engines == Engines::ONE {
            return Ok(());
        }
        for engine in (0..self.engines.count()).rev().map(EngineId) {
            let (dir, marker) = (self.dir(engine), self.marker(engine));
            let path = dir.join(MARKER);
            let write = || {
                std::fs::create_dir_all(&dir)?;
                let mut file = File::create(&path)?;
                file.write_all(marker.as_bytes())?;
                file.sync_all()?;
                File::open(&dir)?.sync_all()?;
                File::open(&self.root)?.sync_all()
            };
            if !std::fs::read_to_string(&path).is_ok_and(|found| found == marker) {
                write().map_err(NodeError::file("write", &path))?;
            }
        }
        Ok(())
    }

    pub fn has_volumes(&self) -> bool {
        self.dir(self.engines.volumes()).is_dir()
    }

    /// Creates the directory of the engine of volumes; durable on return.
    pub fn create_for_volumes(&self) -> Result<(), NodeError> {
        let dir = self.dir(self.engines.volumes());
        let created = std::fs::create_dir_all(&dir).and_then(|()| File::open(&self.root)?.sync_all());
        created.map_err(NodeError::file("make the directory", &dir))
    }

    /// The engines that have a directory.
    pub fn present(&self) -> impl Iterator<Item = EngineId> {
        self.engines.all().chain(self.has_volumes().then(|| self.engines.volumes()))
    }

    /// Adds the hands for a journal of volumes that does not exist.
    fn complete(&self, hands: impl Iterator<Item = Hands<'static>>) -> Vec<Hands<'static>> {
        let empty: Hands<'_> = Box::new(|_| Ok(DiskDone::Listed(Vec::new())));
        hands.chain([empty]).take(self.engines.count() + 1).collect()
    }

    pub fn dir(&self, engine: EngineId) -> PathBuf {
        if engine == self.engines.volumes() {
            self.root.join("volumes")
        } else if self.engines == Engines::ONE {
            self.root.clone()
        } else {
            subdirectory(&self.root, engine)
        }
    }

    /// Hands that change nothing, for each journal.
    /// `log_ends` are those of the cluster record, which stand in for a witness that knows less.
    pub fn readers(&self, log_ends: &[(u64, u64)]) -> Vec<Hands<'static>> {
        let read = |(engine, files): (usize, Files)| {
            let recorded = log_ends.get(engine).map(|&(segment, lsn)| LogEnd { segment, lsn }).unwrap_or_default();
            Box::new(move |kind| read_with_witness(&files, &kind, recorded)) as Hands<'_>
        };
        self.complete(self.files().enumerate().map(read))
    }

    /// The same, but they take a log as it is even if it lacks confirmed writes.
    pub fn readers_without_witness(&self) -> Vec<Hands<'static>> {
        let read = |files: Files| {
            Box::new(move |kind| match kind {
                DiskOpKind::Read { file: FileId::WITNESS, .. } => Ok(DiskDone::Data(bytes::Bytes::new())),
                kind => files.only_read(&kind),
            }) as Hands<'_>
        };
        self.complete(self.files().map(read))
    }

    pub fn writers(&self) -> Vec<Hands<'static>> {
        self.complete(self.files().map(|files| Box::new(move |kind| files.carry_out(&kind)) as Hands<'_>))
    }

    fn files(&self) -> impl Iterator<Item = Files> {
        self.present().map(|engine| Files::of(&self.dir(engine)))
    }

    fn marker(&self, engine: EngineId) -> String {
        format!("{engine} of {}\n", self.engines.count())
    }
}

/// Reads as if the journal had a witness that knows at least the `recorded` end. A journal of release 0.2.0 has none.
fn read_with_witness(files: &Files, kind: &DiskOpKind, recorded: LogEnd) -> Result<DiskDone, DiskError> {
    let done = files.only_read(kind);
    if recorded == LogEnd::default() {
        return done;
    }
    match (kind, done) {
        (_, Ok(DiskDone::Listed(mut listed))) => {
            if listed.iter().all(|(file, _)| *file != FileId::WITNESS) {
                listed.push((FileId::WITNESS, 0));
            }
            Ok(DiskDone::Listed(listed))
        }
        (DiskOpKind::Read { file: FileId::WITNESS, .. }, done) => {
            let witnessed = match done {
                Ok(DiskDone::Data(data)) => LogEnd::from_witness(&data),
                _ => LogEnd::default(),
            };
            Ok(DiskDone::Data(witnessed.max(recorded).to_witness().into()))
        }
        (_, done) => done,
    }
}

fn subdirectory(root: &Path, engine: EngineId) -> PathBuf {
    root.join(format!("engine-{engine}"))
}

fn lost(root: &Path, engine: EngineId) -> NodeError {
    NodeError::Config(format!(
        "{} is missing or damaged, so a part of this node's data is lost. Restore the data directory, or remove the node from \
         its cluster, delete the directory and join with a new token",
        subdirectory(root, engine).join(MARKER).display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engines(count: usize) -> Engines {
        Engines::new(count).expect("within the limit")
    }

    fn found(root: &Path, wanted: usize) -> Result<usize, String> {
        Journals::find(root, engines(wanted)).map(|found| found.engines.count()).map_err(|error| error.to_string())
    }

    fn used(count: usize) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        let journals = Journals::find(dir.path(), engines(count)).expect("it is empty");
        journals.create().expect("there is room");
        for engine in journals.engines.all() {
            std::fs::write(journals.dir(engine).join("wal-1"), "").expect("there is room");
        }
        std::fs::write(dir.path().join("STORE"), "1").expect("there is room");
        dir
    }

    #[test]
    fn a_journal_in_use_keeps_its_number_of_engines() {
        for count in [1, 3] {
            let dir = used(count);
            assert_eq!([1, 2, 4].map(|wanted| found(dir.path(), wanted)), [Ok(count), Ok(count), Ok(count)]);
        }
    }

    #[test]
    fn a_lost_journal_is_not_begun_anew() {
        for engine in ["engine-1", "engine-3"] {
            let dir = used(3);
            std::fs::remove_dir_all(dir.path().join(engine)).expect("it is there");
            let refusal = found(dir.path(), 3).expect_err("it is lost");
            assert!(refusal.contains(engine) && refusal.contains("join with a new token"), "{refusal}");
        }
    }

    #[test]
    fn markers_decide_without_the_file_beside_them() {
        let dir = used(3);
        std::fs::remove_file(dir.path().join("STORE")).expect("it is there");
        assert_eq!(found(dir.path(), 1), Ok(3));
    }
}
