//! DescribeQuorum (key 55; KIP-595, KIP-836): `__meta`, under the name of Kafka's metadata log. Learners are its observers.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ClusterVersion, GroupId};
use engine::{Quorum, QuorumMember, Reply, Request, Target};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName};

use crate::access::listener_name;
use crate::api::create_topics::Failure;
use crate::call::Call;
use crate::errors;
use crate::topics::broker_id;

const METADATA_TOPIC: &str = "__cluster_metadata";
/// Since when the answer has the voters' addresses.
const NODES_SINCE: i16 = 2;

pub(crate) async fn answer(call: Arc<Call>, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let mut response = DescribeQuorumResponse::default();
    let quorum = match ask(&call, &request).await {
        Ok(quorum) => quorum,
        Err((error, message)) => {
            return response.with_error_code(error.code()).with_error_message(Some(message.into()));
        }
    };
    let members = |voter: bool| quorum.members.iter().filter(move |it| it.voter == voter);
    let states = |voter: bool| members(voter).map(|it| state(it, quorum.commit)).collect();
    let partition = PartitionData::default()
        .with_leader_id(BrokerId(broker_id(quorum.leader).unwrap_or(-1)))
        .with_leader_epoch(i32::try_from(quorum.term).unwrap_or(i32::MAX))
        .with_high_watermark(offset_after(quorum.commit))
        .with_current_voters(states(true))
        .with_observers(states(false));
    if call.version >= NODES_SINCE {
        let view = call.view(false);
        response.nodes.extend(members(true).filter_map(|voter| {
            let broker = view.broker(voter.node)?;
            let listener = Listener::default()
                .with_name(listener_name(&view.metadata).into())
                .with_host(broker.host)
                .with_port(u16::try_from(broker.port).ok()?);
            Some(Node::default().with_node_id(BrokerId(broker.id)).with_listeners(vec![listener]))
        }));
    }
    let topic = TopicData::default().with_topic_name(TopicName(METADATA_TOPIC.into())).with_partitions(vec![partition]);
    response.with_topics(vec![topic])
}

async fn ask(call: &Call, request: &DescribeQuorumRequest) -> Result<Quorum, Failure> {
    call.caller.authorize_cluster()?;
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_name.as_str(), it.partition_index)));
    if !named.eq([(METADATA_TOPIC, 0)]) {
        return Err((ResponseError::UnknownTopicOrPartition, format!("only {METADATA_TOPIC}-0 can be described")));
    }
    if let Some(reason) = call.broker.metadata().too_early(ClusterVersion::V3) {
        return Err((ResponseError::UnsupportedVersion, reason));
    }
    match call.request(Target::Leader(GroupId::META), REQUEST_DEADLINE_DEFAULT, Request::Quorum).await {
        Ok(Reply::Quorum(quorum)) => Ok(quorum),
        Ok(other) => Err((ResponseError::UnknownServerError, format!("unexpected reply: {other:?}"))),
        Err(error) => Err((errors::admin(error.code), error.message)),
    }
}

fn state(member: &QuorumMember, commit: u64) -> ReplicaState {
    let heard = member.heard.map_or(-1, |wall| wall.0);
    ReplicaState::default()
        .with_replica_id(BrokerId(broker_id(member.node).unwrap_or(-1)))
        .with_log_end_offset(if member.matched == 0 { -1 } else { offset_after(member.matched) })
        .with_last_fetch_timestamp(heard)
        .with_last_caught_up_timestamp(if member.matched >= commit { heard } else { -1 })
}

fn offset_after(index: u64) -> i64 {
    1_i64.saturating_add_unsigned(index)
}
