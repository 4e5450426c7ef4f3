use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::executor::block_on;
use stream::{BatchHeader, Record, encode_batch};

use super::*;

/// Partitions whose reads return three batches at most.
#[derive(Default)]
struct Logs {
    batches: [Vec<Bytes>; 3],
    ranges: Ranges,
    has_time: bool,
    silent: Option<usize>,
    reads: AtomicUsize,
}

impl Logs {
    /// The records 0 to 599, each with its number as time and value, and gaps between batches as after compaction.
    fn new(seed: u64) -> Logs {
        let (mut logs, mut random, mut numbers) = (Logs::default(), base::SplitMix64::new(seed), 0..600);
        while !numbers.is_empty() {
            let (partition, count) = (random.below(3) as usize, 1 + random.below(9) as usize);
            let records: Vec<_> = numbers.by_ref().take(count).map(|n| record(n, n.to_string())).collect();
            let range = logs.ranges.entry(partition).or_insert(0..0);
            range.end += [0, 0, 0, 1, 1_000][random.below(5) as usize];
            let mut batch = encode_batch(&records, None).unwrap().to_vec();
            batch[..8].copy_from_slice(&range.end.to_be_bytes());
            range.end += records.len() as i64;
            logs.batches[partition].push(batch.into());
        }
        logs
    }
}

impl Source for Logs {
    fn read(&self, partition: usize, offset: i64) -> BoxFuture<'_, Result<PartitionBatches, OpError>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let later = self.batches[partition].iter().filter(|it| BatchHeader::parse(it).unwrap().last_offset() >= offset);
        Box::pin(std::future::ready(match self.silent == Some(partition) {
            true => Err(OpError::new(ErrorCode::NoLeader, "no leader")),
            false => Ok(PartitionBatches { batches: later.take(3).cloned().collect(), ..Default::default() }),
        }))
    }

    fn has_time(&self) -> bool {
        self.has_time
    }
}

fn record(timestamp: i64, value: impl Into<Bytes>) -> Record {
    Record { key: None, value: Some(value.into()), headers: Vec::new(), timestamp }
}

fn query(text: &str, order: Order) -> Query {
    Query { filter: Filter::new(Some(text), None).unwrap(), order, limit: 20, preview_bytes: 64 }
}

#[test]
fn pages_have_every_match_once_and_in_order() {
    for seed in 0..24 {
        let logs = Logs { has_time: seed % 4 < 2, ..Logs::new(seed) };
        let (text, order) = (["", "7", "123"][seed as usize % 3], [Order::Newest, Order::Oldest][seed as usize % 2]);
        let (query, mut ranges, mut found) = (query(text, order), logs.ranges.clone(), Vec::new());
        while ranges.values().any(|range| !range.is_empty()) {
            let page = block_on(scan(&logs, &query, ranges.clone()));
            assert!(page.remaining != ranges && page.matches.len() <= query.limit, "seed {seed}");
            found.extend(page.matches.iter().map(|it| it.record.timestamp_ms));
            ranges = page.remaining;
        }
        if order == Order::Newest {
            found.reverse();
        }
        assert_eq!(found, (0..600).filter(|n| n.to_string().contains(text)).collect::<Vec<i64>>(), "seed {seed}");
    }
}

#[test]
fn without_time_each_partition_is_read_once() {
    let logs = Logs::new(1);
    block_on(scan(&logs, &query("absent", Order::Oldest), logs.ranges.clone()));
    assert_eq!(logs.reads.into_inner(), 3);
}

#[test]
fn a_late_partition_delays_no_other_read() {
    use futures::FutureExt;

    let logs = Logs::new(1);
    let query = query("absent", Order::Oldest);
    let (answer, late) = futures::channel::oneshot::channel();
    let located = FuturesUnordered::new();
    located.push(late.map(|range| (0, range.unwrap())).boxed());
    for partition in [1, 2] {
        located.push(std::future::ready((partition, Ok(logs.ranges[&partition].clone()))).boxed());
    }
    let mut page = Box::pin(locate_and_scan(&logs, &query, located));
    assert!((&mut page).now_or_never().is_none());
    assert_eq!(logs.reads.load(Ordering::Relaxed), 2);

    answer.send(Err(OpError::new(ErrorCode::NoLeader, "no leader"))).unwrap();
    let page = block_on(page);
    assert_eq!(Vec::from_iter(page.failed.into_keys()), [0]);
    assert_eq!(page.searched, page.remaining[&1].start + page.remaining[&2].start);
}

#[test]
fn a_silent_partition_is_named_and_keeps_its_place() {
    let logs = Logs { has_time: true, silent: Some(1), ..Logs::new(1) };
    let page = block_on(scan(&logs, &query("", Order::Newest), logs.ranges.clone()));
    assert_eq!((page.matches.len(), page.failed.into_keys().collect()), (20, vec![1]));
    assert_eq!(page.remaining[&1], logs.ranges[&1]);
}

#[test]
fn text_is_literal_and_found_in_any_part_and_case() {
    let headers = vec![("Trace".to_owned(), Some("x-9".into()))];
    let record = Record { key: Some("Köln".into()), headers, ..record(0, &b"\xff(a+b)\0"[..]) };
    let finds =
        |text, key: Option<&str>| Filter::new(text, key.map(Into::into)).unwrap().matches(&record, &Default::default());
    assert!(["kÖLN", "(A+B", "trace", "X-9"].into_iter().all(|text| finds(Some(text), None)));
    assert!(finds(None, Some("Köln")) && !finds(None, Some("Köl")) && !finds(Some("a.b"), None));
}

#[test]
fn long_text_is_cut_between_characters() {
    let found = Match::new(0, 0, &record(0, "äöü"), 5);
    assert_eq!((found.record.value.as_deref(), found.value_bytes, found.truncated), (Some("äö"), 6, true));
    assert!(!Match::new(0, 0, &record(0, "äöü"), 6).truncated);
}
