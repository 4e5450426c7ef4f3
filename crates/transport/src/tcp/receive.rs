//! The bulk lanes of one incoming QUIC connection: numbered frames from its streams and from its TCP connections.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use iroh::endpoint::{Connection, RecvStream};
use parking_lot::Mutex;
use runtime::WhenWoken;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use wire::Channel;

use super::listen::Accepted;
use super::{RECEIPT_BYTES, RECEIPT_INTERVAL};
use crate::accept::deliver;
use crate::frame::{self, FrameError};
use crate::limits::{PEER_BULK_STREAMS, PEER_FRAME_BYTES_MAX};
use crate::peer::Peer;
use crate::transport::Shared;

/// What the two paths of a peer's lanes share.
#[derive(Debug)]
pub struct Session {
    /// By which a TCP connection names it.
    pub ticket: u64,
    conn: Connection,
    lanes: [Order; PEER_BULK_STREAMS],
    arrivals: mpsc::Sender<Arrival>,
    /// Taken by [`Session::serve`].
    arrived: Mutex<Option<mpsc::Receiver<Arrival>>>,
}

/// A TCP connection whose hello was accepted.
#[derive(Debug)]
struct Arrival {
    lane: usize,
    stream: Accepted,
    /// The one that watches its socket.
    thread: Handle,
}

/// How far one lane has got.
#[derive(Debug, Default)]
struct Order {
    /// The number of the frame to deliver next.
    due: watch::Sender<u64>,
    /// Held while a frame is delivered: both paths may have the same one.
    turn: tokio::sync::Mutex<()>,
}

/// What the reader of a TCP connection tells the writer of its receipts.
#[derive(Default)]
struct Progress {
    /// Something arrived since the last receipt.
    made: Notify,
    /// So much that the receipt must not wait.
    much: Notify,
    /// A frame waits for its turn or for room in the inbox: the silence is not the connection's fault.
    held_up: AtomicBool,
}

impl Session {
    /// None if there is no randomness for a ticket.
    pub fn new(conn: Connection) -> Option<Session> {
        let (arrivals, arrived) = mpsc::channel(PEER_BULK_STREAMS);
        let (ticket, arrived) = (getrandom::u64().ok()?, Mutex::new(Some(arrived)));
        Some(Session { ticket, conn, lanes: Default::default(), arrivals, arrived })
    }

    /// Hands over a connection whose hello was accepted. It is read on the calling thread.
    pub(super) fn attach(&self, lane: usize, stream: Accepted) -> io::Result<()> {
        if lane >= PEER_BULK_STREAMS {
            return Err(io::Error::other(format!("there is no lane {lane}")));
        }
        let arrival = Arrival { lane, stream, thread: Handle::current() };
        self.arrivals.try_send(arrival).map_err(|_| io::Error::other("its QUIC connection does not take it"))
    }

    /// Reads the TCP connections, the latest of each lane, until one carries what it must not. Dropping this closes them.
    pub async fn serve(self: Arc<Self>, shared: Arc<Shared>, peer: Arc<Peer>) -> FrameError {
        let arrived = self.arrived.lock().take();
        let mut arrived = arrived.expect("a session is served once");
        let mut readers = JoinSet::new();
        let mut latest = [const { None }; PEER_BULK_STREAMS];
        loop {
            tokio::select! {
                Some(Arrival { lane, stream, thread }) = arrived.recv() => {
                    let reader = self.clone().read_tcp(shared.clone(), peer.clone(), lane, stream);
                    if let Some(older) = latest[lane].replace(readers.spawn_on(reader, &thread)) {
                        older.abort();
                    }
                }
                Some(ended) = readers.join_next() => match ended {
                    // The sender repeats over QUIC what was lost.
                    Ok(Err(FrameError::Lost(_) | FrameError::Cut)) | Err(_) => {}
                    Ok(Err(violation)) => return violation,
                },
            }
        }
    }

    /// Reads a lane's QUIC stream, from behind its first byte.
    pub async fn read_quic(
        self: Arc<Self>,
        shared: Arc<Shared>,
        peer: Arc<Peer>,
        mut stream: RecvStream,
    ) -> Result<(), FrameError> {
        let lane = stream.read_u8().await?;
        let order = self.lanes.get(usize::from(lane));
        let order = order.ok_or_else(|| FrameError::stream(format!("there is no lane {lane}")))?;
        while let Some((number, body)) = frame::read_numbered(&mut stream, PEER_FRAME_BYTES_MAX, || {}).await? {
            // All before it came on this stream, or have a receipt.
            if number > *order.due.borrow() {
                return Err(FrameError::stream(format!("frames before number {number} are missing")));
            }
            order.deliver(&shared, &peer, number, body).await?;
        }
        Ok(())
    }

    async fn read_tcp(
        self: Arc<Self>,
        shared: Arc<Shared>,
        peer: Arc<Peer>,
        lane: usize,
        stream: Accepted,
    ) -> Result<Infallible, FrameError> {
        let (reading, writing) = tokio::io::split(stream);
        let (order, progress) = (&self.lanes[lane], Progress::default());
        tokio::select! {
            // Receipts first: reading may use up all that a task may do in one turn.
            biased;
            failed = WhenWoken::new(write_receipts(writing, order, &progress)) => failed,
            failed = self.read_frames(&shared, &peer, order, reading, &progress) => failed,
        }
    }

    async fn read_frames(
        &self,
        shared: &Shared,
        peer: &Peer,
        order: &Order,
        mut stream: impl AsyncRead + Unpin,
        progress: &Progress,
    ) -> Result<Infallible, FrameError> {
        let mut unreported = 0;
        loop {
            let frame = frame::read_numbered(&mut stream, PEER_FRAME_BYTES_MAX, || progress.made.notify_one()).await?;
            // A node that was removed is not heard from that moment on, not only once this task has been stopped.
            let (number, body) = frame.filter(|_| self.conn.close_reason().is_none()).ok_or(FrameError::Cut)?;
            unreported += frame::NUMBERED_HEADER_BYTES + body.len();
            progress.held_up.store(true, Ordering::Relaxed);
            progress.made.notify_one();
            order.deliver(shared, peer, number, body).await?;
            progress.held_up.store(false, Ordering::Relaxed);
            if unreported >= RECEIPT_BYTES {
                unreported = 0;
                progress.much.notify_one();
            }
        }
    }
}

impl Order {
    /// Waits for the frames before it, which are on the other path. Safe to cancel.
    async fn deliver(&self, shared: &Shared, peer: &Peer, number: u64, body: Vec<u8>) -> Result<(), FrameError> {
        if *self.due.borrow() < number {
            // It fails only without a sender, which is `self.due`.
            let _ = self.due.subscribe().wait_for(|due| *due >= number).await;
        }
        let _turn = self.turn.lock().await;
        if *self.due.borrow() == number {
            // An empty frame only probes the connection.
            if !body.is_empty() {
                deliver(shared, peer, Channel::Bulk, body).await?;
            }
            self.due.send_replace(number + 1);
        }
        Ok(())
    }
}

async fn write_receipts(
    mut stream: impl AsyncWrite + Unpin,
    order: &Order,
    progress: &Progress,
) -> Result<Infallible, FrameError> {
    let mut held_up = false;
    loop {
        if !held_up {
            progress.made.notified().await;
        }
        // Either is a reason to write.
        let _ = timeout(RECEIPT_INTERVAL, progress.much.notified()).await;
        held_up = progress.held_up.load(Ordering::Relaxed);
        let due = *order.due.borrow();
        stream.write_u64(due).await?;
        stream.flush().await?;
    }
}
