//! `topic.search`: the newest records of a topic, or those that contain a text.

use std::ops::Range;

use base::{ErrorCode, Millis, Mono};
use ports::{Ports, wanted_kinds};
use query_protocol::parts::Kind;
use rpc::human::{self, count};
use rpc::{Call, Example, Limits, Method, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::position::Position;
use super::ranked;
use super::scan::{Filter, Leaders, Match, Order, Query, locate_and_scan};
use crate::common::{STRAGGLER_WAIT, is_large, time_text};
use crate::limits::{SEARCH_MS_MAX, SEARCH_PREVIEW_BYTES_MAX, SEARCH_RECORDS_MAX, SEARCHES_MAX};
use crate::sql::dispatch;
use crate::{Stragglers, rights};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    pub name: String,
    /// Only records that contain this in their key, value or headers, in upper or lower case. With the order `best`:
    /// words, "phrases", field:word, -word and OR.
    #[schemars(length(max = 256))]
    pub text: Option<String>,
    /// Only records with exactly this key.
    pub key: Option<String>,
    /// Search only this partition.
    pub partition: Option<u32>,
    /// Which records come first. By default the newest; with a text and the topic setting query.index, the best.
    order: Option<Ranking>,
    /// Begin at this offset, or at a time such as 2026-01-31T10:00:00Z.
    pub from: Option<String>,
    /// Continue a search: the `next` of the answer before.
    pub cursor: Option<String>,
    /// How many records to return at most; 50 by default.
    #[schemars(range(min = 1, max = SEARCH_RECORDS_MAX))]
    limit: Option<usize>,
    /// Return what was found after this many milliseconds; 10,000 by default.
    #[schemars(range(max = SEARCH_MS_MAX))]
    search_ms: Option<u64>,
    /// Show this many bytes of each key and value; 4,096 by default.
    #[schemars(range(min = 1, max = SEARCH_PREVIEW_BYTES_MAX))]
    preview_bytes: Option<usize>,
    /// Do not decode keys and values by their registered schemas. This is faster, and still finds their strings.
    #[serde(default)]
    pub raw: bool,
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Ranking {
    /// Backwards, newest record first.
    Newest,
    /// Forwards, oldest record first.
    Oldest,
    /// By how well a record fits the words.
    Best,
}

impl Input {
    pub fn limit(&self) -> usize {
        self.limit.unwrap_or(50)
    }

    pub fn preview_bytes(&self) -> usize {
        self.preview_bytes.unwrap_or(4_096)
    }

    fn is_ranked(&self, has_index: bool) -> bool {
        match (self.order, &self.cursor) {
            (Some(order), _) => order == Ranking::Best,
            (None, Some(cursor)) => cursor.starts_with(ranked::CURSOR_PREFIX),
            (None, None) => {
                has_index
                    && self.text.as_ref().is_some_and(|text| !text.is_empty())
                    && self.key.is_none()
                    && self.from.is_none()
            }
        }
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Output {
    pub records: Vec<Match>,
    /// How many offsets this call has searched.
    pub searched: i64,
    /// How many are left, in the partitions that answered.
    remaining: i64,
    /// Pass this as `cursor` to continue; null if everything was searched.
    pub next: Option<String>,
    /// Partitions that could not be searched, with the reason.
    unreachable: Vec<String>,
    /// In a ranked search: the words to highlight, in lower case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub words: Option<Vec<String>>,
    /// In a ranked search: why records may be missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}/search");
    dispatch::runs_job(Operation::new(
        "topic.search",
        "Find records in a topic, the newest or the best first",
        route,
        run,
    ))
    .docs(
        "Searches in the cluster and merges the partitions by time. A call ends when it has enough records or its \
             time is up, and tells how to continue. It reads what `topic consume` reads by default: no aborted \
             transactions, and nothing after one that is still open.",
    )
    .examples(&[
        Example { command: "muster topic search orders", says: "the newest 50 records" },
        Example { command: "muster topic search orders coffee", says: "the newest that contain coffee" },
        Example { command: "muster topic search orders --key table-4 --limit 1", says: "the last record of a key" },
        Example {
            command: "muster topic search orders 'coffee country:de' --order best",
            says: "whole words, ranked; fast with the topic setting query.index",
        },
    ])
    .errors(super::consume::ERRORS)
    .limits(Limits { concurrent: SEARCHES_MAX, ..Limits::default() })
    .positional(&["name", "text"])
    .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Viewer, &input.name)?;
    let from = input.from.as_deref().map(|from| Position::parse("from", from)).transpose()?;
    let filter = Filter::new(input.text.as_deref(), input.key.clone())?;
    let order = if input.order == Some(Ranking::Oldest) { Order::Oldest } else { Order::Newest };
    let query = Query { filter, order, limit: input.limit(), preview_bytes: input.preview_bytes() };
    let metadata = super::metadata_with(&call, &input.name).await?;
    let topic = super::find(&metadata, &input.name)?;
    if input.is_ranked(wanted_kinds(topic).any(|kind| kind == Kind::Index)) {
        return ranked::search(&call, &input).await;
    }
    let partitions: Vec<_> = super::chosen(topic, input.partition)?.into_iter().map(|(number, _)| number).collect();
    let mut cursor = Cursor::parse(input.cursor.as_deref(), partitions.len())?;
    let time = Millis(input.search_ms.unwrap_or(10_000));
    let leaders = &Leaders::new(&call, &topic.partitions, time).decoding((!input.raw).then_some(&input.name));
    let patience = &Patience::new(&call, partitions.len(), time, input.cursor.is_none());
    let locate = |(partition, at)| async move {
        (partition, patience.wait_for(offsets(leaders, partition, order, from, at)).await)
    };
    let located = partitions.clone().into_iter().zip(cursor.0.clone()).map(locate).collect();
    let mut page = locate_and_scan(leaders, &query, located).await;
    for (partition, at) in partitions.iter().zip(&mut cursor.0) {
        let range = page.remaining.get(partition);
        *at = range.map(|range| if order == Order::Newest { range.end } else { range.start }).or(*at);
    }
    let searched = page.searched;
    page.remaining.retain(|partition, _| !page.failed.contains_key(partition));
    let mut failed = Vec::from_iter(page.failed);
    if searched == 0 && failed.len() == partitions.len() {
        return Err(failed.swap_remove(0).1);
    }
    let remaining = page.remaining.values().map(|range| range.end - range.start).sum();
    Ok(Output {
        records: page.matches,
        words: None,
        warnings: Vec::new(),
        searched,
        remaining,
        next: (remaining > 0 || !failed.is_empty()).then(|| cursor.text()),
        unreachable: failed
            .iter()
            .map(|(partition, error)| format!("partition {partition}: {}", error.message))
            .collect(),
    })
}

/// A wide topic of a large cluster nearly always has a partition whose leader hangs. Once most partitions have answered, the
/// others get only a third of the search's time. The cursor remembers them, and later pages wait as usual.
struct Patience<'a> {
    call: &'a Call<Ports>,
    stragglers: Option<Stragglers>,
    until: Mono,
}

impl<'a> Patience<'a> {
    const WIDE_FROM_PARTITIONS: usize = 10;

    fn new(call: &'a Call<Ports>, partitions: usize, time: Millis, is_first_page: bool) -> Self {
        let hurries = is_first_page && is_large(call) && partitions >= Self::WIDE_FROM_PARTITIONS;
        let until = call.clock.now().mono.plus(Millis(time.0 / 3).max(STRAGGLER_WAIT));
        Patience { call, stragglers: hurries.then(|| Stragglers::among(partitions)), until }
    }

    async fn wait_for<T>(&self, answer: impl Future<Output = Result<T, OpError>>) -> Result<T, OpError> {
        let Some(stragglers) = &self.stragglers else { return answer.await };
        let answer = stragglers.wait_for(&self.call.clock, self.until, answer).await;
        answer.unwrap_or_else(|| Err(OpError::new(ErrorCode::Unreachable, "no leader answered in time")))
    }
}

/// What has to be searched in one partition. `from` is included in both directions.
async fn offsets(
    leaders: &Leaders<'_>,
    partition: usize,
    order: Order,
    from: Option<Position>,
    cursor: Option<i64>,
) -> Result<Range<i64>, OpError> {
    let position = match (cursor, order, from) {
        (Some(offset), ..) => Position::Offset(offset),
        (_, Order::Newest, Some(Position::Offset(offset))) => Position::Offset(offset.saturating_add(1)),
        (_, Order::Newest, Some(Position::Time(time))) => Position::Time(time + 1),
        (_, Order::Newest, from) => from.unwrap_or(Position::Latest),
        (_, Order::Oldest, from) => from.unwrap_or(Position::Earliest),
    };
    let ends = leaders.ends(partition, position.time()).await?;
    let at = position.within(&ends)?;
    Ok(if order == Order::Newest { ends.log_start_offset..at } else { at..ends.high_watermark.max(at) })
}

/// For each partition of a search, the offset between what was searched and what was not, unless it has not answered yet.
struct Cursor(Vec<Option<i64>>);

impl Cursor {
    fn parse(text: Option<&str>, partitions: usize) -> Result<Cursor, OpError> {
        let Some(text) = text else { return Ok(Cursor(vec![None; partitions])) };
        let offsets = text.split('_').map(|part| if part == "x" { Some(None) } else { part.parse().ok().map(Some) });
        offsets.collect::<Option<Vec<_>>>().filter(|offsets| offsets.len() == partitions).map(Cursor).ok_or_else(|| {
            OpError::field("cursor", "is not from a search of these partitions").hint("search again without it")
        })
    }

    fn text(&self) -> String {
        self.0.iter().map(|at| at.map_or("x".to_owned(), |offset| offset.to_string())).collect::<Vec<_>>().join("_")
    }
}

fn text(output: Output) -> String {
    let row = |Match { record, .. }: Match| {
        vec![
            time_text(record.timestamp_ms),
            record.partition.to_string(),
            record.offset.to_string(),
            human::shorten(&human::optional(record.key_text(), ""), 40),
            human::shorten(&human::optional(record.value_text(), ""), 200),
        ]
    };
    let rows: Vec<_> = output.records.into_iter().map(row).collect();
    let mut lines = Vec::new();
    if !rows.is_empty() {
        lines.push(human::table(&["TIME", "PARTITION", "OFFSET", "KEY", "VALUE"], &rows) + "\n");
    }
    let ranking = if output.words.is_some() { ", best first" } else { "" };
    lines.push(format!("found {} among {}{ranking}", count(rows.len(), "record"), output.searched));
    lines.extend(output.unreachable.iter().map(|reason| format!("not searched: {}", human::one_line(reason))));
    lines.extend(output.warnings.iter().map(|warning| format!("warning: {}", human::one_line(warning))));
    if let Some(next) = &output.next {
        let left = if output.words.is_some() { "more".to_owned() } else { output.remaining.to_string() };
        lines.push(format!("{left} left: continue with --cursor {}", human::one_line(next)));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_fits_only_its_partitions() {
        let cursor = Cursor(vec![Some(i64::MAX), None, Some(0)]);
        assert_eq!(Cursor::parse(Some(&cursor.text()), 3).unwrap().0, cursor.0);
        for wrong in ["", "1_2", "1_2_3_4", "1__3", "1_2_99999999999999999999"] {
            assert!(Cursor::parse(Some(wrong), 3).is_err(), "{wrong}");
        }
    }
}
