//! Attached Erlang clusters: holds the connections that are assigned to this node, samples, and answers operations.

mod connection;
mod events;
pub(crate) mod metrics;
mod requests;
mod sampler;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{ErrorCode, Millis, Wall};
use beam::Sample;
use engine::{Request, RequestError, Target};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::{Attachment, BeamChange, Command, Metadata};
use runtime::{Clock, Supervisor};

use self::connection::Connection;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::services::Services;
use crate::vault::Vault;

/// For each request to muster's own cluster.
const REQUEST_WITHIN: Millis = Millis(5_000);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The attachments that this node holds, by their epochs. No two attachments share an epoch.
#[derive(Default)]
pub(crate) struct Holdings(Mutex<BTreeMap<u64, Arc<Held>>>);

impl Holdings {
    /// The most serious problems in the last sample of each attachment that has one.
    pub fn problems(&self) -> BTreeMap<String, Vec<String>> {
        const REPORTED_MAX: usize = 3;
        let of = |held: &Arc<Held>| {
            let (_, sample) = lock(&held.latest).clone()?;
            let problems = beam::Status::of(&sample).problems.into_iter().take(REPORTED_MAX);
            Some((held.name.clone(), problems.map(|problem| problem.reason).collect()))
        };
        lock(&self.0).values().filter_map(of).collect()
    }
}

/// An attachment during one epoch.
struct Held {
    name: String,
    epoch: u64,
    connection: Connection,
    latest: Mutex<Option<(Wall, Arc<Sample>)>>,
    outcomes: requests::Outcomes,
}

#[derive(Clone)]
struct Holder {
    handle: NodeHandle,
    vault: Vault,
}

pub(crate) fn serve(
    handle: &NodeHandle,
    vault: &Vault,
    services: &Services,
    tree: &Supervisor,
) -> Result<(), NodeError> {
    let holder = Holder { handle: handle.clone(), vault: vault.clone() };
    requests::serve(&holder, services);
    crate::tasks::start(tree, "beam", async move {
        tokio::join!(holder.follow_assignments(), holder.replace_holders(), holder.adopt_unreached());
        Ok(())
    })
}

impl Holder {
    async fn follow_assignments(&self) {
        let (mut states, mut running, mut tasks) =
            (self.handle.metadata.clone(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            let attachments = states.borrow_and_update().attachments.clone();
            for (name, attachment) in &attachments {
                if attachment.holder == self.handle.me() && running.insert(attachment.epoch) {
                    tasks.push(self.hold(name.clone(), attachment.epoch));
                }
            }
            tokio::select! {
                Ok(()) = states.changed() => {}
                Some(epoch) = tasks.next() => drop(running.remove(&epoch)),
                else => return,
            }
            self.release();
        }
    }

    /// Samples until the epoch is over, and returns it.
    async fn hold(&self, name: String, epoch: u64) -> u64 {
        tokio::select! {
            () = async { sampler::run(self, &*self.acquire(&name, epoch).await).await } => {}
            () = self.until(|metadata| self.assigned(metadata, &name, epoch).is_err()) => {}
        }
        epoch
    }

    /// Waits for the current state, because a restarted node replays assignments that are long over, and for the keys.
    async fn acquire(&self, name: &str, epoch: u64) -> Arc<Held> {
        let mut warned = false;
        loop {
            match self.latest().await.map(|_| self.held(name, epoch)) {
                Ok(Ok(held)) => return held,
                Ok(Err(error)) if error.code != ErrorCode::StaleEpoch && !std::mem::replace(&mut warned, true) => {
                    tracing::warn!(cluster = name, error = error.message, "cannot connect to this Erlang cluster yet");
                }
                _ => {}
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Set up by whoever needs it first: the sampler or a request.
    fn held(&self, name: &str, epoch: u64) -> Result<Arc<Held>, RequestError> {
        let mut holdings = lock(&self.handle.views.beam.0);
        let metadata = self.handle.metadata();
        let attachment = self.assigned(&metadata, name, epoch)?;
        if let Some(held) = holdings.get(&epoch) {
            return Ok(held.clone());
        }
        let held = Arc::new(Held {
            name: name.to_owned(),
            epoch,
            connection: self.connect(name, &attachment.settings, &attachment.nodes)?,
            latest: Mutex::default(),
            outcomes: requests::Outcomes::default(),
        });
        holdings.insert(epoch, held.clone());
        Ok(held)
    }

    /// Closes the connections of past epochs, which ends their requests and traces.
    fn release(&self) {
        let mut holdings = lock(&self.handle.views.beam.0);
        let metadata = self.handle.metadata();
        for (_, held) in holdings.extract_if(.., |epoch, held| self.assigned(&metadata, &held.name, *epoch).is_err()) {
            held.connection.cluster.close();
        }
    }

    fn assigned<'m>(&self, metadata: &'m Metadata, name: &str, epoch: u64) -> Result<&'m Attachment, RequestError> {
        let own = metadata.attachments.get(name).filter(|it| it.epoch == epoch && it.holder == self.handle.me());
        own.ok_or_else(|| refusal(ErrorCode::StaleEpoch, format!("the connections to {name} have moved; try again")))
    }

    /// Never returns once the core has ended.
    async fn until(&self, condition: impl Fn(&Metadata) -> bool) {
        let ended = self.handle.metadata.clone().wait_for(|metadata| condition(metadata)).await.is_err();
        if ended {
            std::future::pending().await
        }
    }

    async fn latest(&self) -> Result<Arc<Metadata>, RequestError> {
        self.handle.request_within(REQUEST_WITHIN, Target::Here, Request::Barrier).await?;
        Ok(self.handle.metadata())
    }

    async fn commit(&self, name: &str, change: BeamChange) -> Result<(), RequestError> {
        let command = Command::ChangeBeam { name: name.to_owned(), change };
        self.handle.commit(Clock.now().mono.plus(REQUEST_WITHIN), command).await.map(drop)
    }
}

fn refusal(code: ErrorCode, message: impl Into<String>) -> RequestError {
    RequestError { code, message: message.into(), leader: None }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
