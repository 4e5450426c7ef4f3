//! A walk over a request's bytes before they are decoded, which checks every length and count against what is there.
//!
//! The decoder reserves memory for as many elements as a request claims (12 bytes can claim 200 GB), and many small
//! elements take far more memory decoded than encoded. After this walk neither can happen: counts are covered by
//! bytes, and a request names at most [`KAFKA_REQUEST_ELEMENTS_MAX`] elements. It needs the schemas of the requests
//! that the listener takes, and nothing else; nothing is allocated.

pub(crate) mod generate;

use base::limits::KAFKA_REQUEST_ELEMENTS_MAX;
use kafka_protocol::messages::ApiKey;

/// What a field looks like.
enum Shape {
    /// So many bytes.
    Fixed(usize),
    /// A string, nullable or not: 16-bit length, or compact.
    Text,
    /// Bytes, nullable or not: 32-bit length, or compact.
    Blob,
    /// An array of plain values of so many bytes.
    FixedArray(usize),
    /// An array of strings.
    TextArray,
    /// An array of structures.
    StructArray(&'static [Field]),
    /// A structure that may be null: it follows if the byte before it is 1.
    OptionalStruct(&'static [Field]),
    /// A structure.
    Struct(&'static [Field]),
    /// A tagged field that the decoder knows. It reads these without regard to their stated size, so that has to be right.
    Tagged(u32, &'static Shape),
}

use Shape::{Blob, Fixed, FixedArray, OptionalStruct, Struct, StructArray, Tagged, Text, TextArray};

/// A field, and the versions that have it.
struct Field {
    shape: Shape,
    since: i16,
    until: i16,
}

const fn always(shape: Shape) -> Field {
    Field { shape, since: 0, until: i16::MAX }
}

const fn since(since: i16, shape: Shape) -> Field {
    Field { shape, since, until: i16::MAX }
}

const fn until(until: i16, shape: Shape) -> Field {
    Field { shape, since: 0, until }
}

const PRODUCE: &[Field] = &[always(Text), always(Fixed(2)), always(Fixed(4)), always(StructArray(PRODUCE_TOPIC))];
const PRODUCE_TOPIC: &[Field] = &[until(12, Text), since(13, Fixed(16)), always(StructArray(PRODUCE_PARTITION))];
const PRODUCE_PARTITION: &[Field] = &[always(Fixed(4)), always(Blob)];

const FETCH: &[Field] = &[
    until(14, Fixed(4)),
    always(Fixed(4 + 4 + 4 + 1)),
    since(7, Fixed(4 + 4)),
    always(StructArray(FETCH_TOPIC)),
    since(7, StructArray(FETCH_FORGOTTEN)),
    since(11, Text),
    always(Tagged(0, &Text)),
    always(Tagged(1, &Struct(REPLICA_STATE))),
];
const REPLICA_STATE: &[Field] = &[always(Fixed(4 + 8))];
const FETCH_TOPIC: &[Field] = &[until(12, Text), since(13, Fixed(16)), always(StructArray(FETCH_PARTITION))];
const FETCH_PARTITION: &[Field] = &[
    always(Fixed(4)),
    since(9, Fixed(4)),
    always(Fixed(8)),
    since(12, Fixed(4)),
    since(5, Fixed(8)),
    always(Fixed(4)),
    always(Tagged(0, &Fixed(16))),
    always(Tagged(1, &Fixed(8))),
];
const FETCH_FORGOTTEN: &[Field] = &[until(12, Text), since(13, Fixed(16)), always(FixedArray(4))];

const LIST_OFFSETS: &[Field] =
    &[always(Fixed(4)), since(2, Fixed(1)), always(StructArray(LIST_OFFSETS_TOPIC)), since(10, Fixed(4))];
const LIST_OFFSETS_TOPIC: &[Field] = &[always(Text), always(StructArray(LIST_OFFSETS_PARTITION))];
const LIST_OFFSETS_PARTITION: &[Field] = &[always(Fixed(4)), since(4, Fixed(4)), always(Fixed(8)), until(0, Fixed(4))];

const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[since(3, Fixed(4)), always(StructArray(EPOCH_TOPIC))];
const EPOCH_TOPIC: &[Field] = &[always(Text), always(StructArray(EPOCH_PARTITION))];
const EPOCH_PARTITION: &[Field] = &[always(Fixed(4 + 4 + 4))];

const METADATA: &[Field] = &[
    always(StructArray(METADATA_TOPIC)),
    since(4, Fixed(1)),
    Field { shape: Fixed(1), since: 8, until: 10 },
    since(8, Fixed(1)),
];
const METADATA_TOPIC: &[Field] = &[since(10, Fixed(16)), always(Text)];

const FIND_COORDINATOR: &[Field] = &[until(3, Text), since(1, Fixed(1)), since(4, TextArray)];

const JOIN_GROUP: &[Field] = &[
    always(Text),
    always(Fixed(4)),
    since(1, Fixed(4)),
    always(Text),
    since(5, Text),
    always(Text),
    always(StructArray(JOIN_GROUP_PROTOCOL)),
    since(8, Text),
];
const JOIN_GROUP_PROTOCOL: &[Field] = &[always(Text), always(Blob)];

const SYNC_GROUP: &[Field] = &[
    always(Text),
    always(Fixed(4)),
    always(Text),
    since(3, Text),
    since(5, Text),
    since(5, Text),
    always(StructArray(SYNC_GROUP_ASSIGNMENT)),
];
const SYNC_GROUP_ASSIGNMENT: &[Field] = &[always(Text), always(Blob)];

const HEARTBEAT: &[Field] = &[always(Text), always(Fixed(4)), always(Text), since(3, Text)];

const LEAVE_GROUP: &[Field] = &[always(Text), until(2, Text), since(3, StructArray(LEAVE_GROUP_MEMBER))];
const LEAVE_GROUP_MEMBER: &[Field] = &[always(Text), always(Text), since(5, Text)];

const OFFSET_COMMIT: &[Field] = &[
    always(Text),
    always(Fixed(4)),
    always(Text),
    since(7, Text),
    until(4, Fixed(8)),
    always(StructArray(OFFSET_COMMIT_TOPIC)),
];
const OFFSET_COMMIT_TOPIC: &[Field] = &[always(Text), always(StructArray(OFFSET_COMMIT_PARTITION))];
const OFFSET_COMMIT_PARTITION: &[Field] = &[always(Fixed(4 + 8)), since(6, Fixed(4)), always(Text)];

const OFFSET_FETCH: &[Field] = &[
    until(7, Text),
    until(7, StructArray(OFFSET_FETCH_TOPIC)),
    since(8, StructArray(OFFSET_FETCH_GROUP)),
    since(7, Fixed(1)),
];
const OFFSET_FETCH_TOPIC: &[Field] = &[always(Text), always(FixedArray(4))];
const OFFSET_FETCH_GROUP: &[Field] =
    &[always(Text), since(9, Text), since(9, Fixed(4)), always(StructArray(OFFSET_FETCH_TOPIC))];

const LIST_GROUPS: &[Field] = &[since(4, TextArray), since(5, TextArray)];

const DESCRIBE_GROUPS: &[Field] = &[always(TextArray), since(3, Fixed(1))];

const DELETE_GROUPS: &[Field] = &[always(TextArray)];

const OFFSET_DELETE: &[Field] = &[always(Text), always(StructArray(OFFSET_DELETE_TOPIC))];
const OFFSET_DELETE_TOPIC: &[Field] = &[always(Text), always(FixedArray(4))];

const API_VERSIONS: &[Field] = &[since(3, Text), since(3, Text)];

const CREATE_TOPICS: &[Field] = &[always(StructArray(CREATE_TOPIC)), always(Fixed(4)), since(1, Fixed(1))];
const CREATE_TOPIC: &[Field] =
    &[always(Text), always(Fixed(4 + 2)), always(StructArray(CREATE_ASSIGNMENT)), always(StructArray(CREATE_CONFIG))];
const CREATE_ASSIGNMENT: &[Field] = &[always(Fixed(4)), always(FixedArray(4))];
const CREATE_CONFIG: &[Field] = &[always(Text), always(Text)];

const CREATE_PARTITIONS: &[Field] = &[always(StructArray(GROWN_TOPIC)), always(Fixed(4 + 1))];
const GROWN_TOPIC: &[Field] = &[always(Text), always(Fixed(4)), always(StructArray(BROKER_IDS))];
const BROKER_IDS: &[Field] = &[always(FixedArray(4))];

const DELETE_TOPICS: &[Field] = &[since(6, StructArray(DELETE_TOPIC)), until(5, TextArray), always(Fixed(4))];
const DELETE_TOPIC: &[Field] = &[always(Text), always(Fixed(16))];

const DELETE_RECORDS: &[Field] = &[always(StructArray(DELETE_RECORDS_TOPIC)), always(Fixed(4))];
const DELETE_RECORDS_TOPIC: &[Field] = &[always(Text), always(StructArray(DELETE_RECORDS_PARTITION))];
const DELETE_RECORDS_PARTITION: &[Field] = &[always(Fixed(4 + 8))];

const DESCRIBE_CONFIGS: &[Field] = &[always(StructArray(DESCRIBED)), since(1, Fixed(1)), since(3, Fixed(1))];
const DESCRIBED: &[Field] = &[always(Fixed(1)), always(Text), always(TextArray)];

const ALTER_CONFIGS: &[Field] = &[always(StructArray(ALTERED)), always(Fixed(1))];
const ALTERED: &[Field] = &[always(Fixed(1)), always(Text), always(StructArray(ALTERED_CONFIG))];
const ALTERED_CONFIG: &[Field] = &[always(Text), always(Text)];

const INCREMENTAL_ALTER_CONFIGS: &[Field] = &[always(StructArray(CHANGED)), always(Fixed(1))];
const CHANGED: &[Field] = &[always(Fixed(1)), always(Text), always(StructArray(CHANGED_CONFIG))];
const CHANGED_CONFIG: &[Field] = &[always(Text), always(Fixed(1)), always(Text)];

const DESCRIBE_CLIENT_QUOTAS: &[Field] = &[always(StructArray(QUOTA_COMPONENT)), always(Fixed(1))];
const QUOTA_COMPONENT: &[Field] = &[always(Text), always(Fixed(1)), always(Text)];

const ALTER_CLIENT_QUOTAS: &[Field] = &[always(StructArray(QUOTA_ENTRY)), always(Fixed(1))];
const QUOTA_ENTRY: &[Field] = &[always(StructArray(QUOTA_ENTITY)), always(StructArray(QUOTA_CHANGE))];
const QUOTA_ENTITY: &[Field] = &[always(Text), always(Text)];
const QUOTA_CHANGE: &[Field] = &[always(Text), always(Fixed(8 + 1))];

const DESCRIBE_ACLS: &[Field] =
    &[always(Fixed(1)), always(Text), always(Fixed(1)), always(Text), always(Text), always(Fixed(1 + 1))];

const CREATE_ACLS: &[Field] = &[always(StructArray(DESCRIBE_ACLS))];

const DELETE_ACLS: &[Field] = &[always(StructArray(DESCRIBE_ACLS))];

const ALTER_REPLICA_LOG_DIRS: &[Field] = &[always(StructArray(LOG_DIR))];
const LOG_DIR: &[Field] = &[always(Text), always(StructArray(TOPIC_PARTITIONS))];

const DESCRIBE_LOG_DIRS: &[Field] = &[always(StructArray(TOPIC_PARTITIONS))];

const ELECT_LEADERS: &[Field] = &[since(1, Fixed(1)), always(StructArray(TOPIC_PARTITIONS)), always(Fixed(4))];

const ALTER_PARTITION_REASSIGNMENTS: &[Field] =
    &[always(Fixed(4)), since(1, Fixed(1)), always(StructArray(REASSIGNED_TOPIC))];
const REASSIGNED_TOPIC: &[Field] = &[always(Text), always(StructArray(CREATE_ASSIGNMENT))];

const LIST_PARTITION_REASSIGNMENTS: &[Field] = &[always(Fixed(4)), always(StructArray(TOPIC_PARTITIONS))];

const DESCRIBE_USER_SCRAM_CREDENTIALS: &[Field] = &[always(StructArray(USER_NAME))];
const USER_NAME: &[Field] = &[always(Text)];

const ALTER_USER_SCRAM_CREDENTIALS: &[Field] =
    &[always(StructArray(SCRAM_DELETION)), always(StructArray(SCRAM_UPSERTION))];
const SCRAM_DELETION: &[Field] = &[always(Text), always(Fixed(1))];
const SCRAM_UPSERTION: &[Field] = &[always(Text), always(Fixed(1 + 4)), always(Blob), always(Blob)];

const SASL_HANDSHAKE: &[Field] = &[always(Text)];

const SASL_AUTHENTICATE: &[Field] = &[always(Blob)];

const DESCRIBE_QUORUM: &[Field] = &[always(StructArray(QUORUM_TOPIC))];
const QUORUM_TOPIC: &[Field] = &[always(Text), always(StructArray(QUORUM_PARTITION))];
const QUORUM_PARTITION: &[Field] = &[always(Fixed(4))];

const UPDATE_FEATURES: &[Field] = &[always(Fixed(4)), always(StructArray(FEATURE_UPDATE)), since(1, Fixed(1))];
const FEATURE_UPDATE: &[Field] = &[always(Text), always(Fixed(2 + 1))];

const LIST_CONFIG_RESOURCES: &[Field] = &[since(1, FixedArray(1))];

const INIT_PRODUCER_ID: &[Field] = &[always(Text), always(Fixed(4)), since(3, Fixed(8 + 2))];

const ADD_PARTITIONS_TO_TXN: &[Field] = &[
    since(4, StructArray(ADD_PARTITIONS_TRANSACTION)),
    until(3, Text),
    until(3, Fixed(8 + 2)),
    until(3, StructArray(ADD_PARTITIONS_TOPIC)),
];
const ADD_PARTITIONS_TRANSACTION: &[Field] =
    &[always(Text), always(Fixed(8 + 2 + 1)), always(StructArray(ADD_PARTITIONS_TOPIC))];
const ADD_PARTITIONS_TOPIC: &[Field] = &[always(Text), always(FixedArray(4))];

const ADD_OFFSETS_TO_TXN: &[Field] = &[always(Text), always(Fixed(8 + 2)), always(Text)];

const END_TXN: &[Field] = &[always(Text), always(Fixed(8 + 2 + 1))];

const TXN_OFFSET_COMMIT: &[Field] = &[
    always(Text),
    always(Text),
    always(Fixed(8 + 2)),
    since(3, Fixed(4)),
    since(3, Text),
    since(3, Text),
    always(StructArray(TXN_OFFSET_COMMIT_TOPIC)),
];
const TXN_OFFSET_COMMIT_TOPIC: &[Field] = &[always(Text), always(StructArray(TXN_OFFSET_COMMIT_PARTITION))];
const TXN_OFFSET_COMMIT_PARTITION: &[Field] = &[always(Fixed(4 + 8)), since(2, Fixed(4)), always(Text)];

const WRITE_TXN_MARKERS: &[Field] = &[always(StructArray(TXN_MARKER))];
const TXN_MARKER: &[Field] = &[always(Fixed(8 + 2 + 1)), always(StructArray(TOPIC_PARTITIONS)), always(Fixed(4))];
const TOPIC_PARTITIONS: &[Field] = &[always(Text), always(FixedArray(4))];

const DESCRIBE_PRODUCERS: &[Field] = &[always(StructArray(TOPIC_PARTITIONS))];

const DESCRIBE_TRANSACTIONS: &[Field] = &[always(TextArray)];

const LIST_TRANSACTIONS: &[Field] = &[always(TextArray), always(FixedArray(8)), since(1, Fixed(8)), since(2, Text)];

const CONSUMER_GROUP_HEARTBEAT: &[Field] = &[
    always(Text),
    always(Text),
    always(Fixed(4)),
    always(Text),
    always(Text),
    always(Fixed(4)),
    always(TextArray),
    since(1, Text),
    always(Text),
    always(StructArray(OWNED_PARTITIONS)),
];
const OWNED_PARTITIONS: &[Field] = &[always(Fixed(16)), always(FixedArray(4))];

const CONSUMER_GROUP_DESCRIBE: &[Field] = &[always(TextArray), always(Fixed(1))];

const DESCRIBE_CLUSTER: &[Field] = &[always(Fixed(1)), since(1, Fixed(1)), since(2, Fixed(1))];

const DESCRIBE_TOPIC_PARTITIONS: &[Field] =
    &[always(StructArray(TOPIC_NAME)), always(Fixed(4)), always(OptionalStruct(CURSOR))];
const TOPIC_NAME: &[Field] = &[always(Text)];
const CURSOR: &[Field] = &[always(Text), always(Fixed(4))];

/// Fields of the body, and the first version whose encoding is flexible (KIP-482).
fn schema(api: ApiKey) -> Option<(&'static [Field], i16)> {
    Some(match api {
        ApiKey::Produce => (PRODUCE, 9),
        ApiKey::Fetch => (FETCH, 12),
        ApiKey::ListOffsets => (LIST_OFFSETS, 6),
        ApiKey::OffsetForLeaderEpoch => (OFFSET_FOR_LEADER_EPOCH, 4),
        ApiKey::Metadata => (METADATA, 9),
        ApiKey::FindCoordinator => (FIND_COORDINATOR, 3),
        ApiKey::JoinGroup => (JOIN_GROUP, 6),
        ApiKey::SyncGroup => (SYNC_GROUP, 4),
        ApiKey::Heartbeat => (HEARTBEAT, 4),
        ApiKey::LeaveGroup => (LEAVE_GROUP, 4),
        ApiKey::OffsetCommit => (OFFSET_COMMIT, 8),
        ApiKey::OffsetFetch => (OFFSET_FETCH, 6),
        ApiKey::ListGroups => (LIST_GROUPS, 3),
        ApiKey::DescribeGroups => (DESCRIBE_GROUPS, 5),
        ApiKey::DeleteGroups => (DELETE_GROUPS, 2),
        ApiKey::OffsetDelete => (OFFSET_DELETE, i16::MAX),
        ApiKey::ApiVersions => (API_VERSIONS, 3),
        ApiKey::CreateTopics => (CREATE_TOPICS, 5),
        ApiKey::CreatePartitions => (CREATE_PARTITIONS, 2),
        ApiKey::DeleteTopics => (DELETE_TOPICS, 4),
        ApiKey::DeleteRecords => (DELETE_RECORDS, 2),
        ApiKey::InitProducerId => (INIT_PRODUCER_ID, 2),
        ApiKey::AddPartitionsToTxn => (ADD_PARTITIONS_TO_TXN, 3),
        ApiKey::AddOffsetsToTxn => (ADD_OFFSETS_TO_TXN, 3),
        ApiKey::DescribeClientQuotas => (DESCRIBE_CLIENT_QUOTAS, 1),
        ApiKey::AlterClientQuotas => (ALTER_CLIENT_QUOTAS, 1),
        ApiKey::EndTxn => (END_TXN, 3),
        ApiKey::TxnOffsetCommit => (TXN_OFFSET_COMMIT, 3),
        ApiKey::DescribeConfigs => (DESCRIBE_CONFIGS, 4),
        ApiKey::AlterConfigs => (ALTER_CONFIGS, 2),
        ApiKey::IncrementalAlterConfigs => (INCREMENTAL_ALTER_CONFIGS, 1),
        ApiKey::DescribeAcls => (DESCRIBE_ACLS, 2),
        ApiKey::CreateAcls => (CREATE_ACLS, 2),
        ApiKey::DeleteAcls => (DELETE_ACLS, 2),
        ApiKey::AlterReplicaLogDirs => (ALTER_REPLICA_LOG_DIRS, 2),
        ApiKey::DescribeLogDirs => (DESCRIBE_LOG_DIRS, 2),
        ApiKey::ElectLeaders => (ELECT_LEADERS, 2),
        ApiKey::AlterPartitionReassignments => (ALTER_PARTITION_REASSIGNMENTS, 0),
        ApiKey::ListPartitionReassignments => (LIST_PARTITION_REASSIGNMENTS, 0),
        ApiKey::SaslHandshake => (SASL_HANDSHAKE, i16::MAX),
        ApiKey::SaslAuthenticate => (SASL_AUTHENTICATE, 2),
        ApiKey::AlterUserScramCredentials => (ALTER_USER_SCRAM_CREDENTIALS, 0),
        ApiKey::DescribeUserScramCredentials => (DESCRIBE_USER_SCRAM_CREDENTIALS, 0),
        ApiKey::DescribeQuorum => (DESCRIBE_QUORUM, 0),
        ApiKey::UpdateFeatures => (UPDATE_FEATURES, 0),
        ApiKey::ListConfigResources => (LIST_CONFIG_RESOURCES, 0),
        ApiKey::WriteTxnMarkers => (WRITE_TXN_MARKERS, 1),
        ApiKey::DescribeProducers => (DESCRIBE_PRODUCERS, 0),
        ApiKey::DescribeTransactions => (DESCRIBE_TRANSACTIONS, 0),
        ApiKey::ListTransactions => (LIST_TRANSACTIONS, 0),
        ApiKey::ConsumerGroupHeartbeat => (CONSUMER_GROUP_HEARTBEAT, 0),
        ApiKey::ConsumerGroupDescribe => (CONSUMER_GROUP_DESCRIBE, 0),
        ApiKey::DescribeCluster => (DESCRIBE_CLUSTER, 0),
        ApiKey::DescribeTopicPartitions => (DESCRIBE_TOPIC_PARTITIONS, 0),
        _ => return None,
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("the request is truncated, or contains a length or count larger than itself")]
    Short,
    #[error("the request has more than {KAFKA_REQUEST_ELEMENTS_MAX} elements")]
    Elements,
    #[error("its format is unknown")]
    Unknown,
}

/// Checks header and body of a request. How many bytes follow them.
pub(crate) fn check(api: ApiKey, version: i16, request: &[u8]) -> Result<usize, ShapeError> {
    let (fields, flexible_since) = schema(api).ok_or(ShapeError::Unknown)?;
    let flexible = version >= flexible_since;
    let mut walk = Walk { rest: request, elements: 0, version, flexible: false };
    walk.skip(8)?; // API, version, correlation id.
    walk.shape(&Text)?; // The client's id is in the old encoding in both headers.
    walk.flexible = flexible;
    walk.tags(&[])?;
    walk.fields(fields)?;
    Ok(walk.rest.len())
}

struct Walk<'a> {
    rest: &'a [u8],
    elements: usize,
    version: i16,
    flexible: bool,
}

impl Walk<'_> {
    fn skip(&mut self, bytes: usize) -> Result<(), ShapeError> {
        self.rest = self.rest.get(bytes..).ok_or(ShapeError::Short)?;
        Ok(())
    }

    fn fields(&mut self, fields: &'static [Field]) -> Result<(), ShapeError> {
        for field in fields {
            if (field.since..=field.until).contains(&self.version) {
                self.shape(&field.shape)?;
            }
        }
        self.tags(fields)
    }

    fn shape(&mut self, shape: &'static Shape) -> Result<(), ShapeError> {
        match shape {
            Fixed(bytes) => self.skip(*bytes),
            Text => {
                let length = self.length(2)?;
                self.skip(length)
            }
            Blob => {
                let length = self.length(4)?;
                self.skip(length)
            }
            FixedArray(bytes) => self.array(&Fixed(*bytes)),
            TextArray => self.array(&Text),
            Struct(fields) => self.fields(fields),
            Tagged(..) => Ok(()),
            OptionalStruct(fields) => {
                let present = self.rest.first() == Some(&1);
                self.skip(1)?;
                if present { self.fields(fields) } else { Ok(()) }
            }
            StructArray(fields) => {
                for _ in 0..self.count()? {
                    self.fields(fields)?;
                }
                Ok(())
            }
        }
    }

    fn array(&mut self, element: &Shape) -> Result<(), ShapeError> {
        for _ in 0..self.count()? {
            match element {
                Fixed(bytes) => self.skip(*bytes)?,
                _ => {
                    let length = self.length(2)?;
                    self.skip(length)?;
                }
            }
        }
        Ok(())
    }

    /// How many elements follow. Each takes a byte at least.
    fn count(&mut self) -> Result<usize, ShapeError> {
        let count = self.length(4)?;
        if count > self.rest.len() {
            return Err(ShapeError::Short);
        }
        self.count_elements(count)?;
        Ok(count)
    }

    fn count_elements(&mut self, count: usize) -> Result<(), ShapeError> {
        self.elements = self.elements.saturating_add(count);
        if self.elements > KAFKA_REQUEST_ELEMENTS_MAX { Err(ShapeError::Elements) } else { Ok(()) }
    }

    /// A length or count: big-endian in `bytes` bytes with -1 for null, or compact with 0 for null; null is 0 long.
    fn length(&mut self, bytes: usize) -> Result<usize, ShapeError> {
        if self.flexible {
            return Ok((self.varint()? as usize).saturating_sub(1));
        }
        let (head, _) = self.rest.split_at_checked(bytes).ok_or(ShapeError::Short)?;
        let negative = head.first().is_some_and(|byte| byte & 0x80 != 0);
        let value = head.iter().fold(0usize, |value, byte| value << 8 | usize::from(*byte));
        let null = head.iter().all(|byte| *byte == 0xff);
        self.skip(bytes)?;
        match (negative, null) {
            (false, _) => Ok(value),
            (true, true) => Ok(0),
            (true, false) => Err(ShapeError::Short),
        }
    }

    fn varint(&mut self) -> Result<u32, ShapeError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = *self.rest.first().ok_or(ShapeError::Short)?;
            self.skip(1)?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ShapeError::Short)
    }

    /// The tagged fields at the end of a flexible structure.
    fn tags(&mut self, fields: &'static [Field]) -> Result<(), ShapeError> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.varint()? as usize;
        if count > self.rest.len() {
            return Err(ShapeError::Short);
        }
        self.count_elements(count)?;
        for _ in 0..count {
            let (tag, bytes) = (self.varint()?, self.varint()? as usize);
            let behind = self.rest.len().checked_sub(bytes);
            match fields.iter().map(|field| &field.shape).find(|it| matches!(it, Tagged(known, _) if *known == tag)) {
                Some(Tagged(_, shape)) => self.shape(shape)?,
                _ => self.skip(bytes)?,
            }
            if behind != Some(self.rest.len()) {
                return Err(ShapeError::Short);
            }
        }
        Ok(())
    }
}
