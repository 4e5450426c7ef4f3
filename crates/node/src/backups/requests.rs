//! What the operations ask of this node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use backup::{Location, Repository, S3Options, Store, Summary};
use base::ErrorCode;
use engine::RequestError;
use metadata::BackupJobKind;
use operations::{BackupAction, BackupRequest, BackupStep, BackupView, HostCall, RunBackup, StoreAccess};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::create::Creation;
use super::job::Progress;
use super::{Backups, Failure, Result};
use crate::services::{Stream, read_frame, write_frame};

const PROGRESS_EVERY: Duration = Duration::from_secs(2);

pub(super) fn serve(backups: &Arc<Backups>) {
    let shared = backups.clone();
    backups.services.serve(RunBackup::SERVICE, move |_, stream| shared.clone().answer(stream));
}

pub(super) fn view(summary: Summary, encrypted: bool) -> BackupView {
    let Summary { name, created_ms, cluster, release, scheduled, topics, vms, volumes, images, .. } = summary;
    let (size_bytes, added_bytes, problem) = (summary.bytes, summary.added_bytes, None);
    BackupView {
        name,
        created_ms,
        cluster,
        release,
        scheduled,
        encrypted,
        topics,
        vms,
        volumes,
        images,
        size_bytes,
        added_bytes,
        problem,
        complete: (summary.number > 0).then_some(!summary.incomplete),
    }
}

fn encode(step: Result<BackupStep>) -> bytes::Bytes {
    let json = step.map(|step| serde_json::to_string(&step).expect("it has only texts and numbers"));
    wire::encode::<std::result::Result<String, RequestError>>(&json.map_err(|failure| failure.0))
}

impl Backups {
    async fn answer(self: Arc<Self>, stream: Stream) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let RunBackup(json) = wire::decode(&read_frame(&mut reader).await?).map_err(io::Error::other)?;
        let progress = Arc::<Progress>::default();
        let _cancels = progress.cancel.clone().drop_guard();
        // A task of its own, so that it can clean up after the caller has gone.
        let watched = progress.clone();
        let mut work = tokio::spawn(async move {
            let unknown =
                |_| Failure::new(ErrorCode::UnsupportedVersion, "the store's node does not know this request");
            self.carry_out(serde_json::from_str(&json).map_err(unknown)?, &watched).await
        });
        let last = loop {
            tokio::select! {
                ended = &mut work => break ended.unwrap_or_else(|error| Err(Failure::new(ErrorCode::Internal, error.to_string()))),
                _ = reader.read_u8() => return Ok(()),
                () = tokio::time::sleep(PROGRESS_EVERY) => write_frame(&mut writer, &encode(Ok(progress.current()))).await?,
            }
        };
        write_frame(&mut writer, &encode(last)).await?;
        writer.shutdown().await
    }

    async fn carry_out(
        &self,
        BackupRequest { access, action }: BackupRequest,
        progress: &Progress,
    ) -> Result<BackupStep> {
        progress.begin("opening the store");
        match action {
            BackupAction::Prepare { unencrypted_secrets } => {
                let repository = self.open_for_backups(&access, unencrypted_secrets).await?;
                // Another name than that of a backup that may be running.
                let owner = format!("{}-check", self.owner());
                match repository.write(&owner, true, async |_| Ok(())).await {
                    Ok(()) | Err(backup::Error::Locked(_)) => Ok(progress.done(String::new())),
                    Err(error) => Err(error.into()),
                }
            }
            BackupAction::List => {
                let (encrypted, listed) = self.store(&access, false).await?.backups().await?;
                let listed = listed.into_iter().map(|backup| match backup.summary {
                    Ok(summary) => view(summary, encrypted),
                    Err(error) => {
                        BackupView { name: backup.name, problem: Some(error.to_string()), ..BackupView::default() }
                    }
                });
                Ok(BackupStep { listed: listed.collect(), ..progress.done(String::new()) })
            }
            BackupAction::Create(options) => {
                // A mistake in the call is the caller's to see, and no failed backup.
                let repository = self.open_for_backups(&access, options.unencrypted_secrets).await?;
                self.job(BackupJobKind::Backup, progress, |_| {
                    self.create(&access, Creation { repository: &repository, options: &options, every: None, progress })
                })
                .await
            }
            BackupAction::Verify(name) => {
                progress.unless_cancelled(self.verify(&self.open(&access).await?, name.as_deref(), progress)).await
            }
            BackupAction::Restore(options) => self.restore(&self.open(&access).await?, &options, progress).await,
            BackupAction::Delete(name) => {
                let repository = self.open(&access).await?;
                let delete = async |_| {
                    repository.delete(&name).await?;
                    self.collect(&repository, progress).await;
                    Ok(progress.done(format!("backup {name} is deleted")))
                };
                self.job(BackupJobKind::Deletion, progress, delete).await
            }
        }
    }

    pub(super) async fn open(&self, access: &StoreAccess) -> Result<Repository> {
        Ok(Repository::open(self.store(access, false).await?, access.passphrase.as_deref()).await?)
    }

    /// The backup of that name, or the latest.
    pub(super) async fn find(&self, repository: &Repository, name: Option<&str>) -> Result<backup::Backup> {
        match name {
            Some(name) => Ok(repository.backup(name).await?),
            None => Ok(repository.latest(&self.handle.cluster().to_string()).await?),
        }
    }

    pub(super) fn note_origin(&self, summary: &Summary, progress: &Progress) {
        if summary.cluster != self.handle.cluster().to_string() {
            progress.note(format!("this backup is of another cluster, {}", summary.cluster));
        }
    }

    async fn open_for_backups(&self, access: &StoreAccess, unencrypted_secrets: bool) -> Result<Repository> {
        let passphrase = access.passphrase.as_deref();
        match Repository::open(self.store(access, true).await?, passphrase).await {
            Ok(_) | Err(backup::Error::NoStore(_)) if passphrase.is_none() && !unencrypted_secrets => {
                super::state::refuse_secrets(&self.handle.metadata())?;
            }
            Err(backup::Error::NoStore(_)) => {}
            opened => return Ok(opened?),
        }
        Ok(Repository::open_or_create(self.store(access, true).await?, passphrase).await?)
    }

    async fn store(&self, access: &StoreAccess, create: bool) -> Result<Store> {
        let StoreAccess {
            store, endpoint, region, access_key_id, secret_access_key, session_token, virtual_host, ..
        } = access.clone();
        let name = store.unwrap_or_default();
        if create && matches!(Location::parse(&name)?, Location::Directory(path) if path.starts_with(&self.data_dir)) {
            let message = "the store is inside the node's data directory, and would be lost with it; choose another";
            return Err(Failure::new(ErrorCode::InvalidArgument, message));
        }
        let options = S3Options { endpoint, region, access_key_id, secret_access_key, session_token, virtual_host };
        Ok(Store::at(&name, &options, create).await?)
    }

    /// Frees the space of what no backup needs. If it cannot, the next backup tries again.
    pub(super) async fn collect(&self, repository: &Repository, progress: &Progress) {
        progress.begin("removing data that no backup needs");
        if let Err(error) = repository.collect(&self.owner()).await {
            progress.note(format!("no space was freed: {error}"));
        }
    }
}
