//! Which requests this listener serves, and in which versions.

use auth::acl::{AclOperation, ResourceType};
use kafka_protocol::messages::ApiKey;

/// One kind of request and the versions that work.
pub(crate) struct Supported {
    pub(crate) api: ApiKey,
    pub(crate) min: i16,
    pub(crate) max: i16,
    /// What ApiVersions says; below `min` only where clients need it to.
    pub(crate) advertised_min: i16,
}

const fn from_to(api: ApiKey, min: i16, max: i16) -> Supported {
    Supported { api, min, max, advertised_min: min }
}

/// Ordered by API key. The maxima are those of Kafka 4.1: some clients infer a broker's release from them, and have to arrive
/// at a real one.
pub(crate) const SUPPORTED: &[Supported] = &[
    // librdkafka compresses only if version 0 is advertised; Kafka 4 says so for the same reason (KAFKA-18659) and,
    // like this listener, takes none below 3.
    Supported { api: ApiKey::Produce, min: 3, max: 13, advertised_min: 0 },
    from_to(ApiKey::Fetch, 4, 18),
    from_to(ApiKey::ListOffsets, 1, 10),
    from_to(ApiKey::Metadata, 0, 13),
    from_to(ApiKey::OffsetCommit, 2, 9),
    from_to(ApiKey::OffsetFetch, 1, 9),
    from_to(ApiKey::FindCoordinator, 0, 6),
    from_to(ApiKey::JoinGroup, 0, 9),
    from_to(ApiKey::Heartbeat, 0, 4),
    from_to(ApiKey::LeaveGroup, 0, 5),
    from_to(ApiKey::SyncGroup, 0, 5),
    from_to(ApiKey::DescribeGroups, 0, 6),
    from_to(ApiKey::ListGroups, 0, 5),
    from_to(ApiKey::SaslHandshake, 0, 1),
    from_to(ApiKey::ApiVersions, 0, 4),
    from_to(ApiKey::CreateTopics, 2, 7),
    from_to(ApiKey::DeleteTopics, 1, 6),
    from_to(ApiKey::DeleteRecords, 0, 2),
    from_to(ApiKey::InitProducerId, 0, 5),
    from_to(ApiKey::OffsetForLeaderEpoch, 2, 4),
    from_to(ApiKey::AddPartitionsToTxn, 0, 5),
    from_to(ApiKey::AddOffsetsToTxn, 0, 4),
    from_to(ApiKey::EndTxn, 0, 5),
    from_to(ApiKey::WriteTxnMarkers, 1, 1),
    from_to(ApiKey::TxnOffsetCommit, 0, 5),
    from_to(ApiKey::DescribeAcls, 1, 3),
    from_to(ApiKey::CreateAcls, 1, 3),
    from_to(ApiKey::DeleteAcls, 1, 3),
    from_to(ApiKey::DescribeConfigs, 1, 4),
    from_to(ApiKey::AlterConfigs, 0, 2),
    from_to(ApiKey::AlterReplicaLogDirs, 1, 2),
    from_to(ApiKey::DescribeLogDirs, 1, 4),
    from_to(ApiKey::SaslAuthenticate, 0, 2),
    from_to(ApiKey::CreatePartitions, 0, 3),
    from_to(ApiKey::DeleteGroups, 0, 2),
    from_to(ApiKey::ElectLeaders, 0, 2),
    from_to(ApiKey::IncrementalAlterConfigs, 0, 1),
    from_to(ApiKey::AlterPartitionReassignments, 0, 1),
    from_to(ApiKey::ListPartitionReassignments, 0, 0),
    from_to(ApiKey::OffsetDelete, 0, 0),
    from_to(ApiKey::DescribeClientQuotas, 0, 1),
    from_to(ApiKey::AlterClientQuotas, 0, 1),
    from_to(ApiKey::DescribeUserScramCredentials, 0, 0),
    from_to(ApiKey::AlterUserScramCredentials, 0, 0),
    from_to(ApiKey::DescribeQuorum, 0, 2),
    from_to(ApiKey::UpdateFeatures, 0, 2),
    from_to(ApiKey::DescribeCluster, 0, 2),
    from_to(ApiKey::DescribeProducers, 0, 0),
    from_to(ApiKey::DescribeTransactions, 0, 0),
    from_to(ApiKey::ListTransactions, 0, 2),
    from_to(ApiKey::ConsumerGroupHeartbeat, 0, 1),
    from_to(ApiKey::ConsumerGroupDescribe, 0, 1),
    from_to(ApiKey::ListConfigResources, 0, 1),
    from_to(ApiKey::DescribeTopicPartitions, 0, 0),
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

/// Whether a request is taken.
pub(crate) enum Support {
    Yes(ApiKey),
    /// The request is known, this version of it is not.
    Version(ApiKey),
    /// This kind of request is not known.
    No,
}

pub(crate) fn support(api_key: i16, version: i16) -> Support {
    match SUPPORTED.iter().find(|supported| supported.api as i16 == api_key) {
        Some(supported) if (supported.min..=supported.max).contains(&version) => Support::Yes(supported.api),
        Some(supported) => Support::Version(supported.api),
        None => Support::No,
    }
}
