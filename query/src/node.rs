//! The connection to the node, which is the socket on standard input. The process ends with it.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::exit;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use datafusion::error::Result;
use futures::channel::oneshot;
use parking_lot::Mutex;
use query_protocol::{Answer, Error, FromEngine, Output, Question, Reply, Start, frame_head, frame_lengths};
use serde::de::DeserializeOwned;

use crate::error::external;

const LAST_WORDS_WITHIN: Duration = Duration::from_millis(100);

static SOCKET: OnceLock<Mutex<UnixStream>> = OnceLock::new();
static WAITING: Mutex<BTreeMap<u64, oneshot::Sender<(Reply, Bytes)>>> = Mutex::new(BTreeMap::new());
static QUESTIONS: AtomicU64 = AtomicU64::new(0);

pub fn connect() -> io::Result<Start> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut replies = socket.try_clone()?;
    SOCKET.get_or_init(|| Mutex::new(socket));
    let (start, _) = read(&mut replies)?;
    std::thread::spawn(move || {
        while let Ok((reply, body)) = read::<Reply>(&mut replies) {
            if let Some(waiting) = WAITING.lock().remove(&reply.id) {
                drop(waiting.send((reply, body)));
            }
        }
        exit(1)
    });
    Ok(start)
}

fn read<T: DeserializeOwned>(socket: &mut UnixStream) -> io::Result<(T, Bytes)> {
    let mut lengths = [0; 8];
    socket.read_exact(&mut lengths)?;
    let (message_bytes, body_bytes) = frame_lengths(lengths);
    let mut frame = vec![0; message_bytes + body_bytes];
    socket.read_exact(&mut frame)?;
    Ok((serde_json::from_slice(&frame[..message_bytes])?, Bytes::from(frame).slice(message_bytes..)))
}

fn send(message: &FromEngine, body: &[u8]) {
    let frame = [&frame_head(message, body.len()), body].concat();
    if SOCKET.get().expect("it is connected first").lock().write_all(&frame).is_err() {
        exit(1)
    }
}

/// The question leaves at once, so that the node works while the caller does.
pub fn ask(question: Question) -> impl Future<Output = Result<(Answer, Bytes)>> + Send + 'static {
    let id = QUESTIONS.fetch_add(1, Ordering::Relaxed);
    let (sender, receiver) = oneshot::channel();
    WAITING.lock().insert(id, sender);
    send(&FromEngine::Ask { id, question }, &[]);
    async {
        let (reply, body) = receiver.await.map_err(external)?;
        Ok((reply.answer.map_err(external)?, body))
    }
}

pub fn wrong_answer<T>() -> Result<T> {
    datafusion::common::internal_err!("the node has answered another question")
}

fn send_output(output: &Output, is_last: bool) {
    send(&FromEngine::Output { is_last }, &serde_json::to_vec(output).expect("it has only texts and numbers"));
}

/// Blocks while the caller of the query does not read.
pub fn emit(output: &Output) {
    send_output(output, false);
}

pub fn finish(output: &Output) -> ! {
    send_output(output, true);
    exit(0)
}

pub fn fail(error: Error) -> ! {
    finish(&Output::Failed(error))
}

/// Does not wait for a caller that has stopped reading.
pub fn fail_at_once(error: Error) -> ! {
    std::thread::spawn(|| fail(error));
    std::thread::park_timeout(LAST_WORDS_WITHIN);
    exit(1)
}
