//! Answers the requests of the backup operations to this node.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use backup::{Repository, S3Options, Store, Summary};
use base::{ErrorCode, Millis};
use futures::FutureExt;
use metadata::BackupJobKind;
use ports::{BackupAction, BackupRequest, BackupStep, BackupView, RunBackup, StoreAccess};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::Backups;
use super::create::Creation;
use super::progress::Progress;
use crate::context::race;
use crate::services::{read_frame, write_answer};
use crate::{Failure, Result, Stream};

const PROGRESS_EVERY: Millis = Millis(2_000);

pub(super) fn view(summary: Summary, encrypted: bool) -> BackupView {
    BackupView {
        name: summary.name,
        created_ms: summary.created_ms,
        cluster: summary.cluster,
        release: summary.release,
        scheduled: summary.scheduled,
        encrypted,
        topics: summary.topics,
        vms: summary.vms,
        volumes: summary.volumes,
        images: summary.images,
        size_bytes: summary.bytes,
        added_bytes: summary.added_bytes,
        problem: None,
        complete: (summary.number > 0).then_some(!summary.incomplete),
    }
}

async fn write_step(writer: &mut (impl AsyncWrite + Unpin), step: Result<BackupStep>) -> io::Result<()> {
    write_answer(writer, step.map(|step| serde_json::to_string(&step).expect("it has only texts and numbers"))).await
}

impl Backups {
    /// Carries out a request and reports its progress. The work is cancelled if the caller hangs up.
    pub(super) async fn answer(self: Arc<Self>, stream: Stream) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let RunBackup(json) = wire::decode(&read_frame(&mut reader).await?).map_err(io::Error::other)?;
        let progress = Arc::<Progress>::default();
        let _cancel_on_return = progress.cancel.clone().drop_guard();
        // The work has to clean up after the caller has gone.
        let mut work = pin!(self.context.run_to_end(self.clone().carry_out(json, progress.clone())));
        let report = async {
            loop {
                match self.context.timeout(PROGRESS_EVERY, &mut work).await {
                    Some(last) => break write_step(&mut writer, last).await?,
                    None => write_step(&mut writer, Ok(progress.current())).await?,
                }
            }
            writer.shutdown().await
        };
        let hung_up = reader.read_u8().map(|_| Ok(()));
        race(report, hung_up).await
    }

    async fn carry_out(self: Arc<Self>, request: String, progress: Arc<Progress>) -> Result<BackupStep> {
        let BackupRequest { access, action } = serde_json::from_str(&request)
            .map_err(|_| Failure::new(ErrorCode::UnsupportedVersion, "the store's node does not know this request"))?;
        let progress = &*progress;
        progress.begin("opening the store");
        match action {
            BackupAction::Prepare { unencrypted_secrets } => {
                let repository = self.open_for_backups(&access, unencrypted_secrets).await?;
                // A running backup holds the lock under the plain name.
                let owner = format!("{}-check", self.lock_owner());
                let version = self.context.metadata().cluster_version;
                match repository.write(&owner, version, true, async |_| Ok(())).await {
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
                // This comes before the job, because a mistake in the call must not count as a failed backup.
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
            None => Ok(repository.latest(&self.cluster()).await?),
        }
    }

    pub(super) fn note_origin(&self, summary: &Summary, progress: &Progress) {
        if summary.cluster != self.cluster() {
            progress.note(format!("this backup is of another cluster, {}", summary.cluster));
        }
    }

    async fn open_for_backups(&self, access: &StoreAccess, unencrypted_secrets: bool) -> Result<Repository> {
        let passphrase = access.passphrase.as_deref();
        match Repository::open(self.store(access, true).await?, passphrase).await {
            Ok(_) | Err(backup::Error::NoStore(_)) if passphrase.is_none() && !unencrypted_secrets => {
                super::state::refuse_secrets(&self.context.metadata())?;
            }
            Err(backup::Error::NoStore(_)) => {}
            opened => return Ok(opened?),
        }
        Ok(Repository::open_or_create(self.store(access, true).await?, passphrase).await?)
    }

    async fn store(&self, access: &StoreAccess, create: bool) -> Result<Store> {
        let access = access.clone();
        let options = S3Options {
            endpoint: access.endpoint,
            region: access.region,
            access_key_id: access.access_key_id,
            secret_access_key: access.secret_access_key,
            session_token: access.session_token,
            virtual_host: access.virtual_host,
        };
        self.ports.stores.open(access.store.unwrap_or_default(), options, create).await
    }

    /// Removes the chunks that no backup needs. If that fails, the next backup tries again.
    pub(super) async fn collect(&self, repository: &Repository, progress: &Progress) {
        progress.begin("removing data that no backup needs");
        if let Err(error) = repository.collect(&self.lock_owner()).await {
            progress.note(format!("no space was freed: {error}"));
        }
    }
}
