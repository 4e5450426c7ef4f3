//! Shows this host's guests the sizes of their replicated volumes. Another node grows a volume while this one is away.

use std::collections::BTreeMap;

use base::{Millis, VmId};
use compute::{VmPhase, VolumeRecord};
use metadata::Metadata;

use crate::Context;
use crate::ports::Volumes;

/// A guest that was just adopted is not ready for calls.
const ATTEMPTS_MAX: usize = 30;
const PAUSE: Millis = Millis(1_000);

pub(super) async fn run(context: &Context, volumes: &dyn Volumes) {
    let mut shown = BTreeMap::new();
    loop {
        context.until(|state| replicated(state).any(|volume| shown.get(&volume.id) != Some(&volume.size_mib))).await;
        let state = context.metadata();
        for volume in replicated(&state).filter(|volume| shown.get(&volume.id) != Some(&volume.size_mib)) {
            let users = running_users(context, &state, volume);
            for _ in (0..ATTEMPTS_MAX).filter(|_| !users.is_empty()) {
                if volumes.announce_size(&users, volume.id, volume.size_mib << 20).await {
                    break;
                }
                context.sleep(PAUSE).await;
            }
        }
        shown = replicated(&state).map(|volume| (volume.id, volume.size_mib)).collect();
    }
}

fn replicated(state: &Metadata) -> impl Iterator<Item = &VolumeRecord> {
    state.volumes.values().filter(|volume| volume.replication.is_some())
}

fn running_users(context: &Context, state: &Metadata, volume: &VolumeRecord) -> Vec<VmId> {
    let running = state.volume_users(volume.id).map(|(vm, _)| vm).filter(|vm| vm.phase == VmPhase::Running);
    running.filter(|vm| vm.assignment.is_some_and(|it| it.node == context.me())).map(|vm| vm.id).collect()
}
