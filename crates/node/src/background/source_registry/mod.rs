//! Copies the schema registry of a link's source over Confluent's REST interface.
//!
//! The source's rate limit is shared with the applications that still use it, so a pass reads little. `GET /schemas` lists all
//! versions in a few pages. A compatibility level takes a request for each subject, and so do the versions in a registry without
//! that list, such as Redpanda's. Those are read at once for a subject that is new or has changed, and otherwise in turns. What
//! a pass has read is imported even if the pass fails.

mod connection;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use metadata::schemas::Level;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::{ForeignSettings, ForeignVersion, Import, Registry};
use stream::mirror::source::{SourceError, SourceResult};
use workers::ports::SourceSay;

use self::connection::Answer;
pub(super) use self::connection::Connection;

/// A registry may send fewer, but a page with less than the minimum is the last.
const PAGE_ROWS: usize = 1_000;
const PAGE_ROWS_MIN: usize = 100;
const SUBJECTS_AT_ONCE: usize = 8;
/// Unchanged subjects that one pass reads again.
const SUBJECTS_IN_TURN: usize = 50;

type Versions = BTreeMap<u32, ForeignVersion>;

#[derive(Clone, Default)]
pub(super) struct SharedPace(Arc<Mutex<connection::Pace>>);

/// What is known of the source's registry.
#[derive(Default)]
pub(super) struct RegistryCopy {
    subjects: BTreeMap<String, Subject>,
    pace: SharedPace,
    /// How often the pages were too long for the source.
    page_halvings: u32,
}

#[derive(Default)]
struct Subject {
    versions: Versions,
    /// The versions that the last list has shown only among the deleted ones. `None` if the source has no list.
    seemingly_deleted: Option<BTreeSet<u32>>,
    details: Option<Details>,
}

/// What takes requests of its own.
struct Details {
    deleted: BTreeSet<u32>,
    settings: Option<ForeignSettings>,
    asked: Instant,
}

impl Subject {
    /// When it was last read. `None` if it must be read now.
    fn current_as_of(&self) -> Option<Instant> {
        let agrees =
            |details: &&Details| self.seemingly_deleted.as_ref().is_none_or(|listed| *listed == details.deleted);
        Some(self.details.as_ref().filter(agrees)?.asked)
    }
}

impl RegistryCopy {
    pub fn pace(&self) -> SharedPace {
        self.pace.clone()
    }

    /// Makes one pass, and returns its notes. With `read_since`, it reads every subject that has not been read since then.
    pub async fn update(
        &mut self,
        source: &Connection,
        registry: &Registry,
        say: &SourceSay,
        read_since: Option<Instant>,
    ) -> SourceResult<Vec<String>> {
        self.list(source).await?;
        let global = settings(source, "/config").await?;
        let read = self.read_details(source, read_since).await;
        let imports = self.imports(global, say, |subject, version| registry.has_version(subject, version));
        read.and(import(registry, imports).await)?;
        Ok(Vec::from_iter(note_on_contexts(source).await))
    }

    fn imports(
        &self,
        global: Option<ForeignSettings>,
        say: &SourceSay,
        is_here: impl Fn(&str, u32) -> bool,
    ) -> Vec<Import> {
        let settings = |subject: Option<&str>, foreign| Import::Settings {
            subject: subject.map(str::to_owned),
            foreign,
            replace: say.covers(subject),
        };
        let (mut versions, mut rest) = (Vec::new(), Vec::from_iter(global.map(|global| settings(None, global))));
        for (name, subject) in &self.subjects {
            let follows = say.covers(Some(name));
            // Where the source has no say, a version must come together with its deletion.
            if !follows && subject.current_as_of().is_none() {
                continue;
            }
            let deleted = subject.details.as_ref().map(|details| &details.deleted);
            let is_live = |number| follows && deleted.is_some_and(|deleted| !deleted.contains(number));
            versions.extend(subject.versions.iter().map(|(number, foreign)| (foreign.clone(), is_live(number))));
            if let Some(details) = &subject.details {
                let deleted = details.deleted.iter().filter(|number| follows || !is_here(name, **number));
                rest.push(Import::Deleted(name.clone(), deleted.copied().collect()));
                rest.extend(details.settings.map(|foreign| settings(Some(name), foreign)));
            }
        }
        // A schema refers only to earlier ones.
        versions.sort_by_key(|(foreign, _)| foreign.id);
        versions.into_iter().map(|(foreign, is_live)| Import::Version { foreign, is_live }).chain(rest).collect()
    }

    /// Finds the subjects, and their versions if the source lists them.
    async fn list(&mut self, source: &Connection) -> SourceResult<()> {
        let Some(all) = self.listed_versions(source, true).await? else {
            let Answer::<BTreeSet<String>>::Found(names) = source.ask("/subjects?deleted=true").await? else {
                return Err(source.failure("has no route /subjects; check `--registry`"));
            };
            self.subjects.retain(|name, _| names.contains(name));
            names.into_iter().for_each(|name| self.subjects.entry(name).or_default().seemingly_deleted = None);
            return Ok(());
        };
        let live =
            self.listed_versions(source, false).await?.ok_or_else(|| source.failure("has lost its route /schemas"))?;
        self.subjects.retain(|name, _| all.contains_key(name));
        for (name, versions) in all {
            let is_deleted = |number: &u32| !live.get(&name).is_some_and(|live| live.contains_key(number));
            let seemingly_deleted = Some(versions.keys().copied().filter(is_deleted).collect());
            let details = self.subjects.remove(&name).and_then(|known| known.details);
            self.subjects.insert(name, Subject { versions, seemingly_deleted, details });
        }
        Ok(())
    }

    /// The versions of each subject. `None` if the registry has no such list.
    async fn listed_versions(
        &mut self,
        source: &Connection,
        with_deleted: bool,
    ) -> SourceResult<Option<BTreeMap<String, Versions>>> {
        let (mut subjects, mut offset) = (BTreeMap::<String, Versions>::new(), 0);
        loop {
            let limit = PAGE_ROWS >> self.page_halvings;
            let path = format!("/schemas?deleted={with_deleted}&offset={offset}&limit={limit}");
            let page: Vec<ForeignVersion> = match source.ask(&path).await? {
                Answer::Found(page) => page,
                Answer::TooLong if limit > 1 => {
                    self.page_halvings += 1;
                    continue;
                }
                Answer::Absent | Answer::NoRoute | Answer::TooLong => return Ok(None),
            };
            let (rows, mut has_news) = (page.len(), false);
            for row in page {
                has_news |= subjects.entry(row.subject.clone()).or_default().insert(row.version, row).is_none();
            }
            // A registry that does not know pages sends everything again.
            if rows < PAGE_ROWS_MIN.min(limit) || !has_news {
                return Ok(Some(subjects));
            }
            offset += rows;
        }
    }

    async fn read_details(&mut self, source: &Connection, read_since: Option<Instant>) -> SourceResult<()> {
        let mut by_age = Vec::from_iter(self.subjects.iter_mut());
        by_age.sort_by_key(|(_, subject)| subject.current_as_of());
        let changed = by_age.partition_point(|(_, subject)| subject.current_as_of().is_none());
        let count = match read_since {
            Some(_) => by_age.partition_point(|(_, subject)| subject.current_as_of() < read_since),
            None => changed + SUBJECTS_IN_TURN,
        };
        let reads = Vec::from_iter(by_age.into_iter().take(count).map(|(name, subject)| read(source, name, subject)));
        let mut reads = futures::stream::iter(reads).buffer_unordered(SUBJECTS_AT_ONCE);
        let (mut outcome, mut failures) = (Ok(()), 0);
        // One subject that always fails must not keep the others from being read, but a registry that is down fails for all.
        while failures < SUBJECTS_AT_ONCE
            && let Some(read) = reads.next().await
        {
            failures += usize::from(read.is_err());
            outcome = outcome.and(read);
        }
        outcome
    }
}

async fn read(source: &Connection, name: &str, subject: &mut Subject) -> SourceResult<()> {
    let asked = Instant::now();
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC).to_string();
    let path = format!("/subjects/{name}/versions");
    if subject.seemingly_deleted.is_none() {
        let numbers: BTreeSet<u32> = source.get(&format!("{path}?deleted=true")).await?.unwrap_or_default();
        // The numbers of a subject begin again after a permanent deletion, which shows in its latest version.
        subject.versions.retain(|number, _| numbers.contains(number) && Some(number) != numbers.last());
        for number in numbers {
            if !subject.versions.contains_key(&number) {
                let version = source.get(&format!("{path}/{number}?deleted=true")).await?;
                subject.versions.extend(version.map(|version| (number, version)));
            }
        }
    }
    // A list can skip a row while the registry changes, so only the subject's own route decides on a deletion.
    let mut deleted = BTreeSet::new();
    if subject.seemingly_deleted.as_ref().is_none_or(|listed| !listed.is_empty()) {
        let live: BTreeSet<u32> = source.get(&path).await?.unwrap_or_default();
        deleted.extend(subject.versions.keys().filter(|number| !live.contains(number)));
    }
    subject.details = Some(Details { deleted, settings: settings(source, &format!("/config/{name}")).await?, asked });
    Ok(())
}

/// `None` if they are unknown.
async fn settings(source: &Connection, path: &str) -> SourceResult<Option<ForeignSettings>> {
    Ok(match source.ask::<serde_json::Value>(path).await? {
        Answer::Found(config) => Some(ForeignSettings {
            level: config["compatibilityLevel"].as_str().and_then(Level::named),
            normalize: config["normalize"].as_bool(),
        }),
        Answer::Absent => Some(ForeignSettings::default()),
        Answer::NoRoute | Answer::TooLong => None,
    })
}

async fn note_on_contexts(source: &Connection) -> Option<String> {
    let Ok(Answer::<Vec<String>>::Found(mut contexts)) = source.ask("/contexts").await else { return None };
    contexts.retain(|name| name != ".");
    let names = rpc::human::shorten(&contexts.join(", "), 200);
    (!contexts.is_empty())
        .then(|| format!("schemas: muster has only the default context, so these are not copied: {names}"))
}

/// One schema that does not fit keeps no other from being copied.
async fn import(registry: &Registry, imports: Vec<Import>) -> SourceResult<()> {
    let mut outcome = Ok(());
    for import in imports {
        let imported = registry.import(&import).await.map_err(|error| match &import {
            Import::Version { foreign: version, .. } => SourceError(format!(
                "version {} of {}: {}; if a subject here is in the way, delete it permanently",
                version.version, version.subject, error.message
            )),
            _ => SourceError(error.message),
        });
        outcome = outcome.and(imported);
    }
    outcome
}
