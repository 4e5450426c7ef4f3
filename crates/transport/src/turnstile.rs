//! Lets handshakes begin one after another, at the [pace](dialling::turn) that the network thread can bear.

use std::sync::Arc;
use std::time::{Duration, Instant};

use dialling::turn_max;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{sleep, sleep_until};

use crate::dial::{duration, millis};

const LOOK: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub struct Turnstile(Arc<Mutex<()>>);

impl Turnstile {
    /// Waits for a turn, in the order of arrival. The caller must run on the network thread.
    pub async fn pass(&self, members: usize) {
        tokio::spawn(hold(self.0.clone().lock_owned().await, Instant::now(), members));
    }
}

/// Keeps the next handshake out until the turn is over. A runtime parks only when no task has work.
async fn hold(_turn: OwnedMutexGuard<()>, began: Instant, members: usize) {
    let metrics = Handle::current().metrics();
    let parks = metrics.worker_park_count(0);
    let mut busy = began.elapsed();
    while busy < duration(turn_max(members)) {
        sleep(LOOK).await;
        if metrics.worker_park_count(0) != parks {
            break;
        }
        busy = began.elapsed();
    }
    if busy >= LOOK {
        sleep_until((began + duration(dialling::turn(millis(busy), members))).into()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: usize = 100;

    async fn shortest_turn(turns: usize) -> Duration {
        let mut shortest = Duration::MAX;
        for _ in 0..turns {
            let turnstile = Turnstile::default();
            let began = Instant::now();
            turnstile.pass(MEMBERS).await;
            turnstile.pass(MEMBERS).await;
            shortest = shortest.min(began.elapsed());
        }
        shortest
    }

    #[tokio::test]
    async fn turns_are_long_only_while_the_thread_has_other_work() {
        assert!(shortest_turn(20).await < duration(turn_max(MEMBERS)) / 2);
        tokio::spawn(async {
            loop {
                tokio::task::yield_now().await;
            }
        });
        assert!(shortest_turn(3).await >= duration(turn_max(MEMBERS)));
    }
}
