//! What the supervision tree says and is told.

use std::time::Duration;

use base::Now;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Longest text kept of an error or panic, in bytes.
const CAUSE_BYTES_MAX: usize = 1_024;

/// What a supervised task returns.
pub type TaskResult = Result<(), TaskFailure>;

/// Why a task gave up, with its whole chain of sources. Made from any error by `?`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskFailure(pub(super) String);

impl TaskFailure {
    /// A failure described by `text`.
    pub fn new(text: impl Into<String>) -> Self {
        TaskFailure(bounded(text.into()))
    }
}

impl<E: std::error::Error> From<E> for TaskFailure {
    fn from(error: E) -> Self {
        TaskFailure::new(crate::error_chain(&error))
    }
}

pub(super) fn bounded(mut text: String) -> String {
    if text.len() > CAUSE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(CAUSE_BYTES_MAX));
        text.push_str("...");
    }
    text
}

/// When a task is started again by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestartPolicy {
    /// However it ended.
    Always,
    /// When it failed or panicked; returning `Ok` is its proper end.
    OnFailure,
}

/// How a task is to be supervised.
#[derive(Clone, Debug)]
pub struct TaskSpec {
    pub(super) name: String,
    pub(super) policy: RestartPolicy,
    /// Restarts within the sliding `window`; one more and the task is given up.
    pub(super) restarts_max: u32,
    pub(super) window: Duration,
    pub(super) critical: bool,
    pub(super) runtime: Option<Handle>,
}

impl TaskSpec {
    /// A task restarted however it ends, within the default intensity, whose loss does not end the node. Names are
    /// paths, such as `transport/peer/2`.
    pub fn new(name: impl Into<String>) -> Self {
        TaskSpec {
            name: name.into(),
            policy: RestartPolicy::Always,
            restarts_max: 5,
            window: Duration::from_secs(10),
            critical: false,
            runtime: None,
        }
    }

    /// Without it the node cannot go on: when it is given up, the node ends.
    #[must_use]
    pub fn critical(mut self) -> Self {
        self.critical = true;
        self
    }

    /// Sets when it is restarted.
    #[must_use]
    pub fn policy(mut self, policy: RestartPolicy) -> Self {
        self.policy = policy;
        self
    }

    /// Sets how many restarts are bearable.
    #[must_use]
    pub fn intensity(mut self, restarts_max: u32, window: Duration) -> Self {
        self.restarts_max = restarts_max;
        self.window = window;
        self
    }

    /// Runs it on this runtime instead of the supervisor's.
    #[must_use]
    pub fn on(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }
}

/// What a run of a task is given.
#[derive(Clone, Debug)]
pub struct TaskContext {
    /// Cancelled when the run is to end. The task should then return soon; after the deadline it is dropped.
    pub cancel: CancellationToken,
    /// Counts the runs of this task, from 1 up.
    pub run: u64,
}

/// Why a run ended.
#[derive(Clone, PartialEq, Eq, Debug, derive_more::Display)]
pub enum Cause {
    /// It returned `Ok` though nobody asked it to.
    #[display("ended by itself")]
    Finished,
    /// It returned an error.
    #[display("failed: {_0}")]
    Failed(String),
    /// It panicked.
    #[display("panicked: {_0}")]
    Panicked(String),
    /// It was dropped, as when its runtime stopped.
    #[display("cancelled")]
    Killed,
}

/// One end of a run, as remembered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryEntry {
    /// When the run ended.
    pub at: Now,
    /// Which run it was.
    pub run: u64,
    /// Why it ended.
    pub cause: Cause,
}

/// What a task is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// It runs.
    Running,
    /// It ended and is started again after a short delay.
    Restarting,
    /// It is asked to stop.
    Stopping,
    /// It was restarted too often and is given up.
    Failed,
}

/// A task as the listing shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSnapshot {
    /// `node/incarnation/name`; the first two are `-` before the node has joined.
    pub address: String,
    /// The name it was started under.
    pub name: String,
    /// What it is doing.
    pub state: TaskState,
    /// Whether its loss ends the node.
    pub critical: bool,
    /// Which run this is, from 1 up.
    pub run: u64,
    /// When this run began.
    pub started: Now,
    /// How long its runs have occupied a thread, without what they spawned.
    pub busy: Duration,
    /// The last ends of runs, oldest first, bounded.
    pub history: Vec<HistoryEntry>,
}

/// Why the node must end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeEnd {
    /// The critical task that was given up.
    pub task: String,
    /// How often it ended within which time, and how the last time.
    pub reason: String,
}

/// How stopping went.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShutdownReport {
    /// Tasks that ended by themselves when asked, in the order in which they were asked.
    pub stopped: Vec<String>,
    /// Tasks that did not and were dropped.
    pub aborted: Vec<String>,
}

/// What a supervisor refuses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SupervisorError {
    /// A live task has this name.
    #[error("task \"{0}\" is running already")]
    NameTaken(String),
    /// The tree is full.
    #[error("{0} tasks are running, which is the limit")]
    TooMany(usize),
    /// The node is stopping.
    #[error("the node is stopping")]
    ShuttingDown,
}
