//! FindCoordinator (key 10): which node coordinates a consumer group, or a transactional id. Whoever asks first has the
//! coordinators made.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::ClusterVersion;
use base::limits::COORDINATOR_PARTITIONS;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::{Command, CoordinatorKind};

use crate::api::create_topics::{Failure, command_result};
use crate::call::Call;
use crate::limits::COORDINATOR_WAIT;
use crate::topics::{BrokerAddress, View};

/// Since when one request may ask for several coordinators.
const SEVERAL_SINCE: i16 = 4;
const CONSUMER_GROUPS: i8 = 0;
const TRANSACTIONS: i8 = 1;

pub(crate) async fn answer(call: Arc<Call>, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let several = call.version >= SEVERAL_SINCE;
    let keys = if several { request.coordinator_keys } else { vec![request.key] };
    let ready = match request.key_type {
        CONSUMER_GROUPS => Ok(CoordinatorKind::ConsumerGroups),
        TRANSACTIONS => Ok(CoordinatorKind::Transactions),
        other => Err((ResponseError::InvalidRequest, format!("muster has no coordinators of kind {other}"))),
    };
    let resource = if request.key_type == TRANSACTIONS { ResourceType::TransactionalId } else { ResourceType::Group };
    let authorize = |key: &str| call.caller.authorize(resource, key).map_err(Failure::from);
    let allowed: Vec<StrBytes> = keys.iter().filter(|key| authorize(key).is_ok()).cloned().collect();
    let ready = match ready {
        Ok(kind) if !allowed.is_empty() => prepare(&call, kind, &allowed).await.map(|()| kind),
        other => other,
    };
    let view = call.view(false);
    let find = |key: StrBytes| {
        let coordinator = Coordinator::default().with_key(key.clone());
        match authorize(&key).and(ready.clone()).and_then(|kind| find(&call, &view, kind, &key)) {
            Ok(broker) => coordinator
                .with_node_id(BrokerId(broker.id))
                .with_host(broker.host)
                .with_port(broker.port)
                .with_error_message(None),
            Err((error, message)) => coordinator
                .with_node_id(BrokerId(-1))
                .with_port(-1)
                .with_error_code(error.code())
                .with_error_message(Some(message.into())),
        }
    };
    let mut coordinators: Vec<Coordinator> = keys.into_iter().map(find).collect();
    if several {
        return FindCoordinatorResponse::default().with_coordinators(coordinators);
    }
    let only = coordinators.pop().unwrap_or_default();
    FindCoordinatorResponse::default()
        .with_error_code(only.error_code)
        .with_error_message(only.error_message)
        .with_node_id(only.node_id)
        .with_host(only.host)
        .with_port(only.port)
}

/// Makes the coordinators if there are none, and waits a moment for leaders of those asked for.
async fn prepare(call: &Call, kind: CoordinatorKind, keys: &[StrBytes]) -> Result<(), Failure> {
    let metadata = call.broker.metadata();
    if !metadata.coordinators.contains_key(&kind) {
        if let Some(reason) = metadata.too_early(ClusterVersion::V3) {
            return Err((not_available(kind, call.version), format!("not available yet: {reason}")));
        }
        let command = Command::CreateCoordinators { kind, partitions: COORDINATOR_PARTITIONS };
        let created = command_result(call, command, COORDINATOR_WAIT).await;
        created.map_err(|(_, message)| (ResponseError::CoordinatorNotAvailable, message))?;
    }
    let known = |view: &View| keys.iter().all(|key| find(call, view, kind, key).is_ok());
    call.wait_until(COORDINATOR_WAIT, known).await;
    Ok(())
}

fn find(call: &Call, view: &View, kind: CoordinatorKind, key: &str) -> Result<BrokerAddress, Failure> {
    let coordinator = view.metadata.coordinator(kind, key);
    let leader = coordinator.and_then(|coordinator| call.leader(view, coordinator));
    leader.and_then(|leader| view.broker(leader.node)).ok_or_else(|| {
        let message = format!("no node coordinates '{key}' at the moment: try again");
        (ResponseError::CoordinatorNotAvailable, message)
    })
}

/// An error on which clients give up: after "coordinator not available" they would ask again for ever.
fn not_available(kind: CoordinatorKind, version: i16) -> ResponseError {
    match kind {
        // Of a transactional producer's errors, librdkafka (which asks in version 2) takes only missing authorization as final.
        CoordinatorKind::Transactions if version < SEVERAL_SINCE => ResponseError::TransactionalIdAuthorizationFailed,
        _ => ResponseError::UnsupportedVersion,
    }
}
