//! Streams between the workers of two nodes. A stream stalls while their link is blocked, and breaks with their connection.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use base::NodeId;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use workers::Stream;

/// The bytes that one direction of a stream holds.
const BUFFER_BYTES: usize = 256 << 10;

/// A connection of the simulated network.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct LinkState {
    pub session: u64,
    /// Frames pass in both directions.
    pub passes: bool,
}

/// The connections between processes, and the streams on them.
#[derive(Default)]
pub struct Links {
    current: BTreeMap<(NodeId, NodeId), LinkState>,
    gates: Vec<Arc<Mutex<Gate>>>,
}

/// Decides whether both ends of one stream can go on.
struct Gate {
    nodes: (NodeId, NodeId),
    /// `None` once the connection has broken.
    link: Option<LinkState>,
    waiting: Vec<Waker>,
}

impl Links {
    pub fn update(&mut self, current: BTreeMap<(NodeId, NodeId), LinkState>) {
        self.gates.retain(|gate| Arc::strong_count(gate) > 1);
        for gate in &self.gates {
            let mut gate = gate.lock();
            let Some(before) = gate.link else { continue };
            gate.link = current.get(&gate.nodes).copied().filter(|link| link.session == before.session);
            if gate.link != Some(before) {
                gate.waiting.drain(..).for_each(Waker::wake);
            }
        }
        self.current = current;
    }

    /// Both ends of a new stream, if the nodes are connected.
    pub fn open_stream(&mut self, from: NodeId, to: NodeId) -> Option<[Stream; 2]> {
        let link = *self.current.get(&(from, to))?;
        let gate = Arc::new(Mutex::new(Gate { nodes: (from, to), link: Some(link), waiting: Vec::new() }));
        self.gates.push(gate.clone());
        let pipes: [DuplexStream; 2] = tokio::io::duplex(BUFFER_BYTES).into();
        Some(pipes.map(|pipe| Box::new(End { pipe, gate: gate.clone() }) as Stream))
    }
}

struct End {
    pipe: DuplexStream,
    gate: Arc<Mutex<Gate>>,
}

impl End {
    fn poll_gate(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        let mut gate = self.gate.lock();
        if !gate.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            gate.waiting.push(context.waker().clone());
        }
        match gate.link {
            None => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            Some(link) if link.passes => Poll::Ready(Ok(())),
            Some(_) => Poll::Pending,
        }
    }
}

impl AsyncRead for End {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_gate(context))?;
        Pin::new(&mut self.pipe).poll_read(context, buffer)
    }
}

impl AsyncWrite for End {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_gate(context))?;
        Pin::new(&mut self.pipe).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(context)
    }
}
