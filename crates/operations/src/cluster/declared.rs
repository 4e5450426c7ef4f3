//! The cluster's settings in a manifest.

use std::collections::BTreeMap;

use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::configure::{caveats, checked, data_loss};
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, typed};
use crate::topic::configure::DEFAULT;

/// The entry has no `state`, so it is never absent.
pub(crate) const KIND: Kind =
    Kind { list: "cluster", noun: "cluster", schema: rpc::schema_of::<Entry>, present, absent: present, export };

#[derive(Serialize, Deserialize, JsonSchema)]
struct Entry {
    #[serde(deserialize_with = "crate::common::settings_with_units")]
    config: BTreeMap<String, String>,
}

fn entry_of(metadata: &Metadata) -> Value {
    json!(Entry { config: metadata.cluster_settings.clone().into_iter().collect() })
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let is_shown = !metadata.cluster_settings.is_empty() && rpc::require(&call.principal, Role::Viewer, "").is_ok();
    if is_shown { vec![entry_of(metadata)] } else { Vec::new() }
}

/// As with a topic, the settings that the file does not name go back to their defaults.
fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let Entry { config } = typed(entry)?;
    rpc::require(&planner.call.principal, Role::Viewer, "")?;
    // One by one first, so that an error names the line.
    for (key, value) in config.clone() {
        checked(&format!("config.{key}"), [(key, value)])?;
    }
    let before = planner.state.clone();
    let mut changes: BTreeMap<_, _> = before.cluster_settings.keys().map(|key| (key.clone(), None)).collect();
    changes.extend(checked("config", config)?);
    changes.retain(|key, value| before.cluster_settings.get(key) != value.as_ref());
    if changes.is_empty() {
        return Ok(());
    }
    rpc::require(&planner.call.principal, Role::Admin, "")?;
    let config: Value = changes.iter().map(|(key, value)| (key, value.as_deref().unwrap_or(DEFAULT))).collect();
    planner.rehearse(Command::ConfigureCluster { changes: changes.into_iter().collect() })?;
    crate::topic::declared::hold_defaults(planner, change, &before)?;
    change.step("cluster.configure", json!({ "config": config }));
    change.compare(&entry_of(&before), &entry_of(&planner.state));
    change.data_loss = data_loss(&before, &planner.state).map(|(loss, _)| loss.into());
    change.add_notes(caveats(&planner.state));
    Ok(())
}
