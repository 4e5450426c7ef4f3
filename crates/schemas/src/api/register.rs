//! Requests that carry a schema: registering it, looking it up, testing its compatibility.

use metadata::schemas::{Change, Level, Mode, NUMBER_MAX, Schema, Version};
use serde_json::{Value, json};

use super::candidate::{Candidate, check_total};
use super::{Call, Plan, check_name, no_such_schema, version_number};
use crate::limits::SUBJECT_VERSIONS_MAX;
use crate::{Check, Code, Error};

impl Call<'_> {
    pub(super) fn look_up(&self, subject: &str) -> Result<Value, Error> {
        let deleted = self.request.flag("deleted");
        let mut versions = self.subject(subject, deleted)?.listed(deleted);
        let candidate = self.candidate(subject)?;
        let found = versions.rfind(|(_, version)| candidate.matches(&self.store.schemas[&version.id]));
        found.map(|version| self.version_view(subject, version)).ok_or_else(no_such_schema)
    }

    pub(super) fn register(&self, subject: &str) -> Result<Plan, Error> {
        check_name(subject)?;
        let candidate = self.candidate(subject)?;
        // In every mode: producers register their schema each time they start.
        let known = self.history(subject, false).find(|(number, version)| {
            candidate.matches(&self.store.schemas[&version.id])
                && candidate.id.is_none_or(|id| id == version.id)
                && candidate.version.is_none_or(|given| given == *number)
        });
        if let Some((number, Version { id, .. })) = known {
            return Ok(Plan::answer(self.receipt(Some(id), number, &self.store.schemas[&id])));
        }
        self.ensure_writable(Some(subject))?;
        let next = self.history(subject, true).next().map_or(1, |(number, _)| number + 1);
        let (id, version) = (candidate.id, candidate.version.unwrap_or(next));
        let refuse = |reason: &str| Err(Code::NotPermitted.because(format!("Subject {subject} {reason}")));
        if version > NUMBER_MAX || self.history(subject, true).count() >= SUBJECT_VERSIONS_MAX {
            return refuse("has too many versions: delete some permanently");
        }
        let schema = match (self.store.mode(Some(subject)) == Mode::Import, id) {
            (true, Some(id)) => self.imported(subject, candidate, id, version)?,
            (true, None) => return refuse("is in import mode, in which a schema needs an id"),
            (false, Some(_)) => return refuse("is not in import mode"),
            (false, None) if version != next => {
                return Err(Code::InvalidSchema.because(format!("The next version is {next}, not {version}")));
            }
            (false, None) => self.evolved(subject, candidate)?,
        };
        let answer = self.receipt(id, version, &schema);
        let change = Change::Register { subject: subject.into(), version, id, schema: Box::new(schema) };
        Ok(Plan { change: Some(change), answer })
    }

    fn receipt(&self, id: Option<u32>, version: u32, schema: &Schema) -> Value {
        if !self.request.extended {
            return json!({ "id": id });
        }
        let mut view = self.schema_view(schema);
        view["id"] = json!(id);
        view["version"] = json!(version);
        view
    }

    /// An import is not checked for compatibility, but it cannot give an id or a version another meaning.
    fn imported(&self, subject: &str, candidate: Candidate, id: u32, version: u32) -> Result<Schema, Error> {
        // All subjects share the ids.
        self.require(auth::Role::Operator, "")?;
        if self.store.schemas.get(&id).is_some_and(|stored| !candidate.matches(stored)) {
            return Err(Code::NotPermitted.because(format!("The id {id} belongs to another schema")));
        }
        if self.version(subject, Some(version), true).is_ok_and(|(_, stored)| stored.id != id) {
            return Err(Code::NotPermitted.because(format!("Version {version} of '{subject}' has another id")));
        }
        candidate.into_schema(None)
    }

    fn evolved(&self, subject: &str, candidate: Candidate) -> Result<Schema, Error> {
        let found = self.incompatibilities(subject, &candidate, self.binding(subject))?;
        if !found.is_empty() {
            let (level, details) = (self.store.level(Some(subject)).name(), found.join("; "));
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" ({level}): {details}"
            )));
        }
        let latest = self.history(subject, false).next();
        candidate.into_schema(latest.map(|(_, version)| &*self.store.schemas[&version.id]))
    }

    /// Against one version, or against those that a registration would be checked against.
    pub(super) fn test(&self, subject: &str, version: Option<&str>) -> Result<Value, Error> {
        let earlier = match version.map(version_number).transpose()? {
            None => self.binding(subject),
            Some(None) => self.history(subject, false).take(1).collect(),
            Some(number) => {
                let found = self.version(subject, number, false);
                vec![found.map_err(|error| Error { code: Code::VersionNotFound, ..error })?]
            }
        };
        let found = self.incompatibilities(subject, &self.candidate(subject)?, earlier)?;
        let mut answer = json!({ "is_compatible": found.is_empty() });
        if self.request.flag("verbose") {
            answer["messages"] = found.into();
        }
        Ok(answer)
    }

    /// The versions with which a new one must be compatible.
    fn binding(&self, subject: &str) -> Vec<(u32, Version)> {
        let level = self.store.level(Some(subject));
        let transitive = matches!(level, Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive);
        self.history(subject, false).take(if transitive { usize::MAX } else { 1 }).collect()
    }

    fn incompatibilities(
        &self,
        subject: &str,
        new: &Candidate,
        versions: Vec<(u32, Version)>,
    ) -> Result<Vec<String>, Error> {
        let (backward, forward) = match self.store.level(Some(subject)) {
            Level::None => return Ok(Vec::new()),
            _ if versions.is_empty() => return Ok(Vec::new()),
            Level::Backward | Level::BackwardTransitive => (true, false),
            Level::Forward | Level::ForwardTransitive => (false, true),
            Level::Full | Level::FullTransitive => (true, true),
        };
        let (mut earlier, mut bytes) = (Vec::new(), new.source.bytes());
        for (number, version) in versions {
            let schema = &self.store.schemas[&version.id];
            let source = super::candidate::source(self.store, schema.format, &schema.text, &schema.references)?;
            bytes += source.bytes();
            check_total(bytes)?;
            earlier.push((number, source));
        }
        Ok((self.checker)(&Check { new: new.source.clone(), earlier, backward, forward })?.incompatibilities)
    }
}
