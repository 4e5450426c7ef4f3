//! Projects. A project has no record of its own: it consists of the apps, volumes and images that name it.

mod delete;
mod inspect;
mod list;

use std::collections::{BTreeMap, BTreeSet};

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SOURCE_INFIX: &str = " of project ";

pub(crate) fn operations() -> [Operation<Ports>; 3] {
    [delete::operation(), inspect::operation(), list::operation()]
}

/// The `source` of an image that belongs to a project.
#[must_use]
pub fn image_source(origin: &str, project: &str) -> String {
    format!("{origin}{SOURCE_INFIX}{project}")
}

/// A project.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProjectView {
    name: String,
    pub apps: Vec<String>,
    /// The volumes that were created for it.
    volumes: Vec<String>,
    /// The volumes that hold the cache of its builds.
    caches: Vec<String>,
    /// The images that were built for it or made of its folders.
    images: Vec<String>,
    /// The volumes that its apps use besides. They are never deleted with it.
    other_volumes: BTreeSet<String>,
    /// The secrets that its apps use. They are never deleted with it.
    secrets: BTreeSet<String>,
}

/// All projects by name, as far as the caller sees their parts.
fn all(call: &Call<Ports>, metadata: &Metadata) -> BTreeMap<String, ProjectView> {
    fn entry<'a>(all: &'a mut BTreeMap<String, ProjectView>, name: &str) -> &'a mut ProjectView {
        all.entry(name.to_owned()).or_insert_with(|| ProjectView { name: name.to_owned(), ..ProjectView::default() })
    }
    let mut all = BTreeMap::new();
    for volume in metadata.volumes.values().filter(|volume| call.principal.sees(&volume.name)) {
        let Some(project) = volume.project().map(|name| entry(&mut all, name)) else { continue };
        if volume.is_cache() { &mut project.caches } else { &mut project.volumes }.push(volume.name.clone());
    }
    for (name, record) in metadata.images.iter().filter(|(name, _)| call.principal.sees(name)) {
        if let Some((_, project)) = record.source.rsplit_once(SOURCE_INFIX)
            && name.starts_with(&format!("{project}-"))
        {
            entry(&mut all, project).images.push(name.clone());
        }
    }
    for app in metadata.apps.values().filter(|app| call.principal.sees(&app.name)) {
        let Some(project) = app.spec().project.as_ref().map(|name| entry(&mut all, name)) else { continue };
        let vm = &app.spec().vm;
        let mounted = vm.options.iter().flat_map(|options| &options.disks.volumes).map(|mount| mount.name.clone());
        project.apps.push(app.name.clone());
        project.other_volumes.extend(mounted.filter(|name| !project.volumes.contains(name)));
        project.secrets.extend(vm.secrets().map(str::to_owned));
    }
    all
}

fn find(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<ProjectView, OpError> {
    let mut all = all(call, metadata);
    all.remove(name).ok_or_else(|| {
        let error = OpError::not_found(format!("there is no project {name:?}"));
        error.hint("`muster project list` shows all projects").suggest(name, all.keys().map(String::as_str))
    })
}
