//! Deletes the objects that a partition's list no longer has or never had, and notices those that the store lacks.

use std::collections::BTreeMap;

use base::GroupId;
use base::simulation::{Plant, planted};
use futures::{StreamExt, TryStreamExt};
use stream::tier::{ObjectName, Piece, Tier, TierStatus};

use super::store::failure;
use super::{REQUESTS_MAX, Tiers};
use crate::Result;

impl Tiers {
    /// The listed objects and pages that begin below an offset. The second result has the pages that are lost.
    async fn listed(
        &self,
        group: GroupId,
        tier: &Tier,
        below: i64,
    ) -> Result<(BTreeMap<ObjectName, Piece>, Vec<Piece>)> {
        let (mut open, mut all, mut lost) = (tier.pieces.clone(), BTreeMap::new(), Vec::new());
        while let Some(piece) = open.pop() {
            if piece.next <= tier.start || piece.base >= below {
                continue;
            }
            all.insert(piece.object, piece);
            if piece.is_page() {
                match self.download(group, piece).await {
                    Err(failure) if failure.code == base::ErrorCode::Corrupt => lost.push(piece),
                    page => open.extend(page?.list),
                }
            }
        }
        Ok((all, lost))
    }

    /// Deletes the objects of an earlier list whose records are all below `start`, without listing the folder.
    pub(super) async fn delete_expired(&self, group: GroupId, earlier: &Tier, start: i64) -> Result<()> {
        let (listed, _) = self.listed(group, earlier, start).await?;
        self.delete(listed.keys().filter(|it| it.next <= start).map(|it| self.path(group, it)).collect()).await
    }

    /// Compares the partition's folder with its list.
    pub(super) async fn audit(&self, group: GroupId, status: &TierStatus) -> Result<()> {
        let (files, folder) = (self.files().await?, self.folder(group));
        let (mut missing, lost_pages) = self.listed(group, &status.tier, i64::MAX).await?;
        let mut orphans = Vec::new();
        for entry in files.backend().list(&folder).await.map_err(failure)? {
            let Some(object) = ObjectName::parse(&entry.name).filter(|it| self.path(group, it) == entry.path) else {
                continue;
            };
            let is_deleted = object.next <= status.tier.start;
            match missing.get(&object) {
                Some(piece) if entry.bytes == piece.position + piece.length => _ = missing.remove(&object),
                Some(_) => {}
                None if !is_deleted
                    && (planted(Plant::TierKeepsOrphans)
                        || lost_pages.iter().any(|page| (page.base..page.next).contains(&object.base))) => {}
                None => {
                    orphans.extend(status.tier.rules_out(&object, status.term, self.recovery()).then_some(entry.path))
                }
            }
        }
        if let Some((_, piece)) = missing.pop_first() {
            files.check().await.map_err(failure)?;
            self.note_loss(group, piece);
        }
        files.backend().tidy(&folder, false).await;
        self.delete(orphans).await
    }

    pub(super) async fn delete(&self, paths: Vec<String>) -> Result<()> {
        let files = &self.files().await?;
        let delete = |path: String| async move {
            files.backend().delete(&path).await.map_err(failure)?;
            self.totals.lock().deleted_objects += 1;
            Ok(())
        };
        futures::stream::iter(paths).map(Ok).try_for_each_concurrent(REQUESTS_MAX, delete).await
    }
}
