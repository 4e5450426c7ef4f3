//! The machine that a guest was started on, in the VM's directory. Every later host replays it, and derives none of it again.

use std::io;
use std::path::Path;

use compute::Platform;
use minicbor::{Decode, Encode};

use crate::backend::qemu;
use crate::event::{Accelerator, Hypervisor};

/// It is not synced, because it does not outlast the guest.
const FILE: &str = "machine.cbor";
/// Before this release, emulated QEMU can miss writes of the guest during a migration.
const VERSION_SAFE_EMULATION: (u32, u32) = (9, 0);
/// It misses them only in memory whose size is a multiple of 256 KiB. This is the least that QEMU can add.
const MEMORY_PADDING_BYTES: u64 = 8 << 10;

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Machine {
    /// That of the hypervisor which runs the guest now. The installed one may be newer.
    #[n(0)]
    pub platform: Platform,
    /// QEMU's arguments for everything that the guest can see.
    #[n(1)]
    pub hardware: Vec<String>,
    #[n(2)]
    pub memory_padding: u64,
    #[n(3)]
    pub cpu_model: Option<String>,
    /// The folder on this host with the kernel, the initrd and the modules.
    #[n(4)]
    pub boot: Option<std::path::PathBuf>,
}

impl Machine {
    pub fn read(directory: &Path) -> io::Result<Machine> {
        wire::decode(&std::fs::read(directory.join(FILE))?).map_err(io::Error::other)
    }

    pub fn write(&self, directory: &Path) -> io::Result<()> {
        std::fs::write(directory.join(FILE), wire::encode(self))
    }

    pub fn forget(directory: &Path) -> io::Result<()> {
        crate::disks::unless_missing(std::fs::remove_file(directory.join(FILE)))
    }

    /// Whether its memory can be copied while the guest runs.
    pub fn tracks_writes(&self) -> bool {
        self.memory_padding >= padding_for(&self.platform)
    }
}

pub(crate) fn platform(hypervisor: &Hypervisor) -> Platform {
    Platform {
        qemu: qemu::release(&hypervisor.version),
        accelerator: hypervisor.accelerator.to_string(),
        processor: crate::template::processor().to_owned(),
    }
}

/// The bytes of memory that a guest needs in addition on this platform, to be copied while it runs.
pub(crate) fn padding_for(platform: &Platform) -> u64 {
    let is_affected = platform.accelerator == Accelerator::Tcg.to_string() && platform.qemu < VERSION_SAFE_EMULATION;
    if is_affected { MEMORY_PADDING_BYTES } else { 0 }
}
