//! Which requests this listener serves, and in which versions.

use std::ops::RangeInclusive;

use auth::acl::{AclOperation, ResourceType};
use kafka_protocol::messages::ApiKey;

use crate::shape::{self, Field};

/// One kind of request and the versions that work.
pub(crate) struct Supported {
    pub(crate) api: ApiKey,
    pub(crate) min: i16,
    pub(crate) max: i16,
    /// What ApiVersions says; below `min` only where clients need it to.
    pub(crate) advertised_min: i16,
    /// The layout of the body.
    pub(crate) fields: &'static [Field],
}

impl Supported {
    pub(crate) fn find(api_key: i16) -> Option<&'static Supported> {
        SUPPORTED.iter().find(|supported| supported.api as i16 == api_key)
    }

    pub(crate) fn versions(&self) -> RangeInclusive<i16> {
        self.min..=self.max
    }

    /// Whether this version has the flexible encoding (KIP-482), which came with version 2 of the header.
    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        self.api.request_header_version(version) >= 2
    }
}

const fn from_to(api: ApiKey, min: i16, max: i16, fields: &'static [Field]) -> Supported {
    Supported { api, min, max, advertised_min: min, fields }
}

/// Ordered by API key. The maxima are those of Kafka 4.1: some clients infer a broker's release from them, and have to arrive
/// at a real one.
pub(crate) const SUPPORTED: &[Supported] = &[
    // librdkafka compresses only if version 0 is advertised; Kafka 4 says so for the same reason (KAFKA-18659) and,
    // like this listener, takes none below 3.
    Supported { api: ApiKey::Produce, min: 3, max: 13, advertised_min: 0, fields: shape::PRODUCE },
    from_to(ApiKey::Fetch, 4, 18, shape::FETCH),
    from_to(ApiKey::ListOffsets, 1, 10, shape::LIST_OFFSETS),
    from_to(ApiKey::Metadata, 0, 13, shape::METADATA),
    from_to(ApiKey::OffsetCommit, 2, 9, shape::OFFSET_COMMIT),
    from_to(ApiKey::OffsetFetch, 1, 9, shape::OFFSET_FETCH),
    from_to(ApiKey::FindCoordinator, 0, 6, shape::FIND_COORDINATOR),
    from_to(ApiKey::JoinGroup, 0, 9, shape::JOIN_GROUP),
    from_to(ApiKey::Heartbeat, 0, 4, shape::HEARTBEAT),
    from_to(ApiKey::LeaveGroup, 0, 5, shape::LEAVE_GROUP),
    from_to(ApiKey::SyncGroup, 0, 5, shape::SYNC_GROUP),
    from_to(ApiKey::DescribeGroups, 0, 6, shape::DESCRIBE_GROUPS),
    from_to(ApiKey::ListGroups, 0, 5, shape::LIST_GROUPS),
    from_to(ApiKey::SaslHandshake, 0, 1, shape::SASL_HANDSHAKE),
    from_to(ApiKey::ApiVersions, 0, 4, shape::API_VERSIONS),
    from_to(ApiKey::CreateTopics, 2, 7, shape::CREATE_TOPICS),
    from_to(ApiKey::DeleteTopics, 1, 6, shape::DELETE_TOPICS),
    from_to(ApiKey::DeleteRecords, 0, 2, shape::DELETE_RECORDS),
    from_to(ApiKey::InitProducerId, 0, 5, shape::INIT_PRODUCER_ID),
    from_to(ApiKey::OffsetForLeaderEpoch, 2, 4, shape::OFFSET_FOR_LEADER_EPOCH),
    from_to(ApiKey::AddPartitionsToTxn, 0, 5, shape::ADD_PARTITIONS_TO_TXN),
    from_to(ApiKey::AddOffsetsToTxn, 0, 4, shape::ADD_OFFSETS_TO_TXN),
    from_to(ApiKey::EndTxn, 0, 5, shape::END_TXN),
    from_to(ApiKey::WriteTxnMarkers, 1, 1, shape::WRITE_TXN_MARKERS),
    from_to(ApiKey::TxnOffsetCommit, 0, 5, shape::TXN_OFFSET_COMMIT),
    from_to(ApiKey::DescribeAcls, 1, 3, shape::DESCRIBE_ACLS),
    from_to(ApiKey::CreateAcls, 1, 3, shape::CREATE_ACLS),
    from_to(ApiKey::DeleteAcls, 1, 3, shape::DELETE_ACLS),
    from_to(ApiKey::DescribeConfigs, 1, 4, shape::DESCRIBE_CONFIGS),
    from_to(ApiKey::AlterConfigs, 0, 2, shape::ALTER_CONFIGS),
    from_to(ApiKey::AlterReplicaLogDirs, 1, 2, shape::ALTER_REPLICA_LOG_DIRS),
    from_to(ApiKey::DescribeLogDirs, 1, 4, shape::DESCRIBE_LOG_DIRS),
    from_to(ApiKey::SaslAuthenticate, 0, 2, shape::SASL_AUTHENTICATE),
    from_to(ApiKey::CreatePartitions, 0, 3, shape::CREATE_PARTITIONS),
    from_to(ApiKey::DeleteGroups, 0, 2, shape::DELETE_GROUPS),
    from_to(ApiKey::ElectLeaders, 0, 2, shape::ELECT_LEADERS),
    from_to(ApiKey::IncrementalAlterConfigs, 0, 1, shape::INCREMENTAL_ALTER_CONFIGS),
    from_to(ApiKey::AlterPartitionReassignments, 0, 1, shape::ALTER_PARTITION_REASSIGNMENTS),
    from_to(ApiKey::ListPartitionReassignments, 0, 0, shape::LIST_PARTITION_REASSIGNMENTS),
    from_to(ApiKey::OffsetDelete, 0, 0, shape::OFFSET_DELETE),
    from_to(ApiKey::DescribeClientQuotas, 0, 1, shape::DESCRIBE_CLIENT_QUOTAS),
    from_to(ApiKey::AlterClientQuotas, 0, 1, shape::ALTER_CLIENT_QUOTAS),
    from_to(ApiKey::DescribeUserScramCredentials, 0, 0, shape::DESCRIBE_USER_SCRAM_CREDENTIALS),
    from_to(ApiKey::AlterUserScramCredentials, 0, 0, shape::ALTER_USER_SCRAM_CREDENTIALS),
    from_to(ApiKey::DescribeQuorum, 0, 2, shape::DESCRIBE_QUORUM),
    from_to(ApiKey::UpdateFeatures, 0, 2, shape::UPDATE_FEATURES),
    from_to(ApiKey::DescribeCluster, 0, 2, shape::DESCRIBE_CLUSTER),
    from_to(ApiKey::DescribeProducers, 0, 0, shape::DESCRIBE_PRODUCERS),
    from_to(ApiKey::DescribeTransactions, 0, 0, shape::DESCRIBE_TRANSACTIONS),
    from_to(ApiKey::ListTransactions, 0, 2, shape::LIST_TRANSACTIONS),
    from_to(ApiKey::ConsumerGroupHeartbeat, 0, 1, shape::CONSUMER_GROUP_HEARTBEAT),
    from_to(ApiKey::ConsumerGroupDescribe, 0, 1, shape::CONSUMER_GROUP_DESCRIBE),
    from_to(ApiKey::ListConfigResources, 0, 1, shape::LIST_CONFIG_RESOURCES),
    from_to(ApiKey::DescribeTopicPartitions, 0, 0, shape::DESCRIBE_TOPIC_PARTITIONS),
    // Share groups became generally available with these versions, in Kafka 4.2.
    from_to(ApiKey::ShareGroupHeartbeat, 1, 1, shape::SHARE_GROUP_HEARTBEAT),
    from_to(ApiKey::ShareGroupDescribe, 1, 1, shape::CONSUMER_GROUP_DESCRIBE),
    from_to(ApiKey::ShareFetch, 1, 2, shape::SHARE_FETCH),
    from_to(ApiKey::ShareAcknowledge, 1, 2, shape::SHARE_ACKNOWLEDGE),
    from_to(ApiKey::DescribeShareGroupOffsets, 0, 1, shape::DESCRIBE_SHARE_OFFSETS),
    from_to(ApiKey::AlterShareGroupOffsets, 0, 0, shape::ALTER_SHARE_OFFSETS),
    from_to(ApiKey::DeleteShareGroupOffsets, 0, 0, shape::DELETE_SHARE_OFFSETS),
];

/// One kind of request for the manual.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServedRequest {
    pub name: String,
    pub api_key: i16,
    pub min_version: i16,
    pub max_version: i16,
    /// The operation that it needs on each type of resource.
    pub needs: &'static [(ResourceType, AclOperation)],
}

/// Every kind of request that the listener serves, in the order of their API keys.
pub fn served_requests() -> impl Iterator<Item = ServedRequest> {
    SUPPORTED.iter().map(|served| ServedRequest {
        name: format!("{:?}", served.api),
        api_key: served.api as i16,
        min_version: served.min,
        max_version: served.max,
        needs: crate::access::needs(served.api).unwrap_or_default(),
    })
}
