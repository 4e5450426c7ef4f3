//! Reading schemas, subjects and versions.

use std::collections::BTreeSet;

use base::limits::SCHEMA_ENTRY_BYTES;
use data_encoding::HEXLOWER_PERMISSIVE;
use metadata::schemas::{Subject, Version};
use serde_json::{Value, json};

use super::view::attached;
use super::{Call, no_such_path, no_such_schema, version_number};
use crate::limits::SCHEMA_LIST_BYTES_MAX;
use crate::{Code, Error};

impl Call<'_> {
    fn with_deleted(&self) -> bool {
        self.request.flag("deleted") || self.request.flag("deletedOnly")
    }

    /// The subjects that `subjectPrefix` selects. `:*:` stands for all contexts, `:.:` for the default one.
    fn selected(&self) -> impl Iterator<Item = (&str, &Subject)> {
        let prefix = self.request.parameter("subjectPrefix").unwrap_or_default();
        let prefix = prefix.trim_start_matches(":*:").trim_start_matches(":.:");
        let all = self.store.subjects.iter().map(|(name, subject)| (name.as_str(), &**subject));
        all.filter(move |(name, _)| name.starts_with(prefix) && self.sees(name))
    }

    pub(super) fn subjects(&self) -> Result<Value, Error> {
        let (deleted, only) = (self.with_deleted(), self.request.flag("deletedOnly"));
        let has = |subject: &Subject, deleted| subject.listed(deleted).next().is_some();
        let listed = self.selected().filter(|(_, subject)| has(subject, deleted) && !(only && has(subject, false)));
        Ok(self.request.page(listed.map(|(name, _)| name))?.collect())
    }

    pub(super) fn versions(&self, subject: &str) -> Result<Value, Error> {
        let (deleted, only) = (self.with_deleted(), self.request.flag("deletedOnly"));
        let listed = self.subject(subject, deleted)?.listed(deleted).filter(|(_, version)| version.deleted || !only);
        Ok(self.request.page(listed.map(|(number, _)| number))?.collect())
    }

    pub(super) fn schemas(&self) -> Result<Value, Error> {
        let (deleted, latest_only) = (self.with_deleted(), self.request.flag("latestOnly"));
        let rows = self.selected().flat_map(|(name, subject)| {
            let older = if latest_only { subject.listed(deleted).count().saturating_sub(1) } else { 0 };
            subject.listed(deleted).skip(older).map(move |version| (name, version))
        });
        let rows: Vec<_> = self.request.page(rows)?.collect();
        let sizes =
            rows.iter().map(|(_, (_, version))| SCHEMA_ENTRY_BYTES as usize + self.store.schemas[&version.id].bytes());
        if sizes.sum::<usize>() > SCHEMA_LIST_BYTES_MAX {
            return Err(Code::TooLarge.because("The list is too long for one answer: use offset and limit"));
        }
        // Row by row: as a tree, JSON can take a hundred times its size.
        let rows: Vec<_> =
            rows.into_iter().map(|(name, version)| self.version_view(name, version).to_string()).collect();
        Ok(format!("[{}]", rows.join(",")).into())
    }

    pub(super) fn by_id(&self, id: &str, part: &[&str]) -> Result<Value, Error> {
        // Each context has ids of its own, so the schema with this id here would be the wrong one.
        let is_elsewhere = |name: &str| name.starts_with(":.") && !name.starts_with(":.:");
        if self.request.parameter("subject").is_some_and(is_elsewhere) {
            return Err(Code::SchemaNotFound.because("Contexts other than the default one are not supported"));
        }
        let found = id.parse::<u32>().ok().and_then(|id| self.store.schemas.get_key_value(&id));
        let (id, schema) = found.ok_or_else(|| Code::SchemaNotFound.because(format!("Schema {id} not found")))?;
        self.require_schema(*id)?;
        let deleted = self.with_deleted();
        let uses = self.store.versions().filter(|(_, _, version)| version.id == *id && (deleted || !version.deleted));
        let uses = uses.filter(|(name, ..)| self.sees(name));
        Ok(match part {
            [] => self.schema_view(schema),
            ["schema"] => self.text(schema),
            ["subjects"] => self.request.page(uses.map(|(name, ..)| name).collect::<BTreeSet<_>>())?.collect(),
            ["versions"] => self
                .request
                .page(uses)?
                .map(|(name, number, _)| json!({ "subject": name, "version": number }))
                .collect(),
            _ => return Err(no_such_path()),
        })
    }

    pub(super) fn by_guid(&self, guid: &str, part: &[&str]) -> Result<Value, Error> {
        let guid = HEXLOWER_PERMISSIVE.decode(guid.replace('-', "").as_bytes()).unwrap_or_default();
        let found = self.store.schemas.iter().find(|(_, schema)| schema.digest.0[..16] == guid);
        let (id, schema) = found.ok_or_else(no_such_schema)?;
        self.require_schema(*id)?;
        match part {
            [] => Ok(self.schema_view(schema)),
            ["ids"] => Ok(json!([{ "context": ".", "id": id }])),
            _ => Err(no_such_path()),
        }
    }

    pub(super) fn by_version(&self, subject: &str, version: &str, part: &[&str]) -> Result<Value, Error> {
        let (number, version) = self.version(subject, version_number(version)?, self.with_deleted())?;
        Ok(match part {
            [] => self.version_view(subject, (number, version)),
            ["schema"] => self.text(&self.store.schemas[&version.id]),
            ["referencedby"] => {
                let live = self
                    .referrers(subject, &[number])
                    .filter(|(name, _, version)| !version.deleted && self.sees(name))
                    .map(|(_, _, version)| version.id)
                    .collect::<BTreeSet<_>>();
                self.request.page(live)?.collect()
            }
            _ => return Err(no_such_path()),
        })
    }

    /// The latest version whose metadata has all given properties.
    pub(super) fn by_metadata(&self, subject: &str) -> Result<Value, Error> {
        let deleted = self.with_deleted();
        let found = self.subject(subject, deleted)?.listed(deleted).rfind(|(_, version)| {
            let mut wanted = self.request.parameters("key").zip(self.request.parameters("value"));
            let metadata = attached(self.store.schemas[&version.id].metadata.as_deref());
            metadata.is_some_and(|metadata| wanted.all(|(key, value)| metadata["properties"][key] == value))
        });
        found.map(|version| self.version_view(subject, version)).ok_or_else(no_such_schema)
    }

    /// The versions that refer directly to one of `numbers`, which are in ascending order.
    pub(super) fn referrers(&self, subject: &str, numbers: &[u32]) -> impl Iterator<Item = (&str, u32, Version)> {
        self.store.versions().filter(move |(_, _, version)| {
            let mut references = self.store.schemas[&version.id].references.iter();
            references.any(|to| to.subject == subject && numbers.binary_search(&to.version).is_ok())
        })
    }
}
