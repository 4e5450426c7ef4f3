//! This process as the workers see it: the core, the clock, tasks, and streams to other nodes.

use std::io;
use std::sync::Arc;

use base::{ClusterId, GroupId, Incarnation, NodeId};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt, unfold};
use tokio::runtime::Handle;
use transport::Transport;
use workers::{Context, Services, Stream};

use crate::handle::NodeHandle;
use crate::observe::Clock;

struct Process {
    handle: NodeHandle,
    transport: Transport,
    runtime: Handle,
}

/// Makes the workers' context, and passes the streams of other nodes to this node's services.
pub(crate) fn connect(handle: &NodeHandle, transport: &Transport) -> Services {
    let process = Process { handle: handle.clone(), transport: transport.clone(), runtime: Handle::current() };
    let context = Context {
        clock: Arc::new(Clock),
        core: Arc::new(handle.clone()),
        node: Arc::new(process),
        random: Arc::new(handle.clone()),
    };
    let services = Services::new(context);
    let accepting = services.clone();
    transport.accept_streams(move |from, stream| accepting.accept(from, Box::new(stream)));
    services
}

impl workers::ports::Node for Process {
    fn cluster(&self) -> ClusterId {
        self.handle.cluster()
    }

    fn incarnation(&self) -> Incarnation {
        *self.handle.views.process.get().expect("workers start once the node has its place in a cluster")
    }

    fn leading_term(&self, group: GroupId) -> Option<u64> {
        let info = self.handle.leader(group)?;
        (info.leader == Some(self.handle.me())).then_some(info.term)
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.handle.views.is_up(node)
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let changes = self.handle.views.changes.subscribe();
        unfold(changes, |mut changes| async { changes.changed().await.ok().map(|()| ((), changes)) }).boxed()
    }

    fn relays_for(&self, node: NodeId) -> Vec<NodeId> {
        self.handle.views.relays.read().to(node)
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move { Ok(Box::new(self.transport.open_stream(node).await?) as Stream) })
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.runtime.spawn_blocking(work);
    }
}
