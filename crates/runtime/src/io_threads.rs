//! Threads for connections that carry much data, each with a runtime of its own.
//!
//! In tokio's pool, a worker that is woken wakes a second one in case there is more to do, and tasks wander between
//! them. A connection that waits for the core after each message pays for that every time. Here it stays on one thread.
//! In exchange, nobody takes over the other tasks of a thread while one of them computes: long work belongs elsewhere.
//! They host the core that their tasks wake: see [`crate::roaming`].

use std::io;
use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Each takes some file descriptors.
const THREADS_MAX: usize = 32;

/// The threads `io-0`, `io-1` and so on. They end, and their tasks with them, when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct IoThreads(Arc<Threads>);

#[derive(Debug)]
struct Threads {
    handles: Vec<Handle>,
    turn: AtomicUsize,
    _stop: DropGuard,
}

impl IoThreads {
    /// Starts one for every two cores: the others are left to the engines and their disks.
    ///
    /// # Errors
    /// If the system refuses a thread or the descriptors that tokio needs.
    pub fn start() -> io::Result<IoThreads> {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        IoThreads::with_count((cores / 2).clamp(1, THREADS_MAX))
    }

    fn with_count(count: usize) -> io::Result<IoThreads> {
        let stop = CancellationToken::new();
        let mut threads = Threads { handles: Vec::new(), turn: AtomicUsize::new(0), _stop: stop.clone().drop_guard() };
        for number in 0..count {
            let (started, handle) = std::sync::mpsc::sync_channel(1);
            let stopped = stop.clone().cancelled_owned();
            // Built on its thread: if that cannot be started, no runtime is dropped within the caller's.
            std::thread::Builder::new().name(format!("io-{number}")).spawn(move || match new_runtime() {
                Ok(runtime) if started.send(Ok(runtime.handle().clone())).is_ok() => {
                    runtime.spawn(crate::roaming::host());
                    runtime.block_on(stopped);
                }
                Ok(_) => {}
                Err(error) => drop(started.send(Err(error))),
            })?;
            threads.handles.push(handle.recv().map_err(io::Error::other)??);
        }
        Ok(IoThreads(Arc::new(threads)))
    }

    #[must_use]
    pub fn all(&self) -> &[Handle] {
        &self.0.handles
    }

    /// Where to spawn the next connection: each thread in turn.
    #[must_use]
    pub fn next(&self) -> &Handle {
        &self.0.handles[self.0.turn.fetch_add(1, Ordering::Relaxed) % self.0.handles.len()]
    }
}

fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .thread_name("muster")
        .on_thread_unpark(crate::ring::look_for_completion)
        .build()
}

/// Has the calling task's own thread watch a socket that was accepted on another one, which would otherwise be woken for it.
///
/// # Errors
/// If the system cannot watch more sockets.
pub fn adopt_socket(socket: TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(socket.into_std()?)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn threads_take_turns_and_end_with_the_last_clone() {
        let threads = IoThreads::with_count(2).unwrap().clone();
        let mut names = Vec::new();
        for _ in 0..3 {
            names
                .push(threads.next().spawn(async { std::thread::current().name().unwrap().to_owned() }).await.unwrap());
        }
        assert_eq!(names, ["io-0", "io-1", "io-0"]);
        let endless = threads.next().spawn(std::future::pending::<()>());
        drop(threads);
        assert!(endless.await.unwrap_err().is_cancelled());
    }

    #[test]
    fn an_adopted_socket_needs_the_runtime_that_accepted_it_no_more() {
        let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
        let (accepting, serving) = (runtime(), runtime());
        let listener = accepting.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, _) = accepting.block_on(listener.accept()).unwrap();
        let socket = serving.block_on(async { adopt_socket(socket) }).unwrap();
        drop(accepting);
        client.write_all(b"x").unwrap();
        serving.block_on(socket.readable()).unwrap();
        assert_eq!(socket.try_read(&mut [0; 2]).unwrap(), 1);
    }
}
