//! Lets a partition delete its local copies of records, once they have just been read back from the store. Records whose
//! object is lost or altered are taken off the list instead, so that they are uploaded again.

use std::ops::Range;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, GroupId, Millis};
use engine::{Request, Target};
use stream::tier::{Piece, Tier, TierRequest, TierStatus};
use stream::topic::Tiering;

use super::collect::Walk;
use super::upload::Upload;
use super::{ANSWER_WITHIN, Tiers};
use crate::Result;
use crate::limits::{TIER_OBJECT_BYTES_MAX, TIER_UPLOAD_BYTES_MAX};

const STALLED_AFTER_INTERVALS: u64 = 12;

impl Tiers {
    /// Returns whether the list has changed.
    pub(super) async fn offload(&self, group: GroupId, status: &TierStatus, can_upload: bool) -> Result<bool> {
        let (Some(local), tier) = (status.local, &status.tier) else { return Ok(false) };
        let known_loss = self.led.lock().get(&group).and_then(|it| it.lost);
        let suspect = known_loss.filter(|lost| lost.next > local.start && lost.object.base < tier.end());
        let below = match suspect {
            None if local.start < local.expendable_below => {
                self.end_of_page(group, tier, local.start).await?.min(local.expendable_below)
            }
            _ => local.expendable_below,
        };
        let lost = match suspect {
            _ if planted(Plant::TierOffloadsUnseen) => None,
            Some(lost) => Some(lost),
            None if local.start < below => self.first_lost(group, tier, local.start..below).await?,
            None => return Ok(false),
        };
        match lost {
            None if local.start < below => {
                self.ask(group, TierRequest::Offload(below)).await?;
                Ok(false)
            }
            // Otherwise the loss is only reported, and the records stay on the disks.
            Some(lost) if can_upload && self.context.metadata().cluster_version >= ClusterVersion::V6 => {
                self.rewind(group, status, lost.object.base.max(local.start)).await?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Waits until a partition that is being filled has few records that it need not keep on the disks. Returns false if its
    /// uploads make no progress, or are turned off.
    pub(crate) async fn await_uploads(&self, group: GroupId) -> bool {
        let state = self.context.metadata();
        let tiering = state.tiering_topic(group).and_then(|topic| Tiering::of(&state.topic_config(topic)));
        if !tiering.is_some_and(|it| it.uploads) || !self.reaches_store().await {
            return false;
        }
        let (mut revision, mut until) = (0, self.after(STALLED_AFTER_INTERVALS));
        while self.after(0) < until {
            if let Ok(status) = self.status(Target::Leader(group), group).await {
                // Local copies go in the same round as the next upload.
                if status.pending_bytes < 3 * TIER_OBJECT_BYTES_MAX {
                    return true;
                }
                if std::mem::replace(&mut revision, status.tier.revision) != revision {
                    until = self.after(STALLED_AFTER_INTERVALS);
                }
            }
            self.context.sleep(Millis(self.pace.tier_interval.0 / 100 + 1)).await;
        }
        false
    }

    /// The end of the lowest page with this offset, if it is in one. One round reads no further, so that uploads do not wait for a long backlog.
    async fn end_of_page(&self, group: GroupId, tier: &Tier, offset: i64) -> Result<i64> {
        let mut list = tier.pieces.clone();
        let mut end = i64::MAX;
        while let Some(page) = list.iter().copied().find(|piece| offset < piece.next).filter(Piece::is_page) {
            end = page.next;
            match self.download(group, page).await {
                Err(failure) if failure.code == ErrorCode::Corrupt => break,
                content => list = content?.list,
            }
        }
        Ok(end)
    }

    /// Reads these offsets back, and returns the first object that is missing or altered.
    async fn first_lost(&self, group: GroupId, tier: &Tier, offsets: Range<i64>) -> Result<Option<Piece>> {
        let mut walk = Walk::new(self, group, tier, offsets.clone());
        let mut lost = Vec::new();
        while let Some(piece) = walk.next_piece().await? {
            if !piece.is_page() && !self.has_sound_blocks(group, piece, &offsets).await? {
                lost.push(piece);
            }
        }
        Ok(lost.into_iter().chain(walk.lost_pages).min_by_key(|piece| piece.base))
    }

    /// Compares the hashes of an object's blocks that have some of these offsets. It reads them with one request.
    async fn has_sound_blocks(&self, group: GroupId, object: Piece, offsets: &Range<i64>) -> Result<bool> {
        let mut blocks = match self.download(group, object).await {
            Err(failure) if failure.code == ErrorCode::Corrupt => return Ok(false),
            content => content?.list,
        };
        blocks.retain(|block| offsets.start < block.next && block.base < offsets.end);
        let Some((first, last)) = blocks.first().zip(blocks.last()).filter(|_| !planted(Plant::TierOffloadsAltered))
        else {
            return Ok(true);
        };
        let bytes = first.position..last.position + last.length;
        let _memory = self.upload_bytes.acquire_many((bytes.end - bytes.start).min(TIER_UPLOAD_BYTES_MAX) as u32).await;
        let files = self.files().await?;
        let Some(stored) = self.fetch(&files, group, object, bytes.clone()).await? else { return Ok(false) };
        let is_altered = move |block: &Piece| {
            let start = (block.position - bytes.start) as usize;
            stored.get(start..start + block.length as usize).is_none_or(|part| !files.is_intact(part, block.hash))
        };
        let altered = self.context.compute(move || blocks.into_iter().find(is_altered)).await?;
        Ok(altered.map(|block| self.note_loss(group, block)).is_none())
    }

    async fn is_readable(&self, group: GroupId, piece: Piece) -> Result<bool> {
        match self.download(group, piece).await {
            Err(failure) if failure.code == ErrorCode::Corrupt => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    /// Takes the records from `offset` on off the list.
    async fn rewind(&self, group: GroupId, status: &TierStatus, offset: i64) -> Result<()> {
        let tier = &status.tier;
        let cut = tier.pieces.iter().find(|piece| piece.base.max(tier.start) < offset && offset < piece.next);
        let remainder = match cut {
            Some(&cut) => Some(self.remainder(group, status, cut, offset).await?),
            None => None,
        };
        let rewind = stream::tier::Rewind { revision: tier.revision, offset, remainder };
        self.ask(group, TierRequest::Rewind(Box::new(rewind))).await?;
        tracing::warn!(partition = self.title(group), offset, "an object is lost; uploading its records again");
        // An audit finds the part of the loss that was only in the store.
        self.led.lock().entry(group).and_modify(|it| it.lost = None);
        Ok(())
    }

    /// Makes a piece with the records of `cut` below `offset`.
    async fn remainder(&self, group: GroupId, status: &TierStatus, cut: Piece, offset: i64) -> Result<Piece> {
        let mut kept = Vec::new();
        let mut next = Some(cut);
        while let Some(piece) = next.take() {
            let list = match piece.is_page() && self.is_readable(group, piece).await? {
                true => self.download(group, piece).await?.list,
                // It stays listed, so that readers of its first records are told of the loss.
                false => vec![piece.cut_at(offset)],
            };
            next = list.iter().copied().find(|child| child.base < offset && offset < child.next);
            kept.extend(list.into_iter().filter(|child| child.next <= offset));
        }
        match kept[..] {
            [only] if only.level == cut.level => Ok(only),
            _ => Upload::new(self, group, status).await?.store(kept, cut.level).await,
        }
    }

    pub(super) async fn ask(&self, group: GroupId, request: TierRequest) -> Result<()> {
        self.context.request(ANSWER_WITHIN, Target::Here, Request::Tier { group, request }).await.map(drop)
    }
}
