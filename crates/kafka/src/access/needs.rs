//! What each kind of request needs, as in Apache Kafka.
//!
//! Handlers reach a topic through `View::topic()`, a group through `groups::ask()` and a transactional id through
//! `transactions::ask()`, all of which consult this table. A request without a row is served to super users only, and so is
//! a type of resource that its row does not name.

use auth::acl::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use auth::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use kafka_protocol::messages::ApiKey;

/// The operation that is needed on each type of resource.
pub(crate) type Needs = &'static [(ResourceType, AclOperation)];

pub(crate) fn needs(api: ApiKey) -> Option<Needs> {
    Some(match api {
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate | ApiKey::DescribeCluster => &[],
        ApiKey::Produce => &[(Topic, Write), (TransactionalId, Write)],
        ApiKey::Fetch | ApiKey::DescribeProducers => &[(Topic, Read)],
        ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => &[(Topic, Describe)],
        ApiKey::Metadata | ApiKey::DescribeTopicPartitions => &[(Topic, Describe)],
        ApiKey::CreateTopics => &[(Topic, Create)],
        ApiKey::CreatePartitions => &[(Topic, Alter)],
        ApiKey::DeleteTopics | ApiKey::DeleteRecords => &[(Topic, Delete)],

        ApiKey::FindCoordinator => &[(Group, Describe), (TransactionalId, Describe)],
        ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup => &[(Group, Read)],
        ApiKey::ConsumerGroupHeartbeat => &[(Group, Read), (Topic, Describe)],
        ApiKey::OffsetCommit => &[(Group, Read), (Topic, Read)],
        ApiKey::OffsetFetch | ApiKey::ConsumerGroupDescribe => &[(Group, Describe), (Topic, Describe)],
        ApiKey::DescribeGroups | ApiKey::ListGroups => &[(Group, Describe)],
        ApiKey::ShareGroupHeartbeat => &[(Group, Read), (Topic, Describe)],
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge | ApiKey::AlterShareGroupOffsets => {
            &[(Group, Read), (Topic, Read)]
        }
        ApiKey::ShareGroupDescribe | ApiKey::DescribeShareGroupOffsets => &[(Group, Describe), (Topic, Describe)],
        ApiKey::DeleteGroups => &[(Group, Delete)],
        ApiKey::OffsetDelete | ApiKey::DeleteShareGroupOffsets => &[(Group, Delete), (Topic, Read)],

        ApiKey::InitProducerId => &[(TransactionalId, Write), (Cluster, IdempotentWrite)],
        ApiKey::AddPartitionsToTxn => &[(TransactionalId, Write), (Topic, Write), (Cluster, ClusterAction)],
        ApiKey::AddOffsetsToTxn => &[(TransactionalId, Write), (Group, Read)],
        ApiKey::TxnOffsetCommit => &[(TransactionalId, Write), (Group, Read), (Topic, Read)],
        ApiKey::EndTxn => &[(TransactionalId, Write)],
        ApiKey::DescribeTransactions | ApiKey::ListTransactions => &[(TransactionalId, Describe)],

        ApiKey::DescribeConfigs => &[(Topic, DescribeConfigs), (Group, DescribeConfigs), (Cluster, DescribeConfigs)],
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => {
            &[(Topic, AlterConfigs), (Group, AlterConfigs), (Cluster, AlterConfigs)]
        }
        ApiKey::DescribeClientQuotas | ApiKey::ListConfigResources => &[(Cluster, DescribeConfigs)],
        ApiKey::AlterClientQuotas => &[(Cluster, AlterConfigs)],
        ApiKey::DescribeLogDirs | ApiKey::ListPartitionReassignments | ApiKey::DescribeQuorum => &[(Cluster, Describe)],
        ApiKey::AlterReplicaLogDirs | ApiKey::AlterPartitionReassignments | ApiKey::ElectLeaders => &[(Cluster, Alter)],
        ApiKey::UpdateFeatures | ApiKey::WriteTxnMarkers => &[(Cluster, Alter)],
        ApiKey::DescribeAcls | ApiKey::DescribeUserScramCredentials => &[(Cluster, Describe)],
        // Super users only. Kafka asks for Alter on the cluster, with which one could then set an admin's password.
        ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::AlterUserScramCredentials => &[],
        _ => return None,
    })
}
