//! What the services of one Compose file share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::field::{Field, Problem, Result};
use super::folders::FolderUse;
use super::keys::Keys;
use super::manifest::{Entry, Manifest};
use super::{Choice, Cluster, LocalImage, Request};

const CONDITIONS: [&str; 3] = ["service_started", "service_healthy", "service_completed_successfully"];

pub(crate) const VOLUME_NAME_BYTES_MAX: usize = 63;
pub(crate) const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

pub(crate) struct Project<'a> {
    pub name: String,
    pub root: Field<'a>,
    pub request: &'a Request,
    pub cluster: &'a dyn Cluster,
    /// By name.
    pub images: BTreeMap<String, LocalImage>,
    pub folders: Vec<FolderUse>,
    pub choices: Vec<Choice>,
    pub manifest: Manifest,
    pub notes: BTreeSet<Problem>,
    pub problems: Vec<Problem>,
}

/// As a part of a host name.
#[must_use]
pub fn label(text: &str) -> String {
    let words: Vec<_> = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    words.join("-").to_lowercase()
}

/// `name` with a hash of `source`, short enough for a volume.
pub(crate) fn with_hash(name: &str, source: &str) -> String {
    let start = name.get(..VOLUME_NAME_BYTES_MAX - 7).unwrap_or(name).trim_end_matches('-');
    format!("{start}-{}", &blake3::hash(source.as_bytes()).to_hex()[..6])
}

/// Suggests the nearest word in `known`, a list separated by spaces, or else says to remove the word.
pub(crate) fn advice(word: &str, known: &str) -> String {
    let hint = rpc::OpError::invalid_argument("").suggest(word, known.split_whitespace()).hint;
    hint.unwrap_or_else(|| "remove it".to_owned())
}

pub(crate) fn name(root: &Field<'_>, directory: &Path) -> Result<String> {
    let of_directory = || directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let given = root.variables().get(NAME_VARIABLE).filter(|name| !name.is_empty()).cloned().or(root.text_at("name")?);
    let name = label(&given.unwrap_or_else(of_directory));
    if name.is_empty() {
        return Err(root.require("services")?.problem("need a project: add `name: NAME` to the file"));
    }
    Ok(name)
}

impl<'a> Project<'a> {
    /// The name in the cluster.
    pub fn qualified(&self, name: &str) -> String {
        format!("{}-{}", self.name, label(name))
    }

    /// The declaration of a volume that is created for this project.
    pub fn new_volume(&self, name: &str, origin: &Field<'_>) -> Entry {
        let mut entry = Entry::new(name.to_owned(), origin);
        if self.cluster.is_at_version_5() {
            entry.set("project", origin, self.name.as_str());
        }
        entry
    }

    pub fn require_version_5(&self, field: &Field<'_>) -> Result<()> {
        if self.cluster.is_at_version_5() {
            Ok(())
        } else {
            Err(field.problem("needs cluster version 5: finish upgrading the nodes first"))
        }
    }

    /// Has the plan say why it has this object.
    pub fn explain(&mut self, kind: &'static str, name: &str, text: String) {
        self.choices.push(Choice { kind, name: name.to_owned(), text });
    }

    pub fn note(&mut self, field: &Field<'_>, text: &str) {
        self.notes.insert(field.problem(text));
    }

    /// The entry of a top-level section to which `user` refers.
    pub fn declared(&self, section: &str, name: &str, user: &Field<'_>) -> Result<Field<'a>> {
        self.root
            .get(section)
            .and_then(|all| all.entry(name))
            .ok_or_else(|| user.problem(format!("names {name}, which is not under the file's `{section}`")))
    }

    pub fn check_keys(&mut self, map: &Field<'_>, keys: &Keys) -> Result<()> {
        for (key, field) in map.entries()? {
            if let Some(instead) = keys.refusal(&key) {
                self.problems.push(field.problem(format!("is not possible: {instead}")));
            } else if keys.ignores(&key) {
                self.note(&field, "is ignored");
            } else if !keys.knows(&key) {
                self.problems.push(field.problem(format!("is not known; {}", advice(&key, keys.accepted))));
            }
        }
        Ok(())
    }

    /// Like [`Project::check_keys`], but refuses nothing.
    pub fn note_keys(&mut self, map: &Field<'_>, keys: &Keys) {
        for (key, field) in map.entries().unwrap_or_default() {
            if keys.ignores(&key) {
                self.note(&field, "is ignored");
            } else if !keys.knows(&key) {
                self.note(&field, &format!("is not known and has no effect; {}", advice(&key, keys.accepted)));
            }
        }
    }

    /// Notes a value that is none of the `known` ones, which spaces separate.
    pub fn note_value(&mut self, field: &Field<'_>, known: &str) -> Result<()> {
        let value = field.text()?;
        if !known.split_whitespace().any(|it| it == value) {
            let value = rpc::human::shorten(&value, 40);
            self.note(field, &format!("is {value}, which is not known and has no effect; {}", advice(&value, known)));
        }
        Ok(())
    }

    pub fn is_active(&self, service: &Field<'_>) -> Result<bool> {
        let profiles = service.texts_at("profiles")?;
        let mut chosen = self.root.variables().get("COMPOSE_PROFILES").into_iter().flat_map(|list| list.split(','));
        Ok(profiles.is_empty()
            || chosen.any(|name| name == "*" || profiles.iter().any(|profile| profile == name.trim())))
    }

    pub fn dependencies(&self, service: &Field<'_>) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for (name, field) in service.named_at("depends_on")? {
            if let Some(condition) = field.get("condition")
                && !CONDITIONS.contains(&condition.text()?.as_str())
            {
                return Err(condition.problem(format!("must be one of {}", CONDITIONS.join(", "))));
            }
            if self.is_active(&self.declared("services", &name, &field)?)? {
                names.push(name);
            } else if field.flag_at("required", true)? {
                return Err(field.problem(format!("needs {name}; add its profile to COMPOSE_PROFILES")));
            }
        }
        Ok(names)
    }
}
