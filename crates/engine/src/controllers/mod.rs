//! What this node does because it leads: each controller looks at a [`crate::view::View`] and says what is to be done.
//!
//! - of `__meta`: [`planner`] (nodes, replicas and VMs), [`leases`], [`key_erasure`], [`vm_leases`], [`outbox`]
//! - of any group: [`membership`], [`balance`] (leaderships go home), [`handover`]
//! - of partitions: [`throttle`], [`lag`]

mod app_planner;
pub(crate) mod balance;
pub(crate) mod handover;
mod job_planner;
pub(crate) mod key_erasure;
pub(crate) mod lag;
pub(crate) mod leases;
pub(crate) mod membership;
mod migration_planner;
pub(crate) mod outbox;
pub(crate) mod planner;
mod replica_planner;
mod survivors;
pub(crate) mod throttle;
pub(crate) mod vm_leases;
mod vm_planner;

use base::Now;
use metadata::Metadata;

/// All of them.
#[derive(Default)]
pub(crate) struct Controllers {
    pub planner: planner::Planner,
    pub key_erasure: key_erasure::KeyErasure,
    pub leases: leases::Leases,
    pub vm_leases: vm_leases::VmLeases,
    pub outbox: outbox::Outbox,
    pub membership: membership::MembershipControl,
    pub balance: balance::Balance,
    pub throttle: throttle::Throttle,
    pub lag: lag::Lag,
}

impl Controllers {
    /// This node leads `__meta` from now on.
    pub fn lead_meta(&mut self, metadata: &Metadata, now: Now) {
        self.reset_meta();
        self.leases.adopt(metadata, now.mono);
        self.vm_leases = vm_leases::VmLeases::default();
    }

    /// Forgets the work in progress, when a leadership of `__meta` begins or ends.
    pub fn reset_meta(&mut self) {
        // The events in flight are published again, which does no harm.
        self.outbox = outbox::Outbox::default();
        self.planner.reset();
        self.membership.look_again();
    }
}
