//! Runs queries in the query engine, and keeps the columns and text indexes of the topics whose keeper this node is.

mod answers;
mod log;
mod upkeep;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use auth::{Identity, Principal};
use base::{ErrorCode, GroupId, Millis, NodeId};
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{FutureExt, SinkExt, StreamExt};
use parking_lot::Mutex;
use ports::{HostCall, RunQuery};
use query_protocol::limits::{
    FRAME_BYTES_MAX, QUERIES_RUNNING_MAX, QUERY_STALL_MAX, QUERY_WAIT_MAX, SHORT_QUERIES_RUNNING_MAX,
    SHORT_QUERY_TIME_MAX,
};
use query_protocol::parts::{Kind, Part};
use query_protocol::{FromEngine, Job, Objects, Output, Progress, Question, Reply, Start, frame_head, frame_lengths};
use rpc::OpError;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, Semaphore};

use self::answers::Answers;
use crate::context::race;
use crate::services::{read_frame, write_answer};
use crate::{Context, Failure, Result, Services, Stream};

const QUESTIONS_AT_ONCE: usize = 16;
const WAITING_REPORT_INTERVAL: Millis = Millis(500);

/// The query engine and its files on this host.
#[async_trait]
pub trait Engine: Send + Sync {
    /// Starts a process for one job. It ends when the stream is dropped.
    async fn start(&self) -> Result<Stream>;
    /// A registered schema in the form that the engine reads.
    fn schema(&self, store: &metadata::schemas::Store, id: u32) -> Option<Vec<u8>>;
    /// One page of a system table, or without a caller only its schema.
    async fn objects(
        &self,
        caller: Option<&Principal>,
        table: &str,
        after: Option<String>,
    ) -> std::result::Result<Objects, OpError>;
    /// Between two looks at the topics with files.
    fn upkeep_interval(&self) -> Millis;
    async fn parts(&self) -> Result<Parts>;
    async fn part_bytes(&self, group: GroupId, part: Part) -> u64;
    async fn remove_part(&self, group: GroupId, part: Part) -> Result<()>;
    /// Removes everything that is no finished part.
    async fn remove_drafts(&self) -> Result<()>;
    async fn free_bytes(&self) -> Result<u64>;
}

pub type Parts = BTreeMap<GroupId, Vec<Part>>;

/// The outputs that are held back for a query without a turn. One with more has to wait.
const SHORT_OUTPUTS_MAX: usize = 32;

/// How the wait of a query has ended.
enum Admitted<'a> {
    Turn(Option<tokio::sync::SemaphorePermit<'a>>),
    /// It was a short one, and these are its outputs.
    Finished {
        earlier: Vec<String>,
        last: Result<String>,
    },
}

struct Queries {
    context: Context,
    engine: Arc<dyn Engine>,
    turns: Semaphore,
    short_turns: Semaphore,
    turn_wanted: Notify,
    /// The last build's failure.
    problems: Mutex<BTreeMap<(GroupId, Kind), upkeep::Problem>>,
}

/// Serves queries from now on. The result keeps the files up to date, and never ends.
pub fn serve(services: &Services, engine: Arc<dyn Engine>) -> BoxFuture<'static, ()> {
    let turns = Semaphore::new(QUERIES_RUNNING_MAX);
    let queries = Arc::new(Queries {
        context: services.context.clone(),
        engine,
        turns,
        short_turns: Semaphore::new(SHORT_QUERIES_RUNNING_MAX),
        turn_wanted: Notify::new(),
        problems: Mutex::default(),
    });
    services.serve_with(&queries, RunQuery::SERVICE, Queries::on_request);
    services.answer_with(&queries, Queries::report);
    Box::pin(async move { race(queries.keep_pruning(), queries.keep_building()).await })
}

impl Queries {
    async fn on_request(self: Arc<Self>, _: NodeId, mut caller: Stream) -> io::Result<()> {
        let request = read_frame(&mut caller).await?;
        let (outputs, mut queue) = mpsc::channel(1);
        // Only this half writes, so that the time limit never cuts a frame.
        let forward = async {
            while let Some(json) = queue.next().await {
                write_answer(&mut caller, Ok(json)).await?;
            }
            io::Result::Ok(())
        };
        let run = async { Ok(self.run_request(&request, outputs).await) };
        let (outcome, ()) = futures::future::try_join(run, forward).await?;
        write_answer(&mut caller, outcome).await?;
        caller.shutdown().await
    }

    async fn run_request(&self, request: &[u8], mut outputs: mpsc::Sender<String>) -> Result<String> {
        let RunQuery { job, user, grants, time_ms } = ports::decode_message(request)?;
        let job = serde_json::from_str(&job)
            .map_err(|_| Failure::new(ErrorCode::UnsupportedVersion, "this node does not know such a query"))?;
        // The node that took the call ends it if the login is revoked.
        let caller = Principal { name: user, identity: Identity::Local, grants };
        let turn = async { Admitted::Turn(self.turns.acquire().await.ok()) };
        let admitted = match self.turns.try_acquire() {
            Ok(turn) => Some(Admitted::Turn(Some(turn))),
            Err(_) => {
                let report_waiting = async {
                    loop {
                        self.context.sleep(WAITING_REPORT_INTERVAL).await;
                        self.turn_wanted.notify_waiters();
                        let _ = outputs.try_send(serde_json::json!(Output::Progress(Progress::default())).to_string());
                    }
                };
                // Each race doubles the size of a future, and that of a query is large.
                let either = race(turn, Box::pin(self.try_as_short(&job, &caller, Millis(time_ms))));
                self.context.timeout(QUERY_WAIT_MAX, race(either, report_waiting)).await
            }
        };
        match admitted {
            Some(Admitted::Turn(_turn)) => self.run(job, caller, Millis(time_ms), Some(outputs)).await,
            Some(Admitted::Finished { earlier, last }) => {
                for output in earlier {
                    // Only a caller that has left takes none.
                    let _ = futures::SinkExt::send(&mut outputs, output).await;
                }
                last
            }
            None => Err(Failure::new(
                ErrorCode::Busy,
                format!("the node is running {QUERIES_RUNNING_MAX} queries, which is its limit"),
            )),
        }
    }

    /// Runs a query without a turn, and never returns if it is not a short one. Its outputs are held back, so that it can start over.
    async fn try_as_short(&self, job: &Job, caller: &Principal, time: Millis) -> Admitted<'_> {
        if matches!(job, Job::Sql(_))
            && let Ok(_turn) = self.short_turns.acquire().await
        {
            let (outputs, held) = mpsc::channel(SHORT_OUTPUTS_MAX);
            let running = self.run(job.clone(), caller.clone(), time, Some(outputs));
            if let Some(last) = self.context.timeout(SHORT_QUERY_TIME_MAX, running).await {
                return Admitted::Finished { earlier: held.collect().await, last };
            }
        }
        std::future::pending().await
    }

    /// Returns the last output, and sends the others to `outputs`.
    async fn run(
        &self,
        job: Job,
        caller: Principal,
        time: Millis,
        outputs: Option<mpsc::Sender<String>>,
    ) -> Result<String> {
        let work = async {
            let start = frame_head(&Start { job, user: caller.name.clone() }, 0);
            let (from_engine, mut to_engine) = tokio::io::split(self.engine.start().await?);
            to_engine.write_all(&start).await.map_err(|_| engine_died())?;
            let (questions, asked) = mpsc::channel(QUESTIONS_AT_ONCE);
            let answer = async {
                let answers = Answers::new(self, caller).await?;
                // If the engine has ended, its last output tells why.
                let _ = reply(&answers, asked, to_engine).await;
                pending().await
            };
            race(self.listen(from_engine, questions, outputs), answer).await
        };
        self.context.timeout(time, work).await.unwrap_or_else(|| {
            let message = format!(
                "the query took longer than its limit of {}; see `--timeout`, or statement_timeout",
                rpc::human::duration(time.0)
            );
            Err(Failure::new(ErrorCode::DeadlineExceeded, message))
        })
    }

    async fn listen(
        &self,
        mut engine: impl AsyncRead + Unpin,
        mut questions: mpsc::Sender<(u64, Question)>,
        mut outputs: Option<mpsc::Sender<String>>,
    ) -> Result<String> {
        loop {
            match read_message(&mut engine).await.map_err(|_| engine_died())? {
                (FromEngine::Ask { id, question }, _) => drop(questions.send((id, question)).await),
                (FromEngine::Output { is_last }, body) => {
                    let json = String::from_utf8(body).map_err(|_| engine_died())?;
                    if is_last {
                        return Ok(json);
                    }
                    if let Some(outputs) = &mut outputs {
                        race(outputs.send(json).map(|_| Ok(())), self.stalled()).await?;
                    }
                }
            }
        }
    }

    /// Fails once a caller that does not read has kept another query waiting.
    async fn stalled(&self) -> Result<()> {
        self.context.sleep(QUERY_STALL_MAX).await;
        self.turn_wanted.notified().await;
        Err(Failure::new(
            ErrorCode::Busy,
            "the query was ended, because its result was not being read while other queries waited",
        ))
    }
}

async fn reply(
    answers: &Answers<'_>,
    asked: mpsc::Receiver<(u64, Question)>,
    mut engine: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let answer = |(id, question)| async move {
        let mut body = Vec::new();
        (Reply { id, answer: answers.answer(question, &mut body).await }, body)
    };
    let mut replies = asked.map(answer).buffer_unordered(QUESTIONS_AT_ONCE);
    while let Some((reply, body)) = replies.next().await {
        let head = frame_head(&reply, body.iter().map(bytes::Bytes::len).sum());
        let mut slices: Vec<_> =
            [&head[..]].into_iter().chain(body.iter().map(|it| &it[..])).map(io::IoSlice::new).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match engine.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => io::IoSlice::advance_slices(&mut rest, written),
            }
        }
    }
    Ok(())
}

/// Reads one frame of the engine's protocol.
///
/// # Errors
/// The stream ends, or holds no such frame.
pub async fn read_message<T: serde::de::DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
) -> io::Result<(T, Vec<u8>)> {
    let (message_bytes, body_bytes) = frame_lengths(from.read_u64().await?.to_be_bytes());
    if message_bytes.max(body_bytes) > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; message_bytes + body_bytes];
    from.read_exact(&mut message).await?;
    let body = message.split_off(message_bytes);
    Ok((serde_json::from_slice(&message)?, body))
}

fn engine_died() -> Failure {
    Failure::new(
        ErrorCode::TooLarge,
        "the query's process has died: the query or its data is nested too deeply, or the host ran out of memory",
    )
}
