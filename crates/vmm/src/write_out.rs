//! Gives an ending guest the time to write its page cache to disks that outlast it.
//!
//! No fixed time fits: the cache may hold gigabytes, and the disk may be throttled. So a guest whose grace time is over is
//! left alone for as long as its hypervisor counts new writes. This needs no agent, which a whole system stops early.

use std::path::Path;
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use crate::backend::{Control, ControlAnswer, ControlCommand};
use crate::disks;
use crate::guest::setup;

/// A guest that completes no write for this long counts as hung.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// No guest gets longer, however much it writes.
pub(crate) const WRITE_OUT_MAX: Duration = Duration::from_secs(600);

/// The writable disks of a guest that outlast it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastingDisks {
    pub(crate) volume: bool,
    /// How long the program that writes to them may take to stop.
    pub(crate) grace: Duration,
}

impl LastingDisks {
    /// Reads the directory of a VM. Returns `None` if its guest has no such disk.
    pub(crate) fn of(directory: &Path) -> Option<LastingDisks> {
        let setup = setup::load(directory)?;
        let volume = setup.volumes.iter().any(|volume| !volume.read_only);
        let grace = Duration::from_millis(setup.stop_grace_ms);
        (volume || disks::has_kept_root(directory)).then_some(LastingDisks { volume, grace })
    }
}

/// The progress of one guest's last writes.
pub(crate) struct WriteOut {
    began: Instant,
    progressed: Instant,
    /// The hypervisor's last count.
    writes: Option<String>,
    pending: Option<oneshot::Receiver<ControlAnswer>>,
}

impl WriteOut {
    pub(crate) fn new(began: Instant) -> WriteOut {
        WriteOut { began, progressed: began, writes: None, pending: None }
    }

    /// Takes the hypervisor's count if it has arrived, and asks for the next one. Never waits.
    pub(crate) fn poll(&mut self, control: &Control, now: Instant) {
        match self.pending.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(Ok(writes))) => self.note(writes, now),
            _ => {}
        }
        self.pending = Some(control.send(ControlCommand::CountWrites));
    }

    fn note(&mut self, writes: String, now: Instant) {
        if self.writes.as_ref() != Some(&writes) {
            self.writes = Some(writes);
            self.progressed = self.progressed.max(now);
        }
    }

    /// When the guest is given up, unless it writes more until then.
    pub(crate) fn deadline(&self) -> Instant {
        (self.progressed + IDLE_MAX).min(self.began + WRITE_OUT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_writes_extend_the_time_up_to_a_limit() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut write_out = WriteOut::new(began);
        for (now, writes, deadline) in [(0, "5", 30), (20, "5", 30), (25, "6", 55), (590, "7", 600)] {
            write_out.note(writes.to_owned(), at(now));
            assert_eq!(write_out.deadline(), at(deadline), "after {now} s");
        }
    }
}
