//! The reader against a naive model that keeps every batch in a list.

use std::io::Write;

use base::SplitMix64;

use bytes::Bytes;
use stream::limits::FETCH_BATCHES_MAX;
use stream::{
    ArchiveChange, ArchivedRange, BatchError, BatchHeader, CommittedBatch, FetchPlan, Isolation, ListOffset, ListQuery,
    Reader, Record, Update, UpdateError, batch, check_records, encode_batch,
};

const TAIL_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Model {
    batches: Vec<CommittedBatch>,
}

impl Model {
    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.last_offset + 1)
    }

    /// Makes the next batch, of 1 to 4 records with timestamps around `timestamp`.
    fn grow(&mut self, random: &mut SplitMix64, value_bytes: u64, epoch: i32) -> CommittedBatch {
        let record = |random: &mut SplitMix64| Record {
            value: Some(vec![b'v'; random.below(value_bytes + 1) as usize].into()),
            timestamp: random.below(1000) as i64,
            ..Record::default()
        };
        let records: Vec<Record> = (0..1 + random.below(4)).map(|_| record(random)).collect();
        let data = batch::patch(&encode_batch(&records, None).unwrap(), self.end(), epoch).unwrap();
        let header = BatchHeader::parse(&data).unwrap();
        let index = self.batches.last().map_or(2, |batch| batch.index) + 1 + random.below(3);
        let batch = CommittedBatch {
            index,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            leader_epoch: epoch,
            data,
        };
        self.batches.push(batch.clone());
        batch
    }

    /// What a fetch must return: from the batch that contains the offset, as many as fit.
    fn fetch(&self, offset: i64, bytes_max: usize, min_one: bool) -> Vec<Bytes> {
        let mut out: Vec<Bytes> = Vec::new();
        let mut bytes = 0;
        for batch in self.batches.iter().filter(|batch| batch.last_offset >= offset) {
            bytes += batch.data.len();
            if out.len() == FETCH_BATCHES_MAX || (bytes > bytes_max && !(out.is_empty() && min_one)) {
                break;
            }
            out.push(batch.data.clone());
        }
        out
    }

    /// Carries out a plan the way a node reads its log.
    fn carry_out(&self, plan: FetchPlan) -> Vec<Bytes> {
        match plan {
            FetchPlan::Tail(batches) => batches,
            FetchPlan::ReadLog { low, high, bytes_max, bytes, .. } => {
                let range = self.batches.iter().filter(|batch| (low..=high).contains(&batch.index));
                let batches: Vec<Bytes> = range.map(|batch| batch.data.clone()).collect();
                assert_eq!(batches.iter().map(Bytes::len).sum::<usize>(), bytes);
                assert!(bytes <= bytes_max as usize || batches.len() == 1, "the plan keeps to the bytes allowed");
                batches
            }
            other => panic!("no data: {other:?}"),
        }
    }

    fn records(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        let decode = |batch: &CommittedBatch| stream::record::decode_batch(&batch.data).unwrap();
        self.batches.iter().flat_map(decode).map(|(offset, record)| (offset, record.timestamp))
    }

    fn list(&self, reader: &Reader, query: ListQuery) -> Option<(i64, i64)> {
        match reader.list_offset(query, None, true) {
            ListOffset::NotFound => None,
            ListOffset::InBatch { index, data, leader_epoch, .. } => {
                let batch = self.batches.iter().find(|batch| batch.index == index).unwrap();
                assert!(data.is_none_or(|data| data == batch.data));
                assert_eq!(leader_epoch, batch.leader_epoch);
                Some(Reader::look_into(query, &batch.data).unwrap())
            }
            other => panic!("{other:?}"),
        }
    }
}

fn update(model: &Model, epoch: Option<i32>, committed: Vec<CommittedBatch>) -> Update {
    Update { leader_epoch: epoch, high_watermark: model.end(), committed, ..Update::default() }
}

fn check_against_model(seed: u64, batches: u64, value_bytes: u64) {
    let mut random = SplitMix64::new(seed);
    let (mut model, mut reader) = (Model::default(), Reader::with_tail(TAIL_BYTES));
    let mut epoch = 1;
    while (model.batches.len() as u64) < batches {
        epoch += i32::from(random.chance(50_000));
        let committed = (0..random.below(8)).map(|_| model.grow(&mut random, value_bytes, epoch)).collect();
        reader.apply(update(&model, Some(epoch), committed)).unwrap();
    }
    assert_eq!(reader.high_watermark(), model.end());
    for _ in 0..200 {
        let offset = random.below(model.end() as u64) as i64;
        let bytes_max = random.below(value_bytes * 20 + 100) as usize;
        let min_one = random.chance(500_000);
        let plan = reader.plan_fetch(Isolation::ReadUncommitted, offset, bytes_max, None, min_one);
        let expected = model.fetch(offset, bytes_max, min_one);
        assert_eq!(model.carry_out(plan), expected, "seed {seed}, offset {offset}, bytes {bytes_max}, {min_one}");
        let enough = random.below(5000) as usize;
        let all: usize = model.batches.iter().filter(|b| b.last_offset >= offset).map(|b| b.data.len()).sum();
        let available = reader.bytes_available(Isolation::ReadUncommitted, offset, enough);
        assert!(available >= enough.min(all) && available <= all);
    }
    for timestamp in [-1, 0, 1, 500, 998, 999, 1000] {
        let expected = model.records().find(|(_, at)| *at >= timestamp);
        assert_eq!(model.list(&reader, ListQuery::Timestamp(timestamp)), expected, "seed {seed}, time {timestamp}");
    }
    let greatest = model.records().map(|(_, at)| at).max();
    let expected = model.records().find(|(_, at)| Some(*at) == greatest);
    assert_eq!(model.list(&reader, ListQuery::MaxTimestamp), expected);
}

#[test]
fn fetches_and_lookups_match_the_model() {
    for seed in 0..60 {
        check_against_model(seed, 1 + seed * 5, 200);
    }
}

#[test]
fn they_match_beyond_the_tail_and_over_many_chunks() {
    check_against_model(1, 3_000, 1_500);
    check_against_model(2, 60, (TAIL_BYTES / 4) as u64);
}

#[test]
fn the_edges_of_a_partition() {
    let mut random = SplitMix64::new(1);
    let (mut model, mut reader) = (Model::default(), Reader::new());
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, 0, 100, None, true), FetchPlan::NotLeader);
    assert_eq!(reader.list_offset(ListQuery::Latest, None, true), ListOffset::NotLeader);
    reader.apply(update(&model, Some(4), vec![])).unwrap();
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, 0, 100, None, true), FetchPlan::Wait);
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, 1, 100, None, true), FetchPlan::OutOfRange);
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, -1, 100, None, true), FetchPlan::OutOfRange);
    assert_eq!(reader.list_offset(ListQuery::MaxTimestamp, None, true), ListOffset::NotFound);
    let empty = ListOffset::Found { offset: 0, timestamp: -1, leader_epoch: -1 };
    assert_eq!(reader.list_offset(ListQuery::Earliest, None, true), empty);

    let batch = model.grow(&mut random, 10, 4);
    reader.apply(update(&model, Some(4), vec![batch.clone()])).unwrap();
    let end = model.end();
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, end, 100, None, true), FetchPlan::Wait);
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, end + 1, 100, None, true), FetchPlan::OutOfRange);
    assert_eq!(
        reader.plan_fetch(Isolation::ReadUncommitted, end - 1, 0, None, true),
        FetchPlan::Tail(vec![batch.data])
    );
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, end - 1, 0, None, false), FetchPlan::Tail(vec![]));
    for (epoch, plan, list) in [
        (3, FetchPlan::FencedEpoch, ListOffset::FencedEpoch),
        (5, FetchPlan::UnknownEpoch, ListOffset::UnknownEpoch),
        (4, FetchPlan::Wait, ListOffset::Found { offset: end, timestamp: -1, leader_epoch: 4 }),
    ] {
        assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, end, 100, Some(epoch), true), plan);
        assert_eq!(reader.list_offset(ListQuery::Latest, Some(epoch), true), list);
    }
    reader.apply(update(&model, None, vec![])).unwrap();
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, 0, 100, None, true), FetchPlan::NotLeader);
}

#[test]
fn updates_must_continue_and_a_reset_starts_over() {
    let mut random = SplitMix64::new(1);
    let mut model = Model::default();
    let (first, second) = (model.grow(&mut random, 10, 1), model.grow(&mut random, 10, 1));
    let mut reader = Reader::new();
    let error = reader.apply(update(&model, None, vec![second.clone()])).unwrap_err();
    assert_eq!(error, UpdateError::Gap { found: second.base_offset, expected: 0 });
    let mut reader = Reader::new();
    let error = reader.apply(update(&model, None, vec![first.clone()])).unwrap_err();
    assert_eq!(error, UpdateError::HighWatermark { found: model.end(), end: second.base_offset });
    let mut reader = Reader::new();
    let back = CommittedBatch { index: first.index, ..second.clone() };
    let error = reader.apply(update(&model, None, vec![first.clone(), back])).unwrap_err();
    assert_eq!(error, UpdateError::Index { found: first.index, last: first.index });

    let mut reader = Reader::new();
    reader.apply(update(&model, Some(1), vec![first.clone(), second])).unwrap();
    let reset = Update {
        reset: Some(first.base_offset),
        leader_epoch: Some(1),
        high_watermark: first.last_offset + 1,
        committed: vec![first.clone()],
        ..Update::default()
    };
    reader.apply(reset).unwrap();
    assert_eq!(reader.high_watermark(), first.last_offset + 1);
    assert_eq!(reader.plan_fetch(Isolation::ReadUncommitted, 0, 1000, None, true), FetchPlan::Tail(vec![first.data]));
}

/// A batch of 100 records, a second apart from 1,000 ms on, the 40th of which (from 0) is dated last; compressed by `compress`.
fn compressed(codec: u8, compress: impl Fn(&[u8]) -> Vec<u8>) -> Bytes {
    let time = |n: i64| if n == 40 { 200_000 } else { 1_000 + n * 1_000 };
    let record = |n| Record { value: Some(vec![b'v'; 500].into()), timestamp: time(n), ..Record::default() };
    let plain = encode_batch(&(0..100).map(record).collect::<Vec<_>>(), None).unwrap();
    let plain = batch::patch(&plain, 7_000, 1).unwrap();
    with_records(&plain, codec, &compress(&plain[batch::HEADER_BYTES..]))
}

fn with_records(header: &Bytes, codec: u8, records: &[u8]) -> Bytes {
    let mut out = [&header[..batch::HEADER_BYTES], records].concat();
    let length = (out.len() as i32 - 12).to_be_bytes();
    out[8..12].copy_from_slice(&length);
    out[22] = codec;
    out.into()
}

fn gzip(records: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(records).unwrap();
    encoder.finish().unwrap()
}

fn snappy(records: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(records).unwrap()
}

/// As Java does it: blocks, each behind its length.
fn snappy_of_java(records: &[u8]) -> Vec<u8> {
    let mut out = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for block in records.chunks(32 << 10).map(snappy) {
        out.extend((block.len() as u32).to_be_bytes());
        out.extend(block);
    }
    out
}

fn lz4(records: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(records).unwrap();
    encoder.finish().unwrap()
}

fn zstd(records: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(records, ruzstd::encoding::CompressionLevel::Fastest)
}

#[test]
fn times_are_looked_up_inside_compressed_batches() {
    let batches = [
        ("none", compressed(0, <[u8]>::to_vec)),
        ("gzip", compressed(1, gzip)),
        ("snappy", compressed(2, snappy)),
        ("snappy of Java", compressed(2, snappy_of_java)),
        ("lz4", compressed(3, lz4)),
        ("lz4 without its end mark", compressed(3, |records| lz4(records).split_last_chunk::<4>().unwrap().0.to_vec())),
        ("zstd", compressed(4, zstd)),
    ];
    for (codec, batch) in batches {
        for (query, found) in [
            (ListQuery::Timestamp(0), (7_000, 1_000)),
            (ListQuery::Timestamp(1_000), (7_000, 1_000)),
            (ListQuery::Timestamp(10_500), (7_010, 11_000)),
            (ListQuery::Timestamp(40_001), (7_040, 200_000)),
            (ListQuery::Timestamp(90_000), (7_040, 200_000)),
            (ListQuery::MaxTimestamp, (7_040, 200_000)),
        ] {
            assert_eq!(Reader::look_into(query, &batch), Ok(found), "{codec}: {query:?}");
        }
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(check_records(&header, &batch), Ok((1_000, 200_000)), "{codec}");
        for wrong in [99, 101] {
            let header = BatchHeader { record_count: wrong, ..header };
            assert_eq!(check_records(&header, &batch), Err(BatchError::Records), "{codec}, {wrong} records");
        }
    }
}

/// A look-up then finds earlier records, and misses none. A producer is refused such a batch, unless it may be sound and takes
/// too much to look at.
#[test]
fn what_cannot_be_looked_into_is_answered_by_batch() {
    let plain = compressed(0, <[u8]>::to_vec);
    let zeros = |bytes: usize| vec![0; bytes];
    // A record whose value claims to have a gigabyte, and has it: 1 MB as gzip.
    let gigabyte = [0x80, 0x80, 0x80, 0x80, 0x08];
    let mut bomb = [&gigabyte[..], &[0, 0, 0, 1], &gigabyte].concat();
    bomb.resize(70 << 20, 0);
    let wide_snappy = snap::raw::Encoder::new().compress_vec(&zeros(17 << 20)).unwrap();
    let wide_zstd = [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0xff][..], &zeros(100)].concat();
    for (what, batch, checked) in [
        ("garbage", with_records(&plain, 4, &zeros(100)), Err(BatchError::Records)),
        ("nothing", with_records(&plain, 1, &[]), Err(BatchError::Records)),
        ("an unknown codec", with_records(&plain, 7, &zeros(100)), Err(BatchError::Compression(7))),
        ("too much to go through", with_records(&plain, 1, &gzip(&bomb)), Ok((1_000, 200_000))),
        ("a Zstandard window of terabytes", with_records(&plain, 4, &wide_zstd), Ok((1_000, 200_000))),
        ("a Snappy block of 17 MiB", with_records(&plain, 2, &wide_snappy), Ok((1_000, 200_000))),
        ("4 GiB in one byte", with_records(&plain, 2, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0]), Err(BatchError::Records)),
        ("garbage with a large window", with_records(&plain, 4, &[0xd0; 100]), Err(BatchError::Records)),
        ("no records", with_records(&plain, 0, &[]), Err(BatchError::Records)),
    ] {
        assert_eq!(check_records(&BatchHeader::parse(&batch).unwrap(), &batch), checked, "{what}");
        assert_eq!(Reader::look_into(ListQuery::Timestamp(90_000), &batch), Ok((7_000, 1_000)), "{what}");
        assert_eq!(Reader::look_into(ListQuery::MaxTimestamp, &batch), Ok((7_099, 200_000)), "{what}");
    }
}

#[test]
fn changes_of_the_archive_add_up() {
    // Each range has ten entries of one record.
    let range = |number: u64| ArchivedRange {
        first: 10 * number,
        last: 10 * number + 9,
        next_offset: 10 * number.cast_signed() + 10,
        max_timestamp: 0,
        bytes: 100,
        compacted: false,
    };
    let change = |kept, added: &[ArchivedRange]| Update {
        high_watermark: 40,
        archived: Some(ArchiveChange { kept, added: added.to_vec() }),
        ..Update::default()
    };
    let first_entries = |reader: &Reader| {
        [5, 15, 25, 35].map(|offset| match reader.plan_read(Isolation::ReadUncommitted, offset, 100, true) {
            FetchPlan::ReadLog { low, .. } => Some(low),
            _ => None,
        })
    };
    let mut reader = Reader::new();
    reader.apply(Update { reset: Some(40), ..change(0, &[range(0), range(1)]) }).unwrap();
    reader.apply(change(2, &[range(2), range(3)])).unwrap();
    assert_eq!(first_entries(&reader), [Some(0), Some(10), Some(20), Some(30)]);

    reader.apply(Update { log_start_offset: 10, ..change(3, &[]) }).unwrap();
    assert_eq!(first_entries(&reader), [None, Some(10), Some(20), Some(30)]);
    assert_eq!(reader.apply(change(4, &[])), Err(UpdateError::Archive { kept: 4, known: 3 }));

    let compacted = ArchivedRange { first: 10, compacted: true, ..range(2) };
    reader.apply(Update { log_start_offset: 10, ..change(0, &[compacted, range(3)]) }).unwrap();
    assert_eq!(first_entries(&reader), [None, Some(10), Some(10), Some(30)]);
    assert_eq!((reader.compacted_below(), reader.stability().compacted_bytes), (30, 100));
}
