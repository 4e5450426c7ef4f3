//! The schema registry's tables. No schema is parsed here: a node checks a change against the tables as of some revision,
//! and the change is applied only if nothing that it depends on has changed since.

mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::ErrorCode;
use base::limits::{RECOVERY_IDS_SKIPPED, SCHEMA_ENTRY_BYTES};
use imbl::{OrdMap, OrdSet};
use minicbor::{Decode, Encode};

pub use records::{Change, Digest, Format, Level, Mode, Reference, Schema, Settings, Subject, Version};

use crate::CommandResult;
use crate::apply::{Applied, refuse};
use crate::limits::SCHEMA_REGISTRY_BYTES_MAX;

/// Clients keep ids and versions in 31 bits.
pub const NUMBER_MAX: u32 = i32::MAX as u32;

/// All schemas and subjects.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Store {
    /// Counts changes.
    pub revision: u64,
    /// The revision of the last change that was no registration.
    rearranged: u64,
    last_id: u32,
    /// By id. Each is used by at least one version.
    pub schemas: OrdMap<u32, Arc<Schema>>,
    pub subjects: OrdMap<String, Arc<Subject>>,
    /// For subjects without their own.
    pub settings: Settings,
    /// An import can bring one schema under several ids.
    ids: OrdSet<(Digest, u32)>,
    bytes: u64,
}

impl Store {
    /// The lowest id of the schema with this digest.
    #[must_use]
    pub fn id_of(&self, digest: Digest) -> Option<u32> {
        self.ids.range((digest, 0)..=(digest, u32::MAX)).next().map(|(_, id)| *id)
    }

    /// Every version with its subject and number, in that order; soft-deleted ones too.
    pub fn versions(&self) -> impl Iterator<Item = (&str, u32, Version)> {
        self.subjects.iter().flat_map(|(name, subject)| {
            subject.versions.iter().map(move |(number, version)| (name.as_str(), *number, *version))
        })
    }

    /// The settings of the subject itself, or the global ones for `None`.
    #[must_use]
    pub fn own_settings(&self, subject: Option<&str>) -> Settings {
        subject.map_or(self.settings, |name| self.subjects.get(name).map(|own| own.settings).unwrap_or_default())
    }

    /// The compatibility level in effect.
    #[must_use]
    pub fn level(&self, subject: Option<&str>) -> Level {
        self.own_settings(subject).level.or(self.settings.level).unwrap_or(Level::Backward)
    }

    /// The mode in effect.
    #[must_use]
    pub fn mode(&self, subject: Option<&str>) -> Mode {
        match self.settings.mode {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            global => self.own_settings(subject).mode.or(global).unwrap_or(Mode::ReadWrite),
        }
    }

    /// Applies a change that was checked at revision `seen`; `stale_epoch` if it has to be checked again.
    pub fn apply(&mut self, seen: u64, change: &Change) -> CommandResult {
        self.try_apply(seen, change).unwrap_or_else(CommandResult::from)
    }

    pub(crate) fn try_apply(&mut self, seen: u64, change: &Change) -> Applied {
        let depends_on = match change {
            // Registrations under different subjects do not conflict, so that many applications can start at once.
            Change::Register { subject, id: None, .. } => {
                self.rearranged.max(self.subjects.get(subject).map_or(0, |subject| subject.revision))
            }
            _ => self.revision,
        };
        if depends_on > seen {
            return refuse(ErrorCode::StaleEpoch, "the schema registry has changed meanwhile");
        }
        let mut next = self.clone();
        next.revision += 1;
        let mut result = CommandResult::Done;
        match change {
            Change::Register { subject, version, id, schema } => {
                result = CommandResult::SchemaRegistered { id: next.register(subject, *version, *id, schema) };
            }
            Change::Delete { subject, versions, permanent } => next.delete(subject, versions, *permanent),
            Change::Configure { subject: Some(name), settings } => next.edit(name, |own| own.settings = *settings),
            Change::Configure { subject: None, settings } => next.settings = *settings,
        }
        if !matches!(change, Change::Register { .. }) {
            next.rearranged = next.revision;
        }
        if next.last_id > NUMBER_MAX {
            return refuse(ErrorCode::TooLarge, "the schema registry has given out its highest id");
        }
        if next.bytes > SCHEMA_REGISTRY_BYTES_MAX {
            return refuse(ErrorCode::TooLarge, "the schema registry is full: delete versions permanently");
        }
        *self = next;
        Ok(result)
    }

    fn register(&mut self, subject: &str, version: u32, id: Option<u32>, schema: &Schema) -> u32 {
        let id = id.or(self.id_of(schema.digest)).unwrap_or(self.last_id + 1);
        self.last_id = self.last_id.max(id);
        if !self.schemas.contains_key(&id) {
            self.insert(id, schema.clone());
        }
        self.edit(subject, |subject| {
            subject.versions.insert(version, Version { id, deleted: false });
        });
        id
    }

    fn insert(&mut self, id: u32, schema: Schema) {
        self.bytes += SCHEMA_ENTRY_BYTES + schema.bytes() as u64;
        self.ids.insert((schema.digest, id));
        self.schemas.insert(id, Arc::new(schema));
    }

    fn delete(&mut self, subject: &str, versions: &[u32], permanent: bool) {
        let mut unused = BTreeSet::new();
        self.edit(subject, |subject| {
            for number in versions {
                if permanent {
                    unused.extend(subject.versions.remove(number).map(|version| version.id));
                } else if let Some(version) = subject.versions.get_mut(number) {
                    version.deleted = true;
                }
            }
            if subject.listed(false).next().is_none() {
                subject.settings = Settings::default();
            }
        });
        for (_, _, version) in self.versions() {
            unused.remove(&version.id);
        }
        for id in unused {
            let schema = self.schemas.remove(&id).expect("every version has its schema");
            self.bytes -= SCHEMA_ENTRY_BYTES + schema.bytes() as u64;
            self.ids.remove(&(schema.digest, id));
        }
    }

    /// A subject exists for as long as it has versions or settings.
    fn edit(&mut self, name: &str, edit: impl FnOnce(&mut Subject)) {
        let before = self.subjects.remove(name);
        self.bytes -= before.as_deref().map_or(0, Subject::bytes);
        let mut subject = before.map(Arc::unwrap_or_clone).unwrap_or_default();
        edit(&mut subject);
        subject.revision = self.revision;
        if !subject.versions.is_empty() || subject.settings != Settings::default() {
            self.bytes += subject.bytes();
            self.subjects.insert(name.to_owned(), Arc::new(subject));
        }
    }

    /// After a recovery, or beside a link's source, records may carry ids that this cluster never heard of. These must not get another meaning.
    pub(crate) fn skip_ids(&mut self) {
        self.last_id = (self.last_id + RECOVERY_IDS_SKIPPED as u32).min(NUMBER_MAX);
    }

    /// `None` if the registry was never used.
    pub(crate) fn snapshot(&self) -> Option<StoreSnapshot> {
        // `ids` and `bytes` are derived from the other fields.
        let Store { revision, rearranged, last_id, schemas, subjects, settings, ids: _, bytes: _ } = self;
        (*self != Store::default()).then(|| StoreSnapshot {
            revision: *revision,
            rearranged: *rearranged,
            last_id: *last_id,
            schemas: schemas.iter().map(|(id, schema)| (*id, Schema::clone(schema))).collect(),
            subjects: subjects.iter().map(|(name, subject)| (name.clone(), Subject::clone(subject))).collect(),
            settings: *settings,
        })
    }
}

/// A [`Store`] in a checkpoint, without what can be derived.
#[derive(Encode, Decode)]
pub(crate) struct StoreSnapshot {
    #[n(0)]
    revision: u64,
    #[n(1)]
    rearranged: u64,
    #[n(2)]
    last_id: u32,
    #[n(3)]
    schemas: BTreeMap<u32, Schema>,
    #[n(4)]
    subjects: BTreeMap<String, Subject>,
    #[n(5)]
    settings: Settings,
}

impl From<StoreSnapshot> for Store {
    fn from(StoreSnapshot { revision, rearranged, last_id, schemas, subjects, settings }: StoreSnapshot) -> Store {
        let bytes = subjects.values().map(Subject::bytes).sum();
        let subjects = subjects.into_iter().map(|(name, subject)| (name, Arc::new(subject))).collect();
        let mut store = Store { revision, rearranged, last_id, subjects, settings, bytes, ..Store::default() };
        schemas.into_iter().for_each(|(id, schema)| store.insert(id, schema));
        store
    }
}
