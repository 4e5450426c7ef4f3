//! How the rest of a node speaks with its core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use base::{ClusterId, ErrorCode, GroupId, Incarnation, Millis, Mono, NodeId, SessionId};
use engine::{Engines, LeaderInfo, Reply, Request, RequestError, Target};
use kafka::{PartitionReader, PendingReply};
use metadata::Metadata;
use parking_lot::RwLock;
use runtime::Clock;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::shared::Shared;

/// Requests handed over and not yet seen by the core; above it they are answered "busy".
pub(crate) const REQUEST_QUEUE: usize = 8_192;

/// A request on its way to the core.
pub(crate) struct CoreRequest {
    pub deadline: Mono,
    pub target: Target,
    pub request: Request,
    pub reply: oneshot::Sender<Result<Reply, RequestError>>,
}

/// The parts of the core's state that its driver publishes.
#[derive(Default)]
pub(crate) struct Views {
    /// Who this node is, once that is known.
    pub place: OnceLock<(NodeId, ClusterId)>,
    /// Which process of this node this is, once that is known.
    pub process: OnceLock<Incarnation>,
    /// Counts changes of metadata and leaders.
    pub changes: watch::Sender<u64>,
    /// Counts the records that were committed while this node led their partition.
    pub records_led: std::sync::atomic::AtomicU64,
    pub relays: RwLock<engine::Relays>,
    pub tiers: OnceLock<std::sync::Weak<workers::Tiers>>,
    /// The engine of volumes has been started.
    pub runs_volumes: std::sync::atomic::AtomicBool,
    /// How many wait for the next state of the cluster.
    looking: AtomicUsize,
    /// Wakes the core when the first one does.
    looks: Notify,
    leaders: RwLock<BTreeMap<GroupId, LeaderInfo>>,
    unreachable: RwLock<BTreeSet<NodeId>>,
    lagging: RwLock<BTreeSet<(GroupId, NodeId)>>,
    readers: RwLock<BTreeMap<GroupId, Arc<PartitionReader>>>,
}

impl Views {
    /// Metadata or leaders changed.
    pub fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Has the cluster's states shown as they come, until the guard is dropped.
    pub fn look(self: &Arc<Views>) -> Looking {
        // While somebody looks, each turn of the core shows what is new: one more need not wake it.
        if self.looking.fetch_add(1, Ordering::SeqCst) == 0 {
            self.looks.notify_one();
        }
        Looking(self.clone())
    }

    /// Whether somebody waits for the next state of the cluster.
    pub fn is_looked_at(&self) -> bool {
        self.looking.load(Ordering::SeqCst) > 0
    }

    /// Returns when somebody begins to.
    pub async fn looked_at(&self) {
        self.looks.notified().await;
    }

    pub fn set_leaders(&self, changed: Vec<LeaderInfo>) {
        let mut leaders = self.leaders.write();
        leaders.extend(changed.into_iter().map(|info| (info.group, info)));
        drop(leaders);
        self.changed();
    }

    pub fn set_unreachable(&self, nodes: BTreeSet<NodeId>) {
        *self.unreachable.write() = nodes;
        self.changed();
    }

    pub fn set_lagging(&self, replicas: BTreeSet<(GroupId, NodeId)>) {
        *self.lagging.write() = replicas;
    }

    pub fn lags(&self, group: GroupId, node: NodeId) -> bool {
        self.lagging.read().contains(&(group, node))
    }

    /// Whether a node is heard of.
    pub fn is_up(&self, node: NodeId) -> bool {
        !self.unreachable.read().contains(&node)
    }

    pub fn reader(&self, group: GroupId) -> Option<Arc<PartitionReader>> {
        self.readers.read().get(&group).cloned()
    }

    pub fn count_records(&self, update: &stream::Update) {
        // Batches of earlier leaders, such as those that are replayed after a start, have been counted before.
        let own = update.committed.iter().filter(|batch| Some(batch.leader_epoch) == update.leader_epoch);
        self.records_led
            .fetch_add(own.map(|batch| batch.last_offset.abs_diff(batch.base_offset) + 1).sum(), Ordering::Relaxed);
    }

    pub fn reader_or_new(&self, group: GroupId) -> Arc<PartitionReader> {
        if let Some(reader) = self.reader(group) {
            return reader;
        }
        let mut readers = self.readers.write();
        readers.entry(group).or_default().clone()
    }

    /// The partition is gone: those who wait on its reader are woken and find it so.
    pub fn remove(&self, group: GroupId) {
        if let Some(reader) = self.readers.write().remove(&group) {
            reader.close();
        }
    }

    pub fn forget_leader(&self, group: GroupId) {
        self.leaders.write().remove(&group);
    }

    fn leader(&self, group: GroupId) -> Option<LeaderInfo> {
        self.leaders.read().get(&group).copied()
    }
}

/// Somebody waits for the next state of the cluster.
pub(crate) struct Looking(Arc<Views>);

impl Drop for Looking {
    fn drop(&mut self) {
        self.0.looking.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A node, as its listeners and operations see it. Clones are handles to the same node.
#[derive(Clone)]
pub struct NodeHandle {
    pub(crate) engines: Engines,
    /// One for each engine.
    pub(crate) queues: Arc<[mpsc::Sender<CoreRequest>]>,
    /// The load behind each queue.
    pub(crate) congestion: Arc<[crate::congestion::Congestion]>,
    pub(crate) views: Arc<Views>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) metadata: watch::Receiver<Arc<Metadata>>,
}

impl NodeHandle {
    /// This node; 0 before it has formed or joined a cluster.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.views.place.get().map_or(NodeId(0), |(node, _)| *node)
    }

    /// Its cluster.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.views.place.get().map_or(ClusterId::default(), |(_, cluster)| *cluster)
    }

    /// The session of this process, as far as this node has applied the cluster's state.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        let (node, process) = (self.me(), self.views.process.get()?);
        let metadata = self.metadata.borrow();
        let mut sessions = metadata.sessions.iter();
        sessions.find(|(_, known)| known.node == node && known.incarnation == *process).map(|(session, _)| *session)
    }

    /// Asks the core. The request is handed over at once, for each group in the order of calls; the answer comes by the deadline.
    pub fn request(&self, target: Target, deadline: Mono, request: Request) -> PendingReply {
        let (reply, answer) = PendingReply::channel();
        let engine = self.engines.of_request(target, &request);
        let runs = engine != self.engines.volumes() || self.views.runs_volumes.load(Ordering::Relaxed);
        let queue = &self.queues[if runs { engine.0 } else { 0 }];
        // A closed queue drops the sender, which answers that the node is stopping.
        if let Err(mpsc::error::TrySendError::Full(refused)) =
            queue.try_send(CoreRequest { deadline, target, request, reply })
        {
            let message = "this node has too many requests in progress: try again later".into();
            let _ = refused.reply.send(Err(RequestError { code: ErrorCode::Busy, message, leader: None }));
        }
        answer
    }

    /// The same with a deadline from now.
    pub fn request_within(&self, within: Millis, target: Target, request: Request) -> PendingReply {
        self.request(target, Clock.now().mono.plus(within), request)
    }

    /// The cluster's state, as far as this node has applied it: of now, or, where keys changed that no read was answered with,
    /// of up to a tick ago.
    #[must_use]
    pub fn metadata(&self) -> Arc<Metadata> {
        self.metadata.borrow().clone()
    }

    /// The first state that the core gives out with more than `applied` in it; `None`: the node is stopping.
    pub(crate) async fn metadata_after(&self, applied: u64) -> Option<Arc<Metadata>> {
        let mut view = self.metadata.clone();
        let later = |metadata: &Arc<Metadata>| metadata.applied > applied;
        if let Some(there) = Some(view.borrow().clone()).filter(later) {
            return Some(there);
        }
        let _looking = self.views.look();
        view.wait_for(later).await.ok().map(|metadata| metadata.clone())
    }

    /// Who leads a group, if this node knows, and the highest term it knows of.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<LeaderInfo> {
        self.views.leader(group)
    }

    pub(crate) fn tiers(&self) -> Option<Arc<workers::Tiers>> {
        self.views.tiers.get()?.upgrade()
    }

    /// The reader of a partition that has a replica here.
    #[must_use]
    pub fn reader(&self, group: GroupId) -> Option<Arc<PartitionReader>> {
        self.views.reader(group)
    }
}
