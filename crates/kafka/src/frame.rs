//! Frames: a big-endian 32-bit length, then that many bytes. A frame is read only once the node has memory for it.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use base::limits::KAFKA_REQUEST_ELEMENTS_MAX;
use bytes::{BufMut, Bytes};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{KAFKA_CONNECTION_OWN_BYTES, KAFKA_LOGIN_BYTES_MAX};
use crate::memory::{Lease, Pool, Transfer};

/// All the buffer that an idle connection has. Large frames are read past it.
const READ_AHEAD_BYTES: usize = 2 << 10;
/// Reserved at once, so that a frame with one batch is never copied.
const CHUNK_BYTES: usize = 2 << 20;
/// About what a topic or partition of a request takes: encoded, and while it is worked on.
const ELEMENT_BYTES: (usize, usize) = (16, 256);
const PRODUCE: [u8; 2] = [0, 0];

#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a request claims to have {length} bytes, the maximum is {max}: is this a Kafka client?")]
    Length { length: i32, max: usize },
    #[error("a request has more than {KAFKA_LOGIN_BYTES_MAX} bytes, and its client has not logged in")]
    BeforeLogin,
    #[error("the connection ended in the middle of a request, after {have} bytes")]
    Truncated { have: usize },
    #[error("cannot read from the client")]
    Io(#[from] io::Error),
}

/// The memory of a request, to be kept until it is answered.
pub(crate) struct Reserved {
    shared: Lease,
    _own: Option<OwnedSemaphorePermit>,
}

pub(crate) struct FrameReader<'a, R> {
    from: BufReader<R>,
    frame_bytes_max: usize,
    pool: &'a Pool,
    host: IpAddr,
    own: Arc<Semaphore>,
}

impl<'a, R: AsyncRead + Unpin> FrameReader<'a, R> {
    pub(crate) fn new(from: R, frame_bytes_max: usize, pool: &'a Pool, host: IpAddr) -> Self {
        let own = Arc::new(Semaphore::new(KAFKA_CONNECTION_OWN_BYTES));
        FrameReader { from: BufReader::with_capacity(READ_AHEAD_BYTES, from), frame_bytes_max, pool, host, own }
    }

    /// The next frame, or `None` at the end of the stream. Must not be cancelled.
    ///
    /// A client that `must_log_in` when its frame arrives may only send small ones, and takes none of the shared memory.
    pub(crate) async fn next(
        &mut self,
        must_log_in: impl Fn() -> bool,
    ) -> Result<Option<(Bytes, Reserved)>, FrameError> {
        match self.from.fill_buf().await {
            Ok([]) => return Ok(None),
            // Many clients close TLS without announcing it.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            filled => filled?,
        };
        let length = self.from.read_i32().await?;
        let error = || FrameError::Length { length, max: self.frame_bytes_max };
        let length = usize::try_from(length).ok().filter(|bytes| *bytes <= self.frame_bytes_max).ok_or_else(error)?;
        let must_log_in = must_log_in();
        if must_log_in && length > KAFKA_LOGIN_BYTES_MAX {
            return Err(FrameError::BeforeLogin);
        }
        let mut api_key = [0; 2];
        let api_key = &mut api_key[..length.min(2)];
        self.from.read_exact(api_key).await?;
        // Records are not decoded.
        let elements = if *api_key == PRODUCE { 0 } else { KAFKA_REQUEST_ELEMENTS_MAX.min(length / ELEMENT_BYTES.0) };
        let reserved = self.reserve(if must_log_in { 0 } else { length + elements * ELEMENT_BYTES.1 }).await;
        let mut frame = Vec::with_capacity(length.min(CHUNK_BYTES));
        frame.extend_from_slice(api_key);
        let mut transfer = Transfer::new(&reserved.shared);
        while let missing @ 1.. = length - frame.len() {
            if frame.len() == frame.capacity() {
                frame.reserve_exact(missing.min(frame.len()));
            }
            if transfer.step(self.from.read_buf(&mut (&mut frame).limit(missing))).await? == 0 {
                return Err(FrameError::Truncated { have: 4 + frame.len() });
            }
        }
        Ok(Some((frame.into(), reserved)))
    }

    /// All of it before the frame is read: frames that waited half way for more could block each other for ever.
    async fn reserve(&mut self, bytes: usize) -> Reserved {
        let own = u32::try_from(bytes).ok().and_then(|bytes| self.own.clone().try_acquire_many_owned(bytes).ok());
        let mut shared = self.pool.lease(self.host);
        if own.is_none() {
            shared.resize(bytes).await;
        }
        Reserved { shared, _own: own }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::memory::tests::pool;

    const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn frame(bytes: usize) -> Vec<u8> {
        [&(bytes as i32).to_be_bytes()[..], &vec![7; bytes]].concat()
    }

    #[tokio::test]
    async fn frames_come_whole_in_whatever_pieces_they_arrive() {
        let all = [frame(0), frame(1), frame(200_000), frame(3)].concat();
        for piece in [1, 3, 4, 5, 1000, all.len()] {
            // A pipe that holds no more than a piece hands over no more at once.
            let (mut to, from) = tokio::io::duplex(piece);
            let bytes = all.clone();
            let writer = tokio::spawn(async move { to.write_all(&bytes).await });
            let pool = pool(1 << 30);
            let mut reader = FrameReader::new(from, 200_000, &pool, HOST);
            for bytes in [0, 1, 200_000, 3] {
                let (frame, _) = reader.next(|| false).await.unwrap().unwrap();
                assert_eq!(frame, vec![7; bytes], "pieces of {piece}");
            }
            writer.await.unwrap().unwrap();
            assert!(reader.next(|| false).await.unwrap().is_none());
        }
    }

    #[tokio::test]
    async fn lengths_are_bounded_and_not_trusted() {
        for length in [-1, i32::MIN, 1001, i32::MAX] {
            let bytes = length.to_be_bytes();
            let error = FrameReader::new(&bytes[..], 1000, &pool(0), HOST).next(|| false).await.err().unwrap();
            assert!(matches!(error, FrameError::Length { max: 1000, .. }), "{error}");
        }
        // A promise of 100 MB with 3 bytes behind it.
        let bytes = [&100_000_000i32.to_be_bytes()[..], b"abc"].concat();
        let pool = pool(base::limits::KAFKA_REQUESTS_BYTES_MAX);
        let room = pool.lease(HOST).room();
        let error = FrameReader::new(&bytes[..], 100_000_000, &pool, HOST).next(|| false).await.err().unwrap();
        assert!(matches!(error, FrameError::Truncated { have: 7 }), "{error}");
        assert_eq!(pool.lease(HOST).room(), room, "its memory is free again");
    }
}
