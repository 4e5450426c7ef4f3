//! The connections that a guest had on its earlier hosts.
//!
//! Their sockets cannot move, so the network of each earlier host stays behind as a *relay* and still runs them. This network
//! passes the guest's segments to that relay, and the relay's frames to the guest. A relay is named by the id of its move.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::limits::BATCH_BYTES;
use crate::packet::{Flow, Packet};
use crate::protocol::{self, FromRelay, ToRelay};
use crate::queue::{self, Budget};
use crate::shared::Shared;
use crate::tcp::HostStream;

/// A relay that has not called for this long is gone. The guest gets a reset when it next uses one of its connections.
const CALLS_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Encode, Decode)]
pub(crate) struct RelayedFlow {
    #[n(0)]
    pub flow: Flow,
    #[n(1)]
    pub relay: u64,
    #[n(2)]
    pub outbound: bool,
}

struct Relay {
    messages: queue::Sender,
    budget: Budget,
    calls: mpsc::Sender<UnixStream>,
}

#[derive(Default)]
pub(crate) struct Relays {
    flows: Mutex<BTreeMap<Flow, RelayedFlow>>,
    relays: Mutex<BTreeMap<u64, Relay>>,
}

impl Relays {
    pub fn add_flows(&self, flows: &[RelayedFlow]) {
        self.flows.lock().extend(flows.iter().map(|it| (it.flow, *it)));
    }

    /// The newest relays come first.
    pub fn flows(&self) -> Vec<RelayedFlow> {
        let mut flows: Vec<_> = self.flows.lock().values().copied().collect();
        flows.sort_by_key(|it| std::cmp::Reverse(it.relay));
        flows
    }

    pub fn has(&self, flow: Flow) -> bool {
        self.flows.lock().contains_key(&flow)
    }

    /// Takes a segment of the guest if it belongs to a relay, and otherwise returns it.
    pub fn take(&self, flow: Flow, segment: Packet) -> Option<Packet> {
        let mut flows = self.flows.lock();
        let Some(&RelayedFlow { relay, .. }) = flows.get(&flow) else { return Some(segment) };
        if segment.is_opening() {
            // That connection has ended, or it never came about.
            flows.remove(&flow);
            self.send(relay, &ToRelay::Reset(flow.remote, flow.guest_port));
            return Some(segment);
        }
        self.send(relay, &ToRelay::Segment(segment.remote, segment.bytes));
        None
    }

    /// Resets the connections that the guest has opened and may no longer have.
    pub fn end_forbidden(&self, may_continue: impl Fn(&Flow) -> bool) {
        for (flow, it) in self.flows.lock().extract_if(.., |flow, it| it.outbound && !may_continue(flow)) {
            self.send(it.relay, &ToRelay::Reset(flow.remote, flow.guest_port));
        }
    }

    fn send(&self, relay: u64, message: &ToRelay) {
        if let Some(relay) = self.relays.lock().get(&relay) {
            relay.budget.send_or_drop(&relay.messages, protocol::encode(message));
        }
    }

    /// A relay calls again whenever a daemon between the two has restarted.
    pub fn on_call(&self, relay: u64, stream: UnixStream) {
        if let Some(relay) = self.relays.lock().get(&relay) {
            // The caller tries again.
            let _ = relay.calls.try_send(stream);
        }
    }
}

/// Registers the relay `id`, and returns the task that serves it.
pub(crate) fn expect(shared: Arc<Shared>, id: u64) -> impl Future<Output = ()> {
    let (messages, mut queued) = queue::channel();
    let (calls, mut called) = mpsc::channel(1);
    shared.relays.relays.lock().insert(id, Relay { messages, budget: Budget::default(), calls });
    async move {
        let mut next = timeout(CALLS_WITHIN, called.recv()).await.ok().flatten();
        while let Some(stream) = next {
            next = tokio::select! {
                newer = called.recv() => newer,
                outcome = converse(&shared, stream, &mut queued) => match outcome {
                    Ok(()) => None,
                    Err(_) => timeout(CALLS_WITHIN, called.recv()).await.ok().flatten(),
                },
            };
        }
        shared.relays.relays.lock().remove(&id);
        shared.relays.flows.lock().retain(|_, flow| flow.relay != id);
    }
}

/// Succeeds when the relay has ended.
async fn converse(shared: &Shared, mut stream: UnixStream, queued: &mut queue::Receiver) -> io::Result<()> {
    stream.confirm();
    let (reader, mut writer) = stream.split();
    let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
    let write = async {
        while let Some(batch) = protocol::next_batch(queued).await
            && writer.write_all(&batch).await.is_ok()
        {}
        // The relay's last frames are still to be read.
        std::future::pending().await
    };
    let read = async {
        loop {
            match protocol::read(&mut reader).await? {
                FromRelay::Frames(frames) => shared.send_frames(frames).await,
                FromRelay::Ended => return Ok(()),
                FromRelay::Legacy(_) | FromRelay::Released => {}
            }
        }
    };
    tokio::select! {
        ended = write => ended,
        ended = read => ended,
    }
}
