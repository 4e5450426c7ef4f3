//! QEMU's jobs that keep the target's disks equal to the guest's.
//!
//! They copy every write before the guest gets its answer (`write-blocking`). So they catch up however fast the guest writes,
//! and nothing is left to copy when it is halted.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::PeerStream;
use super::protocol::{Sockets, splice};
use crate::disks::monitor::{Monitor, said};

/// Begins the names of the jobs, and of their targets among QEMU's block nodes.
const PREFIX: &str = "move-";
const POLL: Duration = Duration::from_millis(1);
const CONCLUDED_WITHIN: Duration = Duration::from_secs(30);

/// How far all mirrors together are. Holes count too.
pub(super) struct Mirrored {
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub have_caught_up: bool,
}

/// Starts to mirror the disk `serial` to the export behind `lane`. An overlay is copied without its image.
pub(super) async fn start(
    monitor: &mut Monitor,
    sockets: &Sockets,
    serial: &str,
    lane: PeerStream,
    rate: u64,
    tasks: &mut JoinSet<()>,
) -> io::Result<()> {
    let name = format!("{PREFIX}{serial}");
    let listener = sockets.bind(&name)?;
    // Only the hypervisor can reach the folder.
    std::fs::set_permissions(sockets.path(&name), Permissions::from_mode(0o666))?;
    listener.set_nonblocking(true)?;
    let listener = UnixListener::from_std(listener)?;
    tasks.spawn(async move {
        let accepted = listener.accept().await;
        drop(listener);
        if let Ok((socket, _)) = accepted {
            splice(socket, lane).await;
        }
    });
    let server = json!({ "type": "unix", "path": crate::shim::move_socket(&name) });
    let node = json!({ "node-name": name, "driver": "nbd", "discard": "unmap", "server": server, "export": serial });
    monitor.execute("blockdev-add", node).await?;
    let job = json!({
        "job-id": name, "device": serial, "target": name, "sync": "top", "copy-mode": "write-blocking",
        "speed": rate, "auto-dismiss": false,
    });
    monitor.execute("blockdev-mirror", job).await.map(drop)
}

/// Fails if a mirror has ended.
pub(super) async fn check(monitor: &mut Monitor) -> io::Result<Mirrored> {
    let jobs = jobs(monitor).await?;
    if let Some(job) = jobs.iter().find(|job| job["status"] == "concluded") {
        return Err(said(job["error"].as_str().unwrap_or("the copy of a disk has ended early")));
    }
    let sum = |field: &str| jobs.iter().filter_map(|job| job[field].as_u64()).sum();
    // A job is on standby while QEMU drains its disk.
    let have_caught_up = jobs.iter().all(|job| job["status"] == "ready" || job["status"] == "standby");
    Ok(Mirrored { done_bytes: sum("current-progress"), total_bytes: sum("total-progress"), have_caught_up })
}

/// Ends the `count` mirrors of a halted guest. On success the target has all writes, and has flushed them.
pub(super) async fn finish(monitor: &mut Monitor, count: usize) -> io::Result<()> {
    if !check(monitor).await?.have_caught_up {
        return Err(said("a disk is not copied yet"));
    }
    let ended = conclude(monitor, false).await?;
    match ended.iter().find_map(|job| job["error"].as_str()) {
        Some(error) => Err(said(error)),
        None if ended.len() == count => Ok(()),
        None => Err(said("the copy of a disk was dropped")),
    }
}

/// Removes whatever any earlier move has left. The guest keeps its own disks.
pub(super) async fn clean_up(monitor: &mut Monitor) -> io::Result<()> {
    for job in conclude(monitor, true).await? {
        monitor.execute("job-dismiss", json!({ "id": job["id"] })).await?;
    }
    let nodes = monitor.execute("query-named-block-nodes", json!({ "flat": true })).await?;
    for node in nodes.as_array().into_iter().flatten().filter(|node| is_ours(&node["node-name"])) {
        monitor.execute("blockdev-del", json!({ "node-name": node["node-name"] })).await?;
    }
    Ok(())
}

async fn conclude(monitor: &mut Monitor, force: bool) -> io::Result<Vec<Value>> {
    let mut all = jobs(monitor).await?;
    for job in all.iter().filter(|job| job["status"] != "concluded") {
        // A job that has just failed refuses this, and is reported below.
        let _ = monitor.execute("block-job-cancel", json!({ "device": job["id"], "force": force })).await;
    }
    let concluded = async {
        while all.iter().any(|job| job["status"] != "concluded") {
            all = jobs(monitor).await?;
            if all.iter().any(|job| job["status"] != "concluded") {
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(all)
    };
    tokio::time::timeout(CONCLUDED_WITHIN, concluded).await?
}

async fn jobs(monitor: &mut Monitor) -> io::Result<Vec<Value>> {
    let Value::Array(jobs) = monitor.execute("query-jobs", json!({})).await? else {
        return Err(said("no list of jobs"));
    };
    Ok(jobs.into_iter().filter(|job| is_ours(&job["id"])).collect())
}

fn is_ours(name: &Value) -> bool {
    name.as_str().is_some_and(|name| name.starts_with(PREFIX))
}
