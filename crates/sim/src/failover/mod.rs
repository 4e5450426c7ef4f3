//! VMs that fail over: a user who runs three services, their consoles, and outages that outlast a lease.
//! The shims are part of [`crate::vmhost::VmHost`]: a guest executes until its deadline, whether its node's process lives or not.

mod checks;
mod guests;
mod outages;

use std::collections::BTreeMap;

use base::{GroupId, VmEpoch};
use compute::{
    CONSOLE_PRODUCER_EPOCH, Policy, Restart, VmDesired, VmOptions, VmPhase, VmRecord, VmSpec, console_producer,
};
use engine::{Acks, Produce, Request, Target};
use metadata::{Command, Metadata, console_topic};
use stream::{ProducerStamp, Record, encode_batch};

use self::outages::{Promise, Trap};
use crate::queue::Ev;
use crate::requests::{CommandKind, Owner, What};
use crate::time::{Nanos, ms};
use crate::world::World;

const SERVICES: [&str; 3] = ["service-a", "service-b", "service-c"];
const STEP: Nanos = ms(100);

/// See the module.
#[derive(Default)]
pub struct Failover {
    outages: u64,
    /// When the present outage ends.
    until: Nanos,
    trap: Option<Trap>,
    promise: Option<Promise>,
    /// Console lines so far.
    lines: u32,
    /// The epoch of the last line of each console.
    consoles: BTreeMap<GroupId, VmEpoch>,
    guests: guests::Guests,
}

fn spec(memory_mib: u64, failover: bool) -> VmSpec {
    let policy = Policy { failover, restart: Restart::Always, spread: Some("services".into()), ..Policy::default() };
    let options = Some(Box::new(VmOptions { policy, ..VmOptions::default() }));
    VmSpec { cpus: 1, memory_mib, image: "minimal".into(), node: None, options }
}

fn is_service(vm: &VmRecord) -> bool {
    SERVICES.contains(&vm.name.as_str()) && vm.service.is_some()
}

impl World {
    /// What user, guests and outages do next.
    pub fn failover_step(&mut self) {
        if self.finale.began.is_some() {
            self.failover.trap = None;
            return self.nodes.iter_mut().filter(|it| it.retired).for_each(|it| it.host.crash());
        }
        self.queue.after(STEP, Ev::Failover);
        let Some(state) = self.checks.commands.last().cloned() else { return };
        self.check_promise(&state);
        self.write_consoles(&state);
        self.guests_step(&state);
        self.next_outage(&state);
        if let Some(command) = self.next_wish(&state)
            && let Some(node) = self.some_running()
        {
            let (leader, what) = (Target::Leader(GroupId::META), What::Command(CommandKind::Other));
            self.ask(Owner::Operator, node, leader, Request::Command(command), what, ms(1_000));
        }
    }

    fn next_wish(&mut self, state: &Metadata) -> Option<Command> {
        let name = SERVICES[self.random.below(SERVICES.len() as u64) as usize].to_owned();
        let Some(vm) = state.vm(&name) else { return Some(Command::CreateVm { name, spec: spec(128, true) }) };
        if vm.desired == VmDesired::Stopped || vm.phase == VmPhase::Failed {
            return Some(Command::StartVm { name });
        }
        let acts = match self.failover.trap {
            Some(Trap::CutOffAtStart) => true,
            // A new start would get a new lease, and spoil the moment.
            Some(_) => false,
            None => self.failover.outages > 0 && self.failover.promise.is_none() && self.random.chance(25_000),
        };
        if !acts {
            return None;
        }
        Some(match self.random.below(6) {
            0 => Command::DeleteVm { name },
            1 => Command::StopVm { name },
            _ => Command::UpdateVm {
                vm: vm.id,
                revision: vm.revision(),
                spec: spec(vm.spec.memory_mib + 1, self.random.chance(700_000)),
                stay_on: vm.assignment.map(|at| at.node).filter(|_| self.random.chance(700_000)),
            },
        })
    }

    /// Paused guests write too: that stands for lines that were still waiting.
    fn write_consoles(&mut self, state: &Metadata) {
        let hosts = self.nodes.iter().filter(|it| it.runs() && it.recovered);
        let guests = hosts.flat_map(|it| it.host.running().iter().map(|(vm, (epoch, _))| (it.ix, *vm, *epoch)));
        for (node, vm, epoch) in guests.collect::<Vec<_>>() {
            let vm = state.vms.get(&vm).filter(|vm| is_service(vm) && self.random.chance(100_000));
            let Some(topic) = vm.and_then(|vm| state.topics.get(&console_topic(&vm.name))) else { continue };
            let group = topic.partitions[0];
            self.failover.lines += 1;
            self.failover.consoles.entry(group).or_default();
            let id = console_producer(epoch, self.failover.lines);
            let stamp = ProducerStamp { id, epoch: CONSOLE_PRODUCER_EPOCH, base_sequence: 0 };
            let timestamp = self.nodes[node].now(self.queue.now).wall.0;
            let line = Record { key: None, value: Some("line".into()), headers: Vec::new(), timestamp };
            let batches = vec![encode_batch(&[line], Some(stamp)).expect("one short record is a batch")];
            let request = Request::Produce(Produce { group, acks: Acks::All, batches });
            self.ask(Owner::Nemesis, node, Target::Leader(group), request, What::Other, ms(3_000));
        }
    }

    pub fn count(&mut self, what: &'static str) {
        *self.stats.applications.entry(what).or_default() += 1;
    }
}
