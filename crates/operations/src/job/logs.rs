//! `job.logs`: the output of a job's attempts. They share one topic, whose headers tell them apart.

use std::collections::VecDeque;

use base::limits::{CLOCK_TOLERANCE, REQUEST_DEADLINE_DEFAULT};
use base::{ErrorCode, GroupId};
use engine::ReadPartition;
use futures::StreamExt;
use futures::stream::try_unfold;
use metadata::console_topic;
use ports::{ConsoleLine, Ports, unexpected};
use records::read_partition;
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::Record;
use stream::record::decode_batch;

use crate::common::latest;
use crate::topic::position::ends;

const READ_BYTES: u32 = 1 << 20;
const WAIT_MS: u32 = 250;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// The run's number; by default the latest, or all for a job with `each`.
    run: Option<u64>,
    /// Show all runs.
    #[serde(default)]
    all: bool,
    /// Show only the task with this index.
    index: Option<u64>,
    /// Continue with new lines until the run has ended.
    #[serde(default)]
    follow: bool,
    /// Begin with this many of the last lines.
    #[schemars(range(max = 10_000))]
    tail: Option<u32>,
}

/// A line of an attempt's output.
#[derive(Serialize, Deserialize, JsonSchema)]
struct JobLine {
    run: u64,
    index: u64,
    attempt: u64,
    #[serde(flatten)]
    line: ConsoleLine,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/jobs/{name}/logs");
    Operation::streaming("job.logs", "Show the output of a run", route, run)
        .docs("Each line begins with RUN.INDEX.ATTEMPT. The topic vm.NAME.console keeps the last 64 MiB of all runs.")
        .examples(&[Example { command: "muster job logs -f report", says: "follow its latest run" }])
        .names(&["name"])
        .positional(&["name", "run"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .short(&[("follow", 'f'), ("tail", 'n')])
        .aliases(&["log"])
        .text(|it: JobLine| format!("{}.{}.{} | {}", it.run, it.index, it.attempt, crate::vm::logs::text(it.line)))
}

struct Reader {
    call: Call<Ports>,
    input: Input,
    group: GroupId,
    offset: i64,
    /// The end of the log when the call began, or when the followed run had ended.
    end: i64,
    lines: VecDeque<JobLine>,
}

async fn run(call: Call<Ports>, mut input: Input) -> Result<Typed<JobLine>, OpError> {
    let metadata = latest(&call).await?;
    let job = super::find(&metadata, &input.name)?;
    // The log may outlast the record of a run.
    let must_be_known =
        input.run.map_or(!input.all && job.spec.each.is_none(), |run| !(1..=job.last_run).contains(&run));
    if must_be_known {
        input.run = Some(super::find_run(job, input.run)?.number);
    }
    let since =
        input.run.and_then(|run| job.run(run)).map(|run| run.created.0.saturating_sub_unsigned(2 * CLOCK_TOLERANCE.0));
    let group = metadata.topics.get(&console_topic(&job.name)).ok_or_else(unexpected)?.partitions[0];
    let log = ends(&call, group, since).await?;
    let reader = Reader {
        call,
        input,
        group,
        offset: log.begin.unwrap_or(log.log_start_offset),
        end: log.high_watermark,
        lines: VecDeque::new(),
    };
    Ok(try_unfold(reader, |mut reader| async { Ok(reader.next().await?.map(|line| (line, reader))) }).boxed())
}

impl Reader {
    async fn next(&mut self) -> Result<Option<JobLine>, OpError> {
        if let Some(tail) = self.input.tail.take() {
            while self.offset < self.end {
                self.read().await?;
                self.lines.drain(..self.lines.len().saturating_sub(tail as usize));
            }
        }
        while self.lines.is_empty() && (self.input.follow || self.offset < self.end) {
            let metadata = self.call.context.core.metadata();
            let Some(job) = metadata.jobs.get(&self.input.name) else { break };
            // The output of a run is stored before its end.
            let has_ended = self.input.run.is_some_and(|run| !job.open.contains_key(&run));
            let end = self.read().await?;
            if self.input.follow && has_ended {
                self.input.follow = false;
                self.end = end;
            }
        }
        Ok(self.lines.pop_front())
    }

    /// Returns the end of the log.
    async fn read(&mut self) -> Result<i64, OpError> {
        let read = ReadPartition { wait_ms: Some(WAIT_MS), ..ReadPartition::at(self.group, self.offset, READ_BYTES) };
        let deadline = self.call.clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT);
        let read = read_partition(&*self.call.context.core, deadline, read).await?;
        self.offset = self.offset.max(read.log_start_offset);
        for batch in &read.batches {
            for (offset, record) in
                decode_batch(batch).map_err(|error| OpError::new(ErrorCode::Corrupt, error.to_string()))?
            {
                if offset >= self.offset
                    && let Some(line) = self.select(offset, &record)
                {
                    self.lines.push_back(line);
                }
                self.offset = self.offset.max(offset + 1);
            }
        }
        Ok(read.high_watermark)
    }

    fn select(&self, offset: i64, record: &Record) -> Option<JobLine> {
        let header = |name: &str, wanted: Option<u64>| {
            let (_, value) = record.headers.iter().find(|(key, _)| key == name)?;
            str::from_utf8(value.as_deref()?)
                .ok()?
                .parse()
                .ok()
                .filter(|number| wanted.is_none_or(|wanted| wanted == *number))
        };
        Some(JobLine {
            run: header("run", self.input.run)?,
            index: header("index", self.input.index)?,
            attempt: header("attempt", None)?,
            line: ConsoleLine {
                offset,
                timestamp_ms: record.timestamp,
                line: String::from_utf8_lossy(record.value.as_deref()?).into_owned(),
            },
        })
    }
}
