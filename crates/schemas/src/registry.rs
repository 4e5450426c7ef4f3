//! Carries out requests: reads the tables, plans, proposes, and starts over if another change came first.

use std::sync::Arc;
use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, Millis};
use futures::future::BoxFuture;
use metadata::{Command, CommandResult, Metadata};
use tokio::sync::Semaphore;

use crate::limits::{SCHEMA_BY_ID_WAIT, SCHEMA_CHECKS_MAX};
use crate::worker::Workers;
use crate::{Code, Error, Plan, Request, plan};

/// What the registry needs of its node.
pub trait Cluster: Send + Sync {
    /// The cluster's state, as far as this node has applied it.
    fn metadata(&self) -> Arc<Metadata>;
    /// Returns once [`Cluster::metadata`] contains all that was committed before the call.
    fn barrier(&self, within: Millis) -> BoxFuture<'static, Result<(), Error>>;
    /// Has a command applied. It is durable on return.
    fn propose(&self, within: Millis, command: Command) -> BoxFuture<'static, Result<CommandResult, Error>>;
}

/// The schema registry of one node.
pub struct Registry {
    cluster: Box<dyn Cluster>,
    workers: Arc<Workers>,
    /// For requests that carry a schema, ...
    checks: Arc<Semaphore>,
    /// ... and for the others, which do not wait behind those.
    others: Arc<Semaphore>,
}

impl Registry {
    pub fn new(cluster: impl Cluster + 'static) -> Registry {
        let permits = || Arc::new(Semaphore::new(SCHEMA_CHECKS_MAX));
        Registry { cluster: Box::new(cluster), workers: Arc::default(), checks: permits(), others: permits() }
    }

    /// The body of the answer, within [`REQUEST_DEADLINE_DEFAULT`].
    ///
    /// # Errors
    /// After one with status 500, a change may or may not have been made.
    pub async fn answer(&self, request: Request) -> Result<String, Error> {
        let answer = tokio::time::timeout(Duration::from_millis(REQUEST_DEADLINE_DEFAULT.0), self.carry_out(&request));
        answer.await.map_err(|_| Code::Timeout.because("Operation timed out: the cluster has no leader, or is busy"))?
    }

    /// Takes something over from another registry.
    ///
    /// # Errors
    /// If it is invalid, or its id or version has another meaning here.
    pub async fn import(&self, import: &crate::Import) -> Result<(), Error> {
        loop {
            let store = self.cluster.metadata().schemas.clone();
            let seen = store.revision;
            let import = import.clone();
            let workers = self.workers.clone();
            let planned = tokio::task::spawn_blocking(move || import.plan(&store, &|check| workers.check(check))).await;
            let Some(change) = planned.map_err(|error| Code::Store.because(error.to_string()))?? else { return Ok(()) };
            match self.cluster.propose(REQUEST_DEADLINE_DEFAULT, Command::ChangeSchemas { seen, change }).await? {
                CommandResult::Refused { code: ErrorCode::StaleEpoch, .. } => {
                    self.cluster.barrier(REQUEST_DEADLINE_DEFAULT).await?
                }
                CommandResult::Refused { code, message } => return Err(Error::of_cluster(code, &message)),
                _ => return Ok(()),
            }
        }
    }

    /// Whether this node knows the version, even as a deleted one.
    #[must_use]
    pub fn has_version(&self, subject: &str, version: u32) -> bool {
        self.cluster.metadata().schemas.subjects.get(subject).is_some_and(|it| it.versions.contains_key(&version))
    }

    async fn carry_out(&self, request: &Request) -> Result<String, Error> {
        if is_by_id(request) {
            // An id never changes its meaning, so consumers can go on without a leader. Only "not found" needs one.
            let current = self.cluster.barrier(SCHEMA_BY_ID_WAIT).await.is_ok();
            let found = self.plan(request).await;
            if current || found.is_ok() {
                return found.map(|(_, plan)| plan.body(&CommandResult::Done));
            }
        }
        loop {
            self.cluster.barrier(REQUEST_DEADLINE_DEFAULT).await?;
            let (seen, mut plan) = self.plan(request).await?;
            let Some(change) = plan.change.take() else { return Ok(plan.body(&CommandResult::Done)) };
            let command = Command::ChangeSchemas { seen, change }.sent_by(request.caller.identity.guest());
            match self.cluster.propose(REQUEST_DEADLINE_DEFAULT, command).await? {
                CommandResult::Refused { code: ErrorCode::StaleEpoch, .. } => {}
                CommandResult::Refused { code, message } => return Err(Error::of_cluster(code, &message)),
                result => return Ok(plan.body(&result)),
            }
        }
    }

    /// With the revision that the plan is based on.
    async fn plan(&self, request: &Request) -> Result<(u64, Plan), Error> {
        let permits = if request.method == "POST" { &self.checks } else { &self.others };
        let permit = permits.clone().acquire_owned().await.expect("it is never closed");
        let (store, request, workers) =
            (self.cluster.metadata().schemas.clone(), request.clone(), self.workers.clone());
        let planned = tokio::task::spawn_blocking(move || {
            // Held here, because the work goes on if the client hangs up.
            let _permit = permit;
            Ok((store.revision, plan(&store, &request, &|check| workers.check(check))?))
        });
        planned.await.map_err(|error| Code::Store.because(error.to_string()))?
    }
}

fn is_by_id(request: &Request) -> bool {
    let segments: Vec<_> = request.path.trim_matches('/').split('/').collect();
    request.method == "GET" && matches!(segments[..], ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"])
}
