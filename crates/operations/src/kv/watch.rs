//! `kv.watch`: streams changes of keys from a revision on, without gaps.

use std::collections::VecDeque;

use base::ErrorCode;
use base::limits::{API_WAITS_MAX, KV_VALUE_BYTES_MAX};
use futures::StreamExt;
use metadata::{KeyChange, KeyChanged, Metadata};
use ports::Ports;
use rpc::{Call, Example, Guard, Limits, Method, OpError, Operation, READ_ERRORS, Role, Scope, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{KeyView, value_text, view};
use crate::common::latest;
use crate::rights;

/// Changes that are taken from the history at once; more only if they are of one revision, and those have no values. They are
/// what a watcher that does not read holds.
const PREPARED_MAX: usize = 256;
/// Nor are more taken above so many bytes, as the history counts them.
const PREPARED_BYTES_MAX: u64 = KV_VALUE_BYTES_MAX as u64;

/// So much of a value is shown to people.
const VALUE_COLUMNS_MAX: usize = 1_024;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only keys that begin with this text; with `exact`, only the key of this name.
    #[serde(default)]
    prefix: String,
    /// Watch a single key instead of a prefix.
    #[serde(default)]
    exact: bool,
    /// Start with the changes of this revision; by default only new changes are shown.
    from_revision: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum What {
    /// The watch has started: all changes of later revisions follow.
    Watching,
    /// The key was set.
    Put,
    /// The key was deleted.
    Deleted,
    /// The key's lease ended, and the key with it.
    Expired,
}

/// One change, or the start of the watch.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Item {
    what: What,
    /// The revision of the change. Changes of the same revision were made at once. To resume later, watch from the next one.
    revision: u64,
    key: Option<String>,
    /// The key after the change; null if it is gone.
    now: Option<KeyView>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("kv.watch", "Show changes of keys as they happen", (Method::Get, "/v1/kv-changes"), run)
        .docs(
            "Streams every change once and in order. After a broken connection, resume with `from_revision` set to the last \
             revision seen plus 1, through any node. The cluster keeps the last 65,536 changes, up to 32 MiB. A watch that \
             starts before these fails with `compacted`: read the keys with `kv list` and watch from its revision plus 1.",
        )
        .examples(&[
            Example { command: "muster kv watch app/", says: "changes of keys that begin with app/" },
            Example { command: "muster kv watch app/color --exact", says: "changes of this key only" },
            Example { command: "muster kv watch --from-revision 1200", says: "first the changes since revision 1200" },
        ])
        .guard(Guard::Handler)
        .scope(Scope::Local)
        .errors(READ_ERRORS)
        .errors(&[ErrorCode::Compacted])
        .limits(Limits { concurrent: API_WAITS_MAX, ..Limits::default() })
        .positional(&["prefix"])
        .text(text)
}

/// It holds no state of the cluster: one of long ago keeps all that has been replaced since, and each watcher that does not
/// read may have one of another time.
struct Watching {
    call: Call<Ports>,
    input: Input,
    /// All up to here was told, or is ready.
    told: u64,
    /// As the history has them: their values are shared until they are told.
    ready: VecDeque<KeyChange>,
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Item>, OpError> {
    if input.exact {
        rights::key(&call, Role::Viewer, &input.prefix)?;
    }
    let metadata = latest(&call).await?;
    let told = match input.from_revision {
        None => metadata.revision(),
        Some(from) if from > metadata.revision() + 1 => {
            let revision = metadata.revision();
            let problem = format!("must be at most {}: the cluster is at revision {revision}", revision + 1);
            return Err(OpError::field("from_revision", problem));
        }
        Some(from) => from.saturating_sub(1),
    };
    metadata.kv.changes_after(told).map(drop).map_err(|kept| compacted(told, kept))?;
    let begin = Item { what: What::Watching, revision: told, key: None, now: None };
    let watching = Watching { call, input, told, ready: VecDeque::new() };
    let changes = futures::stream::try_unfold(watching, |mut watching| async move {
        let item = watching.next().await?;
        Ok(Some((item, watching)))
    });
    Ok(futures::stream::iter([Ok(begin)]).chain(changes).boxed())
}

const READ_AGAIN: &str = "read the keys with `muster kv list -o json`, then watch from its `revision` plus 1";

fn compacted(told: u64, kept: u64) -> OpError {
    OpError::new(
        ErrorCode::Compacted,
        format!("the changes after revision {told} are no longer available, only those after {kept}"),
    )
    .hint(READ_AGAIN)
}

impl Watching {
    async fn next(&mut self) -> Result<Item, OpError> {
        loop {
            if let Some(change) = self.ready.pop_front() {
                return item(&change);
            }
            let core = &self.call.context.core;
            let metadata = core.metadata_after(self.told.saturating_sub(core.metadata().revision_base)).await;
            self.prepare(&metadata)?;
        }
    }

    /// The next changes that are wanted, of whole revisions.
    fn prepare(&mut self, metadata: &Metadata) -> Result<(), OpError> {
        let wanted = |change: &KeyChange| match self.input.exact {
            true => change.key == self.input.prefix,
            false => change.key.starts_with(&self.input.prefix),
        };
        let changes = metadata.kv.changes_after(self.told).map_err(|kept| compacted(self.told, kept))?;
        self.told = metadata.revision();
        let mut bytes = 0;
        for change in changes {
            let enough = self.ready.len() >= PREPARED_MAX || bytes >= PREPARED_BYTES_MAX;
            if enough && self.ready.back().is_some_and(|last| last.revision < change.revision) {
                self.told = change.revision - 1;
                break;
            }
            if wanted(change) && rights::sees_key(&self.call, &change.key) {
                bytes += change.bytes();
                self.ready.push_back(change.clone());
            }
        }
        Ok(())
    }
}

fn item(change: &KeyChange) -> Result<Item, OpError> {
    let (what, now) = match &change.what {
        KeyChanged::Put(record) => (What::Put, Some(view(&change.key, record, true))),
        KeyChanged::Deleted => (What::Deleted, None),
        KeyChanged::Expired => (What::Expired, None),
        KeyChanged::Erased => {
            let message =
                format!("key {:?} was deleted, and its value of revision {} is erased", change.key, change.revision);
            return Err(OpError::new(ErrorCode::Compacted, message).hint(READ_AGAIN));
        }
    };
    Ok(Item { what, revision: change.revision, key: Some(change.key.clone()), now })
}

fn text(item: Item) -> String {
    let revision = item.revision;
    let key = human::optional(item.key, "");
    match item.what {
        What::Watching => String::new(),
        What::Put => {
            let value = item.now.map(value_text).unwrap_or_default();
            format!("{revision} put {key} {}", human::shorten(&value, VALUE_COLUMNS_MAX))
        }
        What::Deleted => format!("{revision} deleted {key}"),
        What::Expired => format!("{revision} expired {key}"),
    }
}
