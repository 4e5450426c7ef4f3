//! Frames on a stream: a length (u32, big-endian) and that many bytes, which hold one encoded value.
//!
//! A numbered frame has its number (u64, big-endian) before that.
//!
//! Beyond the size of an ordinary frame, a reader's memory grows with the bytes that have arrived, not with the length
//! that was announced.

use std::io::{self, IoSlice};

use bytes::{BufMut, Bytes};
use iroh::endpoint::{SendStream, WriteError};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use wire::WireError;

/// Room made at once for a frame, whatever length it announces. Growing copies, so ordinary frames fit.
const READ_STEP_BYTES: usize = 2 << 20;
/// Number and length.
pub const NUMBERED_HEADER_BYTES: usize = 12;

/// A frame that could not be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection or the stream is gone; nothing is wrong with what was sent.
    #[error("the stream was lost: {0}")]
    Lost(#[from] io::Error),
    /// The stream ended in the middle of a frame.
    #[error("the stream ended inside a frame")]
    Cut,
    /// The announced length is beyond the bound.
    #[error("a frame of {size} bytes was announced; at most {max} are allowed")]
    TooLarge {
        /// As announced.
        size: usize,
        /// The bound.
        max: usize,
    },
    /// The bytes are not what they should be.
    #[error(transparent)]
    Malformed(#[from] WireError),
}

impl FrameError {
    /// A stream is not what it should be.
    pub fn stream(reason: String) -> FrameError {
        FrameError::Malformed(WireError::Malformed { what: "stream", reason })
    }
}

/// Reads one frame of at most `max` bytes; None if the stream ended before it began.
pub async fn read(stream: &mut (impl AsyncRead + Unpin), max: usize) -> Result<Option<Vec<u8>>, FrameError> {
    let Some(length) = read_header(stream).await? else { return Ok(None) };
    read_body(stream, length, max, || {}).await.map(Some)
}

/// Reads a frame that has to come.
pub async fn expect(stream: &mut (impl AsyncRead + Unpin), max: usize) -> io::Result<Vec<u8>> {
    read(stream, max).await.and_then(|frame| frame.ok_or(FrameError::Cut)).map_err(io::Error::other)
}

/// Reads a frame with its number, and calls `progress` whenever a part of it has arrived.
pub async fn read_numbered(
    stream: &mut (impl AsyncRead + Unpin),
    max: usize,
    progress: impl Fn(),
) -> Result<Option<(u64, Vec<u8>)>, FrameError> {
    let Some([number @ .., a, b, c, d]) = read_header::<NUMBERED_HEADER_BYTES>(stream).await? else { return Ok(None) };
    Ok(Some((u64::from_be_bytes(number), read_body(stream, [a, b, c, d], max, progress).await?)))
}

async fn read_header<const N: usize>(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<[u8; N]>, FrameError> {
    let (mut header, mut filled) = ([0; N], 0);
    while filled < N {
        match stream.read(&mut header[filled..]).await? {
            0 if filled == 0 => return Ok(None),
            0 => return Err(FrameError::Cut),
            bytes => filled += bytes,
        }
    }
    Ok(Some(header))
}

async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
    length: [u8; 4],
    max: usize,
    progress: impl Fn(),
) -> Result<Vec<u8>, FrameError> {
    let size = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if size > max {
        return Err(FrameError::TooLarge { size, max });
    }
    let mut body = Vec::with_capacity(size.min(READ_STEP_BYTES));
    while body.len() < size {
        let missing = size - body.len();
        if stream.read_buf(&mut (&mut body).limit(missing)).await? == 0 {
            return Err(FrameError::Cut);
        }
        progress();
    }
    Ok(body)
}

/// The bytes of a frame to be sent, in pieces.
#[derive(Clone, Debug, Default)]
pub struct Body(pub Vec<Bytes>);

impl Body {
    pub fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    /// Writes it behind `header`. Its bytes are shared with the send buffer, not copied.
    pub async fn write_quic(&self, header: &[u8], stream: &mut SendStream) -> Result<(), WriteError> {
        let mut chunks: Vec<_> = [Bytes::copy_from_slice(header)].into_iter().chain(self.0.iter().cloned()).collect();
        stream.write_all_chunks(&mut chunks).await
    }

    /// Writes it behind `header`, and flushes.
    pub async fn write_flushed(&self, header: &[u8], stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let pieces = [header].into_iter().chain(self.0.iter().map(AsRef::as_ref));
        let mut slices: Vec<_> = pieces.map(IoSlice::new).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match stream.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        stream.flush().await
    }
}

/// What precedes a body of that size.
pub fn header(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).expect("every frame's size is checked against a bound below 4 GiB").to_be_bytes()
}

/// What precedes the body of a numbered frame.
pub fn numbered_header(number: u64, bytes: usize) -> [u8; NUMBERED_HEADER_BYTES] {
    let mut numbered = [0; NUMBERED_HEADER_BYTES];
    numbered[..8].copy_from_slice(&number.to_be_bytes());
    numbered[8..].copy_from_slice(&header(bytes));
    numbered
}

/// Writes one frame. Its bytes are shared with the send buffer, not copied.
pub async fn write(stream: &mut SendStream, body: Bytes) -> Result<(), WriteError> {
    stream.write_all_chunks(&mut [Bytes::copy_from_slice(&header(body.len())), body]).await
}

/// Writes one small frame to a stream that buffers.
pub async fn write_flushed(stream: &mut (impl AsyncWrite + Unpin), body: &[u8]) -> io::Result<()> {
    stream.write_all(&[&header(body.len()), body].concat()).await?;
    stream.flush().await
}
