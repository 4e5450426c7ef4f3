//! Checks the lengths and counts in the responses that a link gets from its source.

use kafka_protocol::messages::ApiKey;

use super::Shape::{Blob, Fixed, FixedArray, Struct, StructArray, Tagged, Text, TextArray};
use super::{Field, Walk, always};

/// This allows the metadata of over 250,000 partitions with three replicas.
const ELEMENTS_MAX: usize = 2_000_000;

const API_VERSIONS: &[Field] = &[always(Fixed(2)), always(FixedArray(6))];

const SASL_HANDSHAKE: &[Field] = &[always(Fixed(2)), always(TextArray)];

const SASL_AUTHENTICATE: &[Field] = &[always(Fixed(2)), always(Text), always(Blob), always(Fixed(8))];

const METADATA: &[Field] = &[
    always(Fixed(4)),
    always(StructArray(BROKER)),
    always(Text),
    always(Fixed(4)),
    always(StructArray(TOPIC)),
    always(Fixed(4)),
];
const BROKER: &[Field] = &[always(Fixed(4)), always(Text), always(Fixed(4)), always(Text)];
const TOPIC: &[Field] =
    &[always(Fixed(2)), always(Text), always(Fixed(17)), always(StructArray(PARTITION)), always(Fixed(4))];
const PARTITION: &[Field] = &[always(Fixed(14)), always(FixedArray(4)), always(FixedArray(4)), always(FixedArray(4))];

const DESCRIBE_CONFIGS: &[Field] = &[always(Fixed(4)), always(StructArray(RESOURCE))];
const RESOURCE: &[Field] =
    &[always(Fixed(2)), always(Text), always(Fixed(1)), always(Text), always(StructArray(CONFIG))];
const CONFIG: &[Field] = &[always(Text), always(Text), always(Fixed(3)), always(StructArray(SYNONYM))];
const SYNONYM: &[Field] = &[always(Text), always(Text), always(Fixed(1))];

const LIST_GROUPS: &[Field] = &[always(Fixed(6)), always(StructArray(GROUP))];
const GROUP: &[Field] = &[always(Text), always(Text), always(Text)];

const FIND_COORDINATOR: &[Field] = &[always(Fixed(6)), always(Text), always(Fixed(4)), always(Text), always(Fixed(4))];
const FIND_COORDINATORS: &[Field] = &[always(Fixed(4)), always(StructArray(COORDINATOR))];
const COORDINATOR: &[Field] = &[always(Text), always(Fixed(4)), always(Text), always(Fixed(6)), always(Text)];

const OFFSET_FETCH: &[Field] = &[always(Fixed(4)), always(StructArray(POSITIONS)), always(Fixed(2))];
const OFFSETS_OF_GROUPS: &[Field] = &[always(Fixed(4)), always(StructArray(GROUP_OFFSETS))];
const GROUP_OFFSETS: &[Field] = &[always(Text), always(StructArray(POSITIONS)), always(Fixed(2))];
const POSITIONS: &[Field] = &[always(Text), always(StructArray(POSITION))];
const POSITION: &[Field] = &[always(Fixed(16)), always(Text), always(Fixed(2))];

const SHARE_GROUP_OFFSETS: &[Field] = &[always(Fixed(4)), always(StructArray(SHARE_GROUP))];
const SHARE_GROUP: &[Field] = &[always(Text), always(StructArray(START_OFFSETS)), always(Fixed(2)), always(Text)];
const START_OFFSETS: &[Field] = &[always(Text), always(Fixed(16)), always(StructArray(START_OFFSET))];
const START_OFFSET: &[Field] = &[always(Fixed(18)), always(Text)];

const LIST_CONFIG_RESOURCES: &[Field] = &[always(Fixed(6)), always(StructArray(LISTED_RESOURCE))];
const LISTED_RESOURCE: &[Field] = &[always(Text), always(Fixed(1))];

const DESCRIBE_ACLS: &[Field] = &[always(Fixed(6)), always(Text), always(StructArray(ACLS))];
const ACLS: &[Field] = &[always(Fixed(1)), always(Text), always(Fixed(1)), always(StructArray(ACL))];
const ACL: &[Field] = &[always(Text), always(Text), always(Fixed(2))];

const FETCH: &[Field] = &[always(Fixed(10)), always(StructArray(FETCHED_TOPIC))];
const FETCHED_TOPIC: &[Field] = &[always(Fixed(16)), always(StructArray(FETCHED))];
const FETCHED: &[Field] = &[
    always(Fixed(30)),
    always(StructArray(ABORTED)),
    always(Fixed(4)),
    always(Blob),
    always(Tagged(0, &Struct(EPOCH_END))),
    always(Tagged(1, &Struct(LEADER))),
    always(Tagged(2, &Struct(EPOCH_END))),
];
const ABORTED: &[Field] = &[always(Fixed(16))];
const EPOCH_END: &[Field] = &[always(Fixed(12))];
const LEADER: &[Field] = &[always(Fixed(8))];

const LIST_OFFSETS: &[Field] = &[always(Fixed(4)), always(StructArray(OFFSETS))];
const OFFSETS: &[Field] = &[always(Text), always(FixedArray(26))];

const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[always(Fixed(4)), always(StructArray(EPOCH_ENDS))];
const EPOCH_ENDS: &[Field] = &[always(Text), always(FixedArray(18))];

const DESCRIBE_PRODUCERS: &[Field] = &[always(Fixed(4)), always(StructArray(TOPIC_PRODUCERS))];
const TOPIC_PRODUCERS: &[Field] = &[always(Text), always(StructArray(PRODUCERS))];
const PRODUCERS: &[Field] = &[always(Fixed(6)), always(Text), always(StructArray(PRODUCER))];
const PRODUCER: &[Field] = &[always(Fixed(36))];

const LIST_TRANSACTIONS: &[Field] = &[always(Fixed(6)), always(TextArray), always(StructArray(TRANSACTION))];
const TRANSACTION: &[Field] = &[always(Text), always(Fixed(8)), always(Text)];

fn layout(key: i16, version: i16) -> Option<(&'static [Field], bool)> {
    let api = ApiKey::try_from(key).ok()?;
    let fields = match (api, version) {
        (ApiKey::ApiVersions, 0) => API_VERSIONS,
        (ApiKey::SaslHandshake, 1) => SASL_HANDSHAKE,
        (ApiKey::SaslAuthenticate, 1) => SASL_AUTHENTICATE,
        (ApiKey::Metadata, 10) => METADATA,
        (ApiKey::DescribeConfigs, 2) => DESCRIBE_CONFIGS,
        (ApiKey::ListGroups, 4) => LIST_GROUPS,
        (ApiKey::FindCoordinator, 2) => FIND_COORDINATOR,
        (ApiKey::FindCoordinator, 4) => FIND_COORDINATORS,
        (ApiKey::OffsetFetch, 7) => OFFSET_FETCH,
        (ApiKey::OffsetFetch, 8) => OFFSETS_OF_GROUPS,
        (ApiKey::DescribeShareGroupOffsets, 0) => SHARE_GROUP_OFFSETS,
        (ApiKey::ListConfigResources, 1) => LIST_CONFIG_RESOURCES,
        (ApiKey::DescribeAcls, 2) => DESCRIBE_ACLS,
        (ApiKey::Fetch, 13) => FETCH,
        (ApiKey::ListOffsets, 4 | 5) => LIST_OFFSETS,
        (ApiKey::OffsetForLeaderEpoch, 3) => OFFSET_FOR_LEADER_EPOCH,
        (ApiKey::DescribeProducers, 0) => DESCRIBE_PRODUCERS,
        (ApiKey::ListTransactions, 0) => LIST_TRANSACTIONS,
        _ => return None,
    };
    Some((fields, api.response_header_version(version) > 0))
}

/// Whether a response without its header can be decoded within bounds.
pub(crate) fn is_sound(key: i16, version: i16, body: &[u8]) -> bool {
    layout(key, version).is_some_and(|(fields, flexible)| {
        Walk { rest: body, elements_left: ELEMENTS_MAX, version, flexible }.fields(fields).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::messages::*;
    use kafka_protocol::protocol::{Decodable, Request};

    use super::{is_sound, layout};

    fn compare<R: Request>(version: i16) {
        let (fields, flexible) = layout(R::KEY, version).unwrap();
        let mut random = base::SplitMix64::new(1);
        let mut decoded = 0;
        for _ in 0..300 {
            let mut body = Bytes::from(crate::shape::generate::body(fields, flexible, &mut random));
            if is_sound(R::KEY, version, &body) && R::Response::decode(&mut body, version).is_ok() {
                assert!(body.is_empty(), "API {}", R::KEY);
                decoded += 1;
            }
        }
        assert!(decoded > 100, "API {}: {decoded}", R::KEY);
    }

    #[test]
    fn the_layouts_are_those_of_the_decoder() {
        compare::<ApiVersionsRequest>(0);
        compare::<SaslHandshakeRequest>(1);
        compare::<SaslAuthenticateRequest>(1);
        compare::<MetadataRequest>(10);
        compare::<DescribeConfigsRequest>(2);
        compare::<ListGroupsRequest>(4);
        compare::<FindCoordinatorRequest>(2);
        compare::<FindCoordinatorRequest>(4);
        compare::<OffsetFetchRequest>(7);
        compare::<OffsetFetchRequest>(8);
        compare::<DescribeShareGroupOffsetsRequest>(0);
        compare::<ListConfigResourcesRequest>(1);
        compare::<DescribeAclsRequest>(2);
        compare::<FetchRequest>(13);
        compare::<ListOffsetsRequest>(4);
        compare::<ListOffsetsRequest>(5);
        compare::<OffsetForLeaderEpochRequest>(3);
        compare::<DescribeProducersRequest>(0);
        compare::<ListTransactionsRequest>(0);
    }

    #[test]
    fn a_count_without_its_elements_is_refused() {
        assert!(!is_sound(MetadataRequest::KEY, 10, &[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]));
    }
}
