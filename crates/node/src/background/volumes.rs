//! Changes the files of this host's volumes, and tells other nodes about them.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use compute::VolumeWork;
use parking_lot::Mutex;
use ports::{VolumeFile, VolumeFiles, VolumeProgress, VolumeSpace};
use vmm::{CopyProgress, Vmm};
use workers::{Failure, Result, Services};

pub(super) struct Volumes {
    vmm: Arc<Vmm>,
    /// By the id of the task.
    running: Mutex<BTreeMap<u64, Arc<CopyProgress>>>,
}

pub(super) fn serve(vmm: &Arc<Vmm>, services: &Services) -> Arc<Volumes> {
    let volumes = Arc::new(Volumes { vmm: vmm.clone(), running: Mutex::default() });
    let shared = volumes.clone();
    services.answer(move |VolumeProgress(task)| {
        ready(Ok(shared.running.lock().get(&task).map_or(0, |progress| progress.percent())))
    });
    let shared = vmm.clone();
    services.answer(move |VolumeSpace| ready(Ok(shared.volume_space())));
    let shared = vmm.clone();
    services.answer(move |call: VolumeFiles| {
        let all = std::iter::once(None).chain(call.snapshots.into_iter().map(Some));
        let files = all.map(|snapshot| shared.volume_file(call.volume, snapshot));
        let files = files.map(|(path, used_bytes)| VolumeFile { path: path.display().to_string(), used_bytes });
        ready(Ok(files.collect()))
    });
    volumes
}

#[async_trait]
impl workers::ports::Volumes for Volumes {
    async fn change(&self, work: VolumeWork) -> Result<()> {
        let progress = Arc::<CopyProgress>::default();
        // A finished task stays until the next one begins, because callers ask until the cluster has its report.
        self.running.lock().retain(|_, progress| Arc::strong_count(progress) > 1);
        self.running.lock().insert(work.task.id, progress.clone());
        self.vmm.change_volume(&work, &progress).await.map_err(|(code, reason)| Failure::new(code, reason))
    }

    async fn format(&self, id: u64, bytes: u64) -> Result<Box<dyn workers::ports::OutgoingFile>> {
        super::files::outgoing(self.vmm.format_volume(id, bytes).await?)
    }

    async fn set_frozen(&self, work: &VolumeWork, is_frozen: bool) {
        self.vmm.set_frozen(work, is_frozen).await;
    }

    async fn announce_size(&self, users: &[base::VmId], volume: u64, bytes: u64) -> bool {
        self.vmm.announce_size(users, volume, bytes).await
    }

    fn note_progress(&self, task: u64, done: u64, total: u64) {
        let mut running = self.running.lock();
        if !running.contains_key(&task) {
            running.retain(|other, progress| *other > task || Arc::strong_count(progress) > 1);
        }
        running.entry(task).or_default().set(done, total);
    }

    fn list(&self) -> BTreeMap<u64, String> {
        let path_of = |id| self.vmm.volume_file(id, None).0.display().to_string();
        self.vmm.volume_ids().into_iter().map(|id| (id, path_of(id))).collect()
    }
}
