//! Fetches of one partition: the newest batches come from memory, and older ones from direct reads that run ahead.

use std::collections::VecDeque;
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::frames::{LENGTH_BYTES, Request, send, set_length};
use super::space::{BLOCK_BYTES, Blocks};
use super::topic::{Partition, Place};
use super::{Broker, batch};

/// A connection has the reads of this many fetches under way.
const READS_AHEAD: usize = 4;

struct Reading {
    offsets: Range<i64>,
    thread: JoinHandle<anyhow::Result<Verified>>,
}

struct Verified {
    buffer: Blocks,
    bytes: usize,
    batches: Vec<Range<usize>>,
}

/// A connection's reads. They must all be of the same partition.
#[derive(Default)]
pub struct Fetcher {
    ahead: VecDeque<Reading>,
    spare: Vec<Blocks>,
}

impl Fetcher {
    pub fn fetch(&mut self, broker: &Broker, request: &Request, socket: &TcpStream) -> anyhow::Result<()> {
        let fetch: FetchRequest = request.decode()?;
        let named = fetch.topics.first().context("a fetch names no topic")?;
        let wanted = named.partitions.first().context("a fetch names no partition")?;
        let (offset, bytes_max) = (wanted.fetch_offset, wanted.partition_max_bytes as usize);
        let topic = broker.topic(&named.topic)?;
        if topic.partitions.len() > 1 {
            return super::follow::fetch(&topic, request, &fetch, socket);
        }
        let mut partition = topic.partition(wanted.partition)?.lock();
        partition.consumed = true;
        let wait = Duration::from_millis(fetch.max_wait_ms.try_into()?);
        topic.grown[wanted.partition as usize].wait_while_for(&mut partition, |it| it.high_watermark() <= offset, wait);
        let head = head(request, &fetch, partition.high_watermark())?;
        if let Some(batches) = partition.in_memory(offset, bytes_max) {
            drop(partition);
            return respond(socket, head, batches.iter().map(|batch| &batch[..]));
        }
        self.read_ahead(&partition, offset, bytes_max);
        drop(partition);
        self.respond_from_disk(socket, head)
    }

    fn read_ahead(&mut self, partition: &Partition, offset: i64, bytes_max: usize) {
        if self.ahead.front().is_some_and(|next| !next.offsets.contains(&offset)) {
            self.ahead.clear();
        }
        while self.ahead.len() < READS_AHEAD {
            let from = self.ahead.back().map_or(offset, |last| last.offsets.end);
            let places = partition.on_disk(from, bytes_max);
            let Some(last) = places.last() else { return };
            let (offsets, buffer) = (from..last.offsets.end, self.spare.pop().unwrap_or_default());
            self.ahead.push_back(Reading { offsets, thread: std::thread::spawn(move || read(&places, buffer)) });
        }
    }

    fn respond_from_disk(&mut self, socket: &TcpStream, head: Vec<u8>) -> anyhow::Result<()> {
        let reading = self.ahead.pop_front().context("no read is under way")?;
        let Verified { mut buffer, bytes, batches } =
            reading.thread.join().map_err(|_| anyhow!("a read panicked"))??;
        let blocks = &*buffer.first(bytes);
        respond(socket, head, batches.iter().map(|within| &blocks[within.clone()]))?;
        self.spare.push(buffer);
        Ok(())
    }
}

fn read(places: &[Place], mut buffer: Blocks) -> anyhow::Result<Verified> {
    let start = places[0].position - places[0].position % BLOCK_BYTES as u64;
    let within = |place: &Place| (place.position - start) as usize..(place.position - start) as usize + place.bytes;
    let bytes = within(&places[places.len() - 1]).end;
    let blocks = buffer.first(bytes);
    places[0].file.read_exact_at(blocks, start)?;
    for place in places {
        let batch = &blocks[within(place)];
        ensure!(batch::base_offset(batch) == place.offsets.start, "a batch has been overwritten");
        batch::verify(batch)?;
    }
    Ok(Verified { buffer, bytes, batches: places.iter().map(within).collect() })
}

/// Encodes a response without batches. Up to version 11, it ends with their length.
fn head(request: &Request, fetch: &FetchRequest, high_watermark: i64) -> anyhow::Result<Vec<u8>> {
    let partition = PartitionData::default()
        .with_partition_index(fetch.topics[0].partitions[0].partition)
        .with_high_watermark(high_watermark)
        .with_records(Some(Bytes::new()));
    let topic =
        FetchableTopicResponse::default().with_topic(fetch.topics[0].topic.clone()).with_partitions(vec![partition]);
    let mut head = Vec::new();
    request.answer(&FetchResponse::default().with_responses(vec![topic]), &mut head)?;
    Ok(head)
}

fn respond<'a>(socket: &TcpStream, mut head: Vec<u8>, batches: impl Iterator<Item = &'a [u8]>) -> anyhow::Result<()> {
    let batches: Vec<&[u8]> = batches.collect();
    let (bytes, head_bytes) = (batches.iter().map(|batch| batch.len()).sum(), head.len() - LENGTH_BYTES);
    set_length(&mut head[head_bytes..], bytes);
    set_length(&mut head, head_bytes + bytes);
    send(socket, std::iter::once(head.as_slice()).chain(batches))
}
