//! The threads that own the cores: their start, and what their end means.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::{CoreConfig, EngineId, Engines, Event, NodeCore};
use futures::FutureExt;
use parking_lot::Mutex;
use runtime::{CancellationToken, Clock, Registry, Supervisor, roaming, spawn_punctual_thread};
use tokio::sync::{mpsc, oneshot};
use transport::{Inboxes, Incoming, Transport};

use super::QUEUE;
use crate::disk::Disk;
use crate::disk::images::Images;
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

/// The queues into one engine.
pub(super) struct Queues {
    pub inboxes: Inboxes,
    pub requests: mpsc::Receiver<CoreRequest>,
    pub mail: mpsc::Receiver<Event>,
}

/// The node's sinks and the events of its VMs, which only the first engine gets.
type First = (NodeSinks, mpsc::Receiver<Event>);

/// What the engines of a node are connected with.
pub(super) struct Wiring {
    pub data_dir: PathBuf,
    pub journals: Journals,
    pub transport: Transport,
    pub handle: NodeHandle,
    pub supervisor: Supervisor,
    pub registry: Registry,
    pub io_uring: bool,
}

impl Wiring {
    /// Starts a thread for each engine, and later that of volumes. When one ends, all do, and the receiver gets the reason.
    pub fn start(
        self,
        config: &CoreConfig,
        queues: impl Iterator<Item = (Inboxes, mpsc::Receiver<CoreRequest>)>,
        first: First,
        stop: &CancellationToken,
    ) -> Result<oneshot::Receiver<End>, NodeError> {
        let engines = self.journals.engines;
        let config = CoreConfig { engines, has_volume_journal: self.journals.has_volumes(), ..config.clone() };
        let (senders, mail): (Vec<_>, Vec<_>) = engines.all_with_volumes().map(|_| mpsc::channel(MAIL_MAX)).unzip();
        let mut queues = queues.zip(mail).map(|((inboxes, requests), mail)| Queues { inboxes, requests, mail });
        let (report, end) = reporter(self.supervisor.clone(), stop.clone());
        let mut first = Some(first);
        for (from, queues) in engines.all().zip(&mut queues) {
            self.connect(&config, EngineMailboxes { from, senders: senders.clone() }, queues, first.take())
                .and_then(|engine| start_core(engine, Vec::new(), self.handle.clone(), stop.clone(), report.clone()))
                .inspect_err(|_| stop.cancel())?;
        }
        let mut queues = queues.next().expect("the engine of volumes has queues");
        let stop = stop.clone();
        tokio::spawn(async move {
            let Some(early) = stop.run_until_cancelled(await_first_mail(&mut queues)).await.flatten() else { return };
            self.handle.views.runs_volumes.store(true, Ordering::Relaxed);
            let started = self
                .journals
                .create_for_volumes()
                .and_then(|()| {
                    self.connect(&config, EngineMailboxes { from: engines.volumes(), senders }, queues, None)
                })
                .and_then(|engine| start_core(engine, early, self.handle.clone(), stop, report.clone()));
            if let Err(error) = started {
                report(End::Fatal(runtime::error_chain(&error)));
            }
        });
        Ok(end)
    }

    pub fn connect(
        &self,
        config: &CoreConfig,
        mailboxes: EngineMailboxes,
        queues: Queues,
        first: Option<First>,
    ) -> Result<Engine, NodeError> {
        let Queues { inboxes: Inboxes { control, bulk, gossip }, requests, mail } = queues;
        let engine = mailboxes.from;
        let (node, vms) = first.unzip();
        let (disk_done, disk) = mpsc::channel(QUEUE);
        let sinks = Sinks {
            transport: self.transport.clone(),
            images: Images::new(self.data_dir.clone(), disk_done.clone()),
            disk: Disk::start(&self.journals.dir(engine), disk_done, &self.registry)?,
            views: self.handle.views.clone(),
            supervisor: self.supervisor.clone(),
            turns: Turns::new(&self.registry),
            mailboxes,
            node,
        };
        if (config.engines, engine) == (Engines::ONE, EngineId::FIRST) && self.io_uring {
            sinks.disk.use_rings(&self.transport.io_threads());
        }
        let vms = vms.unwrap_or_else(|| mpsc::channel(1).1);
        let config = CoreConfig { engine, seed: config.seed.wrapping_add(engine.0 as u64), ..config.clone() };
        Ok(Engine { config, sources: Sources { control, bulk, gossip, disk, requests, vms, mail }, sinks })
    }
}

/// Returns the function that an engine calls at its end, and the receiver of the first such end.
pub(super) fn reporter(
    supervisor: Supervisor,
    stop: CancellationToken,
) -> (impl Fn(End) + Clone + Send, oneshot::Receiver<End>) {
    let (ended, end) = oneshot::channel();
    let ended = Arc::new(Mutex::new(Some(ended)));
    let report = move |end| {
        supervisor.expect_failures();
        // The node may be stopping already.
        let _ = ended.lock().take().map(|ended| ended.send(end));
        stop.cancel();
    };
    (report, end)
}

/// Returns the events with which the engine of volumes begins: the peers that are connected, and that mail.
async fn await_first_mail(queues: &mut Queues) -> Option<Vec<Event>> {
    let mut connected = BTreeMap::new();
    loop {
        tokio::select! {
            mail = queues.mail.recv() => return Some(connected.into_values().chain(mail).collect()),
            incoming = queues.inboxes.control.recv() => match incoming? {
                Incoming::Up { node, incarnation } => connected.insert(node, Event::PeerUp { node, incarnation }),
                Incoming::Down { node } => connected.remove(&node),
                _ => None,
            },
        };
    }
}

pub(super) fn start_core(
    Engine { config, sources, sinks }: Engine,
    early: Vec<Event>,
    handle: NodeHandle,
    stop: CancellationToken,
    report: impl FnOnce(End) + Send + 'static,
) -> Result<(), NodeError> {
    let failed = || NodeError::start("the core's thread");
    // It has no sockets. Without the driver for them, waking it costs less.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().map_err(failed())?;
    let offload = Offload::start().map_err(failed())?;
    let name = if config.engine == EngineId::FIRST { "core".to_owned() } else { format!("core-{}", config.engine) };
    // Several engines are there to use several processors, so they stay on their threads.
    let roams = config.engines == Engines::ONE;
    spawn_punctual_thread(&name, move |pulse| {
        // Why it ends is said before the driver goes, and with it the queues of tasks: their end is not the reason.
        let create = || {
            let mut core = NodeCore::new(config, Clock.now());
            early.into_iter().for_each(|event| core.handle(Clock.system(), event));
            core
        };
        let core = match catch_unwind(AssertUnwindSafe(create)) {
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
    .map_err(failed())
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
