//! The machines of a large cluster, and the driver of their cores.

use std::collections::BTreeMap;

use base::limits::{self, EVENTS_PER_FLUSH_MAX};
use base::{GroupId, NodeId, RequestId, SplitMix64, hash64};
use compute::VmReport;
use engine::{CoreConfig, Density, Effect, Engines, Event, Reply, Request, RequestError, Target};
use journal::OpId;
use multiraft::Role;

use super::cpu::{self, Cpu};
use super::joins::Joins;
use super::links::{Link, LinkEvent};
use super::turnstile::{Direction, Turnstile};
use crate::check::Violation;
use crate::engines::Process;
use crate::node::{SimNode, Stage};
use crate::queue::{NodeIx, Queue};
use crate::time::{Nanos, ms, us};

const TICK: Nanos = ms(25);
const PACK_DISK_EVERY: Nanos = ms(1_000);

/// What happens to one process. It is forgotten if that process has ended.
pub enum Happening {
    Tick,
    Wake,
    PackDisk,
    Input(Box<Event>),
    Gossip(Box<Event>),
    Disk(OpId),
    Vm(VmReport),
    Link(NodeIx, LinkEvent),
    Join,
    TurnOver(Direction),
}

pub struct Machine {
    pub node: SimNode,
    pub cpu: Cpu,
    /// The connections that it dials.
    pub links: BTreeMap<NodeIx, Link>,
    /// One for each [`Direction`].
    pub turnstiles: [Turnstile; 2],
    /// In a sparse mesh, gossip waits for the next tick.
    pub gossip: Vec<Event>,
    pub frames_sent: u64,
    pub leads_meta: bool,
}

/// See the module.
pub struct Cluster<'a> {
    pub seed: u64,
    pub queue: Queue<(NodeIx, u64, Happening)>,
    pub machines: Vec<Machine>,
    pub places: BTreeMap<NodeId, NodeIx>,
    pub joins: Joins,
    pub random: SplitMix64,
    pub replies: BTreeMap<RequestId, Result<Reply, RequestError>>,
    last_request: u64,
    pub meta_elections: u64,
    pub handshakes: u64,
    /// Real time, by `stopwatch`, of the longest turn of a core that led `__meta`.
    pub longest_turn: Nanos,
    stopwatch: &'a dyn Fn() -> Nanos,
    pub violation: Option<Violation>,
}

impl<'a> Cluster<'a> {
    pub fn new(seed: u64, nodes: usize, stopwatch: &'a dyn Fn() -> Nanos) -> Self {
        let machine = |ix| Machine {
            node: SimNode::new(ix, seed),
            cpu: Cpu::for_cluster_of(nodes),
            links: BTreeMap::new(),
            turnstiles: Default::default(),
            gossip: Vec::new(),
            frames_sent: 0,
            leads_meta: false,
        };
        Cluster {
            seed,
            queue: Queue::default(),
            machines: (0..nodes).map(machine).collect(),
            places: [(NodeId(1), 0)].into(),
            joins: Joins::default(),
            random: SplitMix64::new(hash64(&[seed, 90])),
            replies: BTreeMap::new(),
            last_request: 0,
            meta_elections: 0,
            handshakes: 0,
            longest_turn: 0,
            stopwatch,
            violation: None,
        }
    }

    pub fn fail(&mut self, invariant: &'static str, detail: String) {
        self.violation.get_or_insert(Violation { invariant, at: self.queue.now, detail });
    }

    /// Schedules something for the process that runs on a machine now.
    pub fn schedule(&mut self, at: Nanos, ix: NodeIx, what: Happening) {
        self.queue.at(at, (ix, self.machines[ix].node.boot, what));
    }

    /// Spends CPU time on a machine. Returns when that work is done.
    pub fn spend(&mut self, ix: NodeIx, cost: Nanos) -> Nanos {
        self.machines[ix].cpu.spend(self.queue.now, cost)
    }

    pub fn running(&self) -> impl Iterator<Item = (&SimNode, &Process)> {
        self.machines.iter().filter_map(|machine| Some((&machine.node, machine.node.core.as_ref()?)))
    }

    pub fn start(&mut self, ix: NodeIx) {
        let now = self.queue.now;
        let node = &mut self.machines[ix].node;
        node.boot += 1;
        let Some(drawn) = node.config(self.seed, Engines::ONE) else { return };
        let config = CoreConfig {
            segment_bytes: limits::WAL_SEGMENT_BYTES,
            sector_bytes: journal::BLOCK_BYTES,
            density: Density::of(limits::WAL_SEGMENT_BYTES),
            checkpoint_entries: limits::META_CHECKPOINT_ENTRIES,
            checkpoint_keep_entries: limits::META_CHECKPOINT_KEEP_ENTRIES,
            checkpoint_part_bytes: limits::CHECKPOINT_CHUNK_BYTES,
            retention_check: limits::RETENTION_CHECK,
            node_lost_after: limits::NODE_LOST_AFTER,
            observe: false,
            ..drawn
        };
        node.core = Some(Process::new(&config, node.now(now)));
        let members = std::mem::take(&mut node.members);
        let (ended, _) = node.host.adopt();
        ended.into_iter().for_each(|report| self.tell(ix, Event::Vm(report)));
        self.set_members(ix, members);
        let first_tick = now + self.random.below(TICK);
        self.schedule(first_tick, ix, Happening::Tick);
        self.schedule(first_tick, ix, Happening::PackDisk);
    }

    pub fn cut_power(&mut self, ix: NodeIx) {
        let machine = &mut self.machines[ix];
        machine.node.stop();
        machine.node.disk.crash();
        machine.node.host.crash();
        machine.links.clear();
        machine.turnstiles = Default::default();
        machine.gossip.clear();
        machine.cpu.reset();
        machine.leads_meta = false;
        self.lose_links_to(ix);
    }

    /// The reply will be in `replies`, unless the process ends first.
    pub fn ask(&mut self, ix: NodeIx, target: Target, request: Request) -> RequestId {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        let deadline = self.machines[ix].node.now(self.queue.now).mono.plus(limits::REQUEST_DEADLINE_DEFAULT);
        self.tell(ix, Event::Request { id, deadline, target, request });
        id
    }

    pub fn tell(&mut self, ix: NodeIx, event: Event) {
        let node = &mut self.machines[ix].node;
        if node.core.is_some() {
            node.inbox.push_back(event);
            self.wake_soon(ix);
        }
    }

    fn wake_soon(&mut self, ix: NodeIx) {
        if !std::mem::replace(&mut self.machines[ix].node.awake, true) {
            // What comes in the meantime shares the turn. A busy machine takes more at once.
            let wait = us(20) + self.machines[ix].cpu.backlog(self.queue.now).min(ms(10));
            self.schedule(self.queue.now + wait, ix, Happening::Wake);
        }
    }

    pub fn run_for(&mut self, span: Nanos) {
        let end = self.queue.now + span;
        // This belongs to no process, and makes sure that the time comes.
        self.queue.at(end, (0, u64::MAX, Happening::Wake));
        while self.violation.is_none()
            && let Some((ix, boot, what)) = self.queue.pop()
            && boot != u64::MAX
        {
            if self.machines[ix].node.boot == boot {
                self.happen(ix, what);
            }
        }
    }

    fn happen(&mut self, ix: NodeIx, what: Happening) {
        match what {
            Happening::Tick => {
                let done = self.spend(ix, cpu::TICK);
                self.schedule(done.max(self.queue.now + TICK), ix, Happening::Tick);
                let Machine { node, gossip, .. } = &mut self.machines[ix];
                node.inbox.extend(gossip.drain(..).chain([Event::Tick]));
                self.turn(ix);
            }
            Happening::Wake => {
                self.machines[ix].node.awake = false;
                self.turn(ix);
            }
            Happening::PackDisk => {
                self.machines[ix].node.disk.pack();
                self.schedule(self.queue.now + PACK_DISK_EVERY, ix, Happening::PackDisk);
            }
            Happening::Input(event) => self.tell(ix, *event),
            Happening::Gossip(event) => self.machines[ix].gossip.push(*event),
            Happening::Disk(op) => {
                if let Some(result) = self.machines[ix].node.disk.complete(op) {
                    self.tell(ix, Event::Disk { op, result });
                }
            }
            Happening::Vm(report) => {
                if self.machines[ix].node.host.speak(&report) {
                    self.tell(ix, Event::Vm(report));
                }
            }
            Happening::Link(peer, event) => self.on_link(ix, peer, event),
            Happening::TurnOver(direction) => self.next_turn(ix, direction),
            Happening::Join => self.try_to_join(ix),
        }
    }

    fn turn(&mut self, ix: NodeIx) {
        let machine = &mut self.machines[ix];
        let node = &mut machine.node;
        let began = machine.leads_meta.then(self.stopwatch);
        let now = node.now(self.queue.now);
        let Some(core) = &mut node.core else { return };
        let count = node.inbox.len().min(EVENTS_PER_FLUSH_MAX);
        node.inbox.drain(..count).for_each(|event| core.handle(now, event));
        let effects = core.flush(now);
        if let Some(began) = began {
            self.longest_turn = self.longest_turn.max((self.stopwatch)() - began);
        }
        if core.has_more() || !node.inbox.is_empty() {
            self.wake_soon(ix);
        }
        drop(base::simulation::take_marks());
        effects.into_iter().for_each(|effect| self.carry_out(ix, effect));
    }

    fn carry_out(&mut self, ix: NodeIx, effect: Effect) {
        let now = self.queue.now;
        let node = &mut self.machines[ix].node;
        match effect {
            Effect::Disk(op) => {
                let id = op.id;
                match node.disk.submit(op, now) {
                    Ok(delay) => self.schedule(now + delay, ix, Happening::Disk(id)),
                    Err(why) => self.fail("disk operations depend on completions", format!("n{ix}: {why}")),
                }
            }
            Effect::Send { to, messages, .. } => self.send(ix, to, messages),
            Effect::Reply { id, outcome } => {
                self.replies.insert(id, outcome);
                self.finish_join(id);
            }
            Effect::Leaders(changed) => {
                let has_meta = changed.iter().any(|info| info.group == GroupId::META);
                node.leaders.extend(changed.into_iter().map(|info| (info.group, info)));
                if has_meta {
                    let status = node.core.as_ref().and_then(|core| core.raft_status(GroupId::META));
                    let leads = status.is_some_and(|status| status.role == Role::Leader);
                    self.meta_elections += u64::from(leads && !self.machines[ix].leads_meta);
                    self.machines[ix].leads_meta = leads;
                }
            }
            Effect::Unreachable(nodes) => node.unreachable = nodes,
            Effect::Members { members, .. } => self.set_members(ix, members),
            Effect::Vm(action) => match node.host.act(&action) {
                Ok(reports) => reports
                    .into_iter()
                    .for_each(|(delay, report)| self.schedule(now + delay, ix, Happening::Vm(report))),
                Err(why) => self.fail("no action under a stale epoch", format!("n{ix}: {why}")),
            },
            Effect::Work(work) => {
                self.schedule(now + ms(20), ix, Happening::Input(Box::new(Event::Worked(work.carry_out()))))
            }
            Effect::Formed => node.stage = Stage::Formed,
            Effect::Fatal(why) | Effect::Departed { reason: why, .. } => {
                self.fail("no node stops by itself", format!("n{ix}: {why}"))
            }
            _ => {}
        }
    }
}
