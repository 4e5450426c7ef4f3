//! The inputs that list operations share, and the division of long lists into pages.
//!
//! The structs have plain comments, because a doc comment would become part of every list's schema.

use std::ops::Bound;
use std::sync::Arc;

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::read;
use crate::limits::API_LIST_BYTES_MAX;

// This is the whole input of a list that always fits into one answer. Other reads include it.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ReadInput {
    /// Answer from this node's own copy, which may be behind, without asking the leader.
    #[serde(default)]
    pub stale: bool,
}

impl ReadInput {
    pub async fn read(&self, call: &Call<Ports>) -> Result<Arc<Metadata>, OpError> {
        read(call, self.stale).await
    }
}

// A list with this input is sorted by keys of the type `K`, and can take several answers.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ListInput<K = String> {
    /// Continue the list after this entry: the `next` of the previous answer.
    pub after: Option<K>,
    /// Return at most this many entries.
    #[schemars(range(min = 1))]
    pub limit: Option<u32>,
    #[serde(flatten)]
    pub state: ReadInput,
}

impl<K: Clone> ListInput<K> {
    pub async fn read(&self, call: &Call<Ports>) -> Result<Arc<Metadata>, OpError> {
        self.state.read(call).await
    }

    /// The range of keys that the list continues with.
    pub fn range(&self) -> (Bound<K>, Bound<K>) {
        (self.after.clone().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
    }

    /// Makes a row of each record whose key the caller may see, until the answer is full. One row always fits.
    ///
    /// If there are more rows, it also returns the key of the last one in the answer.
    pub fn page<'a, Key, Record, Row: Serialize>(
        &self,
        records: impl Iterator<Item = (&'a Key, Record)>,
        is_visible: impl Fn(&Key) -> bool,
        row: impl Fn(&Key, Record) -> Option<Row>,
    ) -> (Vec<Row>, Option<K>)
    where
        Key: ToOwned<Owned = K> + ?Sized + 'a,
    {
        let limit = self.limit.map_or(usize::MAX, |limit| limit as usize);
        let mut rows = Vec::new();
        let mut last = None;
        let mut bytes = 0;
        for (key, record) in records.filter(|(key, _)| is_visible(key)) {
            let Some(row) = row(key, record) else { continue };
            bytes += serde_json::to_vec(&row).expect("a row is JSON").len();
            if rows.len() >= limit || (bytes > API_LIST_BYTES_MAX && !rows.is_empty()) {
                return (rows, last.map(Key::to_owned));
            }
            rows.push(row);
            last = Some(key);
        }
        (rows, None)
    }
}
