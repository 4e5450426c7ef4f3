//! `audit.list`: reads the audit trail, whose partitions it merges by time.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use auth::{AuditOutcome, AuditPartition, AuditRecord};
use base::{ErrorCode, GroupId};
use futures::future::{ready, try_join_all};
use futures::stream::{iter, once, select_all, try_unfold};
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use ports::Ports;
use records::RecordView;
use rpc::{Call, Example, Local, Method, OpError, Operation, Permission, READ_ERRORS, Scope, Typed, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::{latest, moment};
use crate::topic::consume::{ERRORS, read_range};
use crate::topic::position::ends;

const TAIL_DEFAULT: u32 = 100;
/// Records that are searched at once, going backwards.
const STEP: i64 = 4_096;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only entries of this user or token.
    who: Option<String>,
    /// Only actions that begin with this, such as `vm.` or `CreateTopics`.
    action: Option<String>,
    /// Only entries about an object whose name contains this.
    object: Option<String>,
    /// Only entries with this outcome.
    outcome: Option<AuditOutcome>,
    /// Only requests from this IP address, or from `unix:UID`.
    from: Option<String>,
    /// Only entries since then: a time such as 2026-01-31T10:00:00Z, or an age such as 2h.
    since: Option<String>,
    /// Only entries before then, in the same form.
    until: Option<String>,
    /// Only the last so many entries that match. By default 100, or all with `since`.
    #[schemars(range(max = 10_000))]
    tail: Option<u32>,
    /// Continue with new entries.
    #[serde(default)]
    follow: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("audit.list", "Show who changed what, and who was refused", (Method::Get, "/v1/audit"), run)
        .docs(
            "Shows the topic `muster.audit`, oldest entry first: time, outcome, who, from where, action and objects. \
             The audit trail begins with `muster access enable`.",
        )
        .examples(&[
            Example { command: "muster audit", says: "the last 100 entries" },
            Example { command: "muster audit --who alice --since 7d", says: "what alice did in the last week" },
            Example { command: "muster audit --outcome refused -f", says: "refusals as they happen" },
        ])
        .permission(Permission::Admin)
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .errors(ERRORS)
        .words(&["audit"])
        .local(&[("since", Local::Time), ("until", Local::Time)])
        .short(&[("follow", 'f'), ("tail", 'n')])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<AuditRecord>, OpError> {
    let tail = input.tail.or(input.since.is_none().then_some(TAIL_DEFAULT));
    let search = Arc::new(Search::new(call, input)?);
    let partitions = search.partitions().await?;
    let followed = partitions.iter().filter(|_| search.input.follow);
    let new = select_all(followed.map(|(group, offsets)| search.read(*group, offsets.end..i64::MAX)));
    let old = match tail {
        Some(tail) => once(search.last(partitions, tail as usize)).try_flatten().boxed(),
        None => merge(partitions.into_iter().map(|(group, offsets)| search.read(group, offsets)).collect()),
    };
    Ok(old.chain(new).boxed())
}

struct Search {
    call: Arc<Call<Ports>>,
    input: Input,
    times: Range<i64>,
}

impl Search {
    fn new(call: Call<Ports>, input: Input) -> Result<Search, OpError> {
        if input.follow && input.until.is_some() {
            return Err(OpError::field("until", "cannot be combined with `follow`"));
        }
        let now = call.clock.now().wall;
        let since = input.since.as_deref().map_or(Ok(0), |text| moment("since", text, now))?;
        let until = input.until.as_deref().map_or(Ok(i64::MAX), |text| moment("until", text, now))?;
        if input.from.as_ref().is_some_and(|from| !from.starts_with("unix:") && from.parse::<IpAddr>().is_err()) {
            return Err(OpError::field("from", "must be an IP address or `unix:UID`; for a time, use `since`"));
        }
        Ok(Search { call: Arc::new(call), input, times: since.max(0)..until })
    }

    /// Each with the offsets that have to be searched.
    async fn partitions(&self) -> Result<Vec<(GroupId, Range<i64>)>, OpError> {
        let metadata = latest(&self.call).await?;
        metadata.check_audit_name().map_err(|refusal| OpError::new(refusal.code, refusal.message))?;
        let groups = AuditPartition::ALL.map(|partition| metadata.audit_group(partition));
        try_join_all(groups.map(|group| async move {
            let off = OpError::failed_precondition("this cluster has no audit trail");
            let group = group.ok_or_else(|| off.hint("`muster access enable` starts it"))?;
            let ends = ends(&self.call, group, self.input.since.is_some().then_some(self.times.start)).await?;
            Ok((group, ends.begin.unwrap_or(ends.log_start_offset)..ends.high_watermark))
        }))
        .await
    }

    fn matches(&self, AuditRecord { time_ms, entry, .. }: &AuditRecord) -> bool {
        let Input { who, action, object, outcome, from, .. } = &self.input;
        self.times.contains(time_ms)
            && (who.is_none() || *who == entry.who)
            && (from.is_none() || *from == entry.from)
            && outcome.is_none_or(|outcome| outcome == entry.outcome)
            && action.as_ref().is_none_or(|action| entry.action.starts_with(action))
            && object.as_ref().is_none_or(|object| entry.objects.iter().any(|name| name.contains(object)))
    }

    fn read(self: &Arc<Self>, group: GroupId, offsets: Range<i64>) -> Typed<AuditRecord> {
        let search = self.clone();
        let records = read_range(self.call.clone(), group, offsets).map(|record| decode(record?));
        records.try_filter(move |record| ready(search.matches(record))).boxed()
    }

    /// The last `count` entries that match.
    async fn last(
        self: Arc<Self>,
        partitions: Vec<(GroupId, Range<i64>)>,
        count: usize,
    ) -> Result<Typed<AuditRecord>, OpError> {
        let mut all = Vec::new();
        for (group, Range { start, mut end }) in partitions {
            let mut found = Vec::new();
            while found.len() < count && end > start {
                let earlier: Vec<_> = self.read(group, start.max(end - STEP)..end).try_collect().await?;
                found.splice(..0, earlier);
                end -= STEP;
            }
            all.extend(found);
        }
        all.sort_by_key(|record| record.time_ms);
        Ok(iter(all.split_off(all.len().saturating_sub(count))).map(Ok).boxed())
    }
}

/// Always takes the oldest of the records that come next.
fn merge(partitions: Vec<Typed<AuditRecord>>) -> Typed<AuditRecord> {
    let heads: Vec<_> = partitions.into_iter().map(|records| (None::<AuditRecord>, records.fuse())).collect();
    try_unfold(heads, |mut heads| async move {
        for (head, records) in &mut heads {
            if head.is_none() {
                *head = records.try_next().await?;
            }
        }
        let oldest = heads.iter_mut().min_by_key(|(head, _)| head.as_ref().map_or(i64::MAX, |head| head.time_ms));
        Ok(oldest.and_then(|(head, _)| head.take()).map(|record| (record, heads)))
    })
    .boxed()
}

fn decode(record: RecordView) -> Result<AuditRecord, OpError> {
    serde_json::from_slice(&record.encoding.decode("value", record.value.unwrap_or_default())?).map_err(|error| {
        OpError::new(ErrorCode::Corrupt, format!("the audit entry at offset {} cannot be read: {error}", record.offset))
    })
}

fn text(record: AuditRecord) -> String {
    let AuditRecord { time_ms, entry, count, .. } = record;
    let time = Timestamp::from_second(time_ms / 1_000).unwrap_or_default();
    let outcome = match entry.outcome {
        AuditOutcome::Ok => "ok",
        AuditOutcome::Refused => "refused",
        AuditOutcome::Failed => "failed",
        AuditOutcome::Unknown => "unknown",
    };
    let who = entry.who.as_deref().unwrap_or("-");
    let from = entry.from.as_deref().unwrap_or("-");
    let what = format!("{} {}", entry.action, entry.objects.join(", "));
    let reason = entry.reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let times = if count > 1 { format!(" ({count} times)") } else { String::new() };
    human::one_line(&format!("{time}  {outcome:7}  {who:16}  {from:15}  {}{reason}{times}", what.trim_end()))
}
