//! What tools ask about the cluster and its transactions, frame by frame.

use base::NodeId;
use coordinator::{ListedTransaction, TransactionState, TransactionsReply};
use kafka::Broker;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::*;
use metadata::{Command, CoordinatorKind};
use stream::{ProducerStamp, Record};

use crate::common;
use crate::common::{Client, Node, wall};

async fn start() -> (Node, Client) {
    let (node, address) = Node::start().await;
    node.create("t", 3);
    (node, Client::connect(address).await)
}

fn name(topic: &'static str) -> TopicName {
    TopicName(topic.into())
}

#[tokio::test]
async fn transactions_are_listed_by_filters() {
    let (node, mut client) = start().await;
    node.command(Command::CreateCoordinators { kind: CoordinatorKind::Transactions, partitions: 1 });
    node.transact(TransactionsReply::Listed(vec![
        ListedTransaction { id: "old".into(), producer_id: 1, state: TransactionState::Ongoing, started: 5 },
        ListedTransaction {
            id: "new".into(),
            producer_id: 2,
            state: TransactionState::CompleteAbort,
            started: wall().0,
        },
    ]));
    let all = ListTransactionsRequest::default;
    for (version, request, expected) in [
        (0, all(), &[1, 2][..]),
        (0, all().with_state_filters(vec!["Ongoing".into()]), &[1]),
        (0, all().with_state_filters(vec!["Unheard".into()]), &[]),
        (0, all().with_producer_id_filters(vec![ProducerId(2)]), &[2]),
        (1, all().with_duration_filter(3_600_000), &[1]),
        (2, all().with_transactional_id_pattern(Some("n.w|ol".into())), &[2]),
    ] {
        let response: ListTransactionsResponse = client.ask(ApiKey::ListTransactions, version, &request).await;
        let found: Vec<i64> = response.transaction_states.iter().map(|it| it.producer_id.0).collect();
        assert_eq!(found, expected, "{request:?}");
        assert_eq!(response.unknown_state_filters.len(), usize::from(expected.is_empty()));
    }
    let broken = all().with_transactional_id_pattern(Some("(".into()));
    let response: ListTransactionsResponse = client.ask(ApiKey::ListTransactions, 2, &broken).await;
    assert_eq!(response.error_code, ResponseError::InvalidRegularExpression.code());

    // During an election the list would be incomplete.
    node.refuse(Some(base::ErrorCode::NotLeader));
    node.lead(node.metadata().coordinators[&CoordinatorKind::Transactions][0], None);
    let response: ListTransactionsResponse = client.ask(ApiKey::ListTransactions, 2, &all()).await;
    assert_eq!(response.error_code, ResponseError::CoordinatorLoadInProgress.code());
}

async fn write_marker(client: &mut Client, id: i64, epoch: i16, commit: bool) -> Option<ResponseError> {
    let topic = WritableTxnMarkerTopic::default().with_name(name("t")).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_producer_id(ProducerId(id)).with_producer_epoch(epoch);
    let markers = vec![marker.with_transaction_result(commit).with_topics(vec![topic])];
    let request = WriteTxnMarkersRequest::default().with_markers(markers);
    let response: WriteTxnMarkersResponse = client.ask(ApiKey::WriteTxnMarkers, 1, &request).await;
    ResponseError::try_from_code(response.markers[0].topics[0].partitions[0].error_code)
}

async fn producer(client: &mut Client) -> (i64, i32, i64, i64) {
    let topic = describe_producers_request::TopicRequest::default().with_name(name("t"));
    let request = DescribeProducersRequest::default().with_topics(vec![topic.with_partition_indexes(vec![0, 0, 9])]);
    let response: DescribeProducersResponse = client.ask(ApiKey::DescribeProducers, 0, &request).await;
    let [known, unknown] = &response.topics[0].partitions[..] else { panic!("{response:?}") };
    assert_eq!(unknown.error_code, ResponseError::UnknownTopicOrPartition.code());
    let [it] = &known.active_producers[..] else { panic!("{known:?}") };
    (it.producer_id.0, it.producer_epoch, it.last_timestamp, it.current_txn_start_offset)
}

#[tokio::test]
async fn only_the_named_transaction_is_aborted() {
    let (node, mut client) = start().await;
    let (group, stamp) = (node.group("t", 0), ProducerStamp { id: 5_000, epoch: 2, base_sequence: 0 });
    let records = [Record { timestamp: 77, ..Record::default() }];
    let mut batch = stream::encode_batch(&records, Some(stamp)).unwrap().to_vec();
    batch[22] |= 0x10; // The attribute "transactional".
    node.open_transaction(group, batch.into());
    for (id, epoch, commit, error) in [
        (5_000, 2, true, ResponseError::InvalidRequest),
        (5_000, 1, false, ResponseError::InvalidProducerEpoch),
        (5_000, 3, false, ResponseError::InvalidProducerEpoch),
        (-1, 2, false, ResponseError::UnknownProducerId),
    ] {
        assert_eq!(write_marker(&mut client, id, epoch, commit).await, Some(error));
    }
    assert_eq!(producer(&mut client).await, (5_000, 2, 77, 0));
    for _ in 0..2 {
        assert_eq!(write_marker(&mut client, 5_000, 2, false).await, None);
        assert_eq!(node.reader(group).unwrap().read().high_watermark(), 2, "one marker");
    }
    assert_eq!(producer(&mut client).await, (5_000, 2, 77, -1));
    node.lead(group, None);
    assert_eq!(write_marker(&mut client, 5_000, 2, false).await, Some(ResponseError::NotLeaderOrFollower));
}

#[tokio::test]
async fn brokers_that_are_down_are_described_on_request() {
    let (node, mut client) = start().await;
    node.add_node(2, "other.example:9092");
    node.set_down(Some(NodeId(2)));
    for (version, expected) in [(0, &[(1, false)][..]), (1, &[(1, false)]), (2, &[(1, false), (2, true)])] {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(version == 2);
        let response: DescribeClusterResponse = client.ask(ApiKey::DescribeCluster, version, &request).await;
        assert_eq!(response.brokers.iter().map(|it| (it.broker_id.0, it.is_fenced)).collect::<Vec<_>>(), expected);
        assert_eq!(response.controller_id.0, 1);
    }
    let controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    let response: DescribeClusterResponse = client.ask(ApiKey::DescribeCluster, 1, &controllers).await;
    assert_eq!(response.error_code, ResponseError::MismatchedEndpointType.code());
}

/// A dead node is noticed before its groups have new leaders. kafka-python never recovers from a leader that is no broker.
#[tokio::test]
async fn a_node_that_is_down_is_named_neither_as_leader_nor_as_controller() {
    let (node, mut client) = start().await;
    node.add_node(2, "other.example:9092");
    node.lead(node.metadata().topics["t"].partitions[0], Some((NodeId(2), 7)));
    let gone = ResponseError::LeaderNotAvailable.code();
    let mut epochs = Vec::new();
    for (down, brokers, controller, leaders) in [
        (None, &[1, 2][..], 1, [(2, 0), (1, 0), (1, 0)]),
        (Some(NodeId(2)), &[1], 1, [(-1, gone), (1, 0), (1, 0)]),
        (Some(NodeId(1)), &[2], -1, [(2, 0), (-1, gone), (-1, gone)]),
    ] {
        node.set_down(down);
        let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(TopicName("t".into())));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let response: MetadataResponse = client.ask(ApiKey::Metadata, 12, &request).await;
        assert_eq!(response.brokers.iter().map(|it| it.node_id.0).collect::<Vec<_>>(), brokers);
        assert_eq!(response.controller_id.0, controller);
        let partitions = &response.topics[0].partitions;
        assert_eq!(partitions.iter().map(|it| (it.leader_id.0, it.error_code)).collect::<Vec<_>>(), leaders);
        epochs.push(partitions[0].leader_epoch);
    }
    assert!(epochs[0] > 0 && epochs.iter().all(|epoch| *epoch == epochs[0]), "{epochs:?}");
}

#[tokio::test]
async fn partitions_are_described_in_pages() {
    use describe_topic_partitions_request::{Cursor, TopicRequest};
    let (node, mut client) = start().await;
    node.create("uu", 1);
    let mut request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(2);
    for expected in [&[("muster.events", 0), ("t", 0)][..], &[("t", 1), ("t", 2)], &[("uu", 0)]] {
        let response: DescribeTopicPartitionsResponse = client.ask(ApiKey::DescribeTopicPartitions, 0, &request).await;
        let page = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| (topic.name.as_ref().unwrap().as_str(), it.partition_index))
        });
        assert_eq!(page.collect::<Vec<_>>(), expected);
        request.cursor = response
            .next_cursor
            .map(|it| Cursor::default().with_topic_name(it.topic_name).with_partition_index(it.partition_index));
    }
    assert_eq!(request.cursor, None);
    request.topics = vec![TopicRequest::default().with_name(name("missing"))];
    let elsewhere = Cursor::default().with_topic_name(name("t"));
    for (cursor, error) in
        [(None, ResponseError::UnknownTopicOrPartition), (Some(elsewhere), ResponseError::InvalidRequest)]
    {
        request.cursor = cursor;
        let response: DescribeTopicPartitionsResponse = client.ask(ApiKey::DescribeTopicPartitions, 0, &request).await;
        assert_eq!(response.topics[0].error_code, error.code());
    }
}

#[tokio::test]
async fn partitions_are_added_and_never_removed() {
    let (node, mut client) = start().await;
    let invalid = Some(ResponseError::InvalidPartitions);
    for (version, topic, count, validate_only, error, afterwards) in [
        (0, "t", 4, false, None, 4),
        (1, "t", 9, true, None, 4),
        (2, "t", 6, false, None, 6),
        (3, "t", 6, false, invalid, 6),
        (3, "t", -1, false, invalid, 6),
        (3, "t", i32::MAX, false, invalid, 6),
        (3, "missing", 2, false, Some(ResponseError::UnknownTopicOrPartition), 6),
        (3, "muster.events", 2, false, Some(ResponseError::PolicyViolation), 6),
    ] {
        let topic =
            create_partitions_request::CreatePartitionsTopic::default().with_name(name(topic)).with_count(count);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_validate_only(validate_only);
        let response: CreatePartitionsResponse = client.ask(ApiKey::CreatePartitions, version, &request).await;
        assert_eq!(ResponseError::try_from_code(response.results[0].error_code), error, "{request:?}");
        assert_eq!(node.metadata().topics["t"].partitions.len(), afterwards);
    }
}

#[tokio::test]
async fn a_leader_epoch_ends_where_a_later_one_begins() {
    use offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
    let (node, mut client) = start().await;
    let group = node.group("t", 0);
    for (term, batches) in [(3, 20), (5, 1), (6, 30), (8, 0)] {
        node.lead(group, Some((NodeId(1), term)));
        for _ in 0..batches {
            let produce = engine::Produce { group, acks: engine::Acks::All, batches: vec![common::batch(&["a", "b"])] };
            node.request(engine::Target::Here, base::Millis(1), engine::Request::Produce(produce)).await.unwrap();
        }
    }
    let ends = [(2, 0), (3, 40), (4, 40), (5, 42), (6, 102), (8, 102), (9, -1), (-1, -1)];
    let errors = [(7, ResponseError::FencedLeaderEpoch), (9, ResponseError::UnknownLeaderEpoch)];
    let cases = ends.map(|(epoch, end)| (8, epoch, (0, end))).into_iter();
    for (current, epoch, expected) in cases.chain(errors.map(|(current, error)| (current, 3, (error.code(), -1)))) {
        let asked = OffsetForLeaderPartition::default().with_current_leader_epoch(current).with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(name("t")).with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        for version in 2..=4 {
            let response: OffsetForLeaderEpochResponse =
                client.ask(ApiKey::OffsetForLeaderEpoch, version, &request).await;
            let found = &response.topics[0].partitions[0];
            assert_eq!((found.error_code, found.end_offset), expected, "epoch {epoch}");
        }
    }
}
