//! From a frame to the handler of its request.

use std::sync::Arc;

use base::ClusterVersion;
use bytes::{BufMut, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, ProduceRequest, RequestHeader, ResponseHeader};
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
use crate::versions::{Support, support};

/// A request that was started.
pub(crate) struct Started {
    pub(crate) api: ApiKey,
    pub(crate) outcome: BoxFuture<'static, Outcome>,
}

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
        let (start, before) = (out.own.len(), out.len());
        out.own.put_i32(0);
        let header = ResponseHeader::default().with_correlation_id(self.correlation_id);
        let encoded = header
            .encode(&mut out.own, self.header_version)
            .map_err(EncodeError::codec)
            .and_then(|()| (self.body)(out))
            .and_then(|()| i32::try_from(out.len() - before - 4).map_err(|_| EncodeError::TooLarge));
        match encoded {
            Ok(length) => {
                out.own[start..start + 4].copy_from_slice(&length.to_be_bytes());
                Ok(())
            }
            Err(error) => {
                out.truncate(start);
                Err(error)
            }
        }
    }
}

/// What is known of a request besides its body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context {
    pub(crate) version: i16,
    correlation_id: i32,
}

impl Context {
    /// The answer to this request.
    pub(crate) fn answer<R: Encodable + HeaderVersion + Send + 'static>(self, body: R) -> Outcome {
        self.answer_in(self.version, body)
    }

    /// An answer in another version than the request's.
    pub(crate) fn answer_in<R: Encodable + HeaderVersion + Send + 'static>(self, version: i16, body: R) -> Outcome {
        Outcome::Answer(self.answer_by::<R>(version, move |out| {
            out.own.reserve(body.compute_size(version).unwrap_or_default());
            body.encode(&mut out.own, version).map_err(EncodeError::codec)
        }))
    }

    /// An answer whose body, an `R`, is written by `encode`.
    pub(crate) fn answer_by<R: HeaderVersion>(
        self,
        version: i16,
        encode: impl FnOnce(&mut Parts) -> Result<(), EncodeError> + Send + 'static,
    ) -> Answer {
        let header_version = R::header_version(version);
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
    frame: Bytes,
) -> Result<Started, Refused> {
    if sasl.expects_bare_message() {
        return Ok(now(ApiKey::SaslAuthenticate, sasl.bare_message(&frame).await));
    }
    let Some([a, b, c, d, id @ ..]) = frame.first_chunk::<8>() else {
        return Err(Refused::Short { bytes: frame.len() });
    };
    let (api_key, version) = (i16::from_be_bytes([*a, *b]), i16::from_be_bytes([*c, *d]));
    let context = Context { version, correlation_id: i32::from_be_bytes(*id) };
    let api = match support(api_key, version) {
        Support::Yes(api) => api,
        // Clients that ask for the versions do not know them yet (KIP-511).
        Support::Version(ApiKey::ApiVersions) => {
            return Ok(now(ApiKey::ApiVersions, api::api_versions::unsupported(context)));
        }
        Support::Version(ApiKey::ListOffsets) if version == 0 => ApiKey::ListOffsets,
        Support::Version(api) => return Err(Refused::Version { api, version }),
        Support::No => return Err(Refused::Unknown { api_key, version }),
    };
    let left = shape::check(api, version, &frame).map_err(|source| Refused::Shape { api, version, source })?;
    let mut frame = frame;
    let decoded = |reason| Refused::Decode { api, version, reason };
    let header: RequestHeader = decode(&mut frame, api.request_header_version(version)).map_err(decoded)?;
    if let Some(outcome) = route_login(shared, sasl, api, context, &mut frame).await.map_err(decoded)? {
        return Ok(now(api, outcome));
    }
    sasl.admit(api)?;
    let call = Arc::new(Call::admit(shared, connection, api).await?);
    let id = header.client_id.unwrap_or_default();
    connection.traffic.started(api, &id);
    if call.caller.is_anonymous() {
        connection.login.list_as_anonymous(&*shared.security, &id);
    }
    let time = shared.meters.of(&shared.broker.metadata(), call.caller.user(), &id, QuotaKind::RequestNanos);
    let client = Client { id, connection: connection.clone(), time };
    let routed = route(call, api, context, client.clone(), &mut frame);
    let started = timed(client.time.clone(), routed).await.map_err(decoded)?;
    debug_assert_eq!(frame.len(), left, "{api:?} {version}: the shape is not that of the decoder");
    if client.time.is_none() {
        return Ok(started);
    }
    Ok(small(api, timed(client.time.clone(), started.outcome).inspect(move |_| _ = client.throttle(None))))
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
            let coordinators = shared.broker.metadata().too_early(ClusterVersion::V3).is_none();
            api::api_versions::answer(context, &decode(body, version)?, coordinators)
        }
        ApiKey::SaslHandshake => sasl.handshake(context, decode(body, version)?).await,
        ApiKey::SaslAuthenticate => sasl.authenticate(context, decode(body, version)?).await,
        _ => return Ok(None),
    }))
}

async fn route(
    call: Arc<Call>,
    api: ApiKey,
    context: Context,
    client: Client,
    body: &mut Bytes,
) -> Result<Started, DecodeError> {
    let version = context.version;
    Ok(match api {
        ApiKey::Metadata => small(api, api::metadata::answer(call, context, decode(body, version)?)),
        ApiKey::CreateTopics => small(api, api::create_topics::answer(call, context, decode(body, version)?)),
        ApiKey::CreatePartitions => small(api, api::create_partitions::answer(call, context, decode(body, version)?)),
        ApiKey::DeleteTopics => small(api, api::delete_topics::answer(call, context, decode(body, version)?)),
        ApiKey::DeleteRecords => small(api, api::delete_records::answer(call, context, decode(body, version)?)),
        ApiKey::InitProducerId => small(api, api::init_producer_id::answer(call, context, decode(body, version)?)),
        ApiKey::DescribeConfigs => now(api, api::describe_configs::answer(&call, context, &decode(body, version)?)),
        ApiKey::AlterConfigs => small(api, api::alter_configs::answer(call, context, decode(body, version)?)),
        ApiKey::IncrementalAlterConfigs => {
            small(api, api::alter_configs::answer_incremental(call, context, decode(body, version)?))
        }
        ApiKey::ListOffsets if version == 0 => {
            let request = api::list_offsets_v0::decode(body).ok_or(DecodeError::TopicName)?;
            small(api, api::list_offsets_v0::answer(call, context, request))
        }
        ApiKey::ListOffsets => small(api, api::list_offsets::answer(call, context, decode(body, version)?)),
        ApiKey::OffsetForLeaderEpoch => {
            small(api, api::offset_for_leader_epoch::answer(call, context, decode(body, version)?))
        }
        ApiKey::Produce => {
            let bytes = body.len();
            Started { api, outcome: produce(call, context, client, (decode(body, version)?, bytes)).await }
        }
        ApiKey::DescribeClientQuotas => small(api, api::client_quotas::describe(call, context, decode(body, version)?)),
        ApiKey::AlterClientQuotas => small(api, api::client_quotas::alter(call, context, decode(body, version)?)),
        ApiKey::DescribeProducers => small(api, api::describe_producers::answer(call, context, decode(body, version)?)),
        ApiKey::DescribeCluster => now(api, api::describe_cluster::answer(&call, context, &decode(body, version)?)),
        ApiKey::DescribeTopicPartitions => {
            now(api, api::describe_topic_partitions::answer(&call, context, &decode(body, version)?))
        }
        ApiKey::Fetch => small(api, api::fetch::answer(call, context, client, decode(body, version)?)),
        _ => return route_coordinated(call, api, context, &client, body),
    })
}

async fn produce(
    call: Arc<Call>,
    context: Context,
    client: Client,
    (request, bytes): (ProduceRequest, usize),
) -> BoxFuture<'static, Outcome> {
    let meter = call.meters.of(&call.broker.metadata(), call.caller.user(), &client.id, QuotaKind::ProducedBytes);
    let for_bytes = client.throttle(meter.map(|meter| meter.charge(bytes as u64)));
    let (connection, time) = (client.connection.clone(), client.time.clone());
    let throttle_ms = move || client.throttle(None).max(for_bytes);
    let checks = api::produce::start(call.clone(), context, throttle_ms, request);
    let started = connection.slow_checks.run(&call.workers, time, checks).await;
    started.unwrap_or_else(|| std::future::ready(Outcome::Close("this node is stopping".to_owned())).boxed())
}

/// Requests about consumer groups and transactions.
fn route_coordinated(
    call: Arc<Call>,
    api: ApiKey,
    context: Context,
    client: &Client,
    body: &mut Bytes,
) -> Result<Started, DecodeError> {
    let version = context.version;
    Ok(match api {
        ApiKey::ListTransactions => small(api, transactions::list::answer(call, context, decode(body, version)?)),
        ApiKey::DescribeTransactions => {
            small(api, transactions::describe::answer(call, context, decode(body, version)?))
        }
        ApiKey::WriteTxnMarkers => {
            small(api, transactions::write_markers::answer(call, context, decode(body, version)?))
        }
        ApiKey::AddPartitionsToTxn => {
            small(api, transactions::add_partitions::start(&call, context, decode(body, version)?))
        }
        ApiKey::AddOffsetsToTxn => small(api, transactions::add_offsets::start(&call, context, decode(body, version)?)),
        ApiKey::EndTxn => small(api, transactions::end::start(&call, context, decode(body, version)?)),
        ApiKey::TxnOffsetCommit => {
            small(api, transactions::offset_commit::start(&call, context, decode(body, version)?))
        }
        ApiKey::FindCoordinator => small(api, groups::find_coordinator::answer(call, context, decode(body, version)?)),
        ApiKey::JoinGroup => small(api, groups::join::start(&call, context, client, decode(body, version)?)),
        ApiKey::SyncGroup => small(api, groups::sync::start(&call, context, decode(body, version)?)),
        ApiKey::Heartbeat => small(api, groups::heartbeat::start(&call, context, decode(body, version)?)),
        ApiKey::LeaveGroup => small(api, groups::leave::start(&call, context, decode(body, version)?)),
        ApiKey::OffsetCommit => {
            small(api, groups::offset_commit::start(&call, context, client, decode(body, version)?))
        }
        ApiKey::OffsetFetch => small(api, groups::offset_fetch::start(&call, context, decode(body, version)?)),
        ApiKey::ListGroups => small(api, groups::list::start(&call, context, decode(body, version)?)),
        ApiKey::DescribeGroups => small(api, groups::describe::start(&call, context, decode(body, version)?)),
        ApiKey::DeleteGroups => small(api, groups::delete::groups(&call, context, decode(body, version)?)),
        ApiKey::OffsetDelete => small(api, groups::delete::offsets(&call, context, decode(body, version)?)),
        ApiKey::ConsumerGroupDescribe => {
            small(api, groups::consumer_describe::answer(call, context, decode(body, version)?))
        }
        ApiKey::ConsumerGroupHeartbeat => {
            small(api, groups::consumer_heartbeat::start(&call, context, client, decode(body, version)?))
        }
        _ => return route_admin(call, api, context, body),
    })
}

/// Requests of the tools that operate a cluster.
fn route_admin(call: Arc<Call>, api: ApiKey, context: Context, body: &mut Bytes) -> Result<Started, DecodeError> {
    let version = context.version;
    Ok(match api {
        ApiKey::DescribeAcls => small(api, admin::acls::describe(call, context, decode(body, version)?)),
        ApiKey::CreateAcls => small(api, admin::acls::create(call, context, decode(body, version)?)),
        ApiKey::DeleteAcls => small(api, admin::acls::delete(call, context, decode(body, version)?)),
        ApiKey::AlterReplicaLogDirs => now(api, admin::log_dirs::alter(&call, context, &decode(body, version)?)),
        ApiKey::DescribeLogDirs => small(api, admin::log_dirs::describe(call, context, decode(body, version)?)),
        ApiKey::ElectLeaders => small(api, admin::elect_leaders::answer(call, context, decode(body, version)?)),
        ApiKey::AlterPartitionReassignments => {
            small(api, admin::reassignments::alter(call, context, decode(body, version)?))
        }
        ApiKey::ListPartitionReassignments => {
            small(api, admin::reassignments::list(call, context, decode(body, version)?))
        }
        ApiKey::DescribeUserScramCredentials => {
            small(api, admin::scram_credentials::describe(call, context, decode(body, version)?))
        }
        ApiKey::AlterUserScramCredentials => {
            small(api, admin::scram_credentials::alter(call, context, decode(body, version)?))
        }
        ApiKey::DescribeQuorum => small(api, admin::quorum::answer(call, context, decode(body, version)?)),
        ApiKey::UpdateFeatures => now(api, admin::features::update(&call, context, &decode(body, version)?)),
        ApiKey::ListConfigResources => {
            now(api, admin::config_resources::answer(&call, context, decode(body, version)?))
        }
        other => return Err(DecodeError::NoHandler(other)),
    })
}

fn decode<R: Decodable>(body: &mut Bytes, version: i16) -> Result<R, DecodeError> {
    R::decode(body, version).map_err(|error| DecodeError::Codec(error.into()))
}

fn now(api: ApiKey, outcome: Outcome) -> Started {
    small(api, std::future::ready(outcome))
}

fn small(api: ApiKey, outcome: impl Future<Output = Outcome> + Send + 'static) -> Started {
    Started { api, outcome: outcome.boxed() }
}
