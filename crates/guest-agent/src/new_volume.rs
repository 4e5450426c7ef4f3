//! Prepares a volume at its first use. It counts as new while it has nothing but `lost+found`.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use guest_protocol::{Process, Volume};

use crate::namespaces::Namespaces;
use crate::root::INITRD;
use crate::spawn::spawn_unattended;
use crate::users::User;

/// Gives a new volume to the owner of the folder that it covers or, if that is root, to the program's user. It also loses
/// `lost+found`, because databases refuse a folder that is not empty.
pub fn prepare(volume: &Volume, covered: Option<&File>, content: Option<&str>, user: &User) -> io::Result<()> {
    let path = Path::new(&volume.path);
    let lost = path.join("lost+found");
    let complete = lost.join("muster-complete");
    if complete.exists() {
        return move_up(&complete, path).and_then(|()| fs::remove_dir_all(lost));
    }
    // The copy is made out of sight, so that one that was interrupted is made again.
    let staging = lost.join("muster-copy");
    let _ = fs::remove_dir_all(&staging);
    if fs::read_dir(path)?.nth(1).is_some() || !fs::read_dir(&lost).is_ok_and(|mut files| files.next().is_none()) {
        return Ok(());
    }
    let folder = covered.map(File::metadata).transpose()?;
    let owner = folder.as_ref().map(|folder| (folder.uid(), folder.gid())).filter(|(uid, _)| *uid != 0);
    let (uid, gid) = owner.unwrap_or((user.uid, user.gid));
    chown(path, Some(uid), Some(gid))?;
    folder.map_or(Ok(()), |folder| fs::set_permissions(path, folder.permissions()))?;
    let of_image = covered
        .filter(|_| volume.seeded.is_some())
        .map(|it| format!("/proc/{}/fd/{}", std::process::id(), it.as_raw_fd()));
    if let Some(source) = content.or(of_image.as_deref())
        && fs::read_dir(source)?.next().is_some()
    {
        copy(source, &staging)?;
        if content.is_some() {
            crate::folders::hand_over(&staging, &User { uid, gid, ..user.clone() }, |_| true)?;
            let top = fs::metadata(&staging)?;
            chown(path, Some(top.uid()), Some(top.gid()))?;
            fs::set_permissions(path, top.permissions())?;
        }
        rustix::fs::syncfs(File::open(path)?)?;
        // From here on, an interrupted start is continued.
        fs::rename(&staging, &complete)?;
        move_up(&complete, path)?;
    }
    fs::remove_dir_all(lost)
}

fn copy(source: &str, staging: &Path) -> io::Result<()> {
    let arguments = vec![format!("{INITRD}/bin/cp"), "-a".into(), format!("{source}/."), staging.display().to_string()];
    let copy = Process { arguments, user: "0".into(), workdir: "/".into(), ..Process::default() };
    let (child, output) = spawn_unattended(&copy, Namespaces::OfAgent).map_err(|exit| io::Error::other(exit.reason))?;
    let complaints = io::read_to_string(output).unwrap_or_default();
    if child.wait().code != 0 {
        let first = complaints.lines().next().unwrap_or_default();
        return Err(io::Error::other(format!("its first files were not copied: {first}")));
    }
    Ok(())
}

fn move_up(staging: &Path, top: &Path) -> io::Result<()> {
    for entry in fs::read_dir(staging)? {
        let name = entry?.file_name();
        if name != "lost+found" {
            fs::rename(staging.join(&name), top.join(&name))?;
        }
    }
    Ok(())
}
