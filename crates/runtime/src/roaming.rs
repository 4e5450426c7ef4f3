//! A future that has a thread of its own, its *home*, but is polled by the thread that wakes it if that one offers to *host* it.
//!
//! Waking a thread costs more than a small piece of work. A host therefore polls the future itself, unless somebody else is
//! doing so. Hosts hold the future only while they poll it, and all other wakes go home. So a host that is busy or blocked
//! with work of its own never holds up the future's timers. One that loses its processor in the middle of a poll runs in real
//! time until that poll ends.

mod handoff;
#[cfg(test)]
mod loom_tests;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering, fence};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use rustix::thread::{Pid, gettid};
use tokio::runtime::Handle;

use self::handoff::{Handoff, Next};
use crate::sys::{Policy, set_policy};

/// A host polls at most so often in a row, and the future takes at most so many turns there.
const TURNS_MAX: u32 = 2;
/// The home thread waits this long for a host before it raises that one's priority.
const PATIENCE: Duration = Duration::from_millis(5);

thread_local! {
    /// Set while this thread offers to host.
    static OFFER: RefCell<Option<Offer>> = const { RefCell::new(None) };
    /// Set while this thread hosts: the turns that the future has asked for.
    static TURNS: Cell<Option<u32>> = const { Cell::new(None) };
    static THREAD: Pid = gettid();
}

#[derive(Default)]
struct Offer {
    guest: Option<Arc<Roaming>>,
    /// The task that polls the guest, on a thread with a runtime.
    task: Option<Waker>,
}

/// `None` once the future has ended.
type Slot = Option<BoxFuture<'static, ()>>;

struct Roaming {
    future: Handoff<Slot>,
    /// The thread that has hosted it last.
    host: AtomicI32,
    /// A host may be running in real time.
    raised: AtomicBool,
    home: AtomicWaker,
    runtime: Handle,
}

impl Wake for Roaming {
    fn wake(self: Arc<Self>) {
        let accept = |offer: &RefCell<Option<Offer>>| {
            let mut offer = offer.borrow_mut();
            let offer = offer.as_mut()?;
            Arc::ptr_eq(offer.guest.get_or_insert_with(|| self.clone()), &self).then(|| offer.task.take())
        };
        match OFFER.try_with(accept) {
            Ok(Some(task)) => task.into_iter().for_each(Waker::wake),
            _ => self.home.wake(),
        }
    }
}

impl Roaming {
    fn poll(self: &Arc<Self>, slot: &mut Slot) -> Poll<()> {
        if let Some(future) = slot {
            std::task::ready!(future.as_mut().poll(&mut Context::from_waker(&Waker::from(self.clone()))));
            *slot = None;
        }
        Poll::Ready(())
    }

    fn visit(self: &Arc<Self>) {
        TURNS.set(Some(0));
        if self.poll_as_host() == Next::WakeHome {
            self.home.wake();
        }
        TURNS.set(None);
        // The home thread may not get the processor back to do this.
        if self.raised.load(Ordering::SeqCst) {
            let _ = set_policy(gettid(), Policy::Fair);
        }
    }

    fn poll_as_host(self: &Arc<Self>) -> Next {
        let _runtime = self.runtime.enter();
        self.future.poll_as_host(|slot| {
            self.host.store(THREAD.with(|id| id.as_raw_nonzero().get()), Ordering::Relaxed);
            let goes_home = self.poll(slot).is_ready() || TURNS.get() > Some(TURNS_MAX);
            if goes_home { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
    }

    fn lock_at_home<'a>(&self, slot: &'a Mutex<Slot>) -> MutexGuard<'a, Slot> {
        let mut locked = slot.try_lock_for(PATIENCE);
        loop {
            if let Some(future) = locked {
                return future;
            }
            let host = Pid::from_raw(self.host.load(Ordering::Relaxed));
            self.raised.store(true, Ordering::SeqCst);
            let raised = host.filter(|host| set_policy(*host, Policy::RealTime).is_ok());
            locked = slot.try_lock_for(PATIENCE);
            let _ = raised.map(|host| set_policy(host, Policy::Fair));
            self.raised.store(false, Ordering::SeqCst);
        }
    }
}

/// Runs a future to its end, with the calling thread as its home. The future must not panic, and has to call [`next_turn`].
pub async fn run(future: impl Future<Output = ()> + Send + 'static) {
    let roaming = Arc::new(Roaming {
        future: Handoff::new(Some(Box::pin(future))),
        host: 0.into(),
        raised: false.into(),
        home: AtomicWaker::new(),
        runtime: Handle::current(),
    });
    poll_fn(|context| {
        roaming.home.register(context.waker());
        let (polled, next) = roaming.future.poll_at_home(|slot| roaming.lock_at_home(slot), |slot| roaming.poll(slot));
        if next == Next::WakeHome {
            context.waker().wake_by_ref();
        }
        polled
    })
    .await;
}

/// A roaming future awaits this before each piece of work. It goes home if it has kept a host for long enough.
pub async fn next_turn() {
    poll_fn(|_| {
        TURNS.set(TURNS.get().map(|turns| turns + 1));
        if TURNS.get() > Some(TURNS_MAX) { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
}

/// Runs `send`, which must not block, and then polls the roaming future that it has woken.
pub fn host_after<T>(send: impl FnOnce() -> T) -> T {
    let outer = OFFER.replace(Some(Offer::default()));
    let sent = send();
    if let Some(guest) = OFFER.replace(outer).and_then(|offer| offer.guest) {
        guest.visit();
    }
    sent
}

/// Polls the roaming futures that other tasks of this thread wake, for ever. It needs a runtime of one thread.
pub(crate) async fn host() {
    let serve = poll_fn(|context| {
        if let Some(guest) = OFFER.take().and_then(|offer| offer.guest) {
            guest.visit();
        }
        OFFER.set(Some(Offer { guest: None, task: Some(context.waker().clone()) }));
        Poll::Pending
    });
    tokio::task::unconstrained(serve).await
}

#[cfg(test)]
mod tests {
    use std::thread::{JoinHandle, ThreadId, current, scope};

    use tokio::sync::mpsc;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(20);

    type Answer = std::sync::mpsc::SyncSender<ThreadId>;

    /// Starts a future that answers each question with the thread on which it runs. It has no timer that would hide a lost wake.
    fn answering() -> (mpsc::Sender<Answer>, JoinHandle<()>) {
        let (ask, mut asked): (mpsc::Sender<Answer>, _) = mpsc::channel(64);
        let answer = async move {
            while let Some(answer) = asked.recv().await {
                next_turn().await;
                answer.send(current().id()).unwrap();
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        (ask, std::thread::spawn(move || runtime.block_on(run(answer))))
    }

    #[test]
    fn a_host_takes_two_turns_and_leaves_the_rest_to_the_home_thread() {
        let ((ask, home), (answer, answers)) = (answering(), std::sync::mpsc::sync_channel(8));
        let (here, there) = (current().id(), home.thread().id());
        // The home thread may still be polling from the attempt before.
        let is_shared = |_| {
            std::thread::yield_now();
            host_after(|| (0..4).for_each(|_| ask.try_send(answer.clone()).unwrap()));
            [(); 4].map(|()| answers.recv_timeout(LIMIT).unwrap()) == [here, here, there, there]
        };
        assert!((0..100_000).any(is_shared));
        host_after(|| drop(ask));
        home.join().unwrap();
    }

    #[test]
    fn no_wake_is_lost_among_hosts_and_other_threads() {
        let (ask, _home) = answering();
        let client = |hosts: bool| {
            let (answer, answers) = std::sync::mpsc::sync_channel(1);
            for _ in 0..5_000 {
                let send = || ask.try_send(answer.clone()).unwrap();
                if hosts {
                    host_after(send)
                } else {
                    send()
                }
                answers.recv_timeout(LIMIT).unwrap();
            }
        };
        scope(|threads| drop([true, true, true, false].map(|hosts| threads.spawn(move || client(hosts)))));
    }

    #[test]
    fn a_host_that_is_blocked_does_not_hold_up_the_timers() {
        let ((ask, mut asked), (answer, answers)) = (mpsc::channel(1), std::sync::mpsc::sync_channel(2));
        let ticking = async move {
            answer.send(()).unwrap();
            while tokio::time::timeout(Duration::from_millis(10), asked.recv()).await.is_err() {}
            answer.send(()).unwrap();
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        std::thread::spawn(move || runtime.block_on(run(ticking)));
        answers.recv_timeout(LIMIT).unwrap();
        host_after(|| {
            ask.try_send(()).unwrap();
            answers.recv_timeout(LIMIT).unwrap();
        });
    }
}
