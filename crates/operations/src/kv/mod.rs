//! The key-value store: small values that every node holds, changed one after the other for all.

pub(crate) mod cas;
pub(crate) mod delete;
pub(crate) mod get;
pub(crate) mod list;
pub(crate) mod put;
pub(crate) mod watch;

use base::limits::KV_VALUE_BYTES_MAX;
use base::{ErrorCode, LeaseId};
use bytes::Bytes;
use data_encoding::BASE64;
use metadata::{Command, CommandResult, KeyExpect, KeyLife, KeyRecord};
use ports::{Ports, unexpected};
use records::{Encoding, plain_text};
use rpc::{Call, Limits, OpError, Role, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command_result;
use crate::rights;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        cas::operation(),
        delete::operation(),
        get::operation(),
        list::operation(),
        put::operation(),
        watch::operation(),
    ]
}

/// Programs call these often.
pub(crate) const LIMITS: Limits = Limits {
    concurrent: 4_096,
    per_second: 1_000_000,
    burst: 1_000_000,
    deadline: base::limits::REQUEST_DEADLINE_DEFAULT,
    deadline_max: base::limits::REQUEST_DEADLINE_MAX,
};

/// A key and what it holds.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct KeyView {
    key: String,
    /// The value; null if only keys were requested.
    value: Option<String>,
    /// How `value` is encoded here.
    encoding: Encoding,
    /// The revision of the key's last change. Revisions rise with every change of any key.
    revision: u64,
    /// The revision at which the key was created.
    created_revision: u64,
    /// How often the key was changed since it was created.
    version: u64,
    /// The lease that the key is bound to; null if it has none.
    lease: Option<u64>,
}

pub(crate) fn view(key: &str, record: &KeyRecord, with_value: bool) -> KeyView {
    let text = plain_text(&record.value);
    KeyView {
        key: key.to_owned(),
        value: with_value.then(|| text.map_or_else(|| BASE64.encode(&record.value), str::to_owned)),
        encoding: if text.is_some() { Encoding::Text } else { Encoding::Base64 },
        revision: record.modified,
        created_revision: record.created,
        version: record.version,
        lease: record.lease.map(|lease| lease.0),
    }
}

/// The bytes that a text stands for, if they are not too many for a value.
pub(crate) fn bytes_of(field: &str, text: String, encoding: Encoding) -> Result<Bytes, OpError> {
    let bytes = Bytes::from(encoding.decode(field, text)?);
    match bytes.len() {
        0..=KV_VALUE_BYTES_MAX => Ok(bytes),
        size => Err(value_too_large(field, &human::bytes(size))),
    }
}

/// A value of this `size` is refused.
#[must_use]
pub fn value_too_large(field: &str, size: &str) -> OpError {
    let limit = human::bytes(KV_VALUE_BYTES_MAX);
    let message = format!("`{field}` has {size}, but a value has at most {limit}");
    let refused = OpError { field: Some(field.to_owned()), ..OpError::new(ErrorCode::TooLarge, message) };
    refused.hint("split it over several keys, or write it to a topic: every node keeps all keys in memory")
}

pub(crate) fn check_key(key: &str) -> Result<(), OpError> {
    metadata::valid_key(key).map_err(|reason| OpError::field("key", format!("is not a valid key: {reason}")))
}

/// How long a key is to last.
pub(crate) fn life(ttl_s: Option<u32>, lease: Option<u64>) -> Result<KeyLife, OpError> {
    match (ttl_s, lease) {
        (None, None) => Ok(KeyLife::Lasting),
        (Some(ttl), None) => Ok(KeyLife::Ttl(u64::from(ttl) * 1_000)),
        (None, Some(lease)) => Ok(KeyLife::Bound(LeaseId(lease))),
        (Some(_), Some(_)) => {
            Err(OpError::field("ttl_s", "cannot be combined with `lease`: a key has one or the other"))
        }
    }
}

/// A key that was changed.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Put {
    key: String,
    /// The revision of this change.
    revision: u64,
    /// How often the key was changed since it was created.
    version: u64,
    /// The lease that the key is bound to; null if it has none.
    lease: Option<u64>,
}

/// Gives a key a value, if it is as expected.
pub(crate) async fn put(
    call: &Call<Ports>,
    key: String,
    value: Bytes,
    expect: Option<KeyExpect>,
    life: KeyLife,
) -> Result<Put, OpError> {
    rights::key(call, Role::Operator, &key)?;
    if let KeyLife::Bound(lease) = life {
        rights::lease(call, lease).await?;
    }
    let put = Command::PutKey { key: key.clone(), value, expect, life };
    match command_result(call, put).await? {
        CommandResult::KeyPut { revision, version, lease } => {
            Ok(Put { key, revision, version, lease: lease.map(|lease| lease.0) })
        }
        _ => Err(unexpected()),
    }
}

pub(crate) fn put_text(put: Put) -> String {
    let key = human::one_line(&put.key);
    match put.lease {
        Some(lease) => format!("{key} is at revision {}, under lease {lease}", put.revision),
        None => format!("{key} is at revision {}", put.revision),
    }
}

/// The bytes that a [`KeyView`] in JSON holds.
pub(crate) fn bytes_in(view: KeyView) -> Vec<u8> {
    let value = view.value.unwrap_or_default().into_bytes();
    match view.encoding {
        Encoding::Text => value,
        Encoding::Base64 => BASE64.decode(&value).unwrap_or(value),
    }
}

/// The value that a [`KeyView`] in JSON holds, for people.
pub(crate) fn value_text(view: KeyView) -> String {
    let value = view.value.unwrap_or_default();
    match view.encoding {
        Encoding::Text => human::many_lines(&value),
        Encoding::Base64 => format!("(base64) {value}"),
    }
}

pub(crate) fn missing(key: &str) -> OpError {
    OpError::not_found(format!("there is no key {key:?}"))
}
