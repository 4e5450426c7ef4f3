//! Makes and restores backups. The node that reaches the store does all of it, as a client of the cluster.
//! docs/contribute/design/background-work.md has the reasons.

mod contents;
mod create;
mod earlier;
mod files;
mod gaps;
mod groups;
mod job;
mod partitions;
mod plan;
mod progress;
mod requests;
mod restore;
mod save_partition;
mod state;
mod upkeep;
mod verify;
mod volumes;

use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis, NodeId};
use engine::{Reply, Request, Target};
use metadata::{BackupChange, Command, CommandResult, Metadata};
use ports::{HostCall, RunBackup};

use crate::ports::Ports;
use crate::retry::Retry;
use crate::{Context, Failure, Images, Result, Services, Tiers};

/// How long work waits for a leader, or for a node that does not answer.
const PATIENCE: Millis = Millis(60_000);
const REQUEST_WITHIN: Millis = Millis(10_000);
const RETRY: Retry = Retry::every(Millis(100)).for_at_most(PATIENCE);

/// The worker for backups.
pub(crate) struct Backups {
    context: Context,
    services: Services,
    ports: Ports,
    images: Arc<Images>,
    tiers: Arc<Tiers>,
    /// This process's jobs hold it for reading from before they begin until they have ended. If the cluster knows a job of
    /// this node while nothing holds the lock, that job is dead.
    working: tokio::sync::RwLock<()>,
    /// A job holds it for its work. One that the cluster has given up may still delete chunks, and the store's locks only
    /// keep different nodes apart.
    turn: tokio::sync::Mutex<()>,
}

impl Backups {
    pub fn serve(services: &Services, ports: &Ports, images: &Arc<Images>, tiers: &Arc<Tiers>) -> Arc<Backups> {
        let backups = Arc::new(Backups {
            context: services.context.clone(),
            services: services.clone(),
            ports: ports.clone(),
            images: images.clone(),
            tiers: tiers.clone(),
            working: tokio::sync::RwLock::default(),
            turn: tokio::sync::Mutex::default(),
        });
        services.serve_with(&backups, RunBackup::SERVICE, |backups, _, stream| backups.answer(stream));
        backups
    }

    /// Repeats `attempt` while it fails for a transient reason.
    async fn retry<T, F: Future<Output = Result<T>>>(&self, attempt: impl FnMut() -> F) -> Result<T> {
        RETRY.run(&self.context, Failure::is_transient, attempt).await
    }

    async fn latest(&self) -> Result<Arc<Metadata>> {
        self.context.latest(PATIENCE).await
    }

    async fn ask_once(&self, group: GroupId, request: Request) -> Result<Reply> {
        if !self.context.metadata().partitions.contains_key(&group) {
            return Err(Failure::new(ErrorCode::NotFound, "it was deleted meanwhile"));
        }
        self.context.request(REQUEST_WITHIN, Target::Leader(group), request).await
    }

    /// Asks the leader of a partition for something that may be repeated.
    async fn ask(&self, group: GroupId, request: Request) -> Result<Reply> {
        self.retry(|| self.ask_once(group, request.clone())).await
    }

    async fn commit(&self, command: Command) -> Result<CommandResult> {
        self.context.commit(PATIENCE, command).await
    }

    /// Commits a step of a job, and returns the id that it was given, or 0.
    async fn change(&self, change: BackupChange) -> Result<u64> {
        match self.commit(Command::ChangeBackups { change }).await? {
            CommandResult::BackupStep { id } => Ok(id),
            _ => Ok(0),
        }
    }

    fn name_of(&self, node: NodeId) -> String {
        self.context.metadata().member_name(node).to_owned()
    }

    /// This cluster's id, as the summaries of backups have it.
    fn cluster(&self) -> String {
        self.context.node.cluster().to_string()
    }

    /// The name under which this node locks a backup store: `CLUSTER-NODE`.
    fn lock_owner(&self) -> String {
        format!("{}-{}", self.cluster(), self.context.me())
    }
}
