//! A learner asks distant nodes through three voters, in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::task::Poll;

use base::{ClusterId, ErrorCode, GroupId, Incarnation, Millis, Mono, NodeId, Now};
use engine::{Outcome, Reply, Request, Target};
use futures::future::{BoxFuture, join_all, pending, poll_fn, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use metadata::Metadata;
use parking_lot::Mutex;
use ports::{GetMetrics, Hosts};

use crate::testing::TestNode;
use crate::{Context, Services, Stream};

/// In the order in which the learner tries them.
const VOTERS: [u64; 3] = [1, 2, 3];
const LEARNER: u64 = 6;
const DISTANT: [u64; 2] = [4, 5];
const DEADLINE: Mono = Mono(5_000_000_000);

#[derive(Default)]
struct World {
    now: Mono,
    services: BTreeMap<u64, Services>,
    tasks: Vec<(u64, BoxFuture<'static, ()>)>,
    /// Their tasks do not run, which no other node has noticed.
    hanging: BTreeSet<u64>,
    /// The first does not hear the second.
    unheard: BTreeSet<(u64, u64)>,
    /// The nodes to which the learner has opened streams.
    called: Vec<u64>,
}

struct Member(u64, Arc<Mutex<World>>);

impl crate::ports::Node for Member {
    fn cluster(&self) -> ClusterId {
        ClusterId::default()
    }

    fn incarnation(&self) -> Incarnation {
        Incarnation(1)
    }

    fn leading_term(&self, _: GroupId) -> Option<u64> {
        None
    }

    fn is_up(&self, node: NodeId) -> bool {
        !self.1.lock().unheard.contains(&(self.0, node.0))
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        futures::stream::pending().boxed()
    }

    fn relays_for(&self, _: NodeId) -> Vec<NodeId> {
        VOTERS.map(NodeId).to_vec()
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'_, io::Result<Stream>> {
        let (near, far) = tokio::io::duplex(1 << 10);
        self.1.lock().called.extend((self.0 == LEARNER).then_some(node.0));
        let services = self.1.lock().services[&node.0].clone();
        services.accept(NodeId(self.0), Box::new(far));
        ready(Ok(Box::new(near) as Stream)).boxed()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.1.lock().tasks.push((self.0, task));
    }

    fn spawn_blocking(&self, _: Box<dyn FnOnce() + Send>) {}
}

impl ports::Core for Member {
    fn me(&self) -> NodeId {
        NodeId(self.0)
    }

    /// The reply names the node whose core has sent the request.
    fn request(&self, _: Target, _: Mono, _: Request) -> BoxFuture<'static, Outcome> {
        ready(Ok(Reply::ReadPoint { index: self.0 })).boxed()
    }

    fn metadata(&self) -> Arc<Metadata> {
        Arc::default()
    }

    fn metadata_after(&self, _: u64) -> BoxFuture<'static, Arc<Metadata>> {
        pending().boxed()
    }
}

impl rpc::Clock for Member {
    fn now(&self) -> Now {
        Now { mono: self.1.lock().now, ..Now::default() }
    }

    fn sleep_until(&self, deadline: Mono) -> BoxFuture<'static, ()> {
        let world = self.1.clone();
        poll_fn(move |task| {
            task.waker().wake_by_ref();
            if world.lock().now >= deadline { Poll::Ready(()) } else { Poll::Pending }
        })
        .boxed()
    }
}

struct Cluster(Arc<Mutex<World>>);

/// The answers of the distant nodes, the tenths of a second that they took, and whom the learner has called.
type Round = (Vec<Result<u64, ErrorCode>>, u64, Vec<u64>);

impl Cluster {
    /// Each node answers with its id, after `work`.
    fn new(work: Millis) -> Cluster {
        let world = Arc::new(Mutex::new(World::default()));
        for id in 1..=LEARNER {
            let member = Arc::new(Member(id, world.clone()));
            let context =
                Context { clock: member.clone(), core: member.clone(), node: member, random: TestNode::new() };
            let services = Services::new(context.clone());
            services.answer(move |_: GetMetrics| {
                context.clock.sleep_until(context.deadline(work)).map(move |()| Ok(id.to_string()))
            });
            world.lock().services.insert(id, services);
        }
        Cluster(world)
    }

    fn learner(&self) -> Services {
        self.0.lock().services[&LEARNER].clone()
    }

    fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            if let Some(output) = work.as_mut().now_or_never() {
                return output;
            }
            let mut tasks = std::mem::take(&mut self.0.lock().tasks);
            let hanging = self.0.lock().hanging.clone();
            tasks.retain_mut(|(node, task)| hanging.contains(node) || task.now_or_never().is_none());
            let mut world = self.0.lock();
            world.tasks.extend(tasks);
            world.now = world.now.plus(Millis(1));
        }
    }

    fn ask(&self) -> Round {
        let learner = self.learner();
        let began = self.0.lock().now;
        let ask = async |node| {
            let question = GetMetrics { groups_max: 0, is_summary: None };
            let answer = <dyn Hosts>::call(&learner, NodeId(node), DEADLINE, question).await;
            answer.map(|id| id.parse().expect("an id")).map_err(|error| error.code)
        };
        let answers = self.run(join_all(DISTANT.map(&ask)));
        let mut world = self.0.lock();
        (answers, world.now.since(began).0 / 100, std::mem::take(&mut world.called))
    }
}

#[test]
fn a_slow_answer_is_asked_for_once() {
    assert_eq!(Cluster::new(Millis(3_000)).ask(), (vec![Ok(4), Ok(5)], 30, vec![1, 1]));
}

#[test]
fn a_voter_that_hangs_delays_only_the_first_round() {
    let cluster = Cluster::new(Millis(0));
    cluster.0.lock().hanging = [1].into();
    assert_eq!(cluster.ask(), (vec![Ok(4), Ok(5)], 6, vec![1, 1, 2, 2]));
    assert_eq!(cluster.ask(), (vec![Ok(4), Ok(5)], 0, vec![2, 2]));
}

#[test]
fn a_node_that_hangs_fails_alone() {
    let cluster = Cluster::new(Millis(0));
    cluster.0.lock().hanging = [4].into();
    assert_eq!(cluster.ask(), (vec![Err(ErrorCode::DeadlineExceeded), Ok(5)], 50, vec![1, 1]));
}

#[test]
fn a_cut_between_a_voter_and_a_node_does_not_hide_the_node() {
    let cluster = Cluster::new(Millis(0));
    cluster.0.lock().unheard = [(1, 4)].into();
    assert_eq!(cluster.ask(), (vec![Ok(4), Ok(5)], 0, vec![1, 1, 2]));
}

#[test]
fn a_node_that_is_down_is_refused_at_once_and_not_dialled() {
    let cluster = Cluster::new(Millis(0));
    cluster.0.lock().unheard = [1, 2, 3, LEARNER].map(|node| (node, 4)).into();
    assert_eq!(cluster.ask(), (vec![Err(ErrorCode::Unreachable), Ok(5)], 0, vec![1, 1]));
}

#[test]
fn without_any_voter_nodes_are_asked_directly() {
    let cluster = Cluster::new(Millis(0));
    cluster.0.lock().unheard = VOTERS.map(|voter| (LEARNER, voter)).into();
    assert_eq!(cluster.ask(), (vec![Ok(4), Ok(5)], 0, vec![4, 5]));
}

#[test]
fn only_questions_reach_a_core_through_a_voter() {
    let cluster = Cluster::new(Millis(0));
    let sender = |request| cluster.run(cluster.learner().ask_core(NodeId(4), DEADLINE, request));
    assert_eq!(sender(Request::Status), Ok(Reply::ReadPoint { index: 1 }));
    assert_eq!(sender(Request::StepDown), Ok(Reply::ReadPoint { index: LEARNER }));
}
