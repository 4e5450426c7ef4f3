//! Images on this host's disk, from which guests boot.
//!
//! An image is a directory `IMAGES/BLAKE3-of-its-inputs/` with `kernel`, `initrd`, `modules` and their checksums. It is built in a
//! scratch directory, synced and renamed into place, so that it is complete or absent; one that is damaged later is built
//! again. Processes that share the directory take turns by a lock file. The built-in image, `minimal`, consists of a
//! Linux kernel, a static busybox and the guest agent, which is part of this binary.

mod bzimage;
mod checksums;
mod cpio;
mod debian;
mod elf;
mod mirror;
mod modules;
mod named;
mod packages;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FlockOperation, flock};
use tokio::sync::{Mutex, oneshot};

use self::bzimage::BzImageError;
use self::cpio::Archive;
pub use self::mirror::fetch_kernel;
use self::modules::Module;
use crate::durable;

/// The built-in image.
pub const IMAGE_MINIMAL: &str = "minimal";
/// Every image there is.
pub const IMAGES: &[&str] = &[IMAGE_MINIMAL];

/// The guest agent as a static binary, built by `build.rs`.
pub(crate) const GUEST_AGENT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/guest-agent"));

/// Raised when the same inputs give another image.
const MINIMAL_FORMAT: &[u8] = b"muster minimal image 3";
/// Where a static busybox may be installed.
pub(crate) const BUSYBOX_PATHS: [&str; 3] = ["/bin/busybox", "/usr/bin/busybox", "/bin/busybox-static"];
/// Commands available in a guest.
const BUSYBOX_APPLETS: &str = "awk base64 cat chmod chown cp cut date dd df dmesg du echo env false find free grep gzip head \
                               hostname httpd id ip kill ln ls md5sum mkdir mount mv nc netstat nproc nslookup ping printf \
                               ps pwd rm sed seq sh sha256sum sleep sort stat stty sync tail tar tee test timeout top \
                               touch tr true tty umount uname uptime vi wc wget whoami yes";
/// A kernel, unpacked or not, or any other input file.
const INPUT_BYTES_MAX: u64 = 512 << 20;

/// Told what is being done while it takes long.
pub(crate) type Progress = Arc<dyn Fn(&str) + Send + Sync>;

/// The names of the files in an image's directory.
pub(crate) const BOOT_FILES: [&str; 3] = ["kernel", "initrd", "modules"];

/// Identifies the content of an image's directory.
pub(crate) fn boot_checksums(directory: &Path) -> io::Result<String> {
    std::fs::read_to_string(directory.join(checksums::FILE))
}

/// What a guest boots from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BootFiles {
    /// An ELF vmlinux if the kernel could be unpacked, otherwise a bzImage.
    pub(crate) kernel: PathBuf,
    pub(crate) initrd: PathBuf,
    /// A raw disk with the kernel modules that are loaded on demand.
    pub(crate) modules: PathBuf,
    /// Drivers that the kernel is known to lack.
    pub(crate) missing_drivers: Vec<&'static str>,
}

impl BootFiles {
    fn in_directory(directory: &Path) -> BootFiles {
        let [kernel, initrd, modules] = BOOT_FILES.map(|name| directory.join(name));
        BootFiles { kernel, initrd, modules, missing_drivers: Vec::new() }
    }

    /// Takes the files that were copied from another host, if they have these checksums.
    pub(crate) async fn adopt(directory: PathBuf, expected: String) -> io::Result<BootFiles> {
        std::fs::write(directory.join(checksums::FILE), expected)?;
        BootFiles::verified(directory).await
    }

    async fn verified(directory: PathBuf) -> io::Result<BootFiles> {
        let files = BootFiles::in_directory(&directory);
        match tokio::task::spawn_blocking(move || checksums::verify(&directory)).await?? {
            Some(true) => Ok(files),
            _ => Err(io::Error::other("the guest's kernel or its modules are damaged")),
        }
    }

    /// Fails if the kernel lacks a driver that a VM with these options needs.
    pub(crate) fn check_drivers(&self, options: Option<&compute::VmOptions>) -> Result<(), ImageError> {
        let needed: Vec<_> =
            self.missing_drivers.iter().copied().filter(|driver| named::needs_driver(options, driver)).collect();
        if needed.is_empty() { Ok(()) } else { Err(ImageError::MissingDrivers(needed)) }
    }
}

/// Why an image could not be built, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// No image of that name.
    #[error("there is no image {0:?}; available: {known}", known = IMAGES.join(", "))]
    Unknown(String),
    /// A file cannot be read or written.
    #[error("cannot read or write {path}")]
    Io {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The kernel could not be fetched.
    #[error(
        "cannot download a guest kernel: {reason}. Run `apt-get update` if this host can reach its package archive; otherwise \
         start muster with --kernel PATH (`muster image fetch-kernel DIR` gets one on any machine that is online)"
    )]
    Fetch {
        /// What failed.
        reason: String,
    },
    /// A Debian mirror did not deliver the kernel.
    #[error(
        "cannot get a guest kernel from the mirror: {reason}. This needs curl, xz and tar; --mirror URL names another mirror"
    )]
    Mirror {
        /// What failed.
        reason: String,
    },
    /// These drivers are neither built into the kernel nor among its modules.
    #[error(
        "the guest kernel has no driver for {}: put its modules in `modules` beside it and restart the node, or get another \
         kernel with `muster image fetch-kernel DIR`",
        .0.join(", ")
    )]
    MissingDrivers(Vec<&'static str>),
    /// The file is not a kernel.
    #[error("{path} is not a Linux kernel for this host: {reason}; choose another one with --kernel PATH")]
    Kernel {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A kernel module cannot be used.
    #[error("cannot use the kernel module {path}: {reason}")]
    Module {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// No busybox that runs without libraries.
    #[error("busybox is not installed, or needs shared libraries: install busybox-static")]
    NoBusybox,
}

pub(crate) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> ImageError {
    move |source| ImageError::Io { path: path.to_owned(), source }
}

/// The images under one directory.
pub(crate) struct ImageStore {
    root: PathBuf,
    kernel: Option<PathBuf>,
    minimal: Mutex<Option<BootFiles>>,
}

impl ImageStore {
    pub(crate) fn new(root: PathBuf, kernel: Option<PathBuf>) -> ImageStore {
        ImageStore { root, kernel, minimal: Mutex::new(None) }
    }

    /// The image with these [checksums](boot_checksums), if it is here and sound.
    pub(crate) async fn find(&self, wanted: &str) -> Option<BootFiles> {
        let mut directories = std::fs::read_dir(&self.root).ok()?.flatten().map(|entry| entry.path());
        let directory = directories.find(|directory| boot_checksums(directory).is_ok_and(|sums| sums == wanted))?;
        let checked = self.minimal.try_lock().ok().and_then(|made| made.clone());
        match checked.filter(|files| files.kernel.starts_with(&directory)) {
            Some(files) => Some(files),
            None => BootFiles::verified(directory).await.ok(),
        }
    }

    /// The image `name`, which is built if it does not exist yet. That may include a download of 30 MB.
    pub(crate) async fn ensure(&self, name: &str, progress: Progress) -> Result<BootFiles, ImageError> {
        if !IMAGES.contains(&name) {
            return Err(ImageError::Unknown(name.to_owned()));
        }
        let mut made = self.minimal.lock().await;
        if let Some(files) = &*made
            && [&files.kernel, &files.initrd, &files.modules].iter().all(|file| file.exists())
        {
            return Ok(files.clone());
        }
        let (root, kernel) = (self.root.clone(), self.kernel.clone());
        // A thread, not a blocking task of the runtime, which would make a stopping daemon wait for the download.
        let (answer, answers) = oneshot::channel();
        std::thread::Builder::new()
            .name("image".into())
            .spawn(move || drop(answer.send(make_minimal(&root, kernel.as_deref(), &progress))))
            .map_err(io_error(&self.root))?;
        let files =
            answers.await.map_err(|_| io_error(&self.root)(io::Error::other("building the image panicked")))??;
        *made = Some(files.clone());
        Ok(files)
    }
}

/// A kernel and where its modules are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KernelSource {
    pub(crate) kernel: PathBuf,
    pub(crate) modules: Option<PathBuf>,
}

fn make_minimal(root: &Path, kernel: Option<&Path>, progress: &Progress) -> Result<BootFiles, ImageError> {
    std::fs::create_dir_all(root).map_err(io_error(root))?;
    let _turn = take_turn(root, progress)?;
    let source = match kernel {
        Some(path) => named::locate(path),
        None => debian::fetch(root, progress)?,
    };
    let kernel = read_bounded(&source.kernel)?;
    let (modules, on_demand) = match &source.modules {
        Some(directory) => (modules::collect(directory)?, modules::collect_all(directory)?),
        None => (Vec::new(), Vec::new()),
    };
    let busybox = read_busybox()?;
    let directory = root.join(inputs_hash(&kernel, &on_demand, &busybox).to_hex().as_str());
    let missing_drivers = named::missing_drivers(&source, &on_demand);
    let files = BootFiles { missing_drivers, ..BootFiles::in_directory(&directory) };
    if directory.exists() {
        if checksums::verify(&directory).map_err(io_error(&directory))? == Some(true) {
            return Ok(files);
        }
        tracing::warn!(directory = %directory.display(), "this image is damaged and is built again");
        std::fs::remove_dir_all(&directory).map_err(io_error(&directory))?;
    }
    progress("building the image `minimal`");
    if modules.is_empty() {
        tracing::warn!(
            kernel = %source.kernel.display(),
            "no modules found for this kernel: VMs only work if its virtio drivers are built in"
        );
    }
    let unpacked = bzimage::unpack(&kernel).map_err(not_a_kernel(&source.kernel))?;
    let scratch = Scratch::new(root)?;
    write(&scratch.0.join("kernel"), unpacked.as_deref().unwrap_or(&kernel))?;
    write(&scratch.0.join("initrd"), &initrd(&modules, &busybox))?;
    write(&scratch.0.join("modules"), &modules::disk(&on_demand))?;
    publish(&scratch.0, &directory)?;
    Ok(files)
}

/// Adds checksums to a finished directory and moves it to its place. Durable on return.
fn publish(scratch: &Path, place: &Path) -> Result<(), ImageError> {
    checksums::write(scratch).and_then(|()| durable::publish(scratch, place)).map_err(io_error(place))
}

/// Holds the directory's lock file until dropped.
fn take_turn(root: &Path, progress: &Progress) -> Result<File, ImageError> {
    let path = root.join(".lock");
    let lock = File::create(&path).map_err(io_error(&path))?;
    if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        progress("waiting for another process that is building an image");
        flock(&lock, FlockOperation::LockExclusive).map_err(|error| io_error(&path)(error.into()))?;
    }
    Ok(lock)
}

/// A directory that is removed when dropped, unless it was moved away.
struct Scratch(PathBuf);

impl Scratch {
    /// The lock is held: a scratch directory that is there already was left by a process that was killed.
    fn new(root: &Path) -> Result<Scratch, ImageError> {
        let path = root.join(".scratch");
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir(&path).map_err(io_error(&path))?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Checks the file that an operator chose as the kernel of all VMs, before any VM needs it.
///
/// # Errors
/// A file that cannot be read or is not a kernel.
pub fn check_kernel(path: &Path) -> Result<(), ImageError> {
    bzimage::check_header(&read_head(path, bzimage::HEADER_BYTES as u64)?).map_err(not_a_kernel(path))
}

fn not_a_kernel(path: &Path) -> impl FnOnce(BzImageError) -> ImageError {
    move |error| ImageError::Kernel { path: path.to_owned(), reason: error.to_string() }
}

fn inputs_hash(kernel: &[u8], modules: &[Module], busybox: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    let mut add = |bytes: &[u8]| {
        hasher.update(&(bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    };
    for bytes in [MINIMAL_FORMAT, GUEST_AGENT, kernel, busybox] {
        add(bytes);
    }
    for module in modules {
        add(module.name.as_bytes());
        add(&module.bytes);
    }
    hasher.finalize()
}

fn initrd(modules: &[Module], busybox: &[u8]) -> Vec<u8> {
    let mut archive = Archive::default();
    for directory in ["bin", "dev", "etc", "proc", "root", "run", "sys", "tmp"] {
        archive.directory(directory);
    }
    for directory in ["lib", "lib/muster", "lib/muster/modules"] {
        archive.directory(directory);
    }
    archive.character_device("dev/console", 5, 1);
    archive.character_device("dev/null", 1, 3);
    archive.file("etc/passwd", 0o644, b"root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n");
    archive.file("etc/group", 0o644, b"root:x:0:\nnogroup:x:65534:\n");
    archive.file("init", 0o755, GUEST_AGENT);
    archive.file("bin/busybox", 0o755, busybox);
    for applet in BUSYBOX_APPLETS.split(' ') {
        archive.symlink(&format!("bin/{applet}"), "busybox");
    }
    let mut order = String::new();
    for module in modules {
        let file = format!("{}.ko", module.name);
        archive.file(&format!("lib/muster/modules/{file}"), 0o644, &module.bytes);
        order += &format!("{file}\n");
    }
    archive.file("lib/muster/modules/order", 0o644, order.as_bytes());
    archive.finish()
}

/// The host's static busybox, without which no image can be built.
pub(crate) fn read_busybox() -> Result<Vec<u8>, ImageError> {
    let candidates = BUSYBOX_PATHS.iter().filter_map(|path| read_bounded(Path::new(path)).ok());
    candidates.into_iter().find(|bytes| elf::is_static(bytes)).ok_or(ImageError::NoBusybox)
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), ImageError> {
    std::fs::write(path, bytes).map_err(io_error(path))
}

fn read_bounded(path: &Path) -> Result<Vec<u8>, ImageError> {
    let size = std::fs::metadata(path).map_err(io_error(path))?.len();
    if size > INPUT_BYTES_MAX {
        let reason = format!("it has {size} bytes, more than the maximum of {INPUT_BYTES_MAX}");
        return Err(io_error(path)(io::Error::other(reason)));
    }
    // A device has no size, and may never end.
    read_head(path, size)
}

/// The first `size` bytes of a file, or all if it has fewer.
fn read_head(path: &Path, size: u64) -> Result<Vec<u8>, ImageError> {
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(size).read_to_end(&mut bytes)).map_err(io_error(path))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silent() -> Progress {
        Arc::new(|_| {})
    }

    #[test]
    fn the_agent_in_this_binary_needs_no_library() {
        assert!(elf::is_static(GUEST_AGENT));
        let own = std::fs::read("/proc/self/exe").unwrap();
        assert!(!elf::is_static(&own), "a test binary is linked dynamically");
        assert!(!elf::is_static(b"\x7fELF\x02\x01"));
        assert!(!elf::is_static(b"#!/bin/sh"));
    }

    #[test]
    fn the_hash_depends_on_every_input_and_its_bounds() {
        let module = |name: &str, bytes: &[u8]| Module { name: name.into(), bytes: bytes.to_vec() };
        let of = |kernel: &[u8], modules: &[Module], busybox: &[u8]| inputs_hash(kernel, modules, busybox);
        let hashes = [
            of(b"k", &[], b"b"),
            of(b"kb", &[], b""),
            of(b"", &[], b"kb"),
            of(b"k", &[module("m", b"")], b"b"),
            of(b"k", &[module("", b"m")], b"b"),
        ];
        let distinct: std::collections::BTreeSet<_> = hashes.iter().map(|hash| *hash.as_bytes()).collect();
        assert_eq!(distinct.len(), hashes.len());
    }

    #[test]
    fn a_kernel_that_is_none_is_refused_with_the_way_out() {
        let root = tempfile::tempdir().unwrap();
        let kernel = root.path().join("kernel");
        let missing = make_minimal(&root.path().join("images"), Some(&kernel), &silent()).unwrap_err();
        assert!(matches!(missing, ImageError::Io { .. }), "{missing}");
        std::fs::write(&kernel, b"#!/bin/sh\n").unwrap();
        let error = make_minimal(&root.path().join("images"), Some(&kernel), &silent()).unwrap_err().to_string();
        assert!(error.contains("is not a Linux kernel") && error.contains("--kernel PATH"), "{error}");
        assert_eq!(check_kernel(&kernel).unwrap_err().to_string(), error);
        let left: Vec<_> = std::fs::read_dir(root.path().join("images")).unwrap().flatten().collect();
        assert_eq!(left.len(), 1, "only the lock file is left: {left:?}");
    }

    #[test]
    fn a_kernel_is_checked_before_any_vm_needs_it() {
        let root = tempfile::tempdir().unwrap();
        let kernel = root.path().join("kernel");
        assert!(matches!(check_kernel(&kernel), Err(ImageError::Io { .. })));
        assert!(matches!(check_kernel(root.path()), Err(ImageError::Io { .. })));
        for not_one in [&b""[..], b"\x7fELF", b"MZ"] {
            std::fs::write(&kernel, not_one).unwrap();
            assert!(matches!(check_kernel(&kernel), Err(ImageError::Kernel { .. })), "{not_one:?}");
        }
        std::fs::write(&kernel, bzimage::tests::tiny_vmlinux()).unwrap();
        check_kernel(&kernel).unwrap();
    }

    #[test]
    fn a_damaged_image_is_built_again() {
        let root = tempfile::tempdir().unwrap();
        let images = root.path().join("images");
        let kernel = root.path().join("kernel");
        std::fs::write(&kernel, bzimage::tests::tiny_vmlinux()).unwrap();
        let make = || make_minimal(&images, Some(&kernel), &silent()).unwrap();
        let made = make();
        let initrd = std::fs::read(&made.initrd).unwrap();
        for damage in [Vec::new(), vec![0; initrd.len()]] {
            std::fs::write(&made.initrd, damage).unwrap();
            assert_eq!(make(), made);
            assert!(std::fs::read(&made.initrd).unwrap() == initrd);
        }
        std::fs::remove_file(&made.kernel).unwrap();
        make();
        assert_eq!(std::fs::read(&made.kernel).unwrap(), bzimage::tests::tiny_vmlinux());
    }

    #[test]
    fn makers_at_the_same_time_end_with_one_image() {
        let root = tempfile::tempdir().unwrap();
        let images = root.path().join("images");
        let kernel = root.path().join("kernel");
        std::fs::write(&kernel, bzimage::tests::tiny_vmlinux()).unwrap();
        let makers: Vec<_> = (0..4)
            .map(|_| {
                let (images, kernel) = (images.clone(), kernel.clone());
                std::thread::spawn(move || make_minimal(&images, Some(&kernel), &silent()).unwrap())
            })
            .collect();
        let made: Vec<_> = makers.into_iter().map(|maker| maker.join().unwrap()).collect();
        assert!(made.iter().all(|files| *files == made[0]));
        assert_eq!(std::fs::read(&made[0].kernel).unwrap(), bzimage::tests::tiny_vmlinux());
        // The image and the lock file.
        assert_eq!(std::fs::read_dir(&images).unwrap().count(), 2);
    }
}
