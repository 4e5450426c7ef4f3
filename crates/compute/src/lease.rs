//! Leases of VMs: a guest runs only while its node can prove that nobody else has been told to run it.
//!
//! ```text
//! node     asks ──────────── 6 s ────────────▶ guest is paused
//! leader        grants ──────────────── 9 s ────────────────▶ + 1 % + 1 s: proposes the expiry
//! ```
//!
//! The node counts from when it asked, the leader from when it granted, and a new leader from when it began to lead. So no
//! delay shortens the time between pause and expiry. docs/contribute/design/virtual-machines.md has the whole argument.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId, StartId};
use minicbor::{Decode, Encode};

use crate::{VmLease, VmRecord};

/// Between two renewals.
pub const LEASE_RENEWAL: Millis = Millis(2_000);
/// How long a guest may run after its node asked for a renewal that was granted.
pub const LEASE_PAUSE_AFTER: Millis = Millis(6_000);
const LEASE_TTL: Millis = Millis(9_000);
/// How long after the last grant the leader takes a VM from its node.
pub const LEASE_EXPIRY: Millis = Millis(LEASE_TTL.0 + LEASE_TTL.0 / 100 + 1_000);
/// A smaller cluster cannot be relied on to have a majority without the host, so leases would only pause its guests.
pub const LEASE_NODES_MIN: usize = 3;
/// An expiry that was proposed and does not show is proposed again after this long.
const EXPIRY_RETRY: Millis = Millis(1_000);

/// Whether a start depends on a lease. While its guest lives, this only moves forward, unless the cluster shrinks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum Fencing {
    /// It runs on while its node is cut off.
    #[default]
    #[n(0)]
    Off,
    /// It began without a lease, and the cluster has grown. Its node has not confirmed a deadline yet.
    #[n(1)]
    Requested,
    /// It is paused unless its lease is renewed, so it may be started elsewhere once that has expired.
    #[n(2)]
    On,
}

impl VmRecord {
    /// Its latest start.
    #[must_use]
    pub fn start_id(&self) -> StartId {
        StartId { vm: self.id, epoch: self.epoch, incarnation: self.incarnation }
    }

    #[must_use]
    pub fn fencing(&self) -> Fencing {
        self.service.as_ref().map_or(Fencing::Off, |service| service.fencing)
    }

    /// Whether silence proves that its guest does not run.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        self.fencing() == Fencing::On || (self.fencing() == Fencing::Requested && planted(Plant::UnfencedVmExpires))
    }

    #[must_use]
    pub fn is_on(&self, node: NodeId) -> bool {
        self.assignment.is_some_and(|assignment| assignment.node == node)
    }
}

/// The leases of one node. One request at a time renews all of them.
#[derive(Debug, Default)]
pub struct HeldLeases {
    /// The starts that need one, and until when each may run.
    until: BTreeMap<StartId, Option<Mono>>,
    asked_at: Option<Mono>,
    next: Mono,
}

impl HeldLeases {
    /// Notes which starts need a lease. The table may be stale: the leader judges by its own.
    pub fn follow<'a>(&mut self, me: NodeId, table: impl Iterator<Item = &'a VmRecord>) {
        let before = std::mem::take(&mut self.until);
        for start in table.filter(|vm| vm.is_on(me) && vm.fencing() != Fencing::Off).map(VmRecord::start_id) {
            let known = before.get(&start).copied();
            if known.is_none() {
                self.next = Mono::default();
            }
            self.until.insert(start, known.flatten());
        }
    }

    /// What to ask the leader for, if it is time.
    pub fn ask(&mut self, now: Mono) -> Option<Vec<StartId>> {
        if self.until.is_empty() || self.asked_at.is_some() || now < self.next {
            return None;
        }
        (self.asked_at, self.next) = (Some(now), now.plus(LEASE_RENEWAL));
        Some(self.until.keys().copied().collect())
    }

    /// The request has ended. Returns until when the `granted` starts may run, unless that has passed.
    pub fn answered(&mut self, granted: &[StartId], now: Mono) -> Option<Mono> {
        let asked_at = self.asked_at.take()?;
        let until = if planted(Plant::VmLeaseFromArrival) { now } else { asked_at }.plus(LEASE_PAUSE_AFTER);
        for start in granted {
            self.until.entry(*start).and_modify(|known| *known = Some(until));
        }
        (until > now).then_some(until)
    }

    /// The lease to start a VM with; `None` while it has to wait for one.
    #[must_use]
    pub fn of(&self, vm: &VmRecord, now: Mono) -> Option<VmLease> {
        if vm.fencing() == Fencing::Off || planted(Plant::VmStartedWithoutLease) {
            return Some(VmLease::Unlimited);
        }
        self.until.get(&vm.start_id())?.filter(|until| *until > now).map(VmLease::Until)
    }
}

/// The leases of all nodes, as one leader counts them. Its successor begins with none.
#[derive(Debug, Default)]
pub struct GrantedLeases {
    ends: BTreeMap<StartId, Mono>,
    /// Their expiry is proposed and may be committed at any moment: they are never renewed again.
    expiring: BTreeSet<StartId>,
}

impl GrantedLeases {
    /// Renews a lease, if `vm` is still at that start. A quorum must have confirmed this leader after the request was sent.
    pub fn renew(&mut self, start: StartId, vm: &VmRecord, now: Mono) -> bool {
        let current = (vm.start_id() == start && vm.assignment.is_some()) || planted(Plant::VmLeaseOfOldEpoch);
        if !current || (self.expiring.contains(&start) && !planted(Plant::VmLeaseRenewedWhileExpiring)) {
            return false;
        }
        self.ends.insert(start, now.plus(LEASE_EXPIRY));
        true
    }

    /// The starts whose expiry is to be proposed, at most `most`. The time of one that is seen first starts in full.
    pub fn expire<'a>(&mut self, table: impl Iterator<Item = &'a VmRecord>, now: Mono, most: usize) -> Vec<StartId> {
        let first = now.plus(if planted(Plant::VmLeaseNotAwaited) { LEASE_RENEWAL } else { LEASE_EXPIRY });
        let before = std::mem::take(&mut self.ends);
        let mut expired = Vec::new();
        for start in table.filter(|vm| vm.is_fenced()).map(VmRecord::start_id) {
            let mut end = before.get(&start).copied().unwrap_or(first);
            if end <= now && expired.len() < most && !planted(Plant::VmLeaseNeverExpires) {
                expired.push(start);
                end = now.plus(EXPIRY_RETRY);
            }
            self.ends.insert(start, end);
        }
        self.expiring.retain(|start| self.ends.contains_key(start));
        self.expiring.extend(&expired);
        expired
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }
}
