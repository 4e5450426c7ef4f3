//! The settings of share groups in a manifest. An entry has all that differ from the defaults.

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, typed};

pub(crate) const KIND: Kind = Kind { list: "groups", noun: "group", schema, present, absent, export };

fn schema() -> Value {
    rpc::schema_of::<super::configure::Input>()
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let groups = metadata.group_settings.iter().filter(|(name, _)| call.principal.sees(name));
    groups.map(|(name, config)| json!({ "name": name, "config": config })).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let before = planner.state.group_settings.get(&change.name).cloned().unwrap_or_default();
    let config = entry.get("config").cloned().unwrap_or(json!({}));
    if config != json!(before) {
        let resets = before.keys().map(|key| (key.clone(), json!("default")));
        let changes: Value = resets.chain(config.as_object().cloned().unwrap_or_default()).collect();
        let input = json!({ "name": change.name, "config": changes });
        planner.rehearse(super::configure::plan(planner.call, &planner.state, typed(&input)?)?)?;
        change.step("group.configure", input);
        change.compare(&json!({ "config": before }), &json!({ "config": config }));
    }
    Ok(())
}

/// Removes only the settings. The group keeps its place in its topics.
fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    present(planner, change, &json!({}))
}
