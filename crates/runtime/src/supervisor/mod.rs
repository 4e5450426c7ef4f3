//! The supervision tree, one level deep and one-for-one: each task stands and falls alone.
//!
//! A run that ends is recorded with its cause. Within the task's intensity it is started again after a short, growing
//! delay; beyond it the task is given up, which ends the node if the task is critical. Stopping asks the tasks one by
//! one, the last started first, so that whoever uses another task stops before it.

mod task;
mod types;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Incarnation, NodeId};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use task::{Factory, Task};
pub use types::{
    Cause, HistoryEntry, NodeEnd, RestartPolicy, ShutdownReport, SupervisorError, TaskContext, TaskFailure, TaskResult,
    TaskSnapshot, TaskSpec, TaskState,
};

/// Tasks in one tree, at most.
const TASKS_MAX: usize = 8_192;
/// How long a task that was dropped may take to be gone (it must reach its next await).
const ABORT_GRACE: Duration = Duration::from_millis(200);

/// The tree. Clones are handles to the same tree.
#[derive(Clone)]
pub struct Supervisor {
    inner: Arc<Inner>,
}

struct Inner {
    runtime: Handle,
    root: CancellationToken,
    tree: Mutex<Tree>,
    end: watch::Sender<Option<NodeEnd>>,
}

#[derive(Default)]
struct Tree {
    /// By order of start.
    tasks: BTreeMap<u64, Arc<Task>>,
    next: u64,
    node: Option<(NodeId, Incarnation)>,
    stopping: bool,
    expects_failures: bool,
}

impl Tree {
    fn cancel(&self, name: &str) {
        self.tasks.values().filter(|task| task.spec.name == name).for_each(|task| task.cancel.cancel());
    }
}

impl Supervisor {
    /// An empty tree whose tasks run on `runtime` unless they say otherwise.
    #[must_use]
    pub fn new(runtime: Handle) -> Self {
        let root = CancellationToken::new();
        let inner = Inner { runtime, root, tree: Mutex::default(), end: watch::Sender::new(None) };
        Supervisor { inner: Arc::new(inner) }
    }

    /// Names the node, from now on, in every task's address.
    pub fn set_node(&self, node: NodeId, incarnation: Incarnation) {
        self.inner.tree.lock().node = Some((node, incarnation));
    }

    /// Starts a task. `factory` makes each run; it is called again for each restart.
    ///
    /// # Errors
    /// If the name is taken, the tree is full, or the node is stopping.
    pub fn start<F, R>(&self, spec: TaskSpec, factory: F) -> Result<(), SupervisorError>
    where
        F: Fn(TaskContext) -> R + Send + Sync + 'static,
        R: Future<Output = TaskResult> + Send + 'static,
    {
        self.start_boxed(spec, Arc::new(move |context| Box::pin(factory(context))))
    }

    /// This part is not generic, so that it is compiled once and not for each task.
    fn start_boxed(&self, spec: TaskSpec, factory: Arc<Factory>) -> Result<(), SupervisorError> {
        let (id, task) = self.admit(spec)?;
        let tree = self.clone();
        self.inner.runtime.spawn(async move {
            task.supervise(factory, |spec, reason| tree.given_up(spec, reason)).await;
            tree.inner.tree.lock().tasks.remove(&id);
        });
        Ok(())
    }

    fn admit(&self, spec: TaskSpec) -> Result<(u64, Arc<Task>), SupervisorError> {
        let mut tree = self.inner.tree.lock();
        if tree.stopping {
            return Err(SupervisorError::ShuttingDown);
        }
        if tree.tasks.values().any(|task| task.spec.name == spec.name && task.is_live()) {
            return Err(SupervisorError::NameTaken(spec.name));
        }
        if tree.tasks.len() >= TASKS_MAX {
            return Err(SupervisorError::TooMany(tree.tasks.len()));
        }
        // One that was given up makes room for its successor.
        tree.cancel(&spec.name);
        let id = tree.next;
        tree.next += 1;
        let task = Arc::new(Task::new(spec, self.inner.root.child_token()));
        tree.tasks.insert(id, task.clone());
        Ok((id, task))
    }

    /// The node ends for a reason of its own. Tasks that fail from now on do so because of that, and are not logged.
    pub fn expect_failures(&self) {
        self.inner.tree.lock().expects_failures = true;
    }

    fn given_up(&self, spec: &TaskSpec, reason: String) {
        if !self.inner.tree.lock().expects_failures {
            tracing::error!(task = spec.name, critical = spec.critical, reason, "task given up");
        }
        if spec.critical {
            let end = NodeEnd { task: spec.name.clone(), reason };
            // The first one counts: what follows is most often its consequence.
            self.inner.end.send_if_modified(|first| first.is_none() && first.replace(end).is_none());
        }
    }

    /// Every task, in order of start.
    #[must_use]
    pub fn list(&self) -> Vec<TaskSnapshot> {
        let tree = self.inner.tree.lock();
        let node = tree.node.map_or("-/-".to_owned(), |(node, incarnation)| format!("{node}/{incarnation}"));
        tree.tasks.values().map(|task| task.snapshot(&node)).collect()
    }

    /// Asks a task to end for good, and forgets it once it has. Returns at once; the name is free again.
    pub fn stop(&self, name: &str) {
        self.inner.tree.lock().cancel(name);
    }

    /// Cancelled when everything is to end at once, or has ended: the root of the cancellation tree.
    #[must_use]
    pub fn root(&self) -> CancellationToken {
        self.inner.root.clone()
    }

    /// Waits until a critical task is given up.
    pub async fn ended(&self) -> NodeEnd {
        let mut end = self.inner.end.subscribe();
        match end.wait_for(Option::is_some).await.map(|end| end.clone()) {
            Ok(Some(end)) => end,
            // The sender lives in `self`.
            _ => std::future::pending().await,
        }
    }

    /// Stops every task, the last started first, each after the one before it has ended. One task may use up to half of
    /// the time that is left; then it is dropped. Returns by `deadline` plus a little, and nothing can be started
    /// afterwards.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let deadline = Instant::now() + deadline;
        let mut report = ShutdownReport::default();
        let tasks: Vec<_> = {
            let mut tree = self.inner.tree.lock();
            tree.stopping = true;
            tree.tasks.values().rev().cloned().collect()
        };
        for task in tasks {
            task.cancel.cancel();
            let now = Instant::now();
            let share = now + deadline.saturating_duration_since(now) / 2;
            if timeout_at(share, task.ended.cancelled()).await.is_ok() {
                report.stopped.push(task.spec.name.clone());
                continue;
            }
            task.aborted.cancel();
            // A task that never reaches an await cannot be dropped; there is nothing more to be done about it.
            let _ = timeout(ABORT_GRACE, task.ended.cancelled()).await;
            tracing::warn!(task = task.spec.name, "task did not stop in time and was dropped");
            report.aborted.push(task.spec.name.clone());
        }
        self.inner.root.cancel();
        report
    }
}

#[cfg(test)]
mod tests;
