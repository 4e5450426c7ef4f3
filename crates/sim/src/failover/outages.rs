//! Outages of a VM's node, one after the other. The ordinary faults are too short to end a lease, and would hardly ever
//! hit the few moments that matter.

use base::{GroupId, VmId};
use compute::{Fencing, VmAction, VmPhase, VmRecord};
use engine::Request;
use metadata::{Command, CommandEnvelope, Metadata};
use multiraft::Role;
use wire::{Channel, PeerMessage};

use crate::queue::NodeIx;
use crate::schedule::{End, Injection, Shot};
use crate::time::{Nanos, ms};
use crate::vmhost::VmHost;
use crate::workloads::Workload;
use crate::world::World;

const FIRST: Nanos = ms(4_000);
/// Long enough for a lease to expire, and the VM to run elsewhere.
const LONG: Nanos = ms(13_000);
/// What the loss of the leader may add to that.
const ELECTION: Nanos = ms(5_000);
const BETWEEN: Nanos = ms(4_000);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Outage {
    /// The third node joins, while a guest that began without a lease cannot get one.
    Growth,
    CutOff,
    PowerLoss,
    FrozenAtRenewal,
    RenewalRacesExpiry,
    CutOffAtStart,
    /// An operator removes the node as dead, but only its process is.
    FalseRemoval,
    Killed,
    QuickRestart,
    FullDisks,
}

/// A run begins with the one that its seed selects.
const OUTAGES: [Outage; 10] = [
    Outage::FullDisks,
    Outage::CutOff,
    Outage::FrozenAtRenewal,
    Outage::RenewalRacesExpiry,
    Outage::CutOffAtStart,
    Outage::Growth,
    Outage::FalseRemoval,
    Outage::PowerLoss,
    Outage::Killed,
    Outage::QuickRestart,
];

/// An outage that waits for its moment.
pub(super) enum Trap {
    /// The next node that asks for a renewal finds the answer when its lease is long over.
    FreezeAtRenewal,
    /// This node's renewals are lost, but for the last, which arrives just after the expiry is proposed.
    HoldRenewals {
        node: NodeIx,
        last: Option<Box<PeerMessage>>,
    },
    CutOffAtStart,
}

/// What must hold if nothing else goes wrong.
#[derive(Clone, Copy)]
pub(super) enum Promise {
    Moved { vm: VmId, from: NodeIx, by: Nanos },
    NotPaused { node: NodeIx },
}

impl World {
    fn first_outage(&self) -> Option<Outage> {
        let any = self.cfg.has(Workload::Failover) && !self.cfg.faults.0.is_empty();
        any.then(|| OUTAGES[(self.cfg.seed % OUTAGES.len() as u64) as usize])
    }

    /// Whether the node joins only when VMs run already.
    #[must_use]
    pub fn joins_under_vms(&self, node: NodeIx) -> bool {
        node >= 2 && self.first_outage() == Some(Outage::Growth)
    }

    pub(super) fn next_outage(&mut self, state: &Metadata) {
        let now = self.queue.now;
        if now < self.failover.until.max(FIRST) {
            return;
        }
        (self.failover.trap, self.failover.promise) = (None, None);
        let outage = match self.first_outage() {
            Some(first) if self.failover.outages == 0 => first,
            Some(_) if now >= self.failover.until + BETWEEN => {
                OUTAGES[self.random.below(OUTAGES.len() as u64) as usize]
            }
            _ => return,
        };
        // A leader's own renewals do not cross the network, and its restart takes an election.
        let of_follower = matches!(outage, Outage::Growth | Outage::RenewalRacesExpiry | Outage::QuickRestart);
        let running = state.vms.values().filter(|vm| super::is_service(vm) && vm.phase == VmPhase::Running);
        let placed = running.filter_map(|vm| Some((vm, *self.places.get(&vm.assignment?.node)?)));
        let victims: Vec<_> =
            placed.filter(|(_, node)| self.nodes[*node].runs() && !(of_follower && self.leads_meta(*node))).collect();
        let Some(&(vm, node)) = victims.get(self.random.below(victims.len() as u64) as usize) else { return };
        self.trace.node(now, node, || format!("outage: {outage:?}"));
        self.failover.outages += 1;
        let promise = self.begin_outage(outage, node, vm);
        let calm = self.is_calm() && !self.nodes.iter().any(|it| it.retired);
        self.failover.promise = promise.filter(|_| calm && vm.fencing() == Fencing::On);
    }

    fn begin_outage(&mut self, outage: Outage, node: NodeIx, vm: &VmRecord) -> Option<Promise> {
        let lasts = if self.leads_meta(node) { LONG + ELECTION } else { LONG };
        self.failover.until = self.queue.now + lasts;
        match outage {
            Outage::CutOff => self.cut_off(node, lasts),
            Outage::PowerLoss => self.crash(node, End { killed: false, back_in: lasts, again: 0 }),
            Outage::Killed => {
                let back_in = self.random.between(ms(3_000), lasts);
                self.crash(node, End { killed: true, back_in, again: 0 });
            }
            Outage::QuickRestart => self.crash(node, End { killed: true, back_in: ms(1_500), again: 0 }),
            Outage::FullDisks => (0..self.nodes.len()).for_each(|node| self.suffer(Shot::FullDisk { node, lasts })),
            Outage::FrozenAtRenewal => self.failover.trap = Some(Trap::FreezeAtRenewal),
            Outage::CutOffAtStart => self.failover.trap = Some(Trap::CutOffAtStart),
            Outage::Growth | Outage::RenewalRacesExpiry => {
                (2..self.cfg.nodes).for_each(|node| self.suffer(Shot::LateJoin { node }));
                self.failover.trap = Some(Trap::HoldRenewals { node, last: None });
            }
            Outage::FalseRemoval => self.remove_falsely(node),
        }
        match outage {
            Outage::CutOff | Outage::PowerLoss => {
                Some(Promise::Moved { vm: vm.id, from: node, by: self.failover.until })
            }
            Outage::QuickRestart | Outage::FullDisks => Some(Promise::NotPaused { node }),
            _ => None,
        }
    }

    fn remove_falsely(&mut self, node: NodeIx) {
        // For guests without leases the operator's word is all there is.
        let fenced =
            |vm| self.checks.commands.last().and_then(|state| state.vms.get(vm)).is_some_and(VmRecord::is_fenced);
        if self.nodes[node].host.running().keys().all(fenced) {
            let host = std::mem::replace(&mut self.nodes[node].host, VmHost::new(0));
            self.destroy(node, ms(100), (None, None));
            self.nodes[node].host = host;
        }
    }

    fn leads_meta(&self, node: NodeIx) -> bool {
        let status = self.nodes[node].core.as_ref().and_then(|core| core.raft_status(GroupId::META));
        status.is_some_and(|status| status.role == Role::Leader)
    }

    pub fn suffer(&mut self, shot: Shot) {
        self.shoot(&Injection { at: 0, shot, salt: 0 });
    }

    pub fn cut_off(&mut self, node: NodeIx, lasts: Nanos) {
        let others = (0..self.nodes.len()).filter(|peer| *peer != node);
        self.suffer(Shot::Partition { blocked: others.flat_map(|peer| [(node, peer), (peer, node)]).collect(), lasts });
    }

    /// A host has carried out an action.
    pub fn failover_sees_action(&mut self, node: NodeIx, action: &VmAction) {
        self.check_holders();
        if let (Some(Trap::CutOffAtStart), VmAction::Start(_), None) = (&self.failover.trap, action, self.finale.began)
        {
            (self.failover.trap, self.failover.until) = (None, self.queue.now + LONG);
            self.cut_off(node, LONG);
        }
    }

    /// A node is about to send these messages.
    pub fn failover_sifts(&mut self, from: NodeIx, messages: &mut Vec<PeerMessage>) {
        match &mut self.failover.trap {
            _ if self.finale.began.is_some() => {}
            Some(Trap::FreezeAtRenewal) if messages.iter().any(is_renewal) => {
                (self.failover.trap, self.failover.until) = (None, self.queue.now + LONG);
                self.freeze(from, LONG);
            }
            Some(Trap::HoldRenewals { node, last }) if *node == from => {
                *last = messages.extract_if(.., |message| is_renewal(message)).last().map(Box::new).or(last.take());
            }
            Some(Trap::HoldRenewals { node, last }) if messages.iter().any(is_expiry) => {
                let (node, Some(renewal)) = (*node, last.take()) else { return };
                self.failover.trap = None;
                self.count("renewals racing an expiry");
                // The entry is lost on its way, so the renewal's quorum round is over before it is committed.
                messages.retain(|message| !is_expiry(message));
                self.suffer(Shot::StuckDisk { node: from, lasts: ms(300) });
                if self.nodes[node].runs() {
                    self.send(node, self.nodes[from].id(), Channel::Control, vec![*renewal]);
                }
            }
            _ => {}
        }
    }
}

fn is_renewal(message: &PeerMessage) -> bool {
    let PeerMessage::Forward(forward) = message else { return false };
    matches!(Request::of_forward(&forward.body), Some(Request::RenewVms(_)))
}

fn is_expiry(message: &PeerMessage) -> bool {
    let PeerMessage::Raft { group: GroupId::META, message } = message else { return false };
    let expires = |data| matches!(wire::decode(data), Ok(CommandEnvelope { command: Command::ExpireVm { .. }, .. }));
    message.entries.iter().any(|entry| expires(&entry.data))
}
