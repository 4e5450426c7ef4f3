//! Translates a Compose file (<https://compose-spec.io>) into a manifest. This happens in the command line, because such a file
//! refers to the user's variables and to other files.
//!
//! Every key is translated, named in a note, or refused. All refusals are reported together.

mod build;
#[cfg(test)]
mod compared;
mod field;
mod folders;
mod image_volumes;
mod keys;
pub mod limits;
mod loader;
mod manifest;
mod merge;
mod mounts;
mod networks;
mod ports;
mod project;
mod service;
mod sources;
#[cfg(test)]
mod tests;
mod translated;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rpc::{OpError, human};
use textfiles::yaml;

use self::field::{Field, Problem};
use self::project::Project;
use self::sources::{Scope, Sources};
use self::variables::Variables;

pub use self::project::label;
pub use self::sources::Place;
pub use self::translated::{Build, BuildSecret, Choice, Dockerfile, ImageOrigin, LocalImage, Translated};

const PROBLEMS_SHOWN: usize = 20;

/// No manifest has these keys. The last is a common slip.
const OWN_KEYS: [&str; 3] = ["services", "include", "service"];

/// The user's files and wishes.
#[derive(Default)]
pub struct Request {
    /// Each path with its text. Later files override earlier ones, and the first says where the project is.
    pub files: Vec<(PathBuf, String)>,
    pub environment: BTreeMap<String, String>,
    /// Folders outside the project are treated like those inside.
    pub takes_host_paths: bool,
    /// Services that also name an `image` are built too.
    pub builds_all: bool,
    /// Apps whose services have left the files are deleted.
    pub prunes: bool,
}

/// The facts about the cluster on which a translation depends.
pub trait Cluster {
    /// A node of release 0.3.0 refuses the fields that it does not know.
    fn is_at_version_5(&self) -> bool;
    /// The paths that an image declares as `VOLUME`; `None` if there is no such image.
    fn image_volumes(&self, image: &str) -> Option<Vec<String>>;
    fn has_volume(&self, name: &str) -> bool;
    /// The mounts of an app, each `NAME:/PATH[:MODE]`; `None` if there is no such app.
    fn app_volumes(&self, app: &str) -> Option<Vec<String>>;
    fn apps_of(&self, project: &str) -> Vec<String>;
}

/// Whether the text is a Compose file, and no manifest.
#[must_use]
pub fn is_compose_file(text: &str) -> bool {
    parse(text).is_ok_and(
        |tree| matches!(&*tree.content, yaml::Content::Map(keys) if OWN_KEYS.iter().any(|key| keys.contains_key(*key))),
    )
}

/// An override file often has nothing but comments.
fn parse(text: &str) -> Result<yaml::Node, OpError> {
    let is_blank = text.split(['\n', '\r']).map(str::trim).all(|line| line.is_empty() || line.starts_with('#'));
    yaml::read_tagged(if is_blank { "{}" } else { text })
}

/// # Errors
/// Names everything in the files that cannot run.
pub fn translate(request: &Request, cluster: &dyn Cluster) -> Result<Translated, OpError> {
    let mut sources = Sources::default();
    let files = read_files(request, &mut sources)?;
    let directory = sources.scope(0).directory.clone();
    let naming = files.iter().rfind(|file| Field::root(file, &sources).get("name").is_some()).unwrap_or(&files[0]);
    let name = project::name(&Field::root(naming, &sources), &directory)
        .map_err(|problem| refusal(vec![problem], &sources))?;
    sources.variables[0].add_defaults([(project::NAME_VARIABLE.to_owned(), name.clone())].into());
    let tree =
        loader::Loader::new(&mut sources).merge_files(&files, 0).map_err(|problem| refusal(vec![problem], &sources))?;
    let mut project = Project {
        name,
        root: Field::root(&tree, &sources),
        request,
        cluster,
        images: BTreeMap::new(),
        folders: Vec::new(),
        choices: Vec::new(),
        manifest: Default::default(),
        notes: BTreeSet::new(),
        problems: Vec::new(),
    };
    if let Err(problem) = translate_services(&mut project) {
        project.problems.push(problem);
    }
    if !project.problems.is_empty() {
        return Err(refusal(project.problems, &sources));
    }
    let unset: BTreeSet<_> = sources.variables.iter().flat_map(Variables::unset).collect();
    let unset = unset.into_iter().map(|name| format!("the variable {name} is not set, and counts as empty"));
    let (lines, text) = project.manifest.write();
    Ok(Translated {
        text,
        origins: lines.into_iter().map(|line| sources.place(line)).collect(),
        notes: unset.chain(project.notes.iter().map(|note| note.describe(&sources))).collect(),
        project: project.name,
        directory,
        images: project.images,
        choices: project.choices,
    })
}

fn read_files(request: &Request, sources: &mut Sources) -> Result<Vec<yaml::Node>, OpError> {
    let (first, _) = request.files.first().ok_or_else(|| OpError::invalid_argument("no file is given"))?;
    let directory = loader::directory_of(first);
    let mut variables = Variables::new(request.environment.clone());
    if directory.join(".env").is_file() {
        let defaults = variables
            .read_file(&directory.join(".env"), false, &BTreeMap::new(), BTreeMap::new())
            .map_err(|error| OpError::invalid_argument(format!(".env: {error}")))?;
        variables.add_defaults(defaults);
        sources.env_files.push(directory.join(".env"));
    }
    sources.variables.push(variables);
    let add = |(path, text): &(PathBuf, String)| {
        let tree = parse(text)
            .map_err(|error| OpError { message: format!("{}: {}", path.display(), error.message), ..error })?;
        Ok(sources.add(path, Scope { directory: directory.clone(), variables: 0 }, &tree))
    };
    request.files.iter().map(add).collect()
}

/// A service comes after those that it depends on, so that their roll-outs begin first.
fn translate_services(project: &mut Project<'_>) -> field::Result<()> {
    project.check_keys(&project.root.clone(), &keys::TOP)?;
    let mut waiting = BTreeMap::new();
    let services = project.root.require("services")?;
    if services.entries()?.len() > compute::limits::APPS_MAX {
        return Err(services.problem("are more than the apps that a cluster can have"));
    }
    for (name, service) in services.entries()? {
        if project.is_active(&service)? {
            // A mistake there is reported with the service's others.
            waiting.insert(name, (project.dependencies(&service).unwrap_or_default(), service));
        }
    }
    while let Some((_, (_, first))) = waiting.first_key_value() {
        let mut free =
            waiting.iter().filter(|(_, (needed, _))| needed.iter().all(|other| !waiting.contains_key(other)));
        let (name, (_, service)) =
            free.next().ok_or_else(|| first.problem("depends on services that depend on each other"))?;
        let name = name.clone();
        service::translate(project, &name, service);
        waiting.remove(&name);
    }
    remove_orphans(project, &services)
}

/// A service whose profile is not chosen is still in the file.
fn remove_orphans(project: &mut Project<'_>, services: &Field<'_>) -> field::Result<()> {
    let known: Vec<_> = services.entries()?.iter().map(|(name, _)| project.qualified(name)).collect();
    for app in project.cluster.apps_of(&project.name).into_iter().filter(|app| !known.contains(app)) {
        if !project.request.prunes {
            project.note(services, &format!("no longer has the app {app}, which keeps running; --prune removes it"));
            continue;
        }
        project.explain("app", &app, "its service has left the file; its volumes stay".to_owned());
        let mut entry = manifest::Entry::new(app, services);
        entry.set("state", services, "absent");
        project.manifest.add("apps", entry, services)?;
    }
    Ok(())
}

fn refusal(mut problems: Vec<Problem>, sources: &Sources) -> OpError {
    problems.sort();
    problems.dedup();
    let mut lines: Vec<_> =
        problems.iter().take(PROBLEMS_SHOWN).map(|problem| human::one_line(&problem.describe(sources))).collect();
    if problems.len() > PROBLEMS_SHOWN {
        lines.push(format!("and {} more", problems.len() - PROBLEMS_SHOWN));
    }
    OpError::invalid_argument("this Compose file cannot run as it is; nothing was changed").hint(lines.join("\n  "))
}
