//! A walk over a request's bytes before they are decoded, which checks every length and count against what is there.
//!
//! The decoder reserves memory for as many elements as a request claims (12 bytes can claim 200 GB), and many small
//! elements take far more memory decoded than encoded. After this walk neither can happen: counts are covered by
//! bytes, and a request names at most [`KAFKA_REQUEST_ELEMENTS_MAX`] elements. It needs the schemas of the requests
//! that the listener takes, and nothing else; nothing is allocated.

pub(crate) mod generate;
pub(crate) mod responses;

use base::limits::KAFKA_REQUEST_ELEMENTS_MAX;

use crate::versions::Supported;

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
pub struct Field {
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

pub const PRODUCE: &[Field] = &[always(Text), always(Fixed(2)), always(Fixed(4)), always(StructArray(PRODUCE_TOPIC))];
const PRODUCE_TOPIC: &[Field] = &[until(12, Text), since(13, Fixed(16)), always(StructArray(PRODUCE_PARTITION))];
const PRODUCE_PARTITION: &[Field] = &[always(Fixed(4)), always(Blob)];

pub const FETCH: &[Field] = &[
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

pub const SHARE_GROUP_HEARTBEAT: &[Field] =
    &[always(Text), always(Text), always(Fixed(4)), always(Text), always(TextArray)];
pub const SHARE_FETCH: &[Field] = &[
    always(Text),
    always(Text),
    always(Fixed(6 * 4)),
    since(2, Fixed(1 + 1)),
    always(StructArray(SHARE_TOPIC)),
    always(StructArray(SHARE_FORGOTTEN)),
];
pub const SHARE_ACKNOWLEDGE: &[Field] =
    &[always(Text), always(Text), always(Fixed(4)), since(2, Fixed(1)), always(StructArray(SHARE_TOPIC))];
const SHARE_TOPIC: &[Field] = &[always(Fixed(16)), always(StructArray(SHARE_PARTITION))];
const SHARE_PARTITION: &[Field] = &[always(Fixed(4)), always(StructArray(SHARE_BATCH))];
const SHARE_BATCH: &[Field] = &[always(Fixed(8 + 8)), always(FixedArray(1))];
const SHARE_FORGOTTEN: &[Field] = &[always(Fixed(16)), always(FixedArray(4))];
pub const DESCRIBE_SHARE_OFFSETS: &[Field] = &[always(StructArray(SHARE_OFFSETS_GROUP))];
const SHARE_OFFSETS_GROUP: &[Field] = &[always(Text), always(StructArray(&[always(Text), always(FixedArray(4))]))];
pub const ALTER_SHARE_OFFSETS: &[Field] = &[always(Text), always(StructArray(SHARE_OFFSETS_TOPIC))];
const SHARE_OFFSETS_TOPIC: &[Field] = &[always(Text), always(StructArray(&[always(Fixed(4 + 8))]))];
pub const DELETE_SHARE_OFFSETS: &[Field] = &[always(Text), always(StructArray(&[always(Text)]))];

pub const LIST_OFFSETS: &[Field] =
    &[always(Fixed(4)), since(2, Fixed(1)), always(StructArray(LIST_OFFSETS_TOPIC)), since(10, Fixed(4))];
const LIST_OFFSETS_TOPIC: &[Field] = &[always(Text), always(StructArray(LIST_OFFSETS_PARTITION))];
const LIST_OFFSETS_PARTITION: &[Field] = &[always(Fixed(4)), since(4, Fixed(4)), always(Fixed(8)), until(0, Fixed(4))];

pub const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[since(3, Fixed(4)), always(StructArray(EPOCH_TOPIC))];
const EPOCH_TOPIC: &[Field] = &[always(Text), always(StructArray(EPOCH_PARTITION))];
const EPOCH_PARTITION: &[Field] = &[always(Fixed(4 + 4 + 4))];

pub const METADATA: &[Field] = &[
    always(StructArray(METADATA_TOPIC)),
    since(4, Fixed(1)),
    Field { shape: Fixed(1), since: 8, until: 10 },
    since(8, Fixed(1)),
];
const METADATA_TOPIC: &[Field] = &[since(10, Fixed(16)), always(Text)];

pub const FIND_COORDINATOR: &[Field] = &[until(3, Text), since(1, Fixed(1)), since(4, TextArray)];

pub const JOIN_GROUP: &[Field] = &[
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

pub const SYNC_GROUP: &[Field] = &[
    always(Text),
    always(Fixed(4)),
    always(Text),
    since(3, Text),
    since(5, Text),
    since(5, Text),
    always(StructArray(SYNC_GROUP_ASSIGNMENT)),
];
const SYNC_GROUP_ASSIGNMENT: &[Field] = &[always(Text), always(Blob)];

pub const HEARTBEAT: &[Field] = &[always(Text), always(Fixed(4)), always(Text), since(3, Text)];

pub const LEAVE_GROUP: &[Field] = &[always(Text), until(2, Text), since(3, StructArray(LEAVE_GROUP_MEMBER))];
const LEAVE_GROUP_MEMBER: &[Field] = &[always(Text), always(Text), since(5, Text)];

pub const OFFSET_COMMIT: &[Field] = &[
    always(Text),
    always(Fixed(4)),
    always(Text),
    since(7, Text),
    until(4, Fixed(8)),
    always(StructArray(OFFSET_COMMIT_TOPIC)),
];
const OFFSET_COMMIT_TOPIC: &[Field] = &[always(Text), always(StructArray(OFFSET_COMMIT_PARTITION))];
const OFFSET_COMMIT_PARTITION: &[Field] = &[always(Fixed(4 + 8)), since(6, Fixed(4)), always(Text)];

pub const OFFSET_FETCH: &[Field] = &[
    until(7, Text),
    until(7, StructArray(TOPIC_PARTITIONS)),
    since(8, StructArray(OFFSET_FETCH_GROUP)),
    since(7, Fixed(1)),
];
const OFFSET_FETCH_GROUP: &[Field] =
    &[always(Text), since(9, Text), since(9, Fixed(4)), always(StructArray(TOPIC_PARTITIONS))];

pub const LIST_GROUPS: &[Field] = &[since(4, TextArray), since(5, TextArray)];

pub const DESCRIBE_GROUPS: &[Field] = &[always(TextArray), since(3, Fixed(1))];

pub const DELETE_GROUPS: &[Field] = &[always(TextArray)];

pub const OFFSET_DELETE: &[Field] = &[always(Text), always(StructArray(TOPIC_PARTITIONS))];

pub const API_VERSIONS: &[Field] = &[since(3, Text), since(3, Text)];

pub const CREATE_TOPICS: &[Field] = &[always(StructArray(CREATE_TOPIC)), always(Fixed(4)), since(1, Fixed(1))];
const CREATE_TOPIC: &[Field] =
    &[always(Text), always(Fixed(4 + 2)), always(StructArray(CREATE_ASSIGNMENT)), always(StructArray(CREATE_CONFIG))];
const CREATE_ASSIGNMENT: &[Field] = &[always(Fixed(4)), always(FixedArray(4))];
const CREATE_CONFIG: &[Field] = &[always(Text), always(Text)];

pub const CREATE_PARTITIONS: &[Field] = &[always(StructArray(GROWN_TOPIC)), always(Fixed(4 + 1))];
const GROWN_TOPIC: &[Field] = &[always(Text), always(Fixed(4)), always(StructArray(BROKER_IDS))];
const BROKER_IDS: &[Field] = &[always(FixedArray(4))];

pub const DELETE_TOPICS: &[Field] = &[since(6, StructArray(DELETE_TOPIC)), until(5, TextArray), always(Fixed(4))];
const DELETE_TOPIC: &[Field] = &[always(Text), always(Fixed(16))];

pub const DELETE_RECORDS: &[Field] = &[always(StructArray(DELETE_RECORDS_TOPIC)), always(Fixed(4))];
const DELETE_RECORDS_TOPIC: &[Field] = &[always(Text), always(StructArray(DELETE_RECORDS_PARTITION))];
const DELETE_RECORDS_PARTITION: &[Field] = &[always(Fixed(4 + 8))];

pub const DESCRIBE_CONFIGS: &[Field] = &[always(StructArray(DESCRIBED)), since(1, Fixed(1)), since(3, Fixed(1))];
const DESCRIBED: &[Field] = &[always(Fixed(1)), always(Text), always(TextArray)];

pub const ALTER_CONFIGS: &[Field] = &[always(StructArray(ALTERED)), always(Fixed(1))];
const ALTERED: &[Field] = &[always(Fixed(1)), always(Text), always(StructArray(ALTERED_CONFIG))];
const ALTERED_CONFIG: &[Field] = &[always(Text), always(Text)];

pub const INCREMENTAL_ALTER_CONFIGS: &[Field] = &[always(StructArray(CHANGED)), always(Fixed(1))];
const CHANGED: &[Field] = &[always(Fixed(1)), always(Text), always(StructArray(CHANGED_CONFIG))];
const CHANGED_CONFIG: &[Field] = &[always(Text), always(Fixed(1)), always(Text)];

pub const DESCRIBE_CLIENT_QUOTAS: &[Field] = &[always(StructArray(QUOTA_COMPONENT)), always(Fixed(1))];
const QUOTA_COMPONENT: &[Field] = &[always(Text), always(Fixed(1)), always(Text)];

pub const ALTER_CLIENT_QUOTAS: &[Field] = &[always(StructArray(QUOTA_ENTRY)), always(Fixed(1))];
const QUOTA_ENTRY: &[Field] = &[always(StructArray(QUOTA_ENTITY)), always(StructArray(QUOTA_CHANGE))];
const QUOTA_ENTITY: &[Field] = &[always(Text), always(Text)];
const QUOTA_CHANGE: &[Field] = &[always(Text), always(Fixed(8 + 1))];

pub const DESCRIBE_ACLS: &[Field] =
    &[always(Fixed(1)), always(Text), always(Fixed(1)), always(Text), always(Text), always(Fixed(1 + 1))];

pub const CREATE_ACLS: &[Field] = &[always(StructArray(DESCRIBE_ACLS))];

pub const DELETE_ACLS: &[Field] = &[always(StructArray(DESCRIBE_ACLS))];

pub const ALTER_REPLICA_LOG_DIRS: &[Field] = &[always(StructArray(LOG_DIR))];
const LOG_DIR: &[Field] = &[always(Text), always(StructArray(TOPIC_PARTITIONS))];

pub const DESCRIBE_LOG_DIRS: &[Field] = &[always(StructArray(TOPIC_PARTITIONS))];

pub const ELECT_LEADERS: &[Field] = &[since(1, Fixed(1)), always(StructArray(TOPIC_PARTITIONS)), always(Fixed(4))];

pub const ALTER_PARTITION_REASSIGNMENTS: &[Field] =
    &[always(Fixed(4)), since(1, Fixed(1)), always(StructArray(REASSIGNED_TOPIC))];
const REASSIGNED_TOPIC: &[Field] = &[always(Text), always(StructArray(CREATE_ASSIGNMENT))];

pub const LIST_PARTITION_REASSIGNMENTS: &[Field] = &[always(Fixed(4)), always(StructArray(TOPIC_PARTITIONS))];

pub const DESCRIBE_USER_SCRAM_CREDENTIALS: &[Field] = &[always(StructArray(USER_NAME))];
const USER_NAME: &[Field] = &[always(Text)];

pub const ALTER_USER_SCRAM_CREDENTIALS: &[Field] =
    &[always(StructArray(SCRAM_DELETION)), always(StructArray(SCRAM_UPSERTION))];
const SCRAM_DELETION: &[Field] = &[always(Text), always(Fixed(1))];
const SCRAM_UPSERTION: &[Field] = &[always(Text), always(Fixed(1 + 4)), always(Blob), always(Blob)];

pub const SASL_HANDSHAKE: &[Field] = &[always(Text)];

pub const SASL_AUTHENTICATE: &[Field] = &[always(Blob)];

pub const DESCRIBE_QUORUM: &[Field] = &[always(StructArray(QUORUM_TOPIC))];
const QUORUM_TOPIC: &[Field] = &[always(Text), always(StructArray(QUORUM_PARTITION))];
const QUORUM_PARTITION: &[Field] = &[always(Fixed(4))];

pub const UPDATE_FEATURES: &[Field] = &[always(Fixed(4)), always(StructArray(FEATURE_UPDATE)), since(1, Fixed(1))];
const FEATURE_UPDATE: &[Field] = &[always(Text), always(Fixed(2 + 1))];

pub const LIST_CONFIG_RESOURCES: &[Field] = &[since(1, FixedArray(1))];

pub const INIT_PRODUCER_ID: &[Field] = &[always(Text), always(Fixed(4)), since(3, Fixed(8 + 2))];

pub const ADD_PARTITIONS_TO_TXN: &[Field] = &[
    since(4, StructArray(ADD_PARTITIONS_TRANSACTION)),
    until(3, Text),
    until(3, Fixed(8 + 2)),
    until(3, StructArray(TOPIC_PARTITIONS)),
];
const ADD_PARTITIONS_TRANSACTION: &[Field] =
    &[always(Text), always(Fixed(8 + 2 + 1)), always(StructArray(TOPIC_PARTITIONS))];

pub const ADD_OFFSETS_TO_TXN: &[Field] = &[always(Text), always(Fixed(8 + 2)), always(Text)];

pub const END_TXN: &[Field] = &[always(Text), always(Fixed(8 + 2 + 1))];

pub const TXN_OFFSET_COMMIT: &[Field] = &[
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

pub const WRITE_TXN_MARKERS: &[Field] = &[always(StructArray(TXN_MARKER))];
const TXN_MARKER: &[Field] = &[always(Fixed(8 + 2 + 1)), always(StructArray(TOPIC_PARTITIONS)), always(Fixed(4))];
const TOPIC_PARTITIONS: &[Field] = &[always(Text), always(FixedArray(4))];

pub const DESCRIBE_PRODUCERS: &[Field] = &[always(StructArray(TOPIC_PARTITIONS))];

pub const DESCRIBE_TRANSACTIONS: &[Field] = &[always(TextArray)];

pub const LIST_TRANSACTIONS: &[Field] = &[always(TextArray), always(FixedArray(8)), since(1, Fixed(8)), since(2, Text)];

pub const CONSUMER_GROUP_HEARTBEAT: &[Field] = &[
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

pub const CONSUMER_GROUP_DESCRIBE: &[Field] = &[always(TextArray), always(Fixed(1))];

pub const DESCRIBE_CLUSTER: &[Field] = &[always(Fixed(1)), since(1, Fixed(1)), since(2, Fixed(1))];

pub const DESCRIBE_TOPIC_PARTITIONS: &[Field] =
    &[always(StructArray(TOPIC_NAME)), always(Fixed(4)), always(OptionalStruct(CURSOR))];
const TOPIC_NAME: &[Field] = &[always(Text)];
const CURSOR: &[Field] = &[always(Text), always(Fixed(4))];

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("the request is truncated, or contains a length or count larger than itself")]
    Short,
    #[error("the request has more than {KAFKA_REQUEST_ELEMENTS_MAX} elements")]
    Elements,
}

/// Checks header and body of a request. How many bytes follow them.
pub(crate) fn check(kind: &Supported, version: i16, request: &[u8]) -> Result<usize, ShapeError> {
    let mut walk = Walk { rest: request, elements_left: KAFKA_REQUEST_ELEMENTS_MAX, version, flexible: false };
    walk.skip(8)?; // API, version, correlation id.
    walk.shape(&Text)?; // The client's id is in the old encoding in both headers.
    walk.flexible = kind.is_flexible(version);
    walk.tags(&[])?;
    walk.fields(kind.fields)?;
    Ok(walk.rest.len())
}

struct Walk<'a> {
    rest: &'a [u8],
    elements_left: usize,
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

    fn shape(&mut self, shape: &Shape) -> Result<(), ShapeError> {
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
            StructArray(fields) => self.array(&Struct(fields)),
        }
    }

    fn array(&mut self, element: &Shape) -> Result<(), ShapeError> {
        let count = self.length(4)?;
        self.count_elements(count)?;
        for _ in 0..count {
            self.shape(element)?;
        }
        Ok(())
    }

    /// Checks how many elements are said to follow. Each takes a byte at least.
    fn count_elements(&mut self, count: usize) -> Result<(), ShapeError> {
        if count > self.rest.len() {
            return Err(ShapeError::Short);
        }
        self.elements_left = self.elements_left.checked_sub(count).ok_or(ShapeError::Elements)?;
        Ok(())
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
