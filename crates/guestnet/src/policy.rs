//! Whom the guest may reach, and which names it may look up. Pure.

use std::net::Ipv4Addr;
use std::time::Duration;

use compute::addresses::{app_at, is_internal, node_at, resolve_cluster_host};
pub(crate) use compute::is_closed_to_guests as is_forbidden;
use compute::{EgressHosts, EgressRule, Protocol};
use minicbor::{Decode, Encode};

use crate::expiring::Expiring;
use crate::limits::{ANSWERED_FLOWS_MAX, LEARNED_ADDRESSES_MAX, LEARNED_FOR};
use crate::packet::{Flow, Transport, vm_at};
use crate::protocol::Guard;

/// Added to the time, it still tells older entries from newer ones.
const FOR_EVER: Duration = Duration::from_secs(u32::MAX as u64);
pub(crate) const VM_DOMAIN: &str = ".muster";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Allow,
    Refuse,
    /// Only the daemon can tell. The packet is dropped, and the guest will send it again.
    Defer,
}

/// So many of the newest flows of each kind, and names of so many bytes, go along when the guest moves.
const MEMORY_FLOWS_MAX: usize = 8_192;
const MEMORY_NAME_BYTES_MAX: usize = 256 << 10;

/// What a policy has learned while its guest ran. The oldest entries come first.
#[derive(Encode, Decode)]
pub(crate) struct Memory {
    #[n(0)]
    guard: Option<Guard>,
    /// Each with the seconds that it has left.
    #[n(1)]
    resolved: Vec<(String, Ipv4Addr, u64)>,
    #[n(2)]
    answerable: Vec<Flow>,
    #[n(3)]
    opened: Vec<Flow>,
}

pub(crate) struct Policy {
    egress: Option<Vec<EgressRule>>,
    /// The revision of the VM that `egress` is from, if it was replaced.
    revision: u64,
    /// The open flows have not been checked against `egress` yet.
    pub has_new_rules: bool,
    /// Whether the VM has a role, and so may connect to the nodes whatever its egress rules say.
    pub uses_cluster: bool,
    /// Whether `NAME` stands for `NAME.muster`.
    pub plain_names: bool,
    guard: Option<Guard>,
    /// Whether a daemon keeps `guard` up to date.
    guard_is_current: bool,
    /// By the index of the rule whose name had the address.
    learned: Expiring<(usize, Ipv4Addr), ()>,
    /// The names that the guest has looked up, by their hashes and addresses. New rules learn from these.
    resolved: Expiring<(u32, Ipv4Addr), String>,
    /// Flows on which another VM has sent.
    answerable: Expiring<Flow, ()>,
    /// Connections that the guest has opened to other VMs. It does not answer on those, and so needs a rule for them.
    opened: Expiring<Flow, ()>,
}

impl Policy {
    pub fn new(egress: Option<Vec<EgressRule>>) -> Policy {
        let (learned, answerable) = (Expiring::new(LEARNED_ADDRESSES_MAX), Expiring::new(ANSWERED_FLOWS_MAX));
        Policy {
            egress,
            revision: 0,
            has_new_rules: false,
            uses_cluster: false,
            plain_names: false,
            guard: None,
            guard_is_current: false,
            learned,
            resolved: Expiring::new(LEARNED_ADDRESSES_MAX),
            answerable,
            opened: Expiring::new(ANSWERED_FLOWS_MAX),
        }
    }

    /// Whether the guest may begin `flow`. `is_local` says whether this host has an address.
    pub fn decide(&self, now: Duration, flow: Flow, is_local: impl Fn(Ipv4Addr) -> bool) -> Verdict {
        let address = *flow.remote.ip();
        if self.uses_cluster && flow.transport == Transport::Tcp && node_at(address).is_some() {
            return Verdict::Allow;
        }
        if is_forbidden(address) || !self.is_listed(now, flow) {
            return Verdict::Refuse;
        }
        match &self.guard {
            _ if vm_at(address).is_some() || app_at(address).is_some() => Verdict::Allow,
            _ if is_internal(address) || self.is_guarded(flow, is_local) => Verdict::Refuse,
            None => Verdict::Defer,
            // It may be a node that has joined since.
            Some(guard) if !self.guard_is_current && guard.ports.contains(&flow.remote.port()) => Verdict::Defer,
            Some(_) => Verdict::Allow,
        }
    }

    /// Whether a flow that the guest has begun is still allowed. The name by which it was allowed may have expired since.
    pub fn may_continue(&self, flow: Flow, is_local: impl Fn(Ipv4Addr) -> bool) -> bool {
        self.decide(Duration::ZERO, flow, is_local) != Verdict::Refuse
    }

    /// Whether `flow` leads to a port of muster.
    pub fn is_guarded(&self, flow: Flow, is_local: impl Fn(Ipv4Addr) -> bool) -> bool {
        let (address, port) = (*flow.remote.ip(), flow.remote.port());
        let guards =
            |guard: &Guard| guard.ports.contains(&port) && (guard.addresses.contains(&address) || is_local(address));
        !is_internal(address) && self.guard.as_ref().is_some_and(guards)
    }

    fn is_listed(&self, now: Duration, flow: Flow) -> bool {
        let Some(rules) = &self.egress else { return true };
        let address = *flow.remote.ip();
        rules.iter().enumerate().any(|(index, rule)| {
            let protocol = match rule.protocol {
                Some(Protocol::Tcp) => flow.transport == Transport::Tcp,
                Some(Protocol::Udp) => flow.transport == Transport::Udp,
                None => true,
            };
            let host = match &rule.hosts {
                EgressHosts::Addresses(addresses) => addresses.contains(&address) && !is_internal(address),
                _ => self.learned.get(&(index, address), now).is_some(),
            };
            protocol && host && rule.ports.as_ref().is_none_or(|ports| ports.contains(&flow.remote.port()))
        })
    }

    /// The address of one of the cluster's own names. Without a role, these are the names of VMs like any other.
    pub fn resolve_cluster_host(&self, name: &str) -> Option<Ipv4Addr> {
        resolve_cluster_host(name).filter(|_| self.uses_cluster)
    }

    /// A query carries data to whoever serves its name, so only names that may be reached are looked up.
    pub fn may_resolve(&self, name: &str) -> bool {
        let anywhere = EgressHosts::Addresses(Ipv4Addr::UNSPECIFIED..=Ipv4Addr::BROADCAST);
        let allows = |rule: &EgressRule| names(rule, name) || (rule.hosts == anywhere && !name.ends_with(VM_DOMAIN));
        self.egress.as_ref().is_none_or(|rules| rules.iter().any(allows))
    }

    /// Whether another VM has sent on `flow`.
    pub fn may_answer(&self, now: Duration, flow: Flow) -> bool {
        self.answerable.get(&flow, now).is_some() && self.opened.get(&flow, now).is_none()
    }

    pub fn on_resolved(&mut self, now: Duration, name: &str, address: Ipv4Addr, ttl: Duration) {
        let lifetime = match (name.ends_with(VM_DOMAIN), is_internal(address)) {
            // No other VM ever gets this address.
            (true, _) => FOR_EVER,
            // An outside name server cannot open the way to a VM.
            (false, true) => return,
            (false, false) => ttl.max(LEARNED_FOR),
        };
        self.learn(name, address, now + lifetime);
    }

    fn learn(&mut self, name: &str, address: Ipv4Addr, until: Duration) {
        let hash = name.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        self.resolved.insert((hash, address), name.to_owned(), until);
        for index in rules_for(self.egress.as_deref(), name) {
            self.learned.insert((index, address), (), until);
        }
    }

    pub fn memory(&self, now: Duration) -> Memory {
        let newest = |flows: &Expiring<Flow, ()>| {
            let mut flows: Vec<_> = flows.newest_first().map(|(flow, ..)| *flow).take(MEMORY_FLOWS_MAX).collect();
            flows.reverse();
            flows
        };
        let mut name_bytes = 0;
        let names = self.resolved.newest_first().take_while(|(_, _, name)| {
            name_bytes += name.len();
            name_bytes <= MEMORY_NAME_BYTES_MAX
        });
        let left = |until: Duration| until.saturating_sub(now).as_secs();
        let mut resolved: Vec<_> =
            names.map(|((_, address), until, name)| (name.clone(), *address, left(until))).collect();
        resolved.reverse();
        Memory {
            guard: self.guard.clone(),
            resolved,
            answerable: newest(&self.answerable),
            opened: newest(&self.opened),
        }
    }

    /// Takes over what the policy on the guest's former host had learned.
    pub fn recall(&mut self, now: Duration, memory: Memory) {
        self.guard = memory.guard;
        for (name, address, seconds) in memory.resolved {
            // A name that has expired still keeps its open flows allowed.
            self.learn(&name, address, now + Duration::from_secs(seconds).clamp(Duration::from_nanos(1), FOR_EVER));
        }
        for (table, flows) in [(&mut self.answerable, memory.answerable), (&mut self.opened, memory.opened)] {
            for (age, flow) in (0..).zip(flows) {
                table.insert(flow, (), FOR_EVER + Duration::from_nanos(age));
            }
        }
    }

    /// Takes the rules of a revision, unless it has those of a later one: a daemon that has just started may be behind.
    pub fn on_egress(&mut self, revision: u64, egress: Option<Vec<EgressRule>>) {
        if revision < self.revision {
            return;
        }
        self.revision = revision;
        if egress == self.egress {
            return;
        }
        self.egress = egress;
        self.has_new_rules = true;
        self.learned = Expiring::new(LEARNED_ADDRESSES_MAX);
        for (&(_, address), until, name) in self.resolved.iter() {
            for index in rules_for(self.egress.as_deref(), name) {
                self.learned.insert((index, address), (), until);
            }
        }
    }

    pub fn on_opened_to_vm(&mut self, now: Duration, flow: Flow) {
        self.opened.insert(flow, (), now + FOR_EVER);
    }

    pub fn on_packet_from_vm(&mut self, now: Duration, flow: Flow, is_opening: bool) {
        if is_opening {
            self.opened.remove(&flow, now);
        }
        // The rules may no longer list a connection when the guest next answers on it.
        if is_opening || !self.is_listed(now, flow) {
            // One lifetime for all, or old connections would keep new datagrams out of a full table.
            self.answerable.insert(flow, (), now + FOR_EVER);
        }
    }

    pub fn on_guard(&mut self, guard: Guard) {
        (self.guard, self.guard_is_current) = (Some(guard), true);
    }

    pub fn on_daemon_lost(&mut self) {
        self.guard_is_current = false;
    }
}

/// The indexes of the rules that allow a name.
fn rules_for(rules: Option<&[EgressRule]>, name: &str) -> impl Iterator<Item = usize> {
    rules.into_iter().flatten().enumerate().filter(move |(_, rule)| names(rule, name)).map(|(index, _)| index)
}

fn names(rule: &EgressRule, name: &str) -> bool {
    match &rule.hosts {
        EgressHosts::Addresses(_) => false,
        EgressHosts::Name(allowed) => name == allowed,
        EgressHosts::Suffix(suffix) => name.ends_with(suffix),
    }
}

#[cfg(test)]
impl Memory {
    /// The value in the fixture of a move.
    pub fn example(answerable: Flow, opened: Flow) -> Memory {
        let address = Ipv4Addr::new(192, 0, 2, 2);
        Memory {
            guard: Some(Guard { addresses: [address].into(), ports: [7_400].into() }),
            resolved: vec![("db.test".into(), address, 1_000)],
            answerable: vec![answerable],
            opened: vec![opened],
        }
    }
}
