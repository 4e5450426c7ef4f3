//! The newest lease of each VM. Renewals go from here to the shim, past the supervisor, which may be waiting for a disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::{VmEpoch, VmId};
use compute::VmLease;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The lease of one VM under one epoch.
#[derive(Default)]
pub(crate) struct LeaseSlot {
    /// None until this process has been told one.
    pub(crate) lease: watch::Sender<Option<VmLease>>,
    /// The shim may have no deadline.
    pub(crate) unfenced: AtomicBool,
    /// The shim has said that the guest is paused.
    pub(crate) paused: AtomicBool,
}

#[derive(Default)]
pub(crate) struct Leases(Mutex<BTreeMap<VmId, (VmEpoch, Arc<LeaseSlot>)>>);

impl Leases {
    /// See [`Vmm::renew`](crate::Vmm::renew).
    pub(crate) fn renew(&self, id: VmId, epoch: VmEpoch, lease: VmLease) -> bool {
        let slot = self.slot(id, epoch);
        slot.lease.send_modify(|known| {
            *known = Some(match (*known, lease) {
                (Some(VmLease::Until(old)), VmLease::Until(new)) => VmLease::Until(old.max(new)),
                _ => lease,
            });
        });
        lease != VmLease::Unlimited && !slot.unfenced.load(Ordering::SeqCst)
    }

    pub(crate) fn forget(&self, id: VmId) {
        self.0.lock().remove(&id);
    }

    /// An outdated epoch gets a slot that is connected to nothing.
    pub(crate) fn slot(&self, id: VmId, epoch: VmEpoch) -> Arc<LeaseSlot> {
        let mut leases = self.0.lock();
        let (newest, slot) = leases.entry(id).or_default();
        if epoch > *newest {
            (*newest, *slot) = (epoch, Arc::default());
        }
        if epoch == *newest { slot.clone() } else { Arc::default() }
    }
}

#[cfg(test)]
mod tests {
    use base::Mono;

    use super::*;

    #[test]
    fn a_lease_reaches_only_the_guest_of_its_epoch() {
        let (leases, vm) = (Leases::default(), VmId(1));
        let until = |time| VmLease::Until(Mono(time));
        let old = leases.slot(vm, VmEpoch(1));
        for (epoch, time) in [(1, 10), (2, 30), (2, 20), (1, 40)] {
            leases.renew(vm, VmEpoch(epoch), until(time));
        }
        assert_eq!(*old.lease.borrow(), Some(until(10)));
        assert_eq!(*leases.slot(vm, VmEpoch(2)).lease.borrow(), Some(until(30)));
        assert_eq!(*leases.slot(vm, VmEpoch(1)).lease.borrow(), None);
    }
}
