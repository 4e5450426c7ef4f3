//! ShareFetch and ShareAcknowledge on the wire, by Kafka's message definitions. `kafka-protocol` would copy the records.

use std::collections::BTreeMap;

use base::TopicId;
use bytes::{Buf, BufMut, Bytes};
use coordinator::share::{Acknowledgement, Pending, SharePartition, Verdict};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use crate::parts::Parts;

const RENEWAL_SINCE: i16 = 2;

/// Either request. An acknowledgement is a fetch of no records.
#[derive(Default)]
pub(crate) struct ShareFetch {
    pub group: String,
    pub member: String,
    pub session_epoch: i32,
    pub wait_ms: i32,
    pub bytes_max: i32,
    pub records_max: i32,
    pub renews: bool,
    /// The partitions that it names, with their acknowledgements; `None` if those are malformed.
    pub partitions: BTreeMap<SharePartition, Option<Vec<Acknowledgement>>>,
    pub forgotten: Vec<SharePartition>,
}

#[derive(Default)]
pub(super) struct PartitionResponse {
    pub error: Option<ResponseError>,
    pub acknowledge_error: Option<ResponseError>,
    pub batches: Vec<Bytes>,
    pub acquired: Vec<Pending>,
}

#[derive(Default)]
pub(super) struct Response {
    pub throttle_ms: i32,
    pub error: Option<ResponseError>,
    pub lock_ms: i32,
    pub partitions: BTreeMap<SharePartition, PartitionResponse>,
}

fn varint(body: &mut Bytes) -> Option<usize> {
    let mut value = 0_u32;
    for shift in (0..35).step_by(7) {
        let byte = body.try_get_u8().ok()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Some(value as usize)
}

fn take(body: &mut Bytes, bytes: usize) -> Option<Bytes> {
    (bytes <= body.len()).then(|| body.split_to(bytes))
}

/// A string, or an array of items of `width` bytes. Null reads as empty.
fn sized(body: &mut Bytes, width: usize) -> Option<Bytes> {
    let count = varint(body)?.saturating_sub(1);
    take(body, count * width)
}

fn skip_tags(body: &mut Bytes) -> Option<()> {
    (0..varint(body)?).try_for_each(|_| {
        let _tag = varint(body)?;
        let bytes = varint(body)?;
        take(body, bytes).map(drop)
    })
}

fn structs(body: &mut Bytes, mut each: impl FnMut(&mut Bytes) -> Option<()>) -> Option<()> {
    (1..varint(body)?).try_for_each(|_| each(body).and_then(|()| skip_tags(body)))
}

fn topic_id(body: &mut Bytes) -> Option<TopicId> {
    Some(TopicId(body.try_get_u128().ok()?.to_be_bytes()))
}

pub(crate) fn decode(api: ApiKey, version: i16, body: &mut Bytes) -> Option<ShareFetch> {
    let mut text = || String::from_utf8(sized(body, 1)?.into()).ok();
    let mut request = ShareFetch {
        group: text()?,
        member: text()?,
        session_epoch: body.try_get_i32().ok()?,
        ..ShareFetch::default()
    };
    if api == ApiKey::ShareFetch {
        // The rest are the batch size and the acquire mode. Neither matters, because the limit of records is always exact.
        let mut limits = take(body, 5 * 4 + usize::from(version >= RENEWAL_SINCE))?;
        request.wait_ms = limits.get_i32();
        let _bytes_min = limits.get_i32();
        request.bytes_max = limits.get_i32();
        request.records_max = limits.get_i32();
    }
    request.renews = version >= RENEWAL_SINCE && body.try_get_u8().ok()? != 0;
    structs(body, |body| {
        let topic_id = topic_id(body)?;
        structs(body, |body| {
            let all = request
                .partitions
                .entry(SharePartition { topic_id, index: body.try_get_i32().ok()? })
                .or_insert(Some(Vec::new()));
            structs(body, |body| {
                let offsets = body.try_get_i64().ok()?..body.try_get_i64().ok()?.saturating_add(1);
                let types = sized(body, 1)?;
                all.take_if(|all| add_batch(all, offsets, &types, request.renews).is_none());
                Some(())
            })
        })
    })?;
    if api == ApiKey::ShareFetch {
        structs(body, |body| {
            let topic_id = topic_id(body)?;
            let indexes = sized(body, 4)?;
            request.forgotten.extend(
                indexes
                    .as_chunks()
                    .0
                    .iter()
                    .map(|index| SharePartition { topic_id, index: i32::from_be_bytes(*index) }),
            );
            Some(())
        })?;
    }
    skip_tags(body).map(|()| request)
}

/// A batch has one type for all its offsets, or one for each.
fn add_batch(all: &mut Vec<Acknowledgement>, offsets: std::ops::Range<i64>, types: &[u8], renews: bool) -> Option<()> {
    let mut first = offsets.start;
    if first < all.last().map_or(0, |last| last.end)
        || offsets.is_empty()
        || ![1, offsets.end - first].contains(&(types.len() as i64))
    {
        return None;
    }
    for run in types.chunk_by(u8::eq) {
        let verdict = match run[0] {
            // 0 is a gap: an offset without a record.
            0 | 1 => Verdict::Accept,
            2 => Verdict::Release,
            3 => Verdict::Reject,
            4 if renews => Verdict::Renew,
            _ => return None,
        };
        let end = if types.len() == 1 { offsets.end } else { first + run.len() as i64 };
        all.push(Acknowledgement { first, end, verdict });
        first = end;
    }
    Some(())
}

/// The length of a compact string, array or field of records.
fn put_length(out: &mut Parts, length: usize) {
    let mut rest = length + 1;
    while rest >= 0x80 {
        out.own.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.own.put_u8(rest as u8);
}

fn put_text(out: &mut Parts, text: Option<&str>) {
    let Some(text) = text else { return out.own.put_u8(0) };
    put_length(out, text.len());
    out.own.put_slice(text.as_bytes());
}

/// A code, and no message.
fn put_error(out: &mut Parts, error: Option<ResponseError>) {
    out.own.put_i16(error.map_or(0, |error| error.code()));
    put_text(out, None);
}

/// An array of structures without tagged fields.
fn put_structs<T>(
    out: &mut Parts,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    mut each: impl FnMut(&mut Parts, T),
) {
    let items = items.into_iter();
    put_length(out, items.len());
    for item in items {
        each(out, item);
        out.own.put_u8(0);
    }
}

impl Response {
    pub fn encode(self, api: ApiKey, version: i16, out: &mut Parts) {
        let has_records = api == ApiKey::ShareFetch;
        out.own.put_i32(self.throttle_ms);
        put_error(out, self.error);
        if has_records || version >= RENEWAL_SINCE {
            out.own.put_i32(self.lock_ms);
        }
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (key, partition) in self.partitions {
            topics.entry(key.topic_id).or_default().push((key.index, partition));
        }
        put_structs(out, topics, |out, (id, partitions)| {
            out.own.put_slice(&id.0);
            put_structs(out, partitions, |out, (index, partition)| {
                out.own.put_i32(index);
                partition.encode(has_records, out);
            });
        });
        put_length(out, 0); // The addresses of new leaders.
        out.own.put_u8(0);
    }
}

impl PartitionResponse {
    fn encode(self, has_records: bool, out: &mut Parts) {
        if has_records {
            put_error(out, self.error);
        }
        put_error(out, self.acknowledge_error);
        // The current leader and its epoch are unknown, so clients ask for metadata.
        out.own.put_i32(-1);
        out.own.put_i32(-1);
        out.own.put_u8(0);
        if has_records {
            put_length(out, self.batches.iter().map(Bytes::len).sum());
            for batch in self.batches {
                out.put_batch(batch);
            }
            put_structs(out, self.acquired, |out, records| {
                out.own.put_i64(records.first);
                out.own.put_i64(records.end - 1);
                out.own.put_u16(records.deliveries.min(i16::MAX as u16));
            });
        }
    }
}
