//! What a round of compaction keeps. Transactions, replicas and crashes are the simulator's subject.

use std::io::Write;

use bytes::Bytes;
use stream::record::decode_batch;
use stream::{BatchError, BatchHeader, Cleaning, CleaningPlan, ListQuery, Reader, Record, batch, encode_batch};

/// Batches from `a=1 b= | =2`: `b=` is a tombstone, `=2` has no key. A record's time is ten times its offset.
fn log(text: &str) -> Vec<Bytes> {
    let mut next = 0;
    let field = |text: &str| (!text.is_empty()).then(|| Bytes::from(text.to_owned()));
    let batch = |text: &str| {
        let record = |(text, offset): (&str, i64)| {
            let (key, value) = text.split_once('=').unwrap();
            Record { key: field(key), value: field(value), headers: vec![("h".into(), None)], timestamp: 10 * offset }
        };
        let (base, records) = (next, text.split_whitespace().zip(next..).map(record).collect::<Vec<_>>());
        next += records.len() as i64;
        batch::patch(&encode_batch(&records, None).unwrap(), base, 1).unwrap()
    };
    text.split('|').map(batch).collect()
}

fn all() -> CleaningPlan {
    let (limit, timestamp_max, transactions) = (i64::MAX, i64::MAX, Default::default());
    CleaningPlan { start: 0, expired_below: 0, dirty_from: 0, limit, timestamp_max, keys_max: 10_000, transactions }
}

fn header(batch: &Bytes) -> BatchHeader {
    let header = BatchHeader::parse(batch).unwrap();
    batch::check_crc(batch, &header).unwrap();
    header
}

fn clean(log: &[Bytes], plan: CleaningPlan) -> Vec<Bytes> {
    let (mut cleaning, end) = (Cleaning::new(plan), header(log.last().unwrap()).last_offset() + 1);
    log.iter().for_each(|batch| cleaning.collect(&header(batch), batch));
    log.iter().filter_map(|batch| cleaning.clean(&header(batch), batch, end)).collect()
}

/// `expect` has the offsets that stay, by batch.
#[track_caller]
fn check(text: &str, plan: CleaningPlan, expect: &[&[i64]]) {
    let offsets = |batch: &Bytes| decode_batch(batch).unwrap().iter().map(|(offset, _)| *offset).collect::<Vec<_>>();
    assert_eq!(clean(&log(text), plan).iter().map(offsets).collect::<Vec<_>>(), expect);
}

#[test]
fn the_last_record_of_each_key_stays() {
    check("a=1 b=1 | a=2 | =3 a=4 c=1 c=2", all(), &[&[1], &[4, 6]]);
    check("a=1 b=1 | a=2", CleaningPlan { dirty_from: 2, ..all() }, &[&[1], &[2]]);
    check("a=1 | b=1", CleaningPlan { start: 1, dirty_from: 1, ..all() }, &[&[1]]);
}

#[test]
fn what_a_round_does_not_reach_replaces_nothing() {
    let (text, expect): (_, &[&[i64]]) = ("a=1 a=2 | a=3 a=4", &[&[1], &[2, 3]]);
    check(text, CleaningPlan { limit: 2, ..all() }, expect);
    check(text, CleaningPlan { timestamp_max: 29, ..all() }, expect);
    check("a=1 a=2 b=1 a=3 b=2", CleaningPlan { keys_max: 2, ..all() }, &[&[1, 2, 3, 4]]);
}

#[test]
fn tombstones_stay_until_they_expire() {
    check("a=1 | a= | b=", all(), &[&[1], &[2]]);
    check("a= | b=", CleaningPlan { expired_below: 1, dirty_from: 2, ..all() }, &[&[1]]);
    // An empty batch takes consumers to the end.
    check("a= | b=", CleaningPlan { expired_below: 2, dirty_from: 2, ..all() }, &[&[]]);
}

fn packed(plain: &Bytes, codec: u8, records: &[u8]) -> Bytes {
    let mut out = [&plain[..batch::HEADER_BYTES], records].concat();
    let length = out.len() as i32 - 12;
    out[8..12].copy_from_slice(&length.to_be_bytes());
    out[22] = codec;
    batch::with_max_timestamp(&out, header(plain).max_timestamp).unwrap()
}

#[test]
fn tombstones_stay_behind_a_batch_that_cannot_be_read() {
    let mut log = log("a=1 | a= | b=1");
    log[0] = packed(&log[0], 1, b"no gzip");
    assert_eq!(clean(&log, CleaningPlan { expired_below: 2, dirty_from: 2, ..all() }), log);
}

#[test]
fn batches_keep_their_codec_and_records_their_content() {
    let text: Vec<String> = (0..6_000).map(|n| format!("{}={n:0100}", n % 3_000)).collect();
    let log = log(&format!("{} | 2999=last", text.join(" ")));
    let records = &log[0][batch::HEADER_BYTES..];
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    gzip.write_all(records).and(lz4.write_all(records)).unwrap();
    let snappy = snap::raw::Encoder::new().compress_vec(records).unwrap();
    let zstd = ruzstd::encoding::compress_to_vec(records, ruzstd::encoding::CompressionLevel::Fastest);
    for (records, codec) in
        [records.to_vec(), gzip.finish().unwrap(), snappy, lz4.finish().unwrap(), zstd].iter().zip(0..)
    {
        let kept = clean(&[packed(&log[0], codec, records), log[1].clone()], all()).remove(0);
        assert!(decode_batch(&kept).unwrap() == decode_batch(&log[0]).unwrap()[3_000..5_999], "codec {codec}");
        assert_eq!((header(&kept).attributes, header(&kept).last_offset()), (codec.into(), 5_999));
        assert_eq!(Reader::look_into(ListQuery::Timestamp(0), &kept), Ok((3_000, 30_000)));
        assert_eq!(Reader::look_into(ListQuery::MaxTimestamp, &kept), Ok((5_998, 59_980)));
    }
}

#[test]
fn a_record_without_a_key_is_refused() {
    let check = |text| log(text).iter().try_for_each(|it| stream::check_keyed_records(&header(it), it).map(drop));
    assert_eq!((check("a=1 b="), check("a=1 =2 b=3")), (Ok(()), Err(BatchError::KeyMissing)));
}
