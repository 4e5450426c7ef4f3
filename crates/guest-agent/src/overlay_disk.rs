//! A writable view of a read-only disk, whose changes stay in memory.
//!
//! After a crash, the newest files of ext4 are only in its journal, and replaying that needs writes.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::sys::{self, MapperRequest};
use crate::{disks, modules};

const SECTOR_BYTES: u64 = 512;
/// The layouts of `dm_ioctl` and `dm_target_spec` in linux/dm-ioctl.h.
const HEAD_BYTES: usize = 312;
const DEVICE_AT: usize = 40;
const NAME_AT: usize = 48;
const TARGET_TYPE_AT: usize = 24;
const TARGET_BYTES: usize = 40;

/// Returns the device of the view, which is a transient snapshot of the device mapper.
pub fn create(name: &str, origin: &Path) -> io::Result<PathBuf> {
    // They may be built in, and a whole system loads its own.
    let _ = ["loop", "dm_snapshot"].map(modules::load);
    let bytes = disks::size(origin).ok_or(io::ErrorKind::NotFound)?;
    let changes = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
    changes.set_len(bytes)?;
    let changes = sys::attach_loop(&changes)?;
    let table = snapshot_table(bytes / SECTOR_BYTES, &format!("{} {} N 8", origin.display(), changes.display()));
    let control = File::open("/dev/mapper/control")?;
    let ask = |request, table: &[u8]| {
        let mut message = message(name, table);
        sys::ask_mapper(&control, request, &mut message).map(|()| message)
    };
    ask(MapperRequest::Create, &[])?;
    ask(MapperRequest::LoadTable, &table)?;
    let answer = ask(MapperRequest::Resume, &[])?;
    let device = u64::from_ne_bytes(answer[DEVICE_AT..NAME_AT].try_into().expect("eight bytes"));
    Ok(format!("/dev/dm-{}", rustix::fs::minor(device)).into())
}

/// Whether a view of this disk exists.
pub fn covers(origin: &Path) -> bool {
    let holders = Path::new("/sys/block").join(origin.file_name().unwrap_or_default()).join("holders");
    holders.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

fn snapshot_table(sectors: u64, parameters: &str) -> Vec<u8> {
    let mut table = [0, sectors].map(u64::to_ne_bytes).concat();
    table.resize(TARGET_TYPE_AT, 0);
    table.extend(b"snapshot");
    table.resize(TARGET_BYTES, 0);
    table.extend(parameters.bytes().chain([0]));
    table
}

fn message(name: &str, table: &[u8]) -> Vec<u8> {
    let (version, size, targets) = ([4, 0, 0], (HEAD_BYTES + table.len()) as u32, u32::from(!table.is_empty()));
    let mut message = [version, [size, HEAD_BYTES as u32, targets]]
        .concat()
        .into_iter()
        .flat_map(u32::to_ne_bytes)
        .collect::<Vec<_>>();
    message.resize(NAME_AT, 0);
    message.extend(name.bytes());
    message.resize(HEAD_BYTES, 0);
    message.extend(table);
    message
}
