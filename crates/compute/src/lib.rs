//! Virtual machines as pure state: what a VM is ([`VmRecord`]), where it should run ([`place`]), what its node must do
//! about it ([`Reconciler`]), and how its phase follows from requests and reports ([`lifecycle`]).
//!
//! This crate knows no hypervisors, files or clocks. A node only does what the reconciler asks for, and the cluster only
//! believes reports under the current epoch and incarnation.

pub mod addresses;
pub mod app;
mod console;
mod identity;
pub mod job;
mod lease;
pub mod lifecycle;
pub mod limits;
pub mod migration;
mod options;
mod placement;
mod platform;
mod reconciler;
pub mod relocation;
pub mod service;
pub mod suspension;
mod vm;
mod volume;

pub use base::StartId;
pub use console::*;
pub use lease::*;
pub use options::*;
pub use placement::{Demand, Host, NO_HYPERVISOR, Placement, VolumeDemand, overhead_mib, place};
pub use platform::{Platform, qemu_release};
pub use reconciler::{Reconciler, Step};
pub use vm::*;
pub use volume::*;
