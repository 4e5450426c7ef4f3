//! `topic.consume`: reads the records of a topic, as they are or as they come.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::limits::{API_WAITS_MAX, REQUEST_DEADLINE_DEFAULT};
use base::{ErrorCode, GroupId, Millis};
use engine::ReadPartition;
use futures::future::try_join_all;
use futures::stream::select_all;
use futures::{StreamExt, TryStreamExt};
use ports::Ports;
use records::{RecordView, read_partition, visible_records};
use rpc::{Call, Example, Guard, Limits, Method, OpError, Operation, READ_ERRORS, Role, Scope, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::BatchHeader;

use super::decoding::{decode, decoded_at_once};
use super::format::Format;
use super::position::{Position, ends};
use crate::common::latest;
use crate::coordinators::offsets::{Progress, committed};
use crate::rights;

/// Bytes of records taken from a partition at once.
const READ_BYTES: u32 = 256 << 10;
/// How long a leader waits for new records before it answers.
const WAIT: Millis = Millis(5_000);
/// After an empty answer from a node that did not wait.
const PAUSE: Millis = Millis(100);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// Read only this partition.
    partition: Option<u32>,
    /// Where to begin in each partition: `earliest`, `latest`, an offset, or a time such as 2026-01-31T10:00:00Z. By default
    /// where the consumer group stands, or with the oldest record.
    from: Option<String>,
    /// Begin with this many of the last records of each partition.
    tail: Option<u32>,
    /// Continue with new records.
    #[serde(default)]
    follow: bool,
    /// End after this many records.
    limit: Option<u64>,
    /// Continue where this consumer group stands, and commit what was read. The group must not have other members.
    group: Option<String>,
    /// Which records of transactions to read.
    #[serde(default)]
    isolation: Isolation,
    /// Print records by this template. Its fields are `{partition}`, `{offset}`, `{timestamp}`, `{key}`, `{value}`,
    /// `{headers}`, `{decoded_key}` and `{decoded_value}`.
    #[schemars(length(min = 1, max = 1024))]
    format: Option<String>,
    /// Do not decode keys and values by their registered schemas.
    #[serde(default)]
    raw: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Isolation {
    /// Skip aborted transactions, and stop at the first one that is still open.
    #[default]
    ReadCommitted,
    /// Read all records.
    ReadUncommitted,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}/records");
    Operation::streaming("topic.consume", "Read the records of a topic", route, run)
        .docs(
            "Records of a partition come in their order. Avro and Protobuf with a registered schema are shown as JSON. \
             Other keys, values and headers that are not plain text are shown in base64.",
        )
        .examples(&[
            Example { command: "muster topic consume orders", says: "all records" },
            Example {
                command: "muster topic consume orders -f --tail 10",
                says: "the last 10 of each partition, then new ones",
            },
            Example {
                command: "muster topic consume orders --group nightly",
                says: "what came since the last call with this group",
            },
        ])
        .guard(Guard::Handler)
        .changes_with("group")
        .audited(&["group", "from", "tail"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .errors(ERRORS)
        .limits(Limits { concurrent: API_WAITS_MAX, ..Limits::default() })
        .positional(&["name"])
        .short(&[("follow", 'f'), ("tail", 'n')])
        .text(text)
}

/// What reading records may fail with, besides [`READ_ERRORS`].
pub(crate) const ERRORS: &[ErrorCode] = &[
    ErrorCode::FailedPrecondition,
    ErrorCode::Corrupt,
    ErrorCode::OffsetOutOfRange,
    ErrorCode::UnsupportedVersion,
    ErrorCode::DiskFull,
    ErrorCode::TooLarge,
];

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<RecordView>, OpError> {
    rights::topic(&call, Role::Viewer, &input.name)?;
    if let Some(group) = &input.group {
        // Starting elsewhere moves the group, as `group reset` does.
        let role = if input.from.is_some() || input.tail.is_some() { Role::Operator } else { Role::Viewer };
        rpc::require(&call.principal, role, group)?;
    }
    let metadata = latest(&call).await?;
    let topic = super::find(&metadata, &input.name)?;
    if input.from.is_some() && input.tail.is_some() {
        return Err(OpError::field("tail", "cannot be combined with `from`"));
    }
    let from = input.from.as_deref().map(|from| Position::parse("from", from)).transpose()?;
    let format = input.format.as_deref().map(Format::parse).transpose()?;
    let partitions = super::chosen(topic, input.partition)?;
    let stands = match &input.group {
        Some(group) => committed(&call, &metadata, group, topic).await?,
        None => Default::default(),
    };
    let begin = |(partition, group): (usize, GroupId)| {
        let (call, stands, tail) = (&call, &stands, input.tail);
        async move {
            let begins = match (from, tail, stands.get(&partition)) {
                (Some(from), ..) => from.locate(call, group).await?,
                (None, Some(tail), _) => ends(call, group, None).await?.high_watermark - i64::from(tail),
                (None, None, Some(offset)) => *offset,
                (None, None, None) => 0,
            };
            Ok::<_, OpError>((begins.max(0), ends(call, group, None).await?.high_watermark))
        }
    };
    let begins = try_join_all(partitions.iter().copied().map(begin)).await?;
    let progress = input.group.map(|group| Arc::new(Progress::new(group, topic)));
    let left = Arc::new(AtomicU64::new(input.limit.unwrap_or(u64::MAX)));
    let call = Arc::new(call);
    let streams = partitions.into_iter().zip(begins).map(|((partition, group), (next, end))| {
        let end = if input.follow { i64::MAX } else { end };
        let (call, left, progress) = (call.clone(), left.clone(), progress.clone());
        let (ready, isolation) = (VecDeque::new(), input.isolation);
        let reading = Reading {
            call,
            partition,
            group,
            isolation,
            next,
            end,
            ready,
            left,
            progress,
            committed: next,
            undecoded: VecDeque::new(),
            decodes: (!input.raw).then(|| input.name.clone()),
        };
        futures::stream::try_unfold(reading, |mut reading| async move {
            Ok(reading.next().await?.map(|record| (record, reading)))
        })
        .boxed()
    });
    let formatted = move |record| RecordView { formatted: format.as_ref().map(|it| it.render(&record)), ..record };
    Ok(select_all(streams.collect::<Vec<_>>()).map_ok(formatted).boxed())
}

/// The records at these offsets of a partition without transactions; up to `i64::MAX`, new ones as they come. It waits
/// for the next leader if this one goes away.
pub(crate) fn read_range(call: Arc<Call<Ports>>, group: GroupId, offsets: Range<i64>) -> Typed<RecordView> {
    let partition = call.context.core.metadata().partitions.get(&group).map_or(0, |it| it.partition as usize);
    let (Range { start: next, end }, left) = (offsets, Arc::new(AtomicU64::new(u64::MAX)));
    let (ready, isolation) = (VecDeque::new(), Isolation::ReadUncommitted);
    let reading = Reading {
        call,
        partition,
        group,
        isolation,
        next,
        end,
        ready,
        left,
        progress: None,
        committed: next,
        undecoded: VecDeque::new(),
        decodes: None,
    };
    futures::stream::try_unfold(reading, |mut reading| async move {
        let passing = [ErrorCode::NotLeader, ErrorCode::LeaderChanged, ErrorCode::Unreachable, ErrorCode::ShuttingDown];
        let clock = reading.call.clock.clone();
        loop {
            match reading.next().await {
                Err(error) if passing.contains(&error.code) => clock.sleep_until(clock.now().mono.plus(PAUSE)).await,
                record => return Ok(record?.map(|record| (record, reading))),
            }
        }
    })
    .boxed()
}

/// One partition.
struct Reading {
    call: Arc<Call<Ports>>,
    partition: usize,
    group: GroupId,
    isolation: Isolation,
    next: i64,
    end: i64,
    ready: VecDeque<RecordView>,
    /// The records that follow those.
    undecoded: VecDeque<(i64, stream::record::Record)>,
    /// The topic's name, if its records are decoded.
    decodes: Option<String>,
    /// Records that may still be shown, of all partitions.
    left: Arc<AtomicU64>,
    progress: Option<Arc<Progress>>,
    committed: i64,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<RecordView>, OpError> {
        loop {
            if self.ready.is_empty() && !self.undecoded.is_empty() {
                self.decode_some().await;
            }
            if let Some(record) = self.ready.pop_front() {
                let one_less = |left: u64| left.checked_sub(1);
                if self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_err() {
                    self.next = record.offset;
                    self.commit().await?;
                    return Ok(None);
                }
                self.next = record.offset + 1;
                return Ok(Some(record));
            }
            // Whoever reads on has seen what came before.
            self.commit().await?;
            if self.next >= self.end || self.left.load(Ordering::Relaxed) == 0 || !self.refill().await? {
                return Ok(None);
            }
        }
    }

    async fn decode_some(&mut self) {
        let partitions = self
            .decodes
            .as_ref()
            .and_then(|topic| Some(self.call.context.core.metadata().topics.get(topic)?.partitions.len()));
        let count =
            self.left.load(Ordering::Relaxed).clamp(1, decoded_at_once(partitions.unwrap_or(1)) as u64) as usize;
        let records: Vec<_> = self.undecoded.drain(..count.min(self.undecoded.len())).collect();
        self.ready = records.iter().map(|(offset, record)| RecordView::new(self.partition, *offset, record)).collect();
        if let Some(topic) = &self.decodes {
            let decoded = decode(&self.call, topic, &records).await;
            for (view, decoded) in self.ready.iter_mut().zip(decoded) {
                view.decoded = decoded;
            }
        }
    }

    async fn commit(&mut self) -> Result<(), OpError> {
        if let Some(progress) = self.progress.as_ref().filter(|_| self.next > self.committed) {
            progress.commit(&self.call, [(self.partition, self.next)].into()).await?;
            self.committed = self.next;
        }
        Ok(())
    }

    /// Whether there may be more.
    async fn refill(&mut self) -> Result<bool, OpError> {
        let clock = &self.call.clock;
        let asked = clock.now().mono;
        let wait_ms = (self.end == i64::MAX).then_some(WAIT.0 as u32);
        let (group, offset) = (self.group, self.next);
        let read_committed = Some(self.isolation == Isolation::ReadCommitted);
        let read = ReadPartition { wait_ms, read_committed, ..ReadPartition::at(group, offset, READ_BYTES) };
        let read = read_partition(&*self.call.context.core, asked.plus(REQUEST_DEADLINE_DEFAULT), read).await?;
        if read.batches.is_empty() {
            if clock.now().mono.since(asked) < PAUSE {
                clock.sleep_until(asked.plus(PAUSE)).await;
            }
            return Ok(self.end == i64::MAX);
        }
        let corrupt = |error: stream::BatchError| {
            let message = format!("partition {} cannot be read from offset {offset} on: {error}", self.partition);
            OpError::new(ErrorCode::Corrupt, message).hint("read on behind it with `--from`")
        };
        let mut next = self.next;
        for batch in &read.batches {
            let header = BatchHeader::parse(batch).map_err(corrupt)?;
            next = header.last_offset() + 1;
            let records = visible_records(&read, &header, batch).map_err(corrupt)?;
            self.undecoded.extend(records.into_iter().filter(|(offset, _)| (self.next..self.end).contains(offset)));
        }
        if self.undecoded.is_empty() {
            // Records that came after the call began were not shown, and must not be committed.
            self.next = next.min(self.end);
        }
        Ok(true)
    }
}

/// A key, if there is one, and the value, with what could move a terminal's cursor in base64.
fn text(record: RecordView) -> String {
    if let Some(formatted) = record.formatted {
        return formatted;
    }
    let value = record.value_text();
    let value = match value.as_deref() {
        Some("") => " ",
        Some(value) => value,
        None => "(null)",
    };
    match record.key_text() {
        Some(key) => format!("{key}\t{value}"),
        None => value.to_owned(),
    }
}
