//! Stands in for the worker that creates and deletes the files of local volumes.

use compute::{VolumeChange, VolumeRecord};
use metadata::{Command, Metadata};

use crate::check::moves::{Data, KEPT, NEWEST};
use crate::world::World;

impl World {
    /// Like the real worker, a node acts only on a task that it has applied, and that is pending in the latest `state`.
    pub(super) fn work_on_volumes(&mut self, state: &Metadata) {
        for volume in state.volumes.values() {
            let Some(task) = &volume.task else { continue };
            let host = self.machine_of(volume.node).filter(|it| it.runs() && it.shown.applied >= task.id);
            let Some(node) = host.map(|it| it.ix).filter(|_| self.random.chance(400_000)) else { continue };
            let file = Data::Volume(volume.id);
            if task.change == VolumeChange::Delete {
                self.check(KEPT, may_delete(volume, state));
                self.checks.moves.deleted(volume.node, |data| data == file);
            } else {
                let verdict = self.checks.moves.used(volume.node, file);
                self.check(NEWEST, verdict);
            }
            let name = volume.name.clone();
            self.command_through(node, Command::FinishVolumeTask { name, task: task.id, failure: None });
        }
    }
}

/// The record of discarded files has the id of their volume.
fn may_delete(doomed: &VolumeRecord, state: &Metadata) -> Result<(), String> {
    let others = state.volumes.values().filter(|it| it.id == doomed.id && it.name != doomed.name);
    for volume in others.filter(|it| !it.is_leftover()) {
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
