//! Virtual machines on one host: finds a hypervisor, builds images, starts, watches and stops guests.
//!
//! [`Vmm`] is told what to run and reports what happens as [`VmEvent`]s. It never decides where a VM runs, or whether one
//! that ended is started again. Each VM has a supervisor, a task that owns it:
//!
//! ```text
//!            start                  image built, process spawned,
//!   idle ───────────► launching ──────────────────────────────► running
//!    ▲                    │          control and console open     │
//!    └──── Failed ────────┴───── Exited / Stopped ◄── process gone ┘
//! ```
//!
//! Invariants:
//! - Each (epoch, incarnation) runs at most once, unless it [moves](migration) here again, and a request below the highest epoch seen here is refused. Both hold
//!   across restarts of the daemon, because they are kept in the VM's `record.json`.
//! - Each incarnation ends with exactly one of `Exited`, `Finished`, `Failed`, `Stopped`, or the VM's `Removed`.
//! - A hypervisor outlives its daemon. The next daemon takes it over ([`Vmm::adopt`]) or ends it. A process that merely
//!   has the same id by now is never touched.
//! - A guest with options has a [`shim`], which pauses it when its lease expires, whatever the daemon does.
//! - A guest's output is bounded and cannot block its supervisor. A slow receiver of events loses console lines, which are
//!   counted, and nothing else.

mod adoption;
mod agent;
mod backend;
mod confinement;
mod console;
mod dead_end;
mod detect;
mod disks;
mod durable;
mod error;
mod event;
#[cfg(test)]
#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;
mod guest;
mod image;
mod kvm;
mod launch;
mod leases;
mod leftover;
mod migration;
mod outbox;
mod process;
mod record;
mod running;
pub mod shim;
mod supervisor;
mod sys;
mod template;
mod tsc;
mod usage;
mod vmm;
mod write_out;

pub use confinement::{Confinement, Restriction};
pub use detect::{DetectError, find_hypervisor, missing_disk_tools};
pub use disks::{CopyProgress, IncomingVolume, Standby, VolumeServer};
pub use error::VmmError;
pub use event::{Accelerator, AdoptedVm, ExitReason, Hypervisor, StartVm, VmEvent, VmEventKind};
pub use guest::{Guest, SecretSource, Terminal};
pub use image::{IMAGE_MINIMAL, IMAGES, ImageError, check_kernel, fetch_kernel};
pub use launch::ImageSource;
pub use leftover::{end_leftovers, has_hypervisors};
pub use migration::{MigrationPeers, MoveProgress, MoveStep, PeerStream, Relay};
pub use template::processor;
pub use usage::{Usage, directory_bytes};
pub use vmm::{Vmm, VmmConfig};
