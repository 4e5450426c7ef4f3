//! The console as bytes, for interactive use: a prompt is not a line, so it is not in the console's topic yet.

use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::WAIT_MS_MAX;
use guest_protocol::{Chunk, Refusal, Window};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::{not_here, now_us};

const HISTORY_BYTES_MAX: usize = 64 << 10;
const WRITE_WITHIN: Duration = Duration::from_secs(5);

/// A guest's serial console.
pub struct Terminal {
    history: watch::Sender<Window>,
    keyboard: Mutex<OwnedWriteHalf>,
}

impl Terminal {
    pub(crate) fn new(keyboard: OwnedWriteHalf) -> Terminal {
        // Offsets keep rising across restarts of guest and daemon, so that a reader can go on.
        Terminal { history: watch::Sender::new(Window::starting_at(now_us())), keyboard: Mutex::new(keyboard) }
    }

    pub(crate) fn show(&self, bytes: &[u8]) {
        self.history.send_modify(|history| history.push(bytes, HISTORY_BYTES_MAX));
    }

    /// Waits for output from `offset` on. If that is no longer kept, it begins with the oldest.
    pub async fn read(&self, offset: u64, wait_ms: u64) -> Chunk {
        let mut history = self.history.subscribe();
        let news = history.wait_for(|history| history.end() != offset);
        drop(timeout(Duration::from_millis(wait_ms.min(WAIT_MS_MAX)), news).await);
        self.history.borrow().read(offset, HISTORY_BYTES_MAX)
    }

    /// Types `bytes`.
    ///
    /// # Errors
    /// A guest that has ended or does not read.
    pub async fn write(&self, bytes: &[u8]) -> Result<(), Refusal> {
        let written = timeout(WRITE_WITHIN, async { self.keyboard.lock().await.write_all(bytes).await }).await;
        let not_reading = |_| Refusal::new(ErrorCode::FailedPrecondition, "the guest does not read its console");
        written.map_err(not_reading)?.map_err(|_| not_here())
    }
}
