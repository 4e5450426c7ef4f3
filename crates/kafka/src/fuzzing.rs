//! What property tests and fuzz targets need of this crate's insides.

use base::SplitMix64;
use bytes::Bytes;
use kafka_protocol::messages::{self, ApiKey, RequestHeader};
use kafka_protocol::protocol::{Decodable, Request};

use crate::shape;
use crate::versions::{SUPPORTED, Supported};

/// A well-formed request with random values for each kind and version that is served, as frames without their lengths.
pub fn requests(random: &mut SplitMix64) -> Vec<Vec<u8>> {
    let all = SUPPORTED.iter().flat_map(|served| served.versions().map(move |version| (served, version)));
    all.map(|(served, version)| shape::generate::request(served, version, random)).collect()
}

/// Checks and decodes a frame as the listener does; whether it is a request.
///
/// # Panics
/// If check and decoder do not read the same bytes. The check would then let counts pass that it has never seen.
#[must_use]
pub fn decode_request(frame: &[u8]) -> bool {
    let Some([a, b, c, d]) = frame.first_chunk() else { return false };
    let version = i16::from_be_bytes([*c, *d]);
    let known = Supported::find(i16::from_be_bytes([*a, *b]));
    let Some(served) = known.filter(|known| known.versions().contains(&version)) else { return false };
    let api = served.api;
    let Ok(left) = shape::check(served, version, frame) else { return false };
    let mut rest = Bytes::copy_from_slice(frame);
    let header = RequestHeader::decode(&mut rest, api.request_header_version(version));
    let decoded = header.is_ok() && decode_body(api, version, &mut rest);
    assert!(rest.len() == left || !decoded && rest.len() > left, "{api:?} {version}: not the shape of the decoder");
    decoded
}

fn decode_body(api: ApiKey, version: i16, body: &mut Bytes) -> bool {
    macro_rules! decode_one_of {
        ($($request:ident)*) => {
            $(if api as i16 == messages::$request::KEY {
                return messages::$request::decode(body, version).is_ok();
            })*
        };
    }
    decode_one_of! {
        ProduceRequest FetchRequest ListOffsetsRequest MetadataRequest OffsetCommitRequest OffsetFetchRequest
        FindCoordinatorRequest JoinGroupRequest HeartbeatRequest LeaveGroupRequest SyncGroupRequest
        DescribeGroupsRequest ListGroupsRequest ApiVersionsRequest CreateTopicsRequest DeleteTopicsRequest
        DeleteRecordsRequest InitProducerIdRequest OffsetForLeaderEpochRequest AddPartitionsToTxnRequest
        AddOffsetsToTxnRequest EndTxnRequest WriteTxnMarkersRequest TxnOffsetCommitRequest DescribeAclsRequest
        CreateAclsRequest DeleteAclsRequest DescribeConfigsRequest AlterConfigsRequest AlterReplicaLogDirsRequest
        DescribeLogDirsRequest CreatePartitionsRequest DeleteGroupsRequest ElectLeadersRequest
        IncrementalAlterConfigsRequest AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest
        OffsetDeleteRequest DescribeClientQuotasRequest AlterClientQuotasRequest
        DescribeUserScramCredentialsRequest DescribeQuorumRequest UpdateFeaturesRequest DescribeClusterRequest
        DescribeProducersRequest DescribeTransactionsRequest ListTransactionsRequest ConsumerGroupHeartbeatRequest
        ConsumerGroupDescribeRequest ListConfigResourcesRequest DescribeTopicPartitionsRequest
        ShareGroupHeartbeatRequest ShareGroupDescribeRequest AlterShareGroupOffsetsRequest DescribeShareGroupOffsetsRequest
        DeleteShareGroupOffsetsRequest SaslHandshakeRequest SaslAuthenticateRequest AlterUserScramCredentialsRequest
    }
    match api {
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => crate::api::share::decode(api, version, body).is_some(),
        _ => panic!("{api:?} is served, and missing in this list"),
    }
}
