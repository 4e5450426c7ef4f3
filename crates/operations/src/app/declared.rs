//! Apps in a manifest. As for a VM, what an entry leaves out goes back to the default, except for the number of replicas.

use compute::Restart;
use compute::app::{AppRecord, AppSpec};
use metadata::{AppChange, Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use super::settings::AppSettings;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, exact_time, items, typed};
use crate::vm::declared::{complete, drop_hidden, pull_if_missing};
use crate::vm::entry::{self, SENSITIVE, comparable};

pub(crate) const KIND: Kind = Kind { list: "apps", noun: "app", schema, present, absent, export };

fn schema() -> Value {
    let mut schema = rpc::schema_of::<AppSettings>();
    schema["properties"]["name"] = json!({ "type": "string", "maxLength": compute::limits::APP_NAME_BYTES_MAX });
    schema["required"] = json!(["name"]);
    schema
}

/// The settings that a VM lacks, or for which it has another default. Those with their default are null or empty.
fn own_fields(spec: &AppSpec) -> Vec<(String, Value)> {
    let AppSpec {
        vm,
        ready_port,
        ready_path,
        ready_timeout_ms,
        drain_timeout_ms,
        stop_first,
        routes: _,
        http_port,
        tls,
        after,
        project,
        aliases,
        limits,
        expected_port,
        scaling: _,
    } = spec;
    let limits = limits.unwrap_or_default();
    let default = AppSpec::new(vm.clone());
    let time = |ms: u64, default| json!((ms != default).then(|| exact_time(ms)));
    let restart = match vm.restart() {
        Restart::Always => None,
        Restart::OnFailure => Some("on-failure"),
        Restart::Never => Some("never"),
    };
    let fields = [
        ("restart", json!(restart)),
        ("host", json!(spec.hosts())),
        ("http_port", json!(http_port)),
        ("tls", json!(tls.as_ref().map(ToString::to_string))),
        ("ready_port", json!(ready_port)),
        ("ready_path", json!(ready_path)),
        ("ready_timeout", time(*ready_timeout_ms, default.ready_timeout_ms)),
        ("drain_timeout", time(*drain_timeout_ms, default.drain_timeout_ms)),
        ("stop_first", json!(stop_first)),
        ("after", json!(after)),
        ("project", json!(project)),
        ("alias", json!(aliases)),
        ("expected_port", json!(expected_port)),
        ("max_body", json!(limits.body_bytes_max.map(crate::declaration::exact_size))),
        ("response_timeout", json!(limits.response_timeout_ms.map(exact_time))),
        ("upload_timeout", json!(limits.upload_timeout_ms.map(exact_time))),
        ("replica_wait", json!(limits.replica_wait_ms.map(exact_time))),
    ];
    // These are left out unless they are set, because an older node cannot unset them.
    let mut optional = json!(super::scaling::ScalingSettings::of(spec));
    optional["redirect"] = json!(spec.redirects());
    let optional = concise(optional).as_object().cloned().unwrap_or_default();
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(optional).collect()
}

fn describe(metadata: &Metadata, app: &AppRecord) -> Value {
    let mut entry = entry::describe(metadata, &app.spec().vm);
    entry["name"] = json!(app.name);
    entry["replicas"] = json!(app.count);
    for (field, value) in own_fields(app.spec()) {
        entry[field] = value;
    }
    concise(entry)
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let apps = metadata.apps.values().filter(|app| call.principal.sees(&app.name) && !app.deleting);
    apps.map(|app| describe(metadata, app)).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let existing = planner.state.apps.get(&change.name).cloned();
    let before = existing.as_ref().map(|app| describe(&planner.state, app)).unwrap_or_default();
    if let (Some(owner), Some(project)) = (before["project"].as_str(), entry["project"].as_str())
        && owner != project
    {
        return Err(OpError::failed_precondition(format!("it belongs to the project {owner}"))
            .hint("rename the service or its project"));
    }
    let mut input = entry.clone();
    input["state"].take();
    drop_hidden(&mut input, &before)?;
    if let Some(image) = entry["image"].as_str().filter(|image| before["image"] != *image) {
        pull_if_missing(planner, change, image)?;
    }
    if let Some(app) = &existing {
        complete(planner, &app.spec().vm, entry, &mut input)?;
        // The entry's own values are applied afterwards.
        let own = own_fields(app.spec()).into_iter().map(|(field, _)| json!(field));
        input["unset"] = items(&input["unset"]).cloned().chain(own).collect();
    }
    let Some(planned) = super::deploy::plan(planner.call, &planner.state, typed(&input)?)? else { return Ok(()) };
    change.note = match (&existing, &planned) {
        (Some(_), AppChange::Deploy { .. }) => Some("its replicas are replaced".into()),
        (Some(app), _) if app.failed.is_some() => Some("its failed roll-out is dismissed".into()),
        _ => None,
    };
    if let AppChange::Deploy { spec, .. } = &planned {
        check_not_of_other_projects(&planner.state, existing.as_ref(), spec)?;
        change.add_notes(super::deploy::idle_warning(spec));
        change.add_notes(super::deploy::topic_warning(&planner.state, spec));
        change.add_notes(super::deploy::volume_warning(spec).filter(|_| existing.is_none() && spec.project.is_none()));
    }
    change.step("app.deploy", input);
    planner.rehearse(Command::ChangeApp { name: change.name.clone(), change: planned })?;
    let after = describe(&planner.state, super::find(&planner.state, &change.name)?);
    change.compare(&existing.map(|_| comparable(before)).unwrap_or_default(), &comparable(after));
    change.hide(&SENSITIVE);
    Ok(())
}

/// The volume `api-data` of the project `shop` and the volume `data` of `shop-api` get the same name, and so do secrets.
fn check_not_of_other_projects(metadata: &Metadata, app: Option<&AppRecord>, spec: &AppSpec) -> Result<(), OpError> {
    let Some(project) = &spec.project else { return Ok(()) };
    let objects = |spec: &AppSpec| -> Vec<(&str, String)> {
        let volumes =
            spec.vm.options.iter().flat_map(|options| &options.disks.volumes).map(|it| ("volume", it.name.clone()));
        volumes.chain(spec.vm.secrets().map(|name| ("secret", name.to_owned()))).collect()
    };
    let is_named_for = |project: &str, name: &str| name.strip_prefix(project).is_some_and(|rest| rest.starts_with('-'));
    let held: Vec<_> = app.into_iter().flat_map(AppRecord::specs_in_use).flat_map(objects).collect();
    for object in objects(spec).into_iter().filter(|object| is_named_for(project, &object.1) && !held.contains(object))
    {
        let (kind, name) = &object;
        let others = metadata.app_specs().filter(|(_, theirs)| objects(theirs).contains(&object));
        let mut owners = others.filter_map(|(_, theirs)| theirs.project.as_ref());
        if let Some(owner) = owners.find(|owner| *owner != project && is_named_for(owner, name)) {
            return Err(OpError::failed_precondition(format!("{kind} {name} belongs to the project {owner}"))
                .hint(format!("rename the {kind} or its project")));
        }
    }
    Ok(())
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let state = &mut planner.state;
    let Some(app) = state.apps.remove(&change.name) else { return Ok(()) };
    for vm in app.replicas.keys().filter_map(|id| state.vms.remove(id)) {
        state.vm_names.remove(&vm.name);
    }
    change.step("app.delete", json!({ "name": app.name }));
    // Later changes may need its ports or its volumes.
    change.step("app.wait", json!({ "name": app.name, "gone": true }));
    Ok(())
}
