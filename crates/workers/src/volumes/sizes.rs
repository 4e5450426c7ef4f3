//! Shows this host's guests the sizes of their replicated volumes. Another node grows a volume while this one is away.

use std::collections::BTreeMap;

use base::{Millis, VmId};
use compute::{VmPhase, VolumeRecord};
use metadata::Metadata;

use crate::Context;
use crate::ports::Volumes;

/// A guest that was just adopted is not ready for calls, and one whose volume is stalled may not be for long.
const PAUSE_MIN: Millis = Millis(1_000);
const PAUSE_MAX: Millis = Millis(30_000);

/// The size in MiB that the guests have seen, by the id of the volume.
type Sizes = BTreeMap<u64, u64>;

pub(super) async fn run(context: &Context, volumes: &dyn Volumes) {
    let mut shown = Sizes::new();
    let mut pause = PAUSE_MIN;
    loop {
        context.until(|state| replicated(state).any(|volume| !is_shown(&shown, volume))).await;
        let state = context.metadata();
        let earlier = std::mem::take(&mut shown);
        for volume in replicated(&state) {
            if is_shown(&earlier, volume) || show(context, volumes, &state, volume).await {
                shown.insert(volume.id, volume.size_mib);
            }
        }
        if shown.len() == replicated(&state).count() {
            pause = PAUSE_MIN;
        } else {
            context.sleep(pause).await;
            pause = Millis(2 * pause.0).min(PAUSE_MAX);
        }
    }
}

fn is_shown(shown: &Sizes, volume: &VolumeRecord) -> bool {
    shown.get(&volume.id) == Some(&volume.size_mib)
}

/// Returns false if a guest on this host may not know the size yet.
async fn show(context: &Context, volumes: &dyn Volumes, state: &Metadata, volume: &VolumeRecord) -> bool {
    let users = running_users(context, state, volume);
    users.is_empty() || volumes.announce_size(&users, volume.id, volume.size_mib << 20).await
}

fn replicated(state: &Metadata) -> impl Iterator<Item = &VolumeRecord> {
    state.volumes.values().filter(|volume| volume.replication.is_some())
}

fn running_users(context: &Context, state: &Metadata, volume: &VolumeRecord) -> Vec<VmId> {
    let running = state.volume_users(volume.id).map(|(vm, _)| vm).filter(|vm| vm.phase == VmPhase::Running);
    running.filter(|vm| vm.assignment.is_some_and(|it| it.node == context.me())).map(|vm| vm.id).collect()
}
