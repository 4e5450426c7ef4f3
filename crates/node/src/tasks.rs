//! The node's own tasks in the supervision tree. Each owns the end of a queue or a socket, so it runs once: when it
//! ends unasked, the node ends with the reason.

use std::time::Duration;

use parking_lot::Mutex;
use runtime::{Supervisor, TaskFailure, TaskResult, TaskSpec};

use crate::error::NodeError;

/// Starts `body` under `name`; it is dropped when it is asked to end.
pub(crate) fn start<F>(supervisor: &Supervisor, name: &str, body: F) -> Result<(), NodeError>
where
    F: Future<Output = TaskResult> + Send + 'static,
{
    let body = Mutex::new(Some(Box::pin(body)));
    let spec = TaskSpec::new(name).critical().intensity(0, Duration::from_secs(1));
    let task = move |context: runtime::TaskContext| {
        let body = body.lock().take();
        async move {
            let Some(body) = body else { return Err(TaskFailure::new("it cannot be started a second time")) };
            context.cancel.run_until_cancelled(body).await.unwrap_or(Ok(()))
        }
    };
    supervisor
        .start(spec, task)
        .map_err(|error| NodeError::Start { what: "a task", reason: format!("{name}: {error}") })
}

pub(crate) fn async_runtime() -> Result<tokio::runtime::Runtime, NodeError> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("muster")
        .build()
        .map_err(NodeError::start("the async runtime"))
}
