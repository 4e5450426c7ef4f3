//! QEMU's arguments for the kind of machine and its disks.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use compute::{Extent, HostLimits, ImageKind, VmOptions};

use crate::disks::Disk;

/// A second monitor, through which QEMU is handed the files that it copies disks and state to.
pub(crate) const DISKS_SOCKET: &str = "disks.sock";
/// Requests wait ten years for the server. An error would make the guest's file system read-only.
const EXPORT: &str = ",file.driver=nbd,file.reconnect-delay=315360000,file.server.type=unix,file.server.path=";
/// Disks take PCI slots from here on, so that their number does not change the name of the network interface.
const FIRST_SLOT: usize = 0x10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Machine {
    /// `microvm`, for muster's kernel.
    Micro,
    /// `q35` with a BIOS, for a whole system.
    System,
}

impl Machine {
    pub(crate) fn of(options: Option<&VmOptions>) -> Machine {
        match options.and_then(|options| options.image.as_ref()).map(|image| image.kind) {
            Some(ImageKind::System) => Machine::System,
            Some(ImageKind::Container | ImageKind::Template) | None => Machine::Micro,
        }
    }

    pub(crate) fn arguments(self) -> Vec<&'static str> {
        let line = match self {
            // The default is SeaBIOS on some hosts. It puts the ACPI tables at the end of the memory, where QEMU loads the initrd.
            Machine::Micro => "-M microvm -bios qboot.rom -no-reboot",
            // It reboots in place: some Ubuntu images do so to find a way to boot. Some GRUBs need a display adapter.
            // `graphics=off` sends the messages of the BIOS to the console. Nothing would wake a guest that suspends.
            Machine::System => {
                "-M q35,sata=off,smbus=off,vmport=off,graphics=off -device VGA,vgamem_mb=4 -boot strict=on \
                 -global ICH9-LPC.disable_s3=1 -global ICH9-LPC.disable_s4=1 -global virtio-net-pci.romfile="
            }
        };
        line.split(' ').collect()
    }

    /// The name of a virtio device, such as `net`, on this machine's bus.
    pub(crate) fn virtio(self, kind: &str) -> String {
        match self {
            Machine::Micro => format!("virtio-{kind}-device"),
            Machine::System => format!("virtio-{kind}-pci"),
        }
    }
}

/// The name of a volume among QEMU's block nodes.
pub(crate) fn volume_node(id: u64) -> String {
    format!("volume-{id}")
}

/// A whole system boots from the first of `disks`. The limits apply to all of them together.
pub(crate) fn arguments(machine: Machine, disks: &[Disk], limits: &HostLimits) -> Vec<OsString> {
    let mut arguments = Vec::new();
    for (index, disk) in disks.iter().enumerate() {
        let mut device = format!("{},drive={1},serial={1}", machine.virtio("blk"), disk.serial);
        if machine == Machine::System {
            device += &format!(",addr={:#x}{}", FIRST_SLOT + index, if index == 0 { ",bootindex=0" } else { "" });
        }
        arguments.extend(["-drive".into(), drive(disk, limits), "-device".into(), device.into()]);
    }
    let socket = format!("socket,id=disks,path={DISKS_SOCKET},server=on,wait=off");
    arguments.extend(["-chardev", &socket, "-qmp", "chardev:disks"].map(OsString::from));
    arguments
}

fn drive(disk: &Disk, limits: &HostLimits) -> OsString {
    // With `auto-read-only`, QEMU would open files again later, when it has given up the right to.
    let mut text = format!("if=none,id={},format={},auto-read-only=off", disk.serial, disk.format);
    text += if disk.read_only { ",readonly=on" } else { ",discard=unmap,werror=enospc" };
    if disk.ephemeral {
        text += ",cache=unsafe";
    }
    if let Some(volume) = &disk.volume {
        text +=
            &format!(",node-name={}{}", volume_node(volume.id), if disk.is_export { "" } else { ",file.locking=on" });
    }
    let rates = [("bps", limits.io_bytes_per_second), ("iops", limits.io_operations_per_second)];
    text.extend(rates.iter().filter_map(|(unit, rate)| rate.map(|rate| format!(",throttling.{unit}-total={rate}"))));
    if rates.iter().any(|(_, rate)| rate.is_some()) {
        text += ",throttling.group=vm";
    }
    let part = |prefix, Extent { offset, bytes }| format!(",{prefix}offset={offset},{prefix}size={bytes}");
    if let (Some(extent), None) = (disk.extent, &disk.backing) {
        text += &part("", extent);
    }
    let mut drive = OsString::from(text + if disk.is_export { EXPORT } else { ",file.driver=file,file.filename=" });
    drive.push(escaped(&disk.path));
    if let Some(backing) = &disk.backing {
        drive.push(",backing.driver=qcow2");
        match disk.extent {
            None => drive.push(",backing.file.driver=file,backing.file.filename="),
            Some(extent) => drive.push(
                part("backing.file.", extent)
                    + ",backing.file.driver=raw,backing.file.file.driver=file,backing.file.file.filename=",
            ),
        }
        drive.push(escaped(backing));
    }
    drive
}

/// In the value of an option, a comma is written twice.
pub(super) fn escaped(path: &Path) -> OsString {
    let parts: Vec<&[u8]> = path.as_os_str().as_bytes().split(|byte| *byte == b',').collect();
    OsString::from_vec(parts.join(&b",,"[..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::Format;

    #[test]
    fn formats_are_named_and_paths_add_no_options() {
        let root = Disk { format: Format::Qcow2, backing: Some("/i,x=y".into()), ..Disk::writable("/a,b", "root") };
        let limits = HostLimits { io_bytes_per_second: Some(4096), ..HostLimits::default() };
        assert_eq!(
            arguments(Machine::System, &[root], &limits).join(" ".as_ref()),
            "-drive if=none,id=root,format=qcow2,auto-read-only=off,discard=unmap,werror=enospc,\
             throttling.bps-total=4096,throttling.group=vm,file.driver=file,file.filename=/a,,b,\
             backing.driver=qcow2,backing.file.driver=file,backing.file.filename=/i,,x=y \
             -device virtio-blk-pci,drive=root,serial=root,addr=0x10,bootindex=0 \
             -chardev socket,id=disks,path=disks.sock,server=on,wait=off -qmp chardev:disks"
        );
    }
}
