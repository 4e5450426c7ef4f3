//! The disks in a template. It has all of them, so that it depends on no other image and on no host's kernel modules.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use compute::Template;
use serde_json::json;

use super::mirror::Mirror;
use super::monitor::Monitor;
use super::{Disk, Format, files, root, store};

pub(crate) const ROOT: &str = "root";
/// The disks that a VM without volumes can have, in the order of their devices.
pub(crate) const SERIALS: [&str; 3] = [ROOT, "image", guest_protocol::modules::SERIAL];

/// Copies a disk that the guest does not write to, if it has that disk. The copy has no name.
pub(crate) async fn copy(monitor: &mut Monitor, directory: &Path, serial: &str) -> io::Result<Option<File>> {
    let drives = monitor.execute("query-block", json!({})).await?;
    let drive = drives.as_array().into_iter().flatten().find(|drive| drive["device"] == serial);
    let Some(bytes) = drive.and_then(|drive| drive["inserted"]["image"]["virtual-size"].as_u64()) else {
        return Ok(None);
    };
    let raw = tempfile::tempfile_in(directory)?;
    raw.set_len(bytes)?;
    let mut mirror = Mirror { monitor, device: serial.to_owned(), job: "template" };
    let copied = async {
        // An earlier daemon may have left a mirror behind.
        mirror.clean_up().await;
        mirror.start(&raw).await?;
        while mirror.state().await?["status"] != "ready" {
            files::check_space(directory, 0)?;
            tokio::time::sleep(store::POLL).await;
        }
        mirror.detach().await
    };
    let outcome = copied.await;
    mirror.clean_up().await;
    outcome.map(|()| Some(raw))
}

/// Converts the copy of a root disk to qcow2. Most of it is empty, and every node reads a whole image to check its digest.
pub(crate) async fn pack(directory: &Path, raw: File) -> io::Result<File> {
    files::check_space(directory, raw.metadata()?.blocks() * 512)?;
    let packed = tempfile::tempfile_in(directory)?;
    let [from, to] = [&raw, &packed].map(|file| format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()));
    files::run("qemu-img", "qemu-utils", ["convert", "-f", "raw", "-O", "qcow2", &from, &to].map(OsStr::new).into())
        .await?;
    Ok(packed)
}

/// A clone writes to an overlay of the template's root disk.
pub(super) async fn of_clone(directory: &Path, template: &Template, file: &Path) -> io::Result<Vec<Disk>> {
    let mut disks = Vec::new();
    for (serial, extent) in &template.disks {
        let mut disk = Disk::read_only(file, serial);
        if serial == ROOT {
            let overlay = directory.join(root::FRESH);
            files::check_space(directory, 0)?;
            files::create(&overlay, 0).await?;
            root::qemu_img("create", &overlay, root::virtual_bytes(file, extent.offset)?).await?;
            disk = Disk {
                format: Format::Qcow2,
                backing: Some(file.to_owned()),
                ephemeral: true,
                ..Disk::writable(overlay, serial)
            };
        }
        disks.push(Disk { extent: Some(*extent), ..disk });
    }
    Ok(disks)
}
