//! The default guest kernel: Debian's or Ubuntu's for virtual machines, downloaded by apt and unpacked, never installed.
//!
//! It is kept under `IMAGES/kernels/PACKAGE+modules/` as `vmlinuz` and `modules/`, with checksums. VMs boot this kernel until the
//! directory is removed, even if there is a newer package.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::packages::{self, META_PACKAGES};
use super::{
    ImageError, KernelSource, Progress, Scratch, bzimage, checksums, elf, io_error, modules, not_a_kernel, publish,
    read_bounded, write,
};

/// Ends the name of a kernel's directory. Earlier releases kept only the modules that are needed to boot.
const COMPLETE: &str = "+modules";

/// The kernel, downloaded unless it was kept. The caller holds the lock of `root`.
pub(crate) fn fetch(root: &Path, progress: &Progress) -> Result<KernelSource, ImageError> {
    let kernels = root.join("kernels");
    std::fs::create_dir_all(&kernels).map_err(io_error(&kernels))?;
    match cached(&kernels) {
        Some(source) if source.kernel.parent().is_some_and(is_complete) => Ok(source),
        Some(source) => Ok(install(root, &kernels, progress).unwrap_or_else(|error| {
            tracing::warn!(%error, "the guest kernel of an earlier release is used, which only runs the image `minimal`");
            source
        })),
        None => install(root, &kernels, progress),
    }
}

fn is_complete(directory: &Path) -> bool {
    directory.to_string_lossy().ends_with(COMPLETE)
}

fn install(root: &Path, kernels: &Path, progress: &Progress) -> Result<KernelSource, ImageError> {
    let packages = resolve()?;
    let package = &packages[0];
    progress(&format!("downloading the guest kernel {package} (once)"));
    let scratch = Scratch::new(root)?;
    download(&packages, &scratch.0)?;
    progress(&format!("unpacking the guest kernel {package}"));
    let finished = scratch.0.join("finished");
    unpack(&scratch.0, &finished)?;
    publish(&finished, &kernels.join(format!("{package}{COMPLETE}")))?;
    cached(kernels).ok_or_else(|| failed(format!("{package} was unpacked into {} and disappeared", kernels.display())))
}

/// The newest kernel that was kept, by name. A damaged one is removed.
fn cached(kernels: &Path) -> Option<KernelSource> {
    let mut names: Vec<PathBuf> = std::fs::read_dir(kernels).ok()?.flatten().map(|entry| entry.path()).collect();
    names.sort_by_key(|name| (is_complete(name), name.clone()));
    names.into_iter().rev().find_map(|directory| {
        let source = KernelSource { kernel: directory.join("vmlinuz"), modules: Some(directory.join("modules")) };
        let damage = match checksums::verify(&directory) {
            Ok(Some(true)) => return Some(source),
            Ok(Some(false)) => "its checksums do not match".to_owned(),
            Ok(None) => match check_unsealed(&directory) {
                Ok(()) => return Some(source),
                Err(error) => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
        tracing::warn!(directory = %directory.display(), damage, "this guest kernel is damaged and is removed");
        let _ = std::fs::remove_dir_all(&directory);
        None
    })
}

/// Checks a kernel that an earlier release kept without checksums, and adds them: that release did not sync what it wrote,
/// so a power cut may have left empty or truncated files.
fn check_unsealed(directory: &Path) -> Result<(), ImageError> {
    let vmlinuz = directory.join("vmlinuz");
    bzimage::unpack(&read_bounded(&vmlinuz)?).map_err(not_a_kernel(&vmlinuz))?;
    let modules = directory.join("modules");
    if let Some(cut) = modules::collect(&modules)?.into_iter().find(|module| !elf::has_its_end(&module.bytes)) {
        let path = modules.join(format!("{}.ko", cut.name));
        return Err(ImageError::Module { path, reason: "it is truncated".to_owned() });
    }
    checksums::write(directory).map_err(io_error(directory))
}

/// The packages that hold the current kernel. The first gives it its name.
pub(super) fn resolve() -> Result<Vec<String>, ImageError> {
    let show = |package: &str| run(Command::new("apt-cache").args(["show", "--no-all-versions", package])).ok();
    packages::of_kernel(show)
        .ok_or_else(|| failed(format!("apt is missing, or knows neither {}", META_PACKAGES.join(" nor "))))
}

pub(super) fn download(packages: &[String], into: &Path) -> Result<(), ImageError> {
    let mut command = Command::new("apt-get");
    // Without this, apt as root wants the directory to be readable by its user `_apt`.
    command.args(["-o", "APT::Sandbox::User=root", "-o", "Acquire::Retries=2", "-o", "Acquire::http::Timeout=30"]);
    run(command.arg("download").args(packages).current_dir(into)).map(drop)
}

pub(super) fn unpack(scratch: &Path, finished: &Path) -> Result<(), ImageError> {
    let tree = scratch.join("tree");
    let files = std::fs::read_dir(scratch).map_err(io_error(scratch))?.flatten().map(|entry| entry.path());
    for package in files.filter(|path| path.extension().is_some_and(|extension| extension == "deb")) {
        run(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(&tree))?;
    }
    // A merged /usr has its modules there.
    let modules_root = ["lib/modules", "usr/lib/modules"].iter().map(|path| tree.join(path)).find(|path| path.is_dir());
    let modules_root = modules_root.ok_or_else(|| failed("its packages have no lib/modules".into()))?;
    let kernel = match find_in(&modules_root, |_| true)?.join("vmlinuz") {
        beside_modules if beside_modules.symlink_metadata().is_ok_and(|file| file.is_file()) => beside_modules,
        _ => find_in(&tree.join("boot"), |name| name.starts_with("vmlinuz-"))?,
    };
    let modules_to = finished.join("modules");
    std::fs::create_dir_all(&modules_to).map_err(io_error(&modules_to))?;
    for module in modules::collect_all(&modules_root)? {
        write(&modules_to.join(format!("{}.ko", module.name)), &module.bytes)?;
    }
    let kernel_to = finished.join("vmlinuz");
    std::fs::copy(&kernel, &kernel_to).map(drop).map_err(io_error(&kernel_to))
}

fn find_in(directory: &Path, matches: impl Fn(&str) -> bool) -> Result<PathBuf, ImageError> {
    let entries = std::fs::read_dir(directory).map_err(io_error(directory))?;
    let found = entries.flatten().find(|entry| matches(&entry.file_name().to_string_lossy())).map(|entry| entry.path());
    found.ok_or_else(|| failed(format!("the download in {} is not a kernel package", directory.display())))
}

/// Runs a tool of the Debian package system; returns its output, or what it printed as the reason of its failure.
pub(super) fn run(command: &mut Command) -> Result<String, ImageError> {
    let name = command.get_program().to_string_lossy().into_owned();
    command.env("LC_ALL", "C").stdin(std::process::Stdio::null());
    let output = command.output().map_err(|error| failed(format!("cannot run {name}: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    Err(failed(format!("{name} failed: {said}")))
}

pub(super) fn failed(reason: String) -> ImageError {
    ImageError::Fetch { reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_is_put_together_from_its_packages() {
        for files in
            [["boot/vmlinuz-7", "lib/modules/7/evdev.ko"], ["usr/lib/modules/7/vmlinuz", "usr/lib/modules/7/evdev.ko"]]
        {
            let scratch = tempfile::tempdir().unwrap();
            for (name, file) in ["binary", "modules"].into_iter().zip(files) {
                let script = format!(
                    "umask 22; mkdir -p {name}/DEBIAN $(dirname {name}/{file}); printf '\\177ELF{name}' > {name}/{file}
                     printf 'Package: {name}\\nVersion: 1\\nArchitecture: all\\n' > {name}/DEBIAN/control
                     dpkg-deb -Znone --build {name}"
                );
                let mut command = Command::new("sh");
                command.args(["-ec", &script]).current_dir(&scratch);
                run(&mut command).unwrap();
            }
            let finished = scratch.path().join("finished");
            unpack(scratch.path(), &finished).unwrap();
            assert_eq!(std::fs::read(finished.join("vmlinuz")).unwrap(), b"\x7fELFbinary");
            assert_eq!(modules::collect(&finished.join("modules")).unwrap()[0].bytes, b"\x7fELFmodules");
        }
    }

    /// A kernel without checksums.
    fn keep(root: &Path, package: &str) -> PathBuf {
        let directory = root.join("kernels").join(format!("{package}{COMPLETE}"));
        std::fs::create_dir_all(directory.join("modules")).unwrap();
        std::fs::write(directory.join("vmlinuz"), bzimage::tests::tiny_vmlinux()).unwrap();
        std::fs::write(directory.join("modules/evdev.ko"), bzimage::tests::tiny_vmlinux()).unwrap();
        directory
    }

    #[test]
    fn a_kernel_that_was_kept_is_used_without_asking_apt() {
        let root = tempfile::tempdir().unwrap();
        let directory = keep(root.path(), "linux-image-1");
        let progress: Progress = std::sync::Arc::new(|text| panic!("{text}"));
        for sealed in [None, Some(true)] {
            assert_eq!(checksums::verify(&directory).unwrap(), sealed);
            assert_eq!(fetch(root.path(), &progress).unwrap().kernel, directory.join("vmlinuz"));
        }
    }

    #[test]
    fn a_kernel_that_a_power_cut_damaged_is_removed_and_an_older_one_used() {
        let root = tempfile::tempdir().unwrap();
        let good = keep(root.path(), "linux-image-1");
        let progress: Progress = std::sync::Arc::new(|text| panic!("{text}"));
        for (file, damage) in [("vmlinuz", &b""[..]), ("modules/evdev.ko", b""), ("modules/evdev.ko", &[0x7f; 64])] {
            for sealed in [false, true] {
                let torn = keep(root.path(), "linux-image-2");
                if sealed {
                    checksums::write(&torn).unwrap();
                }
                std::fs::write(torn.join(file), damage).unwrap();
                assert_eq!(fetch(root.path(), &progress).unwrap().kernel, good.join("vmlinuz"), "{file} {sealed}");
                assert!(!torn.exists());
            }
        }
        let module = bzimage::tests::tiny_vmlinux();
        assert!(elf::has_its_end(&module));
        let mut cut = module.clone();
        cut[40..48].copy_from_slice(&65u64.to_le_bytes());
        assert!(!elf::has_its_end(&cut));
        assert!(!elf::has_its_end(&module[..50]));
    }

    #[test]
    fn a_tool_that_fails_or_is_missing_is_named_with_the_way_out() {
        let missing = run(&mut Command::new("muster-no-such-tool")).unwrap_err().to_string();
        assert!(missing.contains("muster-no-such-tool") && missing.contains("--kernel PATH"), "{missing}");
        let mut apt = Command::new("apt-get");
        apt.args(["download", "muster-no-such-package"]);
        let error = run(&mut apt).unwrap_err().to_string();
        assert!(error.contains("muster-no-such-package") && error.contains("apt-get update"), "{error}");
    }
}
