//! The shim: a small process for each VM, the parent of its hypervisor. It does what must go on without the daemon.
//!
//! ```text
//!   daemon ── shim.sock ────► shim ── SIGSTOP, SIGCONT ──► hypervisor
//!          ◄─ console.sock ─►      ◄─ console, frames ───►
//!          ◄─────────── control.sock, agent.sock ────────►
//! ```
//!
//! [`link`] is the daemon's side, and [`protocol`] is shared. Everything else runs in the shim. The reasons are in
//! docs/contribute/design/virtual-machines.md.

mod console;
pub(crate) mod exports;
mod fence;
mod link;
mod network;
mod protocol;
mod serve;

pub(crate) use link::{Shim, ShimRecord};
pub(crate) use protocol::Plan;
pub use serve::main;
pub(crate) use serve::{accept, if_present};

/// The first argument with which the muster binary is a shim.
pub const ARGUMENT: &str = "__vm-shim";
/// Where a shim listens for daemons, in the VM's directory.
pub(crate) const SOCKET: &str = "shim.sock";
/// Console output that no daemon had read when the guest ended.
pub(crate) const UNREAD_CONSOLE_FILE: &str = "console.unread";
/// Descriptors that a hypervisor inherits from its shim.
pub(crate) const CONSOLE_FD: i32 = 3;
pub(crate) const NETWORK_FD: i32 = 4;
const LIFELINE_FD: i32 = 5;
/// It follows those of the volumes.
const MOVE_DIRECTORY_FD: i32 = 6 + compute::VM_VOLUMES_MAX as i32;
/// The folder for the sockets of a move, in the VM's directory.
pub(crate) const MOVE_DIRECTORY: &str = "move";
/// A shim exits with its hypervisor's code, or with this plus the signal that killed it, as a shell does.
const EXIT_BY_SIGNAL: i32 = 128;

/// The path at which a hypervisor finds a socket in [`MOVE_DIRECTORY`]. It cannot enter the VM's directory.
pub(crate) fn move_socket(name: &str) -> String {
    format!("/proc/self/fd/{MOVE_DIRECTORY_FD}/{name}")
}
