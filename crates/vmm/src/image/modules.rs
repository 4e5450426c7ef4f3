//! Kernel modules for a guest: the drivers of its devices and their dependencies, in load order.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use guest_protocol::modules::{Entry, plain};

use super::{ImageError, elf, io_error, read_bounded};

/// The drivers of a guest's devices. The agent's port comes first, because readiness waits for it. A driver without a file
/// is taken to be built into the kernel. ext4 asks for a checksum driver when it mounts, and does not list it as a dependency.
const WANTED: [&str; 10] = [
    "virtio_mmio",
    "virtio_console",
    "pvpanic_mmio",
    "button",
    "evdev",
    "virtio_blk",
    "virtio_net",
    "virtio_rng",
    "crc32c_generic",
    "ext4",
];
/// Of a kernel's tree, the modules that guests can load on demand: what containers, firewalls and VPNs need,
/// and what replays the journal of a read-only volume.
const ON_DEMAND: &str = "net/ lib/ crypto/ fs/overlayfs/ fs/fuse/ fs/squashfs/ fs/binfmt_misc. drivers/block/loop. \
                         drivers/net/veth. drivers/net/tun. drivers/net/dummy. drivers/net/macvlan. drivers/net/ipvlan/ \
                         drivers/md/dm-snapshot. drivers/net/vxlan/ drivers/net/wireguard/";
const BLOCK_BYTES: usize = 4096;
/// How deep directories may be nested.
const DEPTH_MAX: usize = 12;

/// One module, unpacked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Module {
    pub(crate) name: String,
    pub(crate) bytes: Vec<u8>,
}

/// The modules in [`WANTED`] and their dependencies, each after those it depends on.
pub(crate) fn collect(directory: &Path) -> Result<Vec<Module>, ImageError> {
    collect_with(directory, |_| false)
}

/// Those of [`collect`] and of [`ON_DEMAND`], and all that are not sorted into a tree.
pub(crate) fn collect_all(directory: &Path) -> Result<Vec<Module>, ImageError> {
    collect_with(directory, |path: &Path| {
        let inside = path.strip_prefix(directory).unwrap_or(path).to_string_lossy();
        inside.split_once("kernel/").is_none_or(|(_, rest)| ON_DEMAND.split(' ').any(|start| rest.starts_with(start)))
    })
}

/// Those of [`collect`], and those whose file `is_offered`.
fn collect_with(directory: &Path, is_offered: impl Fn(&Path) -> bool) -> Result<Vec<Module>, ImageError> {
    let mut files = BTreeMap::new();
    find(directory, DEPTH_MAX, &mut files)?;
    let offered: Vec<_> = files.iter().filter(|(_, path)| is_offered(path)).map(|(name, _)| name.clone()).collect();
    let mut collected = Vec::new();
    for name in offered.iter().map(String::as_str).chain(WANTED) {
        add(name, &mut files, &mut collected)?;
    }
    Ok(collected)
}

/// The disk that [`guest_protocol::modules`] describes.
pub(crate) fn disk(modules: &[Module]) -> Vec<u8> {
    let (mut index, mut content) = (Vec::new(), Vec::new());
    for Module { name, bytes } in modules {
        index.push(Entry {
            name: name.clone(),
            aliases: names(bytes, b"alias="),
            dependencies: dependencies(bytes),
            offset: content.len() as u64,
            bytes: bytes.len() as u64,
        });
        content.extend_from_slice(bytes);
    }
    let index = wire::encode(&index);
    let mut disk = [&(index.len() as u64).to_le_bytes()[..], &index, &content].concat();
    disk.resize(disk.len().next_multiple_of(BLOCK_BYTES), 0);
    disk
}

/// Adds `name` after its dependencies. Removing the file from `files` first breaks any cycle.
fn add(name: &str, files: &mut BTreeMap<String, PathBuf>, to: &mut Vec<Module>) -> Result<(), ImageError> {
    let Some(path) = files.remove(name) else { return Ok(()) };
    let bytes = unpack(&path)?;
    if !bytes.starts_with(elf::MAGIC) {
        return Err(ImageError::Module { path, reason: "it is damaged".to_owned() });
    }
    for dependency in dependencies(&bytes) {
        add(&dependency, files, to)?;
    }
    to.push(Module { name: name.to_owned(), bytes });
    Ok(())
}

/// All modules below `directory`, by name. Links are not followed: `build` and `source` lead to the kernel's source tree.
fn find(directory: &Path, depth: usize, files: &mut BTreeMap<String, PathBuf>) -> Result<(), ImageError> {
    for entry in std::fs::read_dir(directory).map_err(io_error(directory))? {
        let entry = entry.map_err(io_error(directory))?;
        let kind = entry.file_type().map_err(io_error(directory))?;
        if kind.is_dir() && depth > 0 {
            find(&entry.path(), depth - 1, files)?;
        } else if kind.is_file()
            && let Some((name, "" | ".xz" | ".zst" | ".gz")) = entry.file_name().to_string_lossy().split_once(".ko")
        {
            files.insert(plain(name), entry.path());
        }
    }
    Ok(())
}

fn unpack(path: &Path) -> Result<Vec<u8>, ImageError> {
    let tool = match path.extension().and_then(|extension| extension.to_str()) {
        Some("xz") => "xz",
        Some("zst") => "zstd",
        Some("gz") => "gzip",
        _ => return read_bounded(path),
    };
    let failed = |reason: String| ImageError::Module { path: path.to_owned(), reason };
    let output = Command::new(tool).arg("-dc").arg(path).output();
    let output = output.map_err(|error| failed(format!("cannot run {tool} to unpack it ({error}): install it")))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(failed(format!("{tool} says: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

fn dependencies(module: &[u8]) -> Vec<String> {
    names(module, b"depends=")
}

/// The names in the module's entries that begin with `key`. Entries end with a zero byte.
fn names(module: &[u8], key: &[u8]) -> Vec<String> {
    let modinfo = elf::modinfo(module).unwrap_or(module);
    let values = modinfo.split(|&byte| byte == 0).filter_map(|entry| entry.strip_prefix(key));
    let names = values.flat_map(|value| value.split(|&byte| byte == b',')).filter(|name| !name.is_empty());
    names.map(|name| plain(&String::from_utf8_lossy(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn module(depends: &str) -> Vec<u8> {
        format!("\x7fELF..\0license=GPL\0depends={depends}\0name=x\0").into_bytes()
    }

    #[test]
    fn modules_come_after_what_they_depend_on_each_once() {
        let directory = tempfile::tempdir().unwrap();
        let deep = directory.path().join("kernel/drivers");
        std::fs::create_dir_all(&deep).unwrap();
        for (file, depends) in [
            ("virtio_mmio.ko", "virtio_ring,virtio"),
            ("virtio.ko", "virtio_ring"),
            ("virtio_ring.ko", ""),
            ("pvpanic-mmio.ko", "pvpanic"),
            ("pvpanic.ko", "pvpanic-mmio"),
            ("unrelated.ko", ""),
            ("evdev.ko.debug", ""),
        ] {
            std::fs::write(deep.join(file), module(depends)).unwrap();
        }
        let names: Vec<_> = collect(directory.path()).unwrap().into_iter().map(|module| module.name).collect();
        assert_eq!(names, ["virtio_ring", "virtio", "virtio_mmio", "pvpanic", "pvpanic_mmio"]);
    }

    #[test]
    fn packed_modules_are_unpacked_and_damage_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("evdev.ko");
        std::fs::write(&path, module("")).unwrap();
        assert!(Command::new("xz").arg(&path).status().expect("xz is installed").success());
        assert_eq!(collect(directory.path()).unwrap(), [Module { name: "evdev".into(), bytes: module("") }]);
        std::fs::write(directory.path().join("evdev.ko.xz"), b"not xz").unwrap();
        let error = collect(directory.path()).unwrap_err().to_string();
        assert!(error.contains("evdev.ko.xz") && error.contains("xz says: "), "{error}");
    }
}
