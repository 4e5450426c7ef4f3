//! What is done beside the core for it, and how it comes back.
//!
//! A checkpoint of the cluster's state is made on a thread of its own, behind everything else: to encode a large state takes
//! a core for a good while, on every node at about the same time, and nobody waits for it. Compaction has another
//! such thread.

use std::sync::mpsc as std_mpsc;

use base::limits::DRIVER_QUESTIONS_MAX;
use engine::{Event, UnreadableState, Work, Worked};
use runtime::spawn_priority_thread;
use tokio::sync::mpsc;

/// Works that the core has under way at once: one checkpoint is encoded or decoded at a time, one piece is compacted,
/// and those that became needless may still run.
const WORKS_MAX: usize = 6;
/// Beside one thread that always has something to do each of these gets a quarter of a core.
const NICE: i32 = 5;

/// The ways out and back.
pub(crate) struct Offload {
    checkpoints: std_mpsc::SyncSender<Work>,
    compaction: std_mpsc::SyncSender<Work>,
    answers: mpsc::Sender<Event>,
    answered: mpsc::Receiver<Event>,
}

impl Offload {
    /// Starts the threads. They end after this has been dropped.
    ///
    /// # Errors
    /// If a thread cannot be made.
    pub fn start() -> std::io::Result<Offload> {
        // The core asks no more at once than there is room for.
        let (answers, answered) = mpsc::channel(DRIVER_QUESTIONS_MAX + WORKS_MAX);
        let thread = |name| {
            let (works, waiting) = std_mpsc::sync_channel::<Work>(WORKS_MAX);
            let answers = answers.clone();
            let serve = move || waiting.into_iter().for_each(|work| carry_out(work, &answers));
            spawn_priority_thread(name, NICE, serve).map(|_| works)
        };
        Ok(Offload { checkpoints: thread("checkpoint")?, compaction: thread("compaction")?, answers, answered })
    }

    /// Has something done that takes long.
    pub fn work(&self, work: Work) {
        let sent = match work {
            Work::Encode { .. } => self.checkpoints.try_send(work),
            Work::Clean { .. } => self.compaction.try_send(work),
            Work::Decode { .. } => return self.work_at_once(work),
        };
        if let Err(std_mpsc::TrySendError::Full(work) | std_mpsc::TrySendError::Disconnected(work)) = sent {
            self.work_at_once(work);
        }
    }

    fn work_at_once(&self, work: Work) {
        let answers = self.answers();
        tokio::task::spawn_blocking(move || carry_out(work, &answers));
    }

    /// Where to send what the core is to hear.
    pub fn answers(&self) -> mpsc::Sender<Event> {
        self.answers.clone()
    }

    pub fn try_next(&mut self) -> Option<Event> {
        runtime::take_ready(&mut self.answered)
    }

    /// The next that came back.
    pub async fn next(&mut self) -> Option<Event> {
        self.answered.recv().await
    }
}

fn carry_out(work: Work, answers: &mpsc::Sender<Event>) {
    // Without an answer the core would wait for ever, and not say for what.
    let panicked = match work {
        Work::Encode { .. } => None,
        Work::Decode { index, .. } => Some(Worked::Decoded { index, state: Err(UnreadableState::Panicked) }),
        Work::Clean { token, .. } => Some(Worked::Cleaned { token, piece: None }),
    };
    let worked = match panicked {
        Some(panicked) => std::panic::catch_unwind(|| work.carry_out()).unwrap_or(panicked),
        None => work.carry_out(),
    };
    // The core may be gone by now.
    let _ = answers.blocking_send(Event::Worked(worked));
}
