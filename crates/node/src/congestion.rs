//! Tells producers when to wait for the cores. See [`kafka::Broker::congestion`].

use std::sync::atomic::{AtomicUsize, Ordering};

use base::limits::REQUESTS_PENDING_MAX;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, mpsc};

use crate::handle::REQUEST_QUEUE;

/// Producers wait while so many requests are queued, or unanswered. The remaining room is for callers that cannot wait.
const QUEUED_MAX: usize = REQUEST_QUEUE / 2;
const UNANSWERED_MAX: usize = REQUESTS_PENDING_MAX / 8 * 7;

/// The load of one core.
#[derive(Default)]
pub(crate) struct Congestion {
    /// These requests have left the queue, and are not answered.
    taken: AtomicUsize,
    relief: Notify,
}

impl Congestion {
    /// Returns what to wait for, if the core behind this queue has too much to do.
    pub fn relief<T>(&self, queue: &mpsc::Sender<T>) -> Option<Notified<'_>> {
        // It is created before the check, so that no notification is missed.
        let relief = self.relief.notified();
        self.is_congested(queue.max_capacity() - queue.capacity()).then_some(relief)
    }

    /// The core's driver calls this after each turn.
    pub fn update(&self, queued: usize, taken: usize) {
        self.taken.store(taken, Ordering::SeqCst);
        if !self.is_congested(queued) {
            self.relief.notify_waiters();
        }
    }

    fn is_congested(&self, queued: usize) -> bool {
        queued >= QUEUED_MAX || queued + self.taken.load(Ordering::SeqCst) >= UNANSWERED_MAX
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn producers_wait_until_there_is_room() {
        for (queued, taken) in [(QUEUED_MAX, 0), (1, UNANSWERED_MAX - 1)] {
            let (sender, mut queue) = mpsc::channel(REQUEST_QUEUE);
            let congestion = Congestion::default();
            congestion.update(0, taken);
            for _ in 0..queued {
                assert!(congestion.relief(&sender).is_none());
                sender.try_send(()).unwrap();
            }
            let mut relief = Box::pin(congestion.relief(&sender).expect("producers have to wait"));
            congestion.update(queue.len(), taken);
            assert!((&mut relief).now_or_never().is_none());
            queue.try_recv().unwrap();
            congestion.update(queue.len(), taken);
            assert!(relief.now_or_never().is_some() && congestion.relief(&sender).is_none());
        }
    }
}
