//! The thread that owns the core: its start, and what its end means.

use engine::{CoreConfig, NodeCore};
use runtime::{CancellationToken, Clock, spawn_punctual_thread};
use tokio::sync::oneshot;

use crate::driver::{Departed, Driver, End, Sinks, Sources};
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::offload::Offload;

/// Starts the thread that owns the core. The receiver gets the reason when the thread ends.
pub(super) fn start_core(
    config: CoreConfig,
    handle: NodeHandle,
    sources: Sources,
    sinks: Sinks,
    stop: CancellationToken,
) -> Result<oneshot::Receiver<End>, NodeError> {
    let failed = |error: std::io::Error| NodeError::Start { what: "the core's thread", reason: error.to_string() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let offload = Offload::start().map_err(failed)?;
    let (ended, end) = oneshot::channel();
    spawn_punctual_thread("core", move |pulse| {
        // Why it ends is said before the driver goes, and with it the queues of tasks: their end is not the reason. The node
        // may be stopping already.
        let core = match unless_it_panics(|| NodeCore::new(config, Clock.now())) {
            Ok(core) => core,
            Err(end) => return drop(ended.send(end)),
        };
        let mut driver = Driver::new(core, handle, sources, sinks, offload);
        let (Ok(end) | Err(end)) = unless_it_panics(|| runtime.block_on(driver.run(stop, pulse)));
        let _ = ended.send(end);
        drop(driver);
    })
    .map_err(failed)?;
    Ok(end)
}

/// A panic is a broken invariant: the node stops rather than going on with half a decision.
fn unless_it_panics<T>(body: impl FnOnce() -> T) -> Result<T, End> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(body))
        .map_err(|panic| End::Fatal(format!("a broken invariant: {}", panic_text(&*panic))))
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    match (panic.downcast_ref::<&str>(), panic.downcast_ref::<String>()) {
        (Some(text), _) => (*text).to_owned(),
        (_, Some(text)) => text.clone(),
        _ => "a panic without a message".to_owned(),
    }
}

/// What the end of the core's thread means.
pub(super) fn ended_by_core(end: Result<End, oneshot::error::RecvError>) -> NodeError {
    match end {
        Ok(End::Fatal(reason)) => NodeError::Fatal(reason),
        Ok(End::Stopped) | Err(_) => NodeError::Fatal("the core thread ended unexpectedly".to_owned()),
    }
}

/// Waits until the core has read its disk, unless it fails or finds that the node was removed.
pub(super) async fn wait_recovered(
    recovery: oneshot::Receiver<()>,
    core_ended: &mut oneshot::Receiver<End>,
    departed: &mut oneshot::Receiver<Departed>,
    stop_core: &CancellationToken,
) -> Result<(), NodeError> {
    tokio::select! {
        Ok(()) = recovery => Ok(()),
        end = core_ended => Err(ended_by_core(end)),
        Ok(departed) = departed => {
            stop_core.cancel();
            Err(NodeError::Expelled(departed.reason))
        }
    }
}
