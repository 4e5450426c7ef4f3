//! Assignments, elections, log directories, the quorum, features and security, frame by frame.

use base::NodeId;
use kafka::Broker;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::*;

use crate::common;
use crate::common::{Client, Node};

/// Three nodes, and the topic `t` with one partition on nodes 2 and 1. Node 1 leads it.
async fn start() -> (Node, Client) {
    let (node, address) = Node::start().await;
    (2..=3).for_each(|id| node.add_node(id, "other.example:9092"));
    let mut client = Client::connect(address).await;
    assert_eq!(create(&mut client, t(), &[(0, &[2, 1])]).await, None);
    (node, client)
}

fn t() -> TopicName {
    TopicName("t".into())
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn error(code: i16) -> Option<ResponseError> {
    ResponseError::try_from_code(code)
}

async fn create(client: &mut Client, name: TopicName, assigned: &[(i32, &[i32])]) -> Option<ResponseError> {
    use create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
    let assigned = assigned.iter().map(|(index, brokers)| {
        CreatableReplicaAssignment::default().with_partition_index(*index).with_broker_ids(ids(brokers))
    });
    let topic = CreatableTopic::default().with_name(name).with_num_partitions(-1).with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic.with_assignments(assigned.collect())]);
    let response: CreateTopicsResponse = client.ask(ApiKey::CreateTopics, 7, &request).await;
    error(response.topics[0].error_code)
}

/// The replicas of a partition of `t`, and those in sync.
async fn replicas(client: &mut Client, index: usize) -> [Vec<BrokerId>; 2] {
    let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(t()));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let mut response: MetadataResponse = client.ask(ApiKey::Metadata, 12, &request).await;
    let partition = response.topics[0].partitions.remove(index);
    [partition.replica_nodes, partition.isr_nodes]
}

#[tokio::test]
async fn new_partitions_are_placed_by_hand() {
    use create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
    let (_node, mut client) = start().await;
    let invalid = Some(InvalidReplicaAssignment);
    for wrong in [&[(1, &[1][..])][..], &[(0, &[1]), (0, &[2])], &[(0, &[1]), (1, &[1, 2])], &[(0, &[9])]] {
        assert_eq!(create(&mut client, TopicName("u".into()), wrong).await, invalid, "{wrong:?}");
    }
    for (count, brokers, expected) in [(3, &[3, 2][..], invalid), (2, &[3], invalid), (2, &[3, 2], None)] {
        let assigned = vec![CreatePartitionsAssignment::default().with_broker_ids(ids(brokers))];
        let topic = CreatePartitionsTopic::default().with_name(t()).with_count(count).with_assignments(Some(assigned));
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
        let response: CreatePartitionsResponse = client.ask(ApiKey::CreatePartitions, 3, &request).await;
        assert_eq!(error(response.results[0].error_code), expected);
    }
    assert_eq!(replicas(&mut client, 0).await[0], [2, 1]);
    assert_eq!(replicas(&mut client, 1).await[0], [3, 2]);
}

#[tokio::test]
async fn reassignments_are_checked_listed_and_cancelled() {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let (_node, mut client) = start().await;
    // Version 1 forbids another replication factor here. Listed are all replicas, those added, and those removed.
    for (version, index, to, expected, listed) in [
        (0, 1, Some(&[1][..]), Some(UnknownTopicOrPartition), None),
        (0, 0, Some(&[]), Some(InvalidReplicaAssignment), None),
        (0, 0, Some(&[1, 1]), Some(InvalidReplicaAssignment), None),
        (0, 0, Some(&[-1]), Some(InvalidReplicaAssignment), None),
        (1, 0, Some(&[3]), Some(InvalidReplicationFactor), None),
        (1, 0, None, Some(NoReassignmentInProgress), None),
        (1, 0, Some(&[3, 1]), None, Some([&[3, 1, 2][..], &[3], &[2]])),
        (0, 0, Some(&[3]), None, Some([&[3, 1, 2], &[3], &[1, 2]])),
        (0, 0, None, None, None),
    ] {
        let partition = ReassignablePartition::default().with_partition_index(index).with_replicas(to.map(ids));
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(version == 0)
            .with_topics(vec![ReassignableTopic::default().with_name(t()).with_partitions(vec![partition])]);
        let response: AlterPartitionReassignmentsResponse =
            client.ask(ApiKey::AlterPartitionReassignments, version, &request).await;
        assert_eq!(error(response.responses[0].partitions[0].error_code), expected, "{to:?}");
        let all = ListPartitionReassignmentsRequest::default().with_topics(None);
        let response: ListPartitionReassignmentsResponse =
            client.ask(ApiKey::ListPartitionReassignments, 0, &all).await;
        let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        assert_eq!(
            found.map(|it| [it.replicas, it.adding_replicas, it.removing_replicas]),
            listed.map(|it| it.map(ids))
        );
        assert_eq!(replicas(&mut client, 0).await[0], listed.map_or(ids(&[2, 1]), |it| ids(it[0])));
    }
}

async fn elect(client: &mut Client, version: i16, kind: i8, named: bool) -> Vec<Option<ResponseError>> {
    let topic = elect_leaders_request::TopicPartitions::default().with_topic(t()).with_partitions(vec![0, 0]);
    let request =
        ElectLeadersRequest::default().with_election_type(kind).with_topic_partitions(named.then(|| vec![topic]));
    let response: ElectLeadersResponse = client.ask(ApiKey::ElectLeaders, version, &request).await;
    response
        .replica_election_results
        .iter()
        .flat_map(|it| &it.partition_result)
        .map(|it| error(it.error_code))
        .collect()
}

#[tokio::test]
async fn only_a_preferred_replica_in_sync_is_elected() {
    let (node, mut client) = start().await;
    node.set_lagging(Some(NodeId(2)));
    assert_eq!(replicas(&mut client, 0).await[1], [1]);
    assert_eq!(elect(&mut client, 0, 0, true).await, [Some(PreferredLeaderNotAvailable)]);
    node.set_lagging(None);
    assert_eq!(elect(&mut client, 1, 0, false).await, [None]);
    assert_eq!(node.leader(node.group("t", 0)).unwrap().0, NodeId(2));
    assert_eq!(elect(&mut client, 2, 0, false).await, []);
    for (kind, expected) in [(0, ElectionNotNeeded), (1, ElectionNotNeeded), (2, InvalidRequest)] {
        assert_eq!(elect(&mut client, 2, kind, true).await, [Some(expected)]);
    }
    node.lead(node.group("t", 0), None);
    assert_eq!(elect(&mut client, 2, 1, true).await, [Some(EligibleLeadersNotAvailable)]);
}

#[tokio::test]
async fn a_node_has_one_log_directory() {
    use alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
    let (node, mut client) = start().await;
    let batch = common::batch(&["a"]);
    let produce = engine::Produce { group: node.group("t", 0), acks: engine::Acks::All, batches: vec![batch.clone()] };
    node.request(engine::Target::Here, base::Millis(1), engine::Request::Produce(produce)).await.unwrap();
    let topic =
        describe_log_dirs_request::DescribableLogDirTopic::default().with_topic(t()).with_partitions(vec![0, 5]);
    let request = DescribeLogDirsRequest::default().with_topics(Some(vec![topic]));
    for version in 1..=4 {
        let response: DescribeLogDirsResponse = client.ask(ApiKey::DescribeLogDirs, version, &request).await;
        let directory = &response.results[0];
        let sizes = directory.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition_size);
        assert_eq!(sizes.collect::<Vec<_>>(), [batch.len() as i64]);
        assert_eq!((1..=directory.total_bytes).contains(&directory.usable_bytes), version == 4);
    }
    for (version, path, expected) in [(1, ".", None), (2, "/other", Some(LogDirNotFound))] {
        let topics = vec![AlterReplicaLogDirTopic::default().with_name(t()).with_partitions(vec![0])];
        let request = AlterReplicaLogDirsRequest::default()
            .with_dirs(vec![AlterReplicaLogDir::default().with_path(path.into()).with_topics(topics)]);
        let response: AlterReplicaLogDirsResponse = client.ask(ApiKey::AlterReplicaLogDirs, version, &request).await;
        assert_eq!(error(response.results[0].partitions[0].error_code), expected);
    }
}

#[tokio::test]
async fn the_quorum_has_voters_and_observers() {
    use describe_quorum_request::{PartitionData, TopicData};
    let (_node, mut client) = start().await;
    let of = |name| {
        DescribeQuorumRequest::default().with_topics(vec![
            TopicData::default().with_topic_name(name).with_partitions(vec![PartitionData::default()]),
        ])
    };
    for version in 0..=2 {
        let response: DescribeQuorumResponse =
            client.ask(ApiKey::DescribeQuorum, version, &of(TopicName("__cluster_metadata".into()))).await;
        let it = &response.topics[0].partitions[0];
        assert_eq!(
            (it.high_watermark, it.current_voters[0].log_end_offset, it.observers[0].log_end_offset),
            (10, 10, 5)
        );
        assert_eq!(response.nodes.len(), usize::from(version == 2));
        let response: DescribeQuorumResponse = client.ask(ApiKey::DescribeQuorum, version, &of(t())).await;
        assert_eq!(error(response.error_code), Some(UnknownTopicOrPartition));
    }
}

#[tokio::test]
async fn features_stay_at_their_levels() {
    let (_node, mut client) = start().await;
    let refused = Some(InvalidUpdateVersion);
    for (name, level, expected) in [
        ("group.version", 1, None),
        ("group.version", 0, refused),
        ("share.version", 1, None),
        ("streams.version", 1, refused),
    ] {
        let update = update_features_request::FeatureUpdateKey::default()
            .with_feature(name.into())
            .with_max_version_level(level);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        for version in 0..=2 {
            let response: UpdateFeaturesResponse = client.ask(ApiKey::UpdateFeatures, version, &request).await;
            assert_eq!(error(response.error_code), expected);
        }
    }
}

#[tokio::test]
async fn resources_with_settings_are_listed() {
    let (_node, mut client) = start().await;
    for (version, kinds, expected) in
        [(0, vec![], ""), (1, vec![], "muster.events t 1 2 3 1 2 3"), (1, vec![4, 4, 32], "1 2 3")]
    {
        let request = ListConfigResourcesRequest::default().with_resource_types(kinds);
        let response: ListConfigResourcesResponse = client.ask(ApiKey::ListConfigResources, version, &request).await;
        let names: Vec<_> = response.config_resources.iter().map(|it| it.resource_name.as_str()).collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[tokio::test]
async fn there_are_no_acls_or_users() {
    let (_node, mut client) = start().await;
    for version in 1..=3 {
        let described: DescribeAclsResponse =
            client.ask(ApiKey::DescribeAcls, version, &DescribeAclsRequest::default()).await;
        let request = CreateAclsRequest::default().with_creations(vec![Default::default()]);
        let created: CreateAclsResponse = client.ask(ApiKey::CreateAcls, version, &request).await;
        let request = DeleteAclsRequest::default().with_filters(vec![Default::default()]);
        let deleted: DeleteAclsResponse = client.ask(ApiKey::DeleteAcls, version, &request).await;
        let codes = [described.error_code, created.results[0].error_code, deleted.filter_results[0].error_code];
        assert_eq!(codes, [SecurityDisabled.code(); 3]);
    }
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(vec![Default::default()]));
    let response: DescribeUserScramCredentialsResponse =
        client.ask(ApiKey::DescribeUserScramCredentials, 0, &request).await;
    assert_eq!(error(response.results[0].error_code), Some(ResourceNotFound));
}
