//! Finds batches in the tree of a partition's objects, and reads ahead of consumers.

use std::ops::Range;
use std::sync::Arc;

use backup::TierFiles;
use base::{ErrorCode, GroupId, Millis};
use bytes::Bytes;
use engine::Target;
use futures::FutureExt;
use parking_lot::Mutex;
use stream::Seek;
use stream::tier::{Block, Piece, Tier, TierStatus};

use super::Tiers;
use super::cache::{Cache, Content, Loading};
use super::store::{failure, unfit};
use crate::{Failure, Result};

/// So many blocks or lists are requested ahead of a consumer. That covers 100 MB/s at a delay of 80 ms.
const AHEAD_MAX: usize = 10;
/// A failed read is reported for longer than the store's client repeats the next one.
const FAILURE_SHOWN_INTERVALS: u64 = 8;
const ROOM_PAUSE: Millis = Millis(10);
/// A request that hangs gives up its room in the cache after this time.
const DOWNLOAD_WITHIN: Millis = Millis(60_000);

fn for_readers(failure: Failure) -> Failure {
    if failure.code == ErrorCode::Corrupt { failure } else { Failure { code: ErrorCode::Unreachable, ..failure } }
}

impl Tiers {
    /// The sought batch, and further ones up to `bytes_max`. There are none if no record is as late as a sought time.
    ///
    /// # Errors
    /// `corrupt` if an object is missing or altered, and otherwise `unreachable`.
    pub async fn read(self: &Arc<Self>, group: GroupId, tier: &Tier, seek: Seek, bytes_max: usize) -> Result<Block> {
        let mut open = Vec::from_iter(tier.pieces.iter().rev().copied());
        while let Some(piece) = open.pop() {
            if !piece.may_hold(seek) {
                continue;
            }
            let content = self.load(group, piece).await.map_err(for_readers)?;
            open.extend(content.list.iter().rev());
            if let Some(part) = content.block.part(seek, bytes_max) {
                // Look-ups want only one batch.
                if bytes_max > 1 {
                    self.read_ahead(group, open);
                }
                return Ok(part);
            }
        }
        Ok(Block::default())
    }

    /// The first offset that a tiered partition has on its disks.
    pub(crate) async fn local_start(&self, group: GroupId) -> Result<Option<i64>> {
        Ok(self.status(Target::Leader(group), group).await?.local.map(|local| local.start))
    }

    /// The offset after the lost piece that has this offset. It is `None` if the records there can be read.
    pub(crate) async fn end_of_loss(self: &Arc<Self>, group: GroupId, offset: i64) -> Result<Option<i64>> {
        let TierStatus { tier, local, .. } = self.status(Target::Leader(group), group).await?;
        let mut list = tier.pieces;
        while let Some(&piece) = list.iter().find(|piece| (piece.base..piece.next).contains(&offset)) {
            match self.load(group, piece).await {
                Err(failure) if failure.code == ErrorCode::Corrupt => {
                    let end = local.map_or(piece.next, |local| local.start.min(piece.next));
                    return Ok(Some(end).filter(|end| *end > offset));
                }
                content => list.clone_from(&content?.list),
            }
        }
        Ok(None)
    }

    /// The greatest timestamp of the retained batches. The piece in which the log starts also sums up deleted ones, so it is
    /// read if it claims a greater timestamp than the others.
    ///
    /// # Errors
    /// As [`Tiers::read`].
    pub async fn max_timestamp(self: &Arc<Self>, group: GroupId, tier: &Tier) -> Result<Option<i64>> {
        let mut greatest = None;
        let mut list = tier.pieces.clone();
        loop {
            let whole = list.iter().filter(|it| it.base >= tier.start);
            greatest = greatest.max(whole.map(|it| it.max_timestamp).max());
            let cut = list.iter().find(|it| it.base < tier.start && tier.start < it.next);
            let Some(&cut) = cut.filter(|it| Some(it.max_timestamp) > greatest) else { return Ok(greatest) };
            let content = self.load(group, cut).await.map_err(for_readers)?;
            greatest = greatest.max(content.block.max_timestamp_from(tier.start));
            list.clone_from(&content.list);
        }
    }

    /// `open` has the next piece last.
    fn read_ahead(self: &Arc<Self>, group: GroupId, mut open: Vec<Piece>) {
        let mut left = AHEAD_MAX;
        while let Some(piece) = open.pop().filter(|_| left > 0)
            && let Some(loading) = self.request(group, piece, true)
        {
            match loading.now_or_never() {
                Some(Ok(content)) if !piece.is_block() => open.extend(content.list.iter().rev()),
                _ if piece.is_block() => left -= 1,
                _ => left = left.saturating_sub(1 + (piece.bytes / self.pace.tier_block_bytes) as usize),
            }
        }
    }

    fn cache(&self, piece: &Piece) -> &Mutex<Cache> {
        if piece.is_block() { &self.blocks } else { &self.lists }
    }

    pub(super) async fn load(self: &Arc<Self>, group: GroupId, piece: Piece) -> Result<Arc<Content>> {
        loop {
            if let Some(loading) = self.request(group, piece, false) {
                let content = loading.await?;
                self.cache(&piece).lock().on_used((group, piece.object, piece.position), self.context.now().mono);
                return Ok(content);
            }
            self.context.sleep(ROOM_PAUSE).await;
        }
    }

    fn request(self: &Arc<Self>, group: GroupId, piece: Piece, is_ahead: bool) -> Option<Loading> {
        let (key, tiers) = ((group, piece.object, piece.position), self.clone());
        let download = async move {
            let content = tiers.download(group, piece).await;
            // The leader reports a lost object as such.
            if let Err(failure) = &content
                && (failure.code != ErrorCode::Corrupt || tiers.context.node.leading_term(group).is_none())
            {
                *tiers.read_problem.lock() = Some((failure.message.clone(), tiers.after(FAILURE_SHOWN_INTERVALS)));
            }
            tiers.cache(&piece).lock().on_loaded(key, content.is_ok(), tiers.context.now().mono);
            content.map(Arc::new)
        };
        let bytes = if piece.is_block() { piece.bytes } else { piece.length };
        self.cache(&piece).lock().get_or_load(key, bytes, is_ahead, self.context.now().mono, || {
            self.context.run_to_end(download).boxed().shared()
        })
    }

    /// Reads a range of a piece's object. It is `None`, and noted as a loss, if the store lacks the object.
    pub(super) async fn fetch(
        &self,
        files: &TierFiles,
        group: GroupId,
        piece: Piece,
        bytes: Range<u64>,
    ) -> Result<Option<Bytes>> {
        let path = self.path(group, &piece.object);
        let stored = self.context.timeout(DOWNLOAD_WITHIN, files.backend().get_range(&path, bytes)).await;
        let Some(stored) = stored.ok_or_else(|| unfit("the store does not answer"))?.map_err(failure)? else {
            // A directory that is not mounted has lost nothing.
            files.check().await.map_err(failure)?;
            self.note_loss(group, piece);
            return Ok(None);
        };
        self.totals.lock().downloaded_bytes += stored.len() as u64;
        Ok(Some(stored))
    }

    pub(super) async fn download(&self, group: GroupId, piece: Piece) -> Result<Content> {
        let files = self.files().await?;
        let stored = self.fetch(&files, group, piece, piece.position..piece.position + piece.length).await?;
        let stored = stored.ok_or_else(|| self.note_loss(group, piece))?;
        let decode = move || {
            let plain = files.unpack(&stored, piece.hash)?;
            Some(match piece.is_block() {
                true => Content { block: wire::decode(&plain).ok()?, list: Vec::new() },
                false => {
                    let mut list: Vec<Piece> = wire::decode(&plain).ok()?;
                    // A piece that was cut when it was lost may have been put back.
                    list.retain(|child| child.base < piece.next);
                    list.iter_mut().filter(|it| it.next > piece.next).for_each(|it| *it = it.cut_at(piece.next));
                    Content { block: Block::default(), list }
                }
            })
        };
        self.context.compute(decode).await?.ok_or_else(|| self.note_loss(group, piece))
    }
}
