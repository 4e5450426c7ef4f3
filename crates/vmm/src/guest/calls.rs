//! Matches an agent's answers with the calls that wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::{CALLS_MAX, WAIT_MS_MAX};
use guest_protocol::{Answer, Frame, Numbered, Refusal, Request, ToGuest};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::{not_here, now_us};
use crate::agent::printable;

const ANSWER_WITHIN: Duration = Duration::from_millis(WAIT_MS_MAX + 8_000);
/// A guest must not pass its refusal off as a failure of the cluster.
const GUEST_CODES: [ErrorCode; 3] = [ErrorCode::NotFound, ErrorCode::Busy, ErrorCode::OffsetOutOfRange];

#[derive(Clone)]
pub(crate) struct Calls {
    to_guest: mpsc::Sender<ToGuest>,
    pending: Arc<Mutex<Pending>>,
}

struct Pending {
    last: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Result<Answer, Refusal>>>,
}

impl Calls {
    pub(crate) fn new(to_guest: mpsc::Sender<ToGuest>) -> Calls {
        // The port may still hold answers for the previous daemon, whose numbers are lower.
        Calls { to_guest, pending: Arc::new(Mutex::new(Pending { last: now_us(), waiting: BTreeMap::new() })) }
    }

    pub(crate) async fn call(&self, body: Request) -> Result<Answer, Refusal> {
        let (reply, answer) = oneshot::channel();
        let number = {
            let pending = &mut *self.pending.lock();
            pending.waiting.retain(|_, reply| !reply.is_closed());
            if pending.waiting.len() >= CALLS_MAX {
                return Err(Refusal::new(ErrorCode::Busy, "too many calls wait for this guest"));
            }
            pending.last += 1;
            pending.waiting.insert(pending.last, reply);
            pending.last
        };
        let exchange = async {
            self.to_guest.send(Frame::Call(Numbered { number, body })).await.ok()?;
            answer.await.ok()
        };
        tokio::select! {
            biased;
            Some(answer) = exchange => answer,
            () = self.to_guest.closed() => Err(not_here()),
            () = tokio::time::sleep(ANSWER_WITHIN) => Err(Refusal::new(ErrorCode::DeadlineExceeded, "the guest agent does not answer")),
        }
    }

    /// False if nobody asked for it.
    pub(crate) fn on_answer(&self, answer: Numbered<Result<Answer, Refusal>>) -> bool {
        let body = answer.body.map_err(|Refusal { code, message }| {
            let code = if GUEST_CODES.contains(&code) { code } else { ErrorCode::FailedPrecondition };
            Refusal::new(code, printable(&message))
        });
        self.pending.lock().waiting.remove(&answer.number).is_some_and(|reply| reply.send(body).is_ok())
    }
}
