//! Opens the store with the cluster's secrets, and watches whether it works.

use std::sync::Arc;

use backup::{S3Options, TIERS_FOLDER, TierFiles};
use base::{ErrorCode, Mono};
use metadata::tiers::TierStore;
use ports::ProbeTierStore;

use super::Tiers;
use crate::{Failure, Result};

const CHECK_INTERVALS: u64 = 2;

#[derive(Clone, PartialEq)]
struct Access {
    store: TierStore,
    options: S3Options,
    passphrase: Option<String>,
}

/// The outcome of opening the store. A failure is kept for a while too, because deriving the key is costly.
pub(super) struct Opened {
    access: Access,
    files: Result<Arc<TierFiles>>,
    /// The secrets are not read again before this time, because decrypting them costs more than decrypting a block.
    valid_until: Mono,
}

pub(super) fn unfit(message: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::FailedPrecondition, message)
}

/// The texts of these errors otherwise speak of backups and their flags.
pub(super) fn failure(error: backup::Error) -> Failure {
    match error {
        backup::Error::Full(store) => {
            unfit(format!("{store} is full; free some space there, or shorten the retention of tiered topics"))
        }
        error => match error.to_string().split_once("; ") {
            Some((reason, remedy)) if remedy.contains("--session-token") => {
                unfit(format!("{reason}; check the secret of `--keys-secret`"))
            }
            _ => error.into(),
        },
    }
}

impl Tiers {
    async fn access(&self, store: TierStore) -> Result<Access> {
        let mut options = S3Options {
            endpoint: store.endpoint.clone(),
            region: store.region.clone(),
            virtual_host: store.virtual_host,
            ..S3Options::default()
        };
        if let Some(name) = &store.keys_secret {
            let keys = self.ports.secrets.text(name).await?;
            let mut parts = keys.trim_start_matches('\u{feff}').splitn(3, ':').map(|part| part.trim().to_owned());
            (options.access_key_id, options.secret_access_key, options.session_token) =
                (parts.next(), parts.next(), parts.next());
            if options.secret_access_key.is_none() {
                return Err(unfit(format!("the secret {name} must hold ACCESS_KEY_ID:SECRET_ACCESS_KEY")));
            }
        }
        let passphrase = match &store.passphrase_secret {
            Some(name) => Some(self.ports.secrets.text(name).await?.trim_end_matches(['\r', '\n']).to_owned()),
            None => None,
        };
        Ok(Access { store, options, passphrase })
    }

    async fn open(&self, Access { store, options, passphrase }: Access) -> Result<Arc<TierFiles>> {
        let place =
            self.ports.stores.open(store.location.clone(), options, false).await.map_err(|error| match error.code {
                ErrorCode::NotFound => {
                    unfit(format!("{} does not exist; mount the same directory on all nodes", store.location))
                }
                _ => error,
            })?;
        TierFiles::open(place, passphrase, store.id).await.map(Arc::new).map_err(failure)
    }

    pub(super) async fn open_once(&self, store: TierStore) -> Result<Arc<TierFiles>> {
        let mut opened = self.opened.lock().await;
        let is_valid = |it: &&Opened| it.access.store == store && self.context.now().mono < it.valid_until;
        if let Some(opened) = opened.as_ref().filter(is_valid) {
            return opened.files.clone();
        }
        let access = self.access(store).await?;
        let files = match opened.as_ref().filter(|it| it.access == access && it.files.is_ok()) {
            Some(opened) => opened.files.clone(),
            None => self.open(access.clone()).await,
        };
        *opened = Some(Opened { access, files: files.clone(), valid_until: self.after(1) });
        files
    }

    pub(super) async fn files(&self) -> Result<Arc<TierFiles>> {
        let store = self.context.metadata().tiers.store.clone();
        self.open_once(store.ok_or_else(|| unfit("there is no store: run `muster tier configure`"))?).await
    }

    pub(super) async fn probe(&self, ProbeTierStore { store, sets_up }: ProbeTierStore) -> Result<u64> {
        let state = self.context.latest(super::ANSWER_WITHIN).await?;
        let mut access = self.access(store).await?;
        if sets_up && !state.is_store_replaceable() {
            // A place that cannot be opened is named below.
            if let Ok(place) =
                self.ports.stores.open(access.store.location.clone(), access.options.clone(), false).await
            {
                self.put_back_id_file(&access.store, &place).await?;
            }
        } else if sets_up {
            let place = self.ports.stores.open(access.store.location.clone(), access.options.clone(), true).await?;
            access.store.id =
                TierFiles::set_up(&place, access.passphrase.clone(), self.random()?).await.map_err(failure)?;
        }
        let files = self.open(access.clone()).await?;
        let folder = format!("{TIERS_FOLDER}/probes");
        let path = format!("{folder}/{}", self.random()?);
        files.backend().put(&path, vec![0]).await.map_err(failure)?;
        files.backend().list(&folder).await.map_err(failure)?;
        files.backend().delete(&path).await.map_err(failure)?;
        self.check_copy(&access.store, &files).await?;
        Ok(access.store.id)
    }

    /// Checks that a store in another place has the objects of the partitions that this node leads.
    async fn check_copy(&self, store: &TierStore, copy: &TierFiles) -> Result<()> {
        let state = self.context.metadata();
        let is_elsewhere = |old: &TierStore| !old.is_at_place_of(store);
        // A copy is better than a store that is gone, and the audits name what it lacks.
        if !state.tiers.store.as_ref().is_some_and(is_elsewhere) || self.store_problem.lock().is_some() {
            return Ok(());
        }
        let original = self.files().await?;
        let groups = state.topics_in_store().flat_map(|topic| topic.partitions.iter().copied());
        for group in Vec::from_iter(groups.filter(|group| self.context.node.leading_term(*group).is_some())) {
            let folder = self.folder(group);
            let (old, new) = futures::future::try_join(original.backend().list(&folder), copy.backend().list(&folder))
                .await
                .map_err(failure)?;
            let sizes = std::collections::BTreeMap::from_iter(new.into_iter().map(|it| (it.name, it.bytes)));
            if let Some(entry) = old.iter().find(|it| sizes.get(&it.name) < Some(&it.bytes)) {
                return Err(unfit(format!("{} lacks {}, or a part of it", store.location, entry.path)));
            }
        }
        Ok(())
    }

    /// Whether this node can use the store, if there is one. A check that has never run is not taken for a success.
    pub(crate) async fn reaches_store(&self) -> bool {
        if self.context.metadata().tiers.store.is_none() {
            return true;
        }
        if self.store_problem.lock().is_some() {
            return false;
        }
        self.context.timeout(self.intervals(CHECK_INTERVALS), self.files()).await.is_some_and(|files| files.is_ok())
    }

    /// This also keeps the store open, so that the first read does not wait for the key.
    pub(super) async fn watch_store(&self) {
        loop {
            let check = async {
                if self.context.metadata().tiers.store.is_none() {
                    return Ok(());
                }
                self.files().await?.check().await.map_err(failure)
            };
            let warn_of_silence = async {
                self.context.sleep(self.intervals(CHECK_INTERVALS)).await;
                self.store_problem.lock().get_or_insert_with(|| "the store does not answer".to_owned());
                std::future::pending().await
            };
            let outcome = crate::context::race(check, warn_of_silence).await;
            *self.store_problem.lock() = outcome.err().map(|it| it.message);
            self.context.sleep(self.intervals(CHECK_INTERVALS)).await;
        }
    }
}
