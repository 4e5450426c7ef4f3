//! What the main thread waits for. Other threads make the calls that may block, so that a signal is handled at any time.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

const QUEUE: usize = 16;
const CAUGHT: [Signal; 7] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::WINCH];

pub(crate) enum Event {
    Signal(Signal),
    /// With an exit code.
    Done(anyhow::Result<u8>),
}

pub(crate) struct Events {
    sender: SyncSender<Event>,
    receiver: Receiver<Event>,
}

impl Events {
    /// From now on signals do not end the process.
    pub fn catch() -> anyhow::Result<Events> {
        let (sender, receiver) = sync_channel(QUEUE);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        for caught in CAUGHT {
            let _context = runtime.enter();
            let (mut stream, sender) = (signal(SignalKind::from_raw(caught.as_raw()))?, sender.clone());
            runtime.spawn(async move {
                while stream.recv().await.is_some() && sender.send(Event::Signal(caught)).is_ok() {}
            });
        }
        std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        Ok(Events { sender, receiver })
    }

    pub fn spawn(&self, work: impl FnOnce() -> anyhow::Result<u8> + Send + 'static) {
        let sender = self.sender.clone();
        std::thread::spawn(move || sender.send(Event::Done(work())).is_ok());
    }

    /// Lets signals end the process again. Their handlers cannot be removed.
    pub fn release(self) {
        std::thread::spawn(move || {
            for event in &self.receiver {
                if let Event::Signal(signal) = event
                    && signal != Signal::WINCH
                {
                    std::process::exit(killed_by(signal).into());
                }
            }
        });
    }

    pub fn next(&self, limit: Duration) -> Option<Event> {
        self.receiver.recv_timeout(limit).ok()
    }

    /// Does `work`. If a signal interrupts the wait for it, returns the exit code for that.
    pub fn interruptible(
        &self,
        work: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<Option<u8>> {
        self.spawn(|| work().map(|()| 0));
        loop {
            match self.receiver.recv()? {
                Event::Signal(Signal::WINCH) => {}
                Event::Signal(signal) => return Ok(Some(killed_by(signal))),
                Event::Done(outcome) => return outcome.map(|_| None),
            }
        }
    }
}

/// The exit code, as a shell gives it.
pub(crate) fn killed_by(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}
