//! A node whose state a test sets. It has no core, no peers and no time; the simulator has those.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use base::{ClusterId, GroupId, Incarnation, Mono, NodeId, Now};
use engine::{Reply, Request, RequestError, Target};
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, pending};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use metadata::Metadata;
use parking_lot::Mutex;

use crate::{Context, Stream};

#[derive(Default)]
pub struct State {
    pub metadata: Metadata,
    pub leading_term: Option<u64>,
    watchers: Vec<mpsc::Sender<()>>,
    requests: VecDeque<Asked>,
}

/// A request to the core, which the test answers.
pub struct Asked {
    pub request: Request,
    pub answer: oneshot::Sender<Reply>,
}

pub struct TestNode(Mutex<State>);

impl TestNode {
    pub fn new() -> Arc<TestNode> {
        Arc::new(TestNode(Mutex::default()))
    }

    pub fn context(self: &Arc<Self>) -> Context {
        Context { clock: self.clone(), core: self.clone(), node: self.clone(), random: self.clone() }
    }

    pub fn next_request(&self) -> Option<Asked> {
        self.0.lock().requests.pop_front()
    }

    pub fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        for watcher in &mut state.watchers {
            let _ = watcher.try_send(());
        }
    }
}

impl crate::ports::Node for TestNode {
    fn cluster(&self) -> ClusterId {
        ClusterId::default()
    }

    fn incarnation(&self) -> Incarnation {
        Incarnation(1)
    }

    fn leading_term(&self, _: GroupId) -> Option<u64> {
        self.0.lock().leading_term
    }

    fn is_up(&self, _: NodeId) -> bool {
        true
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let (watcher, changes) = mpsc::channel(0);
        self.0.lock().watchers.push(watcher);
        changes.boxed()
    }

    fn relays_for(&self, _: NodeId) -> Vec<NodeId> {
        Vec::new()
    }

    fn connect(&self, _: NodeId) -> BoxFuture<'_, io::Result<Stream>> {
        pending().boxed()
    }

    fn spawn(&self, _: BoxFuture<'static, ()>) {}

    fn spawn_blocking(&self, _: Box<dyn FnOnce() + Send>) {}
}

impl ports::Core for TestNode {
    fn me(&self) -> NodeId {
        NodeId(1)
    }

    fn request(&self, _: Target, _: Mono, request: Request) -> BoxFuture<'static, Result<Reply, RequestError>> {
        let (answer, answered) = oneshot::channel();
        self.0.lock().requests.push_back(Asked { request, answer });
        answered.map(|reply| Ok(reply.expect("the test answers"))).boxed()
    }

    fn metadata(&self) -> Arc<Metadata> {
        Arc::new(self.0.lock().metadata.clone())
    }

    fn metadata_after(&self, _: u64) -> BoxFuture<'static, Arc<Metadata>> {
        pending().boxed()
    }
}

impl ports::Random for TestNode {
    fn fill(&self, _: &mut [u8]) -> Result<(), RequestError> {
        Ok(())
    }
}

impl rpc::Clock for TestNode {
    fn now(&self) -> Now {
        Now::default()
    }

    fn sleep_until(&self, _: Mono) -> BoxFuture<'static, ()> {
        pending().boxed()
    }
}
