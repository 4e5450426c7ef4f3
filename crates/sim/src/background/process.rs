//! The workers of one simulated process, and their ports to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::take;
use std::sync::Arc;

use base::{ClusterId, ErrorCode, GroupId, Incarnation, Millis, Mono, NodeId, Now};
use engine::{Reply, Request, RequestError, Target};
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, OptionFuture, pending};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use metadata::Metadata;
use parking_lot::Mutex;
use ports::{Core, GetHealth, HealthReport, Random};
use rpc::Clock;
use workers::{AuditBacklog, ConsoleLines, Context, Failure, Images, Services, Stream, Workers};

use super::outside::Shared;
use super::tasks::Tasks;
use super::twins;
use crate::api::CoreCall;
use crate::node::{SimNode, cluster_id};
use crate::time::Nanos;

/// An alert must hold, or be gone, for so long.
const ALERT_DELAY: Millis = Millis(1_000);

pub struct WorkerProcess {
    pub boot: u64,
    pub handle: ProcessHandle,
    tasks: Tasks,
}

/// The parts of a process that clients and other processes use.
#[derive(Clone)]
pub struct ProcessHandle {
    pub clients: Arc<workers::AppClients>,
    pub gates: Arc<workers::ReplicaGates>,
    pub port: Arc<Port>,
    pub services: Services,
    pub audit: Arc<AuditBacklog>,
    pub consoles: tokio::sync::mpsc::Sender<ConsoleLines>,
    pub images: Arc<Images>,
    pub shutdown: Arc<workers::Shutdown>,
    pub tiers: Arc<workers::Tiers>,
}

impl ProcessHandle {
    pub fn id(&self) -> NodeId {
        self.port.me
    }
}

impl WorkerProcess {
    pub fn start(node: &SimNode, seed: u64, world: Nanos, outside: &Shared) -> WorkerProcess {
        let me = node.id();
        let view = View { now: node.now(world), ..View::default() };
        let port = Arc::new(Port {
            me,
            incarnation: Incarnation(node.boot),
            cluster: cluster_id(seed),
            outside: outside.clone(),
            view: Mutex::new(view),
        });
        let context = Context { clock: port.clone(), core: port.clone(), node: port.clone(), random: port.clone() };
        let services = Services::new(context.clone());
        let ports = twins::ports(&port, outside);
        let balance_interval = outside.with(|outside| outside.balance.is_some()).then_some(Millis(100));
        let pace = workers::Pace {
            alert_delay: ALERT_DELAY,
            balance_interval,
            condition_interval: Millis(200),
            tier_interval: Millis(100),
            tier_block_bytes: 1_000,
            tier_page_pieces: 3,
        };
        let workers = Workers::new(&context, &services, &ports, pace);
        let guests = outside.clone();
        services.answer(move |call| twins::programs::answer(guests.clone(), call));
        let (host, tiers) = (outside.clone(), Arc::downgrade(&workers.tiers));
        let core = port.clone();
        services.answer(move |GetHealth| {
            let tier = tiers.upgrade().map(|tiers| tiers.report());
            let report = HealthReport { disk_full: host.lock().host(me).disk_full, tier, ..HealthReport::default() };
            // A status takes much time, so it is asked for only beside volumes, or if a queue may have missed records.
            let has_volumes = core.metadata().partitions.range(GroupId::of_volume(0)..).next().is_some();
            let status = (has_volumes || host.lock().queue.start > 0)
                .then(|| core.request(Target::Here, core.now().mono.plus(Millis(1_000)), Request::Status));
            async move {
                let Some(Ok(Reply::Status(status))) = OptionFuture::from(status).await else { return Ok(report) };
                let missed = status.groups.iter().flat_map(|view| view.missed_by_queues.clone()).flatten();
                let volumes = status.volumes().map(|(view, status)| (view.group, status.clone())).collect();
                Ok(HealthReport { missed_by_queues: Some(missed.collect()), volumes, ..report })
            }
        });
        let mut tasks = Tasks::default();
        if outside.with(|outside| outside.columns.is_some()) {
            let engine = twins::queries::Engine { process: port.clone(), outside: outside.clone() };
            tasks.spawn(workers::queries::serve(&services, Arc::new(engine)).boxed());
        }
        for (name, task) in workers.tasks {
            tasks.spawn(task.map(move |()| panic!("the worker {name} has returned")).boxed());
        }
        WorkerProcess {
            boot: node.boot,
            handle: ProcessHandle {
                port,
                services,
                clients: ports.clients.clone(),
                gates: ports.gates.clone(),
                audit: ports.audit,
                consoles: workers.consoles,
                images: workers.images,
                shutdown: workers.shutdown,
                tiers: workers.tiers,
            },
            tasks,
        }
    }

    /// Runs the tasks until all of them wait, and returns their requests to the core.
    pub fn run(&mut self, node: &SimNode, world: Nanos) -> Vec<CoreCall> {
        let view = &self.handle.port.view;
        view.lock().follow(node, world);
        loop {
            self.tasks.run();
            let spawned = take(&mut view.lock().spawned);
            if spawned.is_empty() {
                return take(&mut view.lock().calls);
            }
            for task in spawned {
                self.tasks.spawn(task);
            }
        }
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        self.handle.services.close();
        let view = take(&mut *self.handle.port.view.lock());
        drop(view);
    }
}

/// A process as its workers see it.
pub struct Port {
    me: NodeId,
    incarnation: Incarnation,
    cluster: ClusterId,
    outside: Shared,
    view: Mutex<View>,
}

#[derive(Default)]
struct View {
    now: Now,
    metadata: Arc<Metadata>,
    leading_terms: BTreeMap<GroupId, u64>,
    unreachable: BTreeSet<NodeId>,
    relays: engine::Relays,
    watchers: Vec<mpsc::Sender<()>>,
    timers: BTreeMap<Mono, Vec<oneshot::Sender<()>>>,
    spawned: Vec<BoxFuture<'static, ()>>,
    calls: Vec<CoreCall>,
}

impl View {
    fn follow(&mut self, node: &SimNode, world: Nanos) {
        self.now = node.now(world);
        while let Some(due) = self.timers.first_entry().filter(|timers| *timers.key() <= self.now.mono) {
            // Dropping a timer fires it.
            due.remove();
        }
        self.relays.clone_from(&node.relays);
        let led = node.leaders.values().filter(|info| info.leader == Some(node.id()));
        let leading_terms = led.map(|info| (info.group, info.term)).collect::<BTreeMap<_, _>>();
        let is_newer = node.shown.applied != self.metadata.applied;
        if is_newer {
            self.metadata = Arc::new(node.shown.clone());
        }
        if is_newer || leading_terms != self.leading_terms || node.unreachable != self.unreachable {
            self.leading_terms = leading_terms;
            self.unreachable.clone_from(&node.unreachable);
            self.watchers.retain_mut(|watcher| !watcher.try_send(()).is_err_and(|error| error.is_disconnected()));
        }
    }
}

impl Port {
    /// Asks the leader of a Raft group.
    pub async fn ask(&self, group: GroupId, request: Request) -> Result<Reply, RequestError> {
        self.request(Target::Leader(group), self.now().mono.plus(Millis(2_000)), request).await
    }
}

impl Core for Port {
    fn me(&self) -> NodeId {
        self.me
    }

    fn request(
        &self,
        target: Target,
        deadline: Mono,
        request: Request,
    ) -> BoxFuture<'static, Result<Reply, RequestError>> {
        let (answer, answered) = oneshot::channel();
        self.view.lock().calls.push(CoreCall { target, deadline, request, answer });
        let stopping = |_| Err(Failure::new(ErrorCode::ShuttingDown, "this node is stopping").into());
        answered.map(move |answer| answer.unwrap_or_else(stopping)).boxed()
    }

    fn metadata(&self) -> Arc<Metadata> {
        self.view.lock().metadata.clone()
    }

    /// Only operations wait in this way.
    fn metadata_after(&self, _: u64) -> BoxFuture<'static, Arc<Metadata>> {
        pending().boxed()
    }
}

impl Clock for Port {
    fn now(&self) -> Now {
        self.view.lock().now
    }

    fn sleep_until(&self, deadline: Mono) -> BoxFuture<'static, ()> {
        let (timer, fired) = oneshot::channel();
        let mut view = self.view.lock();
        if deadline > view.now.mono {
            view.timers.entry(deadline).or_default().push(timer);
        }
        fired.map(drop).boxed()
    }
}

impl Random for Port {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), RequestError> {
        bytes.fill_with(|| self.outside.below(256) as u8);
        Ok(())
    }
}

impl workers::ports::Node for Port {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    fn leading_term(&self, group: GroupId) -> Option<u64> {
        self.view.lock().leading_terms.get(&group).copied()
    }

    fn is_up(&self, node: NodeId) -> bool {
        !self.view.lock().unreachable.contains(&node)
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let (watcher, changes) = mpsc::channel(0);
        self.view.lock().watchers.push(watcher);
        changes.boxed()
    }

    fn relays_for(&self, node: NodeId) -> Vec<NodeId> {
        self.view.lock().relays.to(node)
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            self.outside.pause(0, 5).await;
            let opened = self.outside.with(|outside| {
                let peer = outside.processes.get(&node)?.services.clone();
                Some((peer, outside.links.open_stream(self.me, node)?))
            });
            let (peer, [near, far]) = opened.ok_or(io::ErrorKind::NotConnected)?;
            peer.accept(self.me, far);
            Ok(near)
        })
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.view.lock().spawned.push(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}
