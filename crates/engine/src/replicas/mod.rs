//! Runs the replicas of one core. Their Raft groups share a journal and an archive, so one type drives them all.
//!
//! Each call reports an event. The caller then takes the resulting [`News`], in order. Entries are applied one at a
//! time, so that a request which waits for an entry sees the state right after it.

mod apply;
mod archived;
mod cache;
mod checkpoints;
mod compacted;
mod coordinating;
mod damage;
mod disk_retries;
mod group;
mod journal_io;
mod lifecycle;
mod machine;
mod outlines;
mod pacing;
mod partition;
mod produce;
mod pulls;
mod raft_io;
mod repairs;
mod replay;
mod retention;
mod scrubbing;
mod spans;
mod state_records;
mod stats;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use archive::Archive;
use base::{GroupId, Millis, NodeId, Now, ReplicaId};
use coordinator::Marker;
use journal::{Journal, JournalConfig, RecoveredGroup};
use metadata::{CommandResult, NodeRecord};
use multiraft::{MultiRaft, MultiRaftConfig, Outgoing, ReadState, RoleChange};
use wire::{Entry, PeerMessage, RaftMessage};

pub(crate) use self::archived::{Archived, checkpoint_from, partition_from};
use self::cache::CacheBudget;
use self::checkpoints::Checkpoints;
pub(crate) use self::damage::DamagedBatch;
use self::disk_retries::DiskRetries;
pub(crate) use self::group::{Group, GroupStage};
use self::journal_io::Reads;
pub(crate) use self::machine::Machine;
use self::machine::StateMachine;
use self::pacing::{LogState, Pacing};
use self::partition::PartitionReplica;
pub(crate) use self::produce::NotTaken;
use self::pulls::Pulls;
use self::raft_io::Step;
use self::retention::RetentionClock;
pub(crate) use self::stats::Stats;
pub use self::upkeep::Density;
use self::upkeep::Upkeep;
use crate::limits::CACHE_SHARE;
pub(crate) use crate::machines::coordinators::{CoordinatorEvent, CoordinatorRequest};
use crate::machines::{StateBudget, Subset, Tables};
use crate::node::clocks::Clocks;
use crate::origin::Origin;
use crate::{CoreConfig, Effect, Outcome, Reply};

/// A waiting request and its outcome.
pub(crate) type Answer = (Origin, Outcome);

/// What the rest of the node has to know or to do.
pub(crate) enum News {
    /// The driver carries this out unchanged.
    Effect(Effect),
    Answer(Answer),
    /// Messages of Raft; where their addressees live is known elsewhere.
    Messages(Vec<Outgoing>),
    /// A message goes to this node on the bulk channel.
    Tell(NodeId, PeerMessage),
    Role(RoleNews),
    /// The members of a group have changed.
    Members,
    Applied(Applied),
    /// Raft has answered or dropped a read round.
    ReadPoint(ReadState),
    /// The journal was read; this is what it holds of `__meta`.
    Recovered(Option<RecoveredGroup>),
    /// The whole state of `__meta` was replaced.
    MetaReplaced {
        members_before: imbl::OrdMap<NodeId, NodeRecord>,
    },
    /// `__meta` was applied further, or replaced by a newer one.
    MetaAdvanced,
    /// The replica of `__meta` runs; `replayed`: with a state that it found in the journal.
    MetaRuns {
        replayed: bool,
    },
    /// A replica cannot read records that others have.
    Damaged(GroupId, ReplicaId),
    /// A group needs another entry, whatever it says.
    EntryWanted(GroupId),
    /// A coordinator here has a transaction end in a partition.
    EndTransaction {
        coordinator: GroupId,
        partition: GroupId,
        marker: Marker,
    },
    /// What a coordinator here says, provided that it has not been replaced.
    AnswerIfLeader(GroupId, Origin, Reply),
    /// A replica is gone from here.
    Removed(GroupId),
    /// A partition is gone from the tables.
    Deleted(GroupId),
    /// The journal has forgotten it.
    Forgotten,
    /// The node must stop.
    Fatal(String),
}

impl News {
    /// Whether it comes with every write of records, and concerns no controller.
    pub fn is_routine(&self) -> bool {
        match self {
            News::Effect(Effect::Disk(_)) | News::Messages(_) => true,
            News::Answer((_, outcome)) => outcome.is_ok(),
            News::Applied(applied) => applied.entry.kind == wire::EntryKind::Batch,
            _ => false,
        }
    }
}

/// A replica's role or term has changed.
pub(crate) struct RoleNews {
    pub change: RoleChange,
    pub replica: ReplicaId,
    /// It led and does not any more.
    pub stepped_down: bool,
}

/// An entry was applied.
pub(crate) struct Applied {
    pub group: GroupId,
    pub entry: Entry,
    /// The result, if the entry is a command of `__meta`.
    pub command: Option<AppliedCommand>,
    pub answers: Vec<Answer>,
    /// The entry is the first of this leader's term.
    pub begins_term: bool,
}

pub(crate) struct AppliedCommand {
    pub result: CommandResult,
    /// It changed keys, leases and what clients were answered, and nothing else.
    pub keys_only: bool,
    pub members_before: imbl::OrdMap<NodeId, NodeRecord>,
}

/// The replicas of one core, and the storage that they share.
pub(crate) struct Replicas {
    /// The configuration at the start.
    config: CoreConfig,
    pub journal: Journal,
    pub archive: Archive,
    upkeep: Upkeep,
    pub raft: MultiRaft,
    next_write_batch: u64,
    /// Groups with entries that are not durable yet.
    appending: BTreeSet<GroupId>,
    pub pacing: Pacing,
    cache: CacheBudget,
    pub groups: BTreeMap<GroupId, Group>,
    /// The state of `__meta`.
    pub metadata: Tables,
    /// The partitions that have a replica on this node, in any shard.
    own: Subset<GroupId, metadata::PartitionRecord>,
    /// The other nodes with replicas of those.
    pub partners: BTreeSet<NodeId>,
    pub budget: StateBudget,
    /// Replicas found in the journal whose record in `__meta` is not (yet) known.
    recovered: BTreeMap<GroupId, RecoveredGroup>,
    /// Groups whose removal from the journal is under way.
    removing: BTreeSet<GroupId>,
    /// Requests for votes to replicas that do not run yet.
    early_votes: BTreeMap<GroupId, RaftMessage>,
    pub reads: Reads,
    retries: DiskRetries,
    checkpoints: Checkpoints,
    pulls: Pulls,
    pub clocks: Clocks,
    retention: RetentionClock,
    /// The partitions whose coordinator this node is.
    coordinated: BTreeSet<GroupId>,
    pub stats: Stats,
    pub disk_full: bool,
    /// Something has happened since the controllers last ran, other than that records were written or read.
    pub stirred: bool,
    /// Bytes of entries taken from leaders and not handed to the journal yet.
    taken: u64,
    /// Partitions with news for their readers.
    unpublished: BTreeSet<GroupId>,
    steps: VecDeque<Step>,
    news: Vec<News>,
}

impl Replicas {
    pub fn new(config: &CoreConfig, now: Now) -> Replicas {
        let tick_ms = base::limits::TICK.0.max(1);
        let ticks = |span: Millis| u32::try_from((span.0 / tick_ms).max(1)).unwrap_or(u32::MAX);
        let raft = MultiRaft::new(MultiRaftConfig {
            seed: config.seed,
            heartbeat_ticks: ticks(config.heartbeat_interval),
            election_ticks: ticks(config.election_timeout),
        });
        Replicas {
            journal: Journal::new(JournalConfig { segment_bytes: config.segment_bytes }),
            archive: Archive::default(),
            upkeep: Upkeep::default(),
            raft,
            next_write_batch: 1,
            appending: BTreeSet::new(),
            pacing: Pacing::default(),
            cache: CacheBudget::default(),
            groups: BTreeMap::new(),
            metadata: Tables::default(),
            own: Subset::default(),
            partners: BTreeSet::new(),
            budget: StateBudget::default(),
            recovered: BTreeMap::new(),
            removing: BTreeSet::new(),
            early_votes: BTreeMap::new(),
            reads: Reads::default(),
            retries: DiskRetries::default(),
            checkpoints: Checkpoints::default(),
            pulls: Pulls::default(),
            clocks: Clocks::default(),
            retention: RetentionClock::default(),
            coordinated: BTreeSet::new(),
            stats: Stats::new(now.mono),
            disk_full: false,
            stirred: true,
            taken: 0,
            unpublished: BTreeSet::new(),
            steps: VecDeque::new(),
            news: Vec::new(),
            config: config.clone(),
        }
    }

    /// Acknowledgements that were delayed for the archiver, and are due.
    pub fn take_delayed(&mut self, now: Now) -> Vec<Answer> {
        let log = LogState {
            bytes: self.journal.log_bytes(),
            segment_bytes: self.config.segment_bytes,
            groups: self.groups.len(),
            archiving: self.upkeep.archiver.archiving().is_some(),
        };
        self.pacing.release(&log, now.mono)
    }

    /// What came of the last call, in order.
    pub fn take_news(&mut self) -> Vec<News> {
        std::mem::take(&mut self.news)
    }

    #[inline]
    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// Takes back the emptied list, so that the next news need no allocation.
    pub fn reuse_news(&mut self, list: Vec<News>) {
        if self.news.capacity() == 0 {
            self.news = list;
        }
    }

    /// Drops all pending work, because the node stops.
    pub fn stop(&mut self) {
        self.steps.clear();
        self.news.clear();
    }

    /// Whether this node leads a group and takes proposals.
    pub fn is_active(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|replica| replica.active)
    }

    /// The bytes of record batches in each replica, in archive and log together.
    pub fn sizes(&self) -> BTreeMap<GroupId, u64> {
        let size = |(id, group): (&GroupId, &Group)| {
            let stored = group.as_partition().into_iter().flat_map(|it| it.stored(self.archive.files(*id)));
            (*id, stored.map(|span| span.bytes).sum())
        };
        self.groups.iter().map(size).collect()
    }

    /// The same for one replica, without the records that are deleted and still wait to leave the disk.
    pub fn retained_bytes(&self, id: GroupId) -> Option<u64> {
        let partition = self.partition(id)?;
        Some(partition.stored(self.archive.files(id)).map(|span| span.bytes_from(partition.start_offset())).sum())
    }

    /// What the readers of partitions have to learn.
    pub fn take_updates(&mut self) -> impl Iterator<Item = (GroupId, stream::Update)> {
        for (group, index) in self.cache.evict(self.config.segment_bytes / CACHE_SHARE) {
            let Some(partition) = self.groups.get_mut(&group).and_then(Group::as_partition_mut) else { continue };
            partition.evict(index);
            self.raft.evict(group, index);
            self.unpublished.insert(group);
        }
        std::iter::from_fn(|| self.unpublished.pop_first())
            .filter_map(|id| Some((id, self.groups.get_mut(&id)?.as_partition_mut()?.take_update())))
    }

    fn partition(&self, group: GroupId) -> Option<&PartitionReplica> {
        self.groups.get(&group)?.as_partition()
    }

    fn partition_mut(&mut self, group: GroupId) -> Option<&mut PartitionReplica> {
        self.groups.get_mut(&group)?.as_partition_mut()
    }

    fn machine(&self, group: GroupId) -> Option<&'static dyn StateMachine> {
        Some(self.groups.get(&group)?.machine.kind())
    }

    fn tell(&mut self, news: News) {
        self.news.push(news);
    }

    fn warn(&mut self, warning: String) {
        self.tell(News::Effect(Effect::Warning(warning)));
    }

    fn fatal(&mut self, reason: String) {
        self.news.push(News::Fatal(reason));
    }

    fn answer(&mut self, origin: Origin, outcome: Outcome) {
        self.news.push(News::Answer((origin, outcome)));
    }
}
