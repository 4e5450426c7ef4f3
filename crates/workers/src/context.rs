//! A worker's view of its node: time, tasks, the cluster's state, and requests to the core.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis, Mono, NodeId, Now};
use bytes::Bytes;
use engine::{Acks, PartitionBatches, Produce, ReadPartition, Reply, Request, Target};
use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::{FutureExt, StreamExt};
use metadata::{Command, CommandResult, Metadata};
use ports::{Core, Random};
use rpc::Clock;

use crate::limits::STATE_ANSWER_WITHIN;
use crate::ports::Node;
use crate::{Failure, Result};

const READY_PAUSE_MIN: Millis = Millis(10);
const READY_PAUSE_MAX: Millis = Millis(1_000);

/// The ports that every worker uses.
#[derive(Clone)]
pub struct Context {
    pub clock: Arc<dyn Clock>,
    pub core: Arc<dyn Core>,
    pub node: Arc<dyn Node>,
    pub random: Arc<dyn Random>,
}

/// Returns the result of the future that ends first, and drops the other. If both are ready, `first` wins.
pub(crate) async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    match select(pin!(first), pin!(second)).await {
        Either::Left((output, _)) | Either::Right((output, _)) => output,
    }
}

/// Waits until the core reports that the node is ready.
pub async fn until_ready(core: &dyn Core, clock: &dyn Clock) {
    let began = clock.now().mono;
    loop {
        match core.request(Target::Here, clock.now().mono.plus(STATE_ANSWER_WITHIN), Request::Status).await {
            Ok(Reply::Status(status)) if status.ready => return,
            _ => {
                let now = clock.now().mono;
                clock.sleep_until(now.plus(ready_pause(now.since(began)))).await;
            }
        }
    }
}

/// A status visits every peer and replica. Asking often would slow down just the nodes that are slow to start.
fn ready_pause(waited: Millis) -> Millis {
    Millis(waited.0 / 10).clamp(READY_PAUSE_MIN, READY_PAUSE_MAX)
}

impl Context {
    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }

    pub(crate) fn deadline(&self, within: Millis) -> Mono {
        self.now().mono.plus(within)
    }

    pub(crate) fn elapsed(&self, since: Mono) -> Millis {
        self.now().mono.since(since)
    }

    pub(crate) async fn sleep(&self, duration: Millis) {
        self.clock.sleep_until(self.deadline(duration)).await;
    }

    /// `None` if `work` takes longer than `within`.
    pub(crate) async fn timeout<T>(&self, within: Millis, work: impl Future<Output = T>) -> Option<T> {
        race(work.map(Some), self.sleep(within).map(|()| None)).await
    }

    /// Starts `work` as a task. It runs to its end even if the returned future is dropped.
    pub(crate) fn run_to_end<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<T>> + use<T, F> {
        let (sender, receiver) = oneshot::channel();
        self.node.spawn(work.map(|outcome| drop(sender.send(outcome))).boxed());
        receiver.map(|outcome| outcome.map_err(|_| task_panicked())?)
    }

    /// Runs a long computation where it holds up no other task.
    pub(crate) async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let (sender, receiver) = oneshot::channel();
        self.node.spawn_blocking(Box::new(|| drop(sender.send(work()))));
        receiver.await.map_err(|_| task_panicked())
    }

    pub(crate) fn me(&self) -> NodeId {
        self.core.me()
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.node.is_up(node)
    }

    /// The cluster's state as far as this node has applied it. It may be old, and after a start even empty.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.core.metadata()
    }

    /// The cluster's state with everything that was committed before the call.
    pub(crate) async fn latest(&self, within: Millis) -> Result<Arc<Metadata>> {
        self.request(within, Target::Here, Request::Barrier).await?;
        Ok(self.metadata())
    }

    /// Calls `look` now and after each change of state, leaders or reachability, until it finds something.
    pub(crate) async fn wait_for<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        let mut changes = self.node.changes();
        loop {
            if let Some(found) = look() {
                return found;
            }
            if changes.next().await.is_none() {
                // The node is stopping.
                return pending().await;
            }
        }
    }

    /// Waits until this node's copy of the cluster's state meets `condition`.
    pub(crate) async fn until(&self, condition: impl Fn(&Metadata) -> bool) {
        self.wait_for(|| condition(&self.metadata()).then_some(())).await;
    }

    pub(crate) async fn request(&self, within: Millis, target: Target, request: Request) -> Result<Reply> {
        Ok(self.core.request(target, self.deadline(within), request).await?)
    }

    /// Has a command applied. A refusal is an error. On success, this node's state shows the command's effect.
    pub(crate) async fn commit(&self, within: Millis, command: Command) -> Result<CommandResult> {
        match self.request(within, Target::Leader(GroupId::META), Request::Command(command)).await? {
            Reply::Command { result, .. } => Ok(result),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    /// The Raft group of a topic with one partition.
    pub(crate) fn only_partition(&self, topic: &str) -> Result<GroupId> {
        let group = self.metadata().topics.get(topic).and_then(|record| record.partitions.first().copied());
        group.ok_or_else(|| Failure::new(ErrorCode::NotFound, format!("there is no topic {topic}")))
    }

    /// Appends a batch. On success, a majority has it on disk.
    pub(crate) async fn produce(&self, within: Millis, group: GroupId, batch: Bytes) -> Result<()> {
        let produce = Produce { group, acks: Acks::All, batches: vec![batch] };
        self.request(within, Target::Leader(group), Request::Produce(produce)).await.map(drop)
    }

    /// Reads batches from the leader of a partition.
    pub(crate) async fn read_partition(&self, within: Millis, read: ReadPartition) -> Result<PartitionBatches> {
        match self.request(within, Target::Leader(read.group), Request::ReadPartition(read)).await? {
            Reply::PartitionBatches(batches) => Ok(batches),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    /// The name of a member, or the id of a node that is none.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.metadata().name_of(node, &node.to_string()).to_owned()
    }
}

fn task_panicked() -> Failure {
    Failure::new(ErrorCode::Internal, "a task of this node panicked")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_slow_to_start_is_asked_ever_more_rarely() {
        let pauses = [0, 100, 2_000, 60_000].map(|waited| ready_pause(Millis(waited)).0);
        assert_eq!(pauses, [10, 10, 200, 1_000]);
    }
}
