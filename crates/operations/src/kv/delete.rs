//! `kv.delete`: deletes a key, or all keys with a prefix.

use metadata::{Command, CommandResult, KeyExpect};
use ports::{Ports, unexpected};
use rpc::human::count;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LIMITS, check_key};
use crate::common::command_result;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The key.
    #[schemars(length(min = 1, max = 1024))]
    key: String,
    /// Delete all keys that begin with this text, up to 10,000 at once.
    #[serde(default)]
    prefix: bool,
    /// Only if this is the revision of the key's last change.
    revision: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// How many keys were deleted.
    deleted: u64,
    /// The revision of this change.
    revision: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("kv.delete", "Delete a key, or all keys with a prefix", (Method::Delete, "/v1/kv/{key}"), run)
        .docs(
            "Deleting a key that does not exist succeeds with `deleted` 0. A retry can delete what others have written since, \
             unless it carries the Idempotency-Key of the first call.",
        )
        .examples(&[
            Example { command: "muster kv delete app/color", says: "delete one key" },
            Example { command: "muster kv delete app/ --prefix", says: "delete all keys that begin with app/" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .audited(&["prefix"])
        .limits(LIMITS)
        .positional(&["key"])
        .aliases(&["rm"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let require = if input.prefix { rights::key_prefix } else { rights::key };
    require(&call, Role::Operator, &input.key)?;
    check_key(&input.key)?;
    if input.prefix && input.revision.is_some() {
        return Err(OpError::field("revision", "cannot be combined with `prefix`"));
    }
    let expect = input.revision.map(KeyExpect::Revision);
    let delete = Command::DeleteKeys { key: input.key, prefix: input.prefix, expect };
    match command_result(&call, delete).await? {
        CommandResult::KeysDeleted { revision, count } => Ok(Output { deleted: count, revision }),
        _ => Err(unexpected()),
    }
}

fn text(output: Output) -> String {
    match output.deleted {
        0 => "there was nothing to delete".into(),
        deleted => format!("{} deleted", count(usize::try_from(deleted).unwrap_or(usize::MAX), "key")),
    }
}
