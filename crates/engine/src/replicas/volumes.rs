//! Connects the replicas of volumes with Raft, the journal, their images and their clients.

mod checkpoints;

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Mono, NodeId, Now};
use bytes::Bytes;
use multiraft::limits::RAFT_UNCOMMITTED_BYTES_MAX;
use multiraft::{Proposal, ProposeError};
use volume::{Command, Output, Refusal, image};
use wire::{Entry, EntryKind, PeerMessage, RaftMessage, RaftMessageKind};

use self::checkpoints::Checkpoints;
pub(crate) use self::checkpoints::Saved;
use super::group::{Awaited, Waiter};
use super::pulls::Pull;
use super::{Group, News, Replicas};
use crate::errors::error;
use crate::origin::Origin;
use crate::{CoreConfig, Effect, Reply, RequestError};

/// The token of an image's removal.
const REMOVAL: u64 = u64::MAX;
/// Between this and twice as many bytes of applied entries stay in memory, for followers that lag a little.
const RESIDENT_BYTES: u64 = 1 << 20;

pub(crate) struct VolumeReplica {
    pub replica: volume::Replica<Origin>,
    pub(super) checkpoints: Checkpoints,
    /// The leader's checkpoint with which the image is catching up.
    pub(super) offer: Option<Pull>,
    pub(super) is_replay_paused: bool,
    /// The index up to which entries leave the memory next, and the size of the log at that index.
    evict_next: (u64, u64),
}

impl VolumeReplica {
    pub(super) fn new(config: &CoreConfig, now: Mono) -> VolumeReplica {
        let cluster = u128::from_le_bytes(config.cluster.0);
        let owner = base::hash64(&[cluster as u64, (cluster >> 64) as u64, config.me.node.0]) as u32;
        VolumeReplica {
            replica: volume::Replica::new(owner, 2 * config.segment_bytes, now),
            checkpoints: Checkpoints::new(now),
            offer: None,
            is_replay_paused: false,
            evict_next: (0, 0),
        }
    }
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> RequestError {
        let code = match refusal {
            Refusal::Replaced => ErrorCode::StaleEpoch,
            Refusal::Invalid => ErrorCode::InvalidArgument,
            Refusal::NotLeader => ErrorCode::NotLeader,
            Refusal::Busy => ErrorCode::Busy,
            Refusal::Lost => ErrorCode::Corrupt,
        };
        error(code, refusal.to_string())
    }
}

impl Replicas {
    pub(super) fn volume_mut(&mut self, group: GroupId) -> Option<&mut VolumeReplica> {
        self.groups.get_mut(&group)?.as_volume_mut()
    }

    /// Calls a replica, and carries out its outputs.
    pub(super) fn with_volume<T>(&mut self, group: GroupId, call: impl FnOnce(&mut VolumeReplica) -> T) -> Option<T> {
        let result = call(self.volume_mut(group)?);
        while let Some(output) = self.volume_mut(group)?.replica.poll() {
            match output {
                Output::Image(token, op) => {
                    *self.image_ops.entry(group).or_default() += 1;
                    self.tell(News::Effect(Effect::Image { group, token, op }));
                }
                Output::Send(to, message) => {
                    self.tell(News::Tell(to, PeerMessage::Volume { group, body: wire::encode(&message) }))
                }
                Output::Answer(origin, outcome) => self.answer(origin, outcome.map(Reply::Volume).map_err(Into::into)),
                Output::Synced => self.volume_mut(group)?.checkpoints.on_synced(),
                Output::CaughtUp => {
                    let offer = self.volume_mut(group)?.offer.take().expect("a pass begins with an offer");
                    self.offer_to_raft(group, offer);
                }
                Output::Warn(warning) => self.warn(format!("{}: {warning}", self.name_of(group))),
                Output::Failed(reason) => {
                    self.warn(format!(
                        "the replica of {} has failed, and is replaced if others are sound: {reason}",
                        self.name_of(group)
                    ));
                    self.tell(News::Damaged(group, self.groups[&group].replica));
                }
            }
        }
        Some(result)
    }

    pub fn ask_volume(
        &mut self,
        origin: Origin,
        group: GroupId,
        request: volume::Request,
        now: Now,
    ) -> Result<(), RequestError> {
        let lacks_room = self.disk_full || self.crowds_the_disk() || self.metadata.waits_for_space(group);
        let leader = self.groups.get_mut(&group).filter(|it| it.active).ok_or(Refusal::NotLeader)?;
        let term = leader.term;
        let replica = &mut leader.as_volume_mut().ok_or(Refusal::Invalid)?.replica;
        let data = match request {
            volume::Request::Commit(data) => data,
            volume::Request::Query { seen, query } => {
                if replica.is_ahead() {
                    // The client asks again, also if this is refused.
                    let _ = self.propose(
                        Proposal { group, term, kind: EntryKind::Command, data: Command::Noop.to_entry(&[]) },
                        now,
                    );
                }
                self.with_volume(group, |it| it.replica.query(origin, seen, query));
                return Ok(());
            }
        };
        let is_write = is_write(&data);
        if is_write && (lacks_room || !replica.admit(data.len() as u64)) {
            return Err(Refusal::Busy.into());
        }
        let proposed = self.propose(Proposal { group, term, kind: EntryKind::Command, data }, now);
        let proposed =
            proposed.map_err(|it| if it == ProposeError::Busy { Refusal::Busy } else { Refusal::NotLeader })?;
        if is_write && planted(Plant::BlocksAnsweredEarly) {
            self.answer(
                origin,
                Ok(Reply::Volume(volume::Reply { index: proposed.index, body: volume::Body::Size(0) })),
            );
        } else if let Some(leader) = self.groups.get_mut(&group) {
            leader.waiters.insert(proposed.index, Waiter { term, what: Awaited::Blocks(origin) });
        }
        Ok(())
    }

    pub(super) fn apply_to_volume(&mut self, group: GroupId, entry: &Entry) {
        let command = (entry.kind == EntryKind::Command).then_some(&entry.data);
        let Some(outcome) = self.with_volume(group, |it| it.replica.apply(entry.index, command)) else { return };
        let Some(replica) = self.groups.get_mut(&group) else { return };
        if let Some(volume) =
            replica.as_volume_mut().filter(|it| it.replica.logged_bytes() >= it.evict_next.1 + RESIDENT_BYTES)
        {
            self.raft.evict(group, volume.evict_next.0);
            volume.evict_next = (entry.index, volume.replica.logged_bytes());
        }
        let own = replica.waiters.extract_if(entry.index..=entry.index, |_, waiter| waiter.term == entry.term).next();
        if let Some((_, waiter)) = own {
            self.answer(waiter.what.origin(), outcome.map(Reply::Volume).map_err(Into::into));
        }
    }

    /// A replica that cannot write its image keeps this journal from shrinking. The last space is left to topics and keys.
    fn crowds_the_disk(&self) -> bool {
        let is_troubled = |group: &Group| group.as_volume().is_some_and(|it| it.replica.image_trouble().is_some());
        self.journal.is_short_of_space() && self.journal.is_long() && self.groups.values().any(is_troubled)
    }

    /// Whether to drop a leader's message, as a network might, because the image cannot keep up.
    pub(super) fn volume_declines(&self, group: GroupId, message: &RaftMessage) -> bool {
        self.groups.get(&group).and_then(Group::as_volume).is_some_and(|it| match message.kind {
            RaftMessageKind::TimeoutNow => it.replica.trouble().is_some(),
            _ => {
                // The leader takes no writes then. Those that it has taken stand before every attachment and change of members.
                let takes_the_rest =
                    || self.metadata.waits_for_space(group) && !planted(Plant::FullMajorityDropsWrites);
                let follows =
                    it.replica.can_follow(0) || takes_the_rest() && it.replica.can_follow(RAFT_UNCOMMITTED_BYTES_MAX);
                (!follows || self.crowds_the_disk())
                    && message.entries.iter().any(|it| it.kind == EntryKind::Command && is_write(&it.data))
            }
        })
    }

    pub fn on_volume_message(&mut self, from: NodeId, group: GroupId, body: &[u8]) {
        if self.groups.get(&group).is_some_and(Group::running)
            && let Ok(message) = wire::decode(body)
        {
            self.with_volume(group, |it| it.replica.on_message(from, message));
        }
    }

    pub fn on_image(&mut self, group: GroupId, token: u64, result: image::Result<image::Done>, now: Now) {
        if token == REMOVAL {
            if result == Err(image::Error::Full) {
                return self.unremoved_images.push(group);
            }
            if let Err(error) = result {
                self.warn(format!("cannot remove the files of replica-{}: {error:?}", group.serial()));
            }
            return self.journal.remove(group);
        }
        *self.image_ops.get_mut(&group).expect("the operation was counted") -= 1;
        let resumes_replay = self.with_volume(group, |it| {
            it.replica.on_image(token, result);
            std::mem::take(&mut it.is_replay_paused)
        });
        match resumes_replay {
            Some(true) => self.replay_next(group, now),
            Some(false) => {}
            None => self.remove_image(group),
        }
    }

    /// The image goes after its last operation, and before its log. So a crash leaves no files that nothing names.
    pub(super) fn remove_image(&mut self, group: GroupId) {
        if self.image_ops.get(&group).is_none_or(|count| *count == 0) {
            self.image_ops.remove(&group);
            self.tell(News::Effect(Effect::Image { group, token: REMOVAL, op: image::Op::Remove }));
        }
    }

    pub(super) fn tick_volume(&mut self, group: GroupId, now: Now) {
        let tick = self.raft.indexes(group).zip(self.metadata.partitions.get(&group)).map(|(indexes, record)| {
            let peers = record.replicas.iter().map(|it| it.node).filter(|node| *node != self.config.me.node).collect();
            volume::Tick { now, last_index: indexes.last_index, peers, scrub_pause: self.config.retention_check }
        });
        let is_log_full = self.crowds_the_disk();
        let is_new =
            |record: &&metadata::PartitionRecord| record.replica_on(self.config.me.node).is_some_and(|it| !it.voter);
        let rate =
            self.metadata.partitions.get(&group).filter(is_new).and_then(|record| self.metadata.balancing_rate(record));
        self.with_volume(group, |it| {
            it.replica.is_log_full = is_log_full;
            it.replica.throttle(rate, now.mono);
            it.replica.tick_image(now.mono);
            tick.map(|tick| it.replica.tick(tick))
        });
    }
}

fn is_write(entry: &Bytes) -> bool {
    matches!(Command::from_entry(entry), Some((Command::Write { .. }, _)))
}
