//! Applies entries to a replica's state and image, and answers its clients and the other replicas.

mod catch_up;
mod repair;
mod scrub;

use std::collections::VecDeque;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId, Now};
use bytes::Bytes;

use self::catch_up::{Brake, CatchUp};
use self::repair::Repairs;
use self::scrub::Scrubber;
use crate::image::{self, Change, Done, Op, SyncPoint};
use crate::limits::{BACKLOG_BYTES_MAX, BLOCK_BYTES, EXTENT_BLOCKS, HOLD_MAX, LISTED_EXTENTS_MAX, LOAN_BYTES};
use crate::queue::Queue;
use crate::{Body, Content, Message, Part, Pull, PullReason, Query, Refusal, Reply, Run, State, Status, Trouble};

/// Stands for the content of the file `ahead` until that is read.
const UNREAD: u64 = u64::MAX;

/// `C` names a client's request.
#[derive(Debug, PartialEq)]
pub enum Output<C> {
    /// The result goes to [`Replica::on_image`] with this token.
    Image(u64, Op),
    Send(NodeId, Message),
    Answer(C, Result<Reply, Refusal>),
    /// All that was applied before [`Replica::sync`] is durable in the image.
    Synced,
    /// The image has all of the state that [`Replica::catch_up`] was given, durably.
    CaughtUp,
    Warn(String),
    /// The replica has to be replaced.
    Failed(String),
}

/// The surroundings of a replica that Raft runs.
pub struct Tick {
    pub now: Now,
    pub last_index: u64,
    /// The nodes of the other replicas.
    pub peers: Vec<NodeId>,
    /// The longest pause of the scrubber between two extents.
    pub scrub_pause: Millis,
}

enum Purpose<C> {
    Client {
        client: C,
        index: u64,
    },
    /// The part still lacks its runs.
    Peer {
        node: NodeId,
        part: Part,
        was_settled: bool,
    },
    Scrub {
        extent: u64,
        changed: u64,
    },
    Sync {
        logged_bytes: u64,
    },
    CatchUp {
        pass: u64,
    },
}

pub struct Replica<C> {
    /// The log that all volumes of the node share takes no writes.
    pub is_log_full: bool,
    state: State,
    applied: u64,
    /// An earlier process may have written the entries up to here, and a crash may have torn them.
    uncertain: u64,
    /// See [`image::ahead`].
    ahead: u64,
    /// The point of the last sync that was begun.
    sync_point: SyncPoint,
    /// The size of all applied entries, and of those among them that are synced.
    logged_bytes: u64,
    synced_bytes: u64,
    unsynced_bytes_max: u64,
    held_until: Mono,
    /// Unknown until the first tick.
    peers: Option<Vec<NodeId>>,
    queue: Queue<Purpose<C>>,
    catch_up: CatchUp,
    brake: Brake,
    repairs: Repairs,
    scrubber: Scrubber,
    counters: Status,
    outputs: VecDeque<Output<C>>,
}

fn damaged_blocks(runs: &[Run]) -> impl Iterator<Item = u64> {
    runs.iter().filter(|run| run.is_damaged()).flat_map(|run| run.blocks.clone())
}

fn data_bytes(runs: &[Run]) -> u64 {
    let written = runs.iter().filter(|run| matches!(run.content, Content::Data { .. }));
    written.map(|run| (run.blocks.end - run.blocks.start) * BLOCK_BYTES).sum()
}

fn digest(runs: &[Run]) -> u64 {
    runs.iter().fold(0, |digest, run| {
        let (index, crc) = match &run.content {
            Content::Hole => (0, 0),
            Content::Damaged { index } => (index.unwrap_or(0), 1),
            Content::Data { index, bytes } => (*index, crc32c::crc32c(bytes)),
        };
        base::hash64(&[digest, run.blocks.start, run.blocks.end, index, crc.into()])
    })
}

impl<C> Replica<C> {
    /// A replica that touches no file until [`Replica::create`] or [`Replica::open`]. See [`SyncPoint`] for its `owner`.
    #[must_use]
    pub fn new(owner: u32, unsynced_bytes_max: u64, now: Mono) -> Self {
        Replica {
            is_log_full: false,
            state: State::default(),
            applied: 0,
            uncertain: 0,
            ahead: 0,
            sync_point: SyncPoint { owner, index: 0 },
            logged_bytes: 0,
            synced_bytes: 0,
            unsynced_bytes_max,
            held_until: now,
            peers: None,
            queue: Queue::new(now),
            catch_up: CatchUp::default(),
            brake: Brake::default(),
            repairs: Repairs::default(),
            scrubber: Scrubber::default(),
            counters: Status::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Begins with an empty image, because the log has all blocks.
    pub fn create(&mut self) {
        self.queue.push(Change::Create);
    }

    /// Continues from a checkpoint and its index. Release 0.4.0 has noted no sync point for its checkpoints.
    pub fn open(&mut self, index: u64, state: State, has_sync_point: bool) {
        self.sync_point.index = index;
        let point = (has_sync_point && !planted(Plant::OutdatedImageOpened)).then_some(self.sync_point);
        self.queue.push(Change::Expect(state.blocks(), point));
        self.install(index, state);
        self.uncertain = u64::MAX;
        self.ahead = UNREAD;
    }

    /// Takes the state of a checkpoint whose blocks the image has.
    pub fn install(&mut self, index: u64, state: State) {
        self.state = state;
        self.applied = index;
        self.synced_bytes = self.logged_bytes;
        self.catch_up.abandon();
        self.scrubber.suspects.extend(std::mem::take(&mut self.repairs).extents());
    }

    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    #[must_use]
    pub fn logged_bytes(&self) -> u64 {
        self.logged_bytes
    }

    /// Applies the next entry. `command` is `None` for one of Raft's own.
    ///
    /// # Errors
    /// The answer to the entry's client.
    pub fn apply(&mut self, index: u64, command: Option<&Bytes>) -> Result<Reply, Refusal> {
        assert!(index > self.applied, "entry {index} is applied after entry {}", self.applied);
        self.applied = index;
        self.logged_bytes += command.map_or(0, |it| it.len() as u64).max(BLOCK_BYTES);
        self.catch_up.on_applied(index);
        let writer = self.state.writer();
        if let Some(entry) = command
            && let Some(change) = self.state.apply(index, entry)?
        {
            if let Change::Put(run) = &change {
                assert!(run.blocks.end <= self.state.blocks(), "entry {index} writes beyond the end");
                self.counters.written_bytes += data_bytes(std::slice::from_ref(run));
                self.repairs.on_overwritten(&run.blocks);
                // The entry may be older than a block that was copied.
                self.catch_up.abandon();
            }
            self.queue.push(change);
        }
        if self.state.writer() != writer && !planted(Plant::ReserveNeverLent) {
            self.queue.loan_bytes = self.queue.backlog_bytes + LOAN_BYTES;
        }
        Ok(Reply { index, body: Body::Size(self.state.blocks()) })
    }

    /// Whether a leader takes a write of so many bytes now.
    pub fn admit(&mut self, bytes: u64) -> bool {
        let now = self.queue.now;
        self.queue.failure.is_none()
            && self.held_until <= now
            && !self.is_backed_up()
            && !self.awaits_sync()
            && self.brake.admit(bytes, now)
    }

    /// Whether a follower takes further writes, if it may exceed its limits by `extra_bytes`. One with a failed image keeps its
    /// log, because its replacement may need its vote.
    #[must_use]
    pub fn can_follow(&self, extra_bytes: u64) -> bool {
        self.has_failed()
            || self.queue.backlog_bytes < 2 * BACKLOG_BYTES_MAX + extra_bytes
                && self.logged_bytes - self.synced_bytes < self.unsynced_bytes_max + extra_bytes
    }

    /// Lets the writes that wait go into the reserve of a full disk. A replay has to reach its end, or no guest could attach.
    pub fn borrow_for_backlog(&mut self) {
        self.queue.loan_bytes = self.queue.loan_bytes.max(self.queue.backlog_bytes);
    }

    #[must_use]
    pub fn is_backed_up(&self) -> bool {
        self.queue.backlog_bytes >= BACKLOG_BYTES_MAX
    }

    fn awaits_sync(&self) -> bool {
        self.logged_bytes - self.synced_bytes >= self.unsynced_bytes_max
    }

    /// Whether the image is exactly that of the applied index, so that any flaw in it is damage.
    fn is_settled(&self) -> bool {
        self.applied >= self.uncertain.max(self.ahead) && !self.catch_up.is_active()
    }

    /// Whether it serves no reads until its log has grown. The entries that a copy has counted with may have been discarded.
    #[must_use]
    pub fn is_ahead(&self) -> bool {
        self.applied < self.ahead && self.ahead != UNREAD
    }

    /// Whether its own log is enough to make its image whole.
    #[must_use]
    pub fn can_go_on_alone(&self) -> bool {
        self.applied >= self.ahead && !self.catch_up.is_active() && !self.has_failed()
    }

    /// The replica leads, so no write can be newer than those that it has applied.
    pub fn lead(&mut self) {
        self.uncertain = 0;
    }

    #[must_use]
    pub fn trouble(&self) -> Option<Trouble> {
        self.image_trouble().or(self.is_log_full.then_some(Trouble::Full))
    }

    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.queue.failure.is_some()
    }

    #[must_use]
    pub fn image_trouble(&self) -> Option<Trouble> {
        self.queue.trouble(self.awaits_sync())
    }

    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            trouble: self.trouble(),
            catch_up_percent: self.catch_up.percent(),
            lost_blocks: self.repairs.lost_blocks(),
            is_repairing: (self.repairs.has_open() || !self.scrubber.suspects.is_empty()).then_some(true),
            is_opening: (self.ahead == UNREAD).then_some(true),
            ..self.counters.clone()
        }
    }

    /// Ends with [`Output::Synced`], unless the image fails.
    pub fn sync(&mut self) {
        self.sync_through(self.applied, Purpose::Sync { logged_bytes: self.logged_bytes });
    }

    /// The changes that are queued must bring the image to at least this index.
    fn sync_through(&mut self, index: u64, purpose: Purpose<C>) {
        self.sync_point.index = self.sync_point.index.max(index);
        self.queue.add(Op::Sync(self.sync_point), purpose);
    }

    /// Only a leader that has applied an entry of its own term may be asked.
    pub fn query(&mut self, client: C, seen: u64, query: Query) {
        let index = self.applied;
        let body = match self.check(seen, &query).map(|()| query) {
            Err(refusal) => Err(refusal),
            Ok(Query::Read { blocks, .. }) => {
                return self.queue.add(Op::Read(blocks), Purpose::Client { client, index });
            }
            Ok(Query::Scan { since, extent }) => {
                return self
                    .queue
                    .add(Op::Scan { extent, since, is_uncached: false }, Purpose::Client { client, index });
            }
            Ok(Query::Changes { since, from }) => {
                Ok(Body::Extents(self.state.table.changed_since(since, from).take(LISTED_EXTENTS_MAX).collect()))
            }
            Ok(Query::Hold(time)) => {
                self.held_until = self.queue.now.plus(time.min(HOLD_MAX));
                Ok(Body::Size(self.state.blocks()))
            }
        };
        self.outputs.push_back(Output::Answer(client, body.map(|body| Reply { index, body })));
    }

    fn check(&self, seen: u64, query: &Query) -> Result<(), Refusal> {
        match query {
            _ if self.applied < seen => Err(Refusal::NotLeader),
            _ if !self.queue.takes_reads() => Err(Refusal::Busy),
            Query::Read { blocks, .. } if blocks.end.saturating_sub(blocks.start) > EXTENT_BLOCKS => {
                Err(Refusal::Invalid)
            }
            // A copy has brought a write that is committed, but not applied here.
            _ if self.applied < self.ahead => Err(Refusal::Busy),
            Query::Read { by, blocks } => self.state.check_access(*by, blocks),
            Query::Scan { extent, .. } if *extent >= self.state.table.extents => Err(Refusal::Invalid),
            _ => Ok(()),
        }
    }

    pub fn on_message(&mut self, from: NodeId, message: Message) {
        match message {
            Message::Pull(pull) => self.on_pull(from, pull),
            Message::Part(_) if self.ahead == UNREAD => {}
            Message::Part(part) if part.pull.reason == PullReason::Compare => self.on_digest(from, &part),
            Message::Part(part) if part.digest != digest(&part.runs) || !part.runs.iter().all(Run::is_well_formed) => {}
            Message::Part(part) if part.pull.reason == PullReason::Repair => self.on_repair_part(from, &part),
            Message::Part(part) => self.on_catch_up_part(part),
        }
    }

    fn on_pull(&mut self, from: NodeId, pull: Pull) {
        let Pull { extent, since, through, .. } = pull;
        let is_same =
            |it: &Purpose<C>| matches!(it, Purpose::Peer { node, part, .. } if *node == from && part.pull == pull);
        // An unsettled leader may need this follower in order to commit and settle. Its blocks may be as new as `newest`.
        let was_settled = self.is_settled();
        let newest = self.uncertain.max(self.ahead);
        let can_tell = was_settled || pull.reason != PullReason::Compare && newest != UNREAD;
        let has_it = can_tell && self.applied >= through && extent < self.state.table.extents;
        if has_it && self.queue.takes_reads() && !self.queue.purposes().any(is_same) {
            let changed = self.state.table.changed(extent).max(if was_settled { 0 } else { newest });
            let purpose =
                Purpose::Peer { node: from, part: Part { pull, changed, runs: Vec::new(), digest: 0 }, was_settled };
            self.queue.add(Op::Scan { extent, since, is_uncached: false }, purpose);
        }
    }

    fn answer_pull(&mut self, node: NodeId, part: Part, runs: Vec<Run>, was_settled: bool) {
        let is_flawed = damaged_blocks(&runs).next().is_some();
        let is_damaged = was_settled && self.repair_damage(&runs).is_some();
        let mut part = Part { digest: digest(&runs), runs, ..part };
        match part.pull.reason {
            PullReason::Compare if is_flawed => return,
            // The block may only be torn, and must not count as lost.
            PullReason::Repair if is_flawed && !was_settled => return,
            PullReason::CatchUp if is_damaged && self.repairs.withholds(part.pull.extent, node) => return,
            PullReason::Compare => part.runs.clear(),
            PullReason::CatchUp => self.brake.on_served(data_bytes(&part.runs), self.queue.now),
            PullReason::Repair => {}
        }
        self.outputs.push_back(Output::Send(node, Message::Part(part)));
    }

    /// Writes blocks that another replica has sent, which are as new as `changed`.
    fn put_copied(&mut self, changed: u64, runs: Vec<Run>) {
        if changed > self.applied.max(self.ahead) {
            self.ahead = changed;
            self.queue.push(Change::Ahead(changed));
        }
        runs.into_iter().for_each(|run| self.queue.push(Change::Put(run)));
    }

    pub fn on_image(&mut self, token: u64, result: image::Result<Done>) {
        match &result {
            Ok(Done::Ahead(index)) => self.ahead = *index,
            Err(image::Error::Io(reason)) if self.queue.failure.is_none() => {
                self.outputs.push_back(Output::Failed(reason.clone()))
            }
            _ => {}
        }
        let ended = self.queue.complete(token, result);
        self.on_ended(ended);
    }

    /// The image is not to be trusted any more.
    fn fail(&mut self, reason: String) {
        self.outputs.push_back(Output::Failed(reason.clone()));
        let ended = self.queue.fail(reason);
        self.on_ended(ended);
    }

    fn on_ended(&mut self, jobs: Vec<(Purpose<C>, Option<Done>)>) {
        for ended in jobs {
            match ended {
                (Purpose::Client { client, index }, done) => {
                    let body = match done {
                        Some(Done::Data(data)) => Ok(Body::Data(data)),
                        Some(Done::Runs(runs)) => self.repair_damage(&runs).map_or(Ok(Body::Runs(runs)), Err),
                        _ => Err(Refusal::Busy),
                    };
                    self.outputs.push_back(Output::Answer(client, body.map(|body| Reply { index, body })));
                }
                (Purpose::Peer { node, part, was_settled }, Some(Done::Runs(runs))) => {
                    self.answer_pull(node, part, runs, was_settled);
                }
                (Purpose::Scrub { extent, changed }, Some(Done::Runs(runs))) => {
                    self.on_scrubbed(extent, changed, &runs)
                }
                (Purpose::Sync { logged_bytes }, Some(_)) => {
                    self.synced_bytes = self.synced_bytes.max(logged_bytes);
                    self.outputs.push_back(Output::Synced);
                }
                (Purpose::CatchUp { pass }, Some(_)) => self.on_pass_synced(pass),
                _ => {}
            }
        }
        self.drive_catch_up();
    }

    /// Lets time pass for the image, also during the replay.
    pub fn tick_image(&mut self, now: Mono) {
        self.brake.on_time(now.since(self.queue.now));
        self.queue.tick(now);
    }

    pub fn tick(&mut self, tick: Tick) {
        self.uncertain = self.uncertain.min(tick.last_index);
        self.peers = Some(tick.peers);
        self.drive_catch_up();
        self.drive_repairs();
        self.drive_scrubber(tick.now, tick.scrub_pause);
    }

    /// Call this until `None` after every other call.
    pub fn poll(&mut self) -> Option<Output<C>> {
        self.outputs.pop_front().or_else(|| self.queue.poll().map(|(token, op)| Output::Image(token, op)))
    }
}
