//! Loads kernel modules from the host's disk of modules, so that only a guest that uses one pays for it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, symlink};
use std::path::Path;

use guest_protocol::modules::{Entry, SERIAL, plain};
use rustix::io::Errno;

use crate::error::{Context, Error};
use crate::root::INITRD;
use crate::{boot, disks};

/// The index, or one module.
const PART_BYTES_MAX: u64 = 64 << 20;
const LENGTH_BYTES: u64 = 8;

/// Makes the agent the `modprobe` of the kernel and of programs. That of the image would find no modules for this kernel.
pub fn load_on_demand() -> Result<(), Error> {
    let modprobe = format!("{INITRD}/modprobe");
    let _ = fs::create_dir_all("/usr/local/sbin").and_then(|()| symlink(&modprobe, "/usr/local/sbin/modprobe"));
    symlink("init", &modprobe)
        .and_then(|()| fs::write("/proc/sys/kernel/modprobe", &modprobe))
        .cannot("install modprobe")
}

/// Loads the modules with this name or alias, after their dependencies.
pub fn load(name: &str) -> Result<(), Error> {
    let name = plain(name);
    if is_loaded(&name) {
        return Ok(());
    }
    let device = disks::find(SERIAL).ok_or(Error::NoModulesDisk)?;
    let mut disk = Disk::open(&device).cannot("read the disk of kernel modules")?;
    let matching = disk.index.iter().filter(|entry| entry.name == name || entry.aliases.contains(&name));
    let names: Vec<String> = matching.map(|entry| entry.name.clone()).collect();
    // Of several, some may need another processor.
    let outcome = names.iter().map(|name| disk.load(name)).reduce(Result::or);
    outcome.ok_or_else(|| Error::UnknownModule(name.clone()))?.cannot(format_args!("load module {name}"))
}

fn is_loaded(name: &str) -> bool {
    boot::read_line(format!("/sys/module/{name}/initstate")) == "live"
}

struct Disk {
    file: File,
    index: Vec<Entry>,
    index_end: u64,
}

impl Disk {
    fn open(device: &Path) -> io::Result<Disk> {
        let file = File::open(device)?;
        let mut length = [0; LENGTH_BYTES as usize];
        file.read_exact_at(&mut length, 0)?;
        let length = u64::from_le_bytes(length);
        let index = wire::decode(&read(&file, LENGTH_BYTES, length)?).map_err(io::Error::other)?;
        Ok(Disk { file, index, index_end: LENGTH_BYTES + length })
    }

    /// Taking the entry out of the index first breaks any cycle.
    fn load(&mut self, name: &str) -> io::Result<()> {
        let position = self.index.iter().position(|entry| entry.name == name).filter(|_| !is_loaded(name));
        let Some(entry) = position.map(|position| self.index.swap_remove(position)) else { return Ok(()) };
        entry.dependencies.iter().try_for_each(|dependency| self.load(dependency))?;
        match rustix::system::init_module(&read(&self.file, self.index_end + entry.offset, entry.bytes)?, c"") {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn read(file: &File, offset: u64, bytes: u64) -> io::Result<Vec<u8>> {
    if bytes > PART_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut part = vec![0; bytes as usize];
    file.read_exact_at(&mut part, offset).map(|()| part)
}
