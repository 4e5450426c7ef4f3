//! This node among the others: who they are, what they are told, and what becomes of this one.

pub(crate) mod beats;
pub(crate) mod clocks;
mod cut_off;
pub(crate) mod damage;
pub(crate) mod directory;
pub(crate) mod disk_watch;
pub(crate) mod duplicate;
pub(crate) mod followers;
mod formation;
pub(crate) mod gossip;
pub(crate) mod leaders;
pub(crate) mod neighbours;
pub(crate) mod news;
mod peers;
pub(crate) mod session;
mod space;
pub(crate) mod state_publisher;
pub(crate) mod superseded;
pub(crate) mod vms;
mod witnesses;

/// The controllers that run on every node, whether or not it leads anything.
#[derive(Default)]
pub(crate) struct LocalControllers {
    pub session: session::Session,
    pub vms: vms::VmSide,
    pub superseded: superseded::Superseded,
    pub duplicate: duplicate::DuplicateProcess,
    pub damage: damage::Damage,
}
