//! Volumes: mounted, grown, frozen for snapshots, unmounted.

use std::fs::File;
use std::time::{Duration, Instant};

use guest_protocol::Volume;
use rustix::mount::{MountFlags, UnmountFlags, mount_remount, unmount};

use crate::error::{Context, Error};
use crate::threads::{self, Monitor, poll_for};
use crate::users::User;
use crate::{disks, new_volume, sys};

/// In the order of mounting.
static MOUNTED: Monitor<Vec<Mounted>> = Monitor::new(Vec::new());

struct Mounted {
    index: u32,
    volume: Volume,
    top: File,
    frozen_until: Option<Instant>,
}

/// A new volume gets the files of `folder`, if it has one.
pub fn mount(index: u32, volume: &Volume, folder: Option<&str>, user: &User) -> Result<(), Error> {
    let covered = File::open(&volume.path).ok();
    let top = disks::mount(&serial(index), &volume.path, volume.read_only)?;
    // An earlier agent of a whole system may have left it frozen.
    let _ = sys::thaw(&top);
    if !volume.read_only {
        new_volume::prepare(volume, covered.as_ref(), folder, user).cannot(format_args!("prepare {}", volume.path))?;
    }
    MOUNTED.lock().push(Mounted { index, volume: volume.clone(), top, frozen_until: None });
    Ok(())
}

pub fn freeze(index: u32, limit: Duration) -> Result<(), Error> {
    with(index, |mounted| {
        if mounted.frozen_until.is_none() {
            sys::freeze(&mounted.top).cannot("freeze the file system")?;
        }
        let until = Some(Instant::now() + limit);
        mounted.frozen_until = until;
        let thaw_at_limit = move || {
            let mut all = MOUNTED.wait_at_most(limit, |all| all.iter().all(|mounted| mounted.frozen_until != until));
            for mounted in all.iter_mut().filter(|mounted| mounted.frozen_until == until) {
                let _ = mounted.thaw();
            }
        };
        threads::start(thaw_at_limit).inspect_err(|_| drop(mounted.thaw()))
    })
}

pub fn thaw(index: u32) -> Result<(), Error> {
    with(index, Mounted::thaw)
}

pub fn grow(index: u32, bytes: u64) -> Result<(), Error> {
    let (top, read_only) = with(index, |mounted| Ok((mounted.top.try_clone(), mounted.volume.read_only)))?;
    if read_only {
        return Ok(());
    }
    let grown = || disks::size(&disks::find(&serial(index))?).filter(|size| *size >= bytes);
    let size = poll_for(disks::NOTICED_WITHIN, grown).ok_or(Error::NotGrown)?;
    // Not under the lock: it waits while the volume is frozen.
    disks::grow(&top.cannot("open the volume")?, size)
}

pub fn percentages_used() -> Vec<(String, u8)> {
    let percent = |used: u64, free: u64| (used * 100).div_ceil((used + free).max(1)) as u8;
    let one = |mounted: &Mounted| {
        let space = rustix::fs::fstatvfs(&mounted.top).ok().filter(|_| !mounted.volume.read_only)?;
        let of_blocks = percent(space.f_blocks - space.f_bfree, space.f_bavail);
        Some((mounted.volume.path.clone(), of_blocks.max(percent(space.f_files - space.f_ffree, space.f_ffree))))
    };
    MOUNTED.lock().iter().filter_map(one).collect()
}

/// Makes everything durable that was written to the volumes.
pub fn sync_all() -> Result<(), Error> {
    // The lock is not held while the disks work: a snapshot may have to thaw one meanwhile.
    let tops: Vec<_> = MOUNTED.lock().iter().map(|it| (it.volume.clone(), it.top.try_clone())).collect();
    let mut outcome = Ok(());
    for (Volume { path, .. }, top) in tops.into_iter().filter(|(volume, _)| !volume.read_only) {
        let synced = top.and_then(|top| Ok(rustix::fs::syncfs(top)?));
        outcome = outcome.and(synced.cannot(format_args!("save what was written to {path}")));
    }
    outcome
}

/// A process that waits for a frozen file system cannot be ended.
pub fn thaw_all() {
    for mounted in MOUNTED.lock().iter_mut() {
        let _ = mounted.thaw();
    }
}

pub fn unmount_all() {
    for Mounted { volume: Volume { path, .. }, top, .. } in MOUNTED.lock().drain(..).rev() {
        drop(top);
        // Read-only first, which leaves it clean even if it is also mounted elsewhere.
        if let Err(error) = mount_remount(&path, MountFlags::RDONLY, "").or(unmount(&path, UnmountFlags::empty())) {
            say!("cannot unmount {path}: {error}");
        }
    }
}

impl Mounted {
    fn thaw(&mut self) -> Result<(), Error> {
        self.frozen_until.take().ok_or(Error::NotFrozen)?;
        sys::thaw(&self.top).cannot("thaw the file system")
    }
}

fn with<T>(index: u32, work: impl FnOnce(&mut Mounted) -> Result<T, Error>) -> Result<T, Error> {
    MOUNTED.update(|all| work(all.iter_mut().find(|mounted| mounted.index == index).ok_or(Error::NotMounted)?))
}

fn serial(index: u32) -> String {
    format!("vol{index}")
}
