//! One backup. Each part is taken after those that refer to it: offsets of groups, then records, then the state with
//! the schemas of those records. Volumes and images are those of that state.

use std::collections::BTreeMap;
use std::sync::Arc;

use backup::limits::STORE_REQUESTS_MAX;
use backup::{Repository, Retention, Summary, Writer};
use base::simulation::{Plant, planted};
use base::{ErrorCode, Millis};
use compute::ImageRef;
use futures::{FutureExt, StreamExt, TryStreamExt};
use metadata::{Metadata, OwnTopic, TopicRecord};
use ports::{BackupOptions, BackupStep, StoreAccess};
use stream::topic::Compaction;

use super::contents::{Contents, SavedFile, SavedPartition, SavedTopic};
use super::files::{is_in_use, save_file};
use super::progress::Progress;
use super::requests::view;
use super::{Backups, gaps, verify};
use crate::transfer::{Download, Source};
use crate::{Failure, Result};

/// The arguments of one backup.
#[derive(Clone, Copy)]
pub(super) struct Creation<'a> {
    pub repository: &'a Repository,
    pub options: &'a BackupOptions,
    /// The interval of the schedule, if that asks for it.
    pub every: Option<Millis>,
    pub progress: &'a Progress,
}

impl Creation<'_> {
    fn retention(&self) -> Option<Retention> {
        let BackupOptions { keep, keep_for_ms, .. } = self.options;
        (keep.is_some() || keep_for_ms.is_some()).then(|| Retention {
            count: keep.unwrap_or(1),
            age_ms: keep_for_ms.unwrap_or(0),
            step_ms_max: self.every.map(|every| every.0.saturating_mul(2)),
        })
    }
}

impl Backups {
    pub(super) async fn create(&self, access: &StoreAccess, creation: Creation<'_>) -> Result<BackupStep> {
        let Creation { repository, options, progress, .. } = creation;
        let save =
            |writer: Arc<Writer>| async move { progress.unless_cancelled(self.save_checked(&writer, creation)).await };
        let version = self.context.metadata().cluster_version;
        let summary = match repository.write(&self.lock_owner(), version, options.full, save).await {
            Ok(summary) => summary,
            Err(failure) => {
                // Otherwise what was written stays, and the next backup need not write it again.
                if failure.code == ErrorCode::DiskFull {
                    self.collect(repository, progress).await;
                }
                return Err(failure);
            }
        };
        self.expire(&summary, creation).await;
        let store = access.store.as_deref().unwrap_or_default();
        self.check_earlier(store, &summary, creation).await;
        let mut sentence = format!("backup {} is in {store}", summary.name);
        if store.starts_with('/') {
            sentence += &format!(" on {}", self.name_of(self.context.me()));
        }
        if summary.incomplete {
            sentence += ", but incomplete";
        }
        if let Some(failure) = progress.deferred() {
            return Err(Failure::new(failure.code, format!("{sentence}: {}", progress.flaws().join("; "))));
        }
        let done = progress.done(sentence);
        Ok(BackupStep { backup: Some(view(summary, repository.is_encrypted())), ..done })
    }

    /// Deletes the backups that `newest` replaces.
    async fn expire(&self, newest: &Summary, creation: Creation<'_>) {
        let Creation { repository, progress, .. } = creation;
        if let Some(retention) = creation.retention() {
            match repository.expire(retention, newest).await {
                Ok(_) if newest.incomplete => progress.note("no older backup is deleted until a new one is complete"),
                Ok(expired) => {
                    for name in expired {
                        progress.note(format!("backup {name} is deleted"));
                    }
                }
                Err(error) => progress.note(format!("older backups were not deleted: {error}")),
            }
            self.collect(repository, progress).await;
        }
    }

    /// Saves everything and reads it back. Data that is damaged in the store is saved once more.
    async fn save_checked(&self, writer: &Writer, creation: Creation<'_>) -> Result<Summary> {
        let Creation { repository, progress, .. } = creation;
        let cluster = self.cluster();
        let listed = repository.list().await?;
        let mut previous = Contents::default();
        if let Some(last) = listed.iter().rfind(|it| it.summary.as_ref().is_ok_and(|it| it.cluster == cluster))
            && let Ok(backup) = repository.backup(&last.name).await
        {
            writer.build_on(&backup);
            previous = Contents::of(&backup).unwrap_or_default();
        }
        let mut repaired = false;
        loop {
            let (summary, contents) = self.save(writer, &previous, creation).await?;
            let summary = summary.after(&listed);
            progress.begin("reading the backup back");
            let damage = repository.check_new(&summary, writer.used(), creation.retention()).await?;
            if damage.is_empty() {
                return Ok(writer.finish(summary, wire::encode(&contents).into()).await?);
            }
            let files = verify::named(&damage);
            if repaired {
                let message = format!("the store does not keep what is written to it: {files}; use another store");
                return Err(Failure::new(ErrorCode::Corrupt, message));
            }
            repaired = true;
            progress.start_over();
            progress.note(format!("data that was damaged in the store is saved again: {files}"));
            writer.start_over(damage.into_keys());
        }
    }

    async fn save(&self, writer: &Writer, previous: &Contents, creation: Creation<'_>) -> Result<(Summary, Contents)> {
        let Creation { repository, options, every, progress } = creation;
        // Retention counts from this date, and the time of a command is one that a majority has confirmed.
        let began = self.context.metadata().backups.job.as_ref().map_or(self.context.now().wall, |job| job.began);
        let mut contents =
            Contents { topics: self.save_topics(writer, previous, progress).await?, ..Contents::default() };

        progress.begin("saving the cluster's state");
        let metadata = self.latest().await?;
        if !repository.is_encrypted() && !options.unencrypted_secrets {
            super::state::refuse_secrets(&metadata)?;
        }
        let (state, state_bytes) = self.save_state(writer, &metadata, progress).await?;
        contents.state = state;
        if !options.without_volumes {
            contents.volumes = self.save_volumes(writer, &metadata, progress).await?;
        }
        contents.images = self.save_images(writer, &metadata, previous, progress).await?;
        let lasting = || metadata.vms.values().filter(|vm| vm.spec.owner().is_none());
        for vm in lasting().filter(|vm| vm.spec.keeps_root()) {
            progress.note(format!("the root disk of VM {} is not saved; keep its data in a volume", vm.name));
        }

        let time = jiff::Timestamp::from_millisecond(began.0).unwrap_or_default();
        let summary = Summary {
            name: time.strftime("%Y%m%d-%H%M%S-%3f").to_string(),
            created_ms: began.0,
            cluster: self.cluster(),
            cluster_version: metadata.cluster_version.0.into(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            scheduled: every.is_some(),
            topics: contents.topics.keys().filter(|name| OwnTopic::of(name).is_none()).count() as u64,
            vms: lasting().count() as u64,
            volumes: contents.volumes.len() as u64,
            images: contents.images.len() as u64,
            bytes: state_bytes + contents.data_bytes(),
            incarnation: metadata.cluster_incarnation.0,
            revivals: metadata.backups.revivals.unwrap_or(0),
            incomplete: !progress.flaws().is_empty(),
            ..Summary::default()
        };
        Ok((summary, contents))
    }

    async fn save_topics(
        &self,
        writer: &Writer,
        previous: &Contents,
        progress: &Progress,
    ) -> Result<BTreeMap<String, SavedTopic>> {
        progress.begin("reading the offsets of consumer groups");
        let metadata = self.latest().await?;
        let lost = metadata.partitions.values().find(|it| it.coordinates.is_some() && metadata.has_lost_majority(it));
        if let Some(coordinator) = lost {
            leave_out("the positions of some groups", coordinator, progress);
        }
        let left_out = metadata.coordinators_without_majority();
        let mut offsets = self.group_offsets(&metadata).await.map_err(|it| it.during("read the offsets of groups"))?;
        // A topic that was created meanwhile may hold the output for those offsets.
        let metadata = self.latest().await?;
        self.await_commits(&metadata).await?;
        let mut topics = BTreeMap::new();
        for (name, record) in &metadata.topics {
            if matches!(
                metadata.own_topic(name),
                Some(OwnTopic::Console { .. } | OwnTopic::Samples { .. } | OwnTopic::Offsets | OwnTopic::History)
            ) {
                continue;
            }
            let mut partitions = record.partitions.iter().filter_map(|group| metadata.partitions.get(group));
            if let Some(lost) = partitions.find(|partition| metadata.has_lost_majority(partition)) {
                leave_out(&format!("topic {name}"), lost, progress);
                continue;
            }
            progress.begin(format!("saving topic {name}"));
            // Of a compacted topic, old segments would keep values whose tombstones came and went between two backups.
            let compacted = Compaction::of(&metadata.topic_config(record)).is_some();
            let previous = previous.topics.get(name).filter(|it| !compacted && !it.is_compacted());
            let partitions = match self.save_topic(writer, record, previous, progress).await {
                Ok(partitions) => partitions,
                Err(failure) => {
                    let is_gone =
                        self.latest().await?.topics.get(name).is_none_or(|now| now.topic_id != record.topic_id);
                    if is_gone && (failure.code == ErrorCode::NotFound || failure.is_transient()) {
                        continue;
                    }
                    return Err(failure.during(&format!("save topic {name}")));
                }
            };
            if planted(Plant::BackupTakesOffsetsLast) {
                offsets = self.group_offsets(&metadata).await?;
            }
            let groups = offsets.remove(&record.topic_id).unwrap_or_default();
            let lost_positions = metadata.lost_positions_for_backup(record, &left_out, self.context.now().wall);
            let record = TopicRecord { lost_positions, ..record.clone() };
            let saved = SavedTopic { record, partitions, groups, compacted: compacted.then_some(true) };
            note_omissions(&saved, progress);
            topics.insert(name.clone(), saved);
        }
        Ok(topics)
    }

    async fn save_topic(
        &self,
        writer: &Writer,
        record: &TopicRecord,
        previous: Option<&SavedTopic>,
        progress: &Progress,
    ) -> Result<Vec<SavedPartition>> {
        let previous = previous.filter(|it| it.record.topic_id == record.topic_id);
        let each = (0..record.partitions.len()).map(|number| {
            let before = previous.and_then(|topic| topic.partitions.get(number));
            self.save_partition(writer, record.partitions[number], before, progress).boxed()
        });
        futures::stream::iter(each.collect::<Vec<_>>()).buffered(STORE_REQUESTS_MAX).try_collect().await
    }

    async fn save_images(
        &self,
        writer: &Writer,
        metadata: &Metadata,
        previous: &Contents,
        progress: &Progress,
    ) -> Result<BTreeMap<String, SavedFile>> {
        let mut images = BTreeMap::new();
        // A suspended VM is restored as a stopped one.
        let suspended: Vec<_> = metadata.vms.values().filter_map(|vm| Some(vm.suspended()?.digest.as_str())).collect();
        for (digest, image) in metadata.needed_images().into_iter().filter(|(digest, _)| !suspended.contains(digest)) {
            let known = previous.images.get(digest).filter(|file| file.blocks.iter().all(|(_, id)| writer.reuse(*id)));
            if let Some(file) = known {
                images.insert(digest.to_owned(), file.clone());
                continue;
            }
            let named = metadata.images.iter().find(|(_, record)| record.image.digest == digest);
            let name = named.map_or(digest, |(name, _)| name);
            progress.begin(format!("saving image {name}"));
            match self.retry(|| self.open_image(image)).await {
                Ok(download) => {
                    let file = save_file(download, writer, progress).await;
                    images.insert(digest.to_owned(), file.map_err(|it| it.during(&format!("save image {name}")))?);
                }
                Err(failure) => {
                    let sentence = format!("image {name} is not saved: {failure}");
                    // It may have been deleted meanwhile, or be kept only for a rollback.
                    if is_in_use(&*self.latest().await?, digest) {
                        progress.flaw(sentence);
                    } else {
                        progress.note(sentence);
                    }
                }
            }
        }
        Ok(images)
    }

    /// Asks each node that has the image for it, this one first. The failure is transient if a node may yet answer.
    async fn open_image(&self, image: &ImageRef) -> Result<Download> {
        let mut holders: Vec<_> = self.context.metadata().image_holders(&image.digest).collect();
        holders.sort_by_key(|node| (!self.context.is_up(*node), *node != self.context.me()));
        let mut code = ErrorCode::NotFound;
        let mut reasons = Vec::new();
        for node in holders {
            match self.download(node, Source::Image(Box::new(image.clone()))).await {
                Ok(download) => return Ok(download),
                Err(failure) => {
                    if failure.is_transient() {
                        code = failure.code;
                    }
                    reasons.push(format!("on {}, {}", self.name_of(node), failure.message));
                }
            }
        }
        let message = if reasons.is_empty() { "no node has it any more".to_owned() } else { reasons.join(", and ") };
        Err(Failure::new(code, message))
    }
}

/// The backup goes on without something that a group without a majority has, and fails at its end.
fn leave_out(what: &str, lost: &metadata::PartitionRecord, progress: &Progress) {
    let message = format!("cannot save {what}: {} has lost its majority", lost.title());
    progress.flaw(message.clone());
    progress.defer(Failure::new(ErrorCode::FailedPrecondition, message));
}

fn note_omissions(topic: &SavedTopic, progress: &Progress) {
    for sentence in gaps::lost(topic) {
        progress.flaw(sentence);
    }
    let is_open = |it: &SavedPartition| it.coverage.as_ref().is_some_and(|coverage| coverage.stable_below < it.end);
    if topic.partitions.iter().any(is_open) {
        progress.note(format!("{} is saved without the records of an open transaction", topic.record.name));
    }
}
