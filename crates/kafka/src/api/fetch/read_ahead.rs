//! Reads what a consumer that is behind will ask for next, while it receives and parses the last response.
//!
//! Committed batches do not change, so they serve any later fetch of their offsets. That fetch decides on rights, leadership
//! and deleted records as any other does.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::GroupId;
use bytes::Bytes;
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use stream::BatchHeader;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::limits::FETCHES_USUAL_BYTES;
use crate::memory::Lease;

/// For each connection. A consumer that is behind on more partitions gets no read-ahead, because their reads overlap anyway.
pub(super) const PARTITIONS_MAX: usize = 8;
/// A partition is read ahead by so many fetches, ...
const FETCHES: usize = 3;
/// ... and no further read begins beyond so many bytes.
const BYTES_MAX: usize = 3 << 20;
/// A consumer that takes longer to return gains nothing.
const KEPT: Duration = Duration::from_secs(1);
/// A partition takes at most this part of the memory that is left for its host.
const MEMORY_SHARE: usize = 16;

/// Reads the batches from an offset on. They are `None` if the read fails, or needs no disk.
pub(super) type Read = Box<dyn Fn(i64) -> BoxFuture<'static, Option<Vec<Bytes>>> + Send>;

/// The partitions that are being read ahead for one connection. Each has a task.
#[derive(Default)]
pub(crate) struct ReadAhead(Mutex<BTreeMap<GroupId, Task>>);

struct Task {
    claims: mpsc::Sender<Claim>,
    leased_bytes: usize,
}

struct Claim {
    offset: i64,
    bytes_max: usize,
    answer: oneshot::Sender<Vec<Bytes>>,
}

/// The sizes of a consumer's fetches of one partition.
#[derive(Clone, Copy)]
pub(super) struct Sizes {
    pub fetch: usize,
    /// A read returns one batch, even if that is larger.
    pub batch_max: usize,
}

impl Sizes {
    fn ahead(self) -> usize {
        BYTES_MAX.min(FETCHES * self.fetch)
    }

    fn suit(self, claim: &Claim) -> bool {
        claim.bytes_max.min(BYTES_MAX) <= 2 * self.fetch
    }
}

fn offset_behind(batch: &Bytes) -> Option<i64> {
    BatchHeader::read(batch).ok().map(|header| header.last_offset() + 1)
}

impl ReadAhead {
    /// Begins to read behind the batch `last`, if there is plenty of memory.
    pub(super) fn start(&self, group: GroupId, last: &Bytes, sizes: Sizes, mut lease: Lease, read: Read) {
        let bytes = sizes.ahead() + sizes.fetch.max(sizes.batch_max);
        let mut started = self.0.lock();
        started.retain(|other, task| *other != group && !task.claims.is_closed());
        let is_plenty = lease.pool_used() < FETCHES_USUAL_BYTES && bytes <= lease.room() / MEMORY_SHARE;
        if started.len() >= PARTITIONS_MAX || !is_plenty {
            return;
        }
        lease.force(bytes);
        let (sender, claims) = mpsc::channel(1);
        tokio::spawn(serve(claims, offset_behind(last), sizes, read, lease));
        started.insert(group, Task { claims: sender, leased_bytes: bytes });
    }

    /// The bytes that are reserved for reading ahead on this connection.
    pub(super) fn bytes(&self) -> usize {
        self.0.lock().values().filter(|task| !task.claims.is_closed()).map(|task| task.leased_bytes).sum()
    }

    /// The batches from `offset` on: one, and further ones up to `bytes_max`. `None` if they were not read ahead.
    pub(super) async fn take(&self, group: GroupId, offset: i64, bytes_max: usize) -> Option<Vec<Bytes>> {
        let (answer, batches) = oneshot::channel();
        self.0.lock().get(&group)?.claims.try_send(Claim { offset, bytes_max, answer }).ok()?;
        batches.await.ok()
    }
}

/// Ends when the consumer stays away, goes elsewhere, wants much more at once, or has all that needs the disk.
async fn serve(
    mut claims: mpsc::Receiver<Claim>,
    mut next: Option<i64>,
    sizes: Sizes,
    read: Read,
    _lease: Lease,
) -> Option<()> {
    let mut held: VecDeque<Bytes> = VecDeque::new();
    let mut reading = None;
    loop {
        if reading.is_none() && held.iter().map(Bytes::len).sum::<usize>() <= sizes.ahead() {
            reading = next.take().map(&read);
        }
        tokio::select! {
            biased;
            Some(batches) = OptionFuture::from(reading.as_mut()) => {
                reading = None;
                next = batches.as_ref().and_then(|batches| offset_behind(batches.last()?));
                held.extend(batches.into_iter().flatten());
            }
            claim = timeout(KEPT, claims.recv()), if !held.is_empty() => {
                let Claim { offset, bytes_max, answer } = claim.ok()?.filter(|claim| sizes.suit(claim))?;
                answer.send(take_from(&mut held, offset, bytes_max)?).ok()?;
            }
            else => return None,
        }
    }
}

fn take_from(held: &mut VecDeque<Bytes>, offset: i64, bytes_max: usize) -> Option<Vec<Bytes>> {
    let holds =
        |batch: &Bytes| BatchHeader::read(batch).is_ok_and(|it| (it.base_offset..=it.last_offset()).contains(&offset));
    held.drain(..held.iter().position(holds)?);
    let fitting =
        held.iter().scan(bytes_max, |left, batch| left.checked_sub(batch.len()).map(|rest| *left = rest)).count();
    Some(held.drain(..fitting.max(1)).collect())
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;
    use crate::memory::Pool;
    use crate::memory::tests::pool;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const SIZES: Sizes = Sizes { fetch: 1_000, batch_max: 1_000 };
    const GROUP: GroupId = GroupId(1);

    fn batches(offsets: std::ops::Range<i64>) -> Vec<Bytes> {
        let batch = stream::encode_batch(&[stream::Record::default()], None).unwrap();
        offsets.map(|offset| stream::batch::patch(&batch, offset, 1).unwrap()).collect()
    }

    /// The disk has the offsets up to 100, of which the first was fetched.
    fn start(ahead: &ReadAhead, pool: &Pool, group: GroupId) {
        let read: Read = Box::new(|offset| Box::pin(ready((offset < 100).then(|| batches(offset..offset + 10)))));
        ahead.start(group, &batches(0..1)[0], SIZES, pool.lease(HOST), read);
    }

    #[tokio::test(start_paused = true)]
    async fn fetches_of_any_size_are_served_by_their_offset() {
        let (ahead, pool, bytes) = (ReadAhead::default(), pool(1 << 30), batches(0..1)[0].len());
        start(&ahead, &pool, GROUP);
        assert_eq!(ahead.take(GroupId(2), 1, 0).await, None);
        assert_eq!(ahead.take(GROUP, 1, 0).await, Some(batches(1..2)));
        for offset in [5, 29, 53, 77] {
            assert_eq!(ahead.take(GROUP, offset, 24 * bytes + 1).await, Some(batches(offset..offset + 24)));
        }
        assert_eq!(ahead.take(GROUP, 101, 0).await, None);
        for (offset, bytes_max) in [(0, 0), (90, 0), (1, 3 * SIZES.fetch)] {
            start(&ahead, &pool, GROUP);
            assert_eq!(ahead.take(GROUP, offset, bytes_max).await, None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_read_ahead_while_responses_hold_their_usual_memory() {
        let (ahead, pool) = (ReadAhead::default(), pool(1 << 30));
        let mut others = pool.lease(HOST);
        others.force(FETCHES_USUAL_BYTES - 1);
        (1..=2).for_each(|group| start(&ahead, &pool, GroupId(group)));
        assert!(ahead.take(GroupId(1), 1, 0).await.is_some());
        assert!(ahead.take(GroupId(2), 1, 0).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn memory_is_counted_bounded_and_given_back() {
        let bytes = (FETCHES + 1) * SIZES.fetch;
        let (ahead, scarce, pool) = (ReadAhead::default(), pool(MEMORY_SHARE * bytes), pool(1 << 30));
        let room = pool.lease(HOST).room();
        (1..=20).for_each(|group| start(&ahead, &pool, GroupId(group)));
        assert_eq!(pool.lease(HOST).room(), room - PARTITIONS_MAX * bytes);
        assert_eq!(ahead.bytes(), PARTITIONS_MAX * bytes);
        let began = tokio::time::Instant::now();
        while pool.lease(HOST).room() < room {
            assert!(began.elapsed() < 2 * KEPT, "the memory is still held");
            tokio::time::advance(KEPT / 10).await;
        }
        assert!(ahead.take(GROUP, 1, 0).await.is_none() && ahead.bytes() == 0);
        start(&ahead, &pool, GroupId(20));
        assert!(ahead.take(GroupId(20), 1, 0).await.is_some());
        start(&ahead, &scarce, GROUP);
        assert!(ahead.take(GROUP, 1, 0).await.is_none());
    }
}
