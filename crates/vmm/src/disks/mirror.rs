//! QEMU's job that copies a guest's disk to a file.

use std::fs::File;
use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::timeout;

use super::monitor::{Monitor, said};
use super::store::POLL;

/// How long QEMU may take for anything but the first pass over the disk.
pub(super) const STEP_WITHIN: Duration = Duration::from_secs(120);

pub(super) struct Mirror<'a> {
    pub monitor: &'a mut Monitor,
    pub device: String,
    /// Names the job and its target.
    pub job: &'a str,
}

impl Mirror<'_> {
    pub async fn start(&mut self, target: &File) -> io::Result<()> {
        let set = self.monitor.pass_file(target).await?;
        let file = json!({ "driver": "file", "filename": format!("/dev/fdset/{set}"), "locking": "off" });
        let node = json!({ "node-name": self.job, "driver": "raw", "discard": "unmap", "file": file });
        let added = self.monitor.execute("blockdev-add", node).await;
        self.monitor.execute("remove-fd", json!({ "fdset-id": set })).await?;
        added?;
        let mirror = json!({
            "job-id": self.job, "device": self.device, "target": self.job, "sync": "full", "auto-dismiss": false,
        });
        self.monitor.execute("blockdev-mirror", mirror).await.map(drop)
    }

    /// Each step fails if there is nothing to undo.
    pub async fn clean_up(&mut self) {
        if self.monitor.execute("job-cancel", json!({ "id": self.job })).await.is_ok() {
            let _ = timeout(STEP_WITHIN, self.reach("concluded")).await;
        }
        let _ = self.monitor.execute("job-dismiss", json!({ "id": self.job })).await;
        let _ = self.monitor.execute("blockdev-del", json!({ "node-name": self.job })).await;
    }

    async fn reach(&mut self, status: &str) -> io::Result<()> {
        while self.state().await?["status"] != status {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// The mirror's job, or the error with which it has ended.
    pub async fn state(&mut self) -> io::Result<Value> {
        let jobs = self.monitor.execute("query-jobs", json!({})).await?;
        let job = jobs.as_array().into_iter().flatten().find(|job| job["id"] == self.job);
        let job = job.ok_or_else(|| io::Error::other("QEMU has dropped the copy"))?;
        match job["error"].as_str().filter(|_| job["status"] == "concluded") {
            Some(error) => Err(said(error)),
            None => Ok(job.clone()),
        }
    }

    /// Copies what is left, and keeps the guest on its own file.
    pub async fn detach(&mut self) -> io::Result<()> {
        self.reach("ready").await?;
        self.monitor.execute("block-job-cancel", json!({ "device": self.job })).await?;
        self.reach("concluded").await
    }
}
