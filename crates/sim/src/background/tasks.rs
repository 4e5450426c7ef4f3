//! A set of tasks without a runtime. They run only when the world says so, in an order that follows from the seed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

#[derive(Default)]
pub struct Tasks {
    running: FuturesUnordered<BoxFuture<'static, ()>>,
    woken: Arc<Flag>,
}

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Tasks {
    pub fn spawn(&mut self, task: BoxFuture<'static, ()>) {
        self.running.push(task);
        self.woken.0.store(true, Ordering::Relaxed);
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Polls tasks until all of them wait.
    pub fn run(&mut self) {
        while self.woken.0.swap(false, Ordering::Relaxed) {
            let waker = Waker::from(self.woken.clone());
            while self.running.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(())) {}
        }
    }
}
