//! Hands secrets to the program without writing them to a disk.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use guest_protocol::Setup;
use rustix::mount::{MountFlags, mount};

use crate::error::{Context, Error};
use crate::users::User;

const DIRECTORY: &str = "/run/secrets";

pub fn add_variables(setup: &mut Setup) {
    for secret in setup.secrets.iter().flatten() {
        let variable = secret.variable.as_ref();
        setup.program.env.extend(variable.map(|name| format!("{name}={}", String::from_utf8_lossy(&secret.value))));
    }
}

pub fn write_files(setup: &Setup, user: &User) -> Result<(), Error> {
    let mut files = setup.secrets.iter().flatten().filter(|secret| secret.variable.is_none()).peekable();
    if files.peek().is_none() {
        return Ok(());
    }
    // Unlike tmpfs, ramfs is never swapped out. Others get in only once each file has its mode.
    fs::create_dir_all(DIRECTORY)
        .and_then(|()| Ok(mount("secrets", DIRECTORY, "ramfs", MountFlags::NOSUID | MountFlags::NODEV, c"mode=700")?))
        .cannot(format_args!("mount {DIRECTORY}"))?;
    for secret in files {
        let path = format!("{DIRECTORY}/{}", secret.file.as_ref().unwrap_or(&secret.name));
        // Compose names the files, and its programs may read them after they have changed their user.
        let mode = if secret.file.is_some() { 0o444 } else { 0o400 };
        fs::write(&path, &secret.value)
            .and_then(|()| chown(&path, Some(user.uid), Some(user.gid)))
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(mode)))
            .cannot(format_args!("write {path}"))?;
    }
    fs::set_permissions(DIRECTORY, Permissions::from_mode(0o755)).cannot(format_args!("open {DIRECTORY}"))
}
