//! The files of volumes and images, between their hosts and the node that reaches the store.
//!
//! A file travels as one frame for each block that is not all zeros, with its offset at the end, and then an empty frame.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backup::limits::STORE_REQUESTS_MAX;
use backup::{Repository, Writer};
use base::{ErrorCode, NodeId};
use compute::ImageRef;
use engine::RequestError;
use futures::{StreamExt, TryStreamExt, stream};
use minicbor::{Decode, Encode};
use rustix::fs::SeekFrom;
use tokio::io::{AsyncRead, AsyncWriteExt};

use super::contents::SavedFile;
use super::job::Progress;
use super::{Backups, Failure, Result, blocking};
use crate::services::{Stream, read_frame, write_frame};

/// A [`Source`], answered with the file's length and the file.
const READ: &str = "backup.read";
/// A [`Destination`] and the file, answered once that is durable.
const WRITE: &str = "backup.write";
/// Blocks begin at multiples of it, so that those which did not change are the same chunks again.
const BLOCK_BYTES: u64 = 1 << 20;
/// For one frame. The other end may wait for a store or a disk; a dead node is noticed long before.
const STALLED_AFTER: Duration = Duration::from_secs(600);

type Answer<T> = std::result::Result<T, RequestError>;

#[derive(Encode, Decode)]
pub(super) enum Source {
    /// The ids of a volume and of its snapshot.
    #[n(0)]
    Snapshot(#[n(0)] u64, #[n(1)] u64),
    #[n(1)]
    Image(#[n(0)] ImageRef),
}

#[derive(Encode, Decode)]
pub(super) enum Destination {
    /// A staged volume's id, its length, and the bytes of its data.
    #[n(0)]
    Volume(#[n(0)] u64, #[n(1)] u64, #[n(2)] u64),
    #[n(1)]
    Image(#[n(0)] ImageRef),
}

pub(super) fn serve(backups: &Arc<Backups>) {
    let [sender, receiver] = [backups; 2].map(Arc::clone);
    backups.services.serve(READ, move |_, stream| sender.clone().send(stream));
    backups.services.serve(WRITE, move |_, stream| receiver.clone().receive(stream));
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::StorageFull => Failure::new(ErrorCode::DiskFull, "the node's disk is too full"),
            _ => Failure::new(ErrorCode::FailedPrecondition, error.to_string()),
        }
    }
}

impl From<images::Error> for Failure {
    fn from(error: images::Error) -> Failure {
        Failure::new(error.code(), error.to_string())
    }
}

async fn from_peer<T>(step: impl Future<Output = io::Result<T>>) -> Result<T> {
    let outcome =
        tokio::time::timeout(STALLED_AFTER, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    outcome.map_err(|error| {
        Failure::new(ErrorCode::Unreachable, format!("its transfer between nodes broke off ({error})"))
    })
}

async fn message<T: for<'b> Decode<'b, ()>>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T> {
    Ok(operations::decode_message(&from_peer(read_frame(stream)).await?)?)
}

async fn next_block(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<(u64, Vec<u8>)>> {
    let mut frame = from_peer(read_frame(stream)).await?;
    let Some((data, offset)) = frame.split_last_chunk() else { return Ok(None) };
    let (offset, length) = (u64::from_be_bytes(*offset), data.len());
    frame.truncate(length);
    Ok(Some((offset, frame)))
}

fn frame(offset: u64, mut data: Vec<u8>) -> Vec<u8> {
    data.extend(offset.to_be_bytes());
    data
}

/// The first block from `offset` on that is not all zeros.
fn read_block(file: &File, mut offset: u64, length: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
    while offset < length {
        offset = match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Err(rustix::io::Errno::NXIO) => break,
            data => data? / BLOCK_BYTES * BLOCK_BYTES,
        };
        let mut block = vec![0; BLOCK_BYTES.min(length - offset) as usize];
        file.read_exact_at(&mut block, offset)?;
        if !images::is_zero(&block) {
            return Ok(Some((offset, block)));
        }
        offset += BLOCK_BYTES;
    }
    Ok(None)
}

/// A file that its host has begun to send.
pub(super) struct Transfer {
    stream: Stream,
    bytes: u64,
}

impl Transfer {
    pub async fn save(self, writer: &Writer, progress: &Progress) -> Result<SavedFile> {
        let mut file = SavedFile { bytes: self.bytes, ..SavedFile::default() };
        let blocks = stream::try_unfold(self.stream, |mut stream| async {
            Ok::<_, Failure>(next_block(&mut stream).await?.map(|block| (block, stream)))
        });
        let put = |(offset, data): (u64, Vec<u8>)| async move { Ok((offset, data.len(), writer.put(data).await?)) };
        let mut stored = blocks.map_ok(put).try_buffered(STORE_REQUESTS_MAX).boxed();
        while let Some((offset, bytes, chunk)) = stored.try_next().await? {
            file.blocks.push((offset, chunk));
            file.data_bytes += bytes as u64;
            progress.advance(bytes);
        }
        Ok(file)
    }
}

impl Backups {
    pub(super) async fn open_file(&self, node: NodeId, source: Source) -> Result<Transfer> {
        let mut stream = from_peer(self.services.open(node, READ)).await?;
        from_peer(write_frame(&mut stream, &wire::encode(&source))).await?;
        let bytes = message::<Answer<u64>>(&mut stream).await??;
        Ok(Transfer { stream, bytes })
    }

    /// The file of an image, if it matches its digest: a restore would refuse any other. A damaged file stays, because it may
    /// be the last copy, and kept roots need it.
    async fn sound_image(&self, image: ImageRef) -> Result<PathBuf> {
        let store = self.images.clone();
        let check = move || match store.find(&image.digest, image.bytes) {
            Some(path) if store.is_sound(&image.digest)? => Ok(path),
            _ => Err(Failure::new(ErrorCode::Corrupt, "its file is damaged or missing")),
        };
        blocking(check).await?
    }

    async fn send(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let path = match wire::decode(&read_frame(&mut stream).await?).map_err(io::Error::other)? {
            Source::Snapshot(volume, snapshot) => Ok(self.vmm.volume_file(volume, Some(snapshot)).0),
            Source::Image(image) => self.sound_image(image).await,
        };
        let opened = path.and_then(|path| {
            let file = File::open(path)?;
            Ok((file.metadata()?.len(), Arc::new(file)))
        });
        let answer: Answer<u64> = opened.as_ref().map(|(length, _)| *length).map_err(|failure| failure.0.clone());
        write_frame(&mut stream, &wire::encode(&answer)).await?;
        if let Ok((length, file)) = opened {
            let mut offset = 0;
            loop {
                let file = file.clone();
                let block = tokio::task::spawn_blocking(move || read_block(&file, offset, length)).await?;
                let block = block.inspect_err(|error| tracing::warn!(%error, "cannot read a file for a backup"))?;
                let Some((at, data)) = block else { break };
                write_frame(&mut stream, &frame(at, data)).await?;
                offset = at + BLOCK_BYTES;
            }
            write_frame(&mut stream, &[]).await?;
        }
        stream.shutdown().await
    }

    pub(super) async fn restore_file(
        &self,
        repository: &Repository,
        (node, destination): (NodeId, Destination),
        file: &SavedFile,
        progress: &Progress,
    ) -> Result<()> {
        let (mut reader, mut writer) = tokio::io::split(from_peer(self.services.open(node, WRITE)).await?);
        let send = async {
            from_peer(write_frame(&mut writer, &wire::encode(&destination))).await?;
            let read = |(offset, chunk)| async move { repository.chunk(chunk).await.map(|data| (offset, data)) };
            let mut blocks = stream::iter(file.blocks.clone()).map(read).buffered(STORE_REQUESTS_MAX).boxed();
            while let Some((offset, data)) = blocks.try_next().await? {
                progress.advance(data.len());
                from_peer(write_frame(&mut writer, &frame(offset, data))).await?;
            }
            from_peer(write_frame(&mut writer, &[])).await
        };
        // A refusal comes before the file has ended.
        let answer = async {
            let frame = read_frame(&mut reader).await;
            Ok(operations::decode_message::<Answer<()>>(&from_peer(async { frame }).await?)??)
        };
        tokio::try_join!(answer, send).map(drop)
    }

    async fn receive(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let answer: Answer<()> = self.write(&mut stream).await.map_err(|failure| failure.0);
        write_frame(&mut stream, &wire::encode(&answer)).await?;
        stream.shutdown().await?;
        // Closing now would fail the sender's writes, and hide the reason.
        tokio::time::timeout(STALLED_AFTER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await?.map(drop)
    }

    async fn write(&self, stream: &mut Stream) -> Result<()> {
        match message(stream).await? {
            Destination::Volume(id, bytes, data_bytes) => {
                let metadata = self.latest().await?;
                if !metadata.restoring().is_some_and(|staged| staged.volumes.iter().any(|volume| volume.id == id)) {
                    return Err(Failure::new(ErrorCode::StaleEpoch, "the cluster has given up this restore"));
                }
                let mut volume = self.vmm.receive_volume(id, bytes, data_bytes).await?;
                while let Some((offset, data)) = next_block(stream).await? {
                    volume = blocking(move || volume.write_at(offset, &data).map(|()| volume)).await??;
                }
                Ok(volume.finish().await?)
            }
            Destination::Image(image) => {
                let (store, mut file) = (self.images.clone(), self.images.scratch()?);
                while let Some((offset, data)) = next_block(stream).await? {
                    file = blocking(move || file.write_at(offset, &data).map(|()| file)).await??;
                }
                // The zeros at its end did not travel.
                file.write_at(image.bytes, &[])?;
                Ok(blocking(move || store.insert(file, Some(&image.digest)).map(drop)).await??)
            }
        }
    }
}
