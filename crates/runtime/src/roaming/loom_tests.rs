//! Checks `handoff.rs` with `loom`, which tries the interleavings of threads and the stale values that loads may return.

#[expect(clippy::duplicate_mod, reason = "this copy uses the primitives of loom")]
#[path = "handoff.rs"]
mod handoff;

use std::cell::{Cell, RefCell, RefMut};
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::atomic::Ordering::{self, Acquire, Relaxed, Release};

use loom::sync::atomic::{AtomicBool, AtomicUsize};

use self::handoff::{Handoff, Next};
use super::TURNS_MAX;

thread_local! {
    /// loom runs all threads of a model on the thread of its test.
    static HAS_FENCES: Cell<bool> = const { Cell::new(true) };
}

fn fence(order: Ordering) {
    if HAS_FENCES.get() {
        loom::sync::atomic::fence(order);
    }
}

/// It has the atomic operations of parking_lot's mutex. That of loom orders more, and would hide a missing fence.
struct Mutex<T> {
    locked: AtomicBool,
    value: RefCell<T>,
}

#[derive(derive_more::Deref, derive_more::DerefMut)]
struct MutexGuard<'a, T> {
    #[deref(forward)]
    #[deref_mut(forward)]
    value: RefMut<'a, T>,
    _unlock: Unlock<'a>,
}

struct Unlock<'a>(&'a AtomicBool);

impl Drop for Unlock<'_> {
    fn drop(&mut self) {
        self.0.swap(false, Release);
    }
}

impl<T> Mutex<T> {
    fn new(value: T) -> Mutex<T> {
        Mutex { locked: AtomicBool::new(false), value: RefCell::new(value) }
    }

    fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let is_won = !self.locked.load(Relaxed) && self.locked.compare_exchange(false, true, Acquire, Relaxed).is_ok();
        is_won.then(|| MutexGuard { value: self.value.borrow_mut(), _unlock: Unlock(&self.locked) })
    }

    fn lock(&self) -> MutexGuard<'_, T> {
        loop {
            match self.try_lock() {
                Some(guard) => return guard,
                None => loom::thread::yield_now(),
            }
        }
    }
}

/// Each host sends the future a message and wakes it, while the home thread polls it once.
fn explore(hosts: usize, preemptions_max: Option<usize>) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = preemptions_max;
    model.check(move || {
        let future = Rc::new(Handoff::new(0));
        let sent = Rc::new(AtomicUsize::new(0));
        let host = |_| {
            let future = future.clone();
            let sent = sent.clone();
            loom::thread::spawn(move || {
                sent.fetch_add(1, Relaxed);
                future.poll_as_host(|received| {
                    *received = sent.load(Relaxed);
                    ControlFlow::Continue(())
                })
            })
        };
        let threads: Vec<_> = (0..hosts).map(host).collect();
        let ((), at_home) = future.poll_at_home(Mutex::lock, |received| *received = sent.load(Relaxed));
        let left: Vec<_> = threads.into_iter().map(|thread| thread.join().unwrap()).chain([at_home]).collect();
        let (received, _) = future.poll_at_home(Mutex::lock, |received| *received);
        assert!(received == hosts || left.contains(&Next::WakeHome), "a wake was lost");
    });
}

#[test]
fn no_wake_is_lost() {
    explore(1, None);
    explore(2, Some(2));
}

#[test]
#[should_panic(expected = "a wake was lost")]
fn without_the_fences_a_wake_is_lost() {
    HAS_FENCES.set(false);
    explore(1, None);
}
