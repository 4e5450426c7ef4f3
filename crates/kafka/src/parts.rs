//! Encoded responses, with their large batches left where they are.

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

/// Copying less than this is cheaper than giving the kernel one more slice.
const SHARED_BYTES_MIN: usize = 1 << 10;
/// A client that reads at full speed takes the largest response in about this time.
const SHARED_FOR: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Parts {
    /// Everything that was encoded or copied.
    pub(crate) own: BytesMut,
    /// Batches, each behind so many bytes of `own`.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl Parts {
    pub(crate) fn len(&self) -> usize {
        self.own.len() + self.shared_bytes
    }

    pub(crate) fn put_batch(&mut self, batch: Bytes) {
        if batch.len() < SHARED_BYTES_MIN {
            return self.own.extend_from_slice(&batch);
        }
        self.shared_bytes += batch.len();
        self.shared.push((self.own.len(), batch));
    }

    /// Drops all that was put behind the first `own_bytes` of `own`.
    pub(crate) fn truncate(&mut self, own_bytes: usize) {
        self.own.truncate(own_bytes);
        self.shared.retain(|(at, _)| *at <= own_bytes);
        self.shared_bytes = self.shared.iter().map(|(_, batch)| batch.len()).sum();
    }

    pub(crate) fn slices(&self) -> Vec<IoSlice<'_>> {
        let (mut slices, mut done) = (Vec::with_capacity(self.shared.len() + 2), 0);
        for (at, batch) in &self.shared {
            if *at > done {
                slices.push(IoSlice::new(&self.own[done..*at]));
            }
            slices.push(IoSlice::new(batch));
            done = *at;
        }
        slices.push(IoSlice::new(&self.own[done..]));
        slices
    }

    /// Returns what is left to write. Batches go out uncopied as far as `to` takes them promptly. The rest is copied,
    /// because a batch may keep a much larger buffer alive, which a slow client would hold without being charged for it.
    pub(crate) async fn write_ready(self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<BytesMut> {
        if self.shared.is_empty() {
            return Ok(self.own);
        }
        let mut slices = self.slices();
        let mut left = slices.as_mut_slice();
        let deadline = Instant::now() + SHARED_FOR;
        while !left.is_empty()
            && let Some(written @ 1..) = timeout_at(deadline, to.write_vectored(left)).await.ok().transpose()?
        {
            IoSlice::advance_slices(&mut left, written);
        }
        let mut rest = BytesMut::with_capacity(left.iter().map(|slice| slice.len()).sum());
        left.iter().for_each(|slice| rest.extend_from_slice(slice));
        Ok(rest)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Parts of all kinds, and their bytes.
    fn sample(large: &Bytes) -> (Parts, Vec<u8>) {
        let mut parts = Parts::default();
        parts.own.extend_from_slice(b"head");
        [large.clone(), large.slice(1..), Bytes::from_static(b"small"), large.slice(2..)]
            .into_iter()
            .for_each(|batch| parts.put_batch(batch));
        (parts, [b"head", &large[..], &large[1..], b"small", &large[2..]].concat())
    }

    fn large() -> Bytes {
        (0..SHARED_BYTES_MIN + 100).map(|at| at as u8).collect()
    }

    #[tokio::test]
    async fn what_is_not_taken_promptly_is_left_in_order_and_holds_no_batch() {
        let large = large();
        for room in [1, 4, 5, 1_128, 2_253, 3_000, 1 << 20] {
            let (parts, bytes) = sample(&large);
            assert_eq!((parts.len(), parts.own.len()), (bytes.len(), 9), "only the small batch is copied");
            let (mut to, mut from) = tokio::io::duplex(room);
            let rest = parts.write_ready(&mut to).await.unwrap();
            assert!(large.is_unique());
            drop(to);
            let mut written = Vec::new();
            from.read_to_end(&mut written).await.unwrap();
            assert_eq!(written.len(), room.min(bytes.len()));
            assert_eq!([&written[..], &rest].concat(), bytes, "room for {room}");
        }
    }

    #[test]
    fn truncating_drops_the_batches_that_came_later() {
        let large = large();
        let (mut parts, bytes) = sample(&large);
        let own_bytes = parts.own.len();
        parts.own.extend_from_slice(b"next");
        parts.put_batch(large);
        parts.truncate(own_bytes);
        assert_eq!(parts.len(), bytes.len());
        assert_eq!(parts.slices().iter().flat_map(|slice| slice.to_vec()).collect::<Vec<_>>(), bytes);
    }
}
