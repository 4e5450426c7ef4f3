//! The root disk: what a guest has changed of its image. For a container image it is the upper layer of an overlay file
//! system, for a whole system a qcow2 overlay.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use compute::{Disks, ImageKind, ImageRef, ROOT_BYTES_DEFAULT};

use super::{Disk, Format, files};
use crate::event::StartVm;

/// A root disk that lasts for one start. A kept one has this name until it is complete.
pub(super) const FRESH: &str = "root.disk";
/// Followed by a hash of the image's digest: changes make sense only on top of the image that they were made to.
const KEPT: &str = "kept-root-";

pub(super) async fn prepare(directory: &Path, disks: &Disks, image: &ImageRef, file: &Path) -> io::Result<Disk> {
    std::fs::create_dir_all(directory)?;
    let fresh = directory.join(FRESH);
    let kept = kept_path(directory, image);
    let path = if disks.keep_root { &kept } else { &fresh };
    remove_roots_except(directory, disks.keep_root.then_some(&kept)).await?;
    files::check_space(directory, 0)?;

    let mut disk = Disk { ephemeral: !disks.keep_root, ..Disk::writable(path, "root") };
    let mut bytes = disks.root_bytes.unwrap_or(ROOT_BYTES_DEFAULT).next_multiple_of(1 << 20);
    if image.kind == ImageKind::System {
        (disk.format, disk.backing) = (Format::Qcow2, Some(file.to_owned()));
        bytes = bytes.max(virtual_bytes(file, 0)?);
    }
    let exists = path.try_exists()?;
    match (exists, disk.format) {
        (true, Format::Raw) => files::grow(path, bytes).await?,
        (true, Format::Qcow2) if virtual_bytes(path, 0)? < bytes => qemu_img("resize", path, bytes).await?,
        (true, Format::Qcow2) => {}
        (false, Format::Raw) => files::create_ext4(&fresh, bytes, disks.keep_root).await?,
        (false, Format::Qcow2) => {
            files::create(&fresh, 0).await?;
            // The overlay does not name its image, QEMU's command line does. So the data directory can be moved.
            qemu_img("create", &fresh, bytes).await?;
        }
    }
    if disks.keep_root && !exists {
        files::publish(&fresh, &kept).await?;
    }
    Ok(disk)
}

fn kept_path(directory: &Path, image: &ImageRef) -> PathBuf {
    directory.join(format!("{KEPT}{}.disk", &blake3::hash(image.digest.as_bytes()).to_hex()[..16]))
}

pub(crate) async fn remove_roots(directory: &Path) -> io::Result<()> {
    remove_roots_except(directory, None).await
}

async fn remove_roots_except(directory: &Path, kept: Option<&PathBuf>) -> io::Result<()> {
    files::remove(&directory.join(FRESH)).await?;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(KEPT) && Some(&entry.path()) != kept {
            files::remove(&entry.path()).await?;
        }
    }
    Ok(())
}

/// An empty root disk of `bytes`, for a guest that moves here. A kept one gets its name from [`keep_copied_root`].
pub(super) async fn prepare_copy(
    directory: &Path,
    disks: &Disks,
    image: &ImageRef,
    file: &Path,
    bytes: u64,
) -> io::Result<Disk> {
    let path = directory.join(FRESH);
    let disk = Disk { ephemeral: !disks.keep_root, ..Disk::writable(&path, "root") };
    if image.kind != ImageKind::System {
        return files::create(&path, bytes).await.map(|_| disk);
    }
    files::create(&path, 0).await?;
    qemu_img("create", &path, bytes).await?;
    Ok(Disk { format: Format::Qcow2, backing: Some(file.to_owned()), ..disk })
}

/// The copy of the root disk is complete. Durable on return, if the VM keeps its root.
pub(crate) async fn keep_copied_root(directory: &Path, spec: &StartVm) -> io::Result<()> {
    let options = spec.options.as_ref().filter(|options| options.disks.keep_root);
    match options.and_then(|options| options.image.as_ref()).filter(|image| image.kind != ImageKind::Template) {
        Some(image) => files::publish(&directory.join(FRESH), &kept_path(directory, image)).await,
        None => Ok(()),
    }
}

/// Whether the last start of the VM in `directory` was given a root disk that is kept.
pub(crate) fn has_kept_root(directory: &Path) -> bool {
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    files.any(|file| file.file_name().to_string_lossy().starts_with(KEPT))
}

pub(super) async fn qemu_img(verb: &str, path: &Path, bytes: u64) -> io::Result<()> {
    let bytes = bytes.to_string();
    let mut arguments = [verb, "-q", "-f", "qcow2"].map(OsStr::new).to_vec();
    arguments.extend([path.as_os_str(), bytes.as_ref()]);
    files::run("qemu-img", "qemu-utils", arguments).await
}

/// The size of the disk in a qcow2 file, which must refer to no other file. Offsets: QEMU's docs/interop/qcow2.txt.
pub(super) fn virtual_bytes(path: &Path, offset: u64) -> io::Result<u64> {
    const EXTERNAL_DATA_FILE: u64 = 1 << 2;
    let mut header = [0; 80];
    File::open(path)?.read_exact_at(&mut header, offset)?;
    let field = |at: usize| u64::from_be_bytes(std::array::from_fn(|byte| header[at + byte]));
    let (version, backing, size, incompatible) = (header[7], field(8), field(24), field(72));
    if !header.starts_with(b"QFI\xfb") || backing != 0 || (version > 2 && incompatible & EXTERNAL_DATA_FILE != 0) {
        return Err(io::Error::other(format!("{} is damaged: it is not a self-contained qcow2 file", path.display())));
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn image(digest: &str, kind: ImageKind) -> ImageRef {
        ImageRef { digest: digest.into(), kind, bytes: 0, config: compute::ImageConfig::default() }
    }

    fn disks(mib: u64, keep_root: bool) -> Disks {
        Disks { root_bytes: Some(mib << 20), keep_root, ..Disks::default() }
    }

    #[tokio::test]
    async fn only_a_kept_root_of_the_same_image_survives() {
        let folder = tempfile::tempdir().unwrap();
        for (digest, mib, keep, expected) in [
            ("a", 64, false, (false, 64)),
            ("a", 64, false, (false, 64)),
            ("a", 64, true, (false, 64)),
            ("a", 96, true, (true, 96)),
            ("a", 64, true, (true, 96)),
            ("b", 64, true, (false, 64)),
            ("b", 64, false, (false, 64)),
        ] {
            let image = image(digest, ImageKind::Container);
            let disk = prepare(folder.path(), &disks(mib, keep), &image, Path::new("")).await.unwrap();
            let file = File::options().read(true).write(true).open(&disk.path).unwrap();
            let mut mark = [0];
            file.read_exact_at(&mut mark, 0).unwrap();
            assert_eq!((mark == [1], file.metadata().unwrap().len() >> 20), expected);
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
            file.write_all_at(&[1], 0).unwrap();
        }
    }

    #[tokio::test]
    async fn a_fresh_root_takes_little_space() {
        let folder = tempfile::tempdir().unwrap();
        let image = image("a", ImageKind::Container);
        let disk = prepare(folder.path(), &Disks::default(), &image, Path::new("")).await.unwrap();
        let file = disk.path.metadata().unwrap();
        assert_eq!(file.len(), ROOT_BYTES_DEFAULT);
        assert!(file.blocks() * 512 < 4 << 20, "{} blocks", file.blocks());
    }

    #[tokio::test]
    async fn an_overlay_covers_its_image_and_names_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let (file, image) = (folder.path().join("image"), image("a", ImageKind::System));
        qemu_img("create", &file, 100 << 20).await.unwrap();
        let overlay = async |mib| prepare(folder.path(), &disks(mib, true), &image, &file).await.map(|disk| disk.path);
        for (asked, size) in [(64, 100), (200, 200), (150, 200)] {
            assert_eq!(virtual_bytes(&overlay(asked).await.unwrap(), 0).unwrap(), size << 20);
        }
        File::options().write(true).open(overlay(200).await.unwrap()).unwrap().write_all_at(&[2], 14).unwrap();
        assert!(overlay(200).await.unwrap_err().to_string().contains("is damaged"));
    }
}
