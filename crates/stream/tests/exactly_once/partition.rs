//! The leader of a partition: what the engine has to do around [`Partition`].

use std::collections::{BTreeMap, VecDeque};

use base::GroupId;
use bytes::Bytes;
use coordinator::{InPartitions, InTransaction, Marker, Producer, TransactionsReply, TransactionsRequest};
use stream::{
    BatchHeader, CommittedBatch, FetchPlan, Isolation, Partition, ProducerStamp, Reader, Record, StageError, Update,
    encode_batch,
};
use wire::EntryKind;

use super::client::{Reply, Step};
use super::world::{Asker, Event, Way, World, reply_of};

/// A batch of one record.
#[derive(Clone, Debug)]
pub struct Write {
    pub client: usize,
    pub step: Step,
    pub id: String,
    pub producer: Producer,
    pub sequence: i32,
    pub value: String,
    pub raises_epoch: bool,
}

impl Write {
    fn batch(&self) -> Bytes {
        let record = Record { value: Some(self.value.clone().into()), ..Record::default() };
        let stamp = ProducerStamp { id: self.producer.id, epoch: self.producer.epoch, base_sequence: self.sequence };
        let mut batch = encode_batch(&[record], Some(stamp)).unwrap().to_vec();
        batch[22] |= 0x10;
        let crc = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        batch.into()
    }
}

/// Who is told when an entry is applied.
#[derive(Clone, Copy, Debug)]
enum Waiter {
    Nobody,
    Write(usize, Step),
    Marker(InTransaction),
}

pub struct PartitionNode {
    pub partition: Partition,
    term: u64,
    index: u64,
    in_flight: VecDeque<(Bytes, Waiter)>,
    /// Answered once the high watermark is past the offset.
    repeats: Vec<(i64, Waiter)>,
    /// By producer: writes that wait for the coordinator's word, and since when.
    held: BTreeMap<i64, (u64, Vec<Write>)>,
    pub reader: Reader,
    /// All that was ever committed.
    pub log: Vec<Bytes>,
    /// What a consumer of committed records has seen so far, and where it goes on.
    pub seen: Vec<String>,
    pub position: i64,
}

impl PartitionNode {
    pub fn new() -> PartitionNode {
        let mut partition = Partition::new(0);
        partition.lead(1);
        PartitionNode {
            partition,
            term: 1,
            index: 1,
            in_flight: VecDeque::new(),
            repeats: Vec::new(),
            held: BTreeMap::new(),
            reader: Reader::new(),
            log: Vec::new(),
            seen: Vec::new(),
            position: 0,
        }
    }

    fn apply(&mut self, data: &Bytes) {
        self.index += 1;
        let batch = self.partition.apply(self.index, self.term, EntryKind::Batch, data).unwrap().unwrap();
        self.log.push(batch.data.clone());
        self.publish(vec![batch]);
    }

    fn publish(&mut self, committed: Vec<CommittedBatch>) {
        let update = Update {
            leader_epoch: Some(self.term as i32),
            high_watermark: self.partition.next_offset(),
            transactions: self.partition.transaction_index(),
            committed,
            ..Update::default()
        };
        self.reader.apply(update).unwrap();
        let (values, position) = read(&self.reader, self.position);
        self.seen.extend(values);
        self.position = position;
    }
}

/// What a consumer of committed records gets from an offset on, and where it goes on.
pub fn read(reader: &Reader, mut position: i64) -> (Vec<String>, i64) {
    let mut values = Vec::new();
    while let FetchPlan::Tail(batches) = reader.plan_fetch(Isolation::ReadCommitted, position, 10_000, None, true) {
        let (batches, mut aborted) = reader.decided(position, batches);
        for data in batches {
            let header = BatchHeader::parse(&data).unwrap();
            position = header.last_offset() + 1;
            // As Java's consumer does it: a transaction is passed over from its first offset to its marker.
            let is_aborted =
                aborted.iter().any(|it| it.producer_id == header.producer_id && it.first_offset <= header.base_offset);
            if header.is_control() {
                let ended = aborted
                    .iter()
                    .position(|it| it.producer_id == header.producer_id && it.first_offset <= header.base_offset);
                let marker = stream::marker::read(&header, &data).unwrap();
                if let Some(ended) = ended.filter(|_| !marker.commit) {
                    aborted.remove(ended);
                }
            } else if !is_aborted {
                values.push(value(&data));
            }
        }
    }
    (values, position)
}

pub fn value(batch: &Bytes) -> String {
    let (_, record) = stream::record::decode_batch(batch).unwrap().remove(0);
    String::from_utf8(record.value.unwrap().to_vec()).unwrap()
}

impl World {
    pub fn write(&mut self, at: usize, write: Write) {
        match self.partitions[at].held.get_mut(&write.producer.id) {
            Some((_, held)) => held.push(write),
            None => self.stage(at, write, true),
        }
    }

    fn stage(&mut self, at: usize, write: Write, may_ask: bool) {
        let wall = self.now.wall;
        let node = &mut self.partitions[at];
        let waiter = Waiter::Write(write.client, write.step);
        let reply = match node.partition.stage(&[write.batch()], wall) {
            Ok(staged) => {
                node.partition.staged(&staged[0]);
                node.in_flight.push_back((staged[0].data.clone(), waiter));
                let delay = self.random.between(1, 40);
                return self.deliver(delay, Event::Apply(GroupId(at as u64)));
            }
            Err(StageError::Duplicate { last_offset, .. }) => {
                node.repeats.push((last_offset, waiter));
                return self.settle(at);
            }
            Err(StageError::Unverified { .. }) if may_ask => return self.hold(at, write),
            Err(StageError::Unverified { .. } | StageError::EarlierFirst { .. }) => Reply::Again,
            Err(StageError::StaleProducerEpoch { .. }) => Reply::Fenced,
            Err(StageError::OutOfOrderSequence { .. }) => Reply::Abort,
            Err(error) => panic!("{error}"),
        };
        self.send(Way::Any, Event::Client(write.client, write.step, reply));
    }

    /// Somebody without transactions writes, in between.
    pub fn write_plain(&mut self, at: usize) {
        let wall = self.now.wall;
        let node = &mut self.partitions[at];
        let value = format!("plain.{at}.{}", node.partition.next_offset() + node.in_flight.len() as i64);
        let record = Record { value: Some(value.into()), ..Record::default() };
        let staged = node.partition.stage(&[encode_batch(&[record], None).unwrap()], wall).unwrap().remove(0);
        node.partition.staged(&staged);
        node.in_flight.push_back((staged.data, Waiter::Nobody));
        let delay = self.random.between(1, 40);
        self.deliver(delay, Event::Apply(GroupId(at as u64)));
    }

    /// The coordinator is asked, and everything that the producer sends waits.
    fn hold(&mut self, at: usize, write: Write) {
        let in_partitions =
            InPartitions { id: write.id.clone(), producer: write.producer, partitions: vec![GroupId(at as u64)] };
        let request = match write.raises_epoch {
            true => TransactionsRequest::Add(in_partitions),
            false => TransactionsRequest::Verify(in_partitions),
        };
        let (producer, now) = (write.producer, self.ms());
        self.partitions[at].held.insert(producer.id, (now, vec![write]));
        self.send(Way::Any, Event::Ask(Asker::Partition(at, producer), request));
    }

    /// An answer may come late: then it is no answer to what is held now, if anything is. The number in it is what counts.
    pub fn partition_told(&mut self, at: usize, producer: Producer, reply: &TransactionsReply) {
        let refusal = match reply {
            TransactionsReply::Belongs { number } => {
                self.partitions[at].partition.verified(producer.id, producer.epoch, *number);
                None
            }
            TransactionsReply::Refused(error) => Some(reply_of(*error)),
            reply => panic!("{reply:?}"),
        };
        let (_, held) = self.partitions[at].held.remove(&producer.id).unwrap_or_default();
        for write in held {
            match refusal {
                // What another one was told says nothing about this one.
                Some(_) if write.producer != producer => self.answer_write(&write, Reply::Again),
                Some(refusal) => self.answer_write(&write, refusal),
                None => self.stage(at, write, false),
            }
        }
    }

    fn answer_write(&mut self, write: &Write, reply: Reply) {
        self.send(Way::Any, Event::Client(write.client, write.step, reply));
    }

    pub fn end_in_partition(&mut self, at: usize, marker: Marker) {
        let wall = self.now.wall;
        let node = &mut self.partitions[at];
        let transaction = InTransaction { producer_id: marker.producer_id, number: marker.number.unwrap() };
        let waiter = Waiter::Marker(transaction);
        match node.partition.stage_marker(&marker, wall) {
            Ok(staged) => {
                node.partition.staged(&staged);
                node.in_flight.push_back((staged.data, waiter));
                let delay = self.random.between(1, 40);
                self.deliver(delay, Event::Apply(GroupId(at as u64)));
            }
            Err(StageError::Duplicate { last_offset, .. }) => {
                node.repeats.push((last_offset, waiter));
                self.settle(at);
            }
            Err(error) => panic!("{error}"),
        }
    }

    pub fn apply_partition(&mut self, at: usize) {
        let Some((data, waiter)) = self.partitions[at].in_flight.pop_front() else { return };
        self.partitions[at].apply(&data);
        self.done(at, waiter);
        self.settle(at);
    }

    fn settle(&mut self, at: usize) {
        let next_offset = self.partitions[at].partition.next_offset();
        let repeats = std::mem::take(&mut self.partitions[at].repeats);
        for (last_offset, waiter) in repeats {
            match last_offset < next_offset {
                true => self.done(at, waiter),
                false => self.partitions[at].repeats.push((last_offset, waiter)),
            }
        }
    }

    fn done(&mut self, at: usize, waiter: Waiter) {
        let event = match waiter {
            Waiter::Nobody => return,
            Waiter::Write(client, step) => Event::Client(client, step, Reply::Done),
            Waiter::Marker(transaction) => Event::Ended(GroupId(at as u64), transaction),
        };
        self.send(Way::Any, event);
    }

    /// Nobody waits for an answer for ever.
    pub fn tick_partition(&mut self, at: usize) {
        let now = self.ms();
        let overdue = self.partitions[at].held.extract_if(.., |_, (since, _)| *since + 1_000 < now);
        for (_, (_, held)) in overdue.collect::<Vec<_>>() {
            held.iter().for_each(|write| self.answer_write(write, Reply::Again));
        }
    }

    /// Another replica leads: some of what was on its way is in its log. Perhaps it began with a checkpoint.
    pub fn fail_over_partition(&mut self, at: usize) {
        let kept = self.random.below(self.partitions[at].in_flight.len() as u64 + 1) as usize;
        let node = &mut self.partitions[at];
        node.partition.step_down();
        for (data, _) in std::mem::take(&mut node.in_flight).into_iter().take(kept) {
            node.apply(&data);
        }
        if self.random.chance(300_000) {
            let bytes = wire::encode(&node.partition.snapshot());
            node.partition = Partition::restore(wire::decode(&bytes).unwrap(), 0);
        }
        node.held.clear();
        node.repeats.clear();
        node.term += 1;
        node.partition.lead(node.term);
    }
}
