//! The file of one backup.
//!
//! ```text
//! one line of JSON: format, length of the body, summary | body, packed like a chunk | hash of all that, 32 bytes
//! ```

use std::collections::BTreeSet;

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::codec::Codec;
use crate::store::BACKUPS;
use crate::{ChunkId, Error, Result};

/// Of stores and of the files of backups.
pub(crate) const FORMAT: u32 = 1;
/// The first line is not longer.
pub(crate) const HEAD_BYTES_MAX: u64 = 4_096;
const HASH_BYTES: usize = 32;

/// What can be seen of a backup without its passphrase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The time at which it began.
    pub name: String,
    /// When it began, in milliseconds since 1970.
    pub created_ms: i64,
    pub cluster: String,
    /// That cluster's version. Older releases cannot read its state.
    pub cluster_version: u32,
    pub release: String,
    pub scheduled: bool,
    pub topics: u64,
    pub vms: u64,
    pub volumes: u64,
    pub images: u64,
    /// Of all its data.
    pub bytes: u64,
    /// What it added to the store.
    pub added_bytes: u64,
    /// Counts the backups of its cluster in this store. Release 0.2.0 did not count: its backups have 0.
    #[serde(default)]
    pub number: u64,
    /// Takes the place of `created_ms` in the order of backups, if an earlier backup has a later time.
    pub rank_ms: Option<i64>,
    /// The cluster could not read some of its data.
    #[serde(default)]
    pub incomplete: bool,
    /// How often its cluster had been recovered. Backups of 0.4.0 and earlier have 0.
    #[serde(default)]
    pub incarnation: u64,
    /// How many partitions and volumes its cluster had revived. Backups of 0.4.0 and earlier have 0.
    #[serde(default)]
    pub revivals: u64,
}

/// A backup in a list.
#[derive(Clone, Debug)]
pub struct Listed {
    pub name: String,
    /// Not authenticated.
    pub summary: Result<Summary>,
}

/// A backup without the data in its chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    pub summary: Summary,
    /// All that it needs.
    pub chunks: BTreeSet<ChunkId>,
    /// The sizes of their files, in the same order. Release 0.2.0 did not record them.
    pub chunk_bytes: Vec<u64>,
    /// Says what they hold.
    pub contents: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    format: u32,
    body_bytes: u64,
    #[serde(flatten)]
    summary: Summary,
}

#[derive(Encode, Decode)]
struct Body {
    #[n(0)]
    chunks: BTreeSet<ChunkId>,
    #[cbor(n(1), with = "minicbor::bytes")]
    contents: Vec<u8>,
    #[n(2)]
    chunk_bytes: Option<Vec<u64>>,
}

pub(crate) fn path(name: &str) -> String {
    format!("{BACKUPS}/{name}")
}

/// Reads JSON with a field `format`, which is looked at first: a newer release may have changed the rest.
pub(crate) fn versioned<T: for<'a> Deserialize<'a>>(file: &str, json: &[u8]) -> Result<T> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    match serde_json::from_slice(json) {
        Ok(Versioned { format: FORMAT }) => serde_json::from_slice(json).map_err(|_| Error::altered(file)),
        Ok(Versioned { format }) if format > FORMAT => Err(Error::Newer { file: file.to_owned(), format }),
        _ => Err(Error::altered(file)),
    }
}

/// The summary at the `start` of a file of `length` bytes, and where the body begins.
pub(crate) fn summary(name: &str, start: &[u8], length: u64) -> Result<(Summary, usize)> {
    let line = start.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    let head: Head = versioned(&path(name), line)?;
    if head.summary.name != name || head.body_bytes.checked_add((line.len() + HASH_BYTES) as u64) != Some(length) {
        return Err(Error::altered(&path(name)));
    }
    Ok((head.summary, line.len()))
}

impl Backup {
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (ChunkId, u64)> {
        self.chunks.iter().copied().zip(self.chunk_bytes.iter().copied())
    }

    pub(crate) fn encode(self, codec: &Codec) -> Vec<u8> {
        let body = Body { chunks: self.chunks, contents: self.contents, chunk_bytes: Some(self.chunk_bytes) };
        let body = minicbor::to_vec(body).expect("memory takes all");
        let body = codec.pack(&body);
        let head = Head { format: FORMAT, body_bytes: body.len() as u64, summary: self.summary };
        let mut file = [serde_json::to_vec(&head).expect("it has only texts and numbers"), vec![b'\n'], body].concat();
        file.extend(codec.hash(&file).0);
        file
    }

    pub(crate) fn decode(name: &str, file: &[u8], codec: &Codec) -> Result<Backup> {
        let (summary, body_at) = summary(name, file, file.len() as u64)?;
        let body = file
            .split_last_chunk()
            .filter(|(hashed, hash)| blake3::Hash::from(codec.hash(hashed).0) == **hash)
            .and_then(|(hashed, _)| codec.unpack(&hashed[body_at..]))
            .and_then(|body| minicbor::decode(&body).ok());
        let Body { chunks, contents, chunk_bytes } = body.ok_or_else(|| Error::altered(&path(name)))?;
        Ok(Backup { summary, chunks, chunk_bytes: chunk_bytes.unwrap_or_default(), contents })
    }
}
