//! From the start of PID 1 to a guest that can talk to the host.

use std::ffi::CStr;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use guest_protocol::PROTOCOL_WITH_VOLUME_USE;
use rustix::mount::{MountFlags, mount};
use wire::agent::{AGENT_PORT_NAME, AgentHello};

use crate::cmdline::Options;
use crate::threads::poll_for;

/// The file names of the kernel modules in load order, one per line; it lies next to the modules.
const MODULE_LIST: &str = "/lib/muster/modules/order";
/// Messages below this level are printed on the console.
const CONSOLE_LEVEL: &str = "/proc/sys/kernel/printk";
/// How long the port may take to appear after the modules were loaded: the kernel probes devices in the background.
const PORT_APPEARS_WITHIN: Duration = Duration::from_secs(10);
const DRIVERS_NEEDED: &str =
    "the kernel needs the drivers virtio_mmio and virtio_console, built in or in `modules` beside it";

pub fn mount_file_systems() {
    let none = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount_virtual("proc", "/proc", none, c"");
    mount_virtual("sysfs", "/sys", none, c"");
    mount_virtual("devtmpfs", "/dev", MountFlags::NOSUID, c"");
    mount_virtual("tmpfs", "/run", MountFlags::NOSUID | MountFlags::NODEV, c"");
    mount_virtual("devpts", "/dev/pts", MountFlags::NOSUID | MountFlags::NOEXEC, c"gid=5,mode=620,ptmxmode=666");
}

/// Mounts a file system that has no disk.
pub fn mount_virtual(kind: &str, target: &str, flags: MountFlags, options: &CStr) {
    let _ = std::fs::create_dir(target);
    match mount(kind, target, kind, flags, options) {
        // The kernel may have mounted /dev itself.
        Ok(()) | Err(rustix::io::Errno::BUSY) => {}
        Err(error) => say!("cannot mount {kind} on {target}: {error}"),
    }
}

/// Lets the kernel report errors on the console again, as with `quiet`. It boots with a lower level, at which it does not
/// complain that this machine has no PCI bus.
pub fn show_kernel_errors() {
    if let Err(error) = std::fs::write(CONSOLE_LEVEL, "4") {
        say!("errors of the kernel are not shown here: {error}");
    }
}

/// The first lines on the console, which show that the guest is up. Users rely on the format of the first one.
pub fn greet(options: &Options) {
    println!("hello from {} on {}", options.name, options.node);
    let hello = hello();
    say!("linux {}, {} cpu, {} MiB, boot {}", hello.kernel, hello.cpus, hello.memory_mib, hello.boot_id);
    say!("agent {} after {} ms", hello.version, hello.uptime_ms);
}

/// The guest's current description of itself.
pub fn hello() -> AgentHello {
    let info = rustix::system::sysinfo();
    let memory = u128::from(info.totalram) * u128::from(info.mem_unit);
    AgentHello {
        protocol: PROTOCOL_WITH_VOLUME_USE,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        boot_id: read_line("/proc/sys/kernel/random/boot_id"),
        kernel: read_line("/proc/sys/kernel/osrelease"),
        cpus: std::thread::available_parallelism().map_or(1, |cpus| u32::try_from(cpus.get()).unwrap_or(u32::MAX)),
        memory_mib: u64::try_from(memory >> 20).unwrap_or(u64::MAX),
        uptime_ms: crate::clock::uptime_us() / 1000,
    }
}

/// The trimmed content of a file of the kernel; empty if it cannot be read.
pub fn read_line(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// Loads the kernel modules in the image; there are none if the drivers are built into the kernel.
pub fn load_modules() {
    let list = PathBuf::from(MODULE_LIST);
    let Ok(names) = std::fs::read_to_string(&list) else { return };
    for name in names.lines() {
        let loaded = File::open(list.with_file_name(name))
            .and_then(|file| rustix::system::finit_module(&file, c"", 0).map_err(io::Error::from));
        // The file takes up memory.
        let _ = std::fs::remove_file(list.with_file_name(name));
        match loaded {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(rustix::io::Errno::EXIST.raw_os_error()) => {}
            Err(error) => say!("cannot load module {name}: {error}"),
        }
    }
}

/// Opens the virtio-serial port that leads to the host.
pub fn find_port() -> io::Result<File> {
    let device = poll_for(PORT_APPEARS_WITHIN, port_device);
    let missing = || io::Error::other(format!("there is no virtio port named {AGENT_PORT_NAME}; {DRIVERS_NEEDED}"));
    OpenOptions::new().read(true).write(true).open(device.ok_or_else(missing)?)
}

fn port_device() -> Option<PathBuf> {
    let ports = std::fs::read_dir("/sys/class/virtio-ports").ok()?;
    let port = ports.flatten().find(|port| read_line(port.path().join("name")) == AGENT_PORT_NAME)?;
    let device = PathBuf::from("/dev").join(port.file_name());
    device.exists().then_some(device)
}
