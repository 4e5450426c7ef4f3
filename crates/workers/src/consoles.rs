//! Writes the console lines of this node's VMs to their topics.
//!
//! Each VM has a writer and a bounded queue of its own, so a slow partition holds up no other VM. Each start of a VM has
//! its own producer id. That id also names the epoch ([`console_producer`]), by which the topic refuses the lines of a node
//! that has lost the VM.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::limits::{RECORD_BATCH_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis, VmEpoch, VmId, VmIncarnation};
use bytes::Bytes;
use compute::{CONSOLE_PRODUCER_EPOCH, console_producer};
use futures::stream::FuturesUnordered;
use metadata::console_topic;
use stream::{ProducerStamp, Record, encode_batch};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::context::{race, until_ready};
use crate::limits::{CONSOLE_WAITING_BYTES_MAX, CONSOLE_WAITING_MAX};
use crate::producer::Producer;
use crate::retry::Retry;
use crate::runners::keep_running;
use crate::{Context, Result};

const LINES_PER_BATCH: usize = 256;
/// Half of the largest batch, which leaves room for keys and headers.
const BATCH_TEXT_BYTES: usize = RECORD_BATCH_BYTES_MAX / 2;
/// Bytes counted for a waiting line beside its text, so that empty lines are bounded too.
const LINE_OVERHEAD_BYTES: usize = 32;
const WHILE_BUSY: Retry = Retry::every(Millis(100)).for_at_most(REQUEST_DEADLINE_DEFAULT);

/// Console lines of one VM, in order.
pub struct ConsoleLines {
    pub vm: VmId,
    pub epoch: VmEpoch,
    pub incarnation: VmIncarnation,
    pub lines: Vec<String>,
    /// Dropped once these lines and all earlier ones are stored or lost.
    pub settled: Option<oneshot::Sender<()>>,
}

pub(crate) async fn run(context: Context, queue: mpsc::Receiver<ConsoleLines>) {
    // Adopted guests deliver their output at once, before this node knows that they exist.
    until_ready(&*context.core, &*context.clock).await;
    distribute(&context, queue).await;
}

async fn distribute(context: &Context, mut queue: mpsc::Receiver<ConsoleLines>) {
    let mut backlogs = BTreeMap::<VmId, Backlog>::new();
    let mut writers = FuturesUnordered::new();
    while let Some(lines) = race(keep_running(&mut writers), queue.recv()).await {
        let vm = lines.vm;
        if !backlogs.contains_key(&vm) {
            // The writers of deleted VMs end with their queues.
            let metadata = context.metadata();
            backlogs.retain(|vm, _| metadata.vms.contains_key(vm));
            let (sender, receiver) = mpsc::channel(CONSOLE_WAITING_MAX);
            writers.push(write_console(context, receiver));
            backlogs.insert(vm, Backlog { sender, free_bytes: Arc::new(Semaphore::new(CONSOLE_WAITING_BYTES_MAX)) });
        }
        if !backlogs[&vm].push(lines) {
            tracing::warn!(%vm, "console lines lost: their topic does not take them");
        }
    }
    // The node is stopping, and would take a task that returns for a failed one.
    keep_running(&mut writers).await
}

/// The queue of one VM's writer.
struct Backlog {
    sender: mpsc::Sender<WaitingLines>,
    free_bytes: Arc<Semaphore>,
}

/// Lines in a queue, and the bytes that they take up until they are written.
struct WaitingLines {
    console: ConsoleLines,
    room: OwnedSemaphorePermit,
}

impl Backlog {
    /// Returns whether there was room.
    fn push(&self, console: ConsoleLines) -> bool {
        let bytes: usize = console.lines.iter().map(|line| line.len() + LINE_OVERHEAD_BYTES).sum();
        let room = self.free_bytes.clone().try_acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX));
        room.is_ok_and(|room| self.sender.try_send(WaitingLines { console, room }).is_ok())
    }
}

/// Appends the lines of one VM to its topic until the queue closes.
async fn write_console(context: &Context, mut queue: mpsc::Receiver<WaitingLines>) {
    let mut next = queue.recv().await;
    while let Some(first) = &next {
        let ConsoleLines { vm, epoch, incarnation, .. } = first.console;
        let mut producer = Producer::new(context, &[vm.0, epoch.0, incarnation.0]);
        let is_of_this_start = |waiting: &mut WaitingLines| waiting.console.incarnation == incarnation;
        while let Some(mut batch) = next.take_if(is_of_this_start) {
            while batch.console.lines.len() < LINES_PER_BATCH && batch.console.settled.is_none() {
                next = queue.try_recv().ok();
                let Some(more) = next.take_if(is_of_this_start) else { break };
                batch.console.lines.extend(more.console.lines);
                batch.console.settled = more.console.settled;
                batch.room.merge(more.room);
            }
            append(context, &mut producer, &batch.console).await;
            drop(batch);
            if next.is_none() {
                next = queue.recv().await;
            }
        }
    }
}

async fn append(context: &Context, producer: &mut Producer, console: &ConsoleLines) {
    // The VM may have been deleted meanwhile.
    let Some(vm) = context.metadata().vms.get(&console.vm).cloned() else { return };
    let topic = console_topic(vm.console_name());
    let Ok(group) = context.only_partition(&topic) else {
        tracing::warn!(vm = vm.name, topic, "console lines lost: the topic is gone");
        return;
    };
    let timestamp = context.now().wall.0;
    let of_job =
        vm.spec.attempt().map(|of| [("run", of.run), ("index", of.index.into()), ("attempt", of.number.into())]);
    let numbers = [("incarnation", console.incarnation.0), ("epoch", console.epoch.0)]
        .into_iter()
        .chain(of_job.into_iter().flatten());
    let headers: Vec<_> = numbers.map(|(key, value)| (key.to_owned(), Some(Bytes::from(value.to_string())))).collect();
    let record = |line: &String| Record {
        key: Some(vm.name.clone().into()),
        value: Some(line.clone().into()),
        headers: headers.clone(),
        timestamp,
    };
    let mut rest = &console.lines[..];
    while !rest.is_empty() {
        let records: Vec<_> = rest[..lines_in_batch(rest)].iter().map(record).collect();
        rest = &rest[records.len()..];
        let mut stamp = producer.stamp();
        // The attempts of a job share a topic, and their epochs are unrelated.
        if vm.spec.options.is_some() && of_job.is_none() {
            stamp.id = console_producer(console.epoch, stamp.id as u32);
            stamp.epoch = CONSOLE_PRODUCER_EPOCH;
        }
        match produce(context, group, &records, stamp).await {
            Ok(()) => producer.acknowledged(records.len()),
            Err(error) => {
                tracing::warn!(vm = vm.name, %error, lines = records.len(), "console lines lost");
                // The batch may or may not have been written, so the next sequence is unknown.
                producer.restart();
                if matches!(error.code, ErrorCode::ShuttingDown | ErrorCode::StaleEpoch) {
                    return;
                }
            }
        }
        if planted(Plant::ConsoleSequenceSkipped) {
            producer.acknowledged(1);
        }
    }
}

/// How many of the lines one batch takes: at least one.
fn lines_in_batch(lines: &[String]) -> usize {
    let mut bytes = 0;
    let fits = |line: &&String| {
        bytes += line.len() + LINE_OVERHEAD_BYTES;
        bytes <= BATCH_TEXT_BYTES
    };
    lines.iter().take(LINES_PER_BATCH).take_while(fits).count().max(1)
}

/// Appends a batch, and tries again while the leader is busy, for example with handing over.
async fn produce(context: &Context, group: GroupId, records: &[Record], stamp: ProducerStamp) -> Result<()> {
    let batch = encode_batch(records, Some(stamp))?;
    let deadline = context.deadline(REQUEST_DEADLINE_DEFAULT);
    let attempt = || context.produce(deadline.since(context.now().mono), group, batch.clone());
    WHILE_BUSY.run(context, |failure| failure.code == ErrorCode::Busy, attempt).await
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use base::limits::CONSOLE_LINE_BYTES_MAX;
    use base::{ClusterId, Wall};
    use compute::VmSpec;
    use engine::{Reply, Request};
    use futures::FutureExt;
    use metadata::{Command, CommandEnvelope, Metadata};

    use super::*;
    use crate::testing::{Asked, TestNode};

    /// A node with the VMs 1 and 2.
    fn node() -> Arc<TestNode> {
        let mut metadata = Metadata::bootstrap(ClusterId([1; 16]), wire::Member::default(), Wall(0));
        for (index, name) in [(2, "one"), (3, "two")] {
            let spec = VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
            metadata.apply(index, &CommandEnvelope::new(None, Wall(0), Command::CreateVm { name: name.into(), spec }));
        }
        let node = TestNode::new();
        node.change(|state| state.metadata = metadata);
        node
    }

    fn say(vm: u64, line: &str) -> ConsoleLines {
        ConsoleLines {
            vm: VmId(vm),
            epoch: VmEpoch(1),
            incarnation: VmIncarnation(1),
            lines: vec![line.to_owned()],
            settled: None,
        }
    }

    /// Acknowledges a batch, and returns its lines.
    fn accept(asked: Asked) -> Vec<String> {
        let Request::Produce(produce) = &asked.request else { panic!("{:?}", asked.request) };
        asked.answer.send(Reply::Produced { base_offset: 0, log_start_offset: 0 }).unwrap();
        let records = stream::record::decode_batch(&produce.batches[0]).unwrap();
        records.into_iter().map(|(_, record)| String::from_utf8(record.value.unwrap().to_vec()).unwrap()).collect()
    }

    #[test]
    fn a_stuck_console_is_bounded_and_holds_up_no_other() {
        let node = node();
        let context = node.context();
        let (lines, queue) = mpsc::channel(3 * CONSOLE_WAITING_MAX);
        let mut worker = pin!(distribute(&context, queue));
        let mut next_batch =
            || worker.as_mut().now_or_never().map_or_else(|| node.next_request(), |()| panic!("it ended"));

        lines.try_send(say(1, "first")).unwrap();
        let unanswered = next_batch().unwrap();
        let long = "x".repeat(CONSOLE_LINE_BYTES_MAX);
        let lines_of_a_quarter = CONSOLE_WAITING_BYTES_MAX / 4 / CONSOLE_LINE_BYTES_MAX;
        for _ in 0..8 {
            lines.try_send(ConsoleLines { lines: vec![long.clone(); lines_of_a_quarter], ..say(1, "") }).unwrap();
        }
        for _ in 0..2 * CONSOLE_WAITING_MAX {
            lines.try_send(say(1, "short")).unwrap();
        }
        for line in ["a", "b", "c"] {
            lines.try_send(say(2, line)).unwrap();
            assert_eq!(accept(next_batch().unwrap()), [line]);
        }

        assert_eq!(accept(unanswered), ["first"]);
        let kept: Vec<_> = std::iter::from_fn(next_batch).flat_map(accept).collect();
        // Only three quarters fit, because each line has an overhead. Short pieces then fill the rest of the queue.
        let expected = [vec![long; 3 * lines_of_a_quarter], vec!["short".to_owned(); CONSOLE_WAITING_MAX - 3]];
        assert!(kept == expected.concat(), "{} lines were kept", kept.len());
    }

    #[test]
    fn a_batch_has_the_lines_of_one_start() {
        let node = node();
        let context = node.context();
        let (lines, queue) = mpsc::channel(8);
        for (incarnation, line) in [(1, "a"), (1, "b"), (1, "c"), (2, "d"), (2, "e")] {
            lines.try_send(ConsoleLines { incarnation: VmIncarnation(incarnation), ..say(1, line) }).unwrap();
        }
        drop(lines);
        let mut worker = pin!(distribute(&context, queue));
        for expected in ["a", "bc", "de"] {
            assert_eq!(worker.as_mut().now_or_never(), None);
            assert_eq!(accept(node.next_request().unwrap()).concat(), expected);
        }
    }
}
