//! Produce (key 0): checks batches, hands them to the engine, answers when it does.

use std::collections::BTreeSet;

use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::acl::ResourceType;
use base::{ErrorCode, GroupId, Millis, Wall};
use bytes::Bytes;
use engine::{Acks, Produce, Reply, Request, RequestError, Target, Transactional};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId, ProduceRequest, TopicName};
use metadata::TopicRecord;
use stream::topic::{WriteRefused, WriteRules};
use stream::{BatchError, BatchHeader, batch};

use crate::access::NOT_AUTHORIZED;
use crate::api::create_topics::{Failure, deadline};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};
use crate::limits::RECORD_ERRORS_MAX;
use crate::slow_checks::TURN;
use crate::topics::{TopicRef, View, partition_of};
use crate::{PendingReply, errors};

/// The first version that names topics by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version in which a partition joins a transaction with its first record (KIP-890's second protocol).
const JOINS_SINCE: i16 = 12;
/// The first version in which a refusal names the partition's leader.
const LEADERS_SINCE: i16 = 10;
/// A connection sends no responses while its request waits, so this stays far below the timeouts of clients.
const CONGESTION_WAIT_MAX: Duration = Duration::from_secs(2);
const NOT_FOUND: &str = "this topic or partition does not exist";

/// The outcome for one partition.
struct PartitionResult {
    /// The time that its records got from this broker, or -1.
    append_time: i64,
    index: i32,
    group: Option<GroupId>,
    result: Result<Offsets, Failure>,
    /// The records for which the batch is refused, by their index in it (KIP-467).
    record_errors: Vec<(i32, BatchError)>,
}

/// One partition of a request that has started.
enum PartitionWrite {
    Refused(PartitionResult),
    Proposed { index: i32, group: GroupId, append_time: i64, reply: PendingReply },
}

impl PartitionWrite {
    async fn result(self) -> PartitionResult {
        match self {
            PartitionWrite::Refused(result) => result,
            PartitionWrite::Proposed { index, group, append_time, reply } => {
                let result = outcome(reply.await);
                PartitionResult { index, group: Some(group), append_time, result, record_errors: Vec::new() }
            }
        }
    }
}

/// The offsets that a successful write reports.
struct Offsets {
    base_offset: i64,
    log_start_offset: i64,
}

/// The parts of a request that hold for all partitions of one topic.
struct TopicWrite<'a> {
    call: &'a Call,
    view: &'a View,
    topic: &'a TopicRecord,
    rules: WriteRules,
    acks: Acks,
    transaction: Option<&'a Transactional>,
    deadline: Millis,
}

/// Checks everything and hands it to the engine before it returns, so that the requests of a connection keep their
/// order; partitions do not wait for each other.
///
/// The batches are copied while they are in the processor's cache, and nothing refers to the frame afterwards. The next frame can
/// therefore reuse its memory, and the core sets the offsets without another copy.
pub(crate) async fn start(
    call: Arc<Call>,
    context: Context,
    throttle_ms: impl FnOnce() -> i32 + Send + 'static,
    request: ProduceRequest,
) -> BoxFuture<'static, Outcome> {
    let by_id = context.version >= TOPIC_IDS_SINCE;
    let view = call.view(by_id);
    let joins = context.version >= JOINS_SINCE;
    let transaction = request.transactional_id.map(|id| Transactional { id: id.to_string(), joins });
    let acks = allowed_acks(&call, request.acks, transaction.as_ref());
    let wants_answer = request.acks != 0;
    let deadline = deadline(request.timeout_ms);
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut record_errors_left = RECORD_ERRORS_MAX;
    let mut turn = Instant::now();
    let wait_until = tokio::time::Instant::now() + CONGESTION_WAIT_MAX;
    for topic in request.topic_data {
        let reference = TopicRef::of(&topic.name, topic.topic_id, context.version, TOPIC_IDS_SINCE);
        let write = acks.clone().and_then(|acks| {
            let topic = writable(&view, &reference)?;
            let rules = WriteRules::of(&view.metadata.topic_config(topic));
            Ok(TopicWrite { call: &call, view: &view, topic, rules, acks, transaction: transaction.as_ref(), deadline })
        });
        let mut partitions = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            partitions.push(match &write {
                Ok(write) => {
                    if let Ok(group) = partition_of(write.topic, data.index) {
                        await_room(&call, group, wait_until).await;
                    }
                    write_partition(write, data, &mut record_errors_left)
                }
                Err(refused) => failed(data.index, None, refused.clone()),
            });
            if turn.elapsed() > TURN {
                tokio::task::yield_now().await;
                turn = Instant::now();
            }
        }
        let name = TopicName(topic.name.to_string().into());
        topics.push((TopicProduceResponse::default().with_name(name).with_topic_id(topic.topic_id), partitions));
    }
    async move {
        let response = respond(&call, topics).await;
        if wants_answer {
            return context.answer(response.with_throttle_time_ms(throttle_ms()));
        }
        // Kafka's way to tell a producer that wants no answers: it will reconnect and look for the leader.
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        match partitions.find_map(|it| ResponseError::try_from_code(it.error_code).zip(it.error_message.as_ref())) {
            None => Outcome::Silence,
            Some((error, message)) => Outcome::Close(format!("a write with acks=0 failed: {error}: {message}")),
        }
    }
    .boxed()
}

/// Waits for the engine's replies, which are all under way.
async fn respond(call: &Call, topics: Vec<(TopicProduceResponse, Vec<PartitionWrite>)>) -> ProduceResponse {
    let mut response = ProduceResponse::default();
    let mut leaders = BTreeSet::new();
    for (mut topic, partitions) in topics {
        for partition in partitions {
            topic.partition_responses.push(describe(call, partition.result().await, &mut leaders));
        }
        response.responses.push(topic);
    }
    let endpoint = |node| {
        let broker = call.view(false).broker(node)?;
        let endpoint = NodeEndpoint::default().with_node_id(BrokerId(broker.id)).with_host(broker.host);
        Some(endpoint.with_port(broker.port).with_rack(broker.rack))
    };
    response.with_node_endpoints(leaders.into_iter().filter_map(endpoint).collect())
}

/// Checks the parts of a request that hold for all its partitions.
fn allowed_acks(call: &Call, acks: i16, transaction: Option<&Transactional>) -> Result<Acks, Failure> {
    if let Some(transaction) = transaction {
        call.caller.authorize(ResourceType::TransactionalId, &transaction.id)?;
    }
    match (acks, transaction) {
        (0, None) => Ok(Acks::None),
        (1, None) => Ok(Acks::Leader),
        (-1, _) => Ok(Acks::All),
        _ => Err(refusal(ResponseError::InvalidRequiredAcks, "acks must be 0, 1 or all (-1)")),
    }
}

fn refusal(error: ResponseError, message: impl Into<String>) -> Failure {
    (error, message.into())
}

fn failed(index: i32, group: Option<GroupId>, refused: Failure) -> PartitionWrite {
    PartitionWrite::Refused(PartitionResult {
        index,
        group,
        append_time: -1,
        result: Err(refused),
        record_errors: Vec::new(),
    })
}

async fn await_room(call: &Call, group: GroupId, until: tokio::time::Instant) {
    while let Some(relief) = call.broker.congestion(group)
        && tokio::time::Instant::now() < until
    {
        // After that time the engine decides whether it has room.
        let _ = tokio::time::timeout_at(until, relief).await;
    }
}

fn writable<'a>(view: &'a View, topic: &TopicRef) -> Result<&'a TopicRecord, Failure> {
    match (view.topic(topic), view.name(topic).map_or(Ok(()), |name| view.metadata.check_writable(name))) {
        (Err(error @ ResponseError::TopicAuthorizationFailed), _) => Err(refusal(error, NOT_AUTHORIZED)),
        // A console holds what a guest printed and the events what happened: a client's words among them would be forged.
        // Muster's own producers do not come this way. The error is Kafka's for its own internal topics.
        (_, Err(reason)) => Err(refusal(ResponseError::InvalidTopicException, reason.message)),
        (Err(error), Ok(())) => Err(refusal(error, NOT_FOUND)),
        (Ok(topic), Ok(())) => view
            .metadata
            .check_unlinked(&topic.name)
            .map(|()| topic)
            .map_err(|reason| refusal(ResponseError::PolicyViolation, reason.message)),
    }
}

/// Checks the batch for one partition and hands it to the engine.
fn write_partition(
    write: &TopicWrite<'_>,
    data: PartitionProduceData,
    record_errors_left: &mut usize,
) -> PartitionWrite {
    let TopicWrite { call, view, topic, ref rules, acks, transaction, deadline } = *write;
    let index = data.index;
    let group = match partition_of(topic, index) {
        Ok(group) => group,
        Err(error) => return failed(index, None, refusal(error, NOT_FOUND)),
    };
    let records = data.records.unwrap_or_default();
    if let Err(refused) = check_topic_settings(view, rules, group, records.len(), acks) {
        return failed(index, Some(group), refused);
    }
    let wall = runtime::Clock.now().wall;
    let (batch, append_time) = match check_batch(records.clone(), rules, wall) {
        Ok(checked) => checked,
        Err(
            error @ (BatchError::KeyMissing | BatchError::TimestampAhead { .. } | BatchError::TimestampBehind { .. }),
        ) => {
            let record_errors = rules.refused_records(&records, wall, *record_errors_left);
            *record_errors_left -= record_errors.len();
            // As in Kafka, one wrong timestamp decides the error code of the batch.
            let wrong_time = record_errors.iter().find(|(_, error)| *error != BatchError::KeyMissing);
            let error = wrong_time.map_or(error, |(_, error)| *error);
            let result = Err(refusal(errors::batch(&error), error.to_string()));
            return PartitionWrite::Refused(PartitionResult {
                index,
                group: Some(group),
                append_time: -1,
                result,
                record_errors,
            });
        }
        Err(error) => return failed(index, Some(group), refusal(errors::batch(&error), error.to_string())),
    };
    let transactional = BatchHeader::read(&batch).is_ok_and(|header| header.is_transactional());
    // Leaving out the id must not be a way into somebody else's transaction.
    if transactional && transaction.is_none() && !call.caller.is_anonymous() {
        let error = ResponseError::TransactionalIdAuthorizationFailed;
        return failed(index, Some(group), refusal(error, "a transactional batch needs a transactional id"));
    }
    let produce = Produce { group, acks, batches: vec![Bytes::copy_from_slice(&batch)] };
    let request = match transaction.filter(|_| transactional) {
        Some(transaction) => Request::ProduceInTransaction { produce, transaction: transaction.clone() },
        None => Request::Produce(produce),
    };
    let reply = call.request(Target::Here, deadline, request);
    PartitionWrite::Proposed { index, group, append_time, reply }
}

/// Checks that the topic's settings allow a batch of this size with these acks.
fn check_topic_settings(
    view: &View,
    rules: &WriteRules,
    group: GroupId,
    bytes: usize,
    acks: Acks,
) -> Result<(), Failure> {
    let voters = (acks == Acks::All && rules.replicas_min > 1).then(|| view.metadata.voters(group));
    rules.check(bytes, voters).map_err(|refused| {
        let error = match refused {
            WriteRefused::TooLarge { .. } => ResponseError::MessageTooLarge,
            WriteRefused::TooFewReplicas { .. } => ResponseError::NotEnoughReplicas,
        };
        refusal(error, refused.to_string())
    })
}

/// Checks that `records` is one complete batch with a valid checksum and readable records. Returns the batch to write,
/// and the append time that this broker gave it, or -1.
fn check_batch(records: Bytes, rules: &WriteRules, wall: Wall) -> Result<(Bytes, i64), BatchError> {
    let mut batches = batch::split(records)?;
    let batch = batches.pop().ok_or(BatchError::Empty)?;
    if !batches.is_empty() {
        return Err(BatchError::Several(batches.len() + 1));
    }
    let header = batch::check_produced(&batch)?;
    let check_records = if rules.keyed { stream::check_keyed_records } else { stream::check_records };
    let times = check_records(&header, &batch)?;
    let append_time = if rules.append_time { wall.0 } else { -1 };
    Ok((rules.apply(batch, times, wall)?, append_time))
}

fn outcome(reply: Result<Reply, RequestError>) -> Result<Offsets, Failure> {
    match reply {
        Ok(Reply::Produced { base_offset, log_start_offset }) => Ok(Offsets { base_offset, log_start_offset }),
        Ok(other) => Err(refusal(errors::produce(ErrorCode::Internal), format!("an unexpected reply: {other:?}"))),
        Err(error) => Err(refusal(errors::produce(error.code), error.message)),
    }
}

fn describe(call: &Call, done: PartitionResult, leaders: &mut BTreeSet<base::NodeId>) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(done.index).with_log_append_time_ms(done.append_time);
    let (error, message) = match done.result {
        Ok(Offsets { base_offset, log_start_offset }) => {
            return response.with_base_offset(base_offset).with_log_start_offset(log_start_offset);
        }
        Err(failure) => failure,
    };
    let record_error = |(index, error): &(i32, BatchError)| {
        let message = Some(error.to_string().into());
        BatchIndexAndErrorMessage::default().with_batch_index(*index).with_batch_index_error_message(message)
    };
    let response = response
        .with_record_errors(done.record_errors.iter().map(record_error).collect())
        .with_error_code(error.code())
        .with_error_message(Some(message.into()))
        .with_base_offset(-1)
        .with_log_start_offset(-1);
    let leader = done.group.and_then(|group| call.leader(&call.view(false), group));
    match leader {
        Some(leader) if error == ResponseError::NotLeaderOrFollower && call.version >= LEADERS_SINCE => {
            leaders.insert(leader.node);
            let current = LeaderIdAndEpoch::default().with_leader_id(BrokerId(leader.id));
            response.with_current_leader(current.with_leader_epoch(leader.epoch))
        }
        _ => response,
    }
}
