//! Runs the replicas of one core. Their Raft groups share a journal and an archive, so one type drives them all.
//!
//! Each call reports an event. The caller then takes the resulting [`News`], in order. Entries are applied one at a
//! time, so that a request which waits for an entry sees the state right after it.
//!
//! | subject | modules |
//! |---|---|
//! | a replica's life | [`lifecycle`], [`replay`], [`pulls`] |
//! | an entry's way | [`raft_io`], [`write_batches`], [`journal_io`], [`apply`], [`waiters`] |
//! | the kinds of group | [`machine`], with [`partition`], [`volumes`] and [`meta_checkpoints`] |
//! | background work | [`upkeep`], [`scrubbing`] |
//! | failed reads | [`disk_retries`], [`damage`], [`repairs`] |

mod apply;
mod damage;
mod disk_retries;
#[cfg(test)]
#[path = "../../../journal/tests/support/mod.rs"]
mod fake_disk;
mod group;
mod journal_io;
mod lifecycle;
mod machine;
mod meta_checkpoints;
mod partition;
mod pulls;
mod raft_io;
mod reads;
mod repairs;
mod replay;
mod scrubbing;
mod stats;
mod upkeep;
mod volumes;
mod waiters;
mod write_batches;

use std::collections::{BTreeMap, VecDeque};

use archive::Archive;
use base::{GroupId, Millis, NodeId, Now, ReplicaId};
use coordinator::Marker;
use journal::{Journal, JournalConfig, RecoveredGroup};
use metadata::{CommandResult, NodeRecord};
use multiraft::{MultiRaft, MultiRaftConfig, Outgoing, ReadState, RoleChange};
use wire::{Entry, PeerMessage, RaftMessage};

pub(crate) use self::damage::DamagedBatch;
use self::disk_retries::DiskRetries;
pub(crate) use self::group::{Group, GroupStage};
use self::lifecycle::Placement;
pub(crate) use self::machine::Machine;
use self::machine::{EntryForm, StateMachine};
use self::meta_checkpoints::Checkpoints;
use self::partition::Partitions;
pub(crate) use self::partition::archived::{Archived, checkpoint_from, partition_from};
pub(crate) use self::partition::produce::NotTaken;
use self::pulls::Pulls;
use self::raft_io::Step;
use self::reads::Reads;
pub(crate) use self::stats::Stats;
pub use self::upkeep::Density;
use self::upkeep::Upkeep;
pub(crate) use self::volumes::Saved as SavedVolume;
use self::write_batches::WriteBatches;
pub(crate) use crate::machines::coordinators::{CoordinatorEvent, CoordinatorRequest};
use crate::machines::{StateBudget, Tables};
use crate::node::clocks::Clocks;
use crate::node::directory::Peers;
use crate::origin::Origin;
use crate::{CoreConfig, Effect, Outcome, Reply, Request, Worked};

/// A waiting request and its outcome.
pub(crate) type Answer = (Origin, Outcome);

/// The replicas tell the rest of the node what has happened, and what it has to do.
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
    /// A group needs another entry, which this request to its leader appends.
    EntryWanted(GroupId, Box<Request>),
    /// A coordinator here has a transaction end in a partition.
    EndTransaction {
        coordinator: GroupId,
        partition: GroupId,
        marker: Marker,
    },
    /// A coordinator's reply is sent once a quorum has confirmed its leadership.
    AnswerIfLeader(GroupId, Origin, Reply),
    /// A coordinator here needs current tables.
    CoordinatorCatchesUp(GroupId),
    /// A replica is gone from here.
    Removed(GroupId),
    /// A partition is gone from the tables.
    Deleted(GroupId),
    /// The journal and the archive have forgotten a removed replica.
    Forgotten,
    /// The node must stop.
    Fatal(String),
}

impl News {
    /// Whether it comes with every write of records, and concerns no controller.
    pub fn is_routine(&self) -> bool {
        match self {
            News::Effect(Effect::Disk(_) | Effect::Image { .. }) | News::Messages(_) => true,
            News::Answer((_, outcome)) => outcome.is_ok(),
            News::Applied(applied) => match applied.entry.kind {
                wire::EntryKind::Command => applied.group.is_volume(),
                kind => kind == wire::EntryKind::Batch,
            },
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
    pub clocks: Clocks,
    pub stats: Stats,

    // All groups share the disk.
    pub journal: Journal,
    pub archive: Archive,
    write_batches: WriteBatches,
    pub reads: Reads,
    retries: DiskRetries,
    pub disk_full: bool,
    upkeep: Upkeep,

    // All groups are placed and replicated alike.
    pub raft: MultiRaft,
    pub groups: BTreeMap<GroupId, Group>,
    pub placement: Placement,
    pulls: Pulls,
    /// Requests for votes to replicas that do not run yet.
    early_votes: BTreeMap<GroupId, RaftMessage>,

    // Each kind of group has state of its own.
    pub metadata: Tables,
    pub budget: StateBudget,
    checkpoints: Checkpoints,
    pub partitions: Partitions,
    /// How many operations on each image are under way.
    image_ops: BTreeMap<GroupId, usize>,
    /// Their removal has failed for now.
    unremoved_images: Vec<GroupId>,

    /// Something has happened since the controllers last ran, other than that records were written or read.
    pub stirred: bool,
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
            journal: Journal::new(JournalConfig { segment_bytes: config.segment_bytes })
                .with_sector_bytes(config.sector_bytes),
            archive: Archive::default(),
            upkeep: Upkeep::default(),
            raft,
            write_batches: WriteBatches::default(),
            placement: Placement::default(),
            partitions: Partitions::default(),
            image_ops: BTreeMap::new(),
            unremoved_images: Vec::new(),
            groups: BTreeMap::new(),
            metadata: Tables::default(),
            budget: StateBudget::default(),
            early_votes: BTreeMap::new(),
            reads: Reads::default(),
            retries: DiskRetries::default(),
            checkpoints: Checkpoints::default(),
            pulls: Pulls::default(),
            clocks: Clocks::default(),
            stats: Stats::new(now.mono),
            disk_full: false,
            stirred: true,
            steps: VecDeque::new(),
            news: Vec::new(),
            config: config.clone(),
        }
    }

    pub fn worked(&mut self, worked: Worked, now: Now) {
        match worked {
            Worked::Encoded { index, bytes } => self.encoded(index, bytes),
            Worked::Cleaned { token, piece } => {
                self.with_cleaner(|cleaner, cx| cleaner.on_piece_cleaned(cx, token, piece))
            }
            Worked::Decoded { index, state } => self.decoded(index, state, now),
        }
    }

    /// Runs the regular work of each kind of group, and then the upkeep of the storage.
    pub fn drive(&mut self, peers: &Peers, now: Now) {
        for kind in machine::KINDS {
            kind.drive(self, peers, now);
        }
        self.drive_upkeep(peers, self.config.retention_check, now);
    }

    /// Returns the results of the last call, in order.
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

    fn entry_form(&self, group: GroupId, index: u64) -> EntryForm {
        self.machine(group).map_or(EntryForm::Unknown, |machine| machine.entry_form(self, group, index))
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
