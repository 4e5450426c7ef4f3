//! One restore: stages what the plan names, fills it, and has the cluster make all of it visible at once.

use std::collections::BTreeMap;

use backup::Repository;
use backup::limits::STORE_REQUESTS_MAX;
use base::{ErrorCode, TopicId};
use futures::{FutureExt, StreamExt, TryStreamExt};
use metadata::{BackupChange, BackupJobKind, Command, ImageChange, Metadata, RestorePart};
use operations::{BackupStep, Random, RestoreOptions, Restored};
use runtime::Clock;
use stream::topic::{Retention, is_throttle};

use super::contents::Contents;
use super::files::Destination;
use super::groups::Restoring;
use super::job::Progress;
use super::plan::{Plan, Planner};
use super::requests::view;
use super::{Backups, Failure, Result, gaps};

impl Backups {
    pub(super) async fn restore(
        &self,
        repository: &Repository,
        options: &RestoreOptions,
        progress: &Progress,
    ) -> Result<BackupStep> {
        let backup = self.find(repository, options.backup.as_deref()).await?;
        if options.what != Restored::Cluster {
            self.note_origin(&backup.summary, progress);
        }
        let (mut contents, summary) = (Contents::of(&backup)?, backup.summary);
        let (saved, here) = (super::state::read(repository, &contents.state).await?, self.latest().await?);
        if let Some(reason) = here.too_early(saved.cluster_version) {
            return Err(Failure::new(ErrorCode::UnsupportedVersion, reason));
        }
        let mut nodes: Vec<_> = here.nodes.keys().copied().collect();
        nodes.retain(|node| here.takes_replicas(*node) && self.handle.views.is_up(*node));
        if nodes.is_empty() {
            return Err(Failure::new(ErrorCode::FailedPrecondition, "no active node answers; see `muster node list`"));
        }
        for topic in contents.topics.values_mut() {
            topic.record.config = here.config_to_restore(&saved, &topic.record, options.what == Restored::Cluster);
        }
        let plan = Planner { contents: &contents, saved: &saved, here: &here, nodes }.plan(options)?;
        let work = async |job| {
            let state = (options.what == Restored::Cluster).then_some(&saved);
            progress.unless_cancelled(self.fill(repository, (job, &plan, state), options, progress)).await?;
            let objects = (plan.vms.len() + saved.attachments.len()) as u32;
            self.change(BackupChange::Publish { job, backup: summary.name.clone(), objects }).await?;
            if let Some(note) = gaps::cut_short(&summary).filter(|_| !plan.topics.is_empty()) {
                progress.note(note);
            }
            for setting in state.iter().flat_map(|state| state.settings_beyond(here.staying().count())) {
                progress.note(format!(
                    "{setting} needs more nodes, so writes or new topics are refused: add nodes, or change it with \
                     `muster cluster configure`"
                ));
            }
            let done = conclude(&plan, &saved, options, summary.created_ms, progress);
            let done = progress.done(format!("{done} restored from backup {}", summary.name));
            Ok(BackupStep { backup: Some(view(summary.clone(), repository.is_encrypted())), ..done })
        };
        self.job(BackupJobKind::Restore, progress, work).await
    }

    async fn fill(
        &self,
        repository: &Repository,
        (job, plan, state): (u64, &Plan<'_>, Option<&Metadata>),
        options: &RestoreOptions,
        progress: &Progress,
    ) -> Result<()> {
        // Whatever can be refused comes before the data.
        progress.begin("preparing");
        let volume_ids = self.stage(job, plan).await?;
        let staged = self.handle.metadata().restoring().map(|staged| staged.topics.clone()).unwrap_or_default();
        let topics: Vec<Restoring<'_>> = plan.topics.iter().map(|(_, saved)| *saved).zip(&staged).collect();
        if !options.without_groups {
            self.busy_groups(&topics).await?;
        }
        let files = plan.volumes.values().map(|it| it.file).chain(plan.images.values().map(|(_, file)| *file));
        progress.expect(topics.iter().map(|(saved, _)| saved.bytes()).chain(files.map(|file| file.data_bytes)).sum());

        for (saved, staged) in &topics {
            progress.begin(format!("restoring topic {}", staged.name));
            let each = saved.partitions.iter().zip(&staged.partitions);
            let each = each.map(|(saved, group)| self.restore_partition(repository, *group, saved, progress).boxed());
            let all = futures::stream::iter(each.collect::<Vec<_>>()).buffer_unordered(STORE_REQUESTS_MAX);
            all.try_collect::<()>().await.map_err(|it| it.during(&format!("restore topic {}", saved.record.name)))?;
            let doubts = gaps::doubtful(repository, saved).await?;
            gaps::lost(saved).into_iter().chain(doubts).for_each(|note| progress.note(note));
        }
        for (old, volume) in &plan.volumes {
            progress.begin(format!("restoring volume {}", volume.name));
            let to = Destination::Volume(volume_ids[old], volume.file.bytes, volume.file.data_bytes);
            let written = self.restore_file(repository, (volume.node, to), volume.file, progress).await;
            written
                .map_err(|it| it.during(&format!("restore volume {} on {}", volume.name, self.name_of(volume.node))))?;
        }
        for (digest, (image, file)) in &plan.images {
            if self.handle.metadata().image_holders(digest).any(|node| self.handle.views.is_up(node)) {
                continue;
            }
            progress.begin("restoring images");
            let (node, digest) = (self.handle.me(), image.digest.clone());
            let written =
                self.restore_file(repository, (node, Destination::Image((*image).clone())), file, progress).await;
            written.map_err(|it| it.during("restore an image"))?;
            self.commit(Command::ChangeImages { change: ImageChange::Report { digest, node, present: true } }).await?;
        }
        if let Some(state) = state {
            progress.begin("restoring the cluster's state");
            self.stage_state(job, state.clone()).await?;
        }
        if !options.without_groups {
            progress.begin("restoring the offsets of consumer groups");
            self.restore_offsets(&topics, progress).await?;
        }
        Ok(())
    }

    /// The new id of each volume, by its old one.
    async fn stage(&self, job: u64, plan: &Plan<'_>) -> Result<BTreeMap<u64, u64>> {
        let stage = |part| self.change(BackupChange::Stage(job, part));
        for (name, saved) in &plan.topics {
            let (mut topic_id, mut config) = (TopicId::default(), saved.record.config.clone());
            self.handle.fill(&mut topic_id.0)?;
            // They name nodes.
            config.retain(|(key, _)| !is_throttle(key));
            let (partitions, replication_factor) = (saved.partitions.len() as u32, saved.record.replication_factor);
            let staged =
                stage(RestorePart::Topic { name: name.clone(), topic_id, partitions, replication_factor, config });
            staged.await.map_err(|it| it.during(&format!("restore topic {}", saved.record.name)))?;
        }
        let mut ids = BTreeMap::new();
        for (old, volume) in &plan.volumes {
            let (name, node, size_mib) = (volume.name.clone(), volume.node, volume.file.bytes >> 20);
            ids.insert(*old, stage(RestorePart::Volume { name, node, size_mib }).await?);
        }
        for (image, _) in plan.images.values() {
            stage(RestorePart::Image(Box::new((*image).clone()))).await?;
        }
        for (name, record) in &plan.image_names {
            stage(RestorePart::ImageName((*name).clone(), Box::new((*record).clone()))).await?;
        }
        for (name, mut spec) in plan.vms.clone() {
            for mount in spec.options.iter_mut().flat_map(|options| &mut options.disks.volumes) {
                (mount.name, mount.id) = (plan.volumes[&mount.id].name.clone(), ids[&mount.id]);
            }
            stage(RestorePart::Vm(name, spec)).await?;
        }
        Ok(ids)
    }
}

/// Notes what remains to be done, and says what is restored.
fn conclude(
    plan: &Plan<'_>,
    state: &Metadata,
    options: &RestoreOptions,
    created_ms: i64,
    progress: &Progress,
) -> String {
    plan.notes.iter().for_each(|note| progress.note(note.clone()));
    for (name, saved) in &plan.topics {
        let expired = |ms| created_ms.saturating_add_unsigned(ms) < Clock.now().wall.0;
        if saved.bytes() > 0 && Retention::of(&state.topic_config(&saved.record)).ms.is_some_and(expired) {
            progress.note(format!(
                "the records of {name} are older than its retention.ms and will be deleted within minutes; keep them with \
                 `muster topic configure {name} --config retention.ms=-1`"
            ));
        }
    }
    if !plan.vms.is_empty() {
        progress.note("VMs are stopped; start each with `muster vm start NAME` once its original no longer runs");
    }
    let (what, name) = match &options.what {
        Restored::Cluster => {
            progress.note("this cluster makes no backups until you run `muster backup schedule`");
            return "the cluster is".to_owned();
        }
        Restored::Topic(name) => ("topic", name),
        Restored::Volume(name) => ("volume", name),
        Restored::Vm(name) => ("VM", name),
    };
    format!("{what} {} is", options.new_name.as_ref().unwrap_or(name))
}
