//! What the disk does by itself. No write is accepted while it stalls, and it may stall for seconds after much was deleted.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use testkit::wait_until;

use crate::look::PATIENCE;

/// The disk is calm if no sync took longer than [`SYNC_MAX`] for so long.
const CALM: Duration = Duration::from_secs(15);
const SYNC_MAX: Duration = Duration::from_millis(25);
/// Longer than any scenario.
const PROBE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// One block that is overwritten: its sync needs no change of the file system.
struct Block(File);

impl Block {
    fn new(folder: &Path) -> anyhow::Result<Block> {
        let block = Block(File::create(folder.join("probe"))?);
        block.sync()?;
        Ok(block)
    }

    fn sync(&self) -> std::io::Result<Duration> {
        let start = Instant::now();
        self.0.write_all_at(&[1; 4_096], 0)?;
        self.0.sync_data()?;
        Ok(start.elapsed())
    }
}

/// Waits until the disk is done with what the scenario before left to it. One that never is calm is measured as it is.
pub fn wait_calm(folder: &Path) -> anyhow::Result<()> {
    let block = Block::new(folder)?;
    // The kernel would write what others left in its cache up to half a minute later.
    rustix::fs::syncfs(&block.0)?;
    let mut since = Instant::now();
    let calm = wait_until(PATIENCE, "the disk is calm", || {
        if block.sync()? > SYNC_MAX {
            since = Instant::now();
        }
        ensure!(since.elapsed() >= CALM, "a sync took longer than {SYNC_MAX:?}");
        Ok(())
    });
    if let Err(seen) = calm {
        eprintln!("   {seen:#}");
    }
    Ok(())
}

/// Syncs a block of its own beside a scenario, which tells a stall of the disk from one of the nodes.
pub struct Probe {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<anyhow::Result<Vec<Duration>>>,
}

impl Probe {
    pub fn start(folder: &Path) -> anyhow::Result<Probe> {
        let (block, stop) = (Block::new(folder)?, Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut times = Vec::new();
            wait_until(PROBE_MAX, "the probe is stopped", || {
                times.push(block.sync());
                // Or dropped, by a scenario that failed.
                ensure!(stopped.load(Ordering::Relaxed) || Arc::strong_count(&stopped) == 1, "not yet");
                Ok(())
            })?;
            Ok(times.into_iter().collect::<Result<_, _>>()?)
        });
        Ok(Probe { stop, thread })
    }

    /// How long each sync took.
    pub fn stop(self) -> anyhow::Result<Vec<Duration>> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the probe of the disk panicked"))?
    }
}
