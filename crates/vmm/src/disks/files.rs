//! Sparse files, and the programs that format them.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// No disk is created, attached or copied with less free space than this: the node's log needs it.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// The text of `error` for a user.
pub(crate) fn explain(error: &io::Error) -> String {
    if is_full(error) {
        return "the host's disk is full; free some space there and try again".to_owned();
    }
    error.to_string()
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

pub(super) fn free_bytes(path: &Path) -> io::Result<u64> {
    let system = rustix::fs::statvfs(path)?;
    Ok(system.f_bavail.saturating_mul(system.f_frsize))
}

/// Fails unless the file system of `path` can take `bytes` more.
pub(crate) fn check_space(path: &Path, bytes: u64) -> io::Result<()> {
    if free_bytes(path)? < bytes.saturating_add(FREE_BYTES_MIN) {
        return Err(ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// Counts a missing file as success.
pub(crate) fn unless_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

pub(super) async fn remove(path: &Path) -> io::Result<()> {
    unless_missing(tokio::fs::remove_file(path).await)
}

/// A sparse file. One that had the name is not reused, since an abandoned process may still write to it.
pub(super) async fn create(path: &Path, bytes: u64) -> io::Result<File> {
    remove(path).await?;
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
    file.set_len(bytes)?;
    Ok(file)
}

/// Makes a raw disk at least so long.
pub(super) async fn grow(path: &Path, bytes: u64) -> io::Result<()> {
    let file = tokio::fs::OpenOptions::new().write(true).open(path).await?;
    if file.metadata().await?.len() < bytes {
        file.set_len(bytes).await?;
        file.sync_all().await?;
    }
    Ok(())
}

pub(super) async fn sync(path: &Path) -> io::Result<()> {
    tokio::fs::File::open(path).await?.sync_all().await
}

/// Gives a finished file its name, durably. Its directory may be new, so the two above are synced too.
pub(super) async fn publish(partial: &Path, path: &Path) -> io::Result<()> {
    sync(partial).await?;
    std::fs::rename(partial, path)?;
    for directory in path.ancestors().skip(1).take(3) {
        sync(directory).await?;
    }
    Ok(())
}

/// Creates a sparse file with an empty ext4. Only a `lasting` one survives a crash and can grow.
///
/// mke2fs discards the file first, and so knows that it reads as zeros: it marks the inode tables as initialised without
/// writing them, and leaves the guest nothing to do. Features are listed, because the host's defaults may be newer than the
/// guest's kernel.
pub(super) async fn create_ext4(path: &Path, bytes: u64, lasting: bool) -> io::Result<()> {
    create(path, bytes).await?;
    let (features, extended) = if lasting {
        ("has_journal,resize_inode", "lazy_journal_init=1")
    } else {
        ("sparse_super2", "num_backup_sb=0")
    };
    let arguments = format!(
        "-q -F -t ext4 -b 4096 -I 256 -i 16384 -m 0 -e remount-ro \
         -O none,ext_attr,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file,huge_file,dir_nlink,\
         extra_isize,metadata_csum,{features} -E discard,lazy_itable_init=1,root_owner=0:0,{extended}"
    );
    run("mke2fs", "e2fsprogs", arguments.split(' ').map(OsStr::new).chain([path.as_os_str()]).collect()).await
}

pub(crate) fn find_tool(program: &str) -> Option<PathBuf> {
    // The PATH of an ordinary user lacks the last two.
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|directory| directory.join(program))
        .find(|candidate| candidate.is_file())
}

/// Runs `program`, which comes with `package`.
pub(super) async fn run(program: &str, package: &str, arguments: Vec<&OsStr>) -> io::Result<()> {
    let found =
        find_tool(program).ok_or_else(|| io::Error::other(format!("{program} is not installed: install {package}")))?;
    let mut command = tokio::process::Command::new(found);
    let output = command.args(arguments).env("LC_ALL", "C").stdin(Stdio::null()).kill_on_drop(true).output().await?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    Err(from_message(format!("{program} failed ({}): {said}", output.status)))
}

/// The error message of another program as an error.
pub(super) fn from_message(message: String) -> io::Error {
    let kind = if message.contains("No space left") { ErrorKind::StorageFull } else { ErrorKind::Other };
    io::Error::new(kind, message)
}
