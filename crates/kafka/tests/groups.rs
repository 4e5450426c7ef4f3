//! Consumer groups, frame by frame: what reaches the coordinator, and what clients are told of its answer.

use std::collections::BTreeMap;

use base::{ClusterVersion, ErrorCode, NodeId, TopicId};
use bytes::Bytes;
use coordinator::*;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::common::{Client, Node};

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn group() -> GroupId {
    GroupId(text("g"))
}

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

/// A node that coordinates groups, and a client that knows it.
async fn coordinator() -> (Node, Client) {
    let (node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    assert_eq!(find(&mut client, 4).await, [(0, 1)]);
    (node, client)
}

/// Error and node for each of the keys.
async fn find(client: &mut Client, version: i16) -> Vec<(i16, i32)> {
    let request = FindCoordinatorRequest::default();
    if version < 4 {
        let request = request.with_key(text("g"));
        let response: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, version, &request).await;
        return vec![(response.error_code, response.node_id.0)];
    }
    let request = request.with_coordinator_keys(vec![text("g")]);
    let response: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, version, &request).await;
    response.coordinators.iter().map(|it| (it.error_code, it.node_id.0)).collect()
}

fn join_request(version: i16) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(Bytes::from_static(b"m"));
    JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(if version == 0 { -1 } else { 60_000 })
        .with_member_id(text("me"))
        .with_group_instance_id((version >= 5).then(|| text("i")))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
        .with_reason((version >= 8).then(|| text("because")))
}

#[tokio::test]
async fn coordinators_are_made_when_first_looked_for() {
    let (node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    node.set_cluster_version(ClusterVersion::V2);
    assert_eq!(find(&mut client, 2).await, [(ResponseError::UnsupportedVersion.code(), -1)]);
    node.set_cluster_version(ClusterVersion::V3);
    for version in 0..=6 {
        assert_eq!(find(&mut client, version).await, [(0, 1)], "{version}");
    }
    // Each key has its own coordinator.
    node.add_node(2, "other.example:9092");
    node.lead(node.coordinator("h"), Some((NodeId(2), 8)));
    let keys = ["g", "h"].map(text).to_vec();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let response: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, 6, &request).await;
    let found = response.coordinators.iter().map(|it| (it.key.as_str(), it.node_id.0, it.port));
    assert_eq!(found.collect::<Vec<_>>(), [("g", 1, i32::from(address.port())), ("h", 2, 9092)]);
    // Nobody leads: clients ask again.
    node.lead(node.coordinator("g"), None);
    assert_eq!(find(&mut client, 6).await, [(ResponseError::CoordinatorNotAvailable.code(), -1)]);
}

#[tokio::test]
async fn members_join_and_sync_in_every_version() {
    let (node, mut client) = coordinator().await;
    for version in 0..=9 {
        let member = |id: &str| JoinedMember { member: id.into(), instance: Some("i".into()), metadata: "m".into() };
        node.coordinate(GroupsReply::Joined(Joined {
            generation: 3,
            protocol_type: "consumer".into(),
            protocol: "range".into(),
            leader: "me".into(),
            member: "me".into(),
            skip_assignment: version >= 9,
            members: vec![member("me"), member("you")],
        }));
        let response: JoinGroupResponse = client.ask(ApiKey::JoinGroup, version, &join_request(version)).await;
        assert_eq!((response.error_code, response.generation_id, response.members.len()), (0, 3, 2), "join {version}");
        assert_eq!(response.skip_assignment, version >= 9);
        let [GroupsRequest::Join(join)] = &node.asked()[..] else { panic!("one request") };
        assert_eq!((join.rebalance_timeout_ms, &*join.client_id), (if version == 0 { 10_000 } else { 60_000 }, "test"));
        assert_eq!((&*join.client_host, join.protocols.len()), ("/127.0.0.1", 1));
        assert_eq!((join.needs_member_id, join.can_skip_assignment), (version == 4, version >= 9), "{version}");
    }
    for version in 0..=5 {
        let synced = Synced { protocol_type: "consumer".into(), protocol: "range".into(), assignment: "a".into() };
        node.coordinate(GroupsReply::Synced(synced));
        let part = SyncGroupRequestAssignment::default().with_member_id(text("me")).with_assignment("a".into());
        let request = SyncGroupRequest::default()
            .with_group_id(group())
            .with_generation_id(3)
            .with_member_id(text("me"))
            .with_group_instance_id((version >= 3).then(|| text("i")))
            .with_protocol_type((version >= 5).then(|| text("consumer")))
            .with_protocol_name((version >= 5).then(|| text("range")))
            .with_assignments(vec![part]);
        let response: SyncGroupResponse = client.ask(ApiKey::SyncGroup, version, &request).await;
        assert_eq!((response.error_code, &response.assignment[..]), (0, &b"a"[..]), "sync {version}");
        let [GroupsRequest::Sync(sync)] = &node.asked()[..] else { panic!("one request") };
        assert_eq!((sync.member.generation, sync.assignments.len(), sync.protocol.is_some()), (3, 1, version >= 5));
    }
}

#[tokio::test]
async fn members_live_and_leave_in_every_version() {
    let (node, mut client) = coordinator().await;
    node.coordinate(GroupsReply::Done);
    for version in 0..=4 {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(text("me"))
            .with_group_instance_id((version >= 3).then(|| text("i")));
        let response: HeartbeatResponse = client.ask(ApiKey::Heartbeat, version, &request).await;
        assert_eq!(response.error_code, 0, "heartbeat {version}");
    }
    let unknown = ResponseError::UnknownMemberId.code();
    for version in 0..=5 {
        node.coordinate(GroupsReply::Left(vec![Some(GroupError::UnknownMemberId), None]));
        let request = LeaveGroupRequest::default().with_group_id(group());
        let member = |id| MemberIdentity::default().with_member_id(text(id));
        let request = match version {
            0..3 => request.with_member_id(text("me")),
            _ => request.with_members(vec![member("me"), member("you")]),
        };
        let response: LeaveGroupResponse = client.ask(ApiKey::LeaveGroup, version, &request).await;
        let errors: Vec<i16> = response.members.iter().map(|it| it.error_code).collect();
        let expected = if version < 3 { (unknown, vec![]) } else { (0, vec![unknown, 0]) };
        assert_eq!((response.error_code, errors), expected, "leave {version}");
    }
}

fn commit_request(version: i16, partitions: &[(&str, i32, i64, &str)]) -> OffsetCommitRequest {
    let topic = |(topic, index, offset, metadata): &(&str, i32, i64, &str)| {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(*index)
            .with_committed_offset(*offset)
            .with_committed_leader_epoch(if version >= 6 { 7 } else { -1 })
            .with_committed_metadata(Some(text(metadata)));
        OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition])
    };
    OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(3)
        .with_member_id(text("me"))
        .with_group_instance_id((version >= 7).then(|| text("i")))
        .with_retention_time_ms(if version <= 4 { 1_000 } else { -1 })
        .with_topics(partitions.iter().map(topic).collect())
}

async fn committed(client: &mut Client, version: i16, request: &OffsetCommitRequest) -> Vec<i16> {
    let response: OffsetCommitResponse = client.ask(ApiKey::OffsetCommit, version, request).await;
    response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
}

#[tokio::test]
async fn offsets_are_committed_partition_by_partition() {
    let (node, mut client) = coordinator().await;
    node.create("t", 2);
    node.coordinate(GroupsReply::Done);
    let long = "x".repeat(4_097);
    for version in 2..=9 {
        let request = commit_request(
            version,
            &[("t", 1, 5, "note"), ("t", 2, 5, ""), ("nope", 0, 5, ""), ("t", 0, 5, &long), ("t", 0, 6, &long[1..])],
        );
        let unknown = ResponseError::UnknownTopicOrPartition.code();
        let expected = [0, unknown, unknown, ResponseError::OffsetMetadataTooLarge.code(), 0];
        assert_eq!(committed(&mut client, version, &request).await, expected, "commit {version}");
        let [GroupsRequest::Commit(commit)] = &node.asked()[..] else { panic!("one request") };
        let [first, second] = &commit.topics[..] else { panic!("{:?}", commit.topics) };
        let offset = &first.partitions[&1];
        assert_eq!(
            (offset.offset, offset.leader_epoch, &*offset.metadata),
            (5, if version < 6 { -1 } else { 7 }, "note")
        );
        assert_eq!(offset.expires.map(|expires| expires - offset.committed), (version < 5).then_some(1_000));
        assert_eq!((first.topic_id, second.partitions[&0].offset), (node.topic_id("t"), 6));
    }
    // Nothing is left to ask the coordinator.
    assert_ne!(committed(&mut client, 9, &commit_request(9, &[("nope", 0, 5, "")])).await, [0]);
    assert_eq!(node.asked(), []);
    node.coordinate(GroupsReply::Refused(GroupError::GroupIdNotFound));
    let request = |version| commit_request(version, &[("t", 1, 5, "")]);
    assert_eq!(committed(&mut client, 8, &request(8)).await, [ResponseError::IllegalGeneration.code()]);
    assert_eq!(committed(&mut client, 9, &request(9)).await, [ResponseError::GroupIdNotFound.code()]);
}

/// Error, and (topic, partition, offset, metadata) of each.
type Fetched = (i16, Vec<(String, i32, i64, String)>);

async fn fetch(client: &mut Client, version: i16, topics: Option<&[(&str, i32)]>) -> Fetched {
    let request = OffsetFetchRequest::default().with_require_stable(version >= 7);
    let row = |topic: &TopicName, index, offset, metadata: &Option<StrBytes>| {
        (topic.to_string(), index, offset, metadata.as_ref().unwrap().to_string())
    };
    if version < 8 {
        let topic = |(topic, index): &(&str, i32)| {
            OffsetFetchRequestTopic::default().with_name(name(topic)).with_partition_indexes(vec![*index])
        };
        let topics = topics.map(|topics| topics.iter().map(topic).collect());
        let request = request.with_group_id(group()).with_topics(topics);
        let response: OffsetFetchResponse = client.ask(ApiKey::OffsetFetch, version, &request).await;
        let partitions = response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let rows = partitions
            .clone()
            .map(|(topic, it)| row(&topic.name, it.partition_index, it.committed_offset, &it.metadata));
        let error = partitions.clone().map(|(_, it)| it.error_code).find(|code| *code != 0);
        return (error.unwrap_or(response.error_code), rows.collect());
    }
    let topic = |(topic, index): &(&str, i32)| {
        OffsetFetchRequestTopics::default().with_name(name(topic)).with_partition_indexes(vec![*index])
    };
    let topics = topics.map(|topics| topics.iter().map(topic).collect());
    let group = OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(topics);
    let request = request.with_groups(vec![group.clone(), group.clone(), group.with_group_id(GroupId("other".into()))]);
    let response: OffsetFetchResponse = client.ask(ApiKey::OffsetFetch, version, &request).await;
    assert_eq!(response.groups.len(), 2, "each group once");
    assert_eq!(response.groups[0].topics, response.groups[1].topics);
    let group = &response.groups[0];
    let partitions = group.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let rows = partitions.map(|(topic, it)| row(&topic.name, it.partition_index, it.committed_offset, &it.metadata));
    (group.error_code, rows.collect())
}

#[tokio::test]
async fn committed_offsets_are_told_in_every_shape() {
    let (node, mut client) = coordinator().await;
    node.create("t", 2);
    node.create("new", 1);
    let offset = CommittedOffset { offset: 5, leader_epoch: 7, metadata: "note".into(), committed: 0, expires: None };
    let offsets = |topic_id| TopicOffsets { topic_id, partitions: BTreeMap::from([(1, offset.clone())]) };
    let earlier = TopicId([99; 16]);
    let found = [("gone", earlier), ("new", earlier), ("t", node.topic_id("t"))];
    let found = found.map(|(topic, id)| (topic.to_owned(), offsets(id)));
    let reply = GroupsReply::Offsets(BTreeMap::from(found));
    let row = |topic: &str, index, offset, metadata: &str| (topic.to_owned(), index, offset, metadata.to_owned());
    for version in 1..=9 {
        node.coordinate(reply.clone());
        let some = fetch(&mut client, version, Some(&[("new", 1), ("t", 0), ("t", 1)])).await;
        // What was committed of an earlier topic of that name is not committed of this one.
        let expected = vec![row("new", 1, -1, ""), row("t", 0, -1, ""), row("t", 1, 5, "note")];
        assert_eq!(some, (0, expected), "{version}");
        if version >= 2 {
            assert_eq!(fetch(&mut client, version, None).await, (0, vec![row("t", 1, 5, "note")]), "{version}");
        }
        // librdkafka asks again only after this error.
        node.coordinate(GroupsReply::Refused(GroupError::Busy));
        let (error, _) = fetch(&mut client, version, Some(&[("t", 0)])).await;
        assert_eq!(error, ResponseError::CoordinatorLoadInProgress.code(), "{version}");
        node.refuse(Some(ErrorCode::NoLeader));
        let (error, _) = fetch(&mut client, version, Some(&[("t", 0)])).await;
        assert_eq!(error, ResponseError::CoordinatorLoadInProgress.code(), "{version}");
        node.refuse(None);
    }
}

#[tokio::test]
async fn offsets_are_told_of_a_topic_that_the_node_has_not_heard_of_yet() {
    let (node, mut client) = coordinator().await;
    node.create_unheard("restored");
    let offset = CommittedOffset { offset: 5, leader_epoch: -1, metadata: String::new(), committed: 0, expires: None };
    let offsets = TopicOffsets { topic_id: TopicId([8; 16]), partitions: BTreeMap::from([(1, offset)]) };
    node.coordinate(GroupsReply::Offsets(BTreeMap::from([("restored".to_owned(), offsets)])));
    let told = fetch(&mut client, 9, Some(&[("restored", 1)])).await;
    assert_eq!(told, (0, vec![("restored".to_owned(), 1, 5, String::new())]));
}

#[tokio::test]
async fn groups_are_listed_described_and_deleted() {
    let (node, mut client) = coordinator().await;
    let listed = |group: &str, state| Listed {
        group: group.into(),
        protocol_type: "consumer".into(),
        state,
        kind: GroupKind::Classic,
    };
    node.coordinate(GroupsReply::Listed(vec![listed("a", GroupState::Stable), listed("b", GroupState::Empty)]));
    let coordinators = base::limits::COORDINATOR_PARTITIONS as usize;
    // One of the partitions has moved to another node, which lists its groups.
    node.add_node(2, "other.example:9092");
    node.lead(node.coordinator("h"), Some((NodeId(2), 8)));
    for version in 0..=5 {
        for (states, types, groups) in
            [(vec![], vec![], 2), (vec!["stable"], vec!["Classic"], 1), (vec![], vec!["x"], 0)]
        {
            let (states, types) = if version < 4 { (vec![], vec![]) } else { (states, types) };
            let groups = if version < 4 {
                2
            } else if version < 5 {
                groups.max(2 - states.len())
            } else {
                groups
            };
            let types = if version < 5 { vec![] } else { types };
            let request = ListGroupsRequest::default()
                .with_states_filter(states.into_iter().map(text).collect())
                .with_types_filter(types.into_iter().map(text).collect());
            let response: ListGroupsResponse = client.ask(ApiKey::ListGroups, version, &request).await;
            assert_eq!((response.error_code, response.groups.len()), (0, groups * (coordinators - 1)), "{version}");
        }
    }
    let member = MemberRecord { metadata: "m".into(), assignment: "a".into(), ..MemberRecord::default() };
    let record = GroupRecord {
        protocol: Some("range".into()),
        members: BTreeMap::from([("me".to_owned(), member)]),
        ..GroupRecord::default()
    };
    let described = Described { state: GroupState::Stable, record };
    for version in 0..=6 {
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![group()])
            .with_include_authorized_operations(version >= 3);
        node.coordinate(GroupsReply::Described(Some(Box::new(described.clone()))));
        let response: DescribeGroupsResponse = client.ask(ApiKey::DescribeGroups, version, &request).await;
        let got = &response.groups[0];
        assert_eq!((got.error_code, &*got.group_state, &*got.protocol_data), (0, "Stable", "range"), "{version}");
        assert_eq!(
            (&got.members[0].member_metadata[..], &got.members[0].member_assignment[..]),
            (&b"m"[..], &b"a"[..])
        );
        assert_eq!(got.authorized_operations > 0, version >= 3);
        node.coordinate(GroupsReply::Described(None));
        let response: DescribeGroupsResponse = client.ask(ApiKey::DescribeGroups, version, &request).await;
        let expected = if version < 6 { 0 } else { ResponseError::GroupIdNotFound.code() };
        assert_eq!((response.groups[0].error_code, &*response.groups[0].group_state), (expected, "Dead"), "{version}");
    }
    for version in 0..=2 {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group()]);
        for (reply, code) in [
            (GroupsReply::Done, 0),
            (GroupsReply::Refused(GroupError::NonEmptyGroup), ResponseError::NonEmptyGroup.code()),
        ] {
            node.coordinate(reply);
            let response: DeleteGroupsResponse = client.ask(ApiKey::DeleteGroups, version, &request).await;
            assert_eq!(response.results[0].error_code, code, "{version}");
        }
    }
}

#[tokio::test]
async fn offsets_of_topics_in_use_stay() {
    let (node, mut client) = coordinator().await;
    node.create("t", 2);
    node.coordinate(GroupsReply::OffsetsDeleted(BTreeMap::from([("t".to_owned(), vec![1])])));
    let partition = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
    let topic =
        OffsetDeleteRequestTopic::default().with_name(name("t")).with_partitions((0..3).map(partition).collect());
    let request = OffsetDeleteRequest::default().with_group_id(group()).with_topics(vec![topic]);
    let response: OffsetDeleteResponse = client.ask(ApiKey::OffsetDelete, 0, &request).await;
    let errors = response.topics[0].partitions.iter().map(|it| it.error_code);
    let (used, unknown) = (ResponseError::GroupSubscribedToTopic, ResponseError::UnknownTopicOrPartition);
    assert_eq!(errors.collect::<Vec<_>>(), [0, used.code(), unknown.code()]);
    let topics = BTreeMap::from([("t".to_owned(), vec![0, 1])]);
    assert_eq!(node.asked(), [GroupsRequest::DeleteOffsets { group: "g".into(), topics }]);
}

#[tokio::test]
async fn a_waiting_member_holds_nobody_up() {
    let (node, mut client) = coordinator().await;
    node.create("t", 1);
    // What one connection sends reaches the coordinator in its order, also behind a join that is not answered.
    client.send(ApiKey::JoinGroup, 9, &join_request(9)).await;
    client.send(ApiKey::OffsetCommit, 9, &commit_request(9, &[("t", 0, 5, "")])).await;
    client.send(ApiKey::Heartbeat, 4, &HeartbeatRequest::default().with_group_id(group())).await;
    let mut asked = Vec::new();
    while asked.len() < 3 {
        tokio::task::yield_now().await;
        asked.extend(node.asked());
    }
    assert!(matches!(asked[..], [GroupsRequest::Join(_), GroupsRequest::Commit(_), GroupsRequest::Heartbeat(_)]));
}

#[tokio::test]
async fn clients_are_sent_on_when_the_coordinator_moves() {
    let (node, mut client) = coordinator().await;
    node.coordinate(GroupsReply::Refused(GroupError::MemberIdRequired { member: "new".into() }));
    let response: JoinGroupResponse = client.ask(ApiKey::JoinGroup, 4, &join_request(4)).await;
    assert_eq!((response.error_code, &*response.member_id), (ResponseError::MemberIdRequired.code(), "new"));
    node.add_node(2, "other.example:9092");
    node.lead(node.coordinator("g"), Some((NodeId(2), 8)));
    let not_coordinator = ResponseError::NotCoordinator.code();
    for version in [0, 9] {
        let response: JoinGroupResponse = client.ask(ApiKey::JoinGroup, version, &join_request(version)).await;
        assert_eq!((response.error_code, &*response.member_id), (not_coordinator, "me"));
    }
    node.refuse(Some(ErrorCode::LeaderChanged));
    let request = HeartbeatRequest::default().with_group_id(group());
    let response: HeartbeatResponse = client.ask(ApiKey::Heartbeat, 4, &request).await;
    assert_eq!(response.error_code, not_coordinator);
}

/// Each waits in the engine until others have joined: there is room for other requests all the same.
#[tokio::test]
async fn waiting_members_are_bounded() {
    let (node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    find(&mut client, 4).await;
    let (each, max) = (base::limits::KAFKA_PIPELINE_MAX, base::limits::GROUP_WAITS_MAX);
    let mut waiting = Vec::new();
    for _ in 0..max / each {
        let mut client = Client::connect(address).await;
        for _ in 0..each {
            client.send(ApiKey::JoinGroup, 9, &join_request(9)).await;
        }
        waiting.push(client);
    }
    let mut asked = 0;
    while asked < max {
        tokio::task::yield_now().await;
        asked += node.asked().len();
    }
    let response: JoinGroupResponse = client.ask(ApiKey::JoinGroup, 9, &join_request(9)).await;
    assert_eq!(response.error_code, ResponseError::CoordinatorNotAvailable.code());
    // Who disconnects waits on in the engine, and counts as long.
    drop(waiting);
    let response: JoinGroupResponse = client.ask(ApiKey::JoinGroup, 9, &join_request(9)).await;
    assert_eq!(response.error_code, ResponseError::CoordinatorNotAvailable.code());
    node.coordinate(GroupsReply::Done);
    let request = HeartbeatRequest::default().with_group_id(group());
    let response: HeartbeatResponse = client.ask(ApiKey::Heartbeat, 4, &request).await;
    assert_eq!(response.error_code, 0);
}

#[tokio::test]
async fn heartbeats_of_the_consumer_protocol_say_what_changed() {
    let (node, mut client) = coordinator().await;
    let owned = Assignment::from([(TopicId([1; 16]), [0, 2].into())]);
    let reply = ConsumerHeartbeatReply { member_epoch: 4, assignment: Some(owned.clone()), ..Default::default() };
    node.coordinate(GroupsReply::ConsumerHeartbeat(reply));
    let topic = |id, partitions| {
        let topic = consumer_group_heartbeat_request::TopicPartitions::default();
        topic.with_topic_id(uuid::Uuid::from_bytes([id; 16])).with_partitions(partitions)
    };
    let nameless = ConsumerGroupHeartbeatRequest::default().with_group_id(group());
    let request = nameless
        .clone()
        .with_member_id(text("me"))
        .with_topic_partitions(Some(vec![topic(1, vec![2, 0]), topic(2, vec![])]));
    for version in 0..=1 {
        let response: ConsumerGroupHeartbeatResponse =
            client.ask(ApiKey::ConsumerGroupHeartbeat, version, &request).await;
        assert_eq!((response.error_code, response.member_epoch), (0, 4));
        assert_eq!(response.assignment.unwrap().topic_partitions[0].partitions, [0, 2]);
        let [GroupsRequest::ConsumerHeartbeat(asked)] = &node.asked()[..] else { panic!("one request") };
        assert_eq!((asked.rebalance_timeout_ms, &asked.subscribed_topic_names), (None, &None));
        assert_eq!(asked.topic_partitions.as_ref(), Some(&owned));
    }
    for (version, error) in [(0, 0), (1, ResponseError::InvalidRequest.code())] {
        let response: ConsumerGroupHeartbeatResponse =
            client.ask(ApiKey::ConsumerGroupHeartbeat, version, &nameless).await;
        assert_eq!(response.error_code, error);
    }
}

#[tokio::test]
async fn groups_of_the_consumer_protocol_are_shown() {
    let (node, mut client) = coordinator().await;
    node.create("t", 2);
    let target = Assignment::from([(node.topic_id("t"), [1].into()), (TopicId([9; 16]), [0].into())]);
    node.coordinate(GroupsReply::ConsumerDescribed(ConsumerDescribed {
        group_state: GroupState::Reconciling,
        group_epoch: 2,
        assignment_epoch: 2,
        assignor_name: "uniform".into(),
        members: [("me".to_owned(), ConsumerMember { target, ..Default::default() })].into(),
    }));
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group(), group()]);
    for (version, member_type) in [(0, -1), (1, 1)] {
        let response: ConsumerGroupDescribeResponse =
            client.ask(ApiKey::ConsumerGroupDescribe, version, &request).await;
        let [group] = &response.groups[..] else { panic!("{response:?}") };
        let [topic] = &group.members[0].target_assignment.topic_partitions[..] else { panic!("{group:?}") };
        assert_eq!((&*group.group_state, group.members[0].member_type), ("Reconciling", member_type));
        assert_eq!((&topic.topic_name, &topic.partitions), (&name("t"), &vec![1]));
    }
    let (state, kind) = (GroupState::Stable, GroupKind::Consumer);
    node.coordinate(GroupsReply::Listed(vec![Listed {
        group: "g".into(),
        protocol_type: "consumer".into(),
        state,
        kind,
    }]));
    for (filter, found) in [("Consumer", Some("consumer")), ("Classic", None)] {
        let request = ListGroupsRequest::default().with_types_filter(vec![text(filter)]);
        let response: ListGroupsResponse = client.ask(ApiKey::ListGroups, 5, &request).await;
        assert_eq!(response.groups.first().map(|group| &*group.group_type), found);
    }
}

#[tokio::test]
async fn a_stale_member_epoch_is_told_as_clients_know_it() {
    let (node, mut client) = coordinator().await;
    node.create("t", 1);
    node.coordinate(GroupsReply::Refused(GroupError::StaleMemberEpoch));
    let (stale, illegal) = (ResponseError::StaleMemberEpoch.code(), ResponseError::IllegalGeneration.code());
    let member =
        OffsetFetchRequestGroup::default().with_group_id(group()).with_member_id(Some(text("me"))).with_member_epoch(3);
    let response: OffsetFetchResponse =
        client.ask(ApiKey::OffsetFetch, 9, &OffsetFetchRequest::default().with_groups(vec![member])).await;
    assert_eq!(response.groups[0].error_code, stale);
    assert!(matches!(&node.asked()[..], [GroupsRequest::MemberOffsets { member, .. }] if member.generation == 3));
    for (version, error) in [(8, illegal), (9, stale)] {
        let response: OffsetCommitResponse =
            client.ask(ApiKey::OffsetCommit, version, &commit_request(version, &[("t", 0, 5, "")])).await;
        assert_eq!(response.topics[0].partitions[0].error_code, error);
    }
    node.command(metadata::Command::CreateCoordinators {
        kind: metadata::CoordinatorKind::Transactions,
        partitions: 1,
    });
    node.transact(TransactionsReply::Belongs { number: 1 });
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
        .with_name(name("t"))
        .with_partitions(vec![Default::default()]);
    let request = TxnOffsetCommitRequest::default().with_group_id(group()).with_topics(vec![topic]);
    let response: TxnOffsetCommitResponse = client.ask(ApiKey::TxnOffsetCommit, 5, &request).await;
    assert_eq!(response.topics[0].partitions[0].error_code, illegal);
}
