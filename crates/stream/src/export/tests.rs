//! Exports of a log that is written, compacted and shortened between any two reads.

use std::collections::BTreeSet;

use base::{Wall, hash64};
use coordinator::Marker;

use super::*;
use crate::batch::TRANSACTIONAL;
use crate::transactions::TransactionTable;
use crate::{ProducerStamp, Record, record};

const KEYS: i64 = 7;

/// Each batch has one record, whose key is its offset modulo [`KEYS`].
#[derive(Default)]
struct Log {
    random: u64,
    compacts: bool,
    damaged: Option<i64>,
    batches: BTreeMap<i64, Bytes>,
    start: i64,
    end: i64,
    transactions: TransactionTable,
    open: BTreeMap<i64, Vec<i64>>,
    committed: BTreeSet<i64>,
}

impl Log {
    fn below(&mut self, bound: u64) -> i64 {
        self.random = hash64(&[self.random]);
        (self.random % bound).cast_signed()
    }

    fn stable(&self) -> i64 {
        self.transactions.index.last_stable_offset(self.start, self.end)
    }

    fn append(&mut self, batch: &[u8]) -> BatchHeader {
        let batch = batch::patch(batch, self.end, 1).unwrap();
        self.batches.insert(self.end, batch.clone());
        self.end += 1;
        BatchHeader::parse(&batch).unwrap()
    }

    fn change(&mut self) {
        let id = self.below(3);
        match self.below(16) {
            0..5 => {
                self.committed.insert(self.end);
                self.append(&record::encode(&[Record::default()], None, 0, usize::MAX).unwrap());
            }
            5..10 => {
                let stamp = ProducerStamp { id, epoch: 0, base_sequence: 0 };
                let header =
                    self.append(&record::encode(&[Record::default()], Some(stamp), TRANSACTIONAL, usize::MAX).unwrap());
                self.transactions.write(&header);
                self.open.entry(id).or_default().push(header.base_offset);
            }
            10..14 => {
                let Some(offsets) = self.open.remove(&id) else { return };
                let commit = self.below(3) > 0;
                let marker = Marker { producer_id: id, epoch: 0, number: Some(self.end.cast_unsigned()), commit };
                assert!(self.transactions.end(&marker, self.end));
                self.append(&marker::encode(&marker, Wall(0)));
                self.committed.extend(offsets.into_iter().filter(|_| commit));
            }
            14 if self.compacts => {
                let mut seen = BTreeSet::new();
                for offset in self.committed.range(..self.stable()).rev().filter(|it| !seen.insert(*it % KEYS)) {
                    self.batches.remove(offset);
                }
            }
            _ => self.start = self.end.min(self.start + self.below(4)),
        }
    }

    fn export(&mut self, export: &mut Export, saved: &mut BTreeSet<i64>) {
        while let Some((offset, isolation)) = export.next_read() {
            (0..self.below(4)).for_each(|_| self.change());
            let count = 1 + self.below(8) as usize;
            let limit = if isolation == Isolation::ReadCommitted { self.stable() } else { self.end };
            let first = offset.max(self.start);
            let damaged = self.damaged.filter(|damaged| (first..limit).contains(damaged));
            if damaged == Some(first) {
                export.skip_to(first + 1);
                continue;
            }
            let limit = damaged.unwrap_or(limit);
            let batches = self.batches.range(first..).take_while(|(at, _)| **at < limit).take(count);
            let fetched = Fetched {
                batches: batches.map(|(_, batch)| batch.clone()).collect(),
                log_start_offset: self.start,
                high_watermark: self.end,
                aborted: self.transactions.index.aborted(offset, self.stable()),
            };
            for batch in export.take(&fetched).unwrap() {
                let offset = BatchHeader::parse(&batch).unwrap().base_offset;
                assert!(self.committed.contains(&offset), "{offset} is not committed");
                assert!(saved.last() < Some(&offset), "{offset} is out of order");
                saved.insert(offset);
            }
        }
    }
}

#[test]
fn each_export_has_all_that_was_committed_when_it_began() {
    let mut behind_open = 0;
    for seed in 0..300 {
        let mut log = Log { random: seed, compacts: seed % 2 == 0, ..Log::default() };
        let mut saved = BTreeSet::new();
        let mut from = 0;
        for _ in 0..4 {
            (0..20).for_each(|_| log.change());
            saved.retain(|offset| *offset < from);
            let wanted = log.committed.clone();
            let mut export = Export::new(from, log.end);
            log.export(&mut export, &mut saved);
            for offset in wanted.range(log.start..) {
                let replaced = log.compacts && saved.range(offset..).any(|later| later % KEYS == offset % KEYS);
                assert!(saved.contains(offset) || replaced, "seed {seed}: {offset} is missing");
            }
            behind_open += export.open_at().map_or(0, |open| saved.range(open..).count());
            from = if log.compacts { 0 } else { export.open_at().unwrap_or(export.position()) };
        }
    }
    assert!(behind_open > 1_000, "{behind_open}");
}

#[test]
fn damage_costs_only_records_that_are_named() {
    let mut behind_damage = 0;
    for seed in 0..300 {
        let mut log = Log { random: seed, ..Log::default() };
        (0..40).for_each(|_| log.change());
        let damaged = log.below(log.end.cast_unsigned());
        log.damaged = Some(damaged);
        let wanted = log.committed.clone();
        let mut saved = BTreeSet::new();
        let mut export = Export::new(0, log.end);
        log.export(&mut export, &mut saved);
        for offset in wanted.range(log.start..) {
            let is_named = export.lost().iter().any(|lost| lost.contains(offset));
            assert_ne!(saved.contains(offset), is_named, "seed {seed}: offset {offset}");
            assert!(*offset <= damaged || !is_named, "seed {seed}: {offset} lies behind the damage");
        }
        if export.open_at().is_some_and(|open| open < damaged) {
            behind_damage += saved.range(damaged..).count();
        }
    }
    assert!(behind_damage > 100, "{behind_damage}");
}
