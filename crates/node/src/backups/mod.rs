//! Makes and restores backups. The node that reaches the store does all of it, as a client of the cluster.
//! docs/contribute/design/backups.md has the reasons.

mod contents;
mod create;
mod earlier;
mod files;
mod gaps;
mod groups;
mod job;
mod partitions;
mod plan;
mod requests;
mod restore;
mod save_partition;
mod state;
mod upkeep;
mod verify;
mod volumes;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::{ErrorCode, GroupId, Millis, NodeId};
use engine::{Reply, Request, RequestError, Target};
use metadata::{BackupChange, Command, CommandResult, Metadata};
use runtime::Clock;

use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::services::Services;
use crate::vault::Vault;
use crate::vms::VmHost;

/// How long work waits for a leader, or for a node that does not answer.
const PATIENCE: Duration = Duration::from_secs(60);
const REQUEST_WITHIN: Millis = Millis(10_000);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why work ended early.
#[derive(Debug)]
struct Failure(RequestError);

type Result<T> = std::result::Result<T, Failure>;

impl Failure {
    fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure(RequestError { code, message: message.into(), leader: None })
    }

    fn unexpected() -> Failure {
        Failure::new(ErrorCode::Internal, "the node's core sent an unexpected answer")
    }

    fn during(self, what: &str) -> Failure {
        Failure::new(self.0.code, format!("cannot {what}: {}", self.0.message))
    }

    fn is_passing(&self) -> bool {
        use ErrorCode::{Busy, DeadlineExceeded, LeaderChanged, NoLeader, NotLeader, ShuttingDown, Unreachable};
        matches!(
            self.0.code,
            Busy | DeadlineExceeded | LeaderChanged | NoLeader | NotLeader | ShuttingDown | Unreachable
        )
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        Failure(error)
    }
}

impl From<backup::Error> for Failure {
    fn from(error: backup::Error) -> Failure {
        Failure::new(error.code(), error.to_string())
    }
}

struct Backups {
    handle: NodeHandle,
    services: Services,
    vault: Vault,
    vmm: Arc<vmm::Vmm>,
    images: images::Store,
    data_dir: PathBuf,
    /// Shared by this process's jobs from before they begin until they have ended. A job of this node that the cluster
    /// knows while nobody holds this is dead.
    working: tokio::sync::RwLock<()>,
}

/// Call it before any image is imported.
pub(crate) fn serve(host: &VmHost<'_>, vault: &Vault) -> std::result::Result<(), NodeError> {
    let data_dir = host.config.data_dir.canonicalize().map_err(NodeError::file("find", &host.config.data_dir))?;
    let backups = Arc::new(Backups {
        handle: host.handle.clone(),
        services: host.services.clone(),
        vault: vault.clone(),
        vmm: host.vmm.clone(),
        images: images::Store::open(data_dir.join(crate::vms::IMAGE_DIRECTORY)),
        data_dir,
        working: tokio::sync::RwLock::default(),
    });
    requests::serve(&backups);
    files::serve(&backups);
    crate::tasks::start(host.tree, "backups", async move { backups.upkeep().await })
}

/// Repeats `attempt` while it fails for a reason that passes.
async fn patiently<T, F: Future<Output = Result<T>>>(mut attempt: impl FnMut() -> F) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(failure) if failure.is_passing() && began.elapsed() < PATIENCE => tokio::time::sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::new(ErrorCode::Internal, error.to_string()))
}

impl Backups {
    /// The cluster's state with everything that was committed before the call.
    async fn latest(&self) -> Result<Arc<Metadata>> {
        self.handle.request_within(Millis(PATIENCE.as_millis() as u64), Target::Here, Request::Barrier).await?;
        Ok(self.handle.metadata())
    }

    async fn ask_once(&self, group: GroupId, request: Request) -> Result<Reply> {
        if !self.handle.metadata().partitions.contains_key(&group) {
            return Err(Failure::new(ErrorCode::NotFound, "it was deleted meanwhile"));
        }
        Ok(self.handle.request_within(REQUEST_WITHIN, Target::Leader(group), request).await?)
    }

    /// Asks the leader of a partition for something that may be repeated.
    async fn ask(&self, group: GroupId, request: Request) -> Result<Reply> {
        patiently(|| self.ask_once(group, request.clone())).await
    }

    /// On return, this node's state shows the command's effect.
    async fn commit(&self, command: Command) -> Result<CommandResult> {
        Ok(self.handle.commit(Clock.now().mono.plus(Millis(PATIENCE.as_millis() as u64)), command).await?)
    }

    /// The id that the step was given, if any.
    async fn change(&self, change: BackupChange) -> Result<u64> {
        match self.commit(Command::ChangeBackups { change }).await? {
            CommandResult::BackupStep { id } => Ok(id),
            _ => Ok(0),
        }
    }

    fn name_of(&self, node: NodeId) -> String {
        self.handle.metadata().member_name(node).to_owned()
    }

    /// Under this name it locks stores.
    fn owner(&self) -> String {
        format!("{}-{}", self.handle.cluster(), self.handle.me())
    }
}
