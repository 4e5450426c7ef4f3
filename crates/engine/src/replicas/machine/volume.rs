//! A volume as a Raft group. Its snapshot has no blocks, but says which ones a replica has to fetch.

use archive::Flaw;
use base::{GroupId, Mono, Now};
use bytes::Bytes;
use wire::{Entry, SnapshotMeta, WireError};

use super::StateMachine;
use crate::Request;
use crate::node::directory::Peers;
use crate::replicas::damage::Verdict;
use crate::replicas::pulls::Pull;
use crate::replicas::upkeep::Damage;
use crate::replicas::volumes::Saved;
use crate::replicas::{AppliedCommand, Replicas};

pub(super) struct VolumeMachine;

impl StateMachine for VolumeMachine {
    fn drive(&self, replicas: &mut Replicas, peers: &Peers, now: Now) {
        std::mem::take(&mut replicas.unremoved_images).into_iter().for_each(|group| replicas.remove_image(group));
        for group in replicas.groups.range(GroupId::of_volume(0)..).map(|(id, _)| *id).collect::<Vec<_>>() {
            replicas.tick_volume(group, now);
            replicas.drive_volume_checkpoints(group, peers, now.mono);
        }
    }

    fn no_op(&self, group: GroupId) -> Request {
        Request::Volume { group, request: volume::Request::Commit(volume::Command::Noop.to_entry(&[])) }
    }

    fn apply(
        &self,
        replicas: &mut Replicas,
        group: GroupId,
        entry: &Entry,
        _: Now,
    ) -> Result<Option<AppliedCommand>, String> {
        replicas.apply_to_volume(group, entry);
        Ok(None)
    }

    fn lead(&self, replicas: &mut Replicas, group: GroupId, _: u64, _: Now) {
        replicas.with_volume(group, |it| it.replica.lead());
    }

    fn on_born(&self, replicas: &mut Replicas, group: GroupId, _: &Bytes) {
        self.load_empty(replicas, group);
    }

    fn load_empty(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.with_volume(group, |it| it.replica.create());
    }

    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, now: Now) {
        let Some(saved) = read(replicas, group, &checkpoint) else { return };
        let Some(entry) = replicas.groups.get_mut(&group) else { return };
        entry.basis = saved.basis;
        let index = entry.applied;
        replicas.archive.adopt(group, entry.replica, Vec::new());
        replicas.with_volume(group, |it| it.replica.open(index, saved.state, saved.has_sync_point == Some(true)));
        replicas.replay_next(group, now);
    }

    fn pauses_replay(&self, replicas: &mut Replicas, group: GroupId) -> bool {
        replicas.volume_mut(group).is_some_and(|it| {
            it.is_replay_paused = it.replica.is_backed_up();
            if it.is_replay_paused {
                it.replica.borrow_for_backlog();
            }
            it.is_replay_paused
        })
    }

    fn request_checkpoint(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.with_volume(group, |it| it.checkpoints.is_requested = true);
    }

    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict {
        let Some(Flaw::Entry(index)) = damage.flaw else { unreachable!("a volume has no archive") };
        replicas.rewrite(damage.group, index, &damage.reason);
        replicas.upkeep.sweep.request_at_once();
        Verdict::Repairing
    }

    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64) {
        replicas.with_volume(group, |it| it.checkpoints.is_writing = false);
        if let Some(meta) = replicas.journal.checkpoint_of(group).filter(|meta| meta.index == index) {
            replicas.raft.checkpointed(group, meta.clone(), index + 1);
        }
    }

    fn on_snapshot_pulled(&self, replicas: &mut Replicas, group: GroupId, pull: Pull, _: Mono) {
        if !replicas.pulls.is_replacing(group)
            && let Some(saved) = read(replicas, group, pull.snapshot())
        {
            replicas.with_volume(group, |it| {
                // A repeated offer may be of a later term, in which Raft would ignore the first.
                let is_repeated = it.offer.as_ref().is_some_and(|offer| offer.meta == pull.meta);
                if it.replica.catch_up(pull.from, pull.meta.index, saved.state) || is_repeated {
                    it.offer = Some(pull);
                }
            });
        }
    }

    fn begin_install(&self, _: &mut Replicas, _: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError> {
        Ok(snapshot.clone())
    }

    fn finish_install(&self, replicas: &mut Replicas, group: GroupId, meta: SnapshotMeta, snapshot: Bytes) {
        let Some(saved) = read(replicas, group, &snapshot) else { return };
        let Some(entry) = replicas.groups.get_mut(&group) else { return };
        entry.set_applied(&meta);
        entry.basis = saved.basis;
        replicas.with_volume(group, |it| it.replica.install(meta.index, saved.state));
        replicas.fail_replaced(group);
        replicas.raft.snapshot_installed(group, meta.index);
    }
}

fn read(replicas: &mut Replicas, group: GroupId, checkpoint: &[u8]) -> Option<Saved> {
    wire::decode(checkpoint)
        .map_err(|why| replicas.fatal(format!("the checkpoint of group {group} cannot be read: {why}")))
        .ok()
}
