//! The store of tiered topics in a manifest. A file never removes it.

use metadata::tiers::TierChange;
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use super::configure::TierSettings;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, typed};

pub(crate) const KIND: Kind =
    Kind { list: "tier", noun: "tier", schema: rpc::schema_of::<TierSettings>, present, absent: present, export };

fn entry_of(metadata: &Metadata) -> Option<Value> {
    metadata.tiers.store.as_ref().map(|store| concise(json!(TierSettings::of(store))))
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    Vec::from_iter(entry_of(metadata).filter(|_| call.principal.may_everywhere(Role::Admin)))
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Admin, "")?;
    let store = Box::new(typed::<TierSettings>(entry)?.checked(planner.state.tiers.store.as_ref())?);
    let before = entry_of(&planner.state).unwrap_or_default();
    planner.rehearse(Command::ChangeTiers { change: TierChange::Configure(store) })?;
    if let Some(after) = entry_of(&planner.state).filter(|after| *after != before) {
        change.compare(&before, &after);
        change.step("tier.configure", after);
    }
    Ok(())
}
