//! Connections as `transport` keeps them: each node sends on those that it has dialled, and the crate `dialling` decides when.
//! Handshakes and frames take CPU time on both sides, and a connection ends when an answer is too late.

use base::{Incarnation, Mesh, Millis, NodeId};
use dialling::{Dialler, Patience, UNUSED_MAX};
use engine::Event;
use wire::{Member, PeerMessage};

use super::cluster::{Cluster, Happening};
use super::cpu::{BACKLOG_MAX, FRAME, HANDSHAKE};
use super::turnstile::Handshake;
use crate::queue::NodeIx;
use crate::time::{Nanos, ms, us};

const LATENCY: Nanos = us(200);
/// In a full mesh, each connection opens so many TCP connections at once.
const LANES: u64 = 4;
/// Messages wait so long for a connection, except for those that it was dialled for.
const QUEUE_WITHOUT_CONNECTION: Nanos = ms(1_000);

/// From one node to another.
pub struct Link {
    dialler: Dialler,
    state: State,
    /// Counts the states, so that the events of earlier ones are ignored.
    epoch: u64,
    patience: Patience,
    waiting: Vec<PeerMessage>,
    lost_at: Option<Nanos>,
    used_at: Nanos,
    /// The process that has answered last.
    answered_by: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Dormant,
    AwaitingTurn,
    Dialling {
        since: Nanos,
    },
    /// The peer is dialled again if it has been needed since then.
    Pausing {
        needed_since: Nanos,
    },
    Up {
        since: Nanos,
    },
}

impl Link {
    pub fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    fn enter(&mut self, state: State) -> u64 {
        (self.state, self.epoch) = (state, self.epoch + 1);
        self.epoch
    }
}

pub enum LinkEvent {
    /// At the called node: the first packet of an attempt.
    Call { caller_boot: u64, epoch: u64 },
    /// At the called node.
    Frame { caller_boot: u64, epoch: u64, sent: Nanos, messages: Vec<PeerMessage> },
    /// At the caller, for the state with that epoch.
    Own { epoch: u64, step: Step },
}

pub enum Step {
    Answer { boot: u64, is_known: bool },
    Connected { boot: u64 },
    TimedOut,
    Lost,
    PauseOver,
    MayBeUnused,
}

impl Cluster<'_> {
    pub fn mesh(&self, ix: NodeIx) -> Mesh {
        Mesh::of(self.machines[ix].node.members.len())
    }

    fn link(&mut self, ix: NodeIx, peer: NodeIx) -> &mut Link {
        let mesh = self.mesh(ix);
        let random = &mut self.random;
        self.machines[ix].links.entry(peer).or_insert_with(|| {
            let dialler = Dialler::new(random.next_u64());
            let patience = dialler.patience(mesh);
            let state = State::Dormant;
            Link {
                dialler,
                state,
                epoch: 0,
                patience,
                waiting: Vec::new(),
                lost_at: None,
                used_at: 0,
                answered_by: None,
            }
        })
    }

    fn step_at(&mut self, at: Nanos, (ix, peer): (NodeIx, NodeIx), epoch: u64, step: Step) {
        self.schedule(at, ix, Happening::Link(peer, LinkEvent::Own { epoch, step }));
    }

    fn knows(&self, ix: NodeIx, id: NodeId) -> bool {
        self.machines[ix].node.members.binary_search_by_key(&id, |member| member.node).is_ok()
    }

    pub fn set_members(&mut self, ix: NodeIx, members: Vec<Member>) {
        self.machines[ix].node.members = members;
        if self.mesh(ix) == Mesh::Full {
            let members = &self.machines[ix].node.members;
            let peers: Vec<NodeIx> =
                members.iter().filter_map(|member| self.places.get(&member.node).copied()).collect();
            peers.into_iter().filter(|peer| *peer != ix).for_each(|peer| self.need(ix, peer));
        }
    }

    fn need(&mut self, ix: NodeIx, peer: NodeIx) {
        let now = self.queue.now;
        let link = self.link(ix, peer);
        link.used_at = now;
        if link.state == State::Dormant {
            self.dial(ix, peer);
        }
    }

    pub fn send(&mut self, ix: NodeIx, to: NodeId, messages: Vec<PeerMessage>) {
        let Some(peer) = self.places.get(&to).copied().filter(|_| self.knows(ix, to)) else { return };
        self.need(ix, peer);
        let now = self.queue.now;
        let link = self.link(ix, peer);
        if link.is_up() {
            self.transmit(ix, peer, messages);
        } else if link.lost_at.is_none_or(|at| now < at + QUEUE_WITHOUT_CONNECTION) {
            link.waiting.extend(messages);
        }
    }

    fn transmit(&mut self, ix: NodeIx, peer: NodeIx, messages: Vec<PeerMessage>) {
        let sent = self.queue.now;
        let caller_boot = self.machines[ix].node.boot;
        let link = self.link(ix, peer);
        let epoch = link.epoch;
        let idle = ms(link.patience.idle.0);
        let answered_by = link.answered_by;
        self.machines[ix].frames_sent += 1;
        if self.machines[ix].cpu.backlog(sent) > idle {
            return self.step_at(sent + idle, (ix, peer), epoch, Step::Lost);
        }
        let arrives = self.spend(ix, FRAME) + LATENCY;
        if answered_by == Some(self.machines[peer].node.boot) {
            self.schedule(arrives, peer, Happening::Link(ix, LinkEvent::Frame { caller_boot, epoch, sent, messages }));
        }
    }

    fn dial(&mut self, ix: NodeIx, peer: NodeIx) {
        self.link(ix, peer).enter(State::AwaitingTurn);
        self.line_up(ix, Handshake::Dial { peer });
    }

    pub fn dial_in_turn(&mut self, ix: NodeIx, peer: NodeIx) {
        let now = self.queue.now;
        let mesh = self.mesh(ix);
        let caller_boot = self.machines[ix].node.boot;
        let link = self.link(ix, peer);
        link.patience = link.dialler.patience(mesh);
        let epoch = link.enter(State::Dialling { since: now });
        let limit = ms(link.patience.handshake.0);
        self.step_at(now + limit, (ix, peer), epoch, Step::TimedOut);
        if self.machines[ix].cpu.backlog(now) < limit {
            self.handshakes += 1;
            let arrives = self.spend(ix, HANDSHAKE / 4) + LATENCY;
            self.schedule(arrives, peer, Happening::Link(ix, LinkEvent::Call { caller_boot, epoch }));
        }
    }

    pub fn answer_call(&mut self, ix: NodeIx, peer: NodeIx, caller_boot: u64, epoch: u64) {
        let is_known = self.knows(ix, self.machines[peer].node.id());
        let step = Step::Answer { boot: self.machines[ix].node.boot, is_known };
        let arrives = self.spend(ix, HANDSHAKE) + LATENCY;
        self.queue.at(arrives, (peer, caller_boot, Happening::Link(ix, LinkEvent::Own { epoch, step })));
    }

    /// A machine has lost power. Those that are connected to it notice after their idle timeout.
    pub fn lose_links_to(&mut self, peer: NodeIx) {
        for ix in 0..self.machines.len() {
            if let Some(link) = self.machines[ix].links.get(&peer).filter(|link| link.is_up()) {
                self.step_at(self.queue.now + ms(link.patience.idle.0), (ix, peer), link.epoch, Step::Lost);
            }
        }
    }

    pub fn on_link(&mut self, ix: NodeIx, peer: NodeIx, event: LinkEvent) {
        let now = self.queue.now;
        let is_listening = self.machines[ix].node.core.is_some() && self.machines[ix].cpu.backlog(now) < BACKLOG_MAX;
        let from = self.machines[peer].node.id();
        match event {
            LinkEvent::Call { caller_boot, epoch } if is_listening => {
                self.line_up(ix, Handshake::Call { peer, caller_boot, epoch });
            }
            LinkEvent::Call { .. } => {}
            LinkEvent::Frame { caller_boot, epoch, sent, messages } => {
                let handled = if is_listening { self.spend(ix, FRAME) } else { Nanos::MAX };
                let link = self.machines[peer].links.get(&ix).filter(|_| self.machines[peer].node.boot == caller_boot);
                let Some(link) = link.filter(|link| link.epoch == epoch) else { return };
                let given_up = sent + ms(link.patience.idle.0);
                if handled > given_up {
                    return self.step_at(given_up, (peer, ix), epoch, Step::Lost);
                }
                let is_gossip = messages.iter().all(|message| matches!(message, PeerMessage::Gossip(_)));
                let arrival =
                    if is_gossip && self.mesh(ix) == Mesh::Sparse { Happening::Gossip } else { Happening::Input };
                self.schedule(handled, ix, arrival(Box::new(Event::Peer { from, messages })));
            }
            LinkEvent::Own { epoch, step } if self.link(ix, peer).epoch == epoch => self.take_step(ix, peer, step),
            LinkEvent::Own { .. } => {}
        }
    }

    fn take_step(&mut self, ix: NodeIx, peer: NodeIx, step: Step) {
        let now = self.queue.now;
        let mesh = self.mesh(ix);
        let Link { epoch, state, used_at, .. } = *self.link(ix, peer);
        match step {
            Step::Answer { boot, is_known: true } => {
                let done = self.spend(ix, HANDSHAKE - HANDSHAKE / 4);
                self.step_at(done, (ix, peer), epoch, Step::Connected { boot });
            }
            Step::Answer { is_known: false, .. } => self.give_up_attempt(ix, peer, Dialler::came_early),
            Step::Connected { boot } if boot == self.machines[peer].node.boot => self.connect(ix, peer, boot),
            Step::Connected { .. } => {}
            Step::TimedOut => {
                let boot = self.machines[peer].node.boot;
                let link = self.link(ix, peer);
                if link.dialler.starts_afresh(mesh, link.answered_by.is_some_and(|known| known != boot)) {
                    self.lose(peer, ix);
                }
                self.give_up_attempt(ix, peer, Dialler::failed);
            }
            Step::Lost => {
                self.lose(ix, peer);
                self.lose(peer, ix);
            }
            Step::PauseOver
                if mesh == Mesh::Full || matches!(state, State::Pausing { needed_since } if used_at > needed_since) =>
            {
                self.dial(ix, peer);
            }
            Step::MayBeUnused if mesh == Mesh::Full || now < used_at + ms(UNUSED_MAX.0) => {
                let again = if mesh == Mesh::Full { now } else { used_at } + ms(UNUSED_MAX.0);
                self.step_at(again, (ix, peer), epoch, Step::MayBeUnused);
            }
            Step::PauseOver | Step::MayBeUnused => {
                let link = self.link(ix, peer);
                if link.is_up() {
                    link.dialler.hung_up();
                }
                link.enter(State::Dormant);
                (link.lost_at, link.waiting) = (None, Vec::new());
            }
        }
    }

    fn connect(&mut self, ix: NodeIx, peer: NodeIx, boot: u64) {
        let now = self.queue.now;
        let link = self.link(ix, peer);
        let is_stale = link.lost_at.take().is_some_and(|at| now > at + 2 * QUEUE_WITHOUT_CONNECTION);
        let waiting = std::mem::take(&mut link.waiting);
        link.answered_by = Some(boot);
        let epoch = link.enter(State::Up { since: now });
        self.step_at(now + ms(UNUSED_MAX.0), (ix, peer), epoch, Step::MayBeUnused);
        self.tell(ix, Event::PeerUp { node: self.machines[peer].node.id(), incarnation: Incarnation(boot) });
        if !waiting.is_empty() && !is_stale {
            self.transmit(ix, peer, waiting);
        }
        if self.mesh(ix) == Mesh::Full {
            self.handshakes += LANES;
            self.spend(ix, LANES * HANDSHAKE);
            self.spend(peer, LANES * HANDSHAKE);
        }
        // The call tells the other node that this one is there, and which process it is.
        let own_boot = self.machines[ix].node.boot;
        let Some(back) = self.machines[peer].links.get(&ix) else { return };
        match back.state {
            State::Up { .. } if back.answered_by != Some(own_boot) => self.lose(peer, ix),
            State::Dialling { since } if now > since + ms(back.patience.undisturbed.0) => self.dial(peer, ix),
            State::Pausing { .. } => self.step_at(now, (peer, ix), back.epoch, Step::PauseOver),
            _ => {}
        }
    }

    fn give_up_attempt(&mut self, ix: NodeIx, peer: NodeIx, pause: fn(&mut Dialler, Mesh) -> Millis) {
        let now = self.queue.now;
        let mesh = self.mesh(ix);
        let link = self.link(ix, peer);
        let State::Dialling { since } = link.state else { return };
        link.lost_at.get_or_insert(now);
        if now >= link.used_at + QUEUE_WITHOUT_CONNECTION {
            link.waiting.clear();
        }
        let needed_since = if link.waiting.is_empty() { since } else { 0 };
        let epoch = link.enter(State::Pausing { needed_since });
        let pause = pause(&mut link.dialler, mesh);
        self.step_at(now + ms(pause.0), (ix, peer), epoch, Step::PauseOver);
        if mesh == Mesh::Sparse {
            self.tell(ix, Event::PeerDown { node: self.machines[peer].node.id() });
        }
    }

    /// Ends the connection, if there is one.
    fn lose(&mut self, ix: NodeIx, peer: NodeIx) {
        let now = self.queue.now;
        let mesh = self.mesh(ix);
        let Some(link) = self.machines[ix].links.get_mut(&peer) else { return };
        let State::Up { since } = link.state else { return };
        link.lost_at = Some(now);
        let pause = link.dialler.lost(mesh, Millis((now - since) / ms(1)));
        let epoch = link.enter(State::Pausing { needed_since: now.saturating_sub(ms(link.patience.idle.0)) });
        self.step_at(now + ms(pause.0), (ix, peer), epoch, Step::PauseOver);
        self.tell(ix, Event::PeerDown { node: self.machines[peer].node.id() });
    }
}
