//! Writes through io_uring, which need no thread to wait for them.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use io_uring::{IoUring, opcode, types};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::BlockBuffer;

thread_local! {
    /// The task that waits for this thread's ring.
    static WAITING: Cell<Option<Waker>> = const { Cell::new(None) };
}

/// A completion interrupts `epoll_wait`, which reports it only when it is called again. A runtime saves that call if it calls this
/// each time that its thread wakes.
pub(crate) fn look_for_completion() {
    if let Some(task) = WAITING.take() {
        task.wake();
    }
}

/// One write at a time, for a task that stays on its thread.
pub struct Ring {
    ring: AsyncFd<IoUring>,
    /// The kernel uses these until the write has completed.
    lent: Option<(Arc<File>, BlockBuffer)>,
}

/// Before Linux 6.12, a write to a frozen file system blocks the thread that submits it.
fn never_blocks(release: &str) -> bool {
    let numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().unwrap_or(0));
    numbers.take(2).ge([6, 12])
}

impl Ring {
    /// To be called within the runtime that is to wait for the writes.
    ///
    /// # Errors
    /// If the kernel is too old, or the process may not use io_uring, as in most containers.
    pub fn new() -> io::Result<Ring> {
        if !never_blocks(&rustix::system::uname().release().to_string_lossy()) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "it needs Linux 6.12"));
        }
        let ring = IoUring::builder().setup_coop_taskrun().build(2)?;
        // SAFETY: the ring owns its descriptor, and is never replaced.
        let ring = unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) }?;
        Ok(Ring { ring, lent: None })
    }

    /// Returns the outcome of the write: how many bytes were written.
    ///
    /// # Errors
    /// If the ring itself fails. It must not be used again then, nor after this call was cancelled.
    pub async fn write(&mut self, file: Arc<File>, offset: u64, buffer: BlockBuffer) -> io::Result<io::Result<usize>> {
        assert!(self.lent.is_none(), "an earlier write has not completed");
        let len = u32::try_from(buffer.len()).map_err(io::Error::other)?;
        let (file, buffer) = self.lent.insert((file, buffer));
        let write = opcode::Write::new(types::Fd(file.as_raw_fd()), buffer.as_ptr(), len).offset(offset).build();
        // SAFETY: file and buffer stay in `lent`, untouched, until the completion has arrived. Otherwise they are never freed.
        unsafe { self.ring.get_mut().submission().push(&write) }.map_err(io::Error::other)?;
        if self.ring.get_ref().submit()? == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let result = poll_fn(|context| self.poll_completion(context)).await?;
        self.lent = None;
        Ok(usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result)))
    }

    fn poll_completion(&mut self, context: &mut Context<'_>) -> Poll<io::Result<i32>> {
        loop {
            if let Some(done) = self.ring.get_mut().completion().next() {
                return Poll::Ready(Ok(done.result()));
            }
            WAITING.set(Some(context.waker().clone()));
            ready!(self.ring.poll_read_ready(context))?.clear_ready();
        }
    }
}

impl Drop for Ring {
    #[expect(clippy::disallowed_methods, reason = "the kernel may still be reading the buffer")]
    fn drop(&mut self) {
        std::mem::forget(self.lent.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        assert_eq!(
            ["5.15.0", "6.8.0-31-generic", "6.12.9+bpo", "7.0-rc1", ""].map(never_blocks),
            [false, false, true, true, false]
        );
    }
}
