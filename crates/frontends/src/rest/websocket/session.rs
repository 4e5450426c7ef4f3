//! The calls of one WebSocket.
//!
//! Each call is a task. A stream sends only as many items as its caller has given it credit for: browsers read a
//! WebSocket without back pressure, and one slow reader must not hold up the others.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use base::{ErrorCode, Millis};
use futures::{SinkExt, StreamExt};
use rpc::{Credentials, Invocation, OpError, Output, Pipeline};
use runtime::idle::Activity;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_websockets::{CloseCode, Limits, Message, ServerBuilder};

use crate::limits::{API_WEBSOCKET_MESSAGE_BYTES_MAX, API_WEBSOCKET_SILENCE_MAX, API_WEBSOCKET_WINDOW};
use crate::rest::waits::Waits;
use tls::Duplex;

const SILENCE_MAX: Duration = Duration::from_millis(API_WEBSOCKET_SILENCE_MAX.0);

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
enum Request {
    Call {
        id: u64,
        operation: String,
        #[serde(default)]
        input: Map<String, Value>,
        deadline_ms: Option<NonZeroU64>,
        idempotency_key: Option<String>,
    },
    Credit {
        id: u64,
        items: u64,
    },
    Cancel {
        id: u64,
    },
}

pub(super) struct Caller<C> {
    pub pipeline: Arc<Pipeline<C>>,
    pub credentials: Credentials,
    pub waits: Waits,
    /// For the calls of all WebSockets of the listener.
    pub places: Arc<Semaphore>,
}

struct Running {
    task: AbortHandle,
    /// How many items it may send in all.
    credit: watch::Sender<u64>,
}

struct Answer {
    id: u64,
    last: bool,
    message: Message,
}

struct Session<C> {
    caller: Caller<C>,
    running: BTreeMap<u64, Running>,
    tasks: JoinSet<()>,
    answers: mpsc::Sender<Answer>,
    /// Ids must rise, so that a late answer to a cancelled call is never taken for that of another.
    last_id: Option<u64>,
}

/// Serves until the client leaves or falls silent, or until the server stops and the last call has ended.
pub(super) async fn serve<C: Send + Sync + 'static>(stream: impl Duplex, caller: Caller<C>, activity: Arc<Activity>) {
    let limits = Limits::default().max_payload_len(Some(API_WEBSOCKET_MESSAGE_BYTES_MAX));
    let mut socket = ServerBuilder::new().limits(limits).serve(stream);
    let ((answers, mut answered), mut waits) = (mpsc::channel(1), caller.waits.clone());
    let mut session = Session { caller, running: BTreeMap::new(), tasks: JoinSet::new(), answers, last_id: None };
    let mut heard = Instant::now();
    loop {
        let busy = (!session.running.is_empty()).then(|| activity.busy());
        let reply = tokio::select! {
            received = timeout_at(heard + SILENCE_MAX, socket.next()) => {
                let Ok(Some(Ok(message))) = received else { break };
                heard = Instant::now();
                session.on_message(&message)
            }
            Some(answer) = answered.recv() => session.on_answer(answer),
            Some(_) = session.tasks.join_next() => None,
            () = waits.server_stops(), if busy.is_none() => Some(Message::close(Some(CloseCode::GOING_AWAY), "")),
        };
        drop(busy);
        let closing = reply.as_ref().is_some_and(Message::is_close);
        // Flushing after every message keeps pongs from piling up for a client that does not read.
        let written = match reply {
            Some(reply) => timeout(SILENCE_MAX, socket.send(reply)).await,
            None => timeout(SILENCE_MAX, socket.flush()).await,
        };
        if closing || !matches!(written, Ok(Ok(()))) {
            break;
        }
    }
}

impl<C: Send + Sync + 'static> Session<C> {
    /// Returns what to reply at once.
    fn on_message(&mut self, message: &Message) -> Option<Message> {
        if !message.is_text() && !message.is_binary() {
            return None;
        }
        let close = |reason| Some(Message::close(Some(CloseCode::POLICY_VIOLATION), reason));
        match serde_json::from_slice(message.as_payload()) {
            Err(_) => return close("expected JSON with the fields of the type call, credit or cancel"),
            Ok(Request::Call { id, .. }) if Some(id) <= self.last_id => return close("the ids of calls must rise"),
            Ok(Request::Call { id, operation, input, deadline_ms, idempotency_key }) => {
                self.last_id = Some(id);
                let (credentials, input) = (self.caller.credentials.clone(), input.into());
                let deadline = deadline_ms.map(|ms| Millis(ms.get()));
                let invocation =
                    Invocation { frontend: "rest", operation, credentials, deadline, idempotency_key, input };
                return self.start(id, invocation).err().map(|error| ending(id, Err(error)));
            }
            Ok(Request::Credit { id, items }) => {
                self.running.get(&id)?.credit.send_modify(|credit| *credit = credit.saturating_add(items));
            }
            Ok(Request::Cancel { id }) => self.running.remove(&id)?.task.abort(),
        }
        None
    }

    fn on_answer(&mut self, Answer { id, last, message }: Answer) -> Option<Message> {
        let wanted = if last { self.running.remove(&id).is_some() } else { self.running.contains_key(&id) };
        wanted.then_some(message)
    }

    fn start(&mut self, id: u64, invocation: Invocation) -> Result<(), OpError> {
        let place = self.caller.places.clone().try_acquire_owned().map_err(|_| {
            OpError::new(ErrorCode::Busy, "this node has too many calls on WebSockets").hint("use another node")
        })?;
        let (pipeline, waits, answers) =
            (self.caller.pipeline.clone(), self.caller.waits.clone(), self.answers.clone());
        let (credit, granted) = watch::channel(API_WEBSOCKET_WINDOW);
        let task = self.tasks.spawn(async move {
            let ended =
                async { deliver(id, waits.invoke(&pipeline, invocation).await?, granted, &answers).await }.await;
            // If the session is gone, so is the caller.
            let _ = answers.send(Answer { id, last: true, message: ending(id, ended) }).await;
            drop(place);
        });
        self.running.insert(id, Running { task, credit });
        Ok(())
    }
}

async fn deliver(
    id: u64,
    output: Output,
    mut credit: watch::Receiver<u64>,
    answers: &mpsc::Sender<Answer>,
) -> Result<(), OpError> {
    let mut items = match output {
        Output::Value(value) => futures::stream::iter([Ok(value)]).boxed(),
        Output::Stream(items) => items,
    };
    let mut sent = 0;
    while let Some(item) = items.next().await {
        let item = item?;
        let answer = Answer { id, last: false, message: Message::text(format!(r#"{{"id":{id},"output":{item}}}"#)) };
        drop(item);
        if credit.wait_for(|credit| sent < *credit).await.is_err() || answers.send(answer).await.is_err() {
            break;
        }
        sent += 1;
    }
    Ok(())
}

fn ending(id: u64, ended: Result<(), OpError>) -> Message {
    let message = match ended {
        Ok(()) => json!({ "id": id, "end": true }),
        Err(error) => json!({ "id": id, "error": error }),
    };
    Message::text(message.to_string())
}
