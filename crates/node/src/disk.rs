//! Carries out the journal's disk operations, on a few threads of its own: a slow disk never holds up the core.

use std::collections::{HashMap, VecDeque};
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use archive::FIRST_OP;
use bytes::Bytes;
use engine::Event;
use journal::{DiskDone, DiskError, DiskOp, DiskOpKind, FileId};
use parking_lot::{Condvar, Mutex};
use runtime::{Counter, Histogram, LATENCY_BUCKETS_S, Registry};
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use tokio::sync::mpsc;

use crate::direct_io;
use crate::error::NodeError;

/// Threads for the log: two rounds in flight and reads beside them.
const LOG_THREADS: usize = 4;
/// Threads for the archive: writing or removing a large file must not keep the log waiting.
const ARCHIVE_THREADS: usize = 2;
/// Files that are kept open between operations.
const OPEN_FILES_MAX: usize = 256;
/// A new file of the log is filled in writes of this size. The page cache keeps it in folios as large as these writes, and each later
/// write and sync walks its whole folio.
const ZEROS: usize = 64 << 10;
/// They are synced after so many bytes, because a sync of the log waits behind all that the disk was given before.
const ZEROS_PER_SYNC: u64 = 1 << 20;

/// The hands of journal and archive.
pub(crate) struct Disk {
    log: Arc<Lane>,
    archive: Arc<Lane>,
}

#[derive(Default)]
struct Queue {
    /// The journal bounds it: it knows each of these operations, too. The core must never wait for the disk threads, because they
    /// wait for it when it does not take their completions.
    waiting: VecDeque<DiskOp>,
    closed: bool,
}

/// The files of a journal, and what can be done with them.
pub(crate) struct Files {
    dir: PathBuf,
    open: Mutex<HashMap<FileId, Arc<File>>>,
}

/// A queue of operations, and what its threads share.
struct Lane {
    files: Files,
    queue: Mutex<Queue>,
    /// Wakes one thread for each operation.
    submitted: Condvar,
    done: mpsc::Sender<Event>,
    metrics: DiskMetrics,
}

/// What the threads count.
struct DiskMetrics {
    write: Histogram,
    read: Histogram,
    other: Histogram,
    written: Counter,
    read_bytes: Counter,
    errors: Counter,
}

impl DiskMetrics {
    fn new(registry: &Registry) -> DiskMetrics {
        let help = "Duration of the journal's disk operations, by kind. A write includes its sync.";
        let seconds =
            |kind| registry.histogram("muster_disk_operation_seconds", help, &[("kind", kind)], LATENCY_BUCKETS_S);
        let counter = |name, help| registry.counter(name, help, &[]);
        DiskMetrics {
            write: seconds("write"),
            read: seconds("read"),
            other: seconds("other"),
            written: counter("muster_disk_written_bytes_total", "Bytes written by the journal."),
            read_bytes: counter("muster_disk_read_bytes_total", "Bytes read by the journal."),
            errors: counter(
                "muster_disk_errors_total",
                "Disk operations of the journal that failed, including those for lack of space.",
            ),
        }
    }

    fn count(&self, kind: &DiskOpKind, result: &Result<DiskDone, DiskError>, took: Duration) {
        let seconds = match kind {
            DiskOpKind::Write { .. } => &self.write,
            DiskOpKind::Read { .. } => &self.read,
            _ => &self.other,
        };
        seconds.observe(took.as_secs_f64());
        match (kind, result) {
            (_, Err(_)) => self.errors.inc(),
            (DiskOpKind::Write { data, .. }, _) => self.written.add(data.iter().map(|it| it.len() as u64).sum()),
            (_, Ok(DiskDone::Data(data))) => self.read_bytes.add(data.len() as u64),
            _ => {}
        }
    }
}

/// Makes all of its metrics known to a registry.
pub(crate) fn register_metrics(registry: &Registry) {
    DiskMetrics::new(registry);
}

impl Disk {
    /// Starts the threads; completions go to `done`.
    pub fn start(dir: &Path, done: mpsc::Sender<Event>, registry: &Registry) -> Result<Disk, NodeError> {
        std::fs::create_dir_all(dir).map_err(NodeError::file("make the directory", dir))?;
        let disk = Disk { log: Lane::new(dir, done.clone(), registry), archive: Lane::new(dir, done, registry) };
        disk.log.start_threads("disk", LOG_THREADS, -5)?;
        disk.archive.start_threads("archive", ARCHIVE_THREADS, 0)?;
        Ok(disk)
    }

    /// Takes an operation; never waits.
    pub fn submit(&mut self, op: DiskOp) {
        let lane = if op.id.0 >= FIRST_OP { &self.archive } else { &self.log };
        lane.queue.lock().waiting.push_back(op);
        lane.submitted.notify_one();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for lane in [&self.log, &self.archive] {
            lane.queue.lock().closed = true;
            lane.submitted.notify_all();
        }
    }
}

impl Lane {
    fn new(dir: &Path, done: mpsc::Sender<Event>, registry: &Registry) -> Arc<Lane> {
        let metrics = DiskMetrics::new(registry);
        Arc::new(Lane { files: Files::of(dir), queue: Mutex::default(), submitted: Condvar::new(), done, metrics })
    }

    fn start_threads(self: &Arc<Self>, name: &str, count: usize, nice: i32) -> Result<(), NodeError> {
        for number in 0..count {
            let lane = self.clone();
            runtime::spawn_priority_thread(&format!("{name}-{number}"), nice, move || lane.work())
                .map_err(NodeError::start("a disk thread"))?;
        }
        Ok(())
    }

    /// Waits for an operation; `None` after the last one.
    fn next(&self) -> Option<DiskOp> {
        let mut queue = self.queue.lock();
        self.submitted.wait_while(&mut queue, |queue| queue.waiting.is_empty() && !queue.closed);
        queue.waiting.pop_front()
    }

    /// What is free, at the start and whenever files have come or gone.
    fn space_after(&self, kind: &DiskOpKind) -> Option<Event> {
        if matches!(kind, DiskOpKind::Read { .. } | DiskOpKind::Write { .. }) {
            return None;
        }
        let space = rustix::fs::statvfs(&self.files.dir).ok()?;
        Some(Event::DiskSpace { free_bytes: space.f_bavail.saturating_mul(space.f_frsize) })
    }

    fn work(&self) {
        while let Some(op) = self.next() {
            let began = Instant::now();
            let result = self.files.carry_out(&op.kind);
            self.metrics.count(&op.kind, &result, began.elapsed());
            let mut events = self.space_after(&op.kind).into_iter().chain([Event::Disk { op: op.id, result }]);
            if events.any(|event| self.done.blocking_send(event).is_err()) {
                return;
            }
        }
    }
}

impl Files {
    /// Those in a directory, which exists.
    pub fn of(dir: &Path) -> Files {
        Files { dir: dir.to_path_buf(), open: Mutex::default() }
    }

    /// Does it, and comes back when it is done.
    pub fn carry_out(&self, kind: &DiskOpKind) -> Result<DiskDone, DiskError> {
        self.attempt(kind).map_err(|error| describe(&self.dir, kind, &error))
    }

    /// Carries out what changes nothing, and says of everything else that it is done.
    pub fn only_read(&self, kind: &DiskOpKind) -> Result<DiskDone, DiskError> {
        match kind {
            DiskOpKind::List | DiskOpKind::Read { .. } => self.carry_out(kind),
            DiskOpKind::Create { .. }
            | DiskOpKind::Write { .. }
            | DiskOpKind::Rename { .. }
            | DiskOpKind::Remove { .. } => Ok(DiskDone::Done),
        }
    }

    fn path(&self, file: FileId) -> PathBuf {
        self.dir.join(file.name())
    }

    fn opened(&self, file: FileId) -> io::Result<Arc<File>> {
        let mut files = self.open.lock();
        if let Some(open) = files.get(&file) {
            return Ok(open.clone());
        }
        // Whoever uses it has it open all the same.
        if files.len() >= OPEN_FILES_MAX
            && let Some(other) = files.keys().next().copied()
        {
            files.remove(&other);
        }
        let open = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(self.path(file))?;
        if matches!(file, FileId::Archive { .. } | FileId::Compacted { .. }) {
            // Doubles the kernel's read-ahead, so that a consumer's next fetch is read while it works on this one.
            let _ = fadvise(&open, 0, None, Advice::Sequential);
        }
        let open = Arc::new(open);
        files.insert(file, open.clone());
        Ok(open)
    }

    fn close(&self, file: FileId) {
        self.open.lock().remove(&file);
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn attempt(&self, kind: &DiskOpKind) -> io::Result<DiskDone> {
        match kind {
            DiskOpKind::List => self.list().map(DiskDone::Listed),
            DiskOpKind::Create { file, len } => self.create(*file, *len).map(|()| DiskDone::Done),
            DiskOpKind::Read { file, offset, len } => self.read(*file, *offset, *len).map(DiskDone::Data),
            DiskOpKind::Write { file, offset, data, sync } => {
                self.write(*file, *offset, data, *sync).map(|()| DiskDone::Done)
            }
            DiskOpKind::Rename { from, to } => {
                self.close(*from);
                self.close(*to);
                std::fs::rename(self.path(*from), self.path(*to))?;
                self.sync_dir().map(|()| DiskDone::Done)
            }
            DiskOpKind::Remove { file } => {
                self.close(*file);
                match std::fs::remove_file(self.path(*file)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                    _ => self.sync_dir().map(|()| DiskDone::Done),
                }
            }
        }
    }

    /// What is listed is durable: a rename that a killed process left unsynced must not be undone by a later power
    /// loss, after the journal has built on it.
    fn list(&self) -> io::Result<Vec<(FileId, u64)>> {
        self.sync_dir()?;
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            if let Some(file) = entry.file_name().to_str().and_then(FileId::parse) {
                files.push((file, entry.metadata()?.len()));
            }
        }
        Ok(files)
    }

    /// The space is asked for first, so that a full disk shows before anything is written.
    fn create(&self, file: FileId, len: u64) -> io::Result<()> {
        let path = self.path(file);
        self.close(file);
        let fill = || {
            let new = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path)?;
            // Nothing counts on these before they are synced and renamed, and many partitions make many of them.
            if len == 0 && matches!(file, FileId::ArchiveTemporary { .. } | FileId::CheckpointTemporary { .. }) {
                return Ok(());
            }
            // Not every file system has it; writing zeros finds out the same, later.
            let asked = fallocate(&new, FallocateFlags::empty(), 0, len);
            if let Err(rustix::io::Errno::NOSPC | rustix::io::Errno::DQUOT) = asked {
                return Err(io::Error::from(io::ErrorKind::StorageFull));
            }
            let zeros = vec![0; ZEROS];
            let mut offset = 0;
            while offset < len {
                let part = zeros.len().min(usize::try_from(len - offset).unwrap_or(usize::MAX));
                new.write_all_at(&zeros[..part], offset)?;
                offset += part as u64;
                if offset < len && offset.is_multiple_of(ZEROS_PER_SYNC) {
                    new.sync_data()?;
                }
            }
            new.sync_all()?;
            self.sync_dir()
        };
        // A half-made file only takes space.
        fill().inspect_err(|_| drop(std::fs::remove_file(&path)))
    }

    fn read(&self, file: FileId, offset: u64, len: usize) -> io::Result<Bytes> {
        let open = self.opened(file)?;
        let mut buffer = Vec::with_capacity(len);
        while buffer.len() < len {
            let at = offset + buffer.len() as u64;
            if rustix::io::retry_on_intr(|| rustix::io::pread(&*open, spare_capacity(&mut buffer), at))? == 0 {
                break;
            }
        }
        buffer.truncate(len);
        Ok(Bytes::from(buffer))
    }

    fn write(&self, file: FileId, offset: u64, data: &[Bytes], sync: bool) -> io::Result<()> {
        let open = self.opened(file)?;
        // Few will read old records soon, and fresh pages for the cache cost more than all the rest of archiving.
        if matches!(file, FileId::ArchiveTemporary { .. }) && direct_io::write(&open, &self.path(file), offset, data)? {
            return if sync { open.sync_data() } else { Ok(()) };
        }
        let mut at = offset;
        for chunk in data.chunks(512) {
            let mut slices: Vec<_> = chunk.iter().map(|bytes| IoSlice::new(bytes)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(&*open, rest, at))?;
                if written == 0 && rest.iter().any(|slice| !slice.is_empty()) {
                    return Err(io::Error::from(io::ErrorKind::WriteZero));
                }
                at += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
        }
        if sync { open.sync_data() } else { Ok(()) }
    }
}

fn describe(dir: &Path, kind: &DiskOpKind, error: &io::Error) -> DiskError {
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return DiskError::Full;
    }
    let what = match kind {
        DiskOpKind::List => "list".to_owned(),
        DiskOpKind::Create { file, .. } => format!("create {}", file.name()),
        DiskOpKind::Read { file, .. } => format!("read {}", file.name()),
        DiskOpKind::Write { file, .. } => format!("write {}", file.name()),
        DiskOpKind::Rename { from, .. } => format!("rename {}", from.name()),
        DiskOpKind::Remove { file } => format!("remove {}", file.name()),
    };
    let denied = error.kind() == io::ErrorKind::PermissionDenied;
    let remedy = if denied { "; give the data directory to the node's user with `chown -R`" } else { "" };
    DiskError::Io(format!("{what} in {}: {error}{remedy}", dir.display()))
}
