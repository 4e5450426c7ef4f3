//! The volumes on this host: carries out their tasks, and tells other nodes about their files.
//!
//! Files are touched only for a task that is pending in the leader's state. Nothing follows from what the state lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::{GroupId, Millis};
use compute::VolumeChange;
use engine::{Request, Target};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::{Command, Metadata};
use operations::{VolumeFile, VolumeFiles, VolumeProgress, VolumeSpace};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use vmm::{CopyProgress, Vmm, VolumeWork};

use super::VmHost;
use crate::error::NodeError;
use crate::handle::NodeHandle;

/// Copies that a host makes at the same time. Other tasks do not wait for them.
const COPIES_MAX: usize = 4;
const REQUEST_WITHIN: Millis = Millis(5_000);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

struct Volumes {
    handle: NodeHandle,
    vmm: Arc<Vmm>,
    /// By the id of the task.
    running: Mutex<BTreeMap<u64, Arc<CopyProgress>>>,
    copies: Semaphore,
}

pub(super) fn serve(host: &VmHost<'_>) -> Result<(), NodeError> {
    let (handle, vmm) = (host.handle.clone(), host.vmm.clone());
    let volumes = Arc::new(Volumes { handle, vmm, running: Mutex::default(), copies: Semaphore::new(COPIES_MAX) });
    let shared = volumes.clone();
    host.services.answer(move |VolumeProgress(task)| {
        std::future::ready(Ok(shared.running.lock().get(&task).map_or(0, |progress| progress.percent())))
    });
    let vmm = host.vmm.clone();
    host.services.answer(move |VolumeSpace| std::future::ready(Ok(vmm.volume_space())));
    let vmm = host.vmm.clone();
    host.services.answer(move |call: VolumeFiles| {
        let all = std::iter::once(None).chain(call.snapshots.into_iter().map(Some));
        let files = all.map(|snapshot| vmm.volume_file(call.volume, snapshot));
        let files = files.map(|(path, used_bytes)| VolumeFile { path: path.display().to_string(), used_bytes });
        std::future::ready(Ok(files.collect()))
    });
    crate::tasks::start(host.tree, "vms/volumes", async move {
        volumes.report_unknown().await;
        volumes.run().await
    })
}

impl Volumes {
    async fn run(&self) -> Result<(), String> {
        let (mut states, mut tasks) = (self.handle.metadata.clone(), FuturesUnordered::new());
        let mut seen = Metadata::default().volumes;
        loop {
            let table = states.borrow_and_update().volumes.clone();
            if !table.ptr_eq(&seen) {
                for volume in table.values().filter(|volume| volume.node == self.handle.me()) {
                    let Some(task) = &volume.task else { continue };
                    self.running.lock().entry(task.id).or_insert_with(|| {
                        let progress = Arc::<CopyProgress>::default();
                        tasks.push(self.carry_out(volume.name.clone(), task.id, progress.clone()));
                        progress
                    });
                }
                seen = table;
            }
            tokio::select! {
                Ok(()) = states.changed() => {}
                Some(()) = tasks.next() => {}
                // The core has ended, and the node ends with it.
                else => return std::future::pending().await,
            }
        }
    }

    async fn carry_out(&self, name: String, task: u64, progress: Arc<CopyProgress>) {
        let pending = work(&*self.latest().await, &name, task);
        if let Some(pending) = pending {
            let copies = matches!(
                pending.task.change,
                VolumeChange::Clone { .. } | VolumeChange::Snapshot(_) | VolumeChange::Restore(_)
            );
            let permit = if copies { self.copies.acquire().await.ok() } else { None };
            // A VM may have got the volume while this waited.
            let pending = work(&self.handle.metadata(), &name, task).unwrap_or(pending);
            let failure = self.vmm.change_volume(&pending, &progress).await.err();
            drop(permit);
            if let Some((_, reason)) = &failure {
                tracing::warn!(volume = name, reason, "cannot change this volume");
            }
            let report = Command::FinishVolumeTask { name: name.clone(), task, failure };
            while work(&self.handle.metadata(), &name, task).is_some() {
                let request = Request::Command(report.clone());
                if let Err(error) =
                    self.handle.request_within(REQUEST_WITHIN, Target::Leader(GroupId::META), request).await
                {
                    tracing::debug!(volume = name, error = error.message, "cannot report a finished task yet");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        self.running.lock().remove(&task);
    }

    /// After a recovery, or with files put back by hand, there may be volumes that the cluster does not know.
    async fn report_unknown(&self) {
        let found = self.vmm.volume_ids();
        if found.is_empty() {
            return;
        }
        let known: BTreeSet<u64> = self.latest().await.volumes_on(self.handle.me()).map(|volume| volume.id).collect();
        for id in found.into_iter().filter(|id| !known.contains(id)) {
            let (file, _) = self.vmm.volume_file(id, None);
            tracing::warn!(file = %file.display(), "the cluster has no record of this volume; its files are kept");
        }
    }

    /// The state with everything that is committed by now.
    async fn latest(&self) -> Arc<Metadata> {
        while self.handle.request_within(REQUEST_WITHIN, Target::Here, Request::Barrier).await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.handle.metadata()
    }
}

/// What is to be done, if the task is pending.
fn work(metadata: &Metadata, name: &str, task: u64) -> Option<VolumeWork> {
    let volume = metadata.volumes.get(name)?.clone();
    let task = volume.task.clone().filter(|pending| pending.id == task)?;
    let source = match &task.change {
        VolumeChange::Clone { source, .. } => metadata.volumes.get(source)?.clone(),
        _ => volume.clone(),
    };
    let users = metadata.volume_users(source.id).map(|(vm, _)| vm.id).collect();
    Some(VolumeWork { task, volume, source, users })
}
