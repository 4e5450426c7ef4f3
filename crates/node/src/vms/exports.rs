//! The NBD server through which guests reach their replicated volumes.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::ErrorCode;
use bytes::{Bytes, BytesMut};
use compute::VolumeGrant;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use nbd::{Command, Errno, Export, Handshake, Progress, Request, Session};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::net::UnixStream;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use vmm::Standby;
use volume::limits::BLOCK_BYTES;
use volume::{blocks_of, extent_of};
use workers::{Context, VolumeClient};

use super::host::VmHost;
use crate::limits::{NBD_BYTES_MAX, NBD_REQUESTS_MAX};

const BUFFER_BYTES: usize = 64 << 10;

struct Server {
    context: Context,
    connections: AtomicU64,
    threads: runtime::IoThreads,
}

pub(super) fn serve(host: &VmHost<'_>) {
    host.vmm.set_volume_server(Arc::new(Server {
        context: host.services.context.clone(),
        connections: 0.into(),
        threads: host.io_threads.clone(),
    }));
}

impl vmm::VolumeServer for Server {
    fn await_available(&self, grant: VolumeGrant) -> BoxFuture<'_, io::Result<()>> {
        VolumeClient::await_available(&self.context, grant).map(|outcome| outcome.map_err(io::Error::other)).boxed()
    }

    fn serve(&self, grant: VolumeGrant, connection: UnixStream, standby: Standby) -> BoxFuture<'_, ()> {
        // These threads run the core that they wake, which saves two wakes for each request.
        let mut task = JoinSet::new();
        let number = self.connections.fetch_add(1, Ordering::Relaxed);
        let volume = Volume {
            context: self.context.clone(),
            grant,
            number,
            standby,
            unattached: OnceCell::new(),
            attached: OnceCell::new(),
        };
        task.spawn_on(converse(volume, connection), self.threads.next());
        Box::pin(async move {
            if let Some(Ok(Err(error))) = task.join_next().await {
                tracing::info!(volume = grant.volume, %error, "a connection to a volume has ended");
            }
        })
    }
}

/// The volume of one connection. It is attached at once or, for a guest that moves here, with its first request after that.
struct Volume {
    context: Context,
    grant: VolumeGrant,
    number: u64,
    standby: Standby,
    unattached: OnceCell<(VolumeClient, u64)>,
    attached: OnceCell<(VolumeClient, u64)>,
}

impl Volume {
    /// Returns a client and the volume's blocks.
    async fn client(&self) -> io::Result<&(VolumeClient, u64)> {
        let Volume { context, grant, number, .. } = self;
        let client = match self.standby.lasts() {
            true => self.unattached.get_or_try_init(|| VolumeClient::look_on(context, *grant)).await,
            false => self.attached.get_or_try_init(|| VolumeClient::attach(context, *grant, *number)).await,
        };
        client.map_err(io::Error::other)
    }
}

async fn converse(volume: Volume, stream: UnixStream) -> io::Result<()> {
    let mut stream = UnixStream::from_std(stream.into_std()?)?;
    let (_, blocks) = volume.client().await?;
    let mut input = BytesMut::new();
    let mut output = Vec::new();
    let mut handshake =
        Handshake::begin(Export { bytes: blocks * BLOCK_BYTES, is_read_only: !volume.grant.writes }, &mut output);
    loop {
        let progress = handshake.advance(&mut input, &mut output).map_err(io::Error::other)?;
        stream.write_all(&std::mem::take(&mut output)).await?;
        match progress {
            Progress::Done(session) => return transmit(&volume, session, stream, input).await,
            Progress::NeedsInput if stream.read_buf(&mut input).await? > 0 => {}
            Progress::NeedsInput | Progress::Aborted => return Ok(()),
        }
    }
}

async fn transmit(volume: &Volume, session: Session, mut stream: UnixStream, mut input: BytesMut) -> io::Result<()> {
    let (mut reader, writer) = stream.split();
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, writer);
    let mut running = FuturesUnordered::new();
    let mut running_bytes = 0;
    let mut is_open = true;
    loop {
        let has_room = is_open && running.len() < NBD_REQUESTS_MAX && running_bytes < NBD_BYTES_MAX;
        if has_room && let Some(request) = session.decode(&mut input).map_err(io::Error::other)? {
            let bytes = match &request.command {
                Command::Read(blocks) | Command::Write(blocks, _) => (blocks.end - blocks.start) * BLOCK_BYTES,
                _ => 0,
            };
            is_open = request.command != Command::Disconnect;
            running_bytes += bytes;
            running.push(answer(volume, session, request).map(move |reply| (reply, bytes)));
            continue;
        }
        if input.is_empty() {
            input.reserve(BUFFER_BYTES);
        }
        // Replies that are ready leave together.
        tokio::select! {
            biased;
            Some((reply, bytes)) = running.next() => {
                let (head, data) = reply?;
                writer.write_all(&head).await?;
                writer.write_all(&data).await?;
                running_bytes -= bytes;
            }
            flushed = writer.flush(), if !writer.buffer().is_empty() => flushed?,
            count = reader.read_buf(&mut input), if has_room => is_open = count? > 0,
            else => return Ok(()),
        }
    }
}

/// Returns the reply's head and data. Only a lost block gives the guest an error: any other failure ends the connection.
async fn answer(
    volume: &Volume,
    session: Session,
    Request { cookie, command }: Request,
) -> io::Result<(Vec<u8>, Bytes)> {
    let (client, _) = volume.client().await?;
    let bare = |head| (head, Bytes::new());
    let success = |()| bare(session.success(cookie));
    let reply = match command {
        Command::Read(blocks) => {
            client.read(blocks.clone()).await.map(|data| (session.data_head(cookie, &blocks), data))
        }
        Command::Write(blocks, data) => client.write(blocks, data).await.map(success),
        Command::Zero(blocks) => client.write(blocks, Bytes::new()).await.map(success),
        // Every write that was answered is durable.
        Command::Flush => Ok(success(())),
        Command::BlockStatus(blocks) => client.changes(0, extent_of(blocks.start)).await.map(|written| {
            let (end, is_hole) = first_stretch(&blocks, &written);
            bare(session.block_status(cookie, end.min(blocks.end) - blocks.start, is_hole))
        }),
        Command::Refused(errno) => Ok(bare(session.failure(cookie, errno))),
        Command::Disconnect => Ok(bare(Vec::new())),
    };
    match reply {
        Err(failure) if failure.code == ErrorCode::Corrupt => Ok(bare(session.failure(cookie, Errno::Io))),
        reply => reply.map_err(io::Error::other),
    }
}

/// Where the first blocks of one kind end, and whether they are a hole. `written` are the next extents that are none.
fn first_stretch(blocks: &Range<u64>, written: &[u64]) -> (u64, bool) {
    match (extent_of(blocks.start)..).zip(written).take_while(|(next, extent)| next == *extent).last() {
        Some((last, _)) => (blocks_of(last).end, false),
        None => (written.first().map_or(blocks.end, |extent| blocks_of(*extent).start), true),
    }
}
