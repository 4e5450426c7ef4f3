//! Which store a call means, and which node reaches it.

use base::{ClusterVersion, ErrorCode, NodeId};
use futures::{StreamExt, stream};
use metadata::{BACKUP_STORE_PURPOSE, BackupSchedule, Metadata};
use ports::{BackupAction, BackupRequest, BackupStep, Ports, RunBackup, StoreAccess, failure, node_name, unexpected};
use rpc::{Call, Local, OpError, Operation, Permission, Scope, Typed, WRITE_ERRORS};

use crate::common::{find_node, latest, within};

/// What all operations on a store have in common.
pub(super) fn on_store(operation: Operation<Ports>) -> Operation<Ports> {
    operation
        .permission(Permission::Admin)
        .scope(Scope::Owner)
        .errors(WRITE_ERRORS)
        .errors(&[ErrorCode::Corrupt, ErrorCode::OffsetOutOfRange])
        .local(&[("passphrase", Local::Secret), ("secret_access_key", Local::Secret), ("session_token", Local::Secret)])
}

pub(super) struct Store {
    /// As it may be shown.
    pub name: String,
    pub node: NodeId,
    pub node_name: String,
    /// Whether no other node can stand in for it.
    pub tied: bool,
    pub access: StoreAccess,
}

impl Store {
    pub async fn find(call: &Call<Ports>, given: StoreAccess) -> Result<Store, OpError> {
        let metadata = latest(call).await?;
        // An older node would ignore these two.
        let since =
            if given.session_token.is_some() || given.virtual_host { ClusterVersion::V4 } else { ClusterVersion::V3 };
        if let Some(reason) = metadata.too_early(since) {
            return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
        }
        let (access, node) = match given.store {
            None => scheduled(call, &metadata, &given)?,
            Some(_) => {
                let node = given.node.as_ref().map(|wanted| find_node(&metadata, wanted)).transpose()?;
                (trimmed(given), node)
            }
        };
        let name = access.store.clone().unwrap_or_default();
        // Before it reaches the audit trail.
        if !name.starts_with('/') && (!name.starts_with("s3://") || name.contains(['@', '?'])) {
            return Err(OpError::field("store", "must be an absolute path on a node, or s3://BUCKET/PREFIX"));
        }
        call.resolved("store", &name);
        let (tied, node) = (node.is_some() || name.starts_with('/'), node.unwrap_or(call.context.core.me()));
        Ok(Store { name, node, node_name: node_name(&metadata, node), tied, access })
    }

    pub fn follow(&self, call: &Call<Ports>, action: BackupAction) -> Typed<BackupStep> {
        let request = BackupRequest { access: self.access.clone(), action };
        let request = RunBackup(serde_json::to_string(&request).expect("it has only texts and numbers"));
        let steps = stream::unfold(Some(call.context.hosts.follow(self.node, &request)), |answers| async move {
            let mut answers = answers?;
            let step = answers.next().await?.map_err(|error| OpError::new(error.code, error.message));
            let step = step.and_then(|json| serde_json::from_str::<BackupStep>(&json).map_err(|_| unexpected()));
            let continues = step.as_ref().is_ok_and(|step| !step.done);
            Some((step, continues.then_some(answers)))
        });
        steps.boxed()
    }

    /// For short work: its result, within the call's deadline.
    pub async fn ask(&self, call: &Call<Ports>, action: BackupAction) -> Result<BackupStep, OpError> {
        let last = self.follow(call, action).fold(Err(unexpected()), async |_, step| step);
        within(call, call.deadline, async { Ok(last.await) }).await.unwrap_or_else(|_| {
            Err(OpError::new(ErrorCode::DeadlineExceeded, format!("{} did not answer in time", self.name)))
        })
    }
}

fn scheduled(
    call: &Call<Ports>,
    metadata: &Metadata,
    given: &StoreAccess,
) -> Result<(StoreAccess, Option<NodeId>), OpError> {
    let Some(schedule) = metadata.backups.schedule.as_ref().filter(|_| *given == StoreAccess::default()) else {
        return Err(OpError::field("store", "is missing")
            .hint("give a directory such as /var/backups/muster, or s3://BUCKET/PREFIX"));
    };
    Ok((access_of(call, schedule)?, schedule.node))
}

/// The schedule's store with its secrets.
pub(super) fn access_of(call: &Call<Ports>, schedule: &BackupSchedule) -> Result<StoreAccess, OpError> {
    let json = call.context.vault.open(BACKUP_STORE_PURPOSE, &schedule.access).map_err(failure)?;
    serde_json::from_slice(&json).map_err(|_| unexpected())
}

/// Without the line ending that `echo` and editors add to a file.
fn trimmed(mut access: StoreAccess) -> StoreAccess {
    if let Some(passphrase) = &mut access.passphrase {
        passphrase.truncate(passphrase.trim_end_matches(['\r', '\n']).len());
    }
    for word in
        [&mut access.access_key_id, &mut access.secret_access_key, &mut access.session_token].into_iter().flatten()
    {
        *word = word.trim().to_owned();
    }
    access
}

/// The name of a backup; `None` for the newest.
pub(super) fn backup_name(given: String) -> Option<String> {
    Some(given).filter(|name| name != "latest")
}

/// A duration in `field`, in milliseconds.
pub(super) fn duration_ms(field: &str, text: &str) -> Result<u64, OpError> {
    let ms = rpc::parse_time(text).filter(|ms| (1..=crate::limits::BACKUP_DURATION_MAX.0).contains(ms));
    ms.ok_or_else(|| OpError::field(field, "must be a duration such as 6h or 30d, of at most 100 years"))
}
