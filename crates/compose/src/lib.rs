//! Translates a Compose file (<https://compose-spec.io>) into a manifest. This happens in the command line, because such a file
//! refers to the user's variables and to other files.
//!
//! Every key is translated, named in a note, or refused. All refusals are reported together.

#[cfg(test)]
mod compared;
mod field;
mod keys;
mod manifest;
mod mounts;
mod networks;
mod ports;
mod project;
mod service;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use rpc::{OpError, human};
use textfiles::yaml;

use self::field::{Field, Problem};
use self::project::Project;
use self::variables::Variables;

pub use self::manifest::Translated;

const PROBLEMS_SHOWN: usize = 20;

/// No manifest has these keys. The last is a common slip.
const OWN_KEYS: [&str; 3] = ["services", "include", "service"];

/// `None` if `text` is no Compose file. `has_image` tells whether the cluster has an image of that name, and
/// `takes_expected_port` whether it is at cluster version 5.
///
/// # Errors
/// Names everything in the file that cannot run.
pub fn translate(
    text: &str,
    path: &Path,
    environment: BTreeMap<String, String>,
    has_image: &dyn Fn(&str) -> bool,
    takes_expected_port: &dyn Fn() -> bool,
) -> Result<Option<Translated>, OpError> {
    let Ok(tree) = yaml::read(text) else { return Ok(None) };
    if !matches!(&*tree.content, yaml::Content::Map(keys) if OWN_KEYS.iter().any(|key| keys.contains_key(*key))) {
        return Ok(None);
    }
    let path = std::path::absolute(path).unwrap_or_default();
    let directory = path.parent().and_then(|parent| parent.canonicalize().ok()).unwrap_or_default();
    let mut variables = Variables::new(environment);
    if directory.join(".env").is_file() {
        let defaults = variables
            .read_file(&directory.join(".env"), false, &BTreeMap::new(), BTreeMap::new())
            .map_err(|error| OpError::invalid_argument(format!(".env: {error}")))?;
        variables.add_defaults(defaults);
    }
    let name = project::name(&Field::root(&tree, &variables), &directory).map_err(|problem| refusal(vec![problem]))?;
    variables.add_defaults([(project::NAME_VARIABLE.to_owned(), name.clone())].into());
    let root = Field::root(&tree, &variables);
    let mut project = Project {
        name,
        directory,
        root,
        has_image,
        takes_expected_port,
        manifest: Default::default(),
        notes: BTreeSet::new(),
        problems: Vec::new(),
    };
    if let Err(problem) = translate_services(&mut project) {
        project.problems.push(problem);
    }
    if !project.problems.is_empty() {
        return Err(refusal(project.problems));
    }
    let unset =
        variables.unset().into_iter().map(|name| format!("the variable {name} is not set, and counts as empty"));
    let mut notes: Vec<_> = unset.chain(project.notes.iter().map(ToString::to_string)).collect();
    if ["override.yaml", "override.yml"].iter().any(|ending| path.with_extension(ending).exists()) {
        notes.push("the override file beside it is not read".to_owned());
    }
    Ok(Some(project.manifest.write(notes)))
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
    Ok(())
}

fn refusal(mut problems: Vec<Problem>) -> OpError {
    problems.sort();
    problems.dedup();
    let mut lines: Vec<_> =
        problems.iter().take(PROBLEMS_SHOWN).map(|problem| human::one_line(&problem.to_string())).collect();
    if problems.len() > PROBLEMS_SHOWN {
        lines.push(format!("and {} more", problems.len() - PROBLEMS_SHOWN));
    }
    OpError::invalid_argument("this Compose file cannot run as it is; nothing was changed").hint(lines.join("\n  "))
}
