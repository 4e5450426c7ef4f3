//! What arrives, on its way to the engine. One inbox per channel, so that bulk that waits never holds up control.

use std::sync::{Arc, OnceLock};

use base::{EndpointId, Incarnation, Mesh, NodeId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use wire::{Channel, HelloAck, JoinRequest, PeerMessage};

use crate::Inboxes;
use crate::limits::{INBOX_BYTES_MAX, INBOX_FRAMES_MAX};

/// Bytes that one unit of the inbox's budget stands for.
const UNIT_BYTES: usize = 1 << 10;

/// One thing that arrived. All but bulk messages and the gossip of a large cluster come by the control inbox.
#[derive(Debug)]
pub enum Incoming {
    /// Messages of a member, in its order.
    Peer {
        /// The member.
        from: NodeId,
        /// The channel they came by.
        channel: Channel,
        /// The messages of one frame.
        messages: Vec<PeerMessage>,
    },
    /// Messages to this member now reach it. A new incarnation is a restarted process.
    Up {
        /// The member.
        node: NodeId,
        /// Its process.
        incarnation: Incarnation,
    },
    /// They no longer do.
    Down {
        /// The member.
        node: NodeId,
    },
    /// A member refused this node, because it cannot work at the active cluster version.
    Outdated {
        /// The member.
        by: NodeId,
        /// The version that is active there.
        active: base::ClusterVersion,
    },
    /// A member refused this node, as one that is no member any more.
    Expelled {
        /// The member.
        by: NodeId,
    },
    /// A member refused this node, because it follows an older incarnation of the cluster.
    Superseded {
        /// The member.
        by: NodeId,
    },
    /// A member refused this node, because another process of it is there, or was there later.
    DuplicateProcess {
        /// The member.
        by: NodeId,
        /// The other process.
        other: Incarnation,
    },
    /// A stranger with a token asks to become a member. Dropping `reply` refuses it as busy.
    Join {
        /// What it says.
        request: Box<JoinRequest>,
        /// Who it is, proven.
        endpoint: EndpointId,
        /// Where the decision goes: `Joined` or `Refused`.
        reply: oneshot::Sender<HelloAck>,
    },
}

/// The receiving end of one channel.
#[derive(Debug)]
pub struct Inbox {
    queue: mpsc::Receiver<Item>,
}

type Item = (Incoming, Option<OwnedSemaphorePermit>);

impl Inbox {
    /// The next thing; None once the transport is gone. Safe to cancel.
    pub async fn recv(&mut self) -> Option<Incoming> {
        self.queue.recv().await.map(|(incoming, _)| incoming)
    }

    /// The next thing if it is there already.
    pub fn try_recv(&mut self) -> Option<Incoming> {
        runtime::take_ready(&mut self.queue).map(|(incoming, _)| incoming)
    }

    /// How much waits.
    #[must_use]
    #[allow(clippy::len_without_is_empty, reason = "a number for those who watch")]
    pub fn len(&self) -> usize {
        self.queue.len()
    }
}

/// The sending end, bounded in frames and in bytes.
#[derive(Clone, Debug)]
pub struct InboxSender {
    queue: mpsc::Sender<Item>,
    budget: Arc<Semaphore>,
}

/// Room in an inbox.
struct Reserved<'a> {
    place: mpsc::Permit<'a, Item>,
    bytes: Option<OwnedSemaphorePermit>,
}

/// The engine is gone.
#[derive(Debug)]
pub struct InboxGone;

/// A new inbox.
fn inbox() -> (InboxSender, Inbox) {
    let (sender, queue) = mpsc::channel(INBOX_FRAMES_MAX);
    (InboxSender { queue: sender, budget: Arc::new(Semaphore::new(INBOX_BYTES_MAX / UNIT_BYTES)) }, Inbox { queue })
}

impl InboxSender {
    /// Hands over what took `bytes` on the wire, once there is room.
    pub async fn send(&self, incoming: Incoming, bytes: usize) -> Result<(), InboxGone> {
        self.reserve(bytes).await.map(|room| room.place.send((incoming, room.bytes)))
    }

    async fn reserve(&self, bytes: usize) -> Result<Reserved<'_>, InboxGone> {
        let units = bytes.div_ceil(UNIT_BYTES).min(INBOX_BYTES_MAX / UNIT_BYTES);
        let units = u32::try_from(units).expect("the whole budget is below 2^32 units");
        let bytes = match units {
            0 => None,
            units => Some(self.budget.clone().acquire_many_owned(units).await.map_err(|_| InboxGone)?),
        };
        Ok(Reserved { place: self.queue.reserve().await.map_err(|_| InboxGone)?, bytes })
    }

    /// Hands it over if there is room now; false if not.
    pub fn try_send(&self, incoming: Incoming) -> bool {
        self.queue.try_send((incoming, None)).is_ok()
    }
}

/// Gives each engine its share of a frame's messages, in the order of the engines.
pub type Split = Box<dyn Fn(Vec<PeerMessage>) -> Vec<Vec<PeerMessage>> + Send + Sync>;

/// The inboxes of all engines of a node.
pub struct Delivery {
    first: Senders,
    others: OnceLock<(Vec<Senders>, Split)>,
}

/// The sending ends of one engine's [`Inboxes`].
struct Senders {
    control: InboxSender,
    bulk: InboxSender,
    gossip: InboxSender,
}

impl Delivery {
    /// For one engine.
    pub fn new() -> (Delivery, Inboxes) {
        let (first, inboxes) = inboxes();
        (Delivery { first, others: OnceLock::new() }, inboxes)
    }

    /// The control inbox of the first engine, which alone hears of joins and refusals.
    pub fn control(&self) -> &InboxSender {
        &self.first.control
    }

    /// See [`crate::Transport::add_engines`].
    pub fn add_engines(&self, count: usize, split: Split) -> Vec<Inboxes> {
        let (senders, inboxes) = std::iter::repeat_with(inboxes).take(count).unzip();
        if count > 0 {
            assert!(self.others.set((senders, split)).is_ok(), "engines are added once");
        }
        inboxes
    }

    fn engines(&self) -> impl Iterator<Item = &Senders> {
        std::iter::once(&self.first).chain(self.others.get().into_iter().flat_map(|(senders, _)| senders))
    }

    /// Hands over the messages of a frame of so many bytes, once there is room. If this is cancelled, no engine has any.
    pub async fn frame(
        &self,
        from: NodeId,
        mesh: Mesh,
        channel: Channel,
        messages: Vec<PeerMessage>,
        bytes: usize,
    ) -> Result<(), InboxGone> {
        let is_gossip = messages.iter().all(|message| matches!(message, PeerMessage::Gossip(_)));
        let inbox: fn(&Senders) -> &InboxSender = match channel {
            Channel::Bulk => |engine| &engine.bulk,
            Channel::Control if is_gossip && mesh == Mesh::Sparse => |engine| &engine.gossip,
            Channel::Control => |engine| &engine.control,
        };
        let Some((_, split)) = self.others.get() else {
            return inbox(&self.first).send(Incoming::Peer { from, channel, messages }, bytes).await;
        };
        let shares = match <[_; 1]>::try_from(split(messages)) {
            Ok([messages]) => return inbox(&self.first).send(Incoming::Peer { from, channel, messages }, bytes).await,
            Err(shares) => shares,
        };
        let shares = self.engines().map(inbox).zip(shares).filter(|(_, messages)| !messages.is_empty());
        send_all(shares.map(|(inbox, messages)| (inbox, Incoming::Peer { from, channel, messages })).collect(), bytes)
            .await
    }

    /// Tells every engine, once there is room. If this is cancelled, it has told none.
    pub async fn to_all(&self, incoming: impl Fn() -> Incoming) -> Result<(), InboxGone> {
        send_all(self.engines().map(|engine| (&engine.control, incoming())).collect(), 0).await
    }
}

/// Each share counts with the whole frame's size, because it may keep all of it in memory.
async fn send_all(shares: Vec<(&InboxSender, Incoming)>, bytes: usize) -> Result<(), InboxGone> {
    let mut reserved = Vec::with_capacity(shares.len());
    // Always in the order of the engines, so that two senders cannot wait for each other.
    for (inbox, incoming) in shares {
        reserved.push((inbox.reserve(bytes).await?, incoming));
    }
    reserved.into_iter().for_each(|(room, incoming)| room.place.send((incoming, room.bytes)));
    Ok(())
}

fn inboxes() -> (Senders, Inboxes) {
    let (to_control, control) = inbox();
    let (to_bulk, bulk) = inbox();
    let (to_gossip, gossip) = inbox();
    (Senders { control: to_control, bulk: to_bulk, gossip: to_gossip }, Inboxes { control, bulk, gossip })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_frame_reaches_all_of_its_engines_or_none() {
        let (delivery, mut first) = Delivery::new();
        let to_both = |messages: Vec<PeerMessage>| vec![messages.clone(), messages];
        let mut second = delivery.add_engines(1, Box::new(to_both)).remove(0);
        let frame = || {
            let messages = vec![PeerMessage::Gossip(wire::Gossip::default())];
            delivery.frame(NodeId(2), Mesh::Full, Channel::Bulk, messages, INBOX_BYTES_MAX)
        };
        frame().await.expect("room");
        assert!(first.bulk.try_recv().is_some());
        tokio::select! { biased; _ = frame() => panic!("the second inbox is full"), () = async {} => {} }
        assert!(first.bulk.try_recv().is_none(), "it would come twice when the frame is sent again");
        assert!(second.bulk.try_recv().is_some());
        frame().await.expect("the cancelled frame takes no room");
        assert_eq!([first.bulk.len(), second.bulk.len(), first.control.len()], [1, 1, 0]);
    }

    #[tokio::test]
    async fn bytes_waiting_are_bounded() {
        let (sender, mut inbox) = inbox();
        let down = |node| Incoming::Down { node: NodeId(node) };
        sender.send(down(1), INBOX_BYTES_MAX / 2 + 1).await.expect("room");
        let second = sender.send(down(2), INBOX_BYTES_MAX / 2 + 1);
        tokio::pin!(second);
        tokio::select! { biased; _ = &mut second => panic!("there is no room"), () = async {} => {} }
        assert!(matches!(inbox.recv().await, Some(Incoming::Down { node: NodeId(1) })));
        second.await.expect("room again");
        // More than the whole budget passes alone instead of never.
        assert!(matches!(inbox.recv().await, Some(Incoming::Down { node: NodeId(2) })));
        sender.send(down(3), usize::MAX).await.expect("room");
        assert!(inbox.try_recv().is_some() && inbox.try_recv().is_none());
    }

    #[tokio::test]
    async fn only_mere_gossip_of_a_large_cluster_waits_for_a_tick() {
        let (delivery, inboxes) = Delivery::new();
        let gossip = PeerMessage::Gossip(wire::Gossip::default());
        let answer = PeerMessage::ForwardReply(wire::ForwardReply { id: 1, body: Default::default() });
        let frames = [
            (Mesh::Full, vec![gossip.clone()], [1, 0]),
            (Mesh::Sparse, vec![gossip.clone(), answer], [2, 0]),
            (Mesh::Sparse, vec![gossip], [2, 1]),
        ];
        for (mesh, messages, waiting) in frames {
            delivery.frame(NodeId(2), mesh, Channel::Control, messages, 1).await.expect("room");
            assert_eq!([inboxes.control.len(), inboxes.gossip.len()], waiting);
        }
    }
}
