//! Each request is refused, with Kafka's error code, as long as any one of the rights that Kafka asks for is missing.

use std::collections::BTreeSet;

use auth::AuditOutcome;
use auth::acl::AclOperation::*;
use auth::acl::ResourceType::{Cluster, Group, Topic, TransactionalId as Txn};
use coordinator::{GroupError, GroupsReply, TransactionError, TransactionsReply};
use kafka::Broker;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::CoordinatorKind;

use super::*;
use crate::common::requests::{fetch, produce};

/// A message with these fields. After a semicolon: a list, and the fields of its only element.
macro_rules! with {
    ($request:ty $(, $field:ident = $value:expr)* $(; $list:ident: $($inner:ident = $inner_value:expr),*)?) => {{
        let mut request = <$request>::default();
        $(request.$field = $value;)*
        $(request.$list = one(); $(request.$list[0].$inner = $inner_value;)*)?
        request
    }};
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

/// The name of the topic, the group and the transactional id.
fn t<T: From<StrBytes>>() -> T {
    StrBytes::from_static_str("t").into()
}

struct Cases {
    node: Node,
    ann: Client,
    seen: BTreeSet<i16>,
}

impl Cases {
    async fn check<R>(&mut self, version: i16, needs: &[(ResourceType, AclOperation)], request: R)
    where
        R: Request<Response: std::fmt::Debug> + Clone,
    {
        self.seen.insert(R::KEY);
        let name = |resource| if resource == Cluster { auth::acl::CLUSTER_NAME } else { "t" };
        for missing in needs.iter().map(Some).chain([None]) {
            let granted = needs.iter().filter(|it| Some(*it) != missing);
            let acls: Vec<_> =
                granted.map(|(resource, operation)| allow_ann(*operation, *resource, name(*resource))).collect();
            self.node.command(Command::CreateAcls { acls: acls.clone() });
            let applied = self.node.metadata().applied;
            let response = format!("{:?}", self.ann.call(version, request.clone()).await);
            let codes = [(Topic, 29), (Group, 30), (Cluster, 31), (Txn, 53)].into_iter();
            let refused = codes.filter(|(_, code)| response.contains(&format!("error_code: {code}"))).map(|it| it.0);
            assert!(refused.eq(missing.map(|it| it.0)), "without {missing:?}: {response}");
            let audited = self.node.logins().audited();
            let reasons =
                audited.into_iter().filter(|it| it.outcome == AuditOutcome::Refused).filter_map(|it| it.reason);
            let rules = reasons.map(|reason| reason.split('`').nth(1).unwrap().to_owned());
            let rule =
                missing.map(|(resource, operation)| allow_ann(*operation, *resource, name(*resource)).to_string());
            assert_eq!(Vec::from_iter(rules), Vec::from_iter(rule), "{response}");
            assert!(missing.is_none() || self.node.metadata().applied == applied, "it changed something: {response}");
            self.node.command(Command::DeleteAcls { acls });
        }
    }

    async fn topics(&mut self) {
        let (describe, id) = (&[(Topic, Describe)], uuid::Uuid::from_bytes(self.node.topic_id("t").0));
        let (mut write, mut read) =
            (produce("t", -1, vec![(0, crate::common::batch(&["a"]))]), fetch("t", &[(0, 0)], 0, 0));
        (write.topic_data[0].topic_id, read.topics[0].topic_id) = (id, id);
        for version in [12, 13] {
            self.check(version, &[(Topic, Write)], write.clone()).await;
            self.check(version, &[(Topic, Read)], read.clone()).await;
        }
        self.check(9, &[(Topic, Write), (Txn, Write)], write.with_transactional_id(Some(t()))).await;
        let topic = metadata_request::MetadataRequestTopic::default();
        for topic in [topic.clone().with_name(Some(t())), topic.with_topic_id(id)] {
            self.check(12, describe, with!(MetadataRequest, topics = Some(vec![topic]))).await;
        }
        self.check(0, describe, with!(DescribeTopicPartitionsRequest; topics: name = t())).await;
        self.check(7, describe, with!(ListOffsetsRequest; topics: name = t(), partitions = one())).await;
        self.check(4, describe, with!(OffsetForLeaderEpochRequest; topics: topic = t(), partitions = one())).await;
        self.check(0, &[(Topic, Read)], with!(DescribeProducersRequest; topics: name = t(), partition_indexes = one()))
            .await;
        self.check(7, &[(Topic, Create)], with!(CreateTopicsRequest; topics: name = t())).await;
        self.check(3, &[(Topic, Alter)], with!(CreatePartitionsRequest; topics: name = t(), count = 2)).await;
        self.check(2, &[(Topic, Delete)], with!(DeleteRecordsRequest; topics: name = t(), partitions = one())).await;
        self.check(6, &[(Topic, Delete)], with!(DeleteTopicsRequest; topics: topic_id = id)).await;
        self.check(5, &[(Topic, Delete)], with!(DeleteTopicsRequest, topic_names = vec![t()])).await;
    }

    async fn groups(&mut self) {
        let (read, describe) = (&[(Group, Read)], &[(Group, Describe)]);
        self.check(3, describe, with!(FindCoordinatorRequest, key = t())).await;
        self.check(9, read, with!(JoinGroupRequest, group_id = t())).await;
        self.check(5, read, with!(SyncGroupRequest, group_id = t())).await;
        self.check(4, read, with!(HeartbeatRequest, group_id = t())).await;
        self.check(5, read, with!(LeaveGroupRequest, group_id = t())).await;
        self.check(5, describe, with!(DescribeGroupsRequest, groups = vec![t()])).await;
        self.check(1, describe, with!(ConsumerGroupDescribeRequest, group_ids = vec![t()])).await;
        self.check(2, &[(Group, Delete)], with!(DeleteGroupsRequest, groups_names = vec![t()])).await;
        let request = with!(ConsumerGroupHeartbeatRequest, group_id = t(), subscribed_topic_names = Some(vec![t()]));
        self.check(0, &[(Group, Read), (Topic, Describe)], request).await;
        let request = with!(OffsetCommitRequest, group_id = t(); topics: name = t(), partitions = one());
        self.check(9, &[(Group, Read), (Topic, Read)], request).await;
        self.node.coordinate(GroupsReply::Offsets(Default::default()));
        let topic = with!(offset_fetch_request::OffsetFetchRequestTopic, name = t(), partition_indexes = one());
        let request = with!(OffsetFetchRequest, group_id = t(), topics = Some(vec![topic]));
        self.check(7, &[(Group, Describe), (Topic, Describe)], request).await;
        self.node.coordinate(GroupsReply::OffsetsDeleted(Default::default()));
        let request = with!(OffsetDeleteRequest, group_id = t(); topics: name = t(), partitions = one());
        self.check(0, &[(Group, Delete), (Topic, Read)], request).await;
    }

    async fn share_groups(&mut self) {
        use kafka_protocol::messages as m;
        let heartbeat = with!(m::ShareGroupHeartbeatRequest, group_id = t(), subscribed_topic_names = Some(vec![t()]));
        self.check(1, &[(Group, Read), (Topic, Describe)], heartbeat).await;
        self.check(1, &[(Group, Describe)], with!(m::ShareGroupDescribeRequest, group_ids = vec![t()])).await;
        let id = uuid::Uuid::from_bytes(kafka::Broker::metadata(&self.node).topics["t"].topic_id.0);
        let fetch = with!(m::ShareFetchRequest, group_id = Some(t()), member_id = Some(t()), max_records = 1; topics: topic_id = id, partitions = one());
        self.check(1, &[(Group, Read), (Topic, Read)], fetch).await;
        self.check(1, &[(Group, Read)], with!(m::ShareAcknowledgeRequest, group_id = Some(t()), member_id = Some(t())))
            .await;
        self.check(0, &[(Group, Describe)], with!(m::DescribeShareGroupOffsetsRequest; groups: group_id = t())).await;
        self.check(0, &[(Group, Read)], with!(m::AlterShareGroupOffsetsRequest, group_id = t())).await;
        self.check(0, &[(Group, Delete)], with!(m::DeleteShareGroupOffsetsRequest, group_id = t())).await;
    }

    async fn transactions(&mut self) {
        let write = (Txn, Write);
        self.check(4, &[(Txn, Describe)], with!(FindCoordinatorRequest, key_type = 1, coordinator_keys = vec![t()]))
            .await;
        self.check(4, &[(Cluster, IdempotentWrite)], with!(InitProducerIdRequest, transactional_id = None)).await;
        self.check(4, &[write], with!(InitProducerIdRequest, transactional_id = Some(t()))).await;
        self.check(5, &[write], with!(EndTxnRequest, transactional_id = t())).await;
        self.check(0, &[(Txn, Describe)], with!(DescribeTransactionsRequest, transactional_ids = vec![t()])).await;
        self.check(4, &[write, (Group, Read)], with!(AddOffsetsToTxnRequest, transactional_id = t(), group_id = t()))
            .await;
        let request = with!(AddPartitionsToTxnRequest; v3_and_below_topics: name = t(), partitions = one());
        self.check(3, &[write, (Topic, Write)], request.with_v3_and_below_transactional_id(t())).await;
        self.check(4, &[(Cluster, ClusterAction)], AddPartitionsToTxnRequest::default()).await;
        let request = with!(TxnOffsetCommitRequest, group_id = t(); topics: name = t(), partitions = one());
        self.check(5, &[write, (Group, Read), (Topic, Read)], request.with_transactional_id(t())).await;
        let topic = with!(write_txn_markers_request::WritableTxnMarkerTopic, name = t(), partition_indexes = one());
        self.check(1, &[(Cluster, Alter)], with!(WriteTxnMarkersRequest; markers: topics = vec![topic])).await;
    }

    async fn cluster(&mut self) {
        for (resource, code) in [(Topic, 2), (Cluster, 4), (Cluster, 8), (Group, 32)] {
            let request = with!(DescribeConfigsRequest; resources: resource_type = code, resource_name = t());
            self.check(4, &[(resource, DescribeConfigs)], request).await;
            let request = with!(AlterConfigsRequest; resources: resource_type = code, resource_name = t());
            self.check(2, &[(resource, AlterConfigs)], request).await;
            let request = with!(IncrementalAlterConfigsRequest; resources: resource_type = code, resource_name = t());
            self.check(1, &[(resource, AlterConfigs)], request).await;
        }
        let (describe, alter) = (&[(Cluster, Describe)], &[(Cluster, Alter)]);
        self.check(1, &[(Cluster, DescribeConfigs)], DescribeClientQuotasRequest::default()).await;
        self.check(1, &[(Cluster, DescribeConfigs)], ListConfigResourcesRequest::default()).await;
        self.check(1, &[(Cluster, AlterConfigs)], with!(AlterClientQuotasRequest, entries = one())).await;
        self.check(4, describe, DescribeLogDirsRequest::default()).await;
        self.check(0, describe, ListPartitionReassignmentsRequest::default()).await;
        self.check(2, describe, DescribeQuorumRequest::default()).await;
        self.check(3, describe, DescribeAclsRequest::default()).await;
        self.check(0, describe, DescribeUserScramCredentialsRequest::default()).await;
        self.check(0, alter, AlterPartitionReassignmentsRequest::default()).await;
        self.check(2, alter, with!(ElectLeadersRequest, topic_partitions = None)).await;
        self.check(1, alter, UpdateFeaturesRequest::default()).await;
        let topic = with!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic, partitions = one());
        self.check(2, alter, with!(AlterReplicaLogDirsRequest; dirs: topics = vec![topic])).await;
        self.check(2, &[], DescribeClusterRequest::default()).await;
    }

    /// These are not refused, but leave out what the caller may not describe.
    async fn lists(&mut self) {
        let (state, kind) = (coordinator::GroupState::Empty, coordinator::GroupKind::Classic);
        let group = |name: &str| coordinator::Listed { group: name.into(), protocol_type: String::new(), state, kind };
        self.node.coordinate(GroupsReply::Listed(["t", "hidden"].map(group).into()));
        let state = coordinator::TransactionState::Empty;
        let transaction =
            |id: &str| coordinator::ListedTransaction { id: id.into(), producer_id: 1, state, started: 0 };
        self.node.transact(TransactionsReply::Listed(["t", "hidden"].map(transaction).into()));
        self.node.command(Command::CreateAcls { acls: [Group, Txn].map(|it| allow_ann(Describe, it, "t")).into() });
        let groups = self.ann.call(5, ListGroupsRequest::default()).await.groups;
        assert_eq!(Vec::from_iter(groups.iter().map(|it| it.group_id.as_str())), ["t"]);
        let states = self.ann.call(0, ListTransactionsRequest::default()).await.transaction_states;
        assert_eq!(Vec::from_iter(states.iter().map(|it| it.transactional_id.as_str())), ["t"]);
        self.seen.extend([ListGroupsRequest::KEY, ListTransactionsRequest::KEY]);
    }

    /// No ACL leads to these: they would lead to everything else.
    async fn for_admins(&mut self) {
        self.node.command(Command::CreateAcls { acls: vec![allow_ann(All, Cluster, auth::acl::CLUSTER_NAME)] });
        let codes = [
            self.ann.call(3, with!(CreateAclsRequest, creations = one())).await.results[0].error_code,
            self.ann.call(3, with!(DeleteAclsRequest, filters = one())).await.filter_results[0].error_code,
            self.ann.call(0, with!(AlterUserScramCredentialsRequest, upsertions = one())).await.results[0].error_code,
        ];
        assert_eq!(codes, [31; 3]);
        self.seen.extend([CreateAclsRequest::KEY, DeleteAclsRequest::KEY, AlterUserScramCredentialsRequest::KEY]);
    }
}

#[tokio::test]
async fn every_request_needs_its_rights() {
    let (node, address) = start(|_| {}).await;
    for kind in [CoordinatorKind::ConsumerGroups, CoordinatorKind::Transactions] {
        node.command(Command::CreateCoordinators { kind, partitions: 1 });
    }
    node.coordinate(GroupsReply::Refused(GroupError::UnknownMemberId));
    node.transact(TransactionsReply::Refused(TransactionError::ProducerFenced));
    let seen = [ApiVersionsRequest::KEY, SaslHandshakeRequest::KEY, SaslAuthenticateRequest::KEY].into();
    let mut cases = Cases { node, ann: Client::of(address, "ann").await, seen };
    cases.groups().await;
    cases.share_groups().await;
    cases.transactions().await;
    cases.cluster().await;
    cases.topics().await;
    cases.lists().await;
    cases.for_admins().await;
    let forgotten: Vec<_> = kafka::served_requests().filter(|it| !cases.seen.contains(&it.api_key)).collect();
    assert_eq!(forgotten, [], "these need a case here");
}
