//! Jobs, and the engine's questions with their answers.
//!
//! A frame is two big-endian `u32` lengths, a message in JSON, and a body of any bytes. The node sends a [`Start`], and then
//! only [`Reply`] frames.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::parts::{Extent, Kind, Part};
use crate::{Error, SqlType};

/// The lengths and the message of a frame. The body follows.
#[must_use]
pub fn frame_head(message: &impl Serialize, body_bytes: usize) -> Vec<u8> {
    let json = serde_json::to_vec(message).expect("messages have no keys but texts");
    [&(json.len() as u32).to_be_bytes()[..], &(body_bytes as u32).to_be_bytes(), &json].concat()
}

/// The lengths of the message and of the body.
#[must_use]
pub fn frame_lengths(first_bytes: [u8; 8]) -> (usize, usize) {
    let both = u64::from_be_bytes(first_bytes);
    ((both >> 32) as usize, both as u32 as usize)
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Start {
    pub job: Job,
    pub user: String,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Job {
    Sql(Sql),
    /// Finds the `limit` best records.
    Search {
        topic: String,
        text: String,
        partition: Option<u32>,
        limit: usize,
    },
    Export {
        topic: String,
    },
    /// Makes one part, which may end before `offsets` do.
    Build {
        topic: String,
        partition: u32,
        kind: Kind,
        offsets: Range<i64>,
    },
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Sql {
    pub text: String,
    pub parameters: Vec<Parameter>,
    /// Only find the types of the columns and parameters.
    pub is_dry_run: bool,
    pub rows_max: Option<u64>,
    /// Name columns and type parameters as PostgreSQL does, where released versions differ from it.
    #[serde(default)]
    pub is_strict: bool,
}

/// The value of `$1`, `$2` and so on.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Parameter {
    pub text: Option<String>,
    /// `None`: whatever the query needs there. For a list such as `{a,b}`, the type of its items.
    pub sql_type: Option<SqlType>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FromEngine {
    Ask {
        id: u64,
        question: Question,
    },
    /// The body is an [`Output`](crate::Output), which the node passes on unread.
    Output {
        is_last: bool,
    },
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Question {
    /// The names of the topics and system tables.
    Tables,
    /// With `partition`, only that one is listed.
    Topic { name: String, partition: Option<u32> },
    /// Committed batches of a topic that was asked for before. They are the reply's body.
    Read { group: u64, offset: i64, bytes_max: u32 },
    /// The first offset with this time or a later one.
    OffsetAt { group: u64, time_ms: i64 },
    /// The schemas that the caller may read.
    Schemas,
    /// The body is that schema's `schemas::Source`.
    Schema(u32),
    /// One page of a system table, or with `is_schema_only` no rows.
    Objects { table: String, after: Option<String>, is_schema_only: bool },
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Reply {
    pub id: u64,
    pub answer: Result<Answer, Error>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Answer {
    Tables {
        topics: Vec<String>,
        system: Vec<String>,
    },
    Topic(Topic),
    /// `next` is the offset to read from next. The batches are without markers and aborted transactions.
    Read {
        next: i64,
        extent: Extent,
    },
    Offset(i64),
    /// Each id with the GUID by which a header may name it.
    Schemas {
        readable: Vec<(u32, [u8; 16])>,
        are_all: bool,
    },
    Schema,
    Objects(Objects),
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Topic {
    pub name: String,
    pub partitions: Vec<Partition>,
    pub has_key_subject: bool,
    /// The latest version of the subject `NAME-value`.
    pub value_schema: Option<u32>,
}

/// A partition at the moment at which the query opened it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partition {
    pub number: u32,
    pub group: u64,
    pub extent: Extent,
    /// Those on this node, stale ones included.
    pub parts: Vec<Part>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Objects {
    /// The JSON Schema of a row.
    pub schema: Value,
    pub rows: Vec<Value>,
    pub next: Option<String>,
    /// Why rows may be missing.
    pub warnings: Vec<String>,
}
