//! Makes sure that a poll follows each wake, although a host never waits for the future's lock.
//!
//! A host sets a flag and then tries the lock. The lock's holder releases it and then reads the flag. A fence stands between
//! the two steps on each side, so either the host gets the lock or the holder sees the flag and polls again.
//!
//! The primitives come from the parent module, so that `loom_tests.rs` can compile this file with those of `loom`.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering::SeqCst;

use super::{AtomicBool, Mutex, MutexGuard, TURNS_MAX, fence};

/// What is left to do after a thread has polled the future, or tried to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Next {
    Nothing,
    WakeHome,
}

pub struct Handoff<T> {
    future: Mutex<T>,
    /// A host wants a poll that has not begun yet.
    wanted: AtomicBool,
}

impl<T> Handoff<T> {
    pub fn new(future: T) -> Handoff<T> {
        Handoff { future: Mutex::new(future), wanted: AtomicBool::new(false) }
    }

    /// Calls `poll` unless another thread holds the lock. `poll` breaks to send the future home.
    pub fn poll_as_host(&self, mut poll: impl FnMut(&mut T) -> ControlFlow<()>) -> Next {
        self.wanted.swap(true, SeqCst);
        fence(SeqCst);
        for _ in 0..TURNS_MAX {
            let Some(future) = self.future.try_lock() else { return Next::Nothing };
            match self.poll_and_unlock(future, &mut poll) {
                (ControlFlow::Break(()), _) => break,
                (_, Next::Nothing) => return Next::Nothing,
                (_, Next::WakeHome) => {}
            }
        }
        Next::WakeHome
    }

    /// Waits for the lock with `lock`, and calls `poll` once.
    pub fn poll_at_home<'a, R>(
        &'a self,
        lock: impl FnOnce(&'a Mutex<T>) -> MutexGuard<'a, T>,
        poll: impl FnOnce(&mut T) -> R,
    ) -> (R, Next) {
        self.poll_and_unlock(lock(&self.future), poll)
    }

    fn poll_and_unlock<R>(&self, mut future: MutexGuard<'_, T>, poll: impl FnOnce(&mut T) -> R) -> (R, Next) {
        // Unlike a store, a swap lets the poll see what the host did before it set the flag.
        self.wanted.swap(false, SeqCst);
        let polled = poll(&mut future);
        drop(future);
        fence(SeqCst);
        (polled, if self.wanted.load(SeqCst) { Next::WakeHome } else { Next::Nothing })
    }
}
