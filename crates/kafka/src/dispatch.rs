//! From a frame to the handler of its request.

use std::future::ready;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use metadata::QuotaKind;

use crate::access::{NotAdmitted, Sasl};
use crate::api;
use crate::api::{admin, groups, transactions};
use crate::call::Call;
use crate::client::{Client, ConnectionState};
use crate::listener::Shared;
use crate::memory::Lease;
use crate::parts::Parts;
use crate::quotas::timed;
use crate::shape::{self, ShapeError};
use crate::versions::Supported;

/// A request that was started.
pub(crate) struct Started {
    pub(crate) api: ApiKey,
    pub(crate) outcome: PendingOutcome,
}

type PendingOutcome = BoxFuture<'static, Outcome>;

/// How a request ended.
pub(crate) enum Outcome {
    Answer(Answer),
    /// The request wants none (produce with acks=0).
    Silence,
    /// The connection must be closed, for this reason.
    Close(String),
    /// A SASL message without Kafka's header.
    Bare(String),
    /// The connection is closed after this.
    LoginFailed(Box<Outcome>),
}

/// An error of the crate `kafka-protocol`, which has no type of its own for them.
type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// Why a response cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EncodeError {
    #[error("{0}")]
    Codec(CodecError),
    #[error("it exceeds 2 GiB")]
    TooLarge,
    #[error(transparent)]
    RecordsTooLarge(#[from] std::num::TryFromIntError),
    #[error("its partitions do not match its records")]
    RecordsMismatch,
}

impl EncodeError {
    pub(crate) fn codec(error: impl Into<CodecError>) -> EncodeError {
        EncodeError::Codec(error.into())
    }
}

/// Why a request of the right shape cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("{0}")]
    Codec(CodecError),
    #[error("a topic's name is null or not UTF-8")]
    TopicName,
    #[error("the name of a group or member is not UTF-8")]
    ShareRequest,
    #[error("{0:?} has no handler")]
    NoHandler(ApiKey),
}

/// Appends a body to a frame.
type Encode = Box<dyn FnOnce(&mut Parts) -> Result<(), EncodeError> + Send>;

/// A response, which is encoded when it is written.
pub(crate) struct Answer {
    correlation_id: i32,
    header_version: i16,
    body: Encode,
    /// The memory of its records.
    pub(crate) lease: Option<Lease>,
}

impl Answer {
    /// Appends the frame; after an error `out` is as it was.
    pub(crate) fn encode(self, out: &mut Parts) -> Result<(), EncodeError> {
        let start = out.own.len();
        let before = out.len();
        out.own.put_i32(0);
        let header = ResponseHeader::default().with_correlation_id(self.correlation_id);
        let encoded = header
            .encode(&mut out.own, self.header_version)
            .map_err(EncodeError::codec)
            .and_then(|()| (self.body)(out))
            .and_then(|()| i32::try_from(out.len() - before - 4).map_err(|_| EncodeError::TooLarge));
        let length = encoded.inspect_err(|_| out.truncate(start))?;
        out.own[start..start + 4].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }
}

/// The body of a response.
pub(crate) trait Response: Encodable + HeaderVersion + Send + 'static {}

impl<R: Encodable + HeaderVersion + Send + 'static> Response for R {}

/// What is known of a request besides its body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context {
    pub(crate) version: i16,
    correlation_id: i32,
}

impl Context {
    /// The answer to this request.
    pub(crate) fn answer<R: Response>(self, body: R) -> Outcome {
        let version = self.version;
        Outcome::Answer(self.answer_by::<R>(move |out| {
            out.own.reserve(body.compute_size(version).unwrap_or_default());
            body.encode(&mut out.own, version).map_err(EncodeError::codec)
        }))
    }

    /// An answer whose body, an `R`, is written by `encode`.
    pub(crate) fn answer_by<R: HeaderVersion>(
        self,
        encode: impl FnOnce(&mut Parts) -> Result<(), EncodeError> + Send + 'static,
    ) -> Answer {
        let header_version = R::header_version(self.version);
        Answer { correlation_id: self.correlation_id, header_version, lease: None, body: Box::new(encode) }
    }
}

/// Why a request is not started. The connection is closed, as Kafka does.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refused {
    #[error(transparent)]
    NotAdmitted(#[from] NotAdmitted),
    #[error("a request of {bytes} bytes is too short to be one of Kafka's")]
    Short { bytes: usize },
    #[error("unsupported kind of request (API key {api_key}, version {version})")]
    Unknown { api_key: i16, version: i16 },
    #[error("unsupported version {version} of {api:?} requests")]
    Version { api: ApiKey, version: i16 },
    #[error("malformed {api:?} request (version {version})")]
    Shape { api: ApiKey, version: i16, source: ShapeError },
    #[error("malformed {api:?} request (version {version}): {reason}")]
    Decode { api: ApiKey, version: i16, reason: DecodeError },
}

/// Decodes a request and starts it. What must keep the order of arrival is done when this returns.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    connection: &Arc<ConnectionState>,
    sasl: &mut Sasl<'_>,
    mut frame: Bytes,
) -> Result<Started, Refused> {
    if sasl.expects_bare_message() {
        return Ok(now(ApiKey::SaslAuthenticate, sasl.bare_message(&frame).await));
    }
    let Some([a, b, c, d, id @ ..]) = frame.first_chunk::<8>() else {
        return Err(Refused::Short { bytes: frame.len() });
    };
    let api_key = i16::from_be_bytes([*a, *b]);
    let version = i16::from_be_bytes([*c, *d]);
    let context = Context { version, correlation_id: i32::from_be_bytes(*id) };
    let supported = Supported::find(api_key).ok_or(Refused::Unknown { api_key, version })?;
    let api = supported.api;
    if !supported.versions().contains(&version) {
        match api {
            // Clients that ask for the versions do not know them yet (KIP-511). Every client reads version 0.
            ApiKey::ApiVersions => {
                let response = api::api_versions::unsupported(supported);
                return Ok(now(api, Context { version: 0, ..context }.answer(response)));
            }
            // Version 0 is served although it is not advertised: Burrow sends it without asking.
            ApiKey::ListOffsets if version == 0 => {}
            _ => return Err(Refused::Version { api, version }),
        }
    }
    let left = shape::check(supported, version, &frame).map_err(|source| Refused::Shape { api, version, source })?;
    let decoded = |reason| Refused::Decode { api, version, reason };
    let header: RequestHeader = decode(&mut frame, api.request_header_version(version)).map_err(decoded)?;
    // Boxed, so that other requests do not carry it.
    if matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
        && let Some(outcome) = Box::pin(route_login(shared, sasl, api, context, &mut frame)).await.map_err(decoded)?
    {
        return Ok(now(api, outcome));
    }
    sasl.admit(api)?;
    let call = Arc::new(Call::admit(shared, connection, api, version).await?);
    let id = header.client_id.unwrap_or_default();
    connection.traffic.started(api, &id);
    if call.caller.is_anonymous() {
        connection.login.list_as_anonymous(&*shared.security, &id);
    }
    let time = shared.meters.of(&shared.broker.metadata(), call.caller.user(), &id, QuotaKind::RequestNanos);
    let client = Client { id, connection: connection.clone(), time };
    let routed = route(Admitted { call, context, body: &mut frame }, client.clone());
    let mut outcome = timed(client.time.clone(), routed).await.map_err(decoded)?;
    debug_assert_eq!(frame.len(), left, "{api:?} {version}: the shape is not that of the decoder");
    if client.time.is_some() {
        outcome = timed(client.time.clone(), outcome).inspect(move |_| _ = client.throttle(None)).boxed();
    }
    Ok(Started { api, outcome })
}

/// The only requests that need no login. `None` for any other.
async fn route_login(
    shared: &Shared,
    sasl: &mut Sasl<'_>,
    api: ApiKey,
    context: Context,
    body: &mut Bytes,
) -> Result<Option<Outcome>, DecodeError> {
    let version = context.version;
    Ok(Some(match api {
        ApiKey::ApiVersions => {
            let active = shared.broker.metadata().cluster_version;
            context.answer(api::api_versions::answer(version, &decode(body, version)?, active))
        }
        ApiKey::SaslHandshake => sasl.handshake(context, decode(body, version)?).await,
        ApiKey::SaslAuthenticate => sasl.authenticate(context, decode(body, version)?).await,
        _ => return Ok(None),
    }))
}

async fn route(request: Admitted<'_>, client: Client) -> Result<PendingOutcome, DecodeError> {
    let context = request.context;
    match request.call.caller.api {
        ApiKey::Produce => produce(request, client).await,
        ApiKey::Fetch => {
            let body = decode(request.body, context.version)?;
            Ok(api::fetch::answer(request.call, context, client, body).boxed())
        }
        ApiKey::ListOffsets if context.version == 0 => {
            let body = api::list_offsets_v0::decode(request.body).ok_or(DecodeError::TopicName)?;
            Ok(api::list_offsets_v0::answer(request.call, context, body).boxed())
        }
        ApiKey::Metadata => request.start(api::metadata::answer),
        ApiKey::CreateTopics => request.start(api::create_topics::answer),
        ApiKey::CreatePartitions => request.start(api::create_partitions::answer),
        ApiKey::DeleteTopics => request.start(api::delete_topics::answer),
        ApiKey::DeleteRecords => request.start(api::delete_records::answer),
        ApiKey::InitProducerId => request.start(api::init_producer_id::answer),
        ApiKey::DescribeConfigs => request.answer(api::describe_configs::answer),
        ApiKey::AlterConfigs => request.start(api::alter_configs::answer),
        ApiKey::IncrementalAlterConfigs => request.start(api::alter_configs::answer_incremental),
        ApiKey::ListOffsets => request.start(api::list_offsets::answer),
        ApiKey::OffsetForLeaderEpoch => request.start(api::offset_for_leader_epoch::answer),
        ApiKey::DescribeClientQuotas => request.start(api::client_quotas::describe),
        ApiKey::AlterClientQuotas => request.start(api::client_quotas::alter),
        ApiKey::DescribeProducers => request.start(api::describe_producers::answer),
        ApiKey::DescribeCluster => request.answer(api::describe_cluster::answer),
        ApiKey::DescribeTopicPartitions => request.answer(api::describe_topic_partitions::answer),

        // Transactions and consumer groups.
        ApiKey::ListTransactions => request.start(transactions::list::answer),
        ApiKey::DescribeTransactions => request.start(transactions::describe::answer),
        ApiKey::WriteTxnMarkers => request.start(transactions::write_markers::answer),
        ApiKey::AddPartitionsToTxn => request.start(transactions::add_partitions::answer),
        ApiKey::AddOffsetsToTxn => request.start(transactions::add_offsets::answer),
        ApiKey::EndTxn => request.start(transactions::end::answer),
        ApiKey::TxnOffsetCommit => request.start(transactions::offset_commit::answer),
        ApiKey::FindCoordinator => request.start(groups::find_coordinator::answer),
        ApiKey::JoinGroup => request.start(|call, body| groups::join::answer(call, client, body)),
        ApiKey::SyncGroup => request.start(groups::sync::answer),
        ApiKey::Heartbeat => request.start(groups::heartbeat::answer),
        ApiKey::LeaveGroup => request.start(groups::leave::answer),
        ApiKey::OffsetCommit => request.start(|call, body| groups::offset_commit::answer(call, client, body)),
        ApiKey::OffsetFetch => request.start(groups::offset_fetch::answer),
        ApiKey::ListGroups => request.start(groups::list::answer),
        ApiKey::DescribeGroups => request.start(groups::describe::answer),
        ApiKey::DeleteGroups => request.start(groups::delete::groups),
        ApiKey::OffsetDelete => request.start(groups::delete::offsets),
        ApiKey::ConsumerGroupDescribe => request.start(groups::consumer_describe::answer),
        ApiKey::ConsumerGroupHeartbeat => {
            request.start(|call, body| groups::consumer_heartbeat::answer(call, client, body))
        }

        // Share groups.
        api @ (ApiKey::ShareFetch | ApiKey::ShareAcknowledge) => {
            let body = api::share::decode(api, context.version, request.body).ok_or(DecodeError::ShareRequest)?;
            Ok(api::share::fetch::answer(request.call, context, client, body).boxed())
        }
        ApiKey::DescribeShareGroupOffsets => request.start(api::share::offsets::describe),
        ApiKey::ShareGroupHeartbeat => request.start(|call, body| api::share::members::heartbeat(call, client, body)),
        ApiKey::ShareGroupDescribe => request.start(api::share::members::describe),
        ApiKey::AlterShareGroupOffsets => request.start(api::share::offsets::alter),
        ApiKey::DeleteShareGroupOffsets => request.start(api::share::offsets::delete),
        // Requests of the tools that operate a cluster.
        ApiKey::DescribeAcls => request.start(admin::acls::describe),
        ApiKey::CreateAcls => request.start(admin::acls::create),
        ApiKey::DeleteAcls => request.start(admin::acls::delete),
        ApiKey::AlterReplicaLogDirs => request.answer(admin::log_dirs::alter),
        ApiKey::DescribeLogDirs => request.start(admin::log_dirs::describe),
        ApiKey::ElectLeaders => request.start(admin::elect_leaders::answer),
        ApiKey::AlterPartitionReassignments => request.start(admin::reassignments::alter),
        ApiKey::ListPartitionReassignments => request.start(admin::reassignments::list),
        ApiKey::DescribeUserScramCredentials => request.start(admin::scram_credentials::describe),
        ApiKey::AlterUserScramCredentials => request.start(admin::scram_credentials::alter),
        ApiKey::DescribeQuorum => request.start(admin::quorum::answer),
        ApiKey::UpdateFeatures => request.answer(admin::features::update),
        ApiKey::ListConfigResources => request.answer(admin::config_resources::answer),
        other => Err(DecodeError::NoHandler(other)),
    }
}

async fn produce(request: Admitted<'_>, client: Client) -> Result<PendingOutcome, DecodeError> {
    let Admitted { call, context, body } = request;
    let bytes = body.len();
    let request = decode(body, context.version)?;
    let meter = call.meters.of(&call.broker.metadata(), call.caller.user(), &client.id, QuotaKind::ProducedBytes);
    let for_bytes = client.throttle(meter.map(|meter| meter.charge(bytes as u64)));
    let connection = client.connection.clone();
    let time = client.time.clone();
    // The id would keep the whole frame alive.
    let client = Client { id: Default::default(), ..client };
    let throttle_ms = move || client.throttle(None).max(for_bytes);

    let checks = api::produce::start(call.clone(), context, throttle_ms, request);
    let started = connection.slow_checks.run(&call.workers, time, checks).await;
    Ok(started.unwrap_or_else(|| ready(Outcome::Close("this node is stopping".to_owned())).boxed()))
}

/// A request that may be served, with its body still encoded.
struct Admitted<'a> {
    call: Arc<Call>,
    context: Context,
    body: &'a mut Bytes,
}

impl Admitted<'_> {
    /// Runs a handler that never waits.
    fn answer<Q: Decodable, R: Response>(self, handler: fn(&Call, &Q) -> R) -> Result<PendingOutcome, DecodeError> {
        let response = handler(&self.call, &decode(self.body, self.context.version)?);
        Ok(ready(self.context.answer(response)).boxed())
    }

    /// Runs a handler until it first waits. Anything that it has handed to the engine by then keeps the order of arrival,
    /// which [`crate::order`] relies on, and is carried out even if the client disconnects at once.
    fn start<Q: Decodable, F>(self, handler: impl FnOnce(Arc<Call>, Q) -> F) -> Result<PendingOutcome, DecodeError>
    where
        F: Future<Output: Response> + Send + 'static,
    {
        let Admitted { call, context, body } = self;
        let response = handler(call, decode(body, context.version)?);
        let mut pending = response.map(move |response| context.answer(response)).boxed();
        match pending.as_mut().now_or_never() {
            Some(outcome) => Ok(ready(outcome).boxed()),
            None => Ok(pending),
        }
    }
}

fn decode<R: Decodable>(body: &mut Bytes, version: i16) -> Result<R, DecodeError> {
    R::decode(body, version).map_err(|error| DecodeError::Codec(error.into()))
}

fn now(api: ApiKey, outcome: Outcome) -> Started {
    Started { api, outcome: ready(outcome).boxed() }
}
