//! The owner of a replicated volume. It moves its guest from node to node without stopping the old one, and has
//! the volume grown, copied, restored and converted meanwhile.

mod guest;

use std::collections::BTreeMap;
use std::pin::pin;

use base::{ErrorCode, GroupId};
use compute::{VolumeChange, VolumeGrant, VolumeRecord};
use engine::{Reply, Request};
use futures::future::{Either, select};
use futures::{FutureExt, TryFutureExt};
use metadata::{Command, CommandResult, OnceKey};
use workers::ports::Node;

use self::guest::Guest;
use super::Client;
use crate::check::background::volumes::{SERVED, SNAPSHOTS, Value};

pub const NAME: &str = "database";
const SNAPSHOT: &str = "earlier";

struct Owner {
    client: Client,
    guests: u64,
    snapshot: BTreeMap<u64, Value>,
}

pub async fn run(client: Client) {
    let mut owner = Owner { client, guests: 0, snapshot: BTreeMap::new() };
    while !owner.client.is_closing() {
        match owner.client.state().volumes.get(NAME).cloned() {
            Some(volume) if volume.group().is_some() => owner.act(&volume).await,
            other => owner.replicate(other).await,
        }
    }
    owner.stop_guests().await;
}

/// Reads a volume that no guest writes. It is `None` if that fails.
pub async fn content(client: &Client, group: GroupId) -> Option<BTreeMap<u64, Value>> {
    let (outside, grant) = (client.0.clone(), VolumeGrant { volume: 0, group, revision: u64::MAX, writes: false });
    let read = client.on_some_node(move |node| {
        Guest::attach(outside, node.services.context.clone(), grant).and_then(Guest::content)
    });
    match select(pin!(read), pin!(client.pause(10_000, 10_000))).await {
        Either::Left((content, _)) => content?.ok(),
        Either::Right(_) => None,
    }
}

impl Owner {
    fn volume(&self) -> Option<VolumeRecord> {
        self.client.state().volumes.get(NAME).cloned()
    }

    /// Usually three, if there are so many nodes.
    fn replicas(&self) -> u8 {
        let wanted = [2, 3, 3, 3, 3, 5][self.client.below(6) as usize];
        self.client.state().staying().count().clamp(2, wanted) as u8
    }

    /// Takes a step towards a replicated volume.
    async fn replicate(&mut self, volume: Option<VolumeRecord>) {
        self.client.pause(100, 300).await;
        let Some(node) = self.client.some_member() else { return };
        let is_alone = self.client.state().staying().count() < 2;
        match volume {
            None => {
                self.client.lock().volume.restore(&BTreeMap::new());
                self.change(VolumeChange::Create { node, size_mib: 16, owner: None, replicas: Some(self.replicas()) })
                    .await
            }
            Some(volume) if is_alone || volume.succeeded.is_none() || self.client.state().volume_is_lost(&volume) => {
                self.change(VolumeChange::Delete).await
            }
            Some(_) => self.change(VolumeChange::Convert { replicas: self.replicas(), node }).await,
        };
    }

    async fn act(&mut self, volume: &VolumeRecord) {
        self.start_guest(volume).await;
        self.client.pause(50, 2_000).await;
        let Some(node) = self.client.some_member().filter(|_| !self.client.lock().calm) else { return };
        match (self.client.below(16), volume.snapshot(SNAPSHOT).is_none()) {
            (0, _) if self.change(VolumeChange::Grow(volume.size_mib + 1)).await => self.client.acted("volumes grown"),
            (1, _) if self.change(VolumeChange::Convert { replicas: self.replicas(), node }).await => {
                self.client.acted("replicas of volumes changed");
            }
            (2..5, true) => self.take_snapshot().await,
            (2, false) => drop(self.change(VolumeChange::DeleteSnapshot(SNAPSHOT.into())).await),
            (3 | 4, false) => {
                self.stop_guests().await;
                if self.change(VolumeChange::Restore(SNAPSHOT.into())).await {
                    self.client.lock().volume.restore(&self.snapshot);
                    self.client.acted("volumes restored");
                }
            }
            (5, _) => {
                self.stop_guests().await;
                for node in [node].into_iter().chain(self.client.some_member()) {
                    if self.change(VolumeChange::Convert { replicas: 1, node }).await {
                        self.client.acted("volumes made local or moved");
                    }
                }
            }
            _ => {}
        }
    }

    fn grant(&mut self, group: GroupId, writes: bool) -> VolumeGrant {
        self.guests += 1;
        VolumeGrant { volume: 0, group, revision: self.guests, writes }
    }

    async fn start_guest(&mut self, volume: &VolumeRecord) {
        let grant = self.grant(volume.group().expect("it is replicated"), true);
        let outside = self.client.0.clone();
        let start = self.client.on_some_node(move |node| async move {
            node.port.spawn(
                Guest::attach(outside, node.services.context.clone(), grant).and_then(Guest::work).map(drop).boxed(),
            );
        });
        start.await;
    }

    /// Runs a guest on some node, until one gets to its end.
    async fn visit<T: Send + 'static, F>(&mut self, group: GroupId, writes: bool, work: fn(Guest) -> F) -> T
    where
        F: Future<Output = workers::Result<T>> + Send + 'static,
    {
        loop {
            let record = self.client.state().partitions.get(&group).cloned();
            self.client
                .with(|outside| outside.awaited.insert(SERVED, format!("group {group} cannot be read: {record:?}")));
            let grant = self.grant(group, writes);
            let outside = self.client.0.clone();
            let visit = self
                .client
                .on_some_node(move |node| Guest::attach(outside, node.services.context.clone(), grant).and_then(work));
            if let Some(Ok(outcome)) = visit.await {
                self.client.with(|outside| outside.awaited.remove(SERVED));
                return outcome;
            }
        }
    }

    /// A last guest fences the others, and settles what they have left.
    async fn stop_guests(&mut self) {
        if let Some(group) = self.volume().and_then(|volume| volume.group()) {
            self.visit(group, true, |guest| async move { guest.verify().await }).await;
        }
    }

    async fn take_snapshot(&mut self) {
        let since = self.client.lock().volume.moment();
        self.change(VolumeChange::Snapshot(SNAPSHOT.into())).await;
        self.snapshot.clear();
        if let Some(group) = self.volume().and_then(|volume| volume.snapshot(SNAPSHOT)?.group) {
            self.snapshot = self.visit(group, false, Guest::content).await;
            self.client.acted("snapshots compared");
        }
        self.client.with(|outside| {
            let verdict = outside.volume.check_copy(since, &self.snapshot);
            outside.check(SNAPSHOTS, verdict);
        });
    }

    /// Returns whether the change has succeeded.
    async fn change(&self, change: VolumeChange) -> bool {
        let client = &self.client;
        let key = OnceKey(u128::from(client.below(u64::MAX)).to_le_bytes());
        let command = Command::Once { key, command: Box::new(Command::ChangeVolume { name: NAME.into(), change }) };
        let task = loop {
            let request = Request::Command(command.clone());
            match client.on_some_node(|node| async move { node.port.ask(GroupId::META, request).await }).await {
                Some(Ok(Reply::Command { result: CommandResult::VolumeTask { task }, .. })) => break task,
                Some(Ok(_)) => return false,
                Some(Err(error)) if matches!(error.code, ErrorCode::FailedPrecondition | ErrorCode::NotFound) => {
                    return false;
                }
                _ => client.pause(20, 100).await,
            }
        };
        let pending = |state: &metadata::Metadata| {
            let volume = state
                .volumes
                .get(NAME)
                .filter(|it| it.task.as_ref().is_some_and(|it| it.id == task) && !state.volume_is_lost(it))?;
            Some(format!("its task does not end: {volume:?}"))
        };
        client.eventually(SERVED, |outside| pending(&outside.state)).await;
        client.with(|outside| outside.volume.succeeded.contains(&task))
    }
}
