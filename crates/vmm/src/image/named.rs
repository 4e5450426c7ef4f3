//! A kernel that the operator chose: where its modules are, and which drivers it lacks.

use std::path::{Path, PathBuf};

use guest_protocol::modules::plain;

use super::modules::Module;
use super::{KernelSource, bzimage, read_head};

/// The drivers that guests may need, each as a module and as an option of the kernel's configuration.
const DRIVERS: [(&str, &str); 6] = [
    ("virtio_mmio", "CONFIG_VIRTIO_MMIO=y"),
    ("virtio_console", "CONFIG_VIRTIO_CONSOLE=y"),
    ("virtio_net", "CONFIG_VIRTIO_NET=y"),
    ("virtio_blk", "CONFIG_VIRTIO_BLK=y"),
    ("ext4", "CONFIG_EXT4_FS=y"),
    ("overlay", "CONFIG_OVERLAY_FS=y"),
];
/// The part of a bzImage that names its release.
const SETUP_BYTES_MAX: u64 = 64 << 10;

/// Looks for the modules in `modules` beside the kernel, or beside the file that it links to, and then for those of its
/// release: in the same tree as its `boot` directory, or installed on this host.
pub(super) fn locate(path: &Path) -> KernelSource {
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut candidates = vec![path.with_file_name("modules"), real.with_file_name("modules")];
    if let Some(release) = release(&real) {
        for root in real.ancestors().nth(2).into_iter().chain([Path::new("/")]) {
            candidates.extend(["lib/modules", "usr/lib/modules"].map(|place| root.join(place).join(&release)));
        }
    }
    KernelSource { kernel: path.to_owned(), modules: candidates.into_iter().find(|directory| directory.is_dir()) }
}

fn release(kernel: &Path) -> Option<String> {
    let setup = read_head(kernel, SETUP_BYTES_MAX).ok()?;
    let in_name = || Some(kernel.file_name()?.to_str()?.split_once('-')?.1);
    bzimage::release(&setup).or_else(in_name).map(str::to_owned)
}

/// The drivers that are neither among `modules` nor built in. Without a list of the latter, only a boot can tell.
pub(super) fn missing_drivers(source: &KernelSource, modules: &[Module]) -> Vec<&'static str> {
    let lists =
        [source.modules.as_ref().map(|directory| directory.join("modules.builtin")), config_file(&source.kernel)];
    let Some(list) = lists.into_iter().flatten().find_map(|path| std::fs::read_to_string(path).ok()) else {
        return Vec::new();
    };
    let entries: Vec<String> =
        list.lines().filter_map(|line| line.trim_end_matches(".ko").rsplit('/').next()).map(plain).collect();
    let is_missing = |(name, option): &(&str, &str)| {
        modules.iter().all(|module| module.name != *name)
            && entries.iter().all(|entry| entry != name && entry != option)
    };
    DRIVERS.into_iter().filter(is_missing).map(|(name, _)| name).collect()
}

fn config_file(kernel: &Path) -> Option<PathBuf> {
    let real = kernel.canonicalize().ok()?;
    Some(real.with_file_name(format!("config-{}", release(&real)?)))
}

/// Whether a VM with these options cannot do without one of [`DRIVERS`].
pub(crate) fn needs_driver(options: Option<&compute::VmOptions>, driver: &str) -> bool {
    let has_image = options.is_some_and(|options| options.image.is_some() || options.disks.folders.is_some());
    match driver {
        "virtio_net" => options.is_some_and(|options| !options.network.publish.is_empty()),
        "virtio_blk" | "ext4" => has_image || options.is_some_and(|options| !options.disks.volumes.is_empty()),
        "overlay" => has_image,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn modules_are_found_through_links_and_drivers_checked() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().canonicalize().unwrap().join(path);
        fs::create_dir_all(at("boot")).unwrap();
        fs::create_dir_all(at("usr/lib/modules/7-x")).unwrap();
        fs::write(at("boot/vmlinuz-7-x"), bzimage::tests::tiny_vmlinux()).unwrap();
        std::os::unix::fs::symlink("boot/vmlinuz-7-x", at("vmlinuz")).unwrap();
        let source = locate(&at("vmlinuz"));
        assert_eq!(source.modules, Some(at("usr/lib/modules/7-x")));

        let modules = DRIVERS.map(|(name, _)| Module { name: name.to_owned(), bytes: Vec::new() });
        let missing = || missing_drivers(&source, &modules[..4]);
        assert!(missing().is_empty(), "they may be built in");
        fs::write(at("boot/config-7-x"), "CONFIG_EXT4_FS=m\nCONFIG_OVERLAY_FS=y\n").unwrap();
        assert_eq!(missing(), ["ext4"]);
        fs::write(at("usr/lib/modules/7-x/modules.builtin"), "kernel/fs/ext4/ext4.ko\n").unwrap();
        assert_eq!(missing(), ["overlay"]);
    }
}
