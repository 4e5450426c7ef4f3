//! What idempotent and transactional producers are told.

use std::collections::BTreeSet;

use base::ClusterVersion;
use base::limits::{PRODUCER_ID_RESERVED_MAX, RECORD_TIMESTAMP_AHEAD_MAX};
use coordinator::{Producer, TransactionError, TransactionsReply};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::common;
use crate::common::requests::produce;
use crate::common::{Client, Node, batch};

fn transactional_id() -> Option<TransactionalId> {
    Some(TransactionalId(StrBytes::from_static_str("orders")))
}

async fn init(client: &mut Client, version: i16, request: &InitProducerIdRequest) -> (i16, i64, i16) {
    let response: InitProducerIdResponse = client.ask(ApiKey::InitProducerId, version, request).await;
    (response.error_code, response.producer_id.0, response.producer_epoch)
}

#[tokio::test]
async fn each_producer_gets_an_id_of_its_own() {
    let (_node, address) = Node::start().await;
    let (mut client, mut other) = (Client::connect(address).await, Client::connect(address).await);
    let mut seen = BTreeSet::new();
    for version in 0..=5 {
        // Java asks for this timeout, librdkafka for -1; neither means anything without transactions.
        for timeout_ms in [i32::MAX, -1, 0] {
            let request =
                InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(timeout_ms);
            for client in [&mut client, &mut other] {
                let (error, id, epoch) = init(client, version, &request).await;
                assert_eq!((error, epoch), (0, 0), "version {version}");
                assert!(id > PRODUCER_ID_RESERVED_MAX && seen.insert(id), "{id} is new and no id of muster's own");
            }
        }
    }
    // After an error a client may send the id that it has; it gets a new one all the same.
    let known = *seen.first().unwrap();
    let again = InitProducerIdRequest::default().with_transactional_id(None).with_producer_id(ProducerId(known));
    let (error, id, epoch) = init(&mut client, 3, &again.clone().with_producer_epoch(3)).await;
    assert!((error, epoch) == (0, 0) && seen.insert(id));
    assert_eq!(init(&mut client, 3, &again).await, (ResponseError::InvalidRequest.code(), -1, -1), "half a pair");
}

#[tokio::test]
async fn a_node_without_a_session_gives_no_ids_yet() {
    let (node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    node.set_session(None);
    let sent = client.send(ApiKey::InitProducerId, 4, &request).await;
    let mut other = Client::connect(address).await;
    let _: MetadataResponse = other.ask(ApiKey::Metadata, 9, &MetadataRequest::default().with_topics(None)).await;
    node.set_session(Some(base::SessionId(8)));
    let (id, response) = client.receive::<InitProducerIdResponse>(4).await;
    assert_eq!((id, response.error_code), (sent, 0), "it waits for a moment");
    node.set_session(None);
    let retry = ResponseError::CoordinatorLoadInProgress;
    assert_eq!(init(&mut client, 4, &request).await, (retry.code(), -1, -1), "clients ask again after {retry}");
}

/// Clients ask for the coordinator first. Which errors they take as final depends on the client, which shows in the version.
#[tokio::test]
async fn transactional_producers_fail_at_once_until_the_cluster_is_upgraded() {
    let (node, address) = Node::start().await;
    node.set_cluster_version(ClusterVersion::V2);
    let mut client = Client::connect(address).await;
    for version in 1..=6 {
        let key = StrBytes::from_static_str("orders");
        let request = FindCoordinatorRequest::default().with_key_type(1);
        let request = if version < 4 { request.with_key(key) } else { request.with_coordinator_keys(vec![key]) };
        let response: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, version, &request).await;
        let (code, message) = match response.coordinators.first() {
            Some(coordinator) => (coordinator.error_code, coordinator.error_message.clone()),
            None => (response.error_code, response.error_message),
        };
        let expected = match version {
            ..4 => ResponseError::TransactionalIdAuthorizationFailed,
            _ => ResponseError::UnsupportedVersion,
        };
        assert_eq!(code, expected.code(), "version {version}");
        assert!(message.unwrap().contains("cluster version 3"));
    }
}

#[tokio::test]
async fn transactional_producers_hear_what_their_coordinator_says() {
    let (node, address) = Node::start().await;
    node.create("t", 2);
    let mut client = Client::connect(address).await;
    let key = StrBytes::from_static_str("orders");
    let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![key]);
    let response: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, 6, &find).await;
    assert_eq!((response.coordinators[0].error_code, response.coordinators[0].node_id.0), (0, 1));

    node.transact(TransactionsReply::Producer(Producer { id: 5_000, epoch: 3 }));
    let request = InitProducerIdRequest::default().with_transactional_id(transactional_id());
    assert_eq!(init(&mut client, 4, &request).await, (0, 5_000, 3));
    let end = EndTxnRequest::default().with_transactional_id(transactional_id().unwrap()).with_committed(true);
    for (version, epoch) in [(3, 0), (5, 3)] {
        let response: EndTxnResponse = client.ask(ApiKey::EndTxn, version, &end).await;
        assert_eq!((response.error_code, response.producer_epoch.max(0)), (0, epoch), "version {version}");
    }

    node.transact(TransactionsReply::Belongs { number: 1 });
    for (partition, errors) in [(1, [0, 0]), (7, [ResponseError::OperationNotAttempted.code(), 3])] {
        let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(StrBytes::from_static_str("t")));
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(transactional_id().unwrap())
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![0, partition])]);
        let response: AddPartitionsToTxnResponse = client.ask(ApiKey::AddPartitionsToTxn, 3, &request).await;
        let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
        assert_eq!([results[0].partition_error_code, results[1].partition_error_code], errors);
    }

    node.transact(TransactionsReply::Refused(TransactionError::ProducerFenced));
    let response: EndTxnResponse = client.ask(ApiKey::EndTxn, 3, &end).await;
    assert_eq!(response.error_code, ResponseError::ProducerFenced.code());
    let add = AddOffsetsToTxnRequest::default().with_transactional_id(transactional_id().unwrap());
    let response: AddOffsetsToTxnResponse = client.ask(ApiKey::AddOffsetsToTxn, 3, &add).await;
    assert_eq!(response.error_code, ResponseError::CoordinatorNotAvailable.code(), "nobody coordinates groups yet");
}

#[tokio::test]
async fn records_from_the_future_have_an_invalid_timestamp() {
    let (node, address) = Node::start().await;
    node.create("t", 1);
    let mut client = Client::connect(address).await;
    let ahead = RECORD_TIMESTAMP_AHEAD_MAX.0 as i64;
    for (timestamp, error) in
        [(common::wall().0 + ahead + 60_000, Some(ResponseError::InvalidTimestamp)), (common::wall().0 + ahead, None)]
    {
        let record = stream::Record { timestamp, ..Default::default() };
        let records = Some(stream::encode_batch(&[record], None).unwrap());
        let topic = TopicProduceData::default()
            .with_name(TopicName(StrBytes::from_static_str("t")))
            .with_partition_data(vec![PartitionProduceData::default().with_records(records)]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(5000).with_topic_data(vec![topic]);
        let response: ProduceResponse = client.ask(ApiKey::Produce, 9, &request).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, error.map_or(0, |e| e.code()), "{:?}", partition.error_message);
    }
}

#[tokio::test]
async fn batches_keep_their_order_when_slow_checks_move_to_other_threads() {
    let (node, address) = Node::start().await;
    node.create("t", 1);
    let mut client = Client::connect(address).await;
    let counts = [1, 80_000, 1, 1, 80_000, 1];
    for count in counts {
        client.send(ApiKey::Produce, 9, &produce("t", -1, vec![(0, batch(&vec![""; count]))])).await;
    }
    let mut next_offset = 0;
    for count in counts {
        let (_, response) = client.receive::<ProduceResponse>(9).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, next_offset));
        next_offset += count as i64;
    }
}
