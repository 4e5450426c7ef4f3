//! The guest's network, on a thread of its own: no flood of packets delays a pause, and a pause stops all of it.

use std::io;
use std::os::unix::net::UnixStream;
use std::thread::Thread;

use tokio::sync::{oneshot, watch};

pub(super) struct NetworkThread {
    paused: watch::Sender<bool>,
    thread: Thread,
}

/// Says how the network ended. It is closed without a value after a panic.
pub(super) type Ended = oneshot::Receiver<io::Result<()>>;

impl NetworkThread {
    /// Starts it, paused.
    pub(super) fn start(network: guestnet::Network, frames: UnixStream) -> io::Result<(NetworkThread, Ended)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let ((paused, pauses), (end, ended)) = (watch::channel(true), oneshot::channel());
        let ports = network.ports()?;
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
        Ok((NetworkThread { paused, thread: thread.thread().clone() }, ended))
    }

    pub(super) fn set_paused(&self, paused: bool) {
        self.paused.send_replace(paused);
        self.thread.unpark();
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
