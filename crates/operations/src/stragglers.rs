//! Tells a few nodes that hang from a question that is slow as a whole.
//!
//! A large cluster nearly always has a node that hangs, which must not hold up every answer. But if most nodes are late, the
//! cause is more likely the node that asks, or the voter that relays. The others must not be called unreachable for that.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::{Millis, Mono};
use futures::future::{Either, select};
use rpc::Clock;

/// So many nodes are few, and so is half of those that were asked.
const FEW: usize = 3;
const LOOK: Millis = Millis(250);

/// Counts the nodes that still owe their answer to one question.
#[derive(Debug)]
pub struct Stragglers {
    asked: usize,
    answered: AtomicUsize,
}

impl Stragglers {
    #[must_use]
    pub fn among(asked: usize) -> Stragglers {
        Stragglers { asked, answered: AtomicUsize::new(0) }
    }

    pub(crate) fn are_few(&self) -> bool {
        self.asked.saturating_sub(self.answered.load(Ordering::Relaxed)) <= FEW.max(self.asked / 2)
    }

    /// Waits for the answer of one node.
    pub(crate) async fn count<T>(&self, answer: impl Future<Output = T>) -> T {
        let answer = answer.await;
        self.answered.fetch_add(1, Ordering::Relaxed);
        answer
    }

    /// The same, but gives the node up after `usual`, once most have answered and no more answers come. The answer needs a
    /// deadline of its own.
    pub async fn wait_for<T>(&self, clock: &dyn Clock, usual: Mono, answer: impl Future<Output = T>) -> Option<T> {
        let patience = async {
            let mut look = Mono(usual.0.saturating_sub(LOOK.0 * 1_000_000));
            let mut before = None;
            loop {
                clock.sleep_until(look).await;
                let answered = self.answered.load(Ordering::Relaxed);
                if before.replace(answered) == Some(answered) && self.are_few() {
                    return;
                }
                look = clock.now().mono.plus(LOOK);
            }
        };
        match select(pin!(self.count(answer)), pin!(patience)).await {
            Either::Left((answer, _)) => Some(answer),
            Either::Right(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;
    use std::task::Poll;

    use base::Now;
    use futures::FutureExt;
    use futures::future::{BoxFuture, join_all, poll_fn};

    use super::*;

    #[derive(Clone, Default)]
    struct Steps(Arc<AtomicU64>);

    impl Clock for Steps {
        fn now(&self) -> Now {
            Now { mono: Mono(0).plus(Millis(self.0.load(Ordering::Relaxed))), ..Now::default() }
        }

        fn sleep_until(&self, deadline: Mono) -> BoxFuture<'static, ()> {
            let clock = self.clone();
            poll_fn(move |_| if clock.now().mono >= deadline { Poll::Ready(()) } else { Poll::Pending }).boxed()
        }
    }

    /// Twenty nodes answer after so many milliseconds. Returns when the question ends, and how many were given up.
    fn ask(delay: impl Fn(u64) -> u64) -> (u64, usize) {
        let clock = Steps::default();
        let stragglers = Stragglers::among(20);
        let at = |ms| Mono(0).plus(Millis(ms));
        let one = |node| stragglers.wait_for(&clock, at(1_500), clock.sleep_until(at(delay(node))));
        let mut all = pin!(join_all((0..20).map(one)));
        loop {
            if let Some(answers) = all.as_mut().now_or_never() {
                return (clock.0.load(Ordering::Relaxed), answers.iter().filter(|it| it.is_none()).count());
            }
            clock.0.fetch_add(10, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_few_that_hang_are_given_up_but_a_slow_round_is_awaited() {
        assert_eq!(ask(|node| if node < 3 { 9_000 } else { 100 }), (1_500, 3));
        assert_eq!(ask(|node| if node < 10 { 9_000 } else { 100 }), (1_500, 10));
        assert_eq!(ask(|node| 2_000 + 20 * node), (2_380, 0));
        assert_eq!(ask(|node| if node < 2 { 9_000 } else { 2_100 }), (2_500, 2));
    }
}
