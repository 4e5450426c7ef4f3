//! The group `__meta`, whose entries are commands that change the cluster's tables.

use archive::Flaw;
use base::simulation::{Mark, Plant, mark_if, planted};
use base::{GroupId, Mono, NodeId, Now};
use bytes::Bytes;
use metadata::{Command, CommandEnvelope, Metadata};
use wire::{CheckpointPull, Entry, EntryKind, SnapshotMeta, WireError};

use super::StateMachine;
use crate::errors::EntryError;
use crate::node::directory::Peers;
use crate::replicas::damage::Verdict;
use crate::replicas::upkeep::Damage;
use crate::replicas::{AppliedCommand, News, Replicas};
use crate::{Effect, Request};

pub(super) struct MetaMachine;

impl StateMachine for MetaMachine {
    fn drive(&self, replicas: &mut Replicas, peers: &Peers, now: Now) {
        replicas.drive_checkpoints(peers, now.mono);
    }

    fn no_op(&self, _: GroupId) -> Request {
        Request::Command(Command::TrimOutbox { through: 0 })
    }

    fn apply(
        &self,
        replicas: &mut Replicas,
        _: GroupId,
        entry: &Entry,
        now: Now,
    ) -> Result<Option<AppliedCommand>, String> {
        replicas.checkpoints.count(entry.data.len(), replicas.config.checkpoint_keep_entries);
        let applied = match entry.kind {
            EntryKind::Noop | EntryKind::Membership => {
                replicas.metadata.skip(entry.index);
                replicas.budget.applied(entry.index, None);
                Ok(None)
            }
            EntryKind::Command => apply_command(replicas, entry, now).map(Some),
            EntryKind::Batch => Err(EntryError::BatchInMeta),
        };
        if applied.is_err() && planted(Plant::UnappliableSkipped) {
            replicas.metadata.skip(entry.index);
            return Ok(None);
        }
        applied.map_err(|reason| format!("__meta entry {}: {reason}", entry.index))
    }

    fn lead(&self, replicas: &mut Replicas, _: GroupId, _: u64, _: Now) {
        replicas.budget.forget_proposed();
        mark_if(Mark::OutboxInherited, || !replicas.metadata.outbox.is_empty());
    }

    fn on_born(&self, replicas: &mut Replicas, _: GroupId, state: &Bytes) {
        if !state.is_empty() {
            match Metadata::decode(state) {
                Ok(metadata) => {
                    replicas.budget.replaced(state.len() as u64);
                    replicas.replace_metadata(metadata);
                }
                Err(error) => return replicas.fatal(format!("the first state of __meta cannot be read: {error}")),
            }
            replicas.tell(News::Effect(Effect::Formed));
        }
        replicas.tell(News::MetaRuns { replayed: false });
    }

    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, _: Now) {
        let work = replicas.checkpoints.decode_own(replicas.groups[&group].applied, checkpoint);
        replicas.tell(News::Effect(Effect::Work(work)));
    }

    fn on_replayed(&self, replicas: &mut Replicas, group: GroupId) {
        replicas.tell(News::MetaRuns { replayed: replicas.groups[&group].applied > 0 });
    }

    fn request_checkpoint(&self, replicas: &mut Replicas, _: GroupId) {
        replicas.checkpoints.request();
    }

    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict {
        let Some(Flaw::Entry(index)) = damage.flaw else { unreachable!("`__meta` has no archive") };
        replicas.rewrite(damage.group, index, &damage.reason);
        replicas.upkeep.sweep.request_at_once();
        Verdict::Repairing
    }

    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64) {
        if let Some((meta, keep_from)) = replicas.checkpoints.take_written(index) {
            replicas.raft.checkpointed(group, meta, keep_from);
        }
    }

    fn serve_snapshot(&self, replicas: &mut Replicas, to: NodeId, pull: &CheckpointPull, now: Mono) {
        replicas.checkpoints.served(now);
        replicas.serve_checkpoint(to, pull);
    }

    fn begin_install(&self, replicas: &mut Replicas, _: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError> {
        replicas.checkpoints.superseded();
        Ok(snapshot.clone())
    }

    fn finish_install(&self, replicas: &mut Replicas, _: GroupId, meta: SnapshotMeta, snapshot: Bytes) {
        let work = replicas.checkpoints.decode_installed(meta, snapshot);
        replicas.tell(News::Effect(Effect::Work(work)));
    }
}

fn apply_command(replicas: &mut Replicas, entry: &Entry, now: Now) -> Result<AppliedCommand, EntryError> {
    let mut envelope = CommandEnvelope::read(&entry.data, replicas.config.me.versions)?;
    if planted(Plant::LocalClockInApply) {
        envelope.wall = now.wall;
    }
    let members_before = replicas.metadata.nodes.clone();
    let result = replicas.metadata.apply(entry.index, &envelope);
    replicas.budget.applied(entry.index, Some((&envelope.command, entry.data.len())));
    replicas.checkpoints.has_changed_objects |= !envelope.command.changes_keys_only();
    if envelope.command.erases(&result) {
        replicas.upkeep.sweep.request();
    }
    match replicas.outdated(replicas.metadata.cluster_version) {
        Some(reason) => Err(EntryError::Outdated(reason)),
        None => Ok(AppliedCommand { result, keys_only: envelope.command.changes_keys_only(), members_before }),
    }
}
