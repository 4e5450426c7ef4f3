//! The guest's network, on a thread of its own: no flood of packets delays a pause, and a pause stops all of it.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use tokio::sync::{oneshot, watch};

pub(super) struct NetworkThread {
    paused: watch::Sender<bool>,
    thread: JoinHandle<()>,
    is_relay: Arc<AtomicBool>,
}

/// Says how the network ended. It is closed without a value after a panic.
pub(super) type Ended = oneshot::Receiver<io::Result<()>>;

impl NetworkThread {
    /// Starts it, paused.
    pub(super) fn start(network: guestnet::Network, frames: UnixStream) -> io::Result<(NetworkThread, Ended)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let ((paused, pauses), (end, ended)) = (watch::channel(true), oneshot::channel());
        let ports = network.ports()?;
        let is_relay = network.is_relay();
        let run = async move {
            let frames = super::serve::register(frames)?;
            tokio::select! {
                biased;
                outcome = block_while_paused(pauses, ports) => outcome,
                outcome = network.run(frames) => outcome,
            }
        };
        let thread = std::thread::Builder::new().name("guest-network".into()).spawn(move || {
            let _ = end.send(runtime.block_on(run));
        })?;
        Ok((NetworkThread { paused, thread, is_relay }, ended))
    }

    pub(super) fn set_paused(&self, paused: bool) {
        self.paused.send_replace(paused);
        self.thread.thread().unpark();
    }

    /// Waits for the end of a relay. Any other network ends with the process.
    pub(super) async fn finish_relay(self) -> io::Result<()> {
        if self.is_relay.load(Ordering::SeqCst) {
            self.set_paused(false);
            let thread = self.thread;
            tokio::task::spawn_blocking(|| thread.join().map_err(|_| io::Error::other("the relay panicked"))).await??;
        }
        Ok(())
    }
}

/// Blocks the runtime's only thread, and with it every task that the network has spawned.
async fn block_while_paused(mut pauses: watch::Receiver<bool>, ports: guestnet::Ports) -> io::Result<()> {
    while pauses.wait_for(|paused| *paused).await.is_ok() {
        ports.closed_during(|| {
            while *pauses.borrow() {
                std::thread::park();
            }
        })?;
    }
    Ok(())
}
