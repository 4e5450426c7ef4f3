//! An established connection, and the processes that muster has spawned through it.
//!
//! Each such process is linked to a pid of its own on muster's side, so the node ends it when the connection closes, and
//! muster ends it with an exit signal.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Stream;
use super::handshake::{Established, Identity};
use super::signal::{self, Action, Signal};
use crate::limits::{FRAME_BYTES_MAX, FRAMES_QUEUED_MAX, REPLY_BYTES_MAX, REQUESTS_MAX, SILENCE_MAX};
use crate::term::{Pid, Term};

pub(crate) struct Connection {
    pub peer: Identity,
    own: Identity,
    outgoing: mpsc::Sender<Vec<u8>>,
    /// By muster's pid.
    links: Mutex<BTreeMap<Pid, Link>>,
    next_pid: AtomicU64,
    permits: Arc<Semaphore>,
    closed: CancellationToken,
}

/// Stays until the node has answered the spawn request, even if nobody waits any more. That bounds the requests that pile
/// up at a stopped node.
struct Link {
    inbox: mpsc::Sender<Signal>,
    remote: Option<Pid>,
    _permit: OwnedSemaphorePermit,
}

/// A process on the node. Dropping this ends it.
pub(crate) struct Remote {
    pub owner: Pid,
    connection: Arc<Connection>,
    inbox: mpsc::Receiver<Signal>,
}

impl Connection {
    /// Serves the connection in a task, until it fails or `closed` is cancelled.
    pub(crate) fn start(Established { stream, own, peer }: Established, closed: CancellationToken) -> Arc<Self> {
        let (outgoing, frames) = mpsc::channel(FRAMES_QUEUED_MAX);
        let permits = Arc::new(Semaphore::new(REQUESTS_MAX));
        let connection =
            Arc::new(Self { peer, own, outgoing, links: Mutex::default(), next_pid: 1.into(), permits, closed });
        tokio::spawn(connection.clone().serve(stream, frames));
        connection
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.closed.is_cancelled()
    }

    /// Spawns a process that evaluates `expression`, and of which `signals_max` signals are buffered. `None` if the
    /// connection has closed.
    pub(crate) async fn spawn(self: &Arc<Self>, expression: Term, signals_max: usize) -> Option<Remote> {
        let permit = self.permits.clone().acquire_owned().await.ok()?;
        let number = self.next_pid.fetch_add(1, Ordering::Relaxed);
        let (id, serial) = (number as u32, (number >> 32) as u32);
        let owner = Pid { node: self.own.name.clone(), id, serial, creation: self.own.creation };
        let (sender, inbox) = mpsc::channel(signals_max);
        self.links.lock().insert(owner.clone(), Link { inbox: sender, remote: None, _permit: permit });
        self.write(signal::spawn_link(&owner, expression));
        self.is_open().then(|| Remote { owner, connection: self.clone(), inbox })
    }

    /// A frame must not be lost, so a node that does not read loses the connection.
    fn write(&self, frame: Vec<u8>) {
        if self.outgoing.try_send(frame).is_err() {
            self.closed.cancel();
        }
    }

    async fn serve(self: Arc<Self>, stream: Box<dyn Stream>, frames: mpsc::Receiver<Vec<u8>>) {
        let (reader, writer) = tokio::io::split(stream);
        let ended = tokio::select! {
            ended = self.read_frames(BufReader::new(reader)) => ended,
            ended = write_frames(writer, frames) => ended,
            () = self.closed.cancelled() => Ok(()),
        };
        tracing::debug!(node = self.peer.name, ?ended, "the connection to an Erlang node has closed");
        self.closed.cancel();
        self.permits.close();
        self.links.lock().clear();
    }

    async fn read_frames(&self, mut reader: impl AsyncRead + Unpin) -> io::Result<()> {
        loop {
            let Some(body) = timeout(SILENCE_MAX, read_frame(&mut reader)).await?? else { continue };
            match signal::on_frame(&body) {
                Ok(Action::Deliver(owner, signal)) => self.deliver(&owner, signal),
                Ok(Action::Reply(frame)) if frame.len() <= REPLY_BYTES_MAX => self.write(frame),
                Ok(_) => {}
                Err(error) => tracing::debug!(node = self.peer.name, %error, "skipped a message of an Erlang node"),
            }
        }
    }

    fn deliver(&self, owner: &Pid, signal: Signal) {
        let mut links = self.links.lock();
        let Some(link) = links.get_mut(owner) else { return };
        if let Signal::Spawned(pid) = &signal {
            link.remote = Some(pid.clone());
        }
        let has_ended = matches!(signal, Signal::Exit(_));
        let is_abandoned = link.inbox.try_send(signal).is_err();
        if has_ended {
            links.remove(owner);
        } else if is_abandoned {
            drop(links);
            self.end(owner);
        }
    }

    fn end(&self, owner: &Pid) {
        let mut links = self.links.lock();
        if let Some(Link { remote: Some(remote), .. }) = links.get(owner) {
            self.write(signal::exit(owner, remote));
            links.remove(owner);
        }
    }
}

/// `None` for a frame that was too large, and has been skipped.
async fn read_frame(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let length = reader.read_u32().await? as usize;
    let mut frame = reader.take(length as u64);
    if length > FRAME_BYTES_MAX {
        return tokio::io::copy(&mut frame, &mut tokio::io::sink()).await.map(|_| None);
    }
    let mut body = Vec::new();
    if frame.read_to_end(&mut body).await? == length {
        Ok(Some(body))
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

async fn write_frames(mut writer: impl AsyncWrite + Unpin, mut frames: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    while let Some(frame) = frames.recv().await {
        writer.write_all(&frame).await?;
        writer.flush().await?;
    }
    Ok(())
}

impl Remote {
    /// `None` if the connection has closed.
    pub(crate) async fn receive(&mut self) -> Option<Signal> {
        self.inbox.recv().await
    }

    /// Has no effect before the process is spawned, or after it has ended.
    pub(crate) fn send(&self, message: Term) {
        if let Some(Link { remote: Some(remote), .. }) = self.connection.links.lock().get(&self.owner) {
            self.connection.write(signal::send(remote, message));
        }
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.inbox.close();
        self.connection.end(&self.owner);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oversized_frames_are_skipped() {
        let large = [&(FRAME_BYTES_MAX as u32 + 1).to_be_bytes()[..], &vec![9; FRAME_BYTES_MAX + 1]].concat();
        let mut stream = &[&large[..], &[0, 0, 0, 1, 7], &[0, 0, 0, 2, 7]].concat()[..];
        assert_eq!(read_frame(&mut stream).await.unwrap(), None);
        assert_eq!(read_frame(&mut stream).await.unwrap(), Some(vec![7]));
        assert!(read_frame(&mut stream).await.is_err());
    }
}
