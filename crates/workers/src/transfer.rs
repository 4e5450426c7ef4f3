//! Copies the files of images and volumes between nodes.
//!
//! | service | request | then |
//! |---|---|---|
//! | `backup.read` | a [`Source`] | the host answers with the file's length, and sends it as [`Encoding::Sparse`] |
//! | `backup.write` | a [`Destination`] | the caller sends the file as [`Encoding::Sparse`]; the host answers once it is durable |
//! | `image.read` | an [`ImageRef`] | the host sends the file as [`Encoding::Plain`] |
//!
//! Released nodes speak all three, so names and encodings are fixed.

use std::io;
use std::sync::Arc;

use base::{ErrorCode, Millis, NodeId};
use compute::ImageRef;
use engine::RequestError;
use futures::future::try_join;
use futures::stream::{BoxStream, try_unfold};
use futures::{StreamExt, TryStreamExt};
use minicbor::{Decode, Encode};
use ports::decode_message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::ports::{BLOCK_BYTES, Block, Files, IncomingFile, OutgoingFile};
use crate::services::{read_frame, write_answer, write_frame};
use crate::{Context, Failure, Result, Services, Stream};

const READ: &str = "backup.read";
const WRITE: &str = "backup.write";
const READ_IMAGE: &str = "image.read";
/// How long a host waits for the current state before it takes a volume.
const STATE_WITHIN: Millis = Millis(60_000);

type Answer<T> = std::result::Result<T, RequestError>;

/// A file to be read.
#[derive(Encode, Decode)]
pub(crate) enum Source {
    #[n(0)]
    Snapshot {
        #[n(0)]
        volume: u64,
        #[n(1)]
        snapshot: u64,
    },
    /// The host checks the file's digest before it sends anything.
    #[n(1)]
    Image(#[n(0)] Box<ImageRef>),
    /// A local volume that no guest uses. Since cluster version 5.
    #[n(2)]
    Volume(#[n(0)] u64),
}

/// A file to be written.
#[derive(Encode, Decode)]
pub(crate) enum Destination {
    /// A volume that a restore has staged.
    #[n(0)]
    Volume {
        #[n(0)]
        id: u64,
        #[n(1)]
        bytes: u64,
        #[n(2)]
        data_bytes: u64,
    },
    #[n(1)]
    Image(#[n(0)] ImageRef),
}

/// How the blocks of a file travel.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    /// One frame for each block that is not all zeros, with its offset at the end, and then an empty frame.
    Sparse,
    /// All bytes in order, without frames.
    Plain,
}

/// One end of a transfer.
#[derive(Clone)]
struct Transfer {
    context: Context,
    encoding: Encoding,
}

impl Transfer {
    fn new(context: &Context, encoding: Encoding) -> Transfer {
        Transfer { context: context.clone(), encoding }
    }

    /// Bounds one step that waits for the other end.
    async fn step<T>(&self, step: impl Future<Output = io::Result<T>>) -> Result<T> {
        let stalled_after = match self.encoding {
            // The other end may wait for a store or compute a digest. A dead node is noticed long before.
            Encoding::Sparse => Millis(600_000),
            Encoding::Plain => Millis(30_000),
        };
        let outcome = self.context.timeout(stalled_after, step).await;
        outcome.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())).map_err(|error| self.broke_off(&error))
    }

    fn broke_off(&self, error: &io::Error) -> Failure {
        let message = match self.encoding {
            Encoding::Sparse => format!("its transfer between nodes broke off ({error})"),
            Encoding::Plain => error.to_string(),
        };
        Failure::new(ErrorCode::Unreachable, message)
    }

    async fn open(&self, services: &Services, node: NodeId, service: &str, request: &[u8]) -> Result<Stream> {
        let mut stream = self.step(services.open(node, service)).await?;
        self.step(write_frame(&mut stream, request)).await?;
        Ok(stream)
    }

    /// The blocks of a file of `length` bytes, as they arrive. Only the plain encoding needs the length.
    fn blocks<'a, R: AsyncRead + Send + Unpin + 'a>(self, reader: R, length: u64) -> BoxStream<'a, Result<Block>> {
        let next = move |(transfer, mut reader, offset): (Transfer, R, u64)| async move {
            let block = match transfer.encoding {
                Encoding::Sparse => decode_block(transfer.step(read_frame(&mut reader)).await?),
                Encoding::Plain if offset >= length => None,
                Encoding::Plain => {
                    let mut data = vec![0; BLOCK_BYTES.min(length - offset) as usize];
                    transfer.step(reader.read_exact(&mut data)).await?;
                    Some(Block { offset, data })
                }
            };
            Ok(block.map(|block| (block, (transfer, reader, offset + BLOCK_BYTES))))
        };
        try_unfold((self, reader, 0), next).boxed()
    }
}

fn encode_block(block: Block) -> Vec<u8> {
    let mut frame = block.data;
    frame.extend(block.offset.to_be_bytes());
    frame
}

/// `None` for the frame that ends a file.
fn decode_block(mut frame: Vec<u8>) -> Option<Block> {
    let (data, offset) = frame.split_last_chunk()?;
    let offset = u64::from_be_bytes(*offset);
    frame.truncate(data.len());
    Some(Block { offset, data: frame })
}

/// A file that its host has begun to send.
pub(crate) struct Download {
    pub length: u64,
    pub blocks: BoxStream<'static, Result<Block>>,
}

/// Asks `node` for a file.
pub(crate) async fn download(context: &Context, services: &Services, node: NodeId, source: Source) -> Result<Download> {
    let transfer = Transfer::new(context, Encoding::Sparse);
    let mut stream = transfer.open(services, node, READ, &wire::encode(&source)).await?;
    let length = decode_message::<Answer<u64>>(&transfer.step(read_frame(&mut stream)).await?)??;
    Ok(Download { length, blocks: transfer.blocks(stream, length) })
}

/// Asks `node` for an image at once, without its check of the digest. The receiver has to check it.
pub(crate) async fn download_image(
    context: &Context,
    services: &Services,
    node: NodeId,
    image: &ImageRef,
) -> Result<Download> {
    let transfer = Transfer::new(context, Encoding::Plain);
    let stream = transfer.open(services, node, READ_IMAGE, &wire::encode(image)).await?;
    Ok(Download { length: image.bytes, blocks: transfer.blocks(stream, image.bytes) })
}

/// Sends `blocks` to `node`, and returns once the file is durable there.
pub(crate) async fn upload(
    context: &Context,
    services: &Services,
    node: NodeId,
    destination: Destination,
    mut blocks: BoxStream<'_, Result<Block>>,
) -> Result<()> {
    let transfer = Transfer::new(context, Encoding::Sparse);
    let stream = transfer.open(services, node, WRITE, &wire::encode(&destination)).await?;
    let (mut reader, mut writer) = tokio::io::split(stream);
    let send = async {
        while let Some(block) = blocks.try_next().await? {
            transfer.step(write_frame(&mut writer, &encode_block(block))).await?;
        }
        transfer.step(write_frame(&mut writer, &[])).await
    };
    // A refusal arrives before the file has ended.
    let answer = async {
        let frame = read_frame(&mut reader).await.map_err(|error| transfer.broke_off(&error))?;
        Ok(decode_message::<Answer<()>>(&frame)??)
    };
    try_join(answer, send).await?;
    Ok(())
}

/// Writes all blocks into `file`, and finishes it.
pub(crate) async fn write_file(
    mut file: Box<dyn IncomingFile>,
    mut blocks: BoxStream<'_, Result<Block>>,
) -> Result<()> {
    while let Some(block) = blocks.try_next().await? {
        file = file.write(block).await?;
    }
    file.finish().await
}

/// Answers the requests of other nodes for this host's files.
pub(crate) fn serve(context: &Context, services: &Services, files: &Arc<dyn Files>) {
    let host = Arc::new(FileHost { context: context.clone(), files: files.clone() });
    services.serve_with(&host, READ, |host, _, stream| host.send(stream));
    services.serve_with(&host, WRITE, |host, _, stream| host.receive(stream));
    services.serve_with(&host, READ_IMAGE, |host, _, stream| host.send_image(stream));
}

struct FileHost {
    context: Context,
    files: Arc<dyn Files>,
}

impl FileHost {
    async fn send(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let opened = match wire::decode(&read_frame(&mut stream).await?).map_err(io::Error::other)? {
            Source::Snapshot { volume, snapshot } => self.files.open_volume(volume, Some(snapshot)).await,
            Source::Volume(volume) => self.files.open_volume(volume, None).await,
            Source::Image(image) => self.open_sound_image(*image).await,
        };
        write_answer(&mut stream, opened.as_ref().map(|file| file.length()).map_err(Failure::clone)).await?;
        if let Ok(file) = opened {
            send_blocks(&*file, &mut stream, Encoding::Sparse).await?;
        }
        stream.shutdown().await
    }

    /// A restore would refuse an image that does not match its digest. A damaged file stays, because it may be the last copy,
    /// and kept root disks need it.
    async fn open_sound_image(&self, image: ImageRef) -> Result<Box<dyn OutgoingFile>> {
        if !self.files.has_image(&image) || !self.files.is_image_sound(image.digest.clone()).await? {
            return Err(Failure::new(ErrorCode::Corrupt, "its file is damaged or missing"));
        }
        self.files.open_image(image).await
    }

    async fn send_image(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let image = wire::decode(&read_frame(&mut stream).await?).map_err(io::Error::other)?;
        let file = self.files.open_image(image).await.map_err(io::Error::other)?;
        send_blocks(&*file, &mut stream, Encoding::Plain).await?;
        stream.shutdown().await
    }

    async fn receive(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let transfer = Transfer::new(&self.context, Encoding::Sparse);
        let written = self.write(&transfer, &mut stream).await;
        write_answer(&mut stream, written).await?;
        stream.shutdown().await?;
        // Closing now would fail the sender's writes, and hide the reason.
        transfer.step(tokio::io::copy(&mut stream, &mut tokio::io::sink())).await.map_err(io::Error::other)?;
        Ok(())
    }

    async fn write(&self, transfer: &Transfer, stream: &mut Stream) -> Result<()> {
        let file = match decode_message(&transfer.step(read_frame(stream)).await?)? {
            Destination::Volume { id, bytes, data_bytes } => {
                let metadata = self.context.latest(STATE_WITHIN).await?;
                if !metadata.restoring().is_some_and(|staged| staged.volumes.iter().any(|volume| volume.id == id)) {
                    return Err(Failure::new(ErrorCode::StaleEpoch, "the cluster has given up this restore"));
                }
                self.files.create_volume(id, None, bytes, data_bytes).await?
            }
            // The request does not say how much of the image is data.
            Destination::Image(image) => self.files.create_image(image, 0).await?,
        };
        write_file(file, transfer.clone().blocks(stream, 0)).await
    }
}

async fn send_blocks(
    file: &dyn OutgoingFile,
    writer: &mut (impl AsyncWrite + Unpin),
    encoding: Encoding,
) -> io::Result<()> {
    let mut offset = 0;
    let mut sent_bytes = 0;
    loop {
        let block = file.next_block(offset).await;
        let block = block.inspect_err(|error| tracing::warn!(%error, "cannot read a file for another node"));
        let Some(block) = block.map_err(io::Error::other)? else { break };
        offset = block.offset + BLOCK_BYTES;
        match encoding {
            Encoding::Sparse => write_frame(writer, &encode_block(block)).await?,
            Encoding::Plain => {
                write_zeros(writer, block.offset - sent_bytes).await?;
                writer.write_all(&block.data).await?;
                sent_bytes = block.offset + block.data.len() as u64;
            }
        }
    }
    match encoding {
        Encoding::Sparse => write_frame(writer, &[]).await,
        Encoding::Plain => write_zeros(writer, file.length() - sent_bytes).await,
    }
}

async fn write_zeros(writer: &mut (impl AsyncWrite + Unpin), mut bytes: u64) -> io::Result<()> {
    let zeros = vec![0; bytes.min(BLOCK_BYTES) as usize];
    while bytes > 0 {
        let part = bytes.min(BLOCK_BYTES);
        writer.write_all(&zeros[..part as usize]).await?;
        bytes -= part;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_encoded_as_released_nodes_expect() {
        assert_eq!(wire::encode(&Source::Snapshot { volume: 5, snapshot: 6 })[..], [1, 0x82, 0, 0x82, 5, 6]);
        assert_eq!(wire::encode(&Source::Volume(5))[..], [1, 0x82, 2, 0x81, 5]);
        assert_eq!(
            wire::encode(&Destination::Volume { id: 5, bytes: 6, data_bytes: 7 })[..],
            [1, 0x82, 0, 0x83, 5, 6, 7]
        );
    }
}
