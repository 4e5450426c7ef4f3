//! The threads that own the cores: their start, and what their end means.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use engine::{CoreConfig, EngineId, Engines, Event, NodeCore};
use futures::FutureExt;
use parking_lot::Mutex;
use runtime::{CancellationToken, Clock, Registry, Supervisor, roaming, spawn_punctual_thread};
use tokio::sync::{mpsc, oneshot};
use transport::{Inboxes, Transport};

use super::QUEUE;
use crate::disk::Disk;
use crate::driver::{Departed, Driver, End, EngineMailboxes, NodeSinks, Sinks, Sources};
use crate::error::NodeError;
use crate::handle::{CoreRequest, NodeHandle};
use crate::journals::Journals;
use crate::metrics::Turns;
use crate::offload::Offload;

/// Mail that waits for one engine: more than the requests that all others can have under way.
const MAIL_MAX: usize = 1 << 20;

/// One engine before its start.
pub(crate) struct Engine {
    pub config: CoreConfig,
    pub sources: Sources,
    pub sinks: Sinks,
}

/// What the engines of a node are connected with.
pub(super) struct Wiring<'a> {
    pub journals: &'a Journals,
    pub transport: &'a Transport,
    pub handle: &'a NodeHandle,
    pub supervisor: &'a Supervisor,
    pub registry: &'a Registry,
    pub io_uring: bool,
}

impl Wiring<'_> {
    /// Connects all engines. `queues` has those of each; `first` is what only the first one has.
    pub fn connect(
        &self,
        config: &CoreConfig,
        queues: impl Iterator<Item = (Inboxes, mpsc::Receiver<CoreRequest>)>,
        first: (NodeSinks, mpsc::Receiver<Event>),
    ) -> Result<Vec<Engine>, NodeError> {
        let engines = self.journals.engines;
        let (mailboxes, mail): (Vec<_>, Vec<_>) = engines.all().map(|_| mpsc::channel(MAIL_MAX)).unzip();
        let mut first = Some(first);
        let connect = |((engine, (Inboxes { control, bulk, gossip }, requests)), mail): ((EngineId, _), _)| {
            let (node, vms) = first.take().unzip();
            let (disk_done, disk) = mpsc::channel(QUEUE);
            let sinks = Sinks {
                transport: self.transport.clone(),
                disk: Disk::start(&self.journals.dir(engine), disk_done, self.registry)?,
                views: self.handle.views.clone(),
                supervisor: self.supervisor.clone(),
                turns: Turns::new(self.registry),
                mailboxes: EngineMailboxes { from: engine, senders: mailboxes.clone() },
                node,
            };
            if engines == Engines::ONE && self.io_uring {
                sinks.disk.use_rings(&self.transport.io_threads());
            }
            let vms = vms.unwrap_or_else(|| mpsc::channel(1).1);
            let config =
                CoreConfig { engines, engine, seed: config.seed.wrapping_add(engine.0 as u64), ..config.clone() };
            Ok(Engine { config, sources: Sources { control, bulk, gossip, disk, requests, vms, mail }, sinks })
        };
        engines.all().zip(queues).zip(mail).map(connect).collect()
    }
}

/// Starts a thread for each engine. When one ends, all do, and the receiver gets the reason.
pub(super) fn start_cores(
    engines: Vec<Engine>,
    handle: &NodeHandle,
    stop: &CancellationToken,
) -> Result<oneshot::Receiver<End>, NodeError> {
    let (ended, end) = oneshot::channel();
    let ended = Arc::new(Mutex::new(Some(ended)));
    for engine in engines {
        let (ended, others) = (ended.clone(), stop.clone());
        let supervisor = engine.sinks.supervisor.clone();
        let report = move |end| {
            supervisor.expect_failures();
            // The node may be stopping already.
            let _ = ended.lock().take().map(|ended| ended.send(end));
            others.cancel();
        };
        start_core(engine, handle.clone(), stop.clone(), report).map_err(|error| {
            stop.cancel();
            NodeError::Start { what: "the core's thread", reason: error.to_string() }
        })?;
    }
    Ok(end)
}

fn start_core(
    Engine { config, sources, sinks }: Engine,
    handle: NodeHandle,
    stop: CancellationToken,
    report: impl FnOnce(End) + Send + 'static,
) -> std::io::Result<()> {
    // It has no sockets. Without the driver for them, waking it costs less.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let offload = Offload::start()?;
    let name = if config.engine == EngineId::FIRST { "core".to_owned() } else { format!("core-{}", config.engine) };
    // Several engines are there to use several processors, so they stay on their threads.
    let roams = config.engines == Engines::ONE;
    spawn_punctual_thread(&name, move |pulse| {
        // Why it ends is said before the driver goes, and with it the queues of tasks: their end is not the reason.
        let core = match catch_unwind(AssertUnwindSafe(|| NodeCore::new(config, Clock.now()))) {
            Ok(core) => core,
            Err(panic) => return report(broken_invariant(panic)),
        };
        let mut driver = Driver::new(core, handle, sources, sinks, offload);
        let drive = async move {
            report(AssertUnwindSafe(driver.run(stop, pulse)).catch_unwind().await.unwrap_or_else(broken_invariant));
            driver.close().await;
        };
        if roams { runtime.block_on(roaming::run(drive)) } else { runtime.block_on(drive) }
    })
    .map(drop)
}

/// A panic is a broken invariant: the node stops rather than going on with half a decision.
fn broken_invariant(panic: Box<dyn std::any::Any + Send>) -> End {
    End::Fatal(format!("a broken invariant: {}", panic_text(&*panic)))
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
