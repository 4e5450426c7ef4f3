//! Makes objects of a partition's decided records, and pages of its objects.

use std::sync::Arc;

use backup::TierFiles;
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId};
use engine::{ReadPartition, Reply, Request, Target};
use metadata::tiers::TierChange;
use minicbor::Encode;
use stream::BatchHeader;
use stream::tier::{Block, ObjectName, Piece, TierRequest, TierStatus};

use super::store::{failure, unfit};
use super::{ANSWER_WITHIN, Tiers};
use crate::{Failure, Result};

/// An upload counts as at least this much memory, which bounds their number.
const RESERVED_BYTES_MIN: u64 = 2 << 20;
/// The encoding of a block usually adds less than this to its batches.
const FRAMING_BYTES: usize = 16 << 10;

/// One object on its way into the store.
pub(super) struct Upload<'a> {
    tiers: &'a Tiers,
    group: GroupId,
    status: &'a TierStatus,
    store_id: u64,
    files: Arc<TierFiles>,
    object: Vec<u8>,
    first_timestamp: Option<i64>,
}

impl<'a> Upload<'a> {
    pub async fn new(tiers: &'a Tiers, group: GroupId, status: &'a TierStatus) -> Result<Upload<'a>> {
        // An empty mount point would take a further copy of the same records in each round.
        if let Some(problem) = tiers.store_problem.lock().clone() {
            return Err(unfit(problem));
        }
        let store_id = tiers.context.metadata().tiers.store.as_ref().map_or(0, |store| store.id);
        Ok(Upload {
            tiers,
            group,
            status,
            store_id,
            files: tiers.files().await?,
            object: Vec::new(),
            first_timestamp: None,
        })
    }

    /// The object's youngest record keeps all others, so it covers at most `span_ms`.
    pub async fn records(mut self, bytes_max: u64, span_ms: u64) -> Result<()> {
        let reserved = self.status.pending_bytes.saturating_mul(2).min(bytes_max).max(RESERVED_BYTES_MIN);
        let _memory = self.tiers.upload_bytes.acquire_many(reserved as u32).await;
        let (mut blocks, mut next, mut left) = (Vec::new(), self.status.tier.end(), reserved.min(bytes_max));
        self.object.reserve((left + 2 * self.tiers.pace.tier_block_bytes) as usize);
        while left > 0 {
            let (block, piece) = self.read_block(next, span_ms).await?;
            if block.batches.is_empty() {
                break;
            }
            (next, left) = (piece.next, left.saturating_sub(piece.bytes));
            blocks.push(self.append(block, piece).await?);
        }
        self.finish(blocks).await
    }

    async fn read_block(&mut self, base: i64, span_ms: u64) -> Result<(Block, Piece)> {
        let context = &self.tiers.context;
        let full = self.tiers.pace.tier_block_bytes;
        let (mut block, mut piece) = (Block::default(), Piece::at(base));
        while piece.bytes < full * 3 / 4 && piece.next < self.status.last_stable_offset {
            let read = ReadPartition {
                read_committed: Some(true),
                ..ReadPartition::at(self.group, piece.next, (full - piece.bytes) as u32)
            };
            let Reply::PartitionBatches(read) =
                context.request(ANSWER_WITHIN, Target::Here, Request::ReadPartition(read)).await?
            else {
                return Err(Failure::unexpected_reply());
            };
            if read.batches.is_empty() || read.log_start_offset > piece.next {
                return Err(Failure::new(ErrorCode::Busy, "records were deleted during their upload"));
            }
            block.aborted.extend(read.aborted.into_iter().flatten());
            block.aborted.sort_by_key(|it| it.last_offset);
            block.aborted.dedup();
            for batch in read.batches {
                let header = BatchHeader::parse(&batch)?;
                stream::batch::check_crc(&batch, &header)?;
                // A topic that was once compacted has gaps.
                if header.last_offset() < piece.next
                    || header.base_offset > piece.next.max(read.stability.unwrap_or_default().compacted_below)
                {
                    return Err(unfit(format!(
                        "the log has offset {} in the place of {}",
                        header.base_offset, piece.next
                    )));
                }
                let is_late = header.max_timestamp
                    > self.first_timestamp.get_or_insert(header.max_timestamp).saturating_add_unsigned(span_ms);
                if is_late || piece.bytes > 0 && piece.bytes + batch.len() as u64 > full {
                    return Ok((block, piece));
                }
                piece.add(&header, context.now().wall);
                block.batches.push(batch);
            }
        }
        Ok((block, piece))
    }

    async fn append(&mut self, content: impl Encode<()> + Send + 'static, piece: Piece) -> Result<Piece> {
        let files = self.files.clone();
        let bytes = if piece.is_block() { piece.bytes as usize + FRAMING_BYTES } else { FRAMING_BYTES };
        let pack = move || files.pack(&wire::encode_of_size(&content, bytes));
        let (stored, hash) = self.tiers.context.compute(pack).await?;
        let position = self.object.len() as u64;
        self.object.extend_from_slice(&stored);
        Ok(Piece { position, length: stored.len() as u64, hash, ..piece })
    }

    /// Stores the object, and offers it to the partition.
    pub async fn finish(self, list: Vec<Piece>) -> Result<()> {
        let (tiers, group) = (self.tiers, self.group);
        assert!(list.array_windows().all(|[one, next]| one.next == next.base), "an object would have a gap: {list:?}");
        let level = list.last().map_or(0, |last| last.level + 1);
        let piece = self.store(list, level).await?;
        tiers.ask(group, TierRequest::Add(Box::new(piece))).await
    }

    /// Ends the object with a list, and stores it.
    pub async fn store(mut self, mut list: Vec<Piece>, level: u8) -> Result<Piece> {
        let (tiers, group) = (self.tiers, self.group);
        tiers.check_not_a_copy()?;
        let piece = Piece { level, ..Piece::of_list(&list).expect("an upload begins only for records or pieces") };
        let object = ObjectName {
            base: piece.base,
            next: piece.next,
            revision: self.status.tier.revision,
            term: self.status.term,
            recovery: tiers.recovery(group),
            attempt: tiers.random()?,
        };
        list.iter_mut().filter(|it| it.is_block()).for_each(|block| block.object = object);
        let piece = self.append(list, Piece { object, ..piece }).await?;
        let stored = self.files.backend().put(&tiers.path(group, &object), self.object).await;
        if !planted(Plant::TierCommitsFailedUpload) {
            stored.map_err(failure)?;
        }
        // An empty mount point would have taken the object too.
        self.files.check().await.map_err(failure)?;
        let known = tiers.context.metadata().tiers.clone();
        if known.is_unused.is_some() || known.store.as_ref().is_none_or(|store| store.id != self.store_id) {
            tiers.change(TierChange::Use(self.store_id)).await?;
        }
        tiers.totals.lock().uploaded_bytes += piece.position + piece.length;
        Ok(piece)
    }
}
