//! `topic.produce`: writes records to a topic.

use std::collections::BTreeMap;

use base::ErrorCode;
use bytes::Bytes;
use engine::{Acks, Produce, Reply, Request, Target};
use ports::{Ports, failure, unexpected};
use records::{Encoding, partition_of};
use rpc::human::{self, count};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::record::encode_batch_within;
use stream::topic::{WriteRefused, WriteRules};
use stream::{ProducerStamp, Record};

use crate::common::{ask_core, random};
use crate::kv::LIMITS;
use crate::rights;

/// Producer ids of calls with an Idempotency-Key begin here: those of Kafka's producers, which begin with a session of the
/// cluster, never come so far.
const OF_CALLS: i64 = 1 << 62;
/// The encoded size of a record without key, value and headers.
const RECORD_BYTES_MIN: usize = 7;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// The record's value. On the command line `-` reads it from standard input.
    value: Option<String>,
    /// How `value` and `key` are encoded.
    #[serde(default)]
    encoding: Encoding,
    /// The record's key. Records with the same key go to the same partition, the one that Java's producer would choose.
    key: Option<String>,
    /// Headers of the record.
    #[serde(default)]
    header: BTreeMap<String, String>,
    /// The partition to write to. By default it is chosen by the key, or at random.
    partition: Option<u32>,
    /// Write each line of `value` as a record of its own, all or none.
    #[serde(default)]
    lines: bool,
    /// Write a record without a value. In a compacted topic it deletes its key.
    #[serde(default)]
    tombstone: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    partition: usize,
    /// Offset of the first record.
    offset: i64,
    /// How many records were written.
    records: usize,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("topic.produce", "Write to a topic", (Method::Post, "/v1/topics/{name}/records"), run)
        .docs("When the call returns, a majority of the partition's voters has the records on disk.")
        .examples(&[
            Example { command: "muster topic produce orders coffee --key table-4", says: "write a record" },
            Example { command: "muster topic produce orders - --lines", says: "write each line of standard input" },
        ])
        .permission(Permission::Operate)
        .guard(Guard::Handler)
        .scope(Scope::Owner)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .limits(LIMITS)
        .positional(&["name", "value"])
        .stdin("value")
        .carries_records()
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    let writable = call.context.core.metadata().check_writable(&input.name);
    writable.map_err(|reason| OpError::field("name", format!("cannot be written to: {reason}")))?;
    let metadata = super::metadata_with(&call, &input.name).await?;
    let topic = super::find(&metadata, &input.name)?;
    metadata.check_unlinked(&topic.name).map_err(|refusal| OpError::failed_precondition(refusal.message))?;
    let rules = WriteRules::of(&metadata.topic_config(topic));
    let too_large = too_large(&input, rules.batch_bytes_max);
    if overhead_bytes(&input) > rules.batch_bytes_max {
        return Err(too_large);
    }
    let values = values(&input)?;
    let key = input.key.map(|key| input.encoding.decode("key", key).map(Bytes::from)).transpose()?;
    let name = u128::from_be_bytes(match &call.once {
        Some(once) => once.next_command(),
        None => random(&call)?,
    });
    let partition = match (input.partition, &key) {
        (Some(partition), _) => partition,
        (None, Some(key)) => partition_of(key, topic.partitions.len()),
        (None, None) => (name % topic.partitions.len().max(1) as u128) as u32,
    };
    let (partition, group) = super::chosen(topic, Some(partition))?.remove(0);
    let timestamp = call.clock.now().wall.0;
    let headers: Vec<_> = input.header.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    let record = |value| Record { key: key.clone(), value, headers: headers.clone(), timestamp };
    let records: Vec<Record> = values.into_iter().map(record).collect();
    let count = records.len();
    // A call that is repeated is a producer that sends its batch again.
    let id = OF_CALLS | (name >> 66) as i64;
    let stamp = call.once.as_ref().map(|_| ProducerStamp { id, epoch: 0, base_sequence: 0 });
    let batch = encode_batch_within(&records, stamp, rules.batch_bytes_max).map_err(|_| too_large)?;
    if rules.keyed && key.is_none() {
        return Err(OpError::field("key", "is required, because the topic is compacted (cleanup.policy)"));
    }
    rules.check(batch.len(), Some(metadata.voters(group))).map_err(|refused| {
        let code = match refused {
            WriteRefused::TooLarge { .. } => ErrorCode::TooLarge,
            WriteRefused::TooFewReplicas { .. } => ErrorCode::FailedPrecondition,
        };
        OpError::new(code, refused.to_string())
    })?;
    let batch = rules.apply(batch, (timestamp, timestamp), call.clock.now().wall);
    let batch = batch.map_err(|error| match error {
        stream::BatchError::TooLarge { .. } => OpError::new(ErrorCode::TooLarge, error.to_string()),
        _ => unexpected(),
    })?;
    let produce = Request::Produce(Produce { group, acks: Acks::All, batches: vec![batch] });
    match ask_core(&call, Target::Leader(group), call.deadline, produce).await.map_err(failure)? {
        Reply::Produced { base_offset, .. } => {
            Ok(Output { name: input.name, partition, offset: base_offset, records: count })
        }
        _ => Err(unexpected()),
    }
}

/// The least that the records take beside keys and values. It is checked first, since empty lines take memory too.
fn overhead_bytes(input: &Input) -> usize {
    let records = input.value.as_ref().filter(|_| input.lines).map_or(1, |value| value.lines().count());
    let headers: usize = input.header.iter().map(|(name, value)| name.len() + value.len()).sum();
    records.saturating_mul(RECORD_BYTES_MIN + headers)
}

fn too_large(input: &Input, bytes_max: usize) -> OpError {
    let what = if input.lines { "the lines are written as one batch, which is" } else { "the record is" };
    let message = format!("{what} too large: max.message.bytes of the topic allows {bytes_max}");
    OpError::new(ErrorCode::TooLarge, message).hint(format!(
        "write less at once, or allow up to {} with `muster topic configure {} --config max.message.bytes=N`",
        base::limits::LARGE_BATCH_BYTES_MAX,
        input.name
    ))
}

/// The value of each record.
fn values(input: &Input) -> Result<Vec<Option<Bytes>>, OpError> {
    let decode = |text: &str| input.encoding.decode("value", text.to_owned()).map(Bytes::from).map(Some);
    match (input.value.as_deref(), input.tombstone) {
        (None, true) if input.key.is_some() => Ok(vec![None]),
        (_, true) => Err(OpError::field("tombstone", "needs a key and no value")),
        (None, false) => Err(OpError::field("value", "is missing")),
        (Some(""), false) if input.lines => Err(OpError::field("value", "has no lines: there is nothing to write")),
        (Some(value), false) if input.lines => value.lines().map(decode).collect(),
        (Some(value), false) => Ok(vec![decode(value)?]),
    }
}

fn text(output: Output) -> String {
    let records = count(output.records, "record");
    let name = human::one_line(&output.name);
    format!("{records} written to {name}, partition {}, from offset {} on", output.partition, output.offset)
}
