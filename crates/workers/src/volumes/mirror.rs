//! Copies blocks into, out of and between the groups of replicated volumes.

use std::sync::Arc;

use base::GroupId;
use bytes::Bytes;
use futures::future::{ready, try_join_all};
use futures::stream::{BoxStream, iter, try_unfold};
use futures::{StreamExt, TryStreamExt};
use volume::limits::{BLOCK_BYTES, EXTENT_BLOCKS};
use volume::{Command, Content, Run, blocks_of};

use super::client::VolumeClient;
use crate::ports::Block;
use crate::transfer::Download;
use crate::{Context, Result};

const EXTENTS_AT_ONCE: usize = 4;
const BLOCK: usize = BLOCK_BYTES as usize;

/// The extents that have changed after `since`, in order, with their changed blocks and their holes.
fn scans(source: Arc<VolumeClient>, since: u64) -> BoxStream<'static, Result<(u64, Vec<Run>)>> {
    let pages = try_unfold((source.clone(), 0), move |(source, from)| async move {
        let page = source.changes(since, from).await?;
        Result::Ok(page.last().copied().map(|last| (iter(page).map(Ok), (source, last + 1))))
    });
    let scan = move |extent| {
        let source = source.clone();
        async move { Ok((extent, source.scan(since, extent).await?)) }
    };
    pages.try_flatten().map_ok(scan).try_buffered(EXTENTS_AT_ONCE).boxed()
}

fn data_of(run: &Run) -> &[u8] {
    if let Content::Data { bytes, .. } = &run.content { bytes } else { &[] }
}

/// Reads a group to which nobody writes.
pub(crate) async fn read(context: &Context, group: GroupId) -> Result<Download> {
    let source = VolumeClient::for_task(context, group);
    let (_, blocks) = source.commit(&Command::Noop).await?;
    let assemble = |(extent, runs): (u64, Vec<Run>)| {
        let mut data = vec![0; EXTENT_BLOCKS as usize * BLOCK];
        for run in &runs {
            let start = (run.blocks.start % EXTENT_BLOCKS) as usize * BLOCK;
            data[start..start + data_of(run).len()].copy_from_slice(data_of(run));
        }
        let has_data = data.chunks(BLOCK).any(|block| block != [0; BLOCK]);
        ready(Ok(has_data.then(|| Block { offset: blocks_of(extent).start * BLOCK_BYTES, data })))
    };
    Ok(Download { length: blocks * BLOCK_BYTES, blocks: scans(Arc::new(source), 0).try_filter_map(assemble).boxed() })
}

/// Gives a new group the content of a file. Blocks of zeros stay holes.
pub(super) async fn fill(
    context: &Context,
    group: GroupId,
    length: u64,
    blocks: BoxStream<'_, Result<Block>>,
) -> Result<()> {
    let target = &VolumeClient::for_task(context, group);
    target.commit(&Command::Grow(length.div_ceil(BLOCK_BYTES))).await?;
    blocks.try_for_each_concurrent(EXTENTS_AT_ONCE, |block| write_sparsely(target, block)).await?;
    target.commit(&Command::Seal).await.map(drop)
}

async fn write_sparsely(target: &VolumeClient, Block { offset, mut data }: Block) -> Result<()> {
    data.resize(data.len().next_multiple_of(BLOCK), 0);
    let data = Bytes::from(data);
    let written: Vec<_> = (0..data.len() / BLOCK).filter(|at| data[at * BLOCK..][..BLOCK] != [0; BLOCK]).collect();
    let mut writes = Vec::new();
    for adjacent in written.chunk_by(|at, next| at + 1 == *next) {
        let start = adjacent[0];
        let count = adjacent.len();
        let first = offset / BLOCK_BYTES + start as u64;
        writes.push(target.write(first..first + count as u64, data.slice(start * BLOCK..(start + count) * BLOCK)));
    }
    try_join_all(writes).await.map(drop)
}

/// Copies a group to which a guest may be writing. After a pass that finds nothing, the copy is the source at one moment.
pub(super) struct Mirror {
    pub source: Arc<VolumeClient>,
    pub target: VolumeClient,
    /// The source's index when the last pass began.
    since: u64,
}

impl Mirror {
    pub fn new(context: &Context, source: GroupId, target: GroupId) -> Mirror {
        let [source, target] = [source, target].map(|group| VolumeClient::for_task(context, group));
        Mirror { source: Arc::new(source), target, since: 0 }
    }

    /// Returns how many extents it has copied. `progress` gets the position and the size, in blocks.
    pub async fn pass(&mut self, progress: impl Fn(u64, u64) + Sync) -> Result<u64> {
        let (index, blocks) = self.source.commit(&Command::Noop).await?;
        self.target.commit(&Command::Grow(blocks)).await?;
        let mut count = 0;
        let write = |(extent, runs)| {
            count += 1;
            progress(blocks_of(extent).start, blocks);
            self.write(runs)
        };
        scans(self.source.clone(), self.since).try_for_each_concurrent(EXTENTS_AT_ONCE, write).await?;
        self.since = index;
        Ok(count)
    }

    async fn write(&self, runs: Vec<Run>) -> Result<()> {
        let mut writes = Vec::new();
        for adjacent in runs.chunk_by(|run, next| {
            run.blocks.end == next.blocks.start && run.content != Content::Hole && next.content != Content::Hole
        }) {
            let data = adjacent.iter().map(data_of).collect::<Vec<_>>().concat();
            if self.since > 0 || !data.is_empty() {
                writes.push(
                    self.target.write(adjacent[0].blocks.start..adjacent[adjacent.len() - 1].blocks.end, data.into()),
                );
            }
        }
        try_join_all(writes).await.map(drop)
    }
}
