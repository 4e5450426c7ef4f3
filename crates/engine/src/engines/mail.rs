//! What the first engine and the others tell each other. The others never talk among themselves.

use std::collections::BTreeMap;

use base::limits::REQUEST_DEADLINE_MAX;
use base::{GroupId, Mono, SessionId};
use metadata::Metadata;
use wire::Gossip;

use super::EngineId;
use super::gathering::Gathering;
use crate::core::{NodeCore, Stage};
use crate::origin::Origin;
use crate::requests::Client;
use crate::{Effect, LeaderInfo, Outcome, Reply, Request, Target};

/// From one engine to another. None is lost, and those of one sender keep their order.
#[derive(Clone, Debug, PartialEq)]
pub struct Mail(Box<Letter>);

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "it travels in a box")]
pub(crate) enum Letter {
    /// From the first. `changed`: in more than keys.
    Tables {
        metadata: Metadata,
        standing: Standing,
        changed: bool,
    },
    /// Exactly one answer follows, by the deadline.
    Ask {
        id: u64,
        deadline: Mono,
        target: Target,
        request: Request,
    },
    Answer {
        id: u64,
        outcome: Outcome,
    },
    /// To the first, which alone tells clients who leads.
    Leaders(Vec<LeaderInfo>),
    /// To the first: a replica is gone from this node.
    Removed(GroupId),
    /// To the first, which alone gossips. It passes each on once, so that nobody speaks for an engine that stands still.
    Gossip(Gossip),
}

/// How this process stands in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The tables were current once.
    current: bool,
    session: Option<SessionId>,
}

/// What an engine knows of the others.
#[derive(Default)]
pub(crate) struct Siblings {
    /// As the first has told it.
    standing: Standing,
    /// Index of the tables that were told last; `None`: none yet.
    told: Option<u64>,
    /// The tables have changed in more than keys since then.
    pub changed: bool,
    /// Changes of keys are told with the next flush.
    pub keys_due: bool,
    /// This engine, which is not the first, has read its journal.
    recovered: bool,
    /// Requests that other engines carry out for the first.
    delegated: BTreeMap<u64, (Origin, Gathering)>,
    next_id: u64,
    /// The engine of volumes has been started.
    runs_volumes: bool,
    /// Engines whose disk is full, or that cannot lead for another reason.
    unfit: BTreeMap<EngineId, bool>,
}

impl Siblings {
    pub fn any_is_unfit(&self) -> bool {
        self.unfit.values().any(|unfit| *unfit)
    }
}

impl NodeCore {
    pub(crate) fn is_first(&self) -> bool {
        self.config.engine == EngineId::FIRST
    }

    /// Whether this engine has the node's replica of a group, if there is one.
    pub(crate) fn owns(&self, group: GroupId) -> bool {
        self.config.engines.of_group(group) == self.config.engine
    }

    /// Whether the tables were current once in this process.
    pub(crate) fn tables_are_current(&self) -> bool {
        if self.is_first() { self.local.vms.is_current() } else { self.siblings.standing.current }
    }

    pub(crate) fn mail(&mut self, to: EngineId, letter: Letter) {
        self.effects.push(Effect::Mail { to, mail: Mail(Box::new(letter)) });
    }

    pub(crate) fn on_mail(&mut self, from: EngineId, mail: Mail) {
        match *mail.0 {
            Letter::Tables { metadata, standing, changed } => self.take_tables(metadata, standing, changed),
            Letter::Ask { id, deadline, target, request } => {
                self.admit(Client::Engine(from, id), deadline, target, request);
            }
            Letter::Answer { id, outcome } if self.is_first() => self.gather(id, outcome),
            // The first has tried again as often as that was safe.
            Letter::Answer { id, outcome } => self.finish(id, outcome),
            Letter::Leaders(changed) => changed.into_iter().for_each(|info| self.hear_of_leader(info)),
            Letter::Removed(group) => self.hear_of_removal(group),
            Letter::Gossip(gossip) => {
                // A guest that overloads its volume must not cost topics and keys their majority.
                self.siblings
                    .unfit
                    .insert(from, gossip.disk_full == Some(true) && from != self.config.engines.volumes());
                if let Some(lagging) = gossip.lagging {
                    self.controllers.lag.on_engine_report(from, lagging);
                }
                if !gossip.leaders.is_empty() {
                    self.tell_peers(gossip.leaders);
                }
            }
        }
    }

    /// The running engines for which this one speaks.
    fn other_engines(&self) -> Vec<EngineId> {
        let volumes = self.siblings.runs_volumes.then(|| self.config.engines.volumes());
        self.config.engines.all().skip(1).chain(volumes).filter(|_| self.is_first()).collect()
    }

    // ---- Tables ----

    /// Tells the other engines what is new in the tables.
    pub(crate) fn share_tables(&mut self) {
        let standing = Standing { current: self.local.vms.is_current(), session: self.local.session.id() };
        let (siblings, applied) = (&mut self.siblings, self.replicas.metadata.applied);
        let changed = std::mem::take(&mut siblings.changed) || siblings.standing != standing || siblings.told.is_none();
        if changed || std::mem::take(&mut siblings.keys_due) && siblings.told != Some(applied) {
            (siblings.standing, siblings.told) = (standing, Some(applied));
            let mut volumes = self.replicas.metadata.partitions.range(GroupId::of_volume(0)..);
            siblings.runs_volumes = siblings.runs_volumes
                || self.config.has_volume_journal
                || changed && volumes.any(|(_, record)| record.replica_on(self.config.me.node).is_some());
            for engine in self.other_engines() {
                self.mail(engine, Letter::Tables { metadata: self.replicas.metadata.clone(), standing, changed });
            }
        }
    }

    fn take_tables(&mut self, metadata: Metadata, standing: Standing, changed: bool) {
        (self.siblings.standing, self.siblings.told) = (standing, Some(metadata.applied));
        self.local.session.adopt(standing.session);
        self.peers.follow(&self.replicas.metadata.nodes, &metadata);
        self.replicas.metadata.replace(metadata);
        self.partitions_due |= changed;
        self.run_if_ready();
    }

    /// An engine without `__meta` has read its journal.
    pub(crate) fn recovered_partitions(&mut self) {
        self.siblings.recovered = true;
        self.run_if_ready();
    }

    fn run_if_ready(&mut self) {
        if self.stage == Stage::Recovering && self.siblings.recovered && self.siblings.told.is_some() {
            self.stage = Stage::Running;
            self.partitions_due = true;
        }
    }

    // ---- Requests ----

    /// The other engine that has to carry a request out.
    pub(crate) fn engine_elsewhere(&self, request: &Request) -> Option<EngineId> {
        let engine = self.config.engines.of_group(request.group()?);
        let runs = engine != self.config.engines.volumes() || self.siblings.runs_volumes;
        (self.is_first() && engine != EngineId::FIRST && runs).then_some(engine)
    }

    /// Answers for the whole node, with this engine's reply and those of the others.
    pub(crate) fn answer_for_all(&mut self, origin: Origin, request: &Request, own: Reply) {
        let others = self.other_engines();
        match others.is_empty() {
            true => self.answer(origin, Ok(own)),
            false => self.ask_engines(origin, &others, request, Some(own)),
        }
    }

    pub(crate) fn ask_engines(&mut self, origin: Origin, engines: &[EngineId], request: &Request, own: Option<Reply>) {
        let deadline = self.deadline_of(origin).unwrap_or(self.now.mono.plus(REQUEST_DEADLINE_MAX));
        self.siblings.next_id += 1;
        let id = self.siblings.next_id;
        self.siblings.delegated.insert(id, (origin, Gathering::new(request, engines.len(), own)));
        for engine in engines {
            self.mail(*engine, Letter::Ask { id, deadline, target: Target::Here, request: request.clone() });
        }
    }

    fn gather(&mut self, id: u64, outcome: Outcome) {
        let Some((origin, gathering)) = self.siblings.delegated.get_mut(&id) else { return };
        if let Some(outcome) = gathering.add(outcome) {
            let origin = *origin;
            self.siblings.delegated.remove(&id);
            self.answer(origin, outcome);
        }
    }

    // ---- Leaders ----

    /// Tells the first engine who leads this one's groups.
    pub(crate) fn share_leaders(&mut self, mut changed: Vec<LeaderInfo>) {
        changed.retain(|info| self.owns(info.group));
        if !changed.is_empty() {
            self.mail(EngineId::FIRST, Letter::Leaders(changed));
        }
    }

    fn hear_of_leader(&mut self, LeaderInfo { group, leader, term }: LeaderInfo) {
        if leader != Some(self.me()) && self.leaders.leader(group) == Some(self.me()) {
            self.leaders.unlearn(group, term);
        }
        self.leaders.learn(group, term, leader);
    }

    fn hear_of_removal(&mut self, group: GroupId) {
        if !self.replicas.metadata.partitions.contains_key(&group) {
            self.forget_leader(group);
        } else if self.leaders.leader(group) == Some(self.me()) {
            self.leaders.unlearn(group, self.leaders.term(group));
        }
    }
}
