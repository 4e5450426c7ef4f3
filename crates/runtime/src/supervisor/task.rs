//! One supervised task: the loop that runs it, learns why it ended, and decides what happens next.

use std::any::Any;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::{Mono, Now};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::types::{
    Cause, HistoryEntry, RestartPolicy, TaskContext, TaskResult, TaskSnapshot, TaskSpec, TaskState, bounded,
};
use crate::Clock;

/// Ends of runs remembered per task.
const HISTORY_MAX: usize = 32;
/// Before the first restart in a window; doubles with each further one.
const RESTART_DELAY_MIN: Duration = Duration::from_millis(10);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(1);

pub(super) type Factory = dyn Fn(TaskContext) -> Pin<Box<dyn Future<Output = TaskResult> + Send>> + Send + Sync;

pub(super) struct Task {
    pub spec: TaskSpec,
    /// Cancelled to stop the task for good.
    pub cancel: CancellationToken,
    /// Cancelled to drop the current run at its next await.
    pub aborted: CancellationToken,
    /// Cancelled once nothing of it runs any more.
    pub ended: CancellationToken,
    busy_ns: Arc<AtomicU64>,
    state: Mutex<State>,
}

struct State {
    phase: TaskState,
    run: u64,
    started: Now,
    history: VecDeque<HistoryEntry>,
    /// Ends that count against the intensity.
    recent: VecDeque<Mono>,
}

/// What follows the end of a run.
enum Next {
    RunAgain(Duration),
    GiveUp(String),
    Done,
}

impl Task {
    pub fn new(spec: TaskSpec, cancel: CancellationToken) -> Self {
        let state = State {
            phase: TaskState::Running,
            run: 0,
            started: Clock.now(),
            history: VecDeque::new(),
            recent: VecDeque::new(),
        };
        let ended = CancellationToken::new();
        let aborted = CancellationToken::new();
        Task { spec, cancel, aborted, ended, busy_ns: Arc::default(), state: Mutex::new(state) }
    }

    /// `node` is the beginning of the task's address.
    pub fn snapshot(&self, node: &str) -> TaskSnapshot {
        let state = self.state.lock();
        let stopping = self.cancel.is_cancelled();
        TaskSnapshot {
            address: format!("{node}/{}", self.spec.name),
            name: self.spec.name.clone(),
            state: if stopping { TaskState::Stopping } else { state.phase },
            critical: self.spec.critical,
            run: state.run,
            started: state.started,
            busy: Duration::from_nanos(self.busy_ns.load(Ordering::Relaxed)),
            history: state.history.iter().cloned().collect(),
        }
    }

    /// A task that was given up holds no name and no place.
    pub fn is_live(&self) -> bool {
        !self.ended.is_cancelled() && !self.cancel.is_cancelled() && self.state.lock().phase != TaskState::Failed
    }

    /// Runs the task until it is stopped or done. `give_up` is told when it fails beyond its intensity.
    pub async fn supervise(self: Arc<Self>, factory: Arc<Factory>, give_up: impl Fn(&TaskSpec, String)) {
        let _ended = self.ended.clone().drop_guard();
        while !self.cancel.is_cancelled() {
            let cause = self.run_once(factory.clone()).await;
            if self.cancel.is_cancelled() {
                break;
            }
            match self.after(cause) {
                Next::Done => break,
                Next::RunAgain(delay) => {
                    let pause = tokio::time::sleep(delay);
                    tokio::select! { () = pause => {} () = self.cancel.cancelled() => {} }
                }
                Next::GiveUp(reason) => {
                    give_up(&self.spec, reason);
                    // The task stays in the listing until it is stopped.
                    self.cancel.cancelled().await;
                }
            }
        }
    }

    /// One run, from start to end.
    async fn run_once(&self, factory: Arc<Factory>) -> Cause {
        let context = self.begin();
        // The factory is called inside the task, so that a panic in it is caught as well.
        let busy_ns = self.busy_ns.clone();
        let body = async move {
            let mut run = factory(context);
            std::future::poll_fn(|waker| {
                let began = Instant::now();
                let polled = run.as_mut().poll(waker);
                busy_ns.fetch_add(began.elapsed().as_nanos() as u64, Ordering::Relaxed);
                polled
            })
            .await
        };
        let mut handle = self.spec.runtime.clone().unwrap_or_else(Handle::current).spawn(body);
        tokio::select! {
            result = &mut handle => return cause_of(result),
            () = self.aborted.cancelled() => handle.abort(),
        }
        cause_of(handle.await)
    }

    fn begin(&self) -> TaskContext {
        let mut state = self.state.lock();
        state.run += 1;
        state.phase = TaskState::Running;
        state.started = Clock.now();
        TaskContext { cancel: self.cancel.child_token(), run: state.run }
    }

    /// Records the end and decides.
    fn after(&self, cause: Cause) -> Next {
        let name = &self.spec.name;
        let now = Clock.now();
        let mut state = self.state.lock();
        let run = state.run;
        if state.history.len() == HISTORY_MAX {
            state.history.pop_front();
        }
        state.history.push_back(HistoryEntry { at: now, run, cause: cause.clone() });
        if cause == Cause::Finished && self.spec.policy == RestartPolicy::OnFailure {
            return Next::Done;
        }
        let window = self.spec.window;
        state.recent.push_back(now.mono);
        let window_ms = u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
        while state.recent.front().is_some_and(|first| now.mono.since(*first).0 > window_ms) {
            state.recent.pop_front();
        }
        let ends = state.recent.len();
        if ends > self.spec.restarts_max as usize {
            state.phase = TaskState::Failed;
            state.recent.clear();
            return Next::GiveUp(format!("it ended {ends} times within {window:?}; the last time it {cause}"));
        }
        state.phase = TaskState::Restarting;
        tracing::warn!(task = name, %cause, run, "task ended; restarting it");
        let doublings = u32::try_from(ends - 1).unwrap_or(u32::MAX).min(10);
        Next::RunAgain((RESTART_DELAY_MIN * 2u32.pow(doublings)).min(RESTART_DELAY_MAX))
    }
}

fn cause_of(result: Result<TaskResult, JoinError>) -> Cause {
    match result {
        Ok(Ok(())) => Cause::Finished,
        Ok(Err(failure)) => Cause::Failed(failure.0),
        Err(error) => match error.try_into_panic() {
            Ok(payload) => Cause::Panicked(panic_text(payload.as_ref())),
            // Dropped from outside, as when its runtime stopped.
            Err(_) => Cause::Killed,
        },
    }
}

fn panic_text(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
    bounded(text.unwrap_or_else(|| "a value that is not text".to_owned()))
}
