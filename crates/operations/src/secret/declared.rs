//! Secrets in a manifest. They are never exported.

use auth::Sealed;
use metadata::{Command, SecretChange, secret_purpose};
use records::Encoding;
use rpc::{OpError, Role, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, typed};

pub(crate) const KIND: Kind = Kind {
    list: "secrets",
    noun: "secret",
    schema: rpc::schema_of::<Entry>,
    present,
    absent,
    export: |_, _| Vec::new(),
};

#[derive(Deserialize, JsonSchema)]
struct Entry {
    name: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    encoding: Encoding,
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let Entry { name, value, encoding } = typed(entry)?;
    require(&planner.call.principal, Role::Operator, &name)?;
    let value = super::put::checked_value(&planner.state, &name, value, encoding)?;
    match planner.state.secrets.get(&name) {
        Some(old)
            if planner.call.context.vault.open(&secret_purpose(&name), &old.value).is_ok_and(|old| old == value) =>
        {
            return Ok(());
        }
        Some(_) => {
            change.action = "update".into();
            change.note =
                Some("programs get the new value at their next start, such as by `muster app restart`".into());
        }
        None => {
            change.action = "create".into();
        }
    }
    // Sealing may create a key, which a plan must not do.
    let record = metadata::SecretRecord {
        value: Sealed { key: 0, bytes: Vec::new() },
        version: 1,
        changed: planner.call.clock.now().wall,
    };
    planner.state.secrets.insert(name.clone(), record);
    change.step(
        "secret.put",
        json!({ "name": name, "value": data_encoding::BASE64.encode(&value), "encoding": "base64" }),
    );
    Ok(())
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    if planner.state.secrets.contains_key(&change.name) {
        planner.rehearse(Command::ChangeSecrets { change: SecretChange::Delete(change.name.clone()) })?;
        change.step("secret.delete", json!({ "name": change.name }));
        change.data_loss = Some("its value is deleted".into());
    }
    Ok(())
}
