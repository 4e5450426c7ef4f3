//! Keeps producers whose batches take long to check off the threads that serve connections.
//!
//! A small batch can take long to decompress, which nothing tells beforehand. So checks run on the connection's thread, which
//! is fastest, until one request takes more than a turn. For a while after that, they run in the node's pool of workers.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::quotas::{Meter, timed};

/// So long may the checks of one request keep other connections from their thread.
pub(crate) const TURN: Duration = Duration::from_millis(2);
/// After they kept it for longer, checks stay away for so many times as long.
const SLOW_TIMES: u32 = 100;

/// A reading of the CPU time serves for this long.
const SAMPLE_KEPT: Duration = Duration::from_millis(2);

/// Of one connection.
#[derive(Default)]
pub(crate) struct SlowChecks {
    until: Mutex<Option<Instant>>,
}

impl SlowChecks {
    /// Runs the checks of one request, here or on `workers`; `None` if those have stopped. Time spent there is charged to
    /// `quota`, because the caller only sees its own.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        workers: &Handle,
        quota: Option<Meter>,
        checks: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let checks = longest_turn(checks);
        let is_slow = self.until.lock().is_some_and(|until| Instant::now() < until);
        let (checked, took) = if is_slow { run_on(workers, timed(quota, checks)).await? } else { checks.await };
        if took > TURN {
            *self.until.lock() = Some(Instant::now() + took * SLOW_TIMES);
        }
        Some(checked)
    }
}

/// Also returns the CPU time of its longest poll. By the clock, a thread that lost its core would make quick work look slow.
async fn longest_turn<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let (mut work, mut longest) = (pin!(work), Duration::ZERO);
    poll_fn(|context| {
        let began = Instant::now();
        let cpu_before = cpu_time_at_most(began);
        let polled = work.as_mut().poll(context);
        // Saves a system call.
        if began.elapsed() > TURN {
            longest = longest.max(thread_cpu_time().saturating_sub(cpu_before));
        }
        polled.map(|done| (done, longest))
    })
    .await
}

/// The thread's CPU time, or up to [`SAMPLE_KEPT`] more. That saves most requests a system call.
fn cpu_time_at_most(now: Instant) -> Duration {
    thread_local!(static SAMPLE: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) });
    let (at, cpu) = SAMPLE.get().filter(|(at, _)| now - *at < SAMPLE_KEPT).unwrap_or_else(|| (now, thread_cpu_time()));
    SAMPLE.set(Some((at, cpu)));
    cpu + (now - at)
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// As if it ran here: it ends when this is dropped, and its panic is the caller's.
async fn run_on<T: Send + 'static>(workers: &Handle, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, workers);
    match task.join_next().await? {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        ended => ended.ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{ThreadId, current};

    use runtime::IoThreads;

    use super::*;

    async fn computes(time: Duration) -> ThreadId {
        let until = thread_cpu_time() + time;
        while thread_cpu_time() < until {
            std::hint::spin_loop();
        }
        current().id()
    }

    #[tokio::test]
    async fn time_without_the_cpu_does_not_count() {
        let (_sender, never) = std::sync::mpsc::sync_channel::<()>(1);
        let (_, took) = longest_turn(async move { never.recv_timeout(10 * TURN) }).await;
        assert!(took < TURN, "{took:?}");
    }

    #[tokio::test]
    async fn after_a_slow_check_the_next_ones_run_elsewhere_for_a_while() {
        let (workers, checks, here) = (IoThreads::start().unwrap(), SlowChecks::default(), current().id());
        assert_eq!(checks.run(workers.next(), None, computes(20 * TURN)).await, Some(here));
        assert_ne!(checks.run(workers.next(), None, computes(Duration::ZERO)).await.unwrap(), here);
        *checks.until.lock() = Some(Instant::now());
        assert_eq!(checks.run(workers.next(), None, computes(Duration::ZERO)).await, Some(here));
    }
}
