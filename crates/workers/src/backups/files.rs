//! The files of volumes and images, between their hosts and the store.

use backup::limits::STORE_REQUESTS_MAX;
use backup::{ChunkId, Repository, Writer};
use base::NodeId;
use futures::{StreamExt, TryStreamExt, stream};
use metadata::Metadata;

use super::Backups;
use super::contents::SavedFile;
use super::progress::Progress;
use crate::Result;
use crate::ports::Block;
use crate::transfer::{self, Destination, Download, Source};

/// Whether a name refers to the image, or a VM, app or job needs it.
pub(super) fn is_in_use(metadata: &Metadata, digest: &str) -> bool {
    let named = metadata.images.values().map(|record| &record.image);
    let booted = metadata.vms.values().flat_map(|vm| vm.spec.images());
    let deployed = metadata.app_specs().flat_map(|(_, spec)| spec.vm.images());
    let of_jobs = metadata.jobs.values().flat_map(|job| job.spec.vm.images());
    named.chain(booted).chain(of_jobs).chain(deployed).any(|image| image.digest == digest)
}

/// Stores each block as a chunk.
pub(super) async fn save_file(download: Download, writer: &Writer, progress: &Progress) -> Result<SavedFile> {
    let put = |block: Block| async move { Ok((block.offset, block.data.len(), writer.put(block.data).await?)) };
    let mut stored = download.blocks.map_ok(put).try_buffered(STORE_REQUESTS_MAX).boxed();
    let mut file = SavedFile { bytes: download.length, ..SavedFile::default() };
    while let Some((offset, bytes, chunk)) = stored.try_next().await? {
        file.blocks.push((offset, chunk));
        file.data_bytes += bytes as u64;
        progress.advance(bytes);
    }
    Ok(file)
}

impl Backups {
    pub(super) async fn download(&self, node: NodeId, source: Source) -> Result<Download> {
        transfer::download(&self.context, &self.services, node, source).await
    }

    pub(super) async fn restore_file(
        &self,
        repository: &Repository,
        file: &SavedFile,
        node: NodeId,
        destination: Destination,
        progress: &Progress,
    ) -> Result<()> {
        let read =
            |(offset, chunk): (u64, ChunkId)| async move { Ok(Block { offset, data: repository.chunk(chunk).await? }) };
        let blocks = stream::iter(file.blocks.clone()).map(read).buffered(STORE_REQUESTS_MAX);
        let blocks = blocks.inspect_ok(|block| progress.advance(block.data.len())).boxed();
        transfer::upload(&self.context, &self.services, node, destination, blocks).await
    }
}
