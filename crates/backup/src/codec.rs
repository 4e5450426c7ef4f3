//! Bytes as a store has them: compressed with LZ4, encrypted with ChaCha20-Poly1305, and named by their BLAKE3 hash.

use argon2::{Algorithm, Argon2, Params, Version};
use minicbor::{Decode, Encode};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

/// The second recommendation of RFC 9106, section 4.
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;
const LANES: u32 = 4;
/// What an altered store can make a node spend.
const MEMORY_KIB_MAX: u32 = 512 << 10;
const PASSES_MAX: u32 = 16;
/// The same data needs one more name each time that a deletion of it is interrupted.
const NAMES_MAX: usize = 10_000;

/// The name of a chunk. In an encrypted store the hash is keyed, so that it says nothing about the content.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct ChunkId(#[cbor(n(0), with = "minicbor::bytes")] pub(crate) [u8; 32]);

impl ChunkId {
    pub(crate) fn parse(name: &str) -> Option<ChunkId> {
        blake3::Hash::from_hex(name).ok().map(|hash| ChunkId(hash.into()))
    }

    /// The names that the data with this hash may have, in the order in which a backup tries them.
    pub(crate) fn names(self) -> impl Iterator<Item = ChunkId> {
        let next = |id: &ChunkId| Some(ChunkId(blake3::derive_key("muster backup 1 next name", &id.0)));
        std::iter::successors(Some(self), next).take(NAMES_MAX)
    }

    pub(crate) fn path(self) -> String {
        let name = blake3::Hash::from(self.0).to_hex();
        format!("{}/{}/{name}", crate::store::CHUNKS, &name[..2])
    }
}

/// The random key of a store, encrypted with a key that Argon2id derives from the passphrase.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct WrappedKey {
    memory_kib: u32,
    passes: u32,
    lanes: u32,
    salt: [u8; 16],
    key: Vec<u8>,
}

impl WrappedKey {
    pub fn new(passphrase: &str) -> WrappedKey {
        let mut new = WrappedKey { memory_kib: MEMORY_KIB, passes: PASSES, lanes: LANES, salt: random(), key: vec![] };
        new.key = encrypt(&new.derive(passphrase).expect("the parameters are valid"), random::<32>().to_vec());
        new
    }

    /// `None` for a wrong passphrase.
    pub fn unwrap_with(&self, passphrase: &str) -> Option<Codec> {
        let key = decrypt(&self.derive(passphrase)?, &self.key)?;
        let derive = |purpose| blake3::derive_key(purpose, &key);
        Some(Codec(Some((cipher(&derive("muster backup 1 cipher")), derive("muster backup 1 hash")))))
    }

    fn derive(&self, passphrase: &str) -> Option<LessSafeKey> {
        let params = Params::new(self.memory_kib.min(MEMORY_KIB_MAX), self.passes.min(PASSES_MAX), self.lanes, None);
        let (argon, mut key) = (Argon2::new(Algorithm::Argon2id, Version::V0x13, params.ok()?), [0; 32]);
        argon.hash_password_into(passphrase.as_bytes(), &self.salt, &mut key).ok()?;
        Some(cipher(&key))
    }
}

/// With the keys for cipher and hash, if the store is encrypted.
#[derive(Default)]
pub(crate) struct Codec(Option<(LessSafeKey, [u8; 32])>);

impl Codec {
    pub fn is_encrypted(&self) -> bool {
        self.0.is_some()
    }

    pub fn hash(&self, bytes: &[u8]) -> ChunkId {
        ChunkId(self.0.as_ref().map_or_else(|| blake3::hash(bytes), |(_, key)| blake3::keyed_hash(key, bytes)).into())
    }

    pub fn pack(&self, plain: &[u8]) -> Vec<u8> {
        let packed = lz4_flex::block::compress_prepend_size(plain);
        match &self.0 {
            Some((key, _)) => encrypt(key, packed),
            None => packed,
        }
    }

    pub fn unpack(&self, stored: &[u8]) -> Option<Vec<u8>> {
        let decrypted = self.0.as_ref().map(|(key, _)| decrypt(key, stored).ok_or(())).transpose().ok()?;
        let packed = decrypted.as_deref().unwrap_or(stored);
        let claimed = u32::from_le_bytes(*packed.first_chunk()?) as usize;
        lz4_flex::block::decompress_size_prepended(packed).ok().filter(|plain| plain.len() == claimed)
    }
}

/// Runs work that takes a core or waits for a disk on another thread. Without a runtime, as in the simulator, it runs at once.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return work() };
    match runtime.spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("Linux's generator does not fail once it has worked, as it has at the start");
    bytes
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

fn encrypt(key: &LessSafeKey, mut body: Vec<u8>) -> Vec<u8> {
    let nonce = random();
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut body)
        .expect("files are far below the cipher's limit");
    [&nonce[..], &body].concat()
}

fn decrypt(key: &LessSafeKey, bytes: &[u8]) -> Option<Vec<u8>> {
    let (nonce, body) = bytes.split_first_chunk::<NONCE_LEN>()?;
    let mut body = body.to_vec();
    let length = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut body).ok()?.len();
    body.truncate(length);
    Some(body)
}
