//! Root's access to the service's data directory.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, anyhow};
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// Does `work` as the owner of `dir`: new files belong to the service, and root follows no link that it has planted.
pub(super) fn as_owner<T: Send>(dir: &Path, work: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    let owner = dir.metadata().with_context(|| {
        format!("cannot open {}; `sudo systemctl restart muster` creates the package's directory", dir.display())
    })?;
    let (user, group) = (Uid::from_raw(owner.uid()), Gid::from_raw(owner.gid()));
    let unprivileged = || {
        set_thread_groups(&[])?;
        set_thread_res_gid(group, group, group)?;
        set_thread_res_uid(user, user, user)?;
        work()
    };
    std::thread::scope(|scope| scope.spawn(unprivileged).join()).map_err(|_| anyhow!("a thread panicked"))?
}

/// Ends the VMs that a stopped node left running.
pub(super) fn end_vms(dir: &Path) -> anyhow::Result<()> {
    as_owner(dir, || node::end_abandoned_vms(dir).map(drop).context("cannot stop the node's VMs"))
}
