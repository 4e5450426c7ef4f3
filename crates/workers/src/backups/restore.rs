//! One restore: stages what the plan names, fills it, and has the cluster make all of it visible at once.

use std::collections::BTreeMap;

use backup::limits::STORE_REQUESTS_MAX;
use backup::{Repository, Summary};
use base::{ErrorCode, TopicId};
use futures::{FutureExt, StreamExt, TryStreamExt};
use metadata::{BackupChange, BackupJobKind, Command, ImageChange, Metadata, RestorePart};
use ports::{BackupStep, RestoreOptions, Restored};
use stream::topic::{Retention, is_throttle, replicas_min};

use super::contents::Contents;
use super::files::is_in_use;
use super::groups::RestoredTopic;
use super::plan::{Plan, Planner};
use super::progress::Progress;
use super::requests::view;
use super::{Backups, gaps};
use crate::conditions::observe;
use crate::transfer::Destination;
use crate::{Failure, Result};

/// The new id of each volume, by its id in the backup.
type VolumeIds = BTreeMap<u64, u64>;

/// A restore that has become the cluster's job.
struct Restore<'a> {
    backups: &'a Backups,
    job: u64,
    repository: &'a Repository,
    summary: &'a Summary,
    plan: &'a Plan<'a>,
    /// The cluster's state in the backup.
    saved: &'a Metadata,
    options: &'a RestoreOptions,
    progress: &'a Progress,
}

impl Backups {
    pub(super) async fn restore(
        &self,
        repository: &Repository,
        options: &RestoreOptions,
        progress: &Progress,
    ) -> Result<BackupStep> {
        let whole_cluster = options.what == Restored::Cluster;
        let backup = self.find(repository, options.backup.as_deref()).await?;
        let summary = &backup.summary;
        if !whole_cluster {
            self.note_origin(summary, progress);
        }
        if summary.incomplete {
            let is_complete = |it: &Summary| it.cluster == summary.cluster && !it.incomplete;
            let complete = repository.list().await?.into_iter().filter_map(|it| it.summary.ok()).rfind(is_complete);
            let advice = complete
                .map_or("there is no complete one".to_owned(), |it| format!("the newest complete one is {}", it.name));
            progress.note(format!("backup {} is incomplete; {advice}", summary.name));
        }
        let mut contents = Contents::of(&backup)?;
        let saved = &self.read_state(repository, &contents.state).await?;
        if !contents.volumes.is_empty() {
            // The plan avoids full nodes, whose last reports may be old.
            observe(&self.services, self.context.metadata().nodes.keys().copied().collect()).await;
        }
        let here = self.latest().await?;
        if let Some(reason) = here.too_early(saved.cluster_version) {
            return Err(Failure::new(ErrorCode::UnsupportedVersion, reason));
        }
        let mut nodes: Vec<_> = here.nodes.keys().copied().collect();
        nodes.retain(|node| here.takes_replicas(*node) && self.context.is_up(*node));
        if nodes.is_empty() {
            return Err(Failure::new(ErrorCode::FailedPrecondition, "no active node answers; see `muster node list`"));
        }
        for topic in contents.topics.values_mut() {
            topic.record.config = here.config_to_restore(saved, &topic.record, whole_cluster);
        }
        let plan = &Planner { contents: &contents, saved, here: &here, nodes }.plan(options)?;
        let run = |job| Restore { backups: self, job, repository, summary, plan, saved, options, progress }.run();
        self.job(BackupJobKind::Restore, progress, run).await
    }
}

impl Restore<'_> {
    async fn run(self) -> Result<BackupStep> {
        let backup = self.summary.name.clone();
        self.progress.unless_cancelled(self.copy_data()).await?;
        let objects =
            (self.plan.vms.len() + self.plan.apps.len() + self.plan.jobs.len() + self.saved.attachments.len()) as u32;
        self.backups.change(BackupChange::Publish { job: self.job, backup: backup.clone(), objects }).await?;
        self.await_replication().await;
        self.note_what_remains();
        let done = self.progress.done(format!("{} is restored from backup {backup}", self.subject()));
        Ok(BackupStep { backup: Some(view(self.summary.clone(), self.repository.is_encrypted())), ..done })
    }

    /// Replicated volumes are restored as local ones, and then converted.
    async fn await_replication(&self) {
        let context = &self.backups.context;
        for volume in self.plan.volumes.values() {
            let (name, Some(replication)) = (&volume.name, volume.record.replication) else { continue };
            self.progress.begin(format!("replicating volume {name}"));
            context.until(|state| !state.volumes.get(name).is_some_and(compute::VolumeRecord::is_converting)).await;
            if let Some(failure) = context.metadata().volumes.get(name).and_then(|it| it.failure.as_ref()) {
                let command = format!("muster volume update {name} --replicas {}", replication.replicas);
                self.progress
                    .note(format!("volume {name} is restored as a local one ({}); run `{command}`", failure.reason));
            }
        }
    }

    async fn copy_data(&self) -> Result<()> {
        // Everything that can be refused comes before the data.
        self.progress.begin("preparing");
        if self.options.what == Restored::Cluster {
            self.backups.adopt_store(self.saved).await?;
        }
        let volume_ids = self.stage_objects().await?;
        let staged = self.backups.context.metadata().restoring().map(|it| it.topics.clone()).unwrap_or_default();
        let pairs = self.plan.topics.iter().zip(&staged);
        let topics: Vec<_> = pairs.map(|((_, saved), staged)| RestoredTopic { saved, staged }).collect();
        if !self.options.without_groups {
            self.backups.busy_groups(&topics).await?;
        }
        self.progress.expect(self.plan.data_bytes());

        for topic in &topics {
            self.restore_topic(topic).await?;
        }
        self.restore_volumes(&volume_ids).await?;
        self.restore_images().await?;
        if self.options.what == Restored::Cluster {
            self.progress.begin("restoring the cluster's state");
            self.backups.stage_state(self.job, self.saved.clone()).await?;
        }
        if !self.options.without_groups {
            self.progress.begin("restoring the offsets of consumer groups");
            self.backups.restore_offsets(&topics, self.progress).await?;
        }
        Ok(())
    }

    async fn stage(&self, part: RestorePart) -> Result<u64> {
        self.backups.change(BackupChange::Stage(self.job, part)).await
    }

    /// Leaves out what a topic asks of more nodes than there are, and says so. Returns its replication factor.
    fn fit_to_nodes(&self, name: &str, factor: Option<u16>, config: &mut Vec<(String, String)>) -> Option<u16> {
        let nodes = self.backups.context.metadata().staying().count();
        let is_unmet = |setting: &mut (String, String)| replicas_min(std::slice::from_ref(setting)) > nodes;
        for (key, value) in config.extract_if(.., is_unmet) {
            self.progress.note(format!("topic {name} is restored without {key}={value}, which needs more nodes"));
        }
        let Some(unmet) = factor.filter(|factor| usize::from(*factor) > nodes) else { return factor };
        self.progress.note(format!(
            "topic {name} had {unmet} replicas, which needs more nodes; it gets one on each node, up to three, as nodes join"
        ));
        None
    }

    async fn stage_objects(&self) -> Result<VolumeIds> {
        for (name, saved) in &self.plan.topics {
            let mut topic_id = TopicId::default();
            self.backups.context.random.fill(&mut topic_id.0)?;
            let mut config = saved.record.config.clone();
            // Throttles name nodes of the old cluster.
            config.retain(|(key, _)| !is_throttle(key));
            let replication_factor = self.fit_to_nodes(name, saved.record.replication_factor, &mut config);
            let (saved_at, now) = (base::Wall(self.summary.created_ms), self.backups.context.now().wall);
            let lost = self.saved.lost_positions_of_copy(&saved.record, saved_at, now);
            let topic = RestorePart::Topic {
                name: name.clone(),
                topic_id,
                partitions: saved.partitions.len() as u32,
                replication_factor,
                config,
                lost_positions: lost.filter(|_| !self.options.without_groups),
            };
            self.stage(topic).await.map_err(|it| it.during(&format!("restore topic {}", saved.record.name)))?;
        }
        let mut volume_ids = VolumeIds::new();
        for (old_id, volume) in &self.plan.volumes {
            let size_mib = volume.file.bytes >> 20;
            let replicas = volume.record.replication.map(|it| it.replicas);
            // A copy under another name must not be deleted with the project.
            let owner = volume.record.owner.clone().filter(|_| volume.name == volume.record.name);
            let id = self
                .stage(RestorePart::Volume { name: volume.name.clone(), node: volume.node, size_mib, owner, replicas })
                .await?;
            volume_ids.insert(*old_id, id);
        }
        for (image, _) in self.plan.images.values() {
            self.stage(RestorePart::Image(Box::new((*image).clone()))).await?;
        }
        for (name, record) in &self.plan.image_names {
            self.stage(RestorePart::ImageName((*name).clone(), Box::new((*record).clone()))).await?;
        }
        let remount = |spec: &mut compute::VmSpec| {
            for mount in spec.options.iter_mut().flat_map(|options| &mut options.disks.volumes) {
                mount.name = self.plan.volumes[&mount.id].name.clone();
                mount.id = volume_ids[&mount.id];
            }
        };
        for (name, mut spec) in self.plan.vms.clone() {
            remount(&mut spec);
            self.stage(RestorePart::Vm(name, spec)).await?;
        }
        for (name, mut spec) in self.plan.apps.clone() {
            remount(&mut spec.vm);
            self.stage(RestorePart::App(name, Box::new(spec))).await?;
        }
        if self.backups.context.metadata().cluster_version >= base::ClusterVersion::V5 {
            for name in &self.plan.proven_apps {
                self.stage(RestorePart::ProvenApp(name.clone())).await?;
            }
        }
        for (name, mut spec) in self.plan.jobs.clone() {
            remount(&mut spec.vm);
            self.stage(RestorePart::Job(name, Box::new(spec))).await?;
        }
        Ok(volume_ids)
    }

    async fn restore_topic(&self, topic: &RestoredTopic<'_>) -> Result<()> {
        let RestoredTopic { saved, staged } = topic;
        self.progress.begin(format!("restoring topic {}", staged.name));
        let mut partitions = Vec::new();
        for (partition, group) in saved.partitions.iter().zip(&staged.partitions) {
            partitions.push(self.backups.restore_partition(self.repository, *group, partition, self.progress).boxed());
        }
        let restored = futures::stream::iter(partitions).buffer_unordered(STORE_REQUESTS_MAX).try_collect::<()>().await;
        restored.map_err(|it| it.during(&format!("restore topic {}", saved.record.name)))?;
        let doubts = gaps::doubtful(self.repository, saved).await?;
        for note in gaps::lost(saved).into_iter().chain(doubts) {
            self.progress.note(note);
        }
        Ok(())
    }

    async fn restore_volumes(&self, ids: &VolumeIds) -> Result<()> {
        for (old_id, volume) in &self.plan.volumes {
            self.progress.begin(format!("restoring volume {}", volume.name));
            let file = volume.file;
            let destination = Destination::Volume { id: ids[old_id], bytes: file.bytes, data_bytes: file.data_bytes };
            let restored =
                self.backups.restore_file(self.repository, file, volume.node, destination, self.progress).await;
            let action = format!("restore volume {} on {}", volume.name, self.backups.name_of(volume.node));
            restored.map_err(|it| it.during(&action))?;
        }
        Ok(())
    }

    async fn restore_images(&self) -> Result<()> {
        let context = &self.backups.context;
        let node = context.me();
        for (image, file) in self.plan.images.values() {
            // The holders of an image that only this restore needs may be about to remove their files.
            let metadata = context.metadata();
            if is_in_use(&metadata, &image.digest) && metadata.image_holders(&image.digest).any(|it| context.is_up(it))
            {
                continue;
            }
            self.backups.images.await_collection().await;
            self.progress.begin("restoring images");
            let destination = Destination::Image((*image).clone());
            let restored = self.backups.restore_file(self.repository, file, node, destination, self.progress).await;
            restored.map_err(|it| it.during("restore an image"))?;
            let change = ImageChange::Report { digest: image.digest.clone(), node, present: true };
            self.backups.commit(Command::ChangeImages { change }).await?;
        }
        Ok(())
    }

    /// Tells the user what the restore could not do, and what they have to do next.
    fn note_what_remains(&self) {
        let Restore { plan, progress, saved, summary, .. } = self;
        let context = &self.backups.context;
        let whole_cluster = self.options.what == Restored::Cluster;
        if let Some(note) = gaps::cut_short(summary)
            && !plan.topics.is_empty()
        {
            progress.note(note);
        }
        if whole_cluster {
            for setting in saved.settings_beyond(context.metadata().staying().count()) {
                progress.note(format!(
                    "{setting} needs more nodes, so writes or new topics are refused: add nodes, or change it with \
                     `muster cluster configure`"
                ));
            }
        }
        for note in &plan.notes {
            progress.note(note.clone());
        }
        for (name, topic) in &plan.topics {
            let is_expired = |ms| summary.created_ms.saturating_add_unsigned(ms) < context.now().wall.0;
            if topic.bytes() > 0 && Retention::of(&saved.topic_config(&topic.record)).ms.is_some_and(is_expired) {
                progress.note(format!(
                    "the records of {name} are older than its retention.ms and will be deleted within minutes; keep them \
                     with `muster topic configure {name} --config retention.ms=-1`"
                ));
            }
        }
        if !plan.vms.is_empty() {
            progress.note("VMs are stopped; start each with `muster vm start NAME` once its original no longer runs");
        }
        if whole_cluster {
            progress.note("this cluster makes no backups until you run `muster backup schedule`");
        }
    }

    /// Names what was restored, such as `topic orders`.
    fn subject(&self) -> String {
        let (kind, name) = match &self.options.what {
            Restored::Cluster => return "the cluster".to_owned(),
            Restored::Topic(name) => ("topic", name),
            Restored::Volume(name) => ("volume", name),
            Restored::Vm(name) => ("VM", name),
            Restored::App(name) => ("app", name),
            Restored::Job(name) => ("job", name),
        };
        format!("{kind} {}", self.options.new_name.as_ref().unwrap_or(name))
    }
}
