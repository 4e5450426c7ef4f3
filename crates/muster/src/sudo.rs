//! Files that a command writes for somebody who has called it through `sudo`.

use std::fs::File;

/// Gives a new file to that user, who could not read a private one otherwise.
pub(crate) fn hand_to_caller(file: &File) {
    let id = |variable| std::env::var(variable).ok()?.parse().ok();
    if rustix::process::geteuid().is_root() {
        // Some file systems have no owners.
        let _ = std::os::unix::fs::fchown(file, id("SUDO_UID"), id("SUDO_GID"));
    }
}
