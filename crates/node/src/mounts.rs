//! Tells what kind of storage a path is on, without touching a network file system, which can hang.

use std::path::{Component, Path, PathBuf};

/// Types in /proc/self/mountinfo begin like this. FUSE is mostly sshfs, rclone or GlusterFS, and autofs a share that is idle.
const REMOTE: [&str; 11] = ["autofs", "nfs", "cifs", "smb", "ceph", "fuse.", "9p", "virtiofs", "lustre", "afs", "gpfs"];
const LINKS_MAX: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    Local,
    Remote,
    /// systemd has made it for the service (`PrivateTmp`), and deletes it when the service stops.
    PrivateTmp,
}

pub(crate) fn storage_of(path: &Path) -> Storage {
    let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mut path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for _ in 0..LINKS_MAX {
        match follow_first_link(&table, &path) {
            Some(target) => path = target,
            None => break,
        }
    }
    kind(&table, &path)
}

fn follow_first_link(table: &str, path: &Path) -> Option<PathBuf> {
    let mut from_root = Vec::from_iter(path.ancestors()).into_iter().rev();
    let mut local = from_root.by_ref().take_while(|part| kind(table, part) != Storage::Remote);
    let (link, target) = local.find_map(|part| Some((part, part.read_link().ok()?)))?;
    let mut resolved = PathBuf::new();
    for part in link.parent()?.join(target).join(path.strip_prefix(link).ok()?).components() {
        match part {
            Component::ParentDir => _ = resolved.pop(),
            part => resolved.push(part),
        }
    }
    Some(resolved)
}

fn kind(table: &str, path: &Path) -> Storage {
    let mount = |line: &str| {
        let (before, after) = line.split_once(" - ")?;
        let mut columns = before.split(' ').skip(3);
        let (root, point) = (columns.next()?, columns.next()?.replace("\\040", " "));
        let storage = match REMOTE.iter().any(|remote| after.starts_with(remote)) {
            true => Storage::Remote,
            false if root.contains("/systemd-private-") => Storage::PrivateTmp,
            false => Storage::Local,
        };
        path.starts_with(&point).then_some((point.len(), storage))
    };
    // Of several mounts at one point, the last hides the others.
    table.lines().filter_map(mount).max_by_key(|(length, _)| *length).map_or(Storage::Local, |(_, storage)| storage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_decides() {
        let table = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                     2 1 8:1 /var/tmp/systemd-private-01-muster.service-a/tmp /var/tmp rw shared:1 - ext4 /dev/sda1 rw\n\
                     3 1 0:9 / /mnt/my\\040share rw - autofs systemd-1 rw\n\
                     4 3 0:8 / /mnt/my\\040share rw - nfs4 server:/backups rw";
        let kinds = ["/var/tmp/a", "/var/tmpx", "/mnt/my share/b", "/mnt"].map(|path| kind(table, path.as_ref()));
        assert_eq!(kinds, [Storage::PrivateTmp, Storage::Local, Storage::Remote, Storage::Local]);
    }

    #[test]
    fn links_are_followed() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("a")).unwrap();
        std::os::unix::fs::symlink("../share", root.join("a/link")).unwrap();
        assert_eq!(follow_first_link("", &root.join("a/link/backups")), Some(root.join("share/backups")));
    }
}
