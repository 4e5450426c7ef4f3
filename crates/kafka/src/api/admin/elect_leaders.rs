//! ElectLeaders (key 43; KIP-183, KIP-460): hands leaderships to the preferred replicas now, rather than in a few seconds.

use std::sync::Arc;

use base::Millis;
use engine::{Request, Target};
use futures::StreamExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use metadata::{Metadata, PartitionRecord};
use tokio::time::Instant;

use super::{authorize_and_catch_up, by_topic, code_and_message, named_or_all, partition, time_left};
use crate::access::Denied;
use crate::api::create_topics::{Failure, deadline};
use crate::api::metadata::is_in_sync;
use crate::call::Call;
use crate::limits::{PARTITION_CHANGES_MAX, PREFERRED_ELECTION_WAIT};

/// Kafka's `ElectionType`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(crate) async fn answer(call: Arc<Call>, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let (began, deadline, kind) = (Instant::now(), deadline(request.timeout_ms), request.election_type);
    let (call, current) = (&call, &authorize_and_catch_up(&call, deadline).await);
    let metadata = &call.broker.metadata();
    let all = request.topic_partitions.is_none();
    let denied = call.caller.authorize_cluster().err();
    // Version 0 has errors only for partitions.
    let response =
        ElectLeadersResponse::default().with_error_code(denied.filter(|_| call.version > 0).map_or(0, Denied::code));
    if all && denied.is_some() {
        return response;
    }
    let named = request.topic_partitions.map(|topics| topics.into_iter().map(|it| (it.topic, it.partitions)));
    let elections = futures::stream::iter(named_or_all(metadata, named)).map(|(topic, index)| async move {
        let elected = async {
            current.clone()?;
            let partition = partition(metadata, &topic, index)?;
            match kind {
                PREFERRED => elect_preferred(call, metadata, partition, time_left(began, deadline)?).await,
                UNCLEAN => Err(refuse_unclean(call.broker.leader(partition.group).is_some())),
                _ => Err((ResponseError::InvalidRequest, format!("there is no election type {kind}"))),
            }
        };
        let (code, message) = code_and_message(elected.await);
        (topic, PartitionResult::default().with_partition_id(index).with_error_code(code).with_error_message(message))
    });
    let mut results: Vec<_> = elections.buffered(PARTITION_CHANGES_MAX).collect().await;
    results.retain(|(_, result)| !all || result.error_code != ResponseError::ElectionNotNeeded.code());
    let topics = by_topic(results)
        .map(|(topic, rows)| ReplicaElectionResult::default().with_topic(topic).with_partition_result(rows));
    response.with_replica_election_results(topics.collect())
}

fn refuse_unclean(has_leader: bool) -> Failure {
    if has_leader {
        return (ResponseError::ElectionNotNeeded, "the partition has a leader".to_owned());
    }
    let message = "muster has no unclean elections: a leader is elected once a majority of the replicas is back";
    (ResponseError::EligibleLeadersNotAvailable, message.to_owned())
}

async fn elect_preferred(
    call: &Call,
    metadata: &Metadata,
    partition: &PartitionRecord,
    deadline: Millis,
) -> Result<(), Failure> {
    let unavailable = |reason: String| (ResponseError::PreferredLeaderNotAvailable, reason);
    let group = partition.group;
    let to = *partition.nodes().first().ok_or_else(|| unavailable("the partition has no replicas".to_owned()))?;
    let leads = || call.broker.leader(group).is_some_and(|(leader, _)| leader == to);
    if leads() {
        return Err((ResponseError::ElectionNotNeeded, format!("node {to} leads already")));
    }
    // A transfer that fails costs the partition an election timeout without writes.
    if !is_in_sync(call, partition, to) {
        return Err(unavailable(format!("the replica on node {to} is not in sync")));
    }
    if !metadata.takes_replicas(to) {
        return Err(unavailable(format!("node {to} is not active")));
    }
    let (began, wait) = (Instant::now(), deadline.min(PREFERRED_ELECTION_WAIT));
    let change = call.caller.audit(vec![partition.topic.clone()]);
    let asked = call.request(Target::Leader(group), wait, Request::TransferLeader { group, to }).await;
    let left = time_left(began, wait).unwrap_or(Millis(0));
    let elected = call.wait_until(left, |_| leads()).await;
    change.end((!elected).then_some(ResponseError::RequestTimedOut));
    if elected {
        return Ok(());
    }
    Err(unavailable(asked.map_or_else(|error| error.message, |_| format!("node {to} did not take over within {wait}"))))
}
