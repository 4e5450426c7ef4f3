//! A store for the objects of tiered topics. They are compressed and encrypted as the chunks of backups are.

use serde::{Deserialize, Serialize};

use crate::codec::{Codec, WrappedKey, blocking};
use crate::limits::PASSPHRASE_BYTES_MIN;
use crate::{Backend, Error, Result, Store};

pub const TIERS_FOLDER: &str = "tiers";
const CONFIG: &str = "muster-tiers.json";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Config {
    format: u32,
    id: u64,
    encryption: Option<WrappedKey>,
}

/// An opened store with its key.
pub struct TierFiles {
    store: Store,
    codec: Codec,
    id: u64,
}

fn unfit(store: &Store, reason: &str) -> Error {
    Error::Failed { action: "use", store: store.name.clone(), reason: reason.to_owned() }
}

async fn config(store: &Store) -> Result<Option<Config>> {
    let Some(json) = store.get(CONFIG).await? else { return Ok(None) };
    let config = serde_json::from_slice(&json).ok().filter(|config: &Config| config.format == FORMAT);
    config.map(Some).ok_or_else(|| unfit(store, &format!("its file {CONFIG} is damaged, or from a later release")))
}

async fn config_with(store: &Store, id: u64) -> Result<Config> {
    let reason = format!(
        "it lacks the file {CONFIG} that this cluster knows; all nodes must see the same bucket or mounted directory, \
         and if the file was deleted, `muster tier configure` with the present settings writes it again"
    );
    config(store).await?.filter(|config| config.id == id).ok_or_else(|| unfit(store, &reason))
}

impl TierFiles {
    /// Returns the store's id. A new store gets `new_id`, and is encrypted for good if there is a passphrase.
    ///
    /// # Errors
    /// If the store fails, or the passphrase is too short.
    pub async fn set_up(store: &Store, passphrase: Option<String>, new_id: u64) -> Result<u64> {
        if let Some(config) = config(store).await? {
            return Ok(config.id);
        }
        if passphrase.as_ref().is_some_and(|passphrase| passphrase.len() < PASSPHRASE_BYTES_MIN) {
            return Err(Error::Invalid(format!("a passphrase has at least {PASSPHRASE_BYTES_MIN} characters")));
        }
        let encryption = blocking(move || passphrase.as_deref().map(WrappedKey::new)).await;
        store.backend().make_private(&[TIERS_FOLDER]).await?;
        let json = serde_json::to_vec(&Config { format: FORMAT, id: new_id, encryption }).expect("it has only numbers");
        store.put(CONFIG, json).await.map(|()| new_id)
    }

    /// Whether the store has no file with an id, not even another store's.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn lacks_id_file(store: &Store) -> Result<bool> {
        Ok(store.get(CONFIG).await?.is_none())
    }

    /// Writes what [`TierFiles::id_file`] has once returned.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn put_id_file(store: &Store, text: String) -> Result<()> {
        store.put(CONFIG, text.into_bytes()).await
    }

    /// The text of the file with the store's id and wrapped key. Without it, an encrypted store cannot be read.
    ///
    /// # Errors
    /// As [`TierFiles::check`].
    pub async fn id_file(&self) -> Result<String> {
        Ok(serde_json::to_string(&config_with(&self.store, self.id).await?).expect("it was read from JSON"))
    }

    /// # Errors
    /// If it is not the store with this id, or the passphrase does not fit.
    pub async fn open(store: Store, passphrase: Option<String>, id: u64) -> Result<TierFiles> {
        let codec = match (config_with(&store, id).await?.encryption, passphrase) {
            (None, None) => Ok(Codec::default()),
            (None, Some(_)) => Err("it was set up without encryption; leave out the passphrase, or use another store"),
            (Some(_), None) => Err("it is encrypted; name its passphrase with `--passphrase-secret`"),
            (Some(key), Some(passphrase)) => {
                blocking(move || key.unwrap_with(&passphrase)).await.ok_or("the passphrase is wrong")
            }
        };
        Ok(TierFiles { codec: codec.map_err(|reason| unfit(&store, reason))?, store, id })
    }

    /// # Errors
    /// If the store does not answer, or is no longer the one that was opened.
    pub async fn check(&self) -> Result<()> {
        config_with(&self.store, self.id).await.map(drop)
    }

    #[must_use]
    pub fn backend(&self) -> &dyn Backend {
        self.store.backend()
    }

    /// Returns the bytes to store, and their hash.
    #[must_use]
    pub fn pack(&self, plain: &[u8]) -> (Vec<u8>, u64) {
        let stored = self.codec.pack(plain);
        let hash = self.hash(&stored);
        (stored, hash)
    }

    /// It is `None` for bytes that are altered.
    #[must_use]
    pub fn unpack(&self, stored: &[u8], hash: u64) -> Option<Vec<u8>> {
        self.is_intact(stored, hash).then(|| self.codec.unpack(stored))?
    }

    #[must_use]
    pub fn is_intact(&self, stored: &[u8], hash: u64) -> bool {
        self.hash(stored) == hash
    }

    fn hash(&self, stored: &[u8]) -> u64 {
        u64::from_le_bytes(*self.codec.hash(stored).0.first_chunk().expect("it has 32 bytes"))
    }
}
