//! A replica cannot catch up from entries that its leader has dropped. It pulls the leader's checkpoint instead, part
//! by part, and installs it as a whole.

mod records;

use std::collections::BTreeMap;

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, Millis, Mono, NodeId};
use bytes::Bytes;
use journal::{Checkpoint, CheckpointPart};
use multiraft::{Install, Role};
use wire::{CheckpointChunk, CheckpointPull, PeerMessage, RaftMessage, SnapshotMeta};

use self::records::Records;
use super::reads::ReadFor;
use super::{News, Replicas};
use crate::node::directory::replica_on;

/// A part that does not come is asked for again after this long, ...
const PULL_RETRY: Millis = Millis(500);
/// ... and a pull that gets nothing is given up after this long; the leader offers its checkpoint again.
const PULL_GIVE_UP: Millis = Millis(10_000);
/// ... or after it has come damaged so often.
const DAMAGED_MAX: u32 = 3;

/// A checkpoint that is being pulled from a leader.
pub(super) struct Pull {
    pub from: NodeId,
    message: RaftMessage,
    pub meta: SnapshotMeta,
    data: Vec<u8>,
    /// CRC-32C of `data`: over a whole state at once it would keep the core from everything else for too long.
    crc: u32,
    /// The checkpoint has arrived with a wrong checksum so many times.
    damaged: u32,
    asked: Mono,
    progressed: Mono,
    /// The compacted records are pulled after the state that refers to them.
    records: Option<Records>,
}

/// A checkpoint passes through these tables in order.
#[derive(Default)]
pub(crate) struct Pulls {
    under_way: BTreeMap<GroupId, Pull>,
    /// Raft has accepted these checkpoints, and is about to ask for their installation.
    pulled: BTreeMap<GroupId, (SnapshotMeta, Bytes)>,
    /// These are being written to the disk.
    installing: BTreeMap<GroupId, (SnapshotMeta, Bytes)>,
}

impl Pull {
    pub fn snapshot(&self) -> &[u8] {
        &self.data
    }
}

impl Pulls {
    pub fn is_installing(&self, group: GroupId) -> bool {
        self.installing.contains_key(&group)
    }

    /// The same, or Raft is about to ask for that.
    pub fn is_replacing(&self, group: GroupId) -> bool {
        self.is_installing(group) || self.pulled.contains_key(&group)
    }
}

impl Replicas {
    /// A leader wants its checkpoint installed. The bytes come first: Raft sees the message when they are here.
    pub(super) fn pull_checkpoint(&mut self, from: NodeId, group: GroupId, message: RaftMessage, now: Mono) {
        let Some(meta) = message.snapshot.clone() else { return };
        let behind = self.groups.get(&group).is_some_and(|g| g.running() && meta.index > g.applied);
        if !behind || self.installs(group) {
            // Raft knows what to answer to a snapshot that is not needed.
            mark(Mark::SnapshotNotPulled);
            let _ = self.raft.step(group, message);
            return;
        }
        if let Some(pull) = self.pulls.under_way.get_mut(&group)
            && pull.from == from
            && pull.meta == meta
        {
            mark(Mark::SnapshotOfferedWhilePulling);
            pull.message = message;
            return;
        }
        let pull = Pull {
            from,
            message,
            meta,
            data: Vec::new(),
            crc: 0,
            damaged: 0,
            asked: now,
            progressed: now,
            records: None,
        };
        mark_if(Mark::PullReplaced, || self.pulls.under_way.contains_key(&group));
        self.give_up_pull(group);
        self.pulls.under_way.insert(group, pull);
        self.ask_for_part(group, now);
    }

    fn ask_for_part(&mut self, group: GroupId, now: Mono) {
        let Some(pull) = self.pulls.under_way.get_mut(&group) else { return };
        pull.asked = now;
        let (index, offset) = (pull.meta.index, pull.data.len() as u64);
        let ask = match &pull.records {
            Some(records) if records.writing => return,
            Some(records) => PeerMessage::RecordsPull(records.next),
            None => PeerMessage::CheckpointPull(CheckpointPull { group, index, offset }),
        };
        let to = pull.from;
        self.tell(News::Tell(to, ask));
    }

    fn give_up_pull(&mut self, group: GroupId) {
        if self.pulls.under_way.remove(&group).is_some_and(|pull| pull.records.is_some()) {
            self.archive.abandon_draft(group);
        }
    }

    pub fn pulls_tick(&mut self, now: Mono) {
        let stalled = self.pulls.under_way.iter().filter(|(_, pull)| now.since(pull.progressed) > PULL_GIVE_UP);
        for group in stalled.map(|(group, _)| *group).collect::<Vec<_>>() {
            mark(Mark::PullGivenUp);
            self.give_up_pull(group);
        }
        let late = self.pulls.under_way.iter().filter(|(_, pull)| now.since(pull.asked) > PULL_RETRY);
        for group in late.map(|(group, _)| *group).collect::<Vec<_>>() {
            mark(Mark::PullAskedAgain);
            self.ask_for_part(group, now);
        }
    }

    /// A replica goes: nothing is to be installed in it any more.
    pub(super) fn stop_pulling(&mut self, group: GroupId) {
        self.pulls.under_way.remove(&group);
        self.pulls.pulled.remove(&group);
        self.pulls.installing.remove(&group);
    }

    pub fn on_chunk(&mut self, from: NodeId, chunk: &CheckpointChunk, now: Mono) {
        let group = chunk.group;
        let Some(pull) = self.pulls.under_way.get_mut(&group) else { return };
        if pull.from != from || pull.meta.index != chunk.index {
            return;
        }
        if chunk.total == 0 || chunk.total > self.config.checkpoint_bytes_max {
            return self.give_up_pull(group);
        }
        if chunk.offset != pull.data.len() as u64 || chunk.data.is_empty() || pull.records.is_some() {
            mark(Mark::PullPartTwice);
            return;
        }
        if pull.data.is_empty() {
            // At once, so that what came is not moved each time that there is no room. It takes memory as it is filled.
            // Where that cannot be had, it grows as it comes.
            let _ = pull.data.try_reserve_exact(usize::try_from(chunk.total).unwrap_or(0));
        }
        pull.data.extend_from_slice(&chunk.data);
        pull.crc = crc32c::crc32c_append(pull.crc, &chunk.data);
        pull.progressed = now;
        if (pull.data.len() as u64) < chunk.total {
            return self.ask_for_part(group, now);
        }
        let Some(pull) = self.pulls.under_way.remove(&group) else { return };
        let sound = pull.data.len() as u64 == chunk.total && pull.crc == chunk.crc;
        if !sound && !planted(Plant::DamagedCheckpointTaken) {
            return self.pull_anew(group, pull);
        }
        if let Some(machine) = self.machine(group) {
            machine.on_snapshot_pulled(self, group, pull, now);
        }
    }

    /// Offers a complete checkpoint, and returns whether it is going to be installed.
    pub(super) fn offer_to_raft(&mut self, group: GroupId, pull: Pull) -> bool {
        // Raft may refuse the snapshot, or ignore it without a word, because its term is over by now. The leader offers
        // one again.
        let _ = self.raft.step(group, pull.message);
        let accepted = self.raft.accepted_snapshot(group) == Some(pull.meta.index);
        if accepted {
            self.with_cleaner(|cleaner, _| cleaner.stop(group));
            self.pulls.pulled.insert(group, (pull.meta, Bytes::from(pull.data)));
        } else {
            mark(Mark::PulledCheckpointRefused);
        }
        accepted
    }

    /// What came is not what was sent. No part says by itself whether it is sound, so none is kept; the first one is asked
    /// for again at one of the next ticks.
    fn pull_anew(&mut self, group: GroupId, pull: Pull) {
        let (index, from) = (pull.meta.index, pull.from);
        self.warn(format!(
            "the checkpoint of group {group} at index {index} from node {from} has a wrong checksum: it was damaged on \
             the way and is fetched again"
        ));
        // Always damaged, it is left alone for a while: the leader offers one again.
        if pull.damaged + 1 < DAMAGED_MAX {
            let anew = Pull { data: Vec::new(), crc: 0, damaged: pull.damaged + 1, ..pull };
            self.pulls.under_way.insert(group, anew);
        }
    }

    /// Raft accepted the snapshot: state and log are replaced, together, once the checkpoint is durable.
    pub(super) fn install(&mut self, install: Install) {
        let Install { group, meta, hard_state, .. } = install;
        let Some((_, pulled)) = self.pulls.pulled.remove(&group).filter(|(pulled, _)| *pulled == meta) else {
            return self.fatal(format!("a checkpoint of group {group} is to be installed that was not fetched"));
        };
        let Some(entry) = self.groups.get(&group) else { return };
        let replica = entry.replica;
        let state = match entry.machine.kind().begin_install(self, group, &pulled) {
            Ok(state) => state,
            Err(reason) => return self.fatal(format!("the checkpoint of group {group} cannot be read: {reason}")),
        };
        mark(Mark::InstallBegun);
        self.pulls.installing.insert(group, (meta.clone(), pulled));
        self.journal.checkpoint(Checkpoint::install(group, replica, meta, state, hard_state));
    }

    /// Whether a checkpoint from another node is being installed.
    pub(super) fn installs(&self, group: GroupId) -> bool {
        self.pulls.is_installing(group) || group == GroupId::META && self.checkpoints.decodes()
    }

    /// Takes the checkpoint from another node that is durable at `index`.
    pub(super) fn installed(&mut self, group: GroupId, index: u64) -> Option<(SnapshotMeta, Bytes)> {
        let ours = self.pulls.installing.get(&group).is_some_and(|(meta, _)| meta.index == index);
        ours.then(|| self.pulls.installing.remove(&group)).flatten()
    }

    pub fn on_pull(&mut self, from: NodeId, pull: &CheckpointPull, now: Mono) {
        match self.machine(pull.group) {
            Some(machine) => machine.serve_snapshot(self, from, pull, now),
            None => self.serve_part(from, pull.group, pull.index, None),
        }
    }

    /// Reads a part of the replica's checkpoint for another node.
    pub(super) fn serve_checkpoint(&mut self, to: NodeId, pull: &CheckpointPull) {
        let serve = ReadFor::Serve { to, group: pull.group, index: pull.index };
        // If too many reads are under way, the other node gets no answer and asks again.
        let Some(token) = self.reads.begin_for_others(serve) else { return };
        self.journal.probe_checkpoint(token, pull.group, pull.offset, self.config.checkpoint_part_bytes);
    }

    pub(super) fn serve_part(&mut self, to: NodeId, group: GroupId, index: u64, part: Option<CheckpointPart>) {
        let chunk = match part.filter(|part| part.meta.index == index) {
            Some(part) => {
                CheckpointChunk { group, index, offset: part.offset, total: part.total, crc: part.crc, data: part.data }
            }
            None => {
                // Replaced by a newer one meanwhile: Raft is told, so that it offers that.
                mark(Mark::PulledCheckpointGone);
                let leads = self.groups.get(&group).is_some_and(|g| g.role == Role::Leader);
                if let Some(replica) = replica_on(&self.metadata, group, to).filter(|_| leads) {
                    self.raft.snapshot_reported(group, replica, false);
                }
                CheckpointChunk { group, index, offset: 0, total: 0, crc: 0, data: Bytes::new() }
            }
        };
        self.tell(News::Tell(to, PeerMessage::CheckpointChunk(chunk)));
    }
}
