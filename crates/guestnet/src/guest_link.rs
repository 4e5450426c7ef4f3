//! Writes frames to the hypervisor.
//!
//! A hypervisor that halts its guest for a move loses the frames that it has not delivered, and smoltcp would repeat them only
//! after a second. So during a move the latest frames are recorded, and the relay sends them again.

use std::collections::VecDeque;
use std::time::Duration;

use smoltcp::wire::{EthernetFrame, EthernetProtocol, IpProtocol, Ipv4Packet};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::ethernet::{framed, next_frame};
use crate::limits::{BATCH_BYTES, QUEUED_BYTES_MAX};

/// The frames of so long before [`Presence::Halted`] are kept. The network learns of a halt within milliseconds.
const RECORDED_FOR: Duration = Duration::from_millis(100);

/// Where the guest of a network is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Presence {
    #[default]
    Here,
    /// It is being copied, and may be halted at any moment.
    Leaving,
    /// It takes no frames until its move is decided.
    Halted,
    Gone,
}

#[derive(Default)]
struct Recording {
    batches: VecDeque<(Instant, Vec<u8>)>,
    bytes: usize,
}

impl Recording {
    /// Keeps only TCP, because a repeated datagram would reach the guest's program twice.
    fn push(&mut self, mut batch: &[u8], presence: Presence) {
        let mut segments = Vec::new();
        while let Some(frame) = next_frame(&mut batch) {
            let Ok(frame) = EthernetFrame::new_checked(frame) else { continue };
            let is_tcp = Ipv4Packet::new_checked(frame.payload()).is_ok_and(|ip| ip.next_header() == IpProtocol::Tcp);
            if frame.ethertype() == EthernetProtocol::Ipv4 && is_tcp {
                segments.extend(framed(EthernetProtocol::Ipv4, frame.payload()));
            }
        }
        if segments.is_empty() {
            return;
        }
        let now = Instant::now();
        self.bytes += segments.len();
        self.batches.push_back((now, segments));
        while let Some((at, oldest)) = self.batches.front()
            && (self.bytes > QUEUED_BYTES_MAX || (presence == Presence::Leaving && now - *at > RECORDED_FOR))
        {
            self.bytes -= oldest.len();
            self.batches.pop_front();
        }
    }
}

/// Runs until the hypervisor or its guest is gone, and returns the recorded frames.
pub(crate) async fn write_frames(
    queue: &mut mpsc::Receiver<Vec<u8>>,
    mut writer: OwnedWriteHalf,
    mut changes: watch::Receiver<Presence>,
) -> Vec<Vec<u8>> {
    let mut presence = Presence::Here;
    let mut recording = Recording::default();
    let mut batch = Vec::new();
    let mut written = 0;
    while presence != Presence::Gone {
        let is_written = written == batch.len();
        tokio::select! {
            biased;
            Ok(()) = changes.changed() => {
                presence = *changes.borrow();
                if presence == Presence::Here {
                    recording = Recording::default();
                }
            }
            count = writer.write(&batch[written..]), if !is_written => match count {
                Ok(count) => written += count,
                Err(_) => break,
            },
            // Nobody may wait for a halted guest, because the router has to answer the daemon.
            more = queue.recv(), if is_written || presence == Presence::Halted => {
                let Some(mut more) = more else { break };
                while more.len() < BATCH_BYTES
                    && let Ok(next) = queue.try_recv()
                {
                    more.extend_from_slice(&next);
                }
                if presence != Presence::Here {
                    recording.push(&more, presence);
                }
                if is_written {
                    batch = more;
                    written = 0;
                } else if batch.len() < QUEUED_BYTES_MAX {
                    batch.extend(more);
                }
            }
        }
    }
    recording.batches.into_iter().map(|(_, batch)| batch).collect()
}
