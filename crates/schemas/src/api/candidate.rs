//! The schema in a request: read, joined with its references, and parsed.

use std::collections::BTreeSet;

use metadata::schemas::{Digest, Format, Reference, Schema};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::Call;
use crate::formats::digest;
use crate::limits::{SCHEMA_BYTES_MAX, SCHEMA_CHECK_BYTES_MAX, SCHEMA_REFERENCES_MAX};
use crate::{Check, Checked, Code, Error, Source};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with the field \"schema\"")]
struct Body {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<GivenReference>>,
    metadata: Option<Map<String, Value>>,
    rule_set: Option<Map<String, Value>>,
    id: Option<i32>,
    version: Option<i32>,
}

#[derive(Deserialize)]
struct GivenReference {
    name: String,
    subject: String,
    /// -1 is the latest.
    version: i32,
}

/// A valid schema that a client sent.
pub(super) struct Candidate {
    /// Without its digest, which [`Candidate::into_schema`] adds.
    schema: Schema,
    normalize: bool,
    pub source: Source,
    pub id: Option<u32>,
    pub version: Option<u32>,
}

impl Candidate {
    /// Whether the client means this stored schema. Serializers do not know the metadata and rules of theirs.
    pub fn matches(&self, stored: &Schema) -> bool {
        let own = &self.schema;
        let same = if self.normalize {
            own.normalized == stored.normalized
                && BTreeSet::from_iter(&own.references) == BTreeSet::from_iter(&stored.references)
        } else {
            own.canonical == stored.canonical && own.references == stored.references
        };
        same && own.format == stored.format
            && (own.metadata.is_none() || own.metadata == stored.metadata)
            && (own.rule_set.is_none() || own.rule_set == stored.rule_set)
    }

    /// Metadata and rules that are not given are those of `previous`: a producer must not switch off encryption by
    /// registering a new version.
    pub fn into_schema(self, previous: Option<&Schema>) -> Result<Schema, Error> {
        let mut own = self.schema;
        own.metadata = own.metadata.or_else(|| previous?.metadata.clone());
        own.rule_set = own.rule_set.or_else(|| previous?.rule_set.clone());
        own.digest = digest(wire::encode(&(own.format, own.canonical, &own.references, &own.metadata, &own.rule_set)));
        check_size(own.bytes()).map(|()| own)
    }
}

impl Call<'_> {
    pub(super) fn candidate(&self, subject: &str) -> Result<Candidate, Error> {
        let body: Body = self.request.json()?;
        let name = body.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or(Format::Avro.name());
        let format = Format::named(name).ok_or_else(|| invalid(&format!("unknown schemaType {name:?}")))?;
        let text = body.schema.as_deref().unwrap_or_default().trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Err(invalid("it is empty"));
        }
        check_size(text.len())?;
        let given = body.references.unwrap_or_default();
        check_count(given.len())?;
        let references = given.into_iter().map(|given| self.reference(given)).collect::<Result<Vec<_>, _>>()?;
        let new = source(self.store, format, text, &references)?;
        let check = Check { new, earlier: Vec::new(), backward: false, forward: false };
        let Checked { text, descriptor, canonical, normalized, .. } = (self.checker)(&check)?;
        let [metadata, rule_set] =
            [body.metadata, body.rule_set].map(|given| given.map(|map| Value::from(map).to_string()));
        // Clients write 0 or -1 for "none".
        let [id, version] =
            [body.id, body.version].map(|given| given.filter(|number| *number > 0).map(i32::unsigned_abs));
        let configured = self.store.own_settings(Some(subject)).normalize.or(self.store.settings.normalize);
        Ok(Candidate {
            schema: Schema {
                format,
                text,
                descriptor,
                references,
                metadata,
                rule_set,
                digest: Digest::default(),
                canonical,
                normalized,
            },
            normalize: self.request.flag("normalize") || configured == Some(true),
            source: check.new,
            id,
            version,
        })
    }

    fn reference(&self, GivenReference { name, subject, version }: GivenReference) -> Result<Reference, Error> {
        self.require(auth::Role::Viewer, &subject)?;
        let number = (version != -1).then_some(u32::try_from(version).unwrap_or(0));
        match self.version(&subject, number, number.is_some()) {
            Ok((version, _)) => Ok(Reference { name, subject, version }),
            Err(_) => Err(invalid(&format!("it refers to version {version} of '{subject}', which does not exist"))),
        }
    }
}

/// A schema with all that it refers to, directly or not.
pub(crate) fn source(
    store: &metadata::schemas::Store,
    format: Format,
    text: &str,
    references: &[Reference],
) -> Result<Source, Error> {
    let mut source = Source { format, text: text.into(), imports: Vec::new() };
    let mut seen = BTreeSet::new();
    // Depth first. A reference is visited twice: to queue its own references, and after them to add it.
    let mut pending: Vec<_> = references.iter().rev().map(|to| (to, false)).collect();
    while let Some((to, ready)) = pending.pop() {
        // A referenced schema cannot be deleted permanently.
        let schema = &store.schemas[&store.subjects[&to.subject].versions[&to.version].id];
        if schema.format != format {
            return Err(invalid(&format!("it refers to '{}', which is {}", to.subject, schema.format.name())));
        } else if ready {
            source.imports.push((to.name.clone(), schema.text.clone()));
            check_total(source.bytes())?;
        } else if seen.insert(to) {
            check_count(seen.len())?;
            pending.push((to, true));
            pending.extend(schema.references.iter().rev().map(|to| (to, false)));
        }
    }
    Ok(source)
}

fn invalid(reason: &str) -> Error {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}

fn at_most(limit: usize, actual: usize, what: &str) -> Result<(), Error> {
    if actual <= limit {
        Ok(())
    } else {
        Err(Code::TooLarge.because(format!("The limit of {limit} {what} is exceeded")))
    }
}

fn check_size(bytes: usize) -> Result<(), Error> {
    at_most(SCHEMA_BYTES_MAX, bytes, "bytes in a schema")
}

fn check_count(references: usize) -> Result<(), Error> {
    at_most(SCHEMA_REFERENCES_MAX, references, "direct and indirect references")
}

pub(super) fn check_total(bytes: usize) -> Result<(), Error> {
    at_most(SCHEMA_CHECK_BYTES_MAX, bytes, "bytes in the references and earlier versions of one check")
}
