//! Volumes in a manifest.

use base::NodeId;
use compute::{VolumeChange, VolumeRecord};
use metadata::{Command, Metadata};
use ports::{Ports, node_name};
use rpc::{Call, OpError, Role, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::common::find_node;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, exact_size, items, name_of, typed};

pub(crate) const KIND: Kind =
    Kind { list: "volumes", noun: "volume", schema: rpc::schema_of::<Entry>, present, absent, export };

#[derive(Deserialize, JsonSchema)]
struct Entry {
    #[schemars(length(min = 1, max = 63))]
    name: String,
    size: Option<String>,
    node: Option<String>,
    /// An existing volume keeps its replicas unless this is given.
    #[schemars(range(min = 1, max = 5))]
    replicas: Option<u8>,
    /// `node` is only a preference: another one is used if there is no such node, or if the volume exists elsewhere.
    #[serde(default)]
    node_optional: bool,
    /// It counts only when the volume is created.
    #[schemars(length(min = 1, max = 48))]
    project: Option<String>,
}

fn size(mib: u64) -> String {
    exact_size(mib << 20)
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let is_shown =
        |it: &&VolumeRecord| call.principal.sees(&it.name) && !it.is_cache() && unusable(call, metadata, it).is_none();
    // The record does not say whether somebody chose the node.
    let entry = |it: &VolumeRecord| {
        let node = it.local_node().map(|node| node_name(metadata, node));
        concise(json!({
            "name": it.name, "size": size(it.size_mib), "node": node, "node_optional": node.as_ref().map(|_| true),
            "replicas": it.replication.map(|it| it.replicas), "project": it.project(),
        }))
    };
    metadata.volumes.values().filter(is_shown).map(entry).collect()
}

/// Its state, if it is only a record without a future.
fn unusable(call: &Call<Ports>, metadata: &Metadata, volume: &VolumeRecord) -> Option<String> {
    Some(super::view(call, metadata, volume).state)
        .filter(|state| matches!(state.as_str(), "failed" | "lost" | "deleting"))
}

/// The node that `volume.create` would choose. Nodes are asked only if the manifest has a new volume.
pub(crate) async fn default_node(call: &Call<Ports>, metadata: &Metadata, manifest: &Value) -> Option<NodeId> {
    items(&manifest[KIND.list]).find(|entry| !metadata.volumes.contains_key(name_of(entry)))?;
    super::create::choose_node(call, metadata).await.ok()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let mut entry: Entry = typed(entry)?;
    require(&planner.call.principal, Role::Operator, &entry.name)?;
    let exists = planner.state.volumes.contains_key(&entry.name);
    entry.node.take_if(|_| entry.node_optional && entry.replicas > Some(1));
    let passed_over =
        entry.node.take_if(|wanted| entry.node_optional && (exists || find_node(&planner.state, wanted).is_err()));
    change.add_notes(
        passed_over.filter(|_| !exists).map(|wanted| format!("there is no node {wanted}, so another one is chosen")),
    );
    let node = entry.node.as_ref().map(|wanted| find_node(&planner.state, wanted)).transpose()?;
    let Some(volume) = planner.state.volumes.get(&entry.name).cloned() else {
        return create(planner, change, entry, node);
    };
    if let Some(state) = unusable(planner.call, &planner.state, &volume) {
        return Err(OpError::failed_precondition(format!("its state is {state}"))
            .hint(format!("after `muster volume delete {}`, the file creates an empty one", entry.name)));
    }
    let replicas = entry.replicas.unwrap_or(volume.replicas());
    super::create::replicas(&planner.state, Some(replicas), node.is_some())?;
    if replicas != volume.replicas() {
        convert(planner, change, &volume, replicas, node)?;
    } else if node.is_some_and(|node| node != volume.node) {
        let place = node_name(&planner.state, volume.node);
        return Err(OpError::field("node", format!("cannot be changed: the volume is on {place}"))
            .hint(format!("`muster volume update {} --node NODE` moves it", entry.name)));
    }
    if let Some(mib) = entry.size.as_deref().map(super::size_mib).transpose()?.filter(|mib| *mib != volume.size_mib) {
        rehearse(planner, &entry.name, VolumeChange::Grow(mib))?;
        change.compare(&json!({ "size": size(volume.size_mib) }), &json!({ "size": size(mib) }));
        change.step("volume.grow", json!({ "name": entry.name, "size": size(mib) }));
    }
    Ok(())
}

fn convert(
    planner: &mut Planner<'_>,
    change: &mut Change,
    volume: &VolumeRecord,
    replicas: u8,
    node: Option<NodeId>,
) -> Result<(), OpError> {
    let node = node.unwrap_or_else(|| super::update::default_node(&planner.state, volume));
    rehearse(planner, &volume.name, VolumeChange::Convert { replicas, node })?;
    change.compare(&json!({ "replicas": volume.replicas() }), &json!({ "replicas": replicas }));
    change.add_notes((replicas.min(volume.replicas()) == 1).then(|| "its VMs stop while it is copied".to_owned()));
    let node = (replicas == 1).then(|| node.0.to_string());
    change.step("volume.update", concise(json!({ "name": volume.name, "replicas": replicas, "node": node })));
    Ok(())
}

fn create(planner: &mut Planner<'_>, change: &mut Change, entry: Entry, node: Option<NodeId>) -> Result<(), OpError> {
    let size_mib = super::size_mib(&entry.size.unwrap_or_else(super::create::size))?;
    let replicas = super::create::replicas(&planner.state, entry.replicas, node.is_some())?;
    let node = node.or_else(|| node_of_its_vm(planner, &entry.name)).or(planner.volume_node);
    let node = node.ok_or_else(|| OpError::field("node", "cannot be chosen: no active node answers"))?;
    // A caller without a role for the whole project still gets the volume, but it then belongs to no project.
    let owner = entry.project.and_then(|project| super::create::owner(planner.call, project, false).ok());
    let project = owner.as_ref().map(|owner| owner.project.clone());
    rehearse(planner, &entry.name, VolumeChange::Create { node, size_mib, owner, replicas })?;
    let node = replicas.is_none().then(|| node.0.to_string());
    change.compare(&Value::Null, &concise(json!({ "size": size(size_mib), "node": entry.node, "replicas": replicas })));
    change.step(
        "volume.create",
        concise(json!({ "name": entry.name, "size": size(size_mib), "node": node, "replicas": replicas, "project": project })),
    );
    Ok(())
}

/// The node to which a VM that mounts this volume is tied: by its own `node`, its other volumes, or its kept root disk.
fn node_of_its_vm(planner: &Planner<'_>, volume: &str) -> Option<NodeId> {
    fn mounted(vm: &Value) -> impl Iterator<Item = &str> {
        items(&vm["volume"]).filter_map(|mount| mount.as_str()?.split(':').next())
    }
    let Planner { state, manifest, .. } = planner;
    let named = |entry: &Value| find_node(state, entry["node"].as_str()?).ok();
    let declared = |name: &str| named(items(&manifest[KIND.list]).find(|entry| name_of(entry) == name)?);
    let of_volume = |name: &str| state.volumes.get(name).and_then(VolumeRecord::local_node).or_else(|| declared(name));
    let vm = ["vms", "apps", "jobs"]
        .into_iter()
        .flat_map(|list| items(&manifest[list]))
        .find(|vm| mounted(vm).any(|name| name == volume))?;
    named(vm)
        .or_else(|| mounted(vm).take(compute::VM_VOLUMES_MAX).find_map(of_volume))
        .or_else(|| Some(state.vm(name_of(vm)).filter(|vm| vm.spec.keeps_root())?.assignment?.node))
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    if planner.state.volumes.get(&change.name).is_some_and(|volume| volume.change() != Some(&VolumeChange::Delete)) {
        rehearse(planner, &change.name, VolumeChange::Delete)?;
        change.step("volume.delete", json!({ "name": change.name }));
        change.data_loss = Some("its files and snapshots are deleted".into());
    }
    Ok(())
}

/// The change, and its node's report that it is done.
fn rehearse(planner: &mut Planner<'_>, name: &str, change: VolumeChange) -> Result<(), OpError> {
    planner.rehearse(Command::ChangeVolume { name: name.into(), change })?;
    planner.rehearse(Command::FinishVolumeTask { name: name.into(), task: planner.state.applied, failure: None })
}
