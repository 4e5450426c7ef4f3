//! Small rounds are written through io_uring, if a thread that serves connections is hosting the core. That thread then takes a request all the way
//! to its answer. Any write that the ring cannot do goes to the threads for rounds.

use std::convert::Infallible;
use std::thread::{ThreadId, current};
use std::time::{Duration, Instant};

use journal::{DiskDone, DiskError, DiskOp, DiskOpKind};
use parking_lot::Mutex;
use runtime::Ring;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::Lane;
use super::direct::Parts;
use super::files::{Access, Files};

/// A larger round is worth a thread, which copies it while the next requests are read.
const BYTES_MAX: usize = 128 << 10;

/// After a round that took so long, the thread may be busy with clients, or short of CPU time. Its ring then rests ...
const SLOW: Duration = Duration::from_millis(50);
/// ... for so many times as long.
const REST_TIMES: u32 = 20;

/// The rings that take rounds now, by their threads.
#[derive(Default)]
pub(super) struct Rings(Mutex<Vec<(ThreadId, mpsc::Sender<DiskOp>)>>);

impl Rings {
    /// Gives the round to the calling thread's ring, or returns it.
    pub fn submit(&self, op: DiskOp) -> Option<DiskOp> {
        let is_small = matches!(&op.kind, DiskOpKind::Write { data, .. } if Parts::of(data).left <= BYTES_MAX);
        let here = current().id();
        match self.0.lock().iter().find(|(thread, _)| is_small && *thread == here) {
            Some((_, ring)) => ring.try_send(op).err().map(TrySendError::into_inner),
            None => Some(op),
        }
    }

    /// Runs the ring of this task's thread until that fails.
    pub async fn serve(&self, mut ring: Ring, lane: &Lane) -> std::io::Result<Infallible> {
        loop {
            let (sender, mut rounds) = mpsc::channel(base::limits::ROUNDS_IN_FLIGHT_MAX);
            self.0.lock().push((current().id(), sender));
            let took = write_while_quick(&mut ring, lane, &mut rounds).await;
            self.0.lock().retain(|(thread, _)| *thread != current().id());
            std::iter::from_fn(|| rounds.try_recv().ok()).for_each(|op| lane.submit(op));
            tokio::time::sleep(took? * REST_TIMES).await;
        }
    }
}

/// Returns how long the first slow round took.
async fn write_while_quick(
    ring: &mut Ring,
    lane: &Lane,
    rounds: &mut mpsc::Receiver<DiskOp>,
) -> std::io::Result<Duration> {
    let mut took = Duration::ZERO;
    while took < SLOW
        && let Some(op) = rounds.recv().await
    {
        let began = Instant::now();
        match write(ring, &lane.files, &op.kind).await {
            // The core may be gone by now.
            Ok(Some(result)) => drop(lane.done.send(lane.completion(op, result, began)).await),
            undone => {
                lane.submit(op);
                undone?;
            }
        }
        took = began.elapsed();
    }
    Ok(took)
}

/// `None`: a thread has to do it. Opening the file is among those cases, because that may block.
async fn write(
    ring: &mut Ring,
    files: &Files,
    kind: &DiskOpKind,
) -> std::io::Result<Option<Result<DiskDone, DiskError>>> {
    use std::io::ErrorKind::{Interrupted, InvalidInput, StorageFull, Unsupported, WouldBlock};

    let DiskOpKind::Write { file, offset, data, .. } = kind else { return Ok(None) };
    let open = files.if_open(*file, Access::Durable).filter(|_| !files.is_only_cached());
    let Some(open) = open else { return Ok(None) };
    let buffer = Parts::of(data).gather(usize::MAX);
    let len = buffer.len();
    Ok(match ring.write(open, *offset, buffer).await? {
        Ok(written) => (written == len).then_some(Ok(DiskDone::Done)),
        Err(error) if matches!(error.kind(), Interrupted | InvalidInput | StorageFull | Unsupported | WouldBlock) => {
            None
        }
        Err(error) => Some(Err(files.describe(kind, &error))),
    })
}
