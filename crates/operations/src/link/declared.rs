//! Links in a manifest. A file never promotes one.

use metadata::links::{LinkChange, LinkSpec};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use super::settings::Settings;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, typed};

pub(crate) const KIND: Kind =
    Kind { list: "links", noun: "link", schema: rpc::schema_of::<Settings>, present, absent, export };

fn entry_of(name: &str, spec: &LinkSpec) -> Value {
    let mut entry = concise(json!(Settings::of(name, spec)));
    entry.as_object_mut().expect("settings are an object").retain(|_, value| value != "");
    entry
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let links =
        metadata.links.iter().filter(|(_, link)| link.phase.copies() && call.principal.may_everywhere(Role::Admin));
    links.map(|(name, link)| entry_of(name, &link.spec)).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Admin, "")?;
    let name = change.name.clone();
    let spec = Box::new(typed::<Settings>(entry)?.applied_to(LinkSpec::default())?);
    let after = entry_of(&name, &spec);
    let rehearsed = match planner.state.links.get(&name) {
        Some(link) if link.spec == *spec => return Ok(()),
        Some(link) => {
            change.compare(&entry_of(&name, &link.spec), &after);
            change.step("link.update", json!(Settings::of(&name, &spec)));
            LinkChange::Update(spec, link.source.clone())
        }
        None => {
            change.compare(&Value::Null, &after);
            change.step("link.create", after);
            LinkChange::Create(spec, String::new())
        }
    };
    planner.rehearse(Command::ChangeLink { name, change: rehearsed })
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Admin, "")?;
    if planner.state.links.contains_key(&change.name) {
        planner.rehearse(Command::ChangeLink { name: change.name.clone(), change: LinkChange::Delete })?;
        change.step("link.delete", json!({ "name": change.name }));
    }
    Ok(())
}
