//! The loop around the core of one engine: hands in events, carries out effects, decides nothing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::limits::EVENTS_PER_FLUSH_MAX;
use base::{Mesh, RequestId};
use engine::{Arrivals, Effect, EngineId, Event, Mail, NodeCore, Reply, RequestError, TaskLine};

use metadata::Metadata;
use runtime::{CancellationToken, Clock, Pulse, Supervisor, Ticker, WhenWoken, take_ready};
use tokio::sync::{mpsc, oneshot, watch};
use transport::{Inbox, Incoming, Transport};

use crate::congestion::Congestion;
use crate::crowding::Crowding;
use crate::data_dir::ClusterRecordWriter;
use crate::disk::Disk;
use crate::handle::{CoreRequest, NodeHandle, Views};
use crate::join::JoinCall;
use crate::metrics::Turns;
use crate::offload::Offload;
use crate::partition_reads;

/// The most requests that are taken before one flush, so that bulk data from peers always gets its turn. Their
/// batches are then still in the processor's cache when they are written.
const REQUESTS_PER_FLUSH_MAX: usize = EVENTS_PER_FLUSH_MAX / 8;

/// How long events are taken before one flush: many small ones, or a few large ones, must not hold up a heartbeat.
const TURN: Duration = Duration::from_millis(10);

/// After a slow flush, events are taken for as long as that flush took, up to this limit. Otherwise the driver would
/// spend its time flushing and take in too little.
const TURN_MAX: Duration = Duration::from_millis(40);

/// Every so many events, bulk data from peers comes first. No write completes without their acknowledgements.
const BULK_EVERY: usize = 4;

/// Why the core's thread ended.
#[derive(Debug)]
pub(crate) enum End {
    /// The node was told to stop.
    Stopped,
    /// The node cannot go on.
    Fatal(String),
}

/// Everything that reaches the core, one queue per source, so that none starves another.
pub(crate) struct Sources {
    pub control: Inbox,
    pub bulk: Inbox,
    /// Read only before a tick, so that it does not wake an idle core.
    pub gossip: Inbox,
    pub disk: mpsc::Receiver<Event>,
    pub requests: mpsc::Receiver<CoreRequest>,
    pub vms: mpsc::Receiver<Event>,
    /// From the node's other engines.
    pub mail: mpsc::Receiver<Event>,
}

/// Everything that the core's effects reach.
pub(crate) struct Sinks {
    pub transport: Transport,
    pub disk: Disk,
    pub images: crate::disk::images::Images,
    pub views: Arc<Views>,
    pub supervisor: Supervisor,
    pub turns: Turns,
    pub mailboxes: EngineMailboxes,
    /// Only the first engine has these.
    pub node: Option<NodeSinks>,
}

/// The targets of the effects that concern the node as a whole.
pub(crate) struct NodeSinks {
    pub vm_actions: mpsc::Sender<compute::VmAction>,
    pub joins: mpsc::Sender<JoinCall>,
    pub metadata: watch::Sender<Arc<Metadata>>,
    /// Updates the data directory's record of this node's cluster.
    pub record: ClusterRecordWriter,
    /// Fires once, when recovery is done.
    pub recovered: Option<oneshot::Sender<()>>,
    /// Fires once, if the cluster has removed this node.
    pub departed: Option<oneshot::Sender<Departed>>,
}

/// The mailboxes of all engines of the node, as one engine sends to them.
pub(crate) struct EngineMailboxes {
    pub from: EngineId,
    pub senders: Vec<mpsc::Sender<Event>>,
}

impl EngineMailboxes {
    /// No engine may wait for another, and no mail may be lost: a full mailbox ends the node.
    fn send(&self, to: EngineId, mail: Mail) -> Result<(), End> {
        match self.senders[to.0].try_send(Event::Mail { from: self.from, mail }) {
            Err(mpsc::error::TrySendError::Full(_)) => Err(End::Fatal(format!("engine {to} has stopped working"))),
            // An engine that has ended reports its own reason.
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => Ok(()),
        }
    }
}

/// The cluster has removed this node. `asked` says that the node itself asked to leave.
#[derive(Debug)]
pub(crate) struct Departed {
    pub asked: bool,
    pub reason: String,
}

/// The core and its surroundings.
pub(crate) struct Driver {
    core: NodeCore,
    sources: Sources,
    sinks: Sinks,
    replies: BTreeMap<RequestId, oneshot::Sender<Result<Reply, RequestError>>>,
    next_request: u64,
    /// Actions that the VM side did not take yet; the reconciler asks for few per VM.
    vm_backlog: VecDeque<compute::VmAction>,
    /// Answers to questions that the core asked of this driver.
    answers: Vec<Event>,
    handle: NodeHandle,
    /// Keys have changed since the cluster's state was last published.
    metadata_stale: bool,
    /// Reads and computations that run outside of the core's thread.
    offload: Offload,
    crowding: Crowding,
}

impl Driver {
    pub fn new(core: NodeCore, handle: NodeHandle, sources: Sources, sinks: Sinks, offload: Offload) -> Driver {
        Driver {
            core,
            sources,
            sinks,
            replies: BTreeMap::new(),
            next_request: 0,
            vm_backlog: VecDeque::new(),
            answers: Vec::new(),
            handle,
            metadata_stale: false,
            offload,
            crowding: Crowding::default(),
        }
    }

    /// Runs until `stop`, or until the core ends the node. It ticks twice as often as Raft does, so that heartbeats leave
    /// evenly, and while the core is idle only when Raft does. `pulse` beats after each tick.
    pub async fn run(&mut self, stop: CancellationToken, pulse: Pulse) -> End {
        let mut ticker = Ticker::new(pulse.clone());
        let mut flush_duration = Duration::ZERO;
        let mut stopped = WhenWoken::new(stop.cancelled());
        let views = self.sinks.views.clone();
        let mut looked_at = WhenWoken::new(views.looked_at());
        loop {
            let mut taken = 1;
            let mut requests_left = REQUESTS_PER_FLUSH_MAX;
            let mut due = false;
            tokio::select! {
                biased;
                () = &mut stopped => return End::Stopped,
                () = ticker.due() => due = true,
                // The disk comes before the peers, which may never pause. A disk that is not heard appears stuck.
                Some(event) = self.sources.disk.recv() => self.core.handle(Clock.system(), event),
                Some(event) = self.sources.mail.recv() => self.core.handle(Clock.system(), event),
                Some(incoming) = self.sources.control.recv() => self.on_incoming(incoming),
                Some(event) = self.sources.vms.recv() => self.core.handle(Clock.system(), event),
                Some(asked) = self.sources.requests.recv() => self.on_request(asked),
                Some(event) = self.offload.next() => self.core.handle(Clock.system(), event),
                Some(incoming) = self.sources.bulk.recv() => self.on_incoming(incoming),
                () = std::future::ready(()), if self.core.has_more() => {}
                () = &mut looked_at, if self.sinks.node.is_some() => looked_at = WhenWoken::new(views.looked_at()),
            }
            runtime::roaming::next_turn().await;
            let began = Instant::now();
            let turn = flush_duration.clamp(TURN, TURN_MAX);
            while taken < EVENTS_PER_FLUSH_MAX && began.elapsed() < turn && self.take_one(taken, &mut requests_left) {
                taken += 1;
            }
            // A loop that never waits never lets the timer fire either: leaders would miss their heartbeats.
            due |= ticker.is_due();
            if due {
                ticker.begin();
                pulse.set_relaxed(Mesh::of(self.core.metadata().nodes.len()) == Mesh::Sparse);
                taken += self.tick();
            }
            let intake_duration = began.elapsed();
            if let Err(end) = self.turn() {
                return end;
            }
            if due {
                // A tick counts as done only when its heartbeats have left.
                ticker.done(self.core.is_idle() && self.vm_backlog.is_empty());
            } else if self.metadata_stale || !self.core.is_idle() {
                ticker.resume();
            }
            flush_duration = began.elapsed() - intake_duration;
            if let Some(event) = self.answers.pop() {
                self.core.handle(Clock.system(), event);
                if let Err(end) = self.turn() {
                    return end;
                }
            }
            if self.metadata_stale && (due || self.sinks.views.is_looked_at()) {
                self.publish_metadata();
            }
            self.congestion().update(self.sources.requests.len(), self.core.pending_requests());
            self.pass_on_vm_actions();
            self.sinks.turns.events.add(taken as u64);
            self.sinks.turns.seconds.observe(began.elapsed().as_secs_f64());
        }
    }

    /// Ends all requests. Merely dropping the queue would miss one that is being sent, whose caller would wait for ever.
    pub async fn close(mut self) {
        self.sources.requests.close();
        while self.sources.requests.recv().await.is_some() {}
        self.congestion().update(0, 0);
    }

    fn congestion(&self) -> &Congestion {
        &self.handle.congestion[self.sinks.mailboxes.from.0]
    }

    /// Ticks the core. Returns the number of control events that were taken first.
    fn tick(&mut self) -> usize {
        self.count_waiting();
        let taken = self.take_waiting_control();
        self.core.handle(Clock.system(), Event::Tick);
        if self.sinks.node.is_some() {
            Clock.follow(self.core.agreed_clock());
            self.crowding.follow_role(self.handle.me(), self.core.metadata(), self.core.relays_news());
        }
        taken
    }

    /// Reports the lengths of the queues to the metrics, and to the core, which answers other nodes' questions about
    /// them.
    fn count_waiting(&mut self) {
        let depths = &self.sinks.turns.depths;
        let sources = &self.sources;
        let arrivals = Arrivals {
            control: (sources.control.len() + sources.gossip.len()) as u64,
            bulk: sources.bulk.len() as u64,
            disk: sources.disk.len() as u64,
            vms: sources.vms.len() as u64,
            requests: sources.requests.len() as u64,
        };
        if self.sinks.node.is_some() {
            depths.control.set(arrivals.control as f64);
            depths.bulk.set(arrivals.bulk as f64);
            depths.disk.set(arrivals.disk as f64);
            depths.vms.set(arrivals.vms as f64);
        }
        self.core.handle(Clock.system(), Event::Waiting(arrivals));
    }

    /// Flushes the core, and carries out its effects.
    fn turn(&mut self) -> Result<(), End> {
        let mut effects = self.core.flush(Clock.system());
        send_before_writing(&mut effects);
        effects.into_iter().try_for_each(|effect| self.carry_out(effect))
    }

    /// Takes one more event of those that wait, in the order of their urgency.
    fn take_one(&mut self, taken: usize, requests_left: &mut usize) -> bool {
        if let Some(event) = self.answers.pop() {
            self.core.handle(Clock.system(), event);
        } else if let Some(event) = take_ready(&mut self.sources.disk).or_else(|| take_ready(&mut self.sources.mail)) {
            self.core.handle(Clock.system(), event);
        } else if taken.is_multiple_of(BULK_EVERY)
            && let Some(incoming) = self.sources.bulk.try_recv()
        {
            self.on_incoming(incoming);
        } else if let Some(incoming) = self.sources.control.try_recv() {
            self.on_incoming(incoming);
        } else if let Some(event) = take_ready(&mut self.sources.vms).or_else(|| self.offload.try_next()) {
            self.core.handle(Clock.system(), event);
        } else if *requests_left > 0
            && let Some(asked) = take_ready(&mut self.sources.requests)
        {
            *requests_left -= 1;
            self.on_request(asked);
        } else if let Some(incoming) = self.sources.bulk.try_recv() {
            self.on_incoming(incoming);
        } else {
            return false;
        }
        true
    }

    /// Takes the control messages that are already queued. They must come before a tick, or a queued heartbeat would
    /// count as missed and its leader as lost. The time is limited, because forwarded requests use this queue too and
    /// this node's own heartbeats are waiting.
    fn take_waiting_control(&mut self) -> usize {
        self.take_waiting(|sources| &mut sources.gossip) + self.take_waiting(|sources| &mut sources.control)
    }

    fn take_waiting(&mut self, inbox: fn(&mut Sources) -> &mut Inbox) -> usize {
        let began = Instant::now();
        let waiting = inbox(&mut self.sources).len();
        for taken in 0..waiting {
            if began.elapsed() >= TURN_MAX {
                return taken;
            }
            let Some(incoming) = inbox(&mut self.sources).try_recv() else { return taken };
            self.on_incoming(incoming);
        }
        waiting
    }

    fn on_incoming(&mut self, incoming: Incoming) {
        let event = match incoming {
            Incoming::Peer { from, messages, .. } => Event::Peer { from, messages },
            Incoming::Up { node, incarnation } => Event::PeerUp { node, incarnation },
            Incoming::Down { node } => Event::PeerDown { node },
            Incoming::Expelled { by } => Event::Expelled { by },
            Incoming::Outdated { by, active } => Event::Outdated { by, active },
            Incoming::Superseded { by } => Event::Superseded { by },
            Incoming::DuplicateProcess { by, other } => Event::DuplicateProcess { by, other },
            Incoming::Join { request, endpoint, reply } => {
                // A full queue drops the reply, which refuses the stranger as busy.
                if let Some(node) = &self.sinks.node {
                    let _ = node.joins.try_send(JoinCall { request, endpoint, reply });
                }
                return;
            }
        };
        self.core.handle(Clock.system(), event);
    }

    fn on_request(&mut self, asked: CoreRequest) {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.replies.insert(id, asked.reply);
        let event = Event::Request { id, deadline: asked.deadline, target: asked.target, request: asked.request };
        self.core.handle(Clock.system(), event);
    }

    fn carry_out(&mut self, effect: Effect) -> Result<(), End> {
        match effect {
            Effect::Disk(op) => self.sinks.disk.submit(op),
            Effect::Image { group, token, op } => self.sinks.images.submit(group, token, op),
            Effect::Send { to, channel, messages } => self.sinks.transport.send(to, channel, messages),
            Effect::Reply { id, outcome } => {
                if let Some(reply) = self.replies.remove(&id) {
                    // The caller may have gone away.
                    let _ = reply.send(outcome);
                }
            }
            Effect::Publish { group, update } => {
                self.sinks.views.count_records(&update);
                if let Err(error) = self.sinks.views.reader_or_new(group).publish(update) {
                    let reason = format!("partition group {group}: invalid update for readers: {error}");
                    return Err(End::Fatal(reason));
                }
            }
            Effect::Mail { to, mail } => self.sinks.mailboxes.send(to, mail)?,
            Effect::Unpublish { group } => {
                self.sinks.views.remove(group);
                // The first engine keeps publishing the leaders of the other engines' groups.
                if self.sinks.node.is_some() {
                    self.sinks.views.forget_leader(group);
                }
            }
            Effect::Leaders(changed) => self.sinks.views.set_leaders(changed),
            Effect::Unreachable(nodes) => self.sinks.views.set_unreachable(nodes),
            Effect::Relays(relays) => *self.sinks.views.relays.write() = relays,
            Effect::Lagging(replicas) => self.sinks.views.set_lagging(replicas),
            Effect::Metadata { at_once: true } => self.publish_metadata(),
            Effect::Metadata { at_once: false } => self.metadata_stale = true,
            Effect::Members { members, departed } => self.connect(members, departed),
            Effect::Vm(action) => {
                self.vm_backlog.push_back(action);
                self.pass_on_vm_actions();
            }
            Effect::ListTasks { ticket } => {
                let outcome = Ok(Reply::Tasks(task_lines(&self.sinks.supervisor)));
                self.answers.push(Event::Answered { ticket, outcome });
            }
            Effect::ReadPartition { ticket, read } => {
                let handle = self.handle.clone();
                let answers = self.offload.answers();
                tokio::spawn(async move {
                    let outcome = partition_reads::read(&handle, read).await.map(Reply::PartitionBatches);
                    // Only a driver that has ended does not take it.
                    let _ = answers.send(Event::Answered { ticket, outcome }).await;
                });
            }
            Effect::Work(work) => self.offload.work(work),
            Effect::Formed => self.node().record.formed().map_err(|error| End::Fatal(runtime::error_chain(&error)))?,
            Effect::Recovered => {
                if let Some(recovered) = self.node().recovered.take() {
                    let _ = recovered.send(());
                }
            }
            Effect::Role { group: base::GroupId::META, role, term, .. } => {
                tracing::info!(?role, term, "this node's role in __meta has changed");
            }
            Effect::Applied { .. } | Effect::Role { .. } => {}
            // The core has stopped. The node now shuts the other tasks down gracefully.
            Effect::Departed { asked, reason } => {
                if let Some(departed) = self.node().departed.take() {
                    let _ = departed.send(Departed { asked, reason });
                }
            }
            Effect::Outdone { by } => self.node().record.outdone(by),
            Effect::Warning(what) => tracing::warn!("{what}"),
            Effect::Fatal(reason) => return Err(End::Fatal(reason)),
        }
        Ok(())
    }

    fn node(&mut self) -> &mut NodeSinks {
        self.sinks.node.as_mut().expect("only the first engine acts for the node")
    }

    fn pass_on_vm_actions(&mut self) {
        while let Some(action) = self.vm_backlog.pop_front() {
            if let Err(mpsc::error::TrySendError::Full(action)) = self.node().vm_actions.try_send(action) {
                return self.vm_backlog.push_front(action);
            }
        }
    }

    fn connect(&mut self, members: Vec<wire::Member>, departed: Vec<(base::NodeId, base::EndpointId)>) {
        self.crowding.count_members(self.handle.me(), &members);
        let departed = departed.into_iter().map(|(node, endpoint)| (endpoint, node)).collect();
        let members = members.into_iter().map(|it| (it.address.endpoint, (it.node, it.address))).collect();
        if let Err(error) = self.sinks.transport.set_members(&Arc::new(members), Arc::new(departed)) {
            tracing::warn!(%error, "cannot connect to a new member");
        }
    }

    fn publish_metadata(&mut self) {
        self.metadata_stale = false;
        let mut metadata = self.core.metadata().clone();
        metadata.access.mode = self.node().record.access_mode(metadata.access.mode, metadata.applied);
        self.sinks.transport.set_cluster_version(metadata.cluster_version);
        let supervisor = self.sinks.supervisor.clone();
        self.node().record.at_version(metadata.cluster_version, &supervisor);
        self.sinks.transport.set_latest(metadata.sessions.values().map(|session| (session.node, session.incarnation)));
        self.node().metadata.send_replace(Arc::new(metadata));
        self.sinks.views.changed();
    }
}

/// A commit waits for a follower, whose way to its disk is longer than the leader's. So messages leave before writes begin.
fn send_before_writing(effects: &mut [Effect]) {
    if let Some(last) = effects.iter().rposition(|effect| matches!(effect, Effect::Send { .. })) {
        effects[..=last].sort_by_key(|effect| matches!(effect, Effect::Disk(_)));
    }
}

fn task_lines(supervisor: &Supervisor) -> Vec<TaskLine> {
    let now = Clock.now().mono;
    let line = |task: runtime::TaskSnapshot| TaskLine {
        path: task.address,
        state: format!("{:?}", task.state).to_lowercase(),
        since_ms: now.since(task.started.mono).0,
        restarts: task.run.saturating_sub(1),
        cause: task.history.last().map(|entry| entry.cause.to_string()),
    };
    supervisor.list().into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::Path;

    use base::{ErrorCode, Millis, NodeId};
    use bytes::Bytes;
    use engine::{Request, Target};
    use runtime::Registry;
    use transport::{Identity, Inboxes, Local, Members, TransportConfig};
    use wire::{Channel, ForwardReply, NodeAddress, PeerMessage};

    use super::*;
    use crate::start::tests::{Founder, founder};

    /// Longer than anything here takes.
    const PATIENCE: Duration = Duration::from_secs(60);
    /// Events of each kind that wait, where many do.
    const WAITING: usize = 8;
    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    /// Another node, of which there is only the transport.
    struct Neighbour {
        transport: Transport,
        inboxes: Inboxes,
        supervisor: Supervisor,
    }

    /// The driver of a node that is ready, between two turns, and a neighbour that it is connected with both ways.
    async fn connected(dir: &Path) -> (Driver, Neighbour) {
        let Founder { config, local, handle, sources, sinks, .. } = founder(dir).await.expect("it is laid out");
        let here = sinks.transport.clone();
        let offload = Offload::start().expect("its thread starts");
        let mut driver = Driver::new(NodeCore::new(config, Clock.now()), handle.clone(), sources, sinks, offload);
        tokio::select! {
            end = driver.run(CancellationToken::new(), Pulse::default()) => panic!("{end:?}"),
            () = workers::until_ready(&handle, &crate::observe::Clock) => {}
        }
        let supervisor = Supervisor::new(tokio::runtime::Handle::current());
        let (identity, listen) = (Identity::from_secret([2; 32]), SocketAddr::from(([127, 0, 0, 1], 0)));
        let config = TransportConfig { identity, listen, tcp: true, relay: None, hints: Vec::new() };
        let (there, mut inboxes) = Transport::bind(config, &supervisor, &Registry::new()).await.expect("it binds");
        let place = |node: NodeId, transport: &Transport| {
            let endpoint = transport.endpoint_id();
            let direct = transport.listen_addrs().iter().map(ToString::to_string).collect();
            (endpoint, (node, NodeAddress { endpoint, direct, ..NodeAddress::default() }))
        };
        let members = Arc::new(Members::from([place(ME, &here), place(OTHER, &there)]));
        here.set_local(local);
        there.set_local(Local { node: OTHER, home: 2, ..local });
        for transport in [&here, &there] {
            transport.set_members(&members, Arc::default()).expect("its peer is dialled");
        }
        for inbox in [&mut driver.sources.control, &mut inboxes.control] {
            while !matches!(next(inbox).await, Incoming::Up { .. }) {}
        }
        (driver, Neighbour { transport: there, inboxes, supervisor })
    }

    async fn next(inbox: &mut Inbox) -> Incoming {
        tokio::time::timeout(PATIENCE, inbox.recv()).await.expect("nothing comes").expect("the transport is gone")
    }

    /// An answer that nobody can read.
    fn answer(id: u64) -> PeerMessage {
        PeerMessage::ForwardReply(ForwardReply { id, body: Bytes::new() })
    }

    impl Neighbour {
        /// Says something, and waits until so many frames wait to be heard.
        async fn say(&self, what: PeerMessage, channel: Channel, inbox: &Inbox, waiting: usize) {
            self.transport.send(ME, channel, vec![what]);
            let began = Instant::now();
            while inbox.len() < waiting {
                assert!(began.elapsed() < PATIENCE, "{} frames wait, not {waiting}", inbox.len());
                tokio::task::yield_now().await;
            }
        }

        /// Says what means nothing, so many times.
        async fn fill(&self, channel: Channel, inbox: &Inbox) {
            for waiting in 1..=WAITING {
                self.say(answer(0), channel, inbox, waiting).await;
            }
        }
    }

    async fn end(driver: Driver, neighbour: Neighbour) {
        for supervisor in [&driver.sinks.supervisor, &neighbour.supervisor] {
            supervisor.shutdown(Duration::from_secs(3)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_waits_is_taken_by_its_urgency_and_one_of_four_is_bulk() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut driver, neighbour) = connected(dir.path()).await;
        neighbour.fill(Channel::Control, &driver.sources.control).await;
        neighbour.fill(Channel::Bulk, &driver.sources.bulk).await;
        let handle = driver.handle.clone();
        let ask = |_| handle.request_within(Millis(600_000), Target::Here, Request::Status);
        let asked: Vec<_> = (0..WAITING).map(ask).collect();
        // Of the disk one thing is heard, which means nothing either, and no more.
        let (disk_done, disk) = mpsc::channel(1);
        driver.sources.disk = disk;
        let unknown = Event::Answered { ticket: u64::MAX, outcome: Ok(Reply::Done) };
        disk_done.try_send(unknown).expect("there is room");

        // As the node's core tells it.
        let waiting = |driver: &mut Driver| {
            driver.count_waiting();
            let it = driver.core.consensus_stats(0).arrivals.expect("it was told");
            [('d', it.disk), ('c', it.control), ('r', it.requests), ('b', it.bulk)]
        };
        let (mut order, mut taken, mut requests_left) = (String::new(), 1, REQUESTS_PER_FLUSH_MAX);
        let mut before = waiting(&mut driver);
        while driver.take_one(taken, &mut requests_left) {
            let after = waiting(&mut driver);
            let fell = before.iter().zip(&after).filter(|(before, after)| after.1 < before.1);
            order.extend(fell.map(|(before, _)| before.0));
            before = after;
            taken += 1;
        }
        assert_eq!(order, "dccbcccbcccbrrrbrrrbrrbbb");
        assert_eq!(requests_left, REQUESTS_PER_FLUSH_MAX - asked.len());
        end(driver, neighbour).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_a_peer_has_said_is_heard_before_the_clock_goes_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut driver, mut neighbour) = connected(dir.path()).await;
        // Its time is over as soon as the clock goes on.
        let (reply, mut told) = oneshot::channel();
        let (deadline, target, request) = (Clock.now().mono, Target::Node(OTHER), Request::Status);
        driver.on_request(CoreRequest { deadline, target, request, reply });
        driver.turn().expect("it goes on");
        let forwarded = |message: &PeerMessage| match message {
            PeerMessage::Forward(forward) => Some(forward.id),
            _ => None,
        };
        let id = loop {
            let Incoming::Peer { messages, .. } = next(&mut neighbour.inboxes.control).await else { continue };
            if let Some(id) = messages.iter().find_map(forwarded) {
                break id;
            }
        };
        // The answer waits to be heard, and more behind it.
        neighbour.say(answer(id), Channel::Control, &driver.sources.control, 1).await;
        neighbour.fill(Channel::Control, &driver.sources.control).await;
        assert!(told.try_recv().is_err(), "nothing was heard yet");

        driver.tick();
        driver.turn().expect("it goes on");
        let outcome = told.try_recv().expect("it is answered");
        let code = outcome.map_err(|refused| refused.code);
        assert_eq!(code, Err(ErrorCode::UnsupportedVersion), "it was heard as one that nobody can read");
        end(driver, neighbour).await;
    }
}
