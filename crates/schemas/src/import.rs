//! Plans the changes that give this registry the contents of another one, with the same ids and versions.

use std::collections::BTreeSet;

use metadata::schemas::{Change, Level, Mode, Settings, Store};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::{Checker, Error, Request, plan};

/// A row of the other registry's `GET /schemas`.
#[derive(Clone, Deserialize)]
pub struct ForeignVersion {
    pub subject: String,
    pub version: u32,
    pub id: u32,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

/// What the other registry has set for a subject, or globally.
#[derive(Clone, Copy, Default)]
pub struct ForeignSettings {
    pub level: Option<Level>,
    pub normalize: Option<bool>,
}

/// One thing that the other registry has.
#[derive(Clone)]
pub enum Import {
    /// This version exists. If it `is_live` there for certain, a soft deletion here is undone.
    Version { foreign: ForeignVersion, is_live: bool },
    /// These versions of the subject are soft-deleted.
    Deleted(String, BTreeSet<u32>),
    /// Unless they are to `replace` the settings here, only those are taken that are missing.
    Settings { subject: Option<String>, foreign: ForeignSettings, replace: bool },
}

impl Import {
    /// Returns `None` if the registry has it already.
    pub(crate) fn plan(&self, store: &Store, checker: Checker) -> Result<Option<Change>, Error> {
        Ok(match self {
            Import::Version { foreign, is_live } => foreign.plan(store, checker, *is_live)?,
            Import::Deleted(subject, deleted) => {
                let live = store.subjects.get(subject).into_iter().flat_map(|it| it.listed(false));
                let versions = Vec::from_iter(live.map(|(number, _)| number).filter(|number| deleted.contains(number)));
                (!versions.is_empty()).then(|| Change::Delete { subject: subject.clone(), versions, permanent: false })
            }
            Import::Settings { subject, foreign, replace } => {
                let own = store.own_settings(subject.as_deref());
                let kept = if *replace { Settings::default() } else { own };
                let (level, normalize) = (kept.level.or(foreign.level), kept.normalize.or(foreign.normalize));
                let settings = Settings { level, normalize, ..own };
                (settings != own).then(|| Change::Configure { subject: subject.clone(), settings })
            }
        })
    }
}

impl ForeignVersion {
    fn plan(&self, store: &Store, checker: Checker, is_live: bool) -> Result<Option<Change>, Error> {
        let own = store.subjects.get(&self.subject).and_then(|it| it.versions.get(&self.version));
        let is_here = own.is_some_and(|it| it.id == self.id && !(it.deleted && is_live));
        if is_here && self.fields.get("schema").and_then(Value::as_str) == Some(&store.schemas[&self.id].text) {
            return Ok(None);
        }
        let mut body = self.fields.clone();
        body.extend([("id".into(), self.id.into()), ("version".into(), self.version.into())]);
        let request = Request {
            method: "POST".into(),
            path: format!("/subjects/{}/versions", utf8_percent_encode(&self.subject, NON_ALPHANUMERIC)),
            query: Vec::new(),
            body: Value::Object(body).to_string().into(),
            extended: false,
            caller: auth::Principal::local(),
        };
        let mut importing = store.clone();
        importing.settings.mode = Some(Mode::Import);
        importing.settings.normalize = None;
        Ok(plan(&importing, &request, checker)?.change.filter(|_| !is_here))
    }
}
