//! Carries out the journal's disk operations, on a few threads of its own: a slow disk never holds up the core.

mod copy_on_write;
mod direct;
mod files;
pub(crate) mod images;
mod late_writes;
mod ring;
mod routing;
mod sectors;
mod space;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use engine::Event;
use journal::{DiskDone, DiskError, DiskOp, DiskOpKind, FileId};
use parking_lot::{Condvar, Mutex};
use runtime::{Counter, Histogram, LATENCY_BUCKETS_S, Registry};

use tokio::sync::mpsc;

pub(crate) use self::copy_on_write::{BTRFS, is_btrfs};
pub(crate) use self::files::Files;
pub(crate) use self::late_writes::wait_for_late_writes;
use self::routing::{Route, is_round};
pub(crate) use self::sectors::{large_sector_warning, sector_bytes};
use crate::error::NodeError;

/// Threads for the log: a spare that is being made, one that is being removed, a checkpoint of `__meta`, and the witness.
const LOG_THREADS: usize = 4;
/// Threads for reading the log and checkpoints.
const READ_THREADS: usize = 4;
/// Threads for the archive: writing or removing a large file must not keep the log waiting.
const ARCHIVE_THREADS: usize = 4;
/// Threads for the small writes and the names of partitions' files.
const SYNC_THREADS: usize = 12;

/// The hands of journal and archive.
pub(crate) struct Disk {
    /// Rounds never wait for a thread.
    rounds: Arc<Lane>,
    rings: Arc<ring::Rings>,
    log: Arc<Lane>,
    reads: Arc<Lane>,
    archive: Arc<Lane>,
    syncs: Arc<Lane>,
}

#[derive(Default)]
struct Queue {
    /// The journal bounds it: it knows each of these operations, too. The core must never wait for the disk threads, because they
    /// wait for it when it does not take their completions.
    waiting: VecDeque<DiskOp>,
    closed: bool,
    /// The threads that are about to look for the next operation, and need not be woken for it.
    returning: usize,
}

/// A queue of operations, and what its threads share.
struct Lane {
    files: Arc<Files>,
    queue: Mutex<Queue>,
    /// Wakes one thread for each operation.
    submitted: Condvar,
    done: mpsc::Sender<Event>,
    metrics: DiskMetrics,
}

/// The metrics that the threads keep.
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
            DiskOpKind::Read { .. } | DiskOpKind::ReadRecords { .. } => &self.read,
            _ => &self.other,
        };
        seconds.observe(took.as_secs_f64());
        match (kind, result) {
            (_, Err(_)) => self.errors.inc(),
            (DiskOpKind::Write { data, .. }, _) => self.written.add(data.iter().map(|it| it.len() as u64).sum()),
            (_, Ok(DiskDone::Data(data) | DiskDone::Records { data, .. })) => self.read_bytes.add(data.len() as u64),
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
        if is_btrfs(dir)
            && let Err(error) = copy_on_write::overwrite_in_place(dir)
        {
            tracing::warn!(%error, dir = %dir.display(), "cannot turn copy-on-write off: run `chattr +C` on this directory");
        }
        if let Some(warning) = large_sector_warning(dir) {
            tracing::warn!("{warning}");
        }
        let files = Arc::new(Files::of(dir));
        files.reserve.take(dir);
        let disk = Disk {
            rings: Arc::default(),
            rounds: Lane::new(files.clone(), done.clone(), registry),
            log: Lane::new(files.clone(), done.clone(), registry),
            reads: Lane::new(files.clone(), done.clone(), registry),
            archive: Lane::new(files.clone(), done.clone(), registry),
            syncs: Lane::new(files, done, registry),
        };
        disk.rounds.start_threads("rounds", base::limits::ROUNDS_IN_FLIGHT_MAX, -5)?;
        disk.log.start_threads("disk", LOG_THREADS, -5)?;
        disk.reads.start_threads("reads", READ_THREADS, 0)?;
        disk.archive.start_threads("archive", ARCHIVE_THREADS, 0)?;
        disk.syncs.start_threads("syncs", SYNC_THREADS, 0)?;
        Ok(disk)
    }

    /// Gives each of these threads an io_uring for small rounds, if the system allows that.
    pub fn use_rings(&self, threads: &runtime::IoThreads) {
        for (number, thread) in threads.all().iter().enumerate() {
            let (rings, lane) = (self.rings.clone(), self.rounds.clone());
            thread.spawn(async move {
                let serve = async {
                    let ring = runtime::Ring::new()?;
                    if number == 0 {
                        tracing::info!("small writes to the log use io_uring");
                    }
                    rings.serve(ring, &lane).await
                };
                let Err(error) = serve.await;
                if number == 0 {
                    tracing::info!(%error, "io_uring is not available: threads write the log");
                }
            });
        }
    }

    /// Takes an operation; never waits.
    pub fn submit(&mut self, op: DiskOp) {
        match Route::of(&op) {
            Route::Rounds => {
                self.rounds.files.rounds.begin();
                if let Some(op) = self.rings.submit(op) {
                    self.rounds.submit(op);
                }
            }
            Route::Log => self.log.submit(op),
            Route::Reads => self.reads.submit(op),
            Route::Archive => self.archive.submit(op),
            Route::Syncs => self.syncs.submit(op),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for lane in [&self.rounds, &self.log, &self.reads, &self.archive, &self.syncs] {
            lane.queue.lock().closed = true;
            lane.submitted.notify_all();
        }
    }
}

impl Lane {
    fn new(files: Arc<Files>, done: mpsc::Sender<Event>, registry: &Registry) -> Arc<Lane> {
        let metrics = DiskMetrics::new(registry);
        Arc::new(Lane { files, queue: Mutex::default(), submitted: Condvar::new(), done, metrics })
    }

    fn start_threads(self: &Arc<Self>, name: &str, count: usize, nice: i32) -> Result<(), NodeError> {
        for number in 0..count {
            let lane = self.clone();
            runtime::spawn_priority_thread(&format!("{name}-{number}"), nice, move || lane.work())
                .map_err(NodeError::start("a disk thread"))?;
        }
        Ok(())
    }

    fn submit(&self, op: DiskOp) {
        let mut queue = self.queue.lock();
        queue.waiting.push_back(op);
        let wakes = queue.waiting.len() > queue.returning;
        drop(queue);
        if wakes {
            self.submitted.notify_one();
        }
    }

    /// Waits for an operation; `None` after the last one.
    fn next(&self, returns: bool) -> Option<DiskOp> {
        let mut queue = self.queue.lock();
        queue.returning -= usize::from(returns);
        self.submitted.wait_while(&mut queue, |queue| queue.waiting.is_empty() && !queue.closed);
        queue.waiting.pop_front()
    }

    /// The free space, at the start and whenever files have come or gone.
    fn space_after(&self, kind: &DiskOpKind) -> Option<Event> {
        if matches!(
            kind,
            DiskOpKind::Read { .. }
                | DiskOpKind::ReadRecords { .. }
                | DiskOpKind::Write { .. }
                | DiskOpKind::Uncache { .. }
        ) {
            return None;
        }
        let space = rustix::fs::statvfs(&self.files.dir).ok()?;
        Some(Event::DiskSpace { free_bytes: space.f_bavail.saturating_mul(space.f_frsize) })
    }

    fn completion(&self, op: DiskOp, result: Result<DiskDone, DiskError>, began: Instant) -> Event {
        if is_round(&op.kind) {
            self.files.rounds.end();
        }
        self.metrics.count(&op.kind, &result, began.elapsed());
        Event::Disk { op: op.id, result }
    }

    fn work(&self) {
        let mut hosts = false;
        while let Some(op) = self.next(hosts) {
            let began = Instant::now();
            let result = self.files.carry_out(&op.kind);
            match (&op.kind, &result) {
                (
                    DiskOpKind::Write { file: FileId::Wal(_) | FileId::WITNESS, .. } | DiskOpKind::Remove { .. },
                    Err(DiskError::Full),
                ) => {
                    self.files.reserve.release(&self.files.dir);
                }
                (DiskOpKind::Create { file: FileId::Spare(_), .. } | DiskOpKind::Allocate { .. }, Ok(_)) => {
                    self.files.reserve.take(&self.files.dir)
                }
                _ => {}
            }
            // Only a core that has ended takes no events.
            if let Some(space) = self.space_after(&op.kind) {
                let _ = self.done.blocking_send(space);
            }
            hosts = is_round(&op.kind);
            let completion = self.completion(op, result, began);
            self.queue.lock().returning += usize::from(hosts);
            match self.done.try_reserve() {
                Ok(place) if hosts => runtime::roaming::host_after(|| place.send(completion)),
                Ok(place) => place.send(completion),
                Err(_) => drop(self.done.blocking_send(completion)),
            }
        }
    }
}
