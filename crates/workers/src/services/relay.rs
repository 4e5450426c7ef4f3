//! Questions to distant nodes of a large cluster go through a voter.
//!
//! A learner is connected to few nodes. If it asked all others directly, one `status` would cost hundreds of handshakes, and a
//! monitor behind a load balancer would rebuild the full mesh. The voters of `__meta` are connected to every node anyway.
//!
//! A voter that hangs must not make all nodes look dead. So it sends empty frames while it waits for an answer, and the learner
//! also asks the next voter when the first falls silent. Only questions are relayed, because they may then arrive twice.

use std::cmp::Reverse;
use std::io;
use std::pin::pin;

use base::limits::REQUEST_DEADLINE_MAX;
use base::{ErrorCode, Millis, Mono, NodeId};
use bytes::Bytes;
use engine::{Outcome, Reply, Request, RequestError, Target};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};
use ports::decode_message;
use tokio::io::AsyncWriteExt;

use super::{Services, Stream, read_frame, unreachable, write_frame};
use crate::Failure;
use crate::context::race;

pub(super) const SERVICE: &str = "relay";
/// A voter sends an empty frame so often while it waits.
const KEEP_ALIVE: Millis = Millis(300);
/// After this silence of a voter, the next one is asked too. It doubles with each, because all of them may be merely slow.
const SILENCE_MIN: Millis = Millis(600);

type Answer = Result<Vec<u8>, RequestError>;

#[derive(Clone, Encode, Decode)]
pub(super) enum Question {
    /// The name of a service, and the encoded call.
    #[n(0)]
    Host(#[n(0)] String, #[cbor(n(1), with = "wire::blob")] Bytes),
    #[n(1)]
    Status,
    #[n(2)]
    Tasks,
    #[n(3)]
    ConsensusStats(#[n(0)] u32),
}

#[derive(Encode, Decode)]
struct Relayed {
    #[n(0)]
    node: NodeId,
    #[n(1)]
    question: Question,
    #[n(2)]
    within: Millis,
}

impl Services {
    /// Sends a request to the core of `node`, through a voter if that saves a connection.
    pub fn ask_core(&self, node: NodeId, deadline: Mono, request: Request) -> BoxFuture<'static, Outcome> {
        let relayed = self.ask_distant_core(node, deadline, &request);
        relayed.unwrap_or_else(|| self.context.core.request(Target::Node(node), deadline, request))
    }

    pub(super) fn ask_distant_core(
        &self,
        node: NodeId,
        deadline: Mono,
        request: &Request,
    ) -> Option<BoxFuture<'static, Outcome>> {
        let question = match request {
            Request::Status => Question::Status,
            Request::Tasks => Question::Tasks,
            Request::ConsensusStats { listed_max } => Question::ConsensusStats(*listed_max),
            _ => return None,
        };
        let voters = self.relays_for(node)?;
        let services = self.clone();
        Some(Box::pin(async move { Reply::from_bytes(&services.ask_through(voters, node, question, deadline).await?) }))
    }

    /// The voters to try, beginning with the one that has answered last. `None` if the node is to be asked directly.
    pub(super) fn relays_for(&self, node: NodeId) -> Option<Vec<NodeId>> {
        let mut voters = self.context.node.relays_for(node);
        voters.retain(|voter| self.context.is_up(*voter));
        if voters.is_empty() || node == self.context.me() {
            return None;
        }
        let first = self.context.me().0 as usize % voters.len();
        voters.rotate_left(first);
        let heard = self.relays_heard.lock();
        voters.sort_by_key(|voter| Reverse(heard.get(voter)));
        Some(voters)
    }

    pub(super) async fn ask_through(
        &self,
        voters: Vec<NodeId>,
        node: NodeId,
        question: Question,
        deadline: Mono,
    ) -> Answer {
        // If no voter has heard the node lately, the word of one is enough.
        let is_final = |answer: &Answer| {
            !matches!(answer, Err(error) if error.code == ErrorCode::Unreachable) || !self.context.is_up(node)
        };
        let attempts = async {
            let mut asked = FuturesUnordered::new();
            let mut silence = SILENCE_MIN;
            for voter in voters {
                let within = deadline.since(self.context.now().mono);
                asked.push(self.ask_voter(voter, Relayed { node, question: question.clone(), within }));
                match race(asked.next(), self.until_silent(voter, silence).map(|()| None)).await {
                    Some(answer) if is_final(&answer) => return answer,
                    Some(_) => {}
                    None => silence = Millis(2 * silence.0),
                }
            }
            while let Some(answer) = asked.next().await {
                if is_final(&answer) {
                    return answer;
                }
            }
            Err(self.unheard(node))
        };
        self.within(node, deadline, attempts).await
    }

    async fn ask_voter(&self, voter: NodeId, relayed: Relayed) -> Answer {
        let exchange = async {
            let mut stream = self.send_request(voter, SERVICE, &wire::encode(&relayed)).await?;
            loop {
                let frame = read_frame(&mut stream).await?;
                self.relays_heard.lock().insert(voter, self.context.now().mono);
                if !frame.is_empty() {
                    return io::Result::Ok(frame);
                }
            }
        };
        let frame = exchange.await.map_err(|error| unreachable(&self.context.name_of(relayed.node), &error))?;
        decode_message::<Result<ByteVec, RequestError>>(&frame)?.map(Vec::from)
    }

    /// Frames for other questions count too: a voter that works through hundreds is not silent.
    async fn until_silent(&self, voter: NodeId, silence: Millis) {
        let mut since = self.context.now().mono;
        loop {
            self.context.clock.sleep_until(since.plus(silence)).await;
            match self.relays_heard.lock().get(&voter) {
                Some(heard) if *heard > since => since = *heard,
                _ => return,
            }
        }
    }

    /// The voter's side. It asks the node directly, so no question can circle.
    pub(super) async fn relay(self, mut stream: Stream) -> io::Result<()> {
        let request = read_frame(&mut stream).await?;
        let mut answer = pin!(async { self.pass_on(decode_message(&request)?).await });
        loop {
            if let Some(answer) = self.context.timeout(KEEP_ALIVE, answer.as_mut()).await {
                write_frame(&mut stream, &wire::encode(&answer.map(ByteVec::from))).await?;
                return stream.shutdown().await;
            }
            write_frame(&mut stream, &[]).await?;
        }
    }

    async fn pass_on(&self, Relayed { node, question, within }: Relayed) -> Answer {
        if !self.context.is_up(node) {
            return Err(self.unheard(node));
        }
        let deadline = self.context.deadline(within.min(REQUEST_DEADLINE_MAX));
        let request = match question {
            Question::Host(service, call) => return self.call_directly(node, &service, &call, deadline).await,
            Question::Status => Request::Status,
            Question::Tasks => Request::Tasks,
            Question::ConsensusStats(listed_max) => Request::ConsensusStats { listed_max },
        };
        match self.context.core.request(Target::Node(node), deadline, request).await {
            Ok(reply) => Ok(reply.to_bytes().into()),
            // That is how the core reports a lost connection.
            Err(error) if error.code == ErrorCode::LeaderChanged => Err(self.unheard(node)),
            Err(error) => Err(error),
        }
    }

    fn unheard(&self, node: NodeId) -> RequestError {
        Failure::new(ErrorCode::Unreachable, format!("node {} does not answer", self.context.name_of(node))).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_encoded_as_released_nodes_expect() {
        let encoded = |question| wire::encode(&Relayed { node: NodeId(7), question, within: Millis(9) });
        let host = Question::Host("a".into(), Bytes::from_static(&[8]));
        assert_eq!(encoded(host)[..], [1, 0x83, 7, 0x82, 0, 0x82, 0x61, b'a', 0x41, 8, 9]);
        assert_eq!(encoded(Question::Status)[..], [1, 0x83, 7, 0x82, 1, 0x80, 9]);
        assert_eq!(encoded(Question::Tasks)[..], [1, 0x83, 7, 0x82, 2, 0x80, 9]);
        assert_eq!(encoded(Question::ConsensusStats(8))[..], [1, 0x83, 7, 0x82, 3, 0x81, 8, 9]);
    }
}
