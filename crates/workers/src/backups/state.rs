//! The cluster's state in a backup. Its secrets are stored opened: the keys of a cluster open only on its own nodes.

use auth::Sealed;
use backup::{ChunkId, Repository, Writer};
use base::limits::{KV_VALUE_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use base::{ClusterVersion, ErrorCode};
use metadata::tiers::TierChange;
use metadata::{BackupChange, Command, Metadata, RestorePart, SecretChange, secret_purpose};
use ports::sealed_purpose;

use super::Backups;
use super::progress::Progress;
use crate::{Failure, Result};

/// The most that one command can carry.
const PART_BYTES: usize = KV_VALUE_BYTES_MAX;

/// Fails if the state has secrets. Stores without a passphrase need this check.
pub(super) fn refuse_secrets(metadata: &Metadata) -> Result<()> {
    let mut secrets = 0;
    metadata.clone().visit_sealed(|_, _| secrets += 1);
    if secrets == 0 {
        return Ok(());
    }
    let message = "the cluster has secrets, webhook URLs or private keys, which this store would hold in the clear; use a \
                   store with a passphrase (`--passphrase-file`), or allow it with `--unencrypted-secrets`";
    Err(Failure::new(ErrorCode::FailedPrecondition, message))
}

impl Backups {
    pub(super) async fn read_state(&self, repository: &Repository, chunks: &[ChunkId]) -> Result<Metadata> {
        let mut bytes = Vec::new();
        for chunk in chunks {
            bytes.extend(repository.chunk(*chunk).await?);
        }
        self.context.compute(move || Metadata::decode(&bytes)).await?.map_err(|error| {
            Failure::new(ErrorCode::UnsupportedVersion, format!("the backup is from a newer muster: {error}"))
        })
    }

    /// Returns the chunks and their total size.
    pub(super) async fn save_state(
        &self,
        writer: &Writer,
        metadata: &Metadata,
        progress: &Progress,
    ) -> Result<(Vec<ChunkId>, u64)> {
        let mut saved = metadata.for_backup();
        let mut unreadable = None;
        saved.visit_sealed(|value, sealed| match self.ports.secrets.open(&sealed_purpose(value), sealed) {
            Ok(bytes) => *sealed = Sealed { key: 0, bytes },
            Err(error) => unreadable = Some(error),
        });
        if let Some(error) = unreadable {
            return Err(Failure::from(error).during("read the cluster's secrets"));
        }
        let bytes = self.context.compute(move || saved.encode()).await?;
        let mut chunks = Vec::new();
        for part in bytes.chunks(PART_BYTES) {
            chunks.push(writer.put(part.to_vec()).await?);
            progress.advance(part.len());
        }
        Ok((chunks, bytes.len() as u64))
    }

    /// Gives a cluster without a store that of the backup, so that tiered topics are uploaded while they are restored.
    pub(super) async fn adopt_store(&self, saved: &Metadata) -> Result<()> {
        let here = self.context.metadata();
        let is_wanted = here.tiers.store.is_none() && here.cluster_version >= ClusterVersion::V6;
        let Some(store) = saved.tiers.store.clone().filter(|_| is_wanted) else { return Ok(()) };
        for (name, secret) in store.secrets().filter_map(|name| Some((name, saved.secrets.get(name)?))) {
            let deadline = self.context.deadline(REQUEST_DEADLINE_DEFAULT);
            let sealed = self.ports.secrets.seal(&secret_purpose(name), &secret.value.bytes, deadline).await?;
            self.commit(Command::ChangeSecrets { change: SecretChange::Put(name.to_owned(), sealed) }).await?;
        }
        self.commit(Command::ChangeTiers { change: TierChange::Configure(Box::new(store)) }).await.map(drop)
    }

    /// Stages a saved state. Its secrets are sealed with this cluster's key first, because commands are written to disk.
    pub(super) async fn stage_state(&self, job: u64, mut saved: Metadata) -> Result<()> {
        let mut plain = Vec::new();
        saved.visit_sealed(|value, opened| plain.push((sealed_purpose(value), std::mem::take(&mut opened.bytes))));
        let mut sealed = Vec::new();
        for (purpose, value) in plain {
            let deadline = self.context.deadline(REQUEST_DEADLINE_DEFAULT);
            sealed.push(self.ports.secrets.seal(&purpose, &value, deadline).await?);
        }
        let mut sealed = sealed.into_iter();
        saved.visit_sealed(|_, value| *value = sealed.next().expect("the same values are visited again"));
        let mut bytes = self.context.compute(move || saved.encode()).await?;
        while !bytes.is_empty() {
            let part = RestorePart::State(bytes.split_to(bytes.len().min(PART_BYTES)));
            self.change(BackupChange::Stage(job, part)).await?;
        }
        Ok(())
    }
}
