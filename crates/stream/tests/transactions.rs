//! Transactions in one partition: a story for each rule.

use base::Wall;
use base::limits::PARTITION_PRODUCERS_MAX;
use base::simulation::{Plant, with_plant};
use bytes::Bytes;
use coordinator::Marker;
use stream::{
    BatchHeader, CommittedBatch, FetchPlan, Isolation, ListOffset, ListQuery, Partition, PartitionCommand,
    ProducerStamp, Reader, Record, StageError, Update, encode_batch, record,
};
use wire::EntryKind;

const WALL: Wall = Wall(1_700_000_000_000);
const P: i64 = 5_000;

fn plain(id: i64, epoch: i16, base_sequence: i32) -> Bytes {
    let record = Record { value: Some("v".into()), timestamp: WALL.0, ..Record::default() };
    encode_batch(&[record.clone(), record], Some(ProducerStamp { id, epoch, base_sequence })).unwrap()
}

/// Two records of a transaction.
fn batch(id: i64, epoch: i16, base_sequence: i32) -> Bytes {
    let mut batch = plain(id, epoch, base_sequence).to_vec();
    batch[22] |= 0x10;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

fn marker(producer_id: i64, epoch: i16, number: u64, commit: bool) -> Marker {
    Marker { producer_id, epoch, number: Some(number), commit }
}

fn unverified(producer_id: i64, epoch: i16) -> StageError {
    StageError::Unverified { producer_id, epoch }
}

/// A leader with its log and a reader.
struct World {
    partition: Partition,
    reader: Reader,
    term: u64,
    index: u64,
    proposed: Vec<Bytes>,
    committed: Vec<CommittedBatch>,
}

impl World {
    fn new() -> World {
        let mut partition = Partition::new(0);
        partition.lead(1);
        let reader = Reader::new();
        World { partition, reader, term: 1, index: 1, proposed: Vec::new(), committed: Vec::new() }
    }

    fn stage(&mut self, batch: Bytes) -> Result<i64, StageError> {
        let staged = self.partition.stage(&[batch], WALL)?.remove(0);
        self.partition.staged(&staged);
        self.proposed.push(staged.data);
        Ok(staged.base_offset)
    }

    fn stage_marker(&mut self, marker: Marker) -> Result<i64, StageError> {
        let staged = self.partition.stage_marker(&marker, WALL)?;
        self.partition.staged(&staged);
        self.proposed.push(staged.data);
        Ok(staged.base_offset)
    }

    fn apply(&mut self) {
        for data in std::mem::take(&mut self.proposed) {
            self.index += 1;
            let batch = self.partition.apply(self.index, self.term, EntryKind::Batch, &data).unwrap().unwrap();
            self.committed.push(batch);
        }
        self.publish();
    }

    fn command(&mut self, command: &PartitionCommand) {
        self.index += 1;
        self.partition.apply(self.index, self.term, EntryKind::Command, &command.encode()).unwrap();
        self.publish();
    }

    fn publish(&mut self) {
        let update = Update {
            leader_epoch: Some(1),
            high_watermark: self.partition.next_offset(),
            log_start_offset: self.partition.log_start_offset(),
            transactions: self.partition.transaction_index(),
            committed: std::mem::take(&mut self.committed),
            ..Update::default()
        };
        self.reader.apply(update).unwrap();
        assert_eq!(self.reader.last_stable_offset(), self.partition.last_stable_offset());
    }

    /// Another node leads: what was proposed and not applied is lost.
    fn fail_over(&mut self) {
        self.proposed.clear();
        self.partition.step_down();
        self.term += 1;
        self.partition.lead(self.term);
    }

    /// Writes two records in a transaction, and asks the coordinator if need be.
    fn write(&mut self, id: i64, epoch: i16, sequence: i32, number: u64) -> i64 {
        self.partition.verified(id, epoch, number);
        let offset = self.stage(batch(id, epoch, sequence)).unwrap();
        self.apply();
        offset
    }

    fn end(&mut self, marker: Marker) -> i64 {
        let offset = self.stage_marker(marker).unwrap();
        self.apply();
        offset
    }

    /// Offsets of the records that a consumer of committed records gets from `offset` on.
    fn read(&self, offset: i64) -> Vec<i64> {
        let FetchPlan::Tail(batches) = self.reader.plan_fetch(Isolation::ReadCommitted, offset, usize::MAX, None, true)
        else {
            return Vec::new();
        };
        let (batches, aborted) = self.reader.decided(offset, batches);
        let mut read = Vec::new();
        for batch in batches {
            let header = BatchHeader::parse(&batch).unwrap();
            let within = |it: &&stream::AbortedTransaction| {
                it.producer_id == header.producer_id && (it.first_offset..it.last_offset).contains(&header.base_offset)
            };
            let passed_over = header.is_transactional() && aborted.iter().any(|it| within(&it));
            if !(header.is_control() || passed_over) {
                read.extend((header.base_offset..=header.last_offset()).filter(|at| *at >= offset));
            }
        }
        read
    }
}

#[test]
fn a_transaction_begins_only_if_its_coordinator_knows_it() {
    let mut it = World::new();
    assert_eq!(it.stage(batch(P, 0, 0)), Err(unverified(P, 0)));
    it.partition.verified(P, 0, 1);
    assert_eq!(it.stage(batch(P, 0, 0)), Ok(0));
    assert_eq!(it.stage(batch(P, 0, 2)), Ok(2), "one answer holds for the whole transaction");
    assert_eq!(it.stage(batch(P + 1, 0, 0)), Err(unverified(P + 1, 0)), "but not for others");
    it.apply();
    // The next leader sees from the log that it is open.
    it.fail_over();
    assert_eq!(it.stage(batch(P, 0, 4)), Ok(4));
}

#[test]
fn consumers_of_committed_records_wait_for_the_marker() {
    let mut it = World::new();
    it.stage(plain(7_000, 0, 0)).unwrap();
    it.write(P, 0, 0, 1);
    it.stage(plain(7_000, 0, 2)).unwrap();
    it.apply();
    assert_eq!((it.partition.last_stable_offset(), it.read(0)), (2, vec![0, 1]));
    assert_eq!(it.reader.plan_fetch(Isolation::ReadCommitted, 2, 100, None, true), FetchPlan::Wait);
    assert_eq!(it.reader.bytes_available(Isolation::ReadCommitted, 2, 100), 0);
    assert!(it.reader.bytes_available(Isolation::ReadUncommitted, 2, 100) > 0);
    let latest = |query| match it.reader.list_offset(query, None, true) {
        ListOffset::Found { offset, .. } => offset,
        other => panic!("{other:?}"),
    };
    assert_eq!((latest(ListQuery::LastStable), latest(ListQuery::Latest)), (2, 6));
    assert_eq!(it.end(marker(P, 0, 1, true)), 6, "the marker takes an offset");
    assert_eq!((it.partition.last_stable_offset(), it.read(0)), (7, vec![0, 1, 2, 3, 4, 5]));
}

#[test]
fn aborted_records_are_delivered_with_their_names() {
    let mut it = World::new();
    let first = it.write(P, 0, 0, 1);
    it.write(P + 1, 0, 0, 1);
    let last = it.end(marker(P, 0, 1, false));
    it.end(marker(P + 1, 0, 1, true));
    it.write(P, 0, 2, 2);
    it.end(marker(P, 0, 2, true));
    assert_eq!(it.read(0), [2, 3, 6, 7]);
    let aborted = |offset| {
        let FetchPlan::Tail(batches) = it.reader.plan_fetch(Isolation::ReadCommitted, offset, 9999, None, true) else {
            panic!("there is something");
        };
        it.reader.decided(offset, batches).1
    };
    let found = aborted(1);
    assert_eq!((found[0].producer_id, found[0].first_offset, found[0].last_offset, found.len()), (P, first, last, 1));
    assert!(aborted(last + 1).is_empty());
}

/// Java's `EndTransactionMarker` and librdkafka read these bytes.
#[test]
fn the_marker_has_kafkas_format() {
    let mut it = World::new();
    it.stage_marker(marker(P, 3, 9, true)).unwrap();
    let data = it.proposed[0].clone();
    let header = BatchHeader::parse(&data).unwrap();
    assert_eq!((header.attributes, header.record_count, header.base_sequence), (0x30, 1, -1));
    assert_eq!((header.producer_id, header.producer_epoch, header.max_timestamp), (P, 3, WALL.0));
    stream::batch::check_crc(&data, &header).unwrap();
    let (_, record) = record::decode_batch(&data).unwrap().remove(0);
    assert_eq!(record.key.unwrap()[..], [0, 0, 0, 1]);
    assert_eq!(record.value.unwrap()[..], [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9]);
    assert_eq!(stream::marker::read(&header, &data), Ok(marker(P, 3, 9, true)));
}

#[test]
fn a_plain_write_has_no_place_in_a_transaction() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    assert_eq!(it.stage(plain(P, 0, 2)), Err(StageError::InTransaction { producer_id: P }));
    it.end(marker(P, 0, 1, true));
    assert_eq!(it.stage(plain(P, 0, 2)), Ok(3));
}

/// A write that was on its way when its transaction ended would open one that nobody ends.
#[test]
fn a_late_write_opens_no_transaction() {
    let late_write = || {
        let mut it = World::new();
        it.write(P, 0, 0, 1);
        // The coordinator's answer was asked for before the end, and comes after it.
        it.stage_marker(marker(P, 0, 1, false)).unwrap();
        it.partition.verified(P, 0, 1);
        it.stage(batch(P, 0, 2))
    };
    assert_eq!(late_write(), Err(unverified(P, 0)));
    let planted = with_plant(Plant::LateWriteOpensTransaction, late_write);
    assert_eq!(planted, Ok(3), "the check is what prevents it");
}

#[test]
fn a_marker_and_a_step_down_void_what_was_verified() {
    let mut it = World::new();
    it.partition.verified(P, 0, 1);
    it.end(marker(P, 0, 1, false));
    assert_eq!(it.stage(batch(P, 0, 0)), Err(unverified(P, 0)), "nothing was written, and it is over all the same");
    it.partition.verified(P, 0, 2);
    it.fail_over();
    assert_eq!(it.stage(batch(P, 0, 0)), Err(unverified(P, 0)));
    it.partition.verified(P, 0, 1);
    assert_eq!(it.stage(batch(P, 0, 0)), Err(unverified(P, 0)), "the next leader knows as well that it is over");
    it.partition.verified(P, 0, 2);
    assert_eq!(it.stage(batch(P, 0, 0)), Ok(1));
}

#[test]
fn a_repeated_marker_does_not_end_the_next_transaction() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    assert_eq!(it.stage_marker(marker(P, 0, 1, true)), Ok(2));
    let known = Err(StageError::Duplicate { base_offset: 2, last_offset: 2 });
    assert_eq!(it.stage_marker(marker(P, 0, 1, true)), known, "while it is in flight");
    it.apply();
    it.write(P, 0, 2, 2);
    assert_eq!(it.stage_marker(marker(P, 0, 1, true)), known);
    it.fail_over();
    assert_eq!(it.stage_marker(marker(P, 0, 1, true)), known);
    assert_eq!(it.partition.last_stable_offset(), 3);
    // A marker that is lost with its leader is no repeat.
    it.stage_marker(marker(P, 0, 2, true)).unwrap();
    it.fail_over();
    assert_eq!(it.end(marker(P, 0, 2, true)), 5);
    assert_eq!(it.partition.last_stable_offset(), 6);
}

#[test]
fn a_marker_with_a_raised_epoch_fences_the_producer() {
    let mut it = World::new();
    it.write(P, 3, 0, 1);
    it.stage_marker(marker(P, 4, 1, false)).unwrap();
    let stale = Err(StageError::StaleProducerEpoch { producer_id: P, epoch: 3, current: 4 });
    assert_eq!(it.stage(batch(P, 3, 2)), stale);
    it.apply();
    assert_eq!(it.stage(batch(P, 3, 2)), stale);
    it.partition.verified(P, 4, 2);
    let gap = StageError::OutOfOrderSequence { producer_id: P, sequence: 2, expected: 0 };
    assert_eq!(it.stage(batch(P, 4, 2)), Err(gap), "a new epoch begins at 0");
    assert_eq!(it.stage(batch(P, 4, 0)), Ok(3));
}

#[test]
fn a_retry_needs_no_transaction() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    it.end(marker(P, 0, 1, true));
    let written = StageError::Duplicate { base_offset: 0, last_offset: 1 };
    assert_eq!(it.stage(batch(P, 0, 0)), Err(written));
}

#[test]
fn an_operator_ends_what_no_coordinator_knows() {
    let mut it = World::new();
    it.write(P, 0, 0, 7);
    let (producer_id, open) = it.partition.open_transactions().next().unwrap();
    assert_eq!((producer_id, open.epoch, open.first_offset, open.last_timestamp), (P, 0, 0, WALL.0));
    it.end(Marker { producer_id: P, epoch: 0, number: None, commit: false });
    assert_eq!((it.partition.open_transactions().count(), it.read(0)), (0, vec![]));
    assert_eq!(it.partition.last_stable_offset(), 3);
}

#[test]
fn a_producer_with_an_open_transaction_is_not_forgotten() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    for id in 0..=PARTITION_PRODUCERS_MAX as i64 {
        it.stage(plain(10_000 + id, 0, 0)).unwrap();
        if id % 1_000 == 0 {
            it.apply();
        }
    }
    it.apply();
    it.command(&PartitionCommand::ForgetProducers(it.partition.next_offset()));
    let gap = StageError::OutOfOrderSequence { producer_id: P, sequence: 9, expected: 2 };
    assert_eq!(it.stage(batch(P, 0, 9)), Err(gap));
    it.end(marker(P, 0, 1, true));
    it.command(&PartitionCommand::ForgetProducers(it.partition.next_offset()));
    assert!(!it.partition.has_idle_producers(i64::MAX), "all is forgotten, the number of the transaction too");
}

#[test]
fn aborted_transactions_are_known_while_their_records_are_kept() {
    let mut it = World::new();
    for number in 1..=3 {
        it.write(P, 0, 2 * number - 2, number as u64);
        it.end(marker(P, 0, number as u64, false));
    }
    let known = |it: &World| {
        let plan = it.reader.plan_fetch(Isolation::ReadCommitted, it.partition.log_start_offset(), 9999, None, true);
        let FetchPlan::Tail(batches) = plan else { return 0 };
        it.reader.decided(it.partition.log_start_offset(), batches).1.len()
    };
    assert_eq!(known(&it), 3);
    it.command(&PartitionCommand::StartAt(5));
    assert_eq!(known(&it), 2, "the marker of the second one is still there");
    it.command(&PartitionCommand::StartAt(6));
    assert_eq!(known(&it), 1);
}

#[test]
fn aborted_records_deleted_during_a_read_are_withheld() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    it.end(marker(P, 0, 1, false));
    let plan = it.reader.plan_fetch(Isolation::ReadCommitted, 0, 9999, None, true);
    let FetchPlan::Tail(batches) = plan else { panic!("{plan:?}") };
    it.command(&PartitionCommand::StartAt(3));
    assert_eq!(it.reader.decided(0, batches), (Vec::new(), Vec::new()));
}

#[test]
fn deleting_the_records_of_an_open_transaction_moves_the_last_stable_offset() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    it.write(P, 0, 2, 1);
    it.command(&PartitionCommand::StartAt(3));
    assert_eq!(it.partition.last_stable_offset(), 3);
    it.end(marker(P, 0, 1, true));
    assert_eq!(it.read(3), [3]);
}

#[test]
fn a_checkpoint_carries_transactions() {
    let mut it = World::new();
    it.write(P, 0, 0, 1);
    it.end(marker(P, 0, 1, false));
    it.write(P, 0, 2, 2);
    it.write(P + 1, 0, 0, 1);
    let bytes = wire::encode(&it.partition.snapshot());
    let mut restored = Partition::restore(wire::decode(&bytes).unwrap(), 0);
    assert_eq!(restored.digest(), it.partition.digest());
    assert_eq!(restored.transaction_index(), it.partition.transaction_index());
    restored.lead(1);
    assert!(matches!(restored.stage_marker(&marker(P, 0, 1, false), WALL), Err(StageError::Duplicate { .. })));
    assert!(restored.stage(&[batch(P, 0, 4)], WALL).is_ok());
    (it.partition, it.index) = (restored, it.index);
    it.end(marker(P, 0, 2, true));
    it.end(marker(P + 1, 0, 1, true));
    assert_eq!(it.read(0), [3, 4, 5, 6]);
}

#[test]
fn a_partition_without_transactions_stores_nothing_for_them() {
    let mut it = World::new();
    it.stage(plain(P, 0, 0)).unwrap();
    it.apply();
    let stored = wire::encode(&it.partition.snapshot());
    let text: String = stored.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(text, "01850000021b3839e492e369db44a119138883008184000100011b0000018bcfe56800");
}
