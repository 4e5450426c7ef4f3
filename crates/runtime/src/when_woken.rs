//! A future that is polled only when it has been woken. A busy loop otherwise pays for each rare event in every turn.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// See the module.
pub struct WhenWoken<F> {
    future: Pin<Box<F>>,
    signal: Option<Arc<Signal>>,
}

struct Signal {
    woken: AtomicBool,
    task: Waker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl<F> WhenWoken<F> {
    pub fn new(future: F) -> Self {
        WhenWoken { future: Box::pin(future), signal: None }
    }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self
            .signal
            .as_ref()
            .is_some_and(|it| !it.woken.load(Ordering::Acquire) && it.task.will_wake(context.waker()))
        {
            return Poll::Pending;
        }
        let signal = Arc::new(Signal { woken: false.into(), task: context.waker().clone() });
        self.signal = Some(signal.clone());
        self.future.as_mut().poll(&mut Context::from_waker(&signal.into()))
    }
}
