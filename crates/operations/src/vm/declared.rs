//! VMs in a manifest. An entry has all settings of its VM: what it leaves out goes back to the default.

use base::ErrorCode;
use compute::{ImageKind, ImageRef, VmDesired, VmPhase, VmRecord, VmSpec};
use metadata::{Command, ImageRecord, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use super::entry::{SENSITIVE, comparable, describe, hidden, key_of};
use super::settings::{Settings, default_memory_mib, default_options, default_spec};
use super::update::{stay_on, unset};
use crate::declaration::change::Change;
use crate::declaration::{HIDDEN, Kind, Planner, concise, items, typed};

pub(crate) const KIND: Kind = Kind { list: "vms", noun: "vm", schema, present, absent, export };

const ROOT_LOST: &str = "its kept root disk is deleted";
const IMAGE_KEPT: &str = "its image has a newer version, which does not fit its kept root disk";
/// Stands for the digest of an image that is still to be pulled.
const NOT_PULLED: &str = "(to be pulled)";

fn schema() -> Value {
    let mut schema = rpc::schema_of::<Settings>();
    schema["properties"]["name"] = json!({ "type": "string", "maxLength": base::limits::VM_NAME_BYTES_MAX });
    schema["properties"]["state"] = json!({ "enum": ["present", "running", "stopped", "absent"] });
    schema["required"] = json!(["name"]);
    schema
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let vms = metadata.vm_names.keys().filter(|name| call.principal.sees(name)).filter_map(|name| metadata.vm(name));
    let entry = |vm: &VmRecord| {
        let mut entry = describe(metadata, &vm.spec);
        entry["name"] = json!(vm.name);
        entry["state"] = json!((vm.desired == VmDesired::Stopped).then_some("stopped"));
        concise(entry)
    };
    vms.filter(|vm| vm.desired != VmDesired::Deleted && vm.spec.owner().is_none() && vm.spec.manager().is_none())
        .map(entry)
        .collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let existing = find(planner, &change.name);
    let mut input = entry.clone();
    let state = input["state"].take();
    let settings = |state: &Metadata, vm: &VmRecord| describe(state, &vm.spec);
    drop_hidden(&mut input, &existing.as_ref().map(|vm| settings(&planner.state, vm)).unwrap_or_default())?;
    let compared = |state: &Metadata, vm: &VmRecord| {
        let mut entry = comparable(settings(state, vm));
        entry["state"] = json!(if vm.desired == VmDesired::Stopped { "stopped" } else { "running" });
        if let Some(image) = vm.spec.imported_image().filter(|image| existing.is_some() || image.digest == NOT_PULLED) {
            entry["image_digest"] = json!(image.digest);
        }
        entry
    };
    let before = existing.as_ref().map(|vm| compared(&planner.state, vm)).unwrap_or_default();
    if let Some(image) = entry["image"].as_str().filter(|image| before["image"] != *image) {
        pull_if_missing(planner, change, image)?;
    }
    if existing.is_none() {
        create(planner, change, input.clone())?;
    }
    // Stopped before an update and started after it, so that it does not boot in between.
    if state == "stopped" && before["state"] != state {
        planner.rehearse(Command::StopVm { name: change.name.clone() })?;
        change.step("vm.stop", json!({ "name": change.name }));
    }
    if existing.is_some() {
        update(planner, change, entry, input)?;
    }
    if state == "running" && before["state"] == "stopped" {
        planner.rehearse(Command::StartVm { name: change.name.clone() })?;
        change.step("vm.start", json!({ "name": change.name }));
    }
    change.compare(&before, &compared(&planner.state, crate::vm_lookup::find(&planner.state, &change.name)?));
    change.hide(&SENSITIVE);
    Ok(())
}

/// Plans to pull a registry's image that the cluster lacks, as `muster vm create` does.
pub(crate) fn pull_if_missing(planner: &mut Planner<'_>, change: &mut Change, name: &str) -> Result<(), OpError> {
    let is_reference =
        name.contains(['/', ':']) && !crate::is_like_a_path(name) && metadata::valid_image_name(name).is_ok();
    if !is_reference || planner.state.images.contains_key(name) {
        return Ok(());
    }
    change.step("image.pull", json!({ "reference": name }));
    expect_image(planner, name)
}

/// Plans on as if the name stood for a new image, of which nothing is known yet.
pub(crate) fn expect_image(planner: &mut Planner<'_>, name: &str) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, name)?;
    let image =
        ImageRef { digest: NOT_PULLED.into(), kind: ImageKind::Container, bytes: 0, config: Default::default() };
    let record =
        ImageRecord { image, source: name.to_owned(), fingerprint: None, imported: planner.call.clock.now().wall };
    planner.state.images.insert(name.to_owned(), record);
    Ok(())
}

/// Whether the name of a VM's image means another image by now, as far as the caller may know.
fn has_newer_image(planner: &Planner<'_>, spec: &VmSpec) -> bool {
    let named = planner.state.images.get(&spec.image).filter(|_| planner.call.principal.sees(&spec.image));
    named.is_some_and(|record| Some(&record.image) != spec.imported_image())
}

fn has_newer_folder(planner: &Planner<'_>, spec: &VmSpec) -> bool {
    let mut seen = spec.folders().iter().filter(|folder| planner.call.principal.sees(&folder.name));
    seen.any(|folder| planner.state.images.get(&folder.name).is_some_and(|it| it.image.digest != folder.image.digest))
}

/// A VM that is being deleted counts as gone.
fn find(planner: &mut Planner<'_>, name: &str) -> Option<VmRecord> {
    if planner.state.vm(name)?.desired == VmDesired::Deleted {
        forget(&mut planner.state, name);
    }
    planner.state.vm(name).cloned()
}

fn forget(state: &mut Metadata, name: &str) {
    if let Some(id) = state.vm_names.remove(name) {
        state.vms.remove(&id);
    }
}

/// Takes hidden values out of an input, which makes `vm.update` keep them. The VM must have each.
pub(crate) fn drop_hidden(input: &mut Value, current: &Value) -> Result<(), OpError> {
    let missing = |field: String| {
        OpError::field(field, format!("is {HIDDEN}, but the VM has no such value to keep"))
            .hint("write the value into the file; `muster export --with-values` includes it")
    };
    let is_hidden = |item: &Value| item["content"] == HIDDEN || *item == hidden(item);
    for field in ["env", "files"] {
        let kept: Vec<Value> = items(&current[field]).map(hidden).collect();
        if let Some(index) = items(&input[field]).position(|item| is_hidden(item) && !kept.contains(item)) {
            return Err(missing(format!("{field}[{index}]")));
        }
        input[field] = items(&input[field]).filter(|item| !is_hidden(item)).cloned().collect();
    }
    if input["cloud_init"] == HIDDEN {
        current.get("cloud_init").ok_or_else(|| missing("cloud_init".into()))?;
        input["cloud_init"].take();
    }
    Ok(())
}

fn create(planner: &mut Planner<'_>, change: &mut Change, input: Value) -> Result<(), OpError> {
    let settings: Settings = typed(&input)?;
    settings.authorize(planner.call, &planner.state)?;
    let spec = settings.create(&planner.state, default_options())?;
    crate::rights::require_vm_roles(planner.call, &spec)?;
    change.step("vm.create", input);
    planner.rehearse(Command::CreateVm { name: change.name.clone(), spec })
}

fn update(planner: &mut Planner<'_>, change: &mut Change, entry: &Value, mut input: Value) -> Result<(), OpError> {
    let vm = crate::vm_lookup::find(&planner.state, &change.name)?.clone();
    if vm.spec.owner().is_some() {
        return Err(OpError::new(ErrorCode::AlreadyExists, "a temporary VM has this name, and ends with its lease"));
    }
    let before = describe(&planner.state, &vm.spec);
    let spec = complete(planner, &vm.spec, entry, &mut input)?;
    change.note = has_newer_image(planner, &spec).then(|| IMAGE_KEPT.into());
    let same_image = spec.images().eq(vm.spec.images());
    if same_image && comparable(describe(&planner.state, &spec)) == comparable(before) {
        return Ok(());
    }
    crate::rights::require_vm_roles(planner.call, &spec)?;
    let stay_on = stay_on(&planner.state, &vm, &spec)?;
    change.data_loss = (vm.spec.keeps_root() && !spec.keeps_root()).then(|| ROOT_LOST.into());
    change.step("vm.update", input);
    planner.rehearse(Command::UpdateVm { vm: vm.id, revision: vm.revision(), spec, stay_on }).map_err(|error| {
        OpError { message: error.message.replace("add `--unset keep-root`", "remove `keep_root`"), ..error }
    })?;
    let phase = crate::vm_lookup::find(&planner.state, &vm.name)?.phase;
    if phase != vm.phase && phase != VmPhase::Stopped {
        let more = change.note.take().map(|note| format!("; {note}")).unwrap_or_default();
        change.note = Some(format!("it is restarted{more}"));
    }
    Ok(())
}

/// Adds to the input of `vm.update` what resets the settings that `entry` leaves out. Returns the resulting specification.
pub(crate) fn complete(
    planner: &Planner<'_>,
    current: &VmSpec,
    entry: &Value,
    input: &mut Value,
) -> Result<VmSpec, OpError> {
    let (before, default) = (describe(&planner.state, current), default_spec(default_options()));
    let removed = to_unset(&before, entry);
    input["template"].take();
    input["image"] = entry.get("image").or(entry.get("template")).cloned().unwrap_or(default.image.into());
    let image = if input["image"] == before["image"] && !has_newer_image(planner, current) {
        current.imported_image()
    } else {
        input["image"].as_str().and_then(|name| planner.state.images.get(name)).map(|record| &record.image)
    };
    let cpus = image.and_then(|image| image.config.template.as_ref()).map_or(default.cpus, |template| template.cpus);
    input["cpus"] = entry.get("cpus").cloned().unwrap_or(cpus.into());
    let renews_image = has_newer_image(planner, current) && !(current.keeps_root() && entry["keep_root"] == true);
    // Naming them again would need roles for them.
    for (field, is_renewed) in
        [("image", renews_image), ("folder", has_newer_folder(planner, current)), ("volume", false), ("secret", false)]
    {
        if input[field] == before[field] && !is_renewed {
            // An older node that takes the step refuses a field that it does not know, even a null.
            input.as_object_mut().map(|fields| fields.remove(field));
        }
    }
    let (settings, mut spec) = (typed::<Settings>(input)?, current.clone());
    settings.authorize(planner.call, &planner.state)?;
    removed.iter().try_for_each(|setting| unset(&mut spec, setting))?;
    let mut spec = settings.apply(&planner.state, spec)?;
    spec.memory_mib = entry["memory_mib"].as_u64().unwrap_or(default_memory_mib(&spec));
    (input["memory_mib"], input["unset"]) = (spec.memory_mib.into(), removed.into());
    Ok(spec)
}

fn to_unset(before: &Value, entry: &Value) -> Vec<String> {
    let mut removed = Vec::new();
    for (field, value) in before.as_object().into_iter().flatten() {
        match field.as_str() {
            "env" | "files" => {
                let is_gone = |key: &&str| !items(&entry[field]).any(|item| key_of(item) == *key);
                removed.extend(items(value).map(key_of).filter(is_gone).map(|key| format!("{field}:{key}")));
            }
            // An update would merge these with what is there.
            "health_cmd" => removed.push(field.clone()),
            "secret" if entry[field] != *value => removed.push(field.clone()),
            "image" | "cpus" | "memory_mib" => {}
            _ if entry[field].is_null() && !field.starts_with("health_") => removed.push(field.clone()),
            _ => {}
        }
    }
    removed
}

/// Beyond its own grace time, a guest with volumes may take the default one and 10 minutes of writing them out.
const WRITE_OUT_WAIT_S: u64 = 720;

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    if let Some(vm) = planner.state.vm(&change.name) {
        change.data_loss = vm.spec.keeps_root().then(|| ROOT_LOST.into());
        change.step("vm.delete", json!({ "name": vm.name }));
        // Later changes may need its volumes or its memory.
        let mut wait = json!({ "name": vm.name, "until": "gone" });
        if let Some(options) = vm.spec.options.as_ref().filter(|it| it.disks.volumes.iter().any(|it| !it.read_only)) {
            let grace_s = options.program.stop_grace_ms.unwrap_or(0).div_ceil(1_000);
            wait["timeout_s"] = grace_s.saturating_add(WRITE_OUT_WAIT_S).min(86_400).into();
        }
        change.step("vm.wait", wait);
        forget(&mut planner.state, &change.name);
    }
    Ok(())
}
