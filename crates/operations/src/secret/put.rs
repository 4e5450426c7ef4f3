//! `secret.put`: creates a secret or replaces its value.

use metadata::limits::SECRET_BYTES_MAX;
use metadata::{Command, SecretChange, secret_purpose};
use ports::{Ports, failure};
use records::Encoding;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;
use crate::kv::bytes_of;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The secret's name.
    name: String,
    /// Its value, up to 32 KiB. On the command line `-` reads it from standard input, where others cannot see it.
    value: String,
    /// How `value` is encoded.
    #[serde(default)]
    encoding: Encoding,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// How many values it has had.
    version: u64,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("secret.put", "Create a secret, or replace its value", (Method::Put, "/v1/secrets/{name}"), run)
        .docs("The value is stored encrypted, and no command shows it. VMs get a new value at their next start.")
        .examples(&[Example { command: "muster secret put db-password -", says: "read the value from standard input" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .names(&["name"])
        .positional(&["name", "value"])
        .stdin("value")
        .aliases(&["create", "set"])
        .text(text)
}

pub(super) fn checked_value(
    metadata: &metadata::Metadata,
    name: &str,
    value: String,
    encoding: Encoding,
) -> Result<bytes::Bytes, OpError> {
    crate::common::check_secret_name("name", name)?;
    let value = bytes_of("value", value, encoding)?;
    if !(1..=SECRET_BYTES_MAX).contains(&value.len()) {
        let [most, size] = [SECRET_BYTES_MAX, value.len()].map(human::bytes);
        return Err(OpError::field("value", format!("must have from 1 byte to {most}, has {size}")));
    }
    crate::app::certificates::check_replacement(metadata, name, &value)?;
    Ok(value)
}

async fn run(call: Call<Ports>, Input { name, value, encoding }: Input) -> Result<Output, OpError> {
    let value = checked_value(&call.context.core.metadata(), &name, value, encoding)?;
    let sealed = call.context.vault.seal(&secret_purpose(&name), &value, call.deadline).await.map_err(failure)?;
    let (_, after) = command(&call, Command::ChangeSecrets { change: SecretChange::Put(name.clone(), sealed) }).await?;
    Ok(Output { version: after.secrets.get(&name).map_or(1, |secret| secret.version), name })
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.name);
    if output.version == 1 {
        format!("secret {name} is created")
    } else {
        format!("secret {name} is replaced; running VMs keep the old value until they start again")
    }
}
