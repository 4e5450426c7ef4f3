//! Keeps a copy of the store's file with its id and key, and writes it back when the operator asks.
//!
//! That file is the store's oldest, so a rule that expires objects takes it first. No node writes it back by itself, because
//! an empty mount point lacks it too.

use backup::{Store, TierFiles};
use base::ClusterVersion;
use base::simulation::{Plant, planted};
use engine::Target;
use metadata::tiers::{TierChange, TierStore};

use super::Tiers;
use super::store::failure;
use crate::Result;

/// A place that has none of this many listed objects is not the store.
const OBJECTS_TRIED_MAX: usize = 16;

impl Tiers {
    pub(super) async fn keep_id_file(&self) -> Result<()> {
        let state = self.context.metadata();
        let is_due = state.tiers.id_file.is_none() && state.cluster_version >= ClusterVersion::V6;
        let Some(store) = state.tiers.store.clone().filter(|_| is_due) else { return Ok(()) };
        let id = store.id;
        let text = self.open_once(store).await?.id_file().await.map_err(failure)?;
        self.change(TierChange::KeepIdFile(id, text)).await
    }

    /// Writes the file if `place` is the cluster's store, and lacks it.
    pub(super) async fn put_back_id_file(&self, wanted: &TierStore, place: &Store) -> Result<()> {
        let known = self.context.metadata().tiers.clone();
        let is_same = known.store.as_ref().is_some_and(|store| store.is_at_place_of(wanted));
        let Some(text) = known.id_file.clone().filter(|_| is_same && !planted(Plant::TierForgetsIdFile)) else {
            return Ok(());
        };
        if TierFiles::lacks_id_file(place).await.map_err(failure)? && self.has_listed_objects(place).await? {
            TierFiles::put_id_file(place, text).await.map_err(failure)?;
            tracing::warn!(store = wanted.location, "the file with the store's id was missing, and is written again");
        }
        Ok(())
    }

    /// Whether `place` has an object that a partition lists, or no partition lists any. An upload to an empty mount point is
    /// never listed.
    async fn has_listed_objects(&self, place: &Store) -> Result<bool> {
        let state = self.context.metadata();
        let mut tried = 0;
        for group in Vec::from_iter(state.topics_in_store().flat_map(|topic| topic.partitions.iter().copied())) {
            let tier = self.status(Target::Leader(group), group).await?.tier;
            for piece in tier.pieces.iter().rev().take(OBJECTS_TRIED_MAX - tried) {
                let path = self.path(group, &piece.object);
                if place.backend().get_range(&path, 0..1).await.map_err(failure)?.is_some() {
                    return Ok(true);
                }
                tried += 1;
            }
            if tried == OBJECTS_TRIED_MAX {
                break;
            }
        }
        Ok(tried == 0)
    }
}
