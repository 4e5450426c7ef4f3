//! Stands in for the worker that creates and deletes the files of local volumes, in runs without workers.

use base::NodeId;
use compute::{VolumeChange, VolumeRecord};
use metadata::{Command, Metadata};

use crate::check::moves::{Data, KEPT, NEWEST};
use crate::world::World;

impl World {
    /// Like the real worker, a node acts only on a task that it has applied, and that is pending in the latest `state`.
    pub(super) fn work_on_volumes(&mut self, state: &Metadata) {
        if self.cfg.runs_workers() {
            return;
        }
        for volume in state.volumes.values() {
            let Some(task) = &volume.task else { continue };
            let host = self.machine_of(volume.node).filter(|it| it.runs() && it.shown.applied >= task.id);
            let Some(node) = host.map(|it| it.ix).filter(|_| self.random.chance(400_000)) else { continue };
            if task.change == VolumeChange::Delete {
                self.volume_deleted(volume.node, volume);
            } else {
                let verdict = self.checks.moves.used(volume.node, Data::Volume(volume.id));
                self.check(NEWEST, verdict);
            }
            let name = volume.name.clone();
            self.command_through(node, Command::FinishVolumeTask { name, task: task.id, failure: None });
        }
    }

    /// A node has deleted the files of a local volume.
    pub fn volume_deleted(&mut self, node: NodeId, volume: &VolumeRecord) {
        let verdict = self.checks.commands.last().map_or(Ok(()), |state| may_delete(volume, state));
        self.check(KEPT, verdict);
        self.checks.moves.deleted(node, |data| data == Data::Volume(volume.id));
    }
}

/// The record of discarded files has the id of their volume.
fn may_delete(doomed: &VolumeRecord, state: &Metadata) -> Result<(), String> {
    let others = state.volumes.values().filter(|it| it.id == doomed.id && it.name != doomed.name);
    for volume in others.filter(|it| !it.is_leftover() && it.replication.is_none()) {
        let target = state.moving_user(volume).and_then(|vm| vm.moving_to());
        if volume.node == doomed.node || target == Some(doomed.node) {
            return Err(format!(
                "node {} deletes the files of volume {} for {}",
                doomed.node, volume.name, doomed.name
            ));
        }
    }
    Ok(())
}
