//! Reads and writes the files of images and volumes on this host.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use base::ErrorCode;
use compute::ImageRef;
use images::Scratch;
use rustix::fs::SeekFrom;
use vmm::{IncomingVolume, Vmm};
use workers::ports::{BLOCK_BYTES, Block, Files, IncomingFile, OutgoingFile};
use workers::{Failure, Result};

use crate::image_store::{ImageStore, failure};

pub(super) struct HostFiles {
    pub images: ImageStore,
    pub vmm: Arc<Vmm>,
}

#[async_trait]
impl Files for HostFiles {
    fn list_images(&self) -> Result<BTreeMap<String, u64>> {
        self.images.0.list().map_err(failure)
    }

    fn has_image(&self, image: &ImageRef) -> bool {
        self.images.0.find(&image.digest, image.bytes).is_some()
    }

    async fn is_image_sound(&self, digest: String) -> Result<bool> {
        self.images.on_disk(move |store| store.is_sound(&digest)).await
    }

    async fn remove_image(&self, digest: String) -> Result<()> {
        self.images.on_disk(move |store| store.remove(&digest)).await
    }

    async fn open_image(&self, image: ImageRef) -> Result<Box<dyn OutgoingFile>> {
        let path = self.images.0.find(&image.digest, image.bytes);
        open(&path.ok_or_else(|| Failure::new(ErrorCode::Corrupt, "its file is damaged or missing"))?)
    }

    async fn open_volume(&self, volume: u64, snapshot: Option<u64>) -> Result<Box<dyn OutgoingFile>> {
        outgoing(self.vmm.open_volume(volume, snapshot).await?)
    }

    async fn create_image(&self, image: ImageRef, data_bytes: u64) -> Result<Box<dyn IncomingFile>> {
        let create = move |store: &images::Store| {
            let file = store.scratch()?;
            file.check_room(data_bytes)?;
            Ok(file)
        };

        let file = self.images.on_disk(create).await?;
        Ok(Box::new(NewImage { store: self.images.clone(), image, file }))
    }

    async fn create_volume(
        &self,
        id: u64,
        snapshot: Option<u64>,
        bytes: u64,
        data_bytes: u64,
    ) -> Result<Box<dyn IncomingFile>> {
        let volume = self.vmm.receive_volume(id, snapshot, bytes, data_bytes).await?;
        Ok(Box::new(NewVolume(volume)))
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::new(ErrorCode::Internal, error.to_string()))?
}

struct SparseFile {
    file: Arc<File>,
    length: u64,
}

fn open(path: &Path) -> Result<Box<dyn OutgoingFile>> {
    outgoing(File::open(path)?)
}

pub(super) fn outgoing(file: File) -> Result<Box<dyn OutgoingFile>> {
    Ok(Box::new(SparseFile { length: file.metadata()?.len(), file: Arc::new(file) }))
}

#[async_trait]
impl OutgoingFile for SparseFile {
    fn length(&self) -> u64 {
        self.length
    }

    async fn next_block(&self, offset: u64) -> Result<Option<Block>> {
        let file = self.file.clone();
        let length = self.length;
        blocking(move || Ok(read_block(&file, offset, length)?)).await
    }
}

fn read_block(file: &File, mut offset: u64, length: u64) -> io::Result<Option<Block>> {
    while offset < length {
        offset = match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Err(rustix::io::Errno::NXIO) => break,
            data => data? / BLOCK_BYTES * BLOCK_BYTES,
        };
        let mut data = vec![0; BLOCK_BYTES.min(length - offset) as usize];
        file.read_exact_at(&mut data, offset)?;
        if !images::is_zero(&data) {
            return Ok(Some(Block { offset, data }));
        }
        offset += BLOCK_BYTES;
    }
    Ok(None)
}

struct NewImage {
    store: ImageStore,
    image: ImageRef,
    file: Scratch,
}

#[async_trait]
impl IncomingFile for NewImage {
    async fn write(mut self: Box<Self>, block: Block) -> Result<Box<dyn IncomingFile>> {
        blocking(move || {
            self.file.write_at(block.offset, &block.data).map_err(failure)?;
            Ok(self as Box<dyn IncomingFile>)
        })
        .await
    }

    async fn finish(self: Box<Self>) -> Result<()> {
        let NewImage { store, image, mut file } = *self;
        let insert = move |store: &images::Store| {
            // The zeros at the end may not have travelled.
            file.write_at(image.bytes, &[])?;
            store.insert(file, Some(&image.digest)).map(drop)
        };
        store.on_disk(insert).await
    }
}

struct NewVolume(IncomingVolume);

#[async_trait]
impl IncomingFile for NewVolume {
    async fn write(mut self: Box<Self>, block: Block) -> Result<Box<dyn IncomingFile>> {
        blocking(move || {
            self.0.write_at(block.offset, &block.data)?;
            Ok(self as Box<dyn IncomingFile>)
        })
        .await
    }

    async fn finish(self: Box<Self>) -> Result<()> {
        Ok(self.0.finish().await?)
    }
}
