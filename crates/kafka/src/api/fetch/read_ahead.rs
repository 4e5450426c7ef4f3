//! Reads what a consumer that is behind will ask for next, while it receives and parses the last response.
//!
//! Committed batches do not change, so the result serves a later fetch that plans the very same read. That fetch decides on
//! rights, leadership and deleted records as any other does.

use std::collections::BTreeMap;
use std::time::Duration;

use base::GroupId;
use engine::{ReadLog, Reply, RequestError};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::memory::Lease;

/// For each connection. The reads of more partitions than this overlap anyway.
const PARTITIONS_MAX: usize = 8;
/// A consumer that takes longer to return gains nothing.
const KEPT: Duration = Duration::from_secs(1);
/// A read takes at most this part of the memory that is left for its host.
const MEMORY_SHARE: usize = 16;

/// The reads of one connection that no fetch has asked for yet.
#[derive(Default)]
pub(crate) struct ReadAhead(Mutex<BTreeMap<GroupId, Started>>);

struct Started {
    read: ReadLog,
    /// Dropping it frees the result.
    claim: oneshot::Sender<()>,
    reply: JoinHandle<Option<Reply>>,
}

impl ReadAhead {
    /// Has `ask` begin the read, if there is plenty of memory for its `bytes`.
    pub(super) fn start<F>(&self, read: ReadLog, mut lease: Lease, bytes: usize, ask: impl FnOnce(ReadLog) -> F)
    where
        F: Future<Output = Result<Reply, RequestError>> + Send + 'static,
    {
        let mut started = self.0.lock();
        started.retain(|_, it| !it.claim.is_closed());
        if started.len() >= PARTITIONS_MAX || bytes > lease.room() / MEMORY_SHARE {
            return;
        }
        lease.force(bytes);
        let (asked, (claim, claimed)) = (ask(read.clone()), oneshot::channel());
        let reply = tokio::spawn(async move {
            let _lease = lease;
            let reply = asked.await.ok()?;
            timeout(KEPT, claimed).await.ok()?.ok().map(|()| reply)
        });
        started.insert(read.group, Started { read, claim, reply });
    }

    /// `None` if that read was not started, has failed or was given up.
    pub(super) async fn take(&self, read: &ReadLog) -> Option<Reply> {
        let Started { claim, reply, .. } = self.0.lock().remove(&read.group).filter(|it| it.read == *read)?;
        claim.send(()).ok()?;
        reply.await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::net::{IpAddr, Ipv4Addr};

    use base::ErrorCode;

    use super::*;
    use crate::memory::Pool;
    use crate::memory::tests::pool;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const BYTES: usize = 1 << 20;

    fn read(group: u64, low: u64) -> ReadLog {
        ReadLog { group: GroupId(group), low, high: low + 9, bytes_max: BYTES as u32, seek: None }
    }

    fn start(ahead: &ReadAhead, pool: &Pool, read: ReadLog) {
        ahead.start(read, pool.lease(HOST), BYTES, |_| ready(Ok(Reply::Done)));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_same_read_gets_the_result_and_only_once() {
        let (ahead, pool) = (ReadAhead::default(), pool(1 << 30));
        start(&ahead, &pool, read(1, 10));
        assert!(ahead.take(&read(2, 10)).await.is_none());
        assert!(ahead.take(&read(1, 10)).await.is_some());
        assert!(ahead.take(&read(1, 10)).await.is_none());
        start(&ahead, &pool, read(1, 10));
        assert!(ahead.take(&read(1, 11)).await.is_none());
        let busy = RequestError { code: ErrorCode::Busy, message: String::new(), leader: None };
        ahead.start(read(1, 10), pool.lease(HOST), BYTES, |_| ready(Err(busy)));
        assert!(ahead.take(&read(1, 10)).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn memory_is_counted_bounded_and_given_back() {
        let (ahead, scarce, pool) = (ReadAhead::default(), pool(MEMORY_SHARE * BYTES), pool(1 << 30));
        let room = pool.lease(HOST).room();
        (1..=20).for_each(|group| start(&ahead, &pool, read(group, 10)));
        assert_eq!(pool.lease(HOST).room(), room - PARTITIONS_MAX * BYTES);
        let began = tokio::time::Instant::now();
        while pool.lease(HOST).room() < room {
            assert!(began.elapsed() < 2 * KEPT, "the memory is still held");
            tokio::time::advance(KEPT / 10).await;
        }
        assert!(ahead.take(&read(1, 10)).await.is_none());
        start(&ahead, &pool, read(20, 10));
        assert!(ahead.take(&read(20, 10)).await.is_some());
        start(&ahead, &scarce, read(1, 10));
        assert!(ahead.take(&read(1, 10)).await.is_none());
    }
}
