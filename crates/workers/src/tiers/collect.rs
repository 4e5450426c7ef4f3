//! Deletes the objects that a partition's list no longer has or never had, and notices those that the store lacks.
//!
//! A partition can have millions of objects, so neither its list nor its folder is ever in memory as a whole.

use std::ops::Range;

use base::GroupId;
use base::simulation::{Plant, planted};
use futures::{StreamExt, TryStreamExt};
use stream::tier::{ObjectName, Piece, Tier, TierStatus};

use super::inventory::Inventory;
use super::store::failure;
use super::{REQUESTS_MAX, Tiers};
use crate::Result;

/// So many names are gathered before their objects are deleted.
const DELETIONS_MAX: usize = 1_000;

/// The outcome of an audit that has found no sign of another cluster.
pub(super) struct Audit {
    /// The end of the orphans that stay.
    pub spared_below: Option<i64>,
    /// Whether it could also look for losses and delete orphans. Uploads do not depend on that.
    pub rest: Result<()>,
}

/// Goes through the retained objects and pages of a list that have some of a range of offsets, from the last to the first.
pub(super) struct Walk<'a> {
    tiers: &'a Tiers,
    group: GroupId,
    start: i64,
    below: i64,
    open: Vec<Piece>,
    pub lost_pages: Vec<Piece>,
}

impl<'a> Walk<'a> {
    pub fn new(tiers: &'a Tiers, group: GroupId, tier: &Tier, offsets: Range<i64>) -> Walk<'a> {
        Walk {
            tiers,
            group,
            start: tier.start.max(offsets.start),
            below: offsets.end,
            open: tier.pieces.clone(),
            lost_pages: Vec::new(),
        }
    }

    /// A page has been read when it is returned, so the caller may delete it.
    pub async fn next_piece(&mut self) -> Result<Option<Piece>> {
        while let Some(piece) = self.open.pop() {
            if piece.next <= self.start || piece.base >= self.below {
                continue;
            }
            if piece.is_page() {
                match self.tiers.download(self.group, piece).await {
                    Err(failure) if failure.code == base::ErrorCode::Corrupt => self.lost_pages.push(piece),
                    page => self.open.extend(page?.list),
                }
            }
            return Ok(Some(piece));
        }
        Ok(None)
    }
}

impl Tiers {
    /// Deletes the objects of an earlier list whose records are all below `start`, without listing the folder.
    pub(super) async fn delete_expired(&self, group: GroupId, earlier: &Tier, start: i64) -> Result<()> {
        let mut walk = Walk::new(self, group, earlier, 0..start);
        let mut expired = Vec::new();
        while let Some(piece) = walk.next_piece().await? {
            if piece.next <= start {
                self.delete_soon(&mut expired, self.path(group, &piece.object)).await?;
            }
        }
        expired.sort();
        self.delete(expired).await
    }

    /// Compares the partition's folder with its list. An orphan stays until the list has passed its records, because it may have
    /// their only sound copy. Fails if it cannot tell that the folder is this cluster's.
    pub(super) async fn audit(&self, group: GroupId, status: &TierStatus) -> Result<Audit> {
        let (files, folder) = (self.files().await?, self.folder(group));
        let mut walk = Walk::new(self, group, &status.tier, 0..i64::MAX);
        let mut inventory = Inventory::default();
        while let Some(piece) = walk.next_piece().await? {
            inventory.expect(&piece);
        }
        let mut orphans = Vec::new();
        let mut newer = None;
        let mut spared_below = None;
        let mut deleted = Ok(());
        let mut entries = files.backend().scan(&folder);
        while let Some(entry) = entries.try_next().await.map_err(failure)? {
            let Some(object) = ObjectName::parse(&entry.name).filter(|it| self.path(group, it) == entry.path) else {
                continue;
            };
            if inventory.check_off(&object, entry.bytes) {
                continue;
            }
            if status.is_outrun_by(&object, self.recovery(group)) && !planted(Plant::TierTakesNewerForOrphans) {
                newer = newer.max(Some(object));
                continue;
            }
            let may_be_listed = object.next > status.tier.start
                && (planted(Plant::TierKeepsOrphans)
                    || walk.lost_pages.iter().any(|page| (page.base..page.next).contains(&object.base)));
            if may_be_listed || !status.tier.rules_out(&object, status.term, self.recovery(group)) {
                continue;
            }
            if status.tier.is_on() && object.next > status.tier.end() {
                spared_below = spared_below.max(Some(object.next));
            } else if deleted.is_ok() {
                deleted = self.delete_soon(&mut orphans, entry.path).await;
            }
        }
        self.judge_newer(group, newer).await?;
        // A reader with an older list may have missed an object whose records were uploaded again since.
        if let Some(condition) = self.led.lock().get_mut(&group).filter(|_| walk.lost_pages.is_empty()) {
            condition
                .lost
                .take_if(|lost| lost.object.revision < status.tier.revision && !inventory.expects(&lost.object));
        }
        let rest = async {
            if let Some(piece) = self.first_missing(group, &status.tier, &inventory).await? {
                files.check().await.map_err(failure)?;
                self.note_loss(group, piece);
            }
            files.backend().tidy(&folder, false).await;
            self.delete(orphans).await.and(deleted)
        };
        Ok(Audit { spared_below, rest: rest.await })
    }

    async fn first_missing(&self, group: GroupId, tier: &Tier, inventory: &Inventory) -> Result<Option<Piece>> {
        if inventory.is_complete() {
            return Ok(None);
        }
        let mut walk = Walk::new(self, group, tier, 0..i64::MAX);
        let mut first = None;
        while let Some(piece) = walk.next_piece().await? {
            if inventory.lacks(&piece.object) {
                first = Some(piece);
            }
        }
        Ok(first)
    }

    /// Adds a path to `gathered`, and deletes those objects if they are many. The caller deletes the rest.
    pub(super) async fn delete_soon(&self, gathered: &mut Vec<String>, path: String) -> Result<()> {
        gathered.push(path);
        if gathered.len() < DELETIONS_MAX { Ok(()) } else { self.delete(std::mem::take(gathered)).await }
    }

    pub(super) async fn delete(&self, paths: Vec<String>) -> Result<()> {
        self.check_not_a_copy()?;
        let files = &self.files().await?;
        let delete = |path: String| async move {
            files.backend().delete(&path).await.map_err(failure)?;
            self.totals.lock().deleted_objects += 1;
            Ok(())
        };
        futures::stream::iter(paths).map(Ok).try_for_each_concurrent(REQUESTS_MAX, delete).await
    }
}
