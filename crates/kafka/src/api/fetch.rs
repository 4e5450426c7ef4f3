//! Fetch (key 1): records from an offset on, waiting for them if there are too few.

mod budget;
mod racks;
pub(crate) mod read_ahead;
pub(crate) mod sessions;
mod splice;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::limits::{
    FETCH_BYTES_MAX, FETCH_WAIT_MAX, LOG_READ_BYTES_MAX, RECORD_BATCH_BYTES_MAX, REQUEST_DEADLINE_DEFAULT,
};
use base::{ErrorCode, GroupId, NodeId};
use bytes::Bytes;
use engine::{ReadLog, Reply, Request, RequestError, Target};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, ProducerId};
use metadata::QuotaKind;
use stream::topic::WriteRules;
use stream::{AbortedTransaction, BatchHeader, FetchPlan, Isolation, Seek};
use tokio::time::{Instant, timeout_at};
use tracing::error;

use self::budget::Budget;
use self::racks::Served;
use crate::call::Call;
use crate::client::{Client, ConnectionState};
use crate::dispatch::{Context, Outcome};
use crate::limits::FETCH_READS_MAX;
use crate::topics::{TopicRef, View, partition_of};
use crate::{PartitionReader, errors, read_tier};

/// Since when topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// Since when the answer names the leader when this node is not it, and how to reach it.
const LEADERS_SINCE: i16 = 12;
const ENDPOINTS_SINCE: i16 = 16;
const READ_COMMITTED: i8 = 1;
/// A fetch waits so long for the store, and then returns the other partitions (Kafka's `remote.fetch.max.wait.ms`).
const TIER_WAIT: Duration = Duration::from_millis(500);
/// One fetch reads at most so much from the store.
const TIER_BYTES_MAX: usize = 16 << 20;

/// One partition of the request.
#[derive(Clone)]
struct RequestedPartition {
    topic: usize,
    partition: FetchPartition,
    isolation: Isolation,
    served: Served,
    batch_bytes_max: usize,
    source: Result<(GroupId, Arc<PartitionReader>), (Option<GroupId>, ResponseError)>,
}

/// The result of reading one partition.
struct FetchedPartition {
    result: Result<Vec<Bytes>, ResponseError>,
    aborted: Vec<AbortedTransaction>,
    last_stable_offset: i64,
    high_watermark: i64,
    log_start_offset: i64,
}

/// What a client wants to see of transactions.
pub(crate) fn isolation(level: i8) -> Isolation {
    if level == READ_COMMITTED { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

fn aborted(transactions: &[AbortedTransaction]) -> Vec<kafka_protocol::messages::fetch_response::AbortedTransaction> {
    let one = |it: &AbortedTransaction| {
        kafka_protocol::messages::fetch_response::AbortedTransaction::default()
            .with_producer_id(ProducerId(it.producer_id))
            .with_first_offset(it.first_offset)
    };
    transactions.iter().map(one).collect()
}

/// The records that the answer may bring, in bytes.
fn bytes_max(request: &FetchRequest) -> usize {
    usize::try_from(request.max_bytes).unwrap_or(0).min(FETCH_BYTES_MAX)
}

/// The records that the client waits for, in bytes.
fn bytes_min(request: &FetchRequest) -> usize {
    usize::try_from(request.min_bytes).unwrap_or(0).min(bytes_max(request))
}

pub(crate) async fn answer(call: Arc<Call>, context: Context, client: Client, mut request: FetchRequest) -> Outcome {
    let (by_id, connection) = (context.version >= TOPIC_IDS_SINCE, &client.connection);
    let session = connection.sessions.lock().expand(&mut request, by_id, call.sessions.lease(connection.host));
    let session = match session {
        Ok(session) => session,
        Err(error) => return context.answer(FetchResponse::default().with_error_code(error.code())),
    };
    let view = call.view(by_id);
    let meter = call.meters.of(&view.metadata, call.caller.user(), &client.id, QuotaKind::FetchedBytes);
    let mut asked = asked(&call, &view, &request);
    let applied = view.metadata.applied;
    racks::choose(&call, view, &request.rack_id, &mut asked);
    // Only the quota of bytes withholds records: a client at its quota of time would never get any.
    let delay = meter.as_ref().map(|meter| meter.charge(0)).filter(|delay| !delay.is_zero());
    let (mut lease, mut budget) = (call.responses.lease(connection.host), None);
    if delay.is_none() {
        wait(&asked, &request).await;
        let per_second = meter.as_ref().and_then(|meter| usize::try_from(meter.rate).ok());
        budget = Budget::reserve(&mut lease, connection, &request, &asked, per_second.unwrap_or(usize::MAX)).await;
    }
    // Rights may have been revoked during the wait.
    if call.broker.metadata().applied != applied {
        match call.renewed(connection) {
            Ok(call) => withhold(&call.view(by_id), &request, context.version, &mut asked),
            Err(reason) => return Outcome::Close(reason.to_string()),
        }
    }
    let start = budget.map_or(0, |budget| budget.start);
    asked.rotate_left(start);
    let mut fetched = read(&call, connection, &asked, budget).await;
    asked.rotate_right(start);
    fetched.rotate_right(start);
    if let Some(meter) = meter {
        meter.charge(fetched.iter().flat_map(|fetched| &fetched.result).map(|batches| size(batches) as u64).sum());
    }
    let mut response = respond(&call, &request, &asked, &fetched).with_session_id(session);
    connection.sessions.lock().trim(&mut response);
    response.throttle_time_ms = client.throttle(delay);
    let batches =
        fetched.into_iter().flat_map(|fetched| fetched.result).filter(|batches| !batches.is_empty()).collect();
    let version = context.version;
    let mut answer = context.answer_by::<FetchResponse>(move |out| splice::encode(response, batches, version, out));
    answer.lease = Some(lease);
    Outcome::Answer(answer)
}

/// Fails the partitions that the caller may no longer read.
fn withhold(view: &View, request: &FetchRequest, version: i16, asked: &mut [RequestedPartition]) {
    for one in asked {
        let topic = &request.topics[one.topic];
        if let Err(error @ ResponseError::TopicAuthorizationFailed) =
            view.topic(&TopicRef::of(&topic.topic, topic.topic_id, version, TOPIC_IDS_SINCE))
        {
            one.source = Err((None, error));
        }
    }
}

/// Of each partition's records, the response has only the first batch: [`splice`] puts all in.
fn respond(
    call: &Call,
    request: &FetchRequest,
    asked: &[RequestedPartition],
    fetched: &[FetchedPartition],
) -> FetchResponse {
    let view = call.view(false);
    let mut leaders = BTreeSet::new();
    let named = request
        .topics
        .iter()
        .map(|t| FetchableTopicResponse::default().with_topic(t.topic.clone()).with_topic_id(t.topic_id));
    let mut responses: Vec<FetchableTopicResponse> = named.collect();
    for (asked, fetched) in asked.iter().zip(fetched) {
        let data = describe(call, &view, asked, fetched, &mut leaders);
        if let Some(topic) = responses.get_mut(asked.topic) {
            topic.partitions.push(data);
        }
    }
    let mut response = FetchResponse::default().with_responses(responses);
    if call.version >= ENDPOINTS_SINCE {
        let endpoint = |node| {
            let broker = view.broker(node)?;
            let endpoint = NodeEndpoint::default().with_node_id(BrokerId(broker.id)).with_host(broker.host);
            Some(endpoint.with_port(broker.port).with_rack(broker.rack))
        };
        response.node_endpoints = leaders.into_iter().filter_map(endpoint).collect();
    }
    response
}

fn asked(call: &Call, view: &View, request: &FetchRequest) -> Vec<RequestedPartition> {
    let isolation = isolation(request.isolation_level);
    let mut out = Vec::new();
    for (at, topic) in request.topics.iter().enumerate() {
        let reference = TopicRef::of(&topic.topic, topic.topic_id, call.version, TOPIC_IDS_SINCE);
        let found = view.topic(&reference);
        let batch_bytes_max =
            found.map_or(0, |topic| WriteRules::of(&view.metadata.topic_config(topic)).batch_bytes_max);
        let batch_bytes_max = batch_bytes_max.max(RECORD_BATCH_BYTES_MAX);
        for partition in &topic.partitions {
            let source = match found.and_then(|found| partition_of(found, partition.partition)) {
                Err(error) => Err((None, error)),
                Ok(group) => match call.broker.reader(group) {
                    Some(reader) => Ok((group, reader)),
                    None => Err((Some(group), ResponseError::NotLeaderOrFollower)),
                },
            };
            out.push(RequestedPartition {
                topic: at,
                partition: partition.clone(),
                isolation,
                served: Served::AsLeader,
                batch_bytes_max,
                source,
            });
        }
    }
    out
}

impl RequestedPartition {
    fn bytes_max(&self) -> usize {
        usize::try_from(self.partition.partition_max_bytes).unwrap_or(0)
    }

    fn plan(&self, reader: &PartitionReader, bytes_max: usize, min_one: bool) -> FetchPlan {
        self.plan_from(self.partition.fetch_offset, reader, bytes_max, min_one)
    }

    fn plan_from(&self, offset: i64, reader: &PartitionReader, bytes_max: usize, min_one: bool) -> FetchPlan {
        let client_epoch = Some(self.partition.current_leader_epoch).filter(|epoch| *epoch >= 0);
        let (reader, bytes_max) = (reader.read(), bytes_max.min(self.bytes_max()));
        match self.served {
            Served::AsLeader => reader.plan_fetch(self.isolation, offset, bytes_max, client_epoch, min_one),
            Served::AsFollower => reader.plan_read(self.isolation, offset, bytes_max, min_one),
            Served::By(_) => FetchPlan::Wait,
        }
    }

    /// `offsets` are those that the partition had when the read was planned.
    fn fetched(&self, result: Result<Vec<Bytes>, ResponseError>, offsets: std::ops::Range<i64>) -> FetchedPartition {
        let reader = self.source.as_ref().ok().map(|(_, reader)| reader.read());
        let (result, aborted) = match (result, &reader) {
            (Ok(batches), Some(reader)) if self.isolation == Isolation::ReadCommitted => {
                let (batches, aborted) = reader.decided(self.partition.fetch_offset, batches);
                (Ok(batches), aborted)
            }
            (result, _) => (result, Vec::new()),
        };
        let last_stable_offset = reader.map_or(-1, |reader| reader.last_stable_offset());
        FetchedPartition {
            result,
            aborted,
            last_stable_offset,
            high_watermark: offsets.end,
            log_start_offset: offsets.start,
        }
    }

    /// The store has its own list of aborted transactions.
    async fn fetch_from_tier(
        &self,
        read: impl Future<Output = Result<stream::tier::Block, RequestError>>,
        until: Instant,
        offsets: std::ops::Range<i64>,
    ) -> FetchedPartition {
        let block = timeout_at(until, read).await.unwrap_or(Ok(Default::default()));
        let empty = self.fetched(Ok(Vec::new()), offsets);
        match block {
            Ok(block) => FetchedPartition { result: Ok(block.batches), aborted: block.aborted, ..empty },
            Err(error) => FetchedPartition { result: Err(errors::read(error.code)), ..empty },
        }
    }

    /// Whether its next batch has to come from the disk.
    fn is_behind(&self) -> bool {
        self.source.as_ref().is_ok_and(|(_, reader)| matches!(self.plan(reader, 0, true), FetchPlan::ReadLog { .. }))
    }

    /// The bytes that this partition can return from the cache, up to `enough`. `None` if its next batch is not there.
    fn cached_bytes(&self, enough: usize) -> Option<usize> {
        let (_, reader) = self.source.as_ref().ok()?;
        let enough = enough.min(self.bytes_max());
        matches!(self.plan(reader, 0, true), FetchPlan::Tail(_))
            .then(|| reader.read().bytes_available(self.isolation, self.partition.fetch_offset, enough).min(enough))
    }

    /// Bytes at hand, up to `enough`; `None` if the partition has something to say other than records.
    fn available(&self, enough: usize) -> Option<usize> {
        let (_, reader) = self.source.as_ref().ok()?;
        match self.plan(reader, 0, false) {
            _ if matches!(self.served, Served::By(_)) => None,
            FetchPlan::Wait => Some(0),
            FetchPlan::Tail(_) | FetchPlan::ReadLog { .. } => {
                Some(reader.read().bytes_available(self.isolation, self.partition.fetch_offset, enough))
            }
            _ => None,
        }
    }
}

/// Waits until there is as much as the client wants at least, an error to tell, or the time is up.
async fn wait(asked: &[RequestedPartition], request: &FetchRequest) {
    let wait = u64::try_from(request.max_wait_ms).unwrap_or(0).min(FETCH_WAIT_MAX.0);
    let enough = bytes_min(request);
    let deadline = Instant::now() + Duration::from_millis(wait);
    let is_ready = || {
        let add = |sum: usize, one: &RequestedPartition| {
            Some(sum.saturating_add(one.available(enough)?)).filter(|sum| *sum < enough)
        };
        asked.iter().try_fold(0, add).is_none()
    };
    if wait == 0 || asked.is_empty() || is_ready() {
        return;
    }
    let readers = asked.iter().filter_map(|asked| asked.source.as_ref().ok());
    let mut changes: Vec<_> = readers.map(|(_, reader)| reader.subscribe()).collect();
    loop {
        changes.iter_mut().for_each(|change| drop(change.borrow_and_update()));
        if is_ready() {
            return;
        }
        let mut any: FuturesUnordered<_> = changes.iter_mut().map(|change| change.changed()).collect();
        if timeout_at(deadline, any.next()).await.is_err() {
            return;
        }
    }
}

/// Reads all partitions, in the given order, within the budget. The first that has records gives one batch at
/// least, so that a batch larger than what the client allows does not stop it for good (KIP-74). Without a budget, no
/// records are read.
async fn read(
    call: &Arc<Call>,
    connection: &ConnectionState,
    asked: &[RequestedPartition],
    budget: Option<Budget>,
) -> Vec<FetchedPartition> {
    let (mut left, portion_min) = budget.map_or((0, 0), |budget| (budget.bytes, budget.portion_min));
    let mut disk_left = budget.map_or(0, |budget| budget.disk_bytes);
    // The store may not answer, so its reads must not use up the budget of the others.
    let mut budgets = [left, left.min(TIER_BYTES_MAX)].map(|bytes| (budget.is_some(), bytes));
    let mut planned = Vec::with_capacity(asked.len());
    let mut reads = Vec::new();
    let tier_until = Instant::now() + TIER_WAIT;
    let mut are_few_behind = None;
    for one in asked {
        let is_cold =
            one.source.as_ref().is_ok_and(|(_, reader)| reader.read().is_offloaded(one.partition.fetch_offset));
        let (min_one, budget) = &mut budgets[usize::from(is_cold)];
        let (plan, high_watermark, log_start_offset) = match &one.source {
            Err((_, error)) => (Err(*error), -1, -1),
            Ok((_, reader)) => {
                let allowed = if disk_left < *budget && one.is_behind() { disk_left } else { *budget };
                let is_enough = allowed >= portion_min.min(one.bytes_max());
                let plan = one.plan(reader, if is_enough { allowed } else { 0 }, *min_one);
                let reader = reader.read();
                (Ok(plan), reader.high_watermark(), reader.log_start_offset())
            }
        };
        let bytes = match &plan {
            Ok(FetchPlan::Tail(batches)) => size(batches),
            Ok(FetchPlan::ReadLog { bytes, .. }) => {
                disk_left = disk_left.saturating_sub(*bytes);
                *bytes
            }
            Ok(FetchPlan::ReadTier { bytes_max, .. }) => (*bytes_max).max(1),
            _ => 0,
        };
        *min_one &= bytes == 0;
        *budget = budget.saturating_sub(bytes);
        // Most partitions need no disk, and a future for each would cost more than all the rest.
        let at_hand = match (plan, &one.source) {
            (Ok(FetchPlan::Tail(batches)), _) => Some(Ok(batches)),
            (Ok(FetchPlan::Wait), _) => Some(Ok(Vec::new())),
            (Ok(plan), Ok((group, reader))) => {
                let reads_ahead = *are_few_behind.get_or_insert_with(|| {
                    asked.iter().filter(|one| one.is_behind()).nth(read_ahead::PARTITIONS_MAX).is_none()
                });
                reads.push(async move {
                    if let FetchPlan::ReadTier { offset, bytes_max } = plan {
                        let read = read_tier(&*call.broker, *group, reader, Seek::Offset(offset), bytes_max);
                        return one.fetch_from_tier(read, tier_until, log_start_offset..high_watermark).await;
                    }
                    let batches = match reads_ahead {
                        true => read_on(call, connection, one, *group, reader, plan).await,
                        false => carry_out(call, *group, reader, plan).await,
                    };
                    one.fetched(batches, log_start_offset..high_watermark)
                });
                None
            }
            (Err(error), _) | (Ok(_), &Err((_, error))) => Some(Err(error)),
        };
        planned.push(at_hand.map(|result| one.fetched(result, log_start_offset..high_watermark)));
    }
    let mut reads = futures::stream::iter(reads).buffered(FETCH_READS_MAX);
    let mut all = Vec::with_capacity(asked.len());
    let mut first = true;
    for (at_hand, one) in planned.into_iter().zip(asked) {
        let mut fetched = match at_hand {
            Some(fetched) => fetched,
            None => reads.next().await.expect("its read was planned"),
        };
        // The archive returns a whole batch, however little was planned.
        if let Ok(batches) = &mut fetched.result
            && !batches.is_empty()
        {
            if !std::mem::take(&mut first) && size(batches) > left {
                (*batches, fetched.aborted) = (Vec::new(), Vec::new());
            }
            left = left.saturating_sub(size(batches));
            if let Ok((_, reader)) = &one.source {
                reader.count_fetched(size(batches));
            }
        }
        all.push(fetched);
    }
    all
}

/// As [`carry_out`], with [`read_ahead`].
async fn read_on(
    call: &Arc<Call>,
    connection: &ConnectionState,
    one: &RequestedPartition,
    group: GroupId,
    reader: &PartitionReader,
    plan: FetchPlan,
) -> Result<Vec<Bytes>, ResponseError> {
    let Some((bytes, fetch)) = lasting(&plan, reader) else { return carry_out(call, group, reader, plan).await };
    if let Some(batches) = connection.read_ahead.take(group, one.partition.fetch_offset, bytes).await {
        return Ok(batches);
    }
    let batches = carry_out(call, group, reader, plan).await?;
    if let Some(last) = batches.last() {
        let (sizes, lease) =
            (read_ahead::Sizes { fetch, batch_max: one.batch_bytes_max }, call.responses.lease(connection.host));
        let (call, one) = (call.clone(), one.clone());
        let read: read_ahead::Read =
            Box::new(move |offset| Box::pin(read_next(call.clone(), one.clone(), offset, fetch)));
        connection.read_ahead.start(group, last, sizes, lease, read);
    }
    Ok(batches)
}

/// The planned and the allowed bytes of a read from the disk whose batches do not change. Compaction rewrites batches, and forgets which
/// of the old ones were aborted.
fn lasting(plan: &FetchPlan, reader: &PartitionReader) -> Option<(usize, usize)> {
    let FetchPlan::ReadLog { bytes, bytes_max, from_offset, .. } = *plan else { return None };
    (from_offset >= reader.read().compacted_below()).then_some((bytes, LOG_READ_BYTES_MAX.min(bytes_max as usize)))
}

async fn read_next(call: Arc<Call>, one: RequestedPartition, offset: i64, bytes_max: usize) -> Option<Vec<Bytes>> {
    let (group, reader) = one.source.as_ref().ok()?;
    let plan = one.plan_from(offset, reader, bytes_max, false);
    lasting(&plan, reader)?;
    carry_out(&call, *group, reader, plan).await.ok()
}

pub(super) async fn carry_out(
    call: &Call,
    group: GroupId,
    reader: &PartitionReader,
    plan: FetchPlan,
) -> Result<Vec<Bytes>, ResponseError> {
    match plan {
        FetchPlan::Tail(batches) => Ok(batches),
        FetchPlan::ReadLog { low, high, bytes_max, from_offset, seek, .. } => {
            let request = Request::ReadLog(ReadLog { group, low, high, bytes_max, seek });
            let reply = call.request(Target::Here, REQUEST_DEADLINE_DEFAULT, request).await;
            from_log(group, reply, from_offset, reader.read().compacted_below())
        }
        FetchPlan::ReadTier { offset, bytes_max } => {
            let read = read_tier(&*call.broker, group, reader, Seek::Offset(offset), bytes_max).await;
            read.map(|block| block.batches).map_err(|error| errors::read(error.code))
        }
        FetchPlan::Wait => Ok(Vec::new()),
        FetchPlan::OutOfRange => Err(ResponseError::OffsetOutOfRange),
        FetchPlan::NotLeader => Err(ResponseError::NotLeaderOrFollower),
        FetchPlan::FencedEpoch => Err(ResponseError::FencedLeaderEpoch),
        FetchPlan::UnknownEpoch => Err(ResponseError::UnknownLeaderEpoch),
    }
}

/// Checks that what was read is what was asked for: a consumer must never skip records unnoticed.
fn from_log(
    group: GroupId,
    reply: Result<Reply, RequestError>,
    from_offset: i64,
    compacted_below: i64,
) -> Result<Vec<Bytes>, ResponseError> {
    let batches = match reply {
        Ok(Reply::Batches { batches, .. }) => batches,
        Ok(_) => return Err(errors::read(ErrorCode::Internal)),
        Err(error) => return Err(errors::read(error.code)),
    };
    let mut next = None;
    for batch in &batches {
        let header = BatchHeader::parse(batch).map_err(|_| errors::read(ErrorCode::Corrupt))?;
        let follows = match next {
            None => (header.base_offset..=header.last_offset()).contains(&from_offset),
            Some(next) => header.base_offset == next,
        };
        let behind_gap = (next.unwrap_or(from_offset)..compacted_below).contains(&header.base_offset);
        if !follows && !behind_gap {
            error!(%group, from_offset, found = header.base_offset, "the log does not hold what its index says");
            return Err(errors::read(ErrorCode::Internal));
        }
        next = Some(header.last_offset() + 1);
    }
    if batches.is_empty() { Err(errors::read(ErrorCode::Internal)) } else { Ok(batches) }
}

fn size(batches: &[Bytes]) -> usize {
    batches.iter().map(Bytes::len).sum()
}

fn describe(
    call: &Call,
    view: &View,
    asked: &RequestedPartition,
    fetched: &FetchedPartition,
    leaders: &mut BTreeSet<NodeId>,
) -> PartitionData {
    let data = PartitionData::default()
        .with_partition_index(asked.partition.partition)
        .with_preferred_read_replica(BrokerId(if let Served::By(broker) = asked.served { broker } else { -1 }))
        .with_aborted_transactions((asked.isolation == Isolation::ReadCommitted).then(|| aborted(&fetched.aborted)));
    let error = match &fetched.result {
        Ok(batches) => {
            return data
                .with_high_watermark(fetched.high_watermark)
                .with_last_stable_offset(fetched.last_stable_offset)
                .with_log_start_offset(fetched.log_start_offset)
                .with_records(Some(batches.first().cloned().unwrap_or_default()));
        }
        // Only the leader may make a consumer reset its position.
        Err(ResponseError::OffsetOutOfRange) if asked.served == Served::AsFollower => {
            let ahead = asked.partition.fetch_offset > fetched.high_watermark;
            if ahead { ResponseError::OffsetNotAvailable } else { ResponseError::NotLeaderOrFollower }
        }
        Err(error) => *error,
    };
    let data = data
        .with_error_code(error.code())
        .with_high_watermark(-1)
        .with_last_stable_offset(-1)
        .with_log_start_offset(-1)
        .with_records(Some(Bytes::new()));
    let group = match &asked.source {
        Ok((group, _)) => Some(*group),
        Err((group, _)) => *group,
    };
    let moved = matches!(error, ResponseError::NotLeaderOrFollower | ResponseError::FencedLeaderEpoch);
    match group.filter(|_| moved && call.version >= LEADERS_SINCE).and_then(|group| call.leader(view, group)) {
        None => data,
        Some(leader) => {
            leaders.insert(leader.node);
            let current = LeaderIdAndEpoch::default().with_leader_id(BrokerId(leader.id));
            data.with_current_leader(current.with_leader_epoch(leader.epoch))
        }
    }
}
