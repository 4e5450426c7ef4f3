//! A round: the produce requests that have arrived on a connection become one durable write.

use std::ops::Range;
use std::path::Path;

use anyhow::{Context, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};

use super::followers::Followers;
use super::frames::{ARRIVED_BYTES_MAX, Request};
use super::space::{Blocks, Space};
use super::topic::{Place, Topic};
use super::{Broker, batch};

/// A round up to this size, which is less than a full default batch, goes to space that was written before.
const SMALL_ROUND_BYTES_MAX: usize = 12 << 10;
/// Small rounds overwrite each other after this much. A real broker would have to prepare more space in the background.
const SMALL_ROUNDS_BYTES: u64 = 128 << 20;

/// A batch in the round's buffer.
struct Gathered {
    partition: usize,
    offsets: Range<i64>,
    within: Range<usize>,
}

pub struct Writer {
    pub followers: Followers,
    small_rounds: Space,
    buffer: Blocks,
    round: Vec<Gathered>,
}

impl Writer {
    pub fn new(folder: &Path, followers: Followers) -> anyhow::Result<Writer> {
        let small_rounds = Space::written(&folder.join("small-rounds"), SMALL_ROUNDS_BYTES)?;
        Ok(Writer { followers, small_rounds, buffer: Blocks::default(), round: Vec::new() })
    }

    /// Appends the responses to `output`, and returns when a majority has synced the batches.
    pub fn produce(&mut self, broker: &Broker, requests: &[Request], output: &mut Vec<u8>) -> anyhow::Result<()> {
        self.followers.forward(requests)?;
        let decoded = requests.iter().map(|it| Ok((it, only_topic(it)?))).collect::<anyhow::Result<Vec<_>>>()?;
        for round in decoded.chunk_by(|(_, one), (_, next)| one.name == next.name) {
            let topic = broker.topic(&round[0].1.name)?;
            self.round.clear();
            for (request, data) in round {
                let partitions = data.partition_data.iter().map(|it| self.gather(&topic, it));
                let response = TopicProduceResponse::default()
                    .with_name(data.name.clone())
                    .with_partition_responses(partitions.collect::<anyhow::Result<_>>()?);
                request.answer(&ProduceResponse::default().with_responses(vec![response]), output)?;
            }
            self.commit(&topic)?;
        }
        Ok(())
    }

    fn gathered_bytes(&self) -> usize {
        self.round.last().map_or(0, |last| last.within.end)
    }

    fn gather(&mut self, topic: &Topic, data: &PartitionProduceData) -> anyhow::Result<PartitionProduceResponse> {
        let batch = data.records.as_deref().unwrap_or_default();
        let records = batch::verify(batch)?;
        let mut partition = topic.partition(data.index)?.lock();
        let base = partition.next_offset;
        partition.next_offset += records;
        let within = self.gathered_bytes()..self.gathered_bytes() + batch.len();
        let copy = &mut self.buffer.first(ARRIVED_BYTES_MAX)[within.clone()];
        copy.copy_from_slice(batch);
        batch::set_base_offset(copy, base);
        self.round.push(Gathered { partition: data.index as usize, offsets: base..base + records, within });
        Ok(PartitionProduceResponse::default().with_index(data.index).with_base_offset(base))
    }

    fn commit(&mut self, topic: &Topic) -> anyhow::Result<()> {
        let (bytes, mut own_space) = (self.gathered_bytes(), topic.space.lock());
        let space = if bytes <= SMALL_ROUND_BYTES_MAX { &mut self.small_rounds } else { &mut *own_space };
        let blocks = self.buffer.first(bytes);
        let start = space.append(blocks)?;
        self.followers.wait_for_majority()?;
        for Gathered { partition, offsets, within } in self.round.drain(..) {
            let position = start + within.start as u64;
            let place = Place { offsets, file: space.file.clone(), position, bytes: within.len() };
            topic.partitions[partition].lock().commit(place, &blocks[within], topic.retention_bytes);
            topic.grown[partition].notify_all();
        }
        *topic.rounds.lock() += 1;
        topic.round_ended.notify_all();
        Ok(())
    }
}

fn only_topic(request: &Request) -> anyhow::Result<TopicProduceData> {
    let mut topics = request.decode::<ProduceRequest>()?.topic_data;
    ensure!(topics.len() <= 1, "a request writes to several topics");
    topics.pop().context("a request writes to no topic")
}
