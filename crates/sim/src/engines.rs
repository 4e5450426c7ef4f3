//! The engines of one simulated process. They are the real cores; their mail takes a random number of turns, and they share the
//! machine's disk under names of their own.

use std::collections::{BTreeMap, VecDeque};

use base::limits::TICK;
use base::{GroupId, Mono, NodeId, Now, ReplicaId, SplitMix64};
use engine::{ConsensusStats, CoreConfig, Effect, EngineId, Engines, Event, NodeCore, NodeStatus, Work, Worked};
use journal::{DiskDone, DiskOp, DiskOpKind, FileId, OpId};
use metadata::Metadata;
use multiraft::GroupStatus;

/// Numbers of files, operations and tickets have their engine in five bits from here on, which no core reaches.
const ENGINE_BITS: u32 = 56;
/// In parts per million: an engine does not look at its mail in this turn.
const MAIL_WAITS: u64 = 500_000;
/// A segment of the engine of volumes has to hold the largest write of a simulated guest.
const VOLUME_SEGMENT_BYTES_MIN: u64 = 128 << 10;

/// See the module.
pub struct Process {
    engines: Engines,
    cores: Vec<NodeCore>,
    mailboxes: Vec<VecDeque<Event>>,
    /// When each had its last tick.
    ticked: Vec<Mono>,
    random: SplitMix64,
    /// Until the engine of volumes starts: its configuration, and the events that tell it which peers are connected.
    dormant: Option<(CoreConfig, BTreeMap<NodeId, Event>)>,
}

fn tagged(number: u64, engine: EngineId) -> u64 {
    number | (engine.0 as u64) << ENGINE_BITS
}

pub(crate) fn untagged(number: u64) -> (u64, EngineId) {
    let engine = number >> ENGINE_BITS & 0x1f;
    (number & !(0x1f << ENGINE_BITS), EngineId(engine as usize))
}

/// A file of an engine as the disk calls it. Those of groups have one engine anyway.
fn on_disk(file: &mut FileId, engine: EngineId) {
    if let FileId::Wal(number)
    | FileId::Pinned(number)
    | FileId::Spare(number)
    | FileId::Witness(number)
    | FileId::Bookmark(number) = file
    {
        *number = tagged(*number, engine);
    }
}

/// An operation of an engine as the disk is to see it.
pub fn for_disk(mut kind: DiskOpKind, engine: EngineId) -> DiskOpKind {
    match &mut kind {
        DiskOpKind::List => {}
        DiskOpKind::Create { file, .. }
        | DiskOpKind::Allocate { file, .. }
        | DiskOpKind::Read { file, .. }
        | DiskOpKind::ReadRecords { file, .. }
        | DiskOpKind::Punch { file, .. }
        | DiskOpKind::Uncache { file }
        | DiskOpKind::Measure { file }
        | DiskOpKind::Patch { file, .. }
        | DiskOpKind::Write { file, .. }
        | DiskOpKind::Remove { file } => on_disk(file, engine),
        DiskOpKind::Rename { from, to } | DiskOpKind::Link { from, to } => {
            [from, to].into_iter().for_each(|file| on_disk(file, engine))
        }
    }
    kind
}

/// What the disk says, as an engine is to see it.
pub fn for_engine(done: DiskDone, engines: Engines, engine: EngineId) -> DiskDone {
    let DiskDone::Listed(mut files) = done else { return done };
    files.retain_mut(|(file, _)| match file {
        FileId::Wal(number)
        | FileId::Pinned(number)
        | FileId::Spare(number)
        | FileId::Witness(number)
        | FileId::Bookmark(number) => {
            let (own, owner) = untagged(*number);
            *number = own;
            owner == engine
        }
        FileId::Checkpoint { group, .. }
        | FileId::CheckpointTemporary { group, .. }
        | FileId::Duplicate { group, .. }
        | FileId::Archive { group, .. }
        | FileId::ArchiveTemporary { group, .. }
        | FileId::Compacted { group, .. } => engines.of_group(*group) == engine,
    });
    DiskDone::Listed(files)
}

impl Process {
    #[must_use]
    pub fn new(config: &CoreConfig, now: Now) -> Process {
        let (engines, seed) = (config.engines, config.seed);
        let of = |engine: EngineId| CoreConfig { engine, seed: seed.wrapping_add(engine.0 as u64), ..config.clone() };
        let segment_bytes = config.segment_bytes.max(VOLUME_SEGMENT_BYTES_MIN);
        Process {
            engines,
            cores: engines.all().map(|engine| NodeCore::new(of(engine), now)).collect(),
            mailboxes: vec![VecDeque::new(); engines.count() + 1],
            ticked: vec![now.mono; engines.count() + 1],
            random: SplitMix64::new(seed),
            dormant: Some((CoreConfig { segment_bytes, ..of(engines.volumes()) }, BTreeMap::new())),
        }
    }

    pub fn runs_volumes(&self) -> bool {
        self.dormant.is_none()
    }

    fn start_volumes_on_mail(&mut self, now: Now) {
        if let Some((config, connected)) =
            self.dormant.take_if(|_| !self.mailboxes[self.engines.volumes().0].is_empty())
        {
            let mut core = NodeCore::new(config, now);
            let mail = self.mailboxes[self.engines.volumes().0].pop_front();
            connected.into_values().chain(mail).for_each(|event| core.handle(now, event));
            self.cores.push(core);
        }
    }

    /// Hands an event to the engines that the real node hands it to.
    pub fn handle(&mut self, now: Now, mut event: Event) {
        let untag = |number: &mut u64| {
            let (own, engine) = untagged(*number);
            *number = own;
            engine
        };
        match (&mut self.dormant, &event) {
            (Some((_, connected)), Event::PeerUp { node, .. }) => connected.insert(*node, event.clone()),
            (Some((_, connected)), Event::PeerDown { node }) => connected.remove(node),
            _ => None,
        };
        let engine = match &mut event {
            Event::Tick => return self.tick(now),
            Event::DiskSpace { .. } | Event::PeerUp { .. } | Event::PeerDown { .. } => {
                return self.cores.iter_mut().for_each(|core| core.handle(now, event.clone()));
            }
            Event::Peer { from, messages } if self.cores.len() > 1 => {
                let shares =
                    self.cores.iter_mut().zip(self.engines.split(std::mem::take(messages), self.dormant.is_none()));
                for (core, messages) in shares.filter(|(_, messages)| !messages.is_empty()) {
                    core.handle(now, Event::Peer { from: *from, messages });
                }
                return;
            }
            Event::Disk { op, result } => {
                let engine = untag(&mut op.0);
                if let Ok(done) = result {
                    *done = for_engine(std::mem::replace(done, DiskDone::Done), self.engines, engine);
                }
                engine
            }
            Event::Image { .. } => self.engines.volumes(),
            Event::Request { target, request, .. } => self.engines.of_request(*target, request),
            Event::Answered { ticket: number, .. } | Event::Worked(Worked::Cleaned { token: number, .. }) => {
                untag(number)
            }
            _ => EngineId::FIRST,
        };
        self.cores[engine.0].handle(now, event);
    }

    /// An engine that is idle has only the ticks that it needs, as in a real node.
    fn tick(&mut self, now: Now) {
        for (core, ticked) in self.cores.iter_mut().zip(&mut self.ticked) {
            if !core.is_idle() || now.mono.since(*ticked) >= TICK {
                *ticked = now.mono;
                core.handle(now, Event::Tick);
            }
        }
    }

    /// The effects of all engines, without their mail.
    pub fn flush(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.start_volumes_on_mail(now);
        for from in (0..self.cores.len()).map(EngineId) {
            let (core, mailbox) = (&mut self.cores[from.0], &mut self.mailboxes[from.0]);
            while !mailbox.is_empty() && !self.random.chance(MAIL_WAITS / mailbox.len() as u64) {
                mailbox.pop_front().into_iter().for_each(|mail| core.handle(now, mail));
            }
            for mut effect in core.flush(now) {
                match &mut effect {
                    Effect::Mail { to, mail } => {
                        self.mailboxes[to.0].push_back(Event::Mail { from, mail: mail.clone() });
                        continue;
                    }
                    Effect::Disk(DiskOp { id: OpId(id), kind }) => {
                        *id = tagged(*id, from);
                        *kind = for_disk(std::mem::replace(kind, DiskOpKind::List), from);
                    }
                    Effect::ReadPartition { ticket: number, .. } | Effect::Work(Work::Clean { token: number, .. }) => {
                        *number = tagged(*number, from);
                    }
                    _ => {}
                }
                effects.push(effect);
            }
            // The process ends with this engine: the others get no further turn.
            if effects.iter().any(|effect| matches!(effect, Effect::Fatal(_) | Effect::Departed { .. })) {
                break;
            }
        }
        effects
    }

    pub fn has_more(&self) -> bool {
        self.cores.iter().any(NodeCore::has_more) || self.mailboxes.iter().any(|mailbox| !mailbox.is_empty())
    }

    fn of(&self, group: GroupId) -> &NodeCore {
        // An engine that does not have the group answers for one that has not started.
        self.cores.get(self.engines.of_group(group).0).unwrap_or(&self.cores[0])
    }

    pub fn metadata(&self) -> &Metadata {
        self.of(GroupId::META).metadata()
    }

    pub fn status(&self) -> NodeStatus {
        let mut status = self.cores[0].status();
        self.cores[1..].iter().for_each(|core| status.absorb(core.status()));
        status
    }

    pub fn consensus_stats(&self, listed_max: usize) -> ConsensusStats {
        let mut stats = self.cores[0].consensus_stats(listed_max);
        self.cores[1..].iter().for_each(|core| stats.absorb(core.consensus_stats(listed_max), listed_max));
        stats
    }

    pub fn raft_status(&self, group: GroupId) -> Option<GroupStatus> {
        self.of(group).raft_status(group)
    }

    pub fn replica(&self, group: GroupId) -> Option<ReplicaId> {
        self.of(group).replica(group)
    }

    pub fn log_term(&self, group: GroupId, index: u64) -> Option<u64> {
        self.of(group).log_term(group, index)
    }

    pub fn term(&self, group: GroupId) -> Option<u64> {
        self.of(group).term(group)
    }

    pub fn partition_digest(&self, group: GroupId) -> Option<(u64, u64)> {
        self.of(group).partition_digest(group)
    }

    pub fn keeps_leaderships_from(&self, node: NodeId) -> bool {
        self.cores.iter().any(|core| core.keeps_leaderships_from(node))
    }

    pub fn awaited(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.cores.iter().flat_map(NodeCore::awaited)
    }
}
