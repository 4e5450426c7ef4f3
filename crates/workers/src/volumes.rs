//! Carries out the tasks of the local volumes on this host. Those that involve replicas or a second node are [`copies`].
//!
//! Files are touched only for a task that is pending in the leader's state. Nothing follows from what the state lacks.

pub(crate) mod client;
pub(crate) mod copies;
pub(crate) mod failed;
pub(crate) mod mirror;
mod room;
pub(crate) mod shutdown;
mod sizes;
mod spares;

use std::collections::BTreeSet;
use std::sync::Arc;

use base::Millis;
use compute::{VOLUMES_MAX, VolumeChange, VolumeRecord, VolumeWork};
use futures::channel::mpsc;
use futures::future::join;
use futures::{FutureExt, SinkExt, StreamExt};
use metadata::{Command, Metadata};
use tokio::sync::Semaphore;

use crate::ports::Volumes;
use crate::retry::Retry;
use crate::runners::for_each_assigned;
use crate::{Context, Failure, Result};

/// Copies that a host makes at the same time. Other tasks do not wait for them.
const COPIES_MAX: usize = 4;
const REQUEST_WITHIN: Millis = Millis(5_000);
const RETRY: Retry = Retry::every(Millis(250));
/// No user waits for the removal of leftover files, so none would repeat it.
const RETRY_LEFTOVER: Retry = RETRY.doubling_to(Millis(5_000)).for_at_most(Millis(60_000));

struct VolumeWorker {
    context: Context,
    volumes: Arc<dyn Volumes>,
    copies: Semaphore,
}

pub(crate) async fn run(context: Context, volumes: Arc<dyn Volumes>) {
    let worker = &VolumeWorker { context: context.clone(), volumes, copies: Semaphore::new(COPIES_MAX) };
    worker.report_unknown().await;
    // A change of files must not be dropped halfway, so an assignment only puts it into a queue.
    let (queue, queued) = mpsc::channel(VOLUMES_MAX);
    let own_task = |volume: &VolumeRecord| {
        (volume.local_node() == Some(context.me()) && !volume.is_converting()).then_some(volume.task.as_ref()?.id)
    };
    let enqueue = |name, task, _| {
        let mut queue = queue.clone();
        async move { drop(queue.send((name, task)).await) }
    };
    let carry_out = queued.for_each_concurrent(None, |(name, task)| worker.carry_out(name, task).map(drop)).boxed();
    join(for_each_assigned(&context, |metadata| &metadata.volumes, own_task, enqueue), carry_out).await;
}

impl VolumeWorker {
    async fn carry_out(&self, name: String, task: u64) -> Result<()> {
        let Some(work) = pending_work(&*self.latest().await?, &name, task) else { return Ok(()) };
        let mut permit = None;
        if matches!(work.task.change, VolumeChange::Clone { .. } | VolumeChange::Snapshot(_) | VolumeChange::Restore(_))
        {
            permit = self.copies.acquire().await.ok();
        }
        // A VM may have got the volume while this waited.
        let work = pending_work(&self.context.metadata(), &name, task).unwrap_or(work);
        let failure = self.change(work).await.err();
        drop(permit);
        if let Some(failure) = &failure {
            tracing::warn!(volume = name, reason = failure.message, "cannot change this volume");
        }

        let failure = failure.map(|failure| (failure.code, failure.message));
        let report = Command::FinishVolumeTask { name: name.clone(), task, failure };
        let is_still_pending = |failure: &Failure| {
            tracing::debug!(volume = name, error = failure.message, "cannot report a finished task yet");
            pending_work(&self.context.metadata(), &name, task).is_some()
        };
        RETRY.run(&self.context, is_still_pending, || self.context.commit(REQUEST_WITHIN, report.clone())).await?;
        Ok(())
    }

    async fn change(&self, mut work: VolumeWork) -> Result<()> {
        let name = work.volume.name.clone();
        let task = work.task.id;
        let is_leftover = work.volume.is_leftover();
        let mut backoff = RETRY_LEFTOVER.begin(self.context.now().mono);
        loop {
            let failure = match self.volumes.change(work).await {
                Err(failure) if is_leftover => failure,
                outcome => return outcome,
            };
            let Some(pause) = backoff.next_pause(self.context.now().mono) else { return Err(failure) };
            self.context.sleep(pause).await;
            work = pending_work(&self.context.metadata(), &name, task).ok_or(failure)?;
        }
    }

    /// After a recovery, or with files put back by hand, there may be volumes that the cluster does not know.
    async fn report_unknown(&self) {
        let found = self.volumes.list();
        if found.is_empty() {
            return;
        }
        let Ok(metadata) = self.latest().await else { return };
        let known: BTreeSet<u64> = metadata.volumes_on(self.context.me()).map(|volume| volume.id).collect();
        for (id, file) in found {
            if !known.contains(&id) {
                tracing::warn!(%file, "the cluster has no record of this volume; its files are kept");
            }
        }
    }

    async fn latest(&self) -> Result<Arc<Metadata>> {
        RETRY.run(&self.context, |_| true, || self.context.latest(REQUEST_WITHIN)).await
    }
}

/// `None` unless `task` is the volume's pending task.
fn pending_work(metadata: &Metadata, name: &str, task: u64) -> Option<VolumeWork> {
    let volume = metadata.volumes.get(name)?.clone();
    let task = volume.task.clone().filter(|pending| pending.id == task)?;
    let source = match &task.change {
        VolumeChange::Clone { source, .. } => metadata.volumes.get(source)?.clone(),
        _ => volume.clone(),
    };
    let users = metadata.volume_users(source.id).map(|(vm, _)| vm.id).collect();
    Some(VolumeWork { task, volume, source, users })
}
