//! From a lane's queue to its QUIC stream.

use std::sync::Arc;
use std::time::Instant;

use iroh::endpoint::{Connection, SendStream};
use wire::{Channel, PeerFrame, PeerMessage};

use crate::frame::Body;
use crate::lane::Frame;
use crate::limits::PEER_FRAME_BYTES_MAX;
use crate::peer::Peer;
use crate::{close, frame};

/// First byte of a stream of frames: what it carries.
pub const CONTROL_STREAM: u8 = 1;
/// See [`CONTROL_STREAM`].
pub const BULK_STREAM: u8 = 2;
/// Bulk frames with numbers, to a peer that offered [TCP](crate::tcp). The second byte is the lane.
pub const NUMBERED_STREAM: u8 = 3;
/// Bulk streams have the default, 0.
const CONTROL_PRIORITY: i32 = 100;

/// An encoded frame.
pub struct Outgoing {
    pub body: Body,
    channel: Channel,
    messages: u64,
    heartbeat: bool,
    /// When the first of its messages was queued.
    oldest: Instant,
}

impl Outgoing {
    pub fn count_as_sent(&self, peer: &Peer) {
        let metrics = peer.metrics.channel(self.channel);
        metrics.frames_out.inc();
        metrics.bytes_out.add(self.body.len() as u64);
        metrics.delay.observe(self.oldest.elapsed().as_secs_f64());
    }
}

/// The next frame of a lane, once there is one. Safe to cancel.
pub async fn next_frame(peer: &Peer, channel: Channel, lane: usize) -> Outgoing {
    loop {
        let Frame { messages, oldest } = peer.lanes(channel).next(lane).await;
        let heartbeat = messages.iter().any(|message| matches!(message, PeerMessage::Gossip(_)));
        let (body, messages) = (Body(PeerFrame::encode_parts(&messages)), messages.len() as u64);
        let bytes = body.len();
        if bytes <= PEER_FRAME_BYTES_MAX {
            return Outgoing { body, channel, messages, heartbeat, oldest };
        }
        peer.metrics.channel(channel).dropped.add(messages);
        tracing::error!(peer = %peer.node, bytes, "a message is larger than a frame may be; it was not sent");
    }
}

/// Writes one lane's messages to one stream; returns why it stopped.
pub async fn write_lane(conn: Connection, peer: Arc<Peer>, channel: Channel, lane: usize) -> String {
    let kind = match channel {
        Channel::Control => CONTROL_STREAM,
        Channel::Bulk => BULK_STREAM,
    };
    let Some(mut stream) = open_stream(&conn, &[kind]).await else { return why_lost(&conn) };
    let mut last_heartbeat: Option<Instant> = None;
    loop {
        let frame = next_frame(&peer, channel, lane).await;
        if frame.body.write_quic(&frame::header(frame.body.len()), &mut stream).await.is_err() {
            peer.metrics.channel(channel).dropped.add(frame.messages);
            return why_lost(&conn);
        }
        frame.count_as_sent(&peer);
        let written = Instant::now();
        if frame.heartbeat
            && let Some(last) = last_heartbeat.replace(written)
        {
            peer.metrics.heartbeat_gap.observe((written - last).as_secs_f64());
        }
    }
}

/// Opens a stream that begins with `kind`; None if the connection is lost.
pub async fn open_stream(conn: &Connection, kind: &[u8]) -> Option<SendStream> {
    let mut stream = conn.open_uni().await.ok()?;
    if kind == [CONTROL_STREAM] {
        stream.set_priority(CONTROL_PRIORITY).ok()?;
    }
    stream.write_all(kind).await.ok()?;
    Some(stream)
}

pub fn why_lost(conn: &Connection) -> String {
    conn.close_reason().map_or("a stream was stopped".to_owned(), |error| close::describe(&error))
}
