//! Copies and grows a volume that a running guest writes to.
//!
//! QEMU mirrors the volume to a second file. Once that has caught up, the guest freezes its file system and the mirror is
//! detached. So the guest waits only for the last writes, however large the volume is. A guest that does not cooperate gets
//! a copy as a power cut would leave it.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use base::VmId;
use compute::VolumeWork;
use guest_protocol::{Answer, Refusal, Request};
use serde_json::{Value, json};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::copy::CopyProgress;
use super::files;
use super::mirror::{Mirror, STEP_WITHIN};
use super::monitor::Monitor;
use super::store::POLL;
use crate::Vmm;
use crate::backend::qemu_disks::volume_node;

/// After this time the guest thaws by itself, even if this process has died.
const FROZEN_MAX: Duration = Duration::from_secs(30);

/// Who has a volume open.
pub(super) enum Holder<'a> {
    Writer(Writer<'a>),
    Readers,
    /// A VM that is stopping, or no longer has the volume in its settings.
    Unknown,
}

pub(super) struct Writer<'a> {
    vmm: &'a Vmm,
    vm: VmId,
    monitor: Monitor,
    _turn: OwnedMutexGuard<()>,
    /// The volume's number in the guest.
    index: u32,
    /// The size that the guest sees.
    bytes: u64,
    /// Names the mirror's job and its target.
    job: String,
}

impl Vmm {
    /// Freezes or thaws the file system on a replicated volume, if a guest here writes to it.
    pub async fn set_frozen(&self, work: &VolumeWork, is_frozen: bool) {
        let Holder::Writer(writer) = Writer::find(self, &work.users, work.source.id).await else { return };
        let volume = writer.index;
        let limit_ms = FROZEN_MAX.as_millis() as u64;
        if let Err(refusal) = writer
            .call_guest(if is_frozen { Request::Freeze { volume, limit_ms } } else { Request::Thaw { volume } })
            .await
        {
            tracing::warn!(vm = %writer.vm, reason = refusal.message, "the copy lacks what the guest had not synced");
        }
    }

    /// Shows the one of `users` that writes to a replicated volume here that it has grown. Returns false if that fails.
    pub async fn announce_size(&self, users: &[VmId], volume: u64, bytes: u64) -> bool {
        let Holder::Writer(mut writer) = Writer::find(self, users, volume).await else { return true };
        // QEMU would also shrink it.
        if writer.bytes < bytes
            && let outcome @ (Err(_) | Ok(Err(_))) = timeout(STEP_WITHIN, writer.resize_export(volume, bytes)).await
        {
            tracing::warn!(vm = %writer.vm, ?outcome, "the guest does not see the volume's new size yet");
            return false;
        }
        let grown = writer.call_guest(Request::Grow { volume: writer.index, bytes }).await;
        grown
            .inspect_err(|it| tracing::info!(vm = %writer.vm, reason = it.message, "cannot check a volume's size yet"))
            .is_ok()
    }
}

impl<'a> Writer<'a> {
    /// Asks the hypervisors, because a VM's settings may have changed since it started.
    pub(super) async fn find(vmm: &'a Vmm, users: &[VmId], id: u64) -> Holder<'a> {
        for &vm in users {
            let turn = vmm.host.volumes.monitor_turn(vm).await;
            let Ok(mut monitor) = Monitor::connect(&vmm.host.directory(vm)).await else { continue };
            let Ok(Value::Array(drives)) = monitor.execute("query-block", json!({})).await else { continue };
            let Some(drive) = drives.iter().find(|drive| drive["inserted"]["node-name"] == volume_node(id)) else {
                continue;
            };
            if drive["inserted"]["ro"] == true {
                return Holder::Readers;
            }
            if let Some(index) = drive["device"].as_str().and_then(|name| name.strip_prefix("vol")?.parse().ok()) {
                let bytes = drive["inserted"]["image"]["virtual-size"].as_u64().unwrap_or(0);
                return Holder::Writer(Writer {
                    vmm,
                    vm,
                    monitor,
                    _turn: turn,
                    index,
                    bytes,
                    job: format!("copy-{id}"),
                });
            }
        }
        Holder::Unknown
    }

    pub(super) async fn has_ended(&mut self) -> bool {
        self.monitor.execute("query-status", json!({})).await.is_err()
    }

    pub(super) async fn grow(&mut self, disk: &Path, bytes: u64) -> io::Result<()> {
        // QEMU would also shrink it.
        let bytes = bytes.max(disk.metadata()?.len());
        self.monitor.execute("block_resize", json!({ "device": self.device(), "size": bytes })).await?;
        files::sync(disk).await?;
        if let Err(refusal) = self.call_guest(Request::Grow { volume: self.index, bytes }).await {
            tracing::warn!(vm = %self.vm, reason = refusal.message, "the volume's file system grows at the next start");
        }
        Ok(())
    }

    /// QEMU refuses the new size until it has connected again, which it does only for a request.
    async fn resize_export(&mut self, id: u64, bytes: u64) -> io::Result<()> {
        let read = json!({ "command-line": format!("qemu-io {} \"read -q 0 4k\"", self.device()) });
        while self.monitor.execute("block_resize", json!({ "device": self.device(), "size": bytes })).await.is_err() {
            self.vmm.host.volumes.exports.hang_up(id);
            tokio::time::sleep(POLL).await;
            self.monitor.execute("human-monitor-command", read.clone()).await?;
        }
        Ok(())
    }

    pub(super) async fn copy(&mut self, disk: &Path, target: &Path, progress: &CopyProgress) -> io::Result<()> {
        // An earlier process may have left a mirror behind.
        self.mirror().clean_up().await;
        let about = disk.metadata()?;
        let file = files::create(target, about.len()).await?;
        files::check_space(target, about.blocks() * 512)?;
        let copied = async {
            self.mirror().start(&file).await?;
            self.first_pass(target, &about, progress).await?;
            self.finish_frozen().await
        };
        let outcome = copied.await;
        self.mirror().clean_up().await;
        outcome
    }

    /// Returns when the mirror has caught up, or the guest writes so fast that it will not.
    async fn first_pass(&mut self, target: &Path, source: &Metadata, progress: &CopyProgress) -> io::Result<()> {
        loop {
            let job = self.mirror().state().await?;
            let overtaken = job["current-progress"].as_u64() > Some(source.len() + source.blocks() * 512);
            if job["status"] == "ready" || overtaken {
                return Ok(());
            }
            // Unsynced data must not pile up in front of the node's log.
            files::sync(target).await?;
            files::check_space(target, 0)?;
            progress.set(target.metadata()?.blocks(), source.blocks());
            tokio::time::sleep(POLL).await;
        }
    }

    async fn finish_frozen(&mut self) -> io::Result<()> {
        let limit_ms = FROZEN_MAX.as_millis() as u64;
        let frozen = self.call_guest(Request::Freeze { volume: self.index, limit_ms }).await;
        let outcome = timeout(STEP_WITHIN, self.mirror().detach()).await;
        let thawed = self.call_guest(Request::Thaw { volume: self.index }).await;
        if let Err(refusal) = frozen.and(thawed) {
            tracing::warn!(vm = %self.vm, reason = refusal.message, "the copy lacks what the guest had not synced");
        }
        outcome.map_err(|_| io::Error::other("the VM writes faster than the volume can be copied; stop it first"))?
    }

    async fn call_guest(&self, request: Request) -> Result<Answer, Refusal> {
        self.vmm.guest(self.vm)?.call(request).await
    }

    fn mirror(&mut self) -> Mirror<'_> {
        Mirror { device: self.device(), job: &self.job, monitor: &mut self.monitor }
    }

    fn device(&self) -> String {
        format!("vol{}", self.index)
    }
}
